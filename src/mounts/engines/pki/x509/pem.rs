//! PEM (RFC 7468), without a final line end, as in responses of the API.

use coffer_types::pem;

pub const CERTIFICATE: &str = "CERTIFICATE";
pub const REQUEST: &str = "CERTIFICATE REQUEST";
pub const REVOCATION_LIST: &str = "X509 CRL";

/// Encodes `der` with a label.
pub fn encode(label: &str, der: &[u8]) -> String {
    let mut text = pem::encode(label, der);
    text.truncate(text.trim_end().len());
    text
}

/// Returns the first block with this label.
pub fn find(label: &str, text: &str) -> Option<Vec<u8>> {
    blocks(text)?.into_iter().find(|(result, _)| result == label).map(|(_, der)| der)
}

/// Returns all blocks with their labels; `None` if the text is not PEM.
pub fn blocks(text: &str) -> Option<Vec<(String, Vec<u8>)>> {
    Some(pem::blocks(text.as_bytes()).ok()?.into_iter().map(|block| (block.label, block.der)).collect())
}
