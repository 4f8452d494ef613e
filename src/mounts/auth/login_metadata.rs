//! Choice of the values that a login adds to a token's metadata. Each value is stored with the token, so operators can omit some.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use coffer_sdk::{EngineError, FieldData};

/// Selects the default names.
const DEFAULT: &str = "default";

/// Configured names. `None` means the default names.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ChosenMetadata(Option<Vec<String>>);

/// Available names: the default ones, and others.
pub(super) struct MetadataNames {
    pub(super) usual: &'static [&'static str],
    pub(super) more: &'static [&'static str],
}

/// Converts the choices for `kinds` of logins in a row of Vault to the fields of the API, such as `iam_metadata`.
pub(super) fn rename_stored(stored: &mut Map<String, Value>, kinds: [&str; 2]) {
    for kind in kinds {
        let chosen = stored.remove(&format!("{kind}_auth_metadata_handler"));
        if let Some(chosen) = chosen.and_then(|chosen| chosen.get("auth_metadata").cloned()).filter(|chosen| !chosen.is_null()) {
            stored.insert(format!("{kind}_metadata"), chosen);
        }
    }
}

impl ChosenMetadata {
    /// Updates the choice if the request contains the field.
    ///
    /// # Errors
    /// If a name is not available.
    pub(super) fn update(&mut self, data: &FieldData, field: &str, names: &MetadataNames) -> Result<(), EngineError> {
        let Some(given) = data.texts(field)? else { return Ok(()) };
        let available = || names.usual.iter().chain(names.more).copied();
        if !given.iter().all(|name| name == DEFAULT || available().any(|known| known == name)) {
            // Tools compare this text.
            let (what, given, available) = (field.replace('_', " "), given.join(", "), available().collect::<Vec<_>>().join(", "));
            let text = format!("failed to parse {what}: {given:?} contains an unavailable field, please select from {available:?}");
            return Err(EngineError::Invalid(text));
        }
        let usual = if given.iter().any(|name| name == DEFAULT) { names.usual } else { &[] };
        let mut chosen: Vec<String> = given.iter().filter(|name| *name != DEFAULT).cloned().collect();
        self.0 = match (usual, chosen.is_empty()) {
            ([_, ..], true) => None,
            _ => {
                chosen.extend(usual.iter().map(|name| (*name).to_owned()));
                chosen.sort_unstable();
                chosen.dedup();
                Some(chosen)
            }
        };
        Ok(())
    }

    /// Returns the names for a response.
    pub(super) fn show(&self, names: &MetadataNames) -> Vec<String> {
        self.0.clone().unwrap_or_else(|| names.usual.iter().map(|name| (*name).to_owned()).collect())
    }

    /// Returns the chosen values.
    pub(super) fn of(&self, all: BTreeMap<&'static str, String>, names: &MetadataNames) -> BTreeMap<String, String> {
        let chosen = self.show(names);
        let is_chosen = |name: &str| chosen.iter().any(|chosen| chosen == name);
        all.into_iter().filter(|(name, text)| is_chosen(name) && !text.is_empty()).map(|(name, text)| (name.to_owned(), text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NAMES: MetadataNames = MetadataNames { usual: &["role", "zone"], more: &["id"] };

    #[test]
    fn default_metadata_is_returned_by_name() {
        let mut chosen = ChosenMetadata::default();
        let mut names = |given: serde_json::Value| {
            let data = FieldData([("x".to_owned(), given)].into_iter().collect());
            chosen.update(&data, "x", &NAMES).map(|()| chosen.show(&NAMES).join(" ")).map_err(|error| error.to_string())
        };
        assert_eq!(names(json!("id,role")), Ok("id role".to_owned()));
        assert_eq!(names(json!([])), Ok(String::new()));
        assert_eq!(names(json!("default,id")), Ok("id role zone".to_owned()));
        assert_eq!(names(json!("default")), Ok("role zone".to_owned()));
        assert!(names(json!("ip")).unwrap_err().ends_with("\"ip\" contains an unavailable field, please select from \"role, zone, id\""));
        let all = [("role", "a".to_owned()), ("id", "1".to_owned()), ("zone", String::new())].into();
        assert_eq!(chosen.of(all, &NAMES), [("role".to_owned(), "a".to_owned())].into());
    }
}
