//! Versions and cipher suites of a listener.

use rustls::version::{TLS12, TLS13};

use crate::Warnings;
use crate::{ConfigError, StanzaReader};
use coffer_tls::CipherSuites;

/// The error of a listener with TLS that is left without a suite.
pub const NO_CIPHER_SUITE: &str =
    "tls_min_version, tls_max_version and tls_cipher_suites must permit tls13, or tls12 with ECDHE and an AEAD";

impl StanzaReader<'_> {
    /// Reads `tls_min_version`, `tls_max_version` and `tls_cipher_suites`.
    ///
    /// # Errors
    /// If a version is unknown.
    pub fn cipher_suites(&mut self, warnings: &mut Warnings) -> Result<CipherSuites, ConfigError> {
        let minor = |text: &str| ["tls10", "tls11", "tls12", "tls13"].iter().position(|name| *name == text);
        let min = self.known_text("tls_min_version", minor, "tls12 or tls13")?.unwrap_or(2);
        let max = self.known_text("tls_max_version", minor, "tls12 or tls13")?.unwrap_or(3);
        let versions = [(2, &TLS12), (3, &TLS13)].into_iter().filter(|(minor, _)| (min..=max).contains(minor)).map(|(_, version)| version);
        let names = self.texts("tls_cipher_suites")?;
        let unsupported = names.iter().filter(|name| !CipherSuites::is_supported(name));
        for name in unsupported {
            warnings.push(format!("tls_cipher_suites: {name} is not offered: it is unknown, or lacks ECDHE or an AEAD"));
        }
        Ok(CipherSuites::select(&Vec::from_iter(versions), &names))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Shape, parse};

    fn select(text: &str) -> (String, Vec<String>) {
        let (stanza, mut warnings) = (parse("c", text, &Shape { labeled: &[], unlabeled: &[] }).unwrap(), Warnings::default());
        (format!("{:?}", StanzaReader::of("c", &stanza).cipher_suites(&mut warnings).unwrap()), warnings.to_vec())
    }

    #[test]
    fn versions_and_names_select_the_suites() {
        let names = "tls_cipher_suites = \"TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_AES_128_GCM_SHA256\"";
        let (suites, warnings) = select(&format!("{names}\ntls_max_version = \"tls12\""));
        assert_eq!(suites, "CipherSuites([TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256])");
        assert!(matches!(&*warnings, [warning] if warning.contains("CBC_SHA is not offered")), "{warnings:?}");
        assert!(select(names).0.contains("TLS13_"));
        assert!(!select("tls_min_version = \"tls13\"").0.contains("ECDHE"));
        assert_eq!(select("tls_max_version = \"tls11\"").0, "CipherSuites([])");
    }
}
