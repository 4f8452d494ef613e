//! Instance identity documents: AWS signs one for each instance, and every process on the instance can read it.

use serde::Deserialize;

use super::arn::is_account;
use super::config::is_region;
use super::instance::is_instance_id;
use super::keys::{Certificate, Digest, DocumentForm, SignedMessage};
use super::pkcs7;
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{EngineError, Field, FieldData, FieldType, Storage, base64};
use coffer_types::Timestamp;

/// Maximum length of each field. Signed documents have less than 2 KB.
const FIELD_BYTES_MAX: usize = 16 * 1024;

pub(super) const FIELDS: &[Field] = &[
    Field::new("pkcs7", FieldType::Text, "For type ec2: the document pkcs7 or rsa2048 of the instance metadata."),
    Field::new("identity", FieldType::Text, "For type ec2, instead of pkcs7: the instance identity document, in base64."),
    Field::new("signature", FieldType::Text, "The document signature of the instance metadata. Required with identity."),
];

/// Verified document.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IdentityDocument {
    pub(super) account_id: String,
    pub(super) image_id: String,
    pub(super) instance_id: String,
    pub(super) region: String,
    /// Last start of the instance, in RFC 3339. A reboot does not change it.
    pub(super) pending_time: String,
}

impl IdentityDocument {
    /// Verifies the document of a login.
    ///
    /// # Errors
    /// If the fields are invalid, or no trusted key has signed the document.
    pub(super) async fn verify(data: &FieldData, storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        let (form, (content, message)) = match (decoded(data, "pkcs7")?, decoded(data, "identity")?, decoded(data, "signature")?) {
            (Some(ber), None, None) => {
                let invalid = || EngineError::invalid("pkcs7 is not an intact PKCS#7 message with a signed document");
                (DocumentForm::Pkcs7, pkcs7::parse(&ber).ok_or_else(invalid)?)
            }
            (None, Some(bytes), Some(signature)) => {
                (DocumentForm::Identity, (bytes.clone(), SignedMessage { bytes, digest: Digest::Sha256, signature }))
            }
            _ => return Err(EngineError::invalid("provide either pkcs7, or identity and signature")),
        };
        let certificates = Certificate::load_all(storage, form)?;
        if !run_cpu_bound(true, move || message.is_authentic(&certificates)).await? {
            return Err(EngineError::invalid(
                "failed to verify the signature of the instance identity document: newer regions need their certificate in config/certificate",
            ));
        }
        let document = serde_json::from_slice(&content).ok().filter(Self::is_valid);
        document.ok_or_else(|| EngineError::invalid("the signed content is not an instance identity document"))
    }

    /// The values become parts of row names and host names.
    fn is_valid(&self) -> bool {
        let has_time = Timestamp::parse_rfc3339(&self.pending_time).is_some();
        is_account(&self.account_id) && is_instance_id(&self.instance_id) && is_region(&self.region) && has_time
    }
}

/// Decodes a field in base64. Shell scripts often turn its line breaks into spaces.
fn decoded(data: &FieldData, field: &str) -> Result<Option<Vec<u8>>, EngineError> {
    let Some(text) = data.text(field)?.filter(|text| !text.is_empty()) else { return Ok(None) };
    if text.len() > FIELD_BYTES_MAX {
        return Err(EngineError::Invalid(format!("{field} has more than {FIELD_BYTES_MAX} bytes")));
    }
    let bytes = base64::decode(&text.split_whitespace().collect::<String>());
    bytes.map(Some).map_err(|_| EngineError::Invalid(format!("failed to base64 decode {field}")))
}
