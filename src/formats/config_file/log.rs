//! `log_*`: level, format and file of the log, in the configuration, environment and flags of each program.

use std::path::PathBuf;

use super::{ConfigError, StanzaReader};
use coffer_telemetry::{Level, LogOptions, LogRotation};
use coffer_types::Ttl;

const LEVELS: &str = "trace, debug, info, warn or error";
const FORMATS: &str = "standard or json";

/// Configured settings of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    /// `trace` to `error`.
    pub level: Option<String>,
    /// Whether each line is a JSON object.
    pub is_json: bool,
    /// File that gets a copy of the log.
    pub file: Option<PathBuf>,
    /// Settings `log_rotate_*`.
    pub rotation: LogRotation,
}

fn level(text: &str) -> Option<String> {
    Level::parse(text).map(|_| text.to_owned())
}

fn is_json(format: &str) -> Option<bool> {
    match format {
        "json" => Some(true),
        "standard" | "unspecified" => Some(false),
        _ => None,
    }
}

impl Log {
    /// Applies the settings of a file.
    ///
    /// # Errors
    /// The first mistake.
    pub fn merge(&mut self, fields: &mut StanzaReader<'_>) -> Result<(), ConfigError> {
        self.level = fields.known_text("log_level", level, LEVELS)?.or(self.level.take());
        self.is_json = fields.known_text("log_format", is_json, FORMATS)?.unwrap_or(self.is_json);
        self.file = fields.text("log_file")?.map(PathBuf::from).or(self.file.take());
        Ok(())
    }

    /// Applies the keys `log_rotate_*` of a file.
    ///
    /// # Errors
    /// The first mistake.
    pub fn merge_rotation(&mut self, fields: &mut StanzaReader<'_>) -> Result<(), ConfigError> {
        for name in ["log_rotate_bytes", "log_rotate_duration", "log_rotate_max_files"] {
            if let Some(text) = fields.text(name)? {
                self.set_rotation(name, &text)?;
            }
        }
        Ok(())
    }

    /// Sets the key `log_rotate_*` or the flag `-log-rotate-*` called `name`. Zero disables a limit.
    ///
    /// # Errors
    /// If the value is invalid.
    pub fn set_rotation(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
        let invalid = |expected: &str| ConfigError::whole(format!("{name} must be {expected}, but is {text:?}"));
        let number = || text.trim().parse::<i64>().map_err(|_| invalid("a whole number"));
        if name.ends_with("duration") {
            let age = Ttl::parse(text).map_err(|_| invalid("a duration such as 24h"))?;
            self.rotation.age = (age != Ttl::ZERO).then(|| age.duration());
        } else if name.ends_with("bytes") {
            self.rotation.bytes = u64::try_from(number()?).ok().filter(|bytes| *bytes > 0);
        } else {
            // A negative number retains no file.
            self.rotation.max_files = Some(number()?).filter(|count| *count != 0).map(|count| usize::try_from(count).unwrap_or(0));
        }
        Ok(())
    }

    /// Sets the level from a flag or variable called `name`.
    ///
    /// # Errors
    /// If the level is unknown.
    pub fn set_level(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
        let parsed = level(text).ok_or_else(|| ConfigError::whole(format!("{name} must be {LEVELS}, but is {text:?}")))?;
        self.level = Some(parsed);
        Ok(())
    }

    /// Sets the format from a flag or variable called `name`.
    ///
    /// # Errors
    /// If the format is unknown.
    pub fn set_format(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
        self.is_json = is_json(text).ok_or_else(|| ConfigError::whole(format!("{name} must be {FORMATS}, but is {text:?}")))?;
        Ok(())
    }

    /// Returns the level. Default: `info`.
    pub fn level(&self) -> Level {
        self.level.as_deref().and_then(Level::parse).unwrap_or(Level::INFO)
    }

    /// Returns the options to initialize the log.
    pub fn options(&self) -> LogOptions {
        LogOptions { level: self.level(), is_json: self.is_json, file: self.file.clone(), file_name: "vault.log", rotation: self.rotation }
    }
}
