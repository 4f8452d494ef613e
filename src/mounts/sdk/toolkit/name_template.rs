//! Templates for the names of objects in other systems.
//!
//! Not here: the functions that a template can call (`template::credentials`).

use serde_json::Value;

use coffer_crypto::Entropy;
use coffer_template::credentials::{CredentialHost, parse};
use coffer_template::{OnMissingKey, Template};
use coffer_types::Timestamp;

/// Longest template, in bytes.
const TEMPLATE_BYTES_MAX: usize = 1024;

/// A parsed template. Its errors name the field that it came from.
pub struct NameTemplate<'f> {
    field: &'f str,
    template: Template,
}

impl<'f> NameTemplate<'f> {
    /// Parses the value of `field`.
    ///
    /// # Errors
    /// If it is too long or invalid.
    pub fn parse(field: &'f str, text: &str) -> Result<Self, String> {
        if text.len() > TEMPLATE_BYTES_MAX {
            return Err(format!("{field} is longer than {TEMPLATE_BYTES_MAX} bytes"));
        }
        Ok(Self { field, template: parse(text).map_err(|error| format!("{field}:{error}"))? })
    }

    /// Returns a name, which may have any characters.
    ///
    /// # Errors
    /// If a function fails, or `data` lacks a value.
    pub fn render(&self, data: &Value, now: Timestamp, entropy: &dyn Entropy) -> Result<String, String> {
        let (field, mut host) = (self.field, CredentialHost { now, entropy });
        let name = self.template.render_text(&mut host, data, OnMissingKey::Fail).map_err(|error| format!("{field}:{error}"))?;
        // How Go prints what a format has no value for.
        if name.contains("%!") { Err(format!("{field}: the format of a printf does not fit its values")) } else { Ok(name) }
    }
}
