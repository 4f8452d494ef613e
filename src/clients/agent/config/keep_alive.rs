//! `disable_idle_connections` and `disable_keep_alives`. Both have one effect here: each request opens a new connection.

use coffer_config_file::{ConfigError, StanzaReader};

/// Parts of the agent that keep no idle connection to the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClosesIdle {
    /// Logins and renewals of the token.
    pub auto_auth: bool,
    /// Requests of templates.
    pub templates: bool,
    /// Forwarded requests.
    pub proxy: bool,
}

impl ClosesIdle {
    /// Adds the parts that a file names.
    pub(super) fn merge(&mut self, fields: &mut StanzaReader<'_>) -> Result<(), ConfigError> {
        for key in ["disable_idle_connections", "disable_keep_alives"] {
            for part in fields.texts(key)? {
                self.add(key, &part)?;
            }
        }
        Ok(())
    }

    /// Adds a part that the key or variable `setting` names.
    pub fn add(&mut self, setting: &str, part: &str) -> Result<(), ConfigError> {
        match part.trim().to_lowercase().as_str() {
            "auto-auth" => self.auto_auth = true,
            "templating" => self.templates = true,
            "caching" | "proxying" => self.proxy = true,
            _ => return Err(ConfigError::whole(format!("{setting} accepts auto-auth, caching, proxying and templating, not {part:?}"))),
        }
        Ok(())
    }
}
