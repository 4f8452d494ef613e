//! Test helper: settings of a stanza.

use super::settings::Settings;
use super::{Config, ConfigError, Env, read};
use crate::server::config::SHAPE;
use coffer_config_file::parse;

/// Runs `check` with the settings of a stanza that contains `text`.
#[track_caller]
pub(super) fn with_settings<T>(kind: &str, text: &str, env: Env<'_>, check: impl FnOnce(&Settings<'_>) -> T) -> T {
    let mut config = Config::default();
    let tree = parse("c.hcl", &format!("seal \"{kind}\" {{ {text} }}"), &SHAPE).unwrap();
    let stanza = read(&mut config, "c.hcl", &tree.blocks[0]).unwrap();
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    check(&Settings { stanza: &stanza, env })
}

/// Returns the result of `read` for a stanza that contains `text`, and an environment with words such as `NAME=VALUE`.
#[track_caller]
pub(super) fn parsed<T>(kind: &str, text: &str, variables: &str, read: fn(&Settings<'_>) -> Result<T, ConfigError>) -> Result<T, String> {
    let env = |name: &str| variables.split(' ').find_map(|word| Some(word.strip_prefix(name)?.strip_prefix('=')?.to_owned()));
    with_settings(kind, text, &env, read).map_err(|error| error.to_string())
}
