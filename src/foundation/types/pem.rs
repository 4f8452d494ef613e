//! PEM (RFC 7468). Errors of PEM parsers contain the text that they reject, which may be a private key: this is the only place that
//! calls them, and its errors contain no text.
//!
//! TLS files are read as strictly as other programs read them; [`blocks`] reads what requests contain.

use rustls_pki_types::pem::{Error, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::text::strip_bom;

/// An invalid PEM text. The variants have no fields, so that no part of a key reaches a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// A marker shares its line with other text.
    #[error("the PEM has no line breaks: the -----BEGIN and -----END markers must be on their own lines")]
    LineEnds,
    /// A block is cut off.
    #[error("the PEM is incomplete: a -----BEGIN line has no matching -----END line")]
    Incomplete,
    /// The text between the markers is damaged.
    #[error("the PEM is damaged: the text between its markers is not valid base64")]
    Base64,
    /// No block at all.
    #[error("no PEM block found")]
    NoBlock,
    /// No certificate.
    #[error("no PEM certificate found")]
    NoCertificate,
    /// No private key.
    #[error("no PEM private key found")]
    NoPrivateKey,
    /// The private key has a passphrase.
    #[error("the private key is encrypted: store it without a passphrase, as `openssl pkey` writes it")]
    Encrypted,
}

/// The content between two markers.
#[derive(Clone, PartialEq, Eq)]
pub struct Block {
    /// `CERTIFICATE`, `PRIVATE KEY` and so on.
    pub label: String,
    /// The decoded content.
    pub der: Vec<u8>,
}

/// All certificates in `text`, at least one. Other blocks are skipped.
///
/// # Errors
/// See [`PemError`].
pub fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = &*strip_bom(text);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let certificates = certificates.map_err(|error| without_text(&error, text, PemError::NoCertificate))?;
    if certificates.is_empty() { Err(explain_missing(text, PemError::NoCertificate)) } else { Ok(certificates) }
}

/// The first private key in `text`: PKCS #8, PKCS #1 or SEC 1, without a passphrase.
///
/// # Errors
/// See [`PemError`].
pub fn private_key(text: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = &*strip_bom(text);
    PrivateKeyDer::from_pem_slice(text).map_err(|error| match is_encrypted(text) {
        true => PemError::Encrypted,
        false => without_text(&error, text, PemError::NoPrivateKey),
    })
}

/// All blocks in `text`, whatever their labels are. Blanks count as line ends.
///
/// # Errors
/// If one is damaged.
pub fn blocks(text: &[u8]) -> Result<Vec<Block>, PemError> {
    let parsed = pem::parse_many(&*strip_bom(text)).map_err(|error| without_input(&error))?;
    Ok(parsed.into_iter().map(block).collect())
}

/// The first block in `text`, as [`blocks`] reads it.
///
/// # Errors
/// If there is none, or it is damaged.
pub fn first_block(text: &[u8]) -> Result<Block, PemError> {
    pem::parse(&*strip_bom(text)).map(block).map_err(|error| without_input(&error))
}

/// The text of a block, with `\n` at the end of each line.
pub fn encode(label: &str, der: &[u8]) -> String {
    pem::encode_config(&pem::Pem::new(label, der), pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF))
}

fn block(parsed: pem::Pem) -> Block {
    Block { label: parsed.tag().to_owned(), der: parsed.into_contents() }
}

fn without_text(error: &Error, text: &[u8], missing: PemError) -> PemError {
    match error {
        Error::Base64Decode(_) => PemError::Base64,
        Error::NoItemsFound => explain_missing(text, missing),
        _ if has_lost_line_ends(text) => PemError::LineEnds,
        _ => PemError::Incomplete,
    }
}

fn without_input(error: &pem::PemError) -> PemError {
    match error {
        pem::PemError::MalformedFraming => PemError::NoBlock,
        pem::PemError::MismatchedTags(..) | pem::PemError::MissingBeginTag | pem::PemError::MissingEndTag => PemError::Incomplete,
        _ => PemError::Base64,
    }
}

fn explain_missing(text: &[u8], missing: PemError) -> PemError {
    if has_lost_line_ends(text) { PemError::LineEnds } else { missing }
}

fn is_encrypted(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    text.contains("-----BEGIN ENCRYPTED PRIVATE KEY-----") || text.contains("Proc-Type: 4,ENCRYPTED")
}

/// Reports whether a marker shares its line with other text. A complete marker has two groups of dashes.
fn has_lost_line_ends(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    text.split(['\n', '\r']).map(str::trim).any(|line| {
        let has_marker = line.contains("-----BEGIN ") || line.contains("-----END ");
        has_marker && !(line.starts_with("-----") && line.ends_with("-----") && line.matches("-----").count() == 2)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> String {
        rcgen::KeyPair::generate().unwrap().serialize_pem()
    }

    #[test]
    fn a_damaged_key_is_explained() {
        let pem = key();
        assert!(private_key(pem.as_bytes()).is_ok());
        assert!(private_key(pem.replace('\n', "\r").as_bytes()).is_ok());
        for (damaged, expected) in [
            (pem.replace('\n', ""), PemError::LineEnds),
            (pem.replace('\n', " "), PemError::LineEnds),
            (pem.replace('\n', "\\n"), PemError::LineEnds),
            (pem.replacen('\n', "", 1), PemError::LineEnds),
            (pem.replace("\n-----END", "-----END"), PemError::LineEnds),
            (pem.split("-----END").next().unwrap().to_owned(), PemError::Incomplete),
            (pem.replacen("\nM", "\n!", 1), PemError::Base64),
            (pem.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"), PemError::Encrypted),
            (encode("RSA PRIVATE KEY", b"x").replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\n\n", 1), PemError::Encrypted),
            (encode("CERTIFICATE", b"x"), PemError::NoPrivateKey),
            (String::new(), PemError::NoPrivateKey),
        ] {
            assert_eq!(private_key(damaged.as_bytes()).unwrap_err(), expected, "{damaged}");
        }
    }

    #[test]
    fn certificates_are_found_among_other_blocks() {
        let certificate = encode("CERTIFICATE", b"der");
        let bundle = format!("# comment\n{}{certificate}{certificate}", key());
        assert_eq!(certificates(format!("\u{feff}{bundle}").as_bytes()).unwrap().len(), 2);
        assert_eq!(certificates(key().as_bytes()), Err(PemError::NoCertificate));
        assert_eq!(certificates(certificate.replace('\n', "").as_bytes()), Err(PemError::LineEnds));
    }

    #[test]
    fn blocks_keep_their_labels() {
        let text = format!("{}{}", encode("X509 CRL", b"a"), encode("OTHER", b"b")).replace('\n', " ");
        let labels: Vec<_> = blocks(text.as_bytes()).unwrap().into_iter().map(|block| (block.label, block.der)).collect();
        assert_eq!(labels, [("X509 CRL".to_owned(), b"a".to_vec()), ("OTHER".to_owned(), b"b".to_vec())]);
        assert_eq!(first_block(b"none").err(), Some(PemError::NoBlock));
        assert_eq!(first_block(encode("A", b"x").replace("END A", "END B").as_bytes()).err(), Some(PemError::Incomplete));
    }
}
