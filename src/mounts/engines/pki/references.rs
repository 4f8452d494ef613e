//! References to issuers and keys: an id, a unique name, or `default`.

use serde::{Deserialize, Serialize};

use coffer_sdk::{BarrierError, EngineError, Storage};
use coffer_types::text::is_name;

/// The reference to the default issuer or key.
pub(super) const DEFAULT: &str = "default";

/// Issuers or keys. Rows: `ROWS ID`, the issuer or key; `NAMES NAME`, the id with that name; and the default.
pub(super) struct References {
    pub(super) rows: &'static str,
    pub(super) names: &'static str,
    pub(super) defaults: &'static str,
    called: &'static str,
}

pub(super) static ISSUERS: References = References { rows: "issuer/", names: "issuer-name/", defaults: "config/issuers", called: "issuer" };
pub(super) static KEYS: References = References { rows: "key/", names: "key-name/", defaults: "config/keys", called: "key" };

/// The default issuer or key.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Defaults {
    /// The id; empty if there is none.
    pub(super) default: String,
    /// For issuers: whether each new one with a key becomes the default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) default_follows_latest_issuer: bool,
}

/// Rejects names that are no path segment, and reserved ones.
///
/// # Errors
/// With a text for the client.
pub(super) fn check_name(called: &str, name: &str) -> Result<(), EngineError> {
    if name == DEFAULT && called != "role" {
        return Err(EngineError::invalid(format!("reserved keyword 'default' can not be used as {called} name")));
    }
    if is_name(name, "-.") { Ok(()) } else { Err(EngineError::invalid(format!("{called} name contained invalid characters"))) }
}

impl References {
    /// Resolves a reference to an id.
    ///
    /// # Errors
    /// If there is none.
    pub(super) fn resolve(&self, storage: &mut Storage<'_>, reference: &str) -> Result<String, EngineError> {
        if reference.is_empty() || reference == DEFAULT {
            let default = self.defaults(storage)?.default;
            let nothing = || EngineError::invalid(format!("no default {} currently configured", self.called));
            return if default.is_empty() { Err(nothing()) } else { Ok(default) };
        }
        // Ids take precedence, so that no name can shadow one.
        if storage.exists(&[self.rows, reference].concat())? {
            return Ok(reference.to_owned());
        }
        let unknown = || EngineError::invalid(format!("unable to find PKI {} for reference: {reference}", self.called));
        storage.get_json(&[self.names, reference].concat())?.ok_or_else(unknown)
    }

    /// Checks the name of a new issuer or key. An empty name is none.
    ///
    /// # Errors
    /// If the name is invalid or taken.
    pub(super) fn check_free(&self, storage: &mut Storage<'_>, name: &str) -> Result<(), EngineError> {
        if name.is_empty() {
            return Ok(());
        }
        check_name(self.called, name)?;
        let is_taken = storage.exists(&[self.names, name].concat())?;
        if is_taken { Err(EngineError::invalid(format!("{} name already in use", self.called))) } else { Ok(()) }
    }

    /// Renames `id` from `before` to `after`. An empty name is none.
    ///
    /// # Errors
    /// If the name is invalid or taken.
    pub(super) fn rename(&self, storage: &mut Storage<'_>, id: &str, before: &str, after: &str) -> Result<(), EngineError> {
        if before == after {
            return Ok(());
        }
        self.check_free(storage, after)?;
        if !after.is_empty() {
            storage.put_json(&[self.names, after].concat(), &id);
        }
        if !before.is_empty() {
            storage.delete(&[self.names, before].concat());
        }
        Ok(())
    }

    pub(super) fn defaults(&self, storage: &mut Storage<'_>) -> Result<Defaults, BarrierError> {
        Ok(storage.get_json(self.defaults)?.unwrap_or_default())
    }

    pub(super) fn set_defaults(&self, storage: &mut Storage<'_>, defaults: &Defaults) {
        storage.put_json(self.defaults, defaults);
    }

    /// Updates the default after an issuer or key was added: the first one becomes the default, or each new one if that is configured.
    pub(super) fn added(&self, storage: &mut Storage<'_>, id: &str) -> Result<(), BarrierError> {
        let before = self.defaults(storage)?;
        if before.default.is_empty() || before.default_follows_latest_issuer {
            self.set_defaults(storage, &Defaults { default: id.to_owned(), ..before });
        }
        Ok(())
    }

    /// Makes `id` the default if there is none.
    pub(super) fn set_if_unset(&self, storage: &mut Storage<'_>, id: &str) -> Result<(), BarrierError> {
        if self.defaults(storage)?.default.is_empty() { self.added(storage, id) } else { Ok(()) }
    }

    /// Deletes an issuer or key with its name. Returns whether it was the default.
    pub(super) fn removed(&self, storage: &mut Storage<'_>, id: &str, name: &str) -> Result<bool, BarrierError> {
        storage.delete(&[self.rows, id].concat());
        if !name.is_empty() {
            storage.delete(&[self.names, name].concat());
        }
        let before = self.defaults(storage)?;
        let was_default = before.default == id;
        if was_default {
            self.set_defaults(storage, &Defaults { default: String::new(), ..before });
        }
        Ok(was_default)
    }
}
