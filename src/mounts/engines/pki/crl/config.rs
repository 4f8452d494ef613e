//! `config/crl`: settings of revocation lists and OCSP.

use serde::{Deserialize, Serialize};

use super::super::{fields, unified};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::undo::{Undo, UndoOutcome, restore_row};
use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage};
use coffer_types::Ttl;

pub(in super::super) const ROW: &str = "config/crl";

/// `config/crl`. Durations are texts, as in Vault.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(in super::super) struct Config {
    pub(super) auto_rebuild: bool,
    auto_rebuild_grace_period: String,
    pub(in super::super) cross_cluster_revocation: bool,
    pub(super) delta_rebuild_interval: String,
    pub(super) disable: bool,
    pub(super) enable_delta: bool,
    pub(super) expiry: String,
    /// Below 1: no limit.
    pub(in super::super) max_crl_entries: i64,
    pub(in super::super) ocsp_disable: bool,
    ocsp_expiry: String,
    pub(in super::super) unified_crl: bool,
    unified_crl_on_existing_paths: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            auto_rebuild: false,
            auto_rebuild_grace_period: "12h".to_owned(),
            cross_cluster_revocation: false,
            delta_rebuild_interval: "15m".to_owned(),
            disable: false,
            enable_delta: false,
            expiry: "72h".to_owned(),
            max_crl_entries: -1,
            ocsp_disable: false,
            ocsp_expiry: "12h".to_owned(),
            unified_crl: false,
            unified_crl_on_existing_paths: false,
        }
    }
}

/// Returns a stored duration in seconds. [`Config::check`] has validated it.
pub(super) fn length(text: &str) -> u64 {
    Ttl::parse(text).unwrap_or_default().0
}

impl Config {
    pub(in super::super) fn load(storage: &mut Storage<'_>) -> Result<Self, BarrierError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Returns the validity of OCSP responses.
    pub(in super::super) fn ocsp_expiry(&self) -> Ttl {
        Ttl(length(&self.ocsp_expiry))
    }

    /// Reports whether `crl` and `ocsp` include the revocations of all clusters.
    pub(in super::super) fn unifies_existing_paths(&self) -> bool {
        self.unified_crl && self.unified_crl_on_existing_paths
    }

    fn check(&self) -> Result<(), EngineError> {
        let refused = |text: String| Err(EngineError::Invalid(text));
        let lengths = [
            ("expiry", &self.expiry),
            ("auto_rebuild_grace_period", &self.auto_rebuild_grace_period),
            ("delta_rebuild_interval", &self.delta_rebuild_interval),
            ("ocsp_expiry", &self.ocsp_expiry),
        ];
        for (field, text) in lengths {
            if let Err(error) = Ttl::parse(text) {
                return refused(format!("given {field} could not be decoded: {error}"));
            }
        }
        if self.unified_crl_on_existing_paths && !self.unified_crl {
            return refused("unified_crl_on_existing_paths cannot be enabled if unified_crl is disabled".to_owned());
        }
        if length(&self.expiry) < 60 {
            return refused(format!("expiry is {}, the minimum is 1m", self.expiry));
        }
        if self.auto_rebuild && length(&self.auto_rebuild_grace_period) >= length(&self.expiry) {
            return refused(format!(
                "CRL auto-rebuilding grace period ({}) must be strictly shorter than CRL expiry ({}) value when auto-rebuilding of CRLs is enabled",
                self.auto_rebuild_grace_period, self.expiry
            ));
        }
        if self.enable_delta && !self.auto_rebuild {
            return refused(
                "Delta CRLs cannot be enabled when auto rebuilding is disabled as the complete CRL is always regenerated!".to_owned(),
            );
        }
        if self.unified_crl && !self.auto_rebuild {
            return refused(
                "unified_crl=true requires auto_rebuild=true, as unified CRLs cannot be rebuilt on every revocation.".to_owned(),
            );
        }
        if self.enable_delta && length(&self.delta_rebuild_interval) >= length(&self.expiry) {
            return refused(format!(
                "CRL delta rebuild window ({}) must be strictly shorter than CRL expiry ({}) value when delta CRLs are enabled",
                self.delta_rebuild_interval, self.expiry
            ));
        }
        Ok(())
    }

    /// Returns the age in seconds at which a complete list is rebuilt, so that clients get the next one before it expires.
    pub(super) fn renewed_after(&self) -> u64 {
        let expiry = length(&self.expiry);
        if self.auto_rebuild { expiry - length(&self.auto_rebuild_grace_period).min(expiry) } else { expiry / 2 }
    }
}

/// `GET config/crl`.
pub(in super::super) fn read_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::load(storage)?;
    let mut reply = Reply::fields(&config);
    if config.unified_crl {
        reply.warnings.extend(unified::backlog_warning(storage)?);
    }
    Ok(reply)
}

/// `POST config/crl`: fields that are left out stay the same.
pub(in super::super) fn write_config(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before = Config::load(storage)?;
    let mut config = with_fields(&before, fields::OF_CRL, call.data())?;
    // Terraform sends an empty text for the default.
    if config.expiry.is_empty() {
        config.expiry = Config::default().expiry;
    }
    config.check()?;
    storage.put_json(ROW, &config);
    let mut reply = Reply::fields(&config);
    if config.unified_crl && !before.unified_crl {
        reply = reply.warn(unified::enable(storage, call.now));
    }
    Ok(reply)
}

pub(in super::super) fn restore_config(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    if Config::load(&mut undo.former)?.unified_crl && !Config::load(&mut undo.current)?.unified_crl {
        let notice = unified::enable(&mut undo.current, undo.call.now);
        undo.note(notice);
    }
    restore_row(undo)
}
