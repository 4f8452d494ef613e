//! `cache-config` and `config/keys`: settings of a mount.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::open_keys::KEYS_MAX;
use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage};

pub(super) const CACHE: &str = "config/cache";
pub(super) const KEYS: &str = "config/keys";

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct CacheConfig {
    /// Zero for the built-in limit.
    size: usize,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct KeysConfig {
    disable_upsert: bool,
}

/// Returns the maximum number of cached keys.
pub(super) fn keys_kept(storage: &mut Storage<'_>) -> Result<usize, BarrierError> {
    let config: CacheConfig = storage.get_json(CACHE)?.unwrap_or_default();
    Ok(if config.size == 0 { KEYS_MAX } else { config.size.min(KEYS_MAX) })
}

/// Reports whether `encrypt` creates unknown keys.
pub(super) fn makes_keys(storage: &mut Storage<'_>) -> Result<bool, BarrierError> {
    Ok(!storage.get_json::<KeysConfig>(KEYS)?.unwrap_or_default().disable_upsert)
}

pub(super) fn show_cache(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: CacheConfig = storage.get_json(CACHE)?.unwrap_or_default();
    Ok(Reply::json(json!({ "size": config.size })))
}

pub(super) fn change_cache(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let size = usize::try_from(call.data().integer("size")?.unwrap_or(0)).ok().filter(|size| *size == 0 || *size >= 10);
    let size = size.ok_or_else(|| EngineError::invalid("size must be 0 or a value greater or equal to 10"))?;
    storage.put_json(CACHE, &CacheConfig { size });
    show_cache(storage)
}

pub(super) fn show_keys(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: KeysConfig = storage.get_json(KEYS)?.unwrap_or_default();
    Ok(Reply::json(json!({ "disable_upsert": config.disable_upsert })))
}

pub(super) fn change_keys(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.put_json(KEYS, &KeysConfig { disable_upsert: call.data().flag("disable_upsert")?.unwrap_or(false) });
    show_keys(storage)
}
