//! Formats of certificates and keys in responses.

use serde_json::{Map, Value};

use super::x509::key_pair::KeyPair;
use super::x509::key_type::KeyType;
use super::x509::pem;
use coffer_sdk::{EngineError, FieldData, base64};

/// The field `format`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    Pem,
    Der,
    /// Key, certificate and chain in one PEM text.
    Bundle,
}

impl Format {
    /// Parses the field `format`.
    ///
    /// # Errors
    /// If the format is unknown.
    pub(super) fn of(data: &FieldData) -> Result<Self, EngineError> {
        match data.text("format")?.unwrap_or_default().as_str() {
            "" | "pem" => Ok(Self::Pem),
            "der" => Ok(Self::Der),
            "pem_bundle" => Ok(Self::Bundle),
            _ => Err(EngineError::invalid("the \"format\" path parameter must be \"pem\", \"der\", or \"pem_bundle\"")),
        }
    }

    pub(super) fn text(self, label: &str, der: &[u8]) -> String {
        if self == Self::Der { base64::encode(der) } else { pem::encode(label, der) }
    }
}

/// Returns the response fields `private_key` and `private_key_type`.
pub(super) fn private_fields(
    key: &KeyPair,
    key_type: KeyType,
    format: Format,
    data: &FieldData,
) -> Result<Map<String, Value>, EngineError> {
    let (label, der) = match data.text("private_key_format")?.unwrap_or_default().as_str() {
        "pkcs8" => ("PRIVATE KEY", key.pkcs8()?),
        "" | "der" | "pem" => key.traditional()?,
        _ => return Err(EngineError::invalid("the \"private_key_format\" must be \"der\" or \"pkcs8\"")),
    };
    let text = format.text(label, der.expose());
    let fields = [("private_key", text), ("private_key_type", key_type.name().to_owned())];
    Ok(fields.into_iter().map(|(name, text)| (name.to_owned(), text.into())).collect())
}
