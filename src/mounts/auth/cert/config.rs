//! `config`: settings of the mount.

use serde::{Deserialize, Serialize};
use serde_json::json;

use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage};

const ROW: &str = "config";
/// Maximum of `ocsp_cache_size`, as in Vault.
const ANSWERS_MAX: usize = 100_000;

#[derive(Serialize, Deserialize)]
pub(super) struct Config {
    pub(super) disable_binding: bool,
    pub(super) enable_identity_alias_metadata: bool,
    pub(super) ocsp_cache_size: usize,
    #[serde(default)]
    role_cache_size: i64,
}

impl Config {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, BarrierError> {
        let first = Self { disable_binding: false, enable_identity_alias_metadata: false, ocsp_cache_size: 100, role_cache_size: 0 };
        Ok(storage.get_json(ROW)?.unwrap_or(first))
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::json(json!(Config::load(storage)?)))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, mut config) = (call.data(), Config::load(storage)?);
    config.disable_binding = data.flag("disable_binding")?.unwrap_or(config.disable_binding);
    config.enable_identity_alias_metadata = data.flag("enable_identity_alias_metadata")?.unwrap_or(config.enable_identity_alias_metadata);
    if let Some(size) = data.integer("ocsp_cache_size")? {
        let size = usize::try_from(size).ok().filter(|size| (2..=ANSWERS_MAX).contains(size));
        config.ocsp_cache_size =
            size.ok_or_else(|| EngineError::Invalid(format!("invalid cache size, must be >= 2 and <= {ANSWERS_MAX}")))?;
    }
    config.role_cache_size = data.integer("role_cache_size")?.unwrap_or(config.role_cache_size);
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}
