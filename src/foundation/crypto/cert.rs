//! Certificate authority of a cluster, and the certificates of nodes and secondaries.
//!
//! A peer's class and name are a URI in the certificate (`coffer://node/NAME`, `coffer://secondary/ID`), never a common name. Node
//! certificates also contain the DNS name [`CLUSTER_DNS`], which clients verify instead of the address.
//!
//! Not here: storing credentials (`core`), handshakes, and which class may call which service (`cluster`).

use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType,
    SerialNumber, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::entropy::{OsEntropy, random};
use coffer_types::pem::{self, PemError};
use coffer_types::{Secret, Timestamp, Ttl};

/// The DNS name in every node's certificate.
pub const CLUSTER_DNS: &str = "coffer-cluster";

/// Validity of a node's certificate. Renewed after half of it; short, so that a removed node is locked out by time too.
pub const NODE_LIFE: Ttl = Ttl(30 * 24 * 3600);

/// Validity of a secondary's certificate: that of the authority, because the primary checks the secondary's row at every use.
pub const SECONDARY_LIFE: Ttl = AUTHORITY_LIFE;

/// Validity of an authority: ten years.
pub const AUTHORITY_LIFE: Ttl = Ttl(10 * 365 * 24 * 3600);

/// Largest clock difference between nodes for which a new certificate is already valid.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// Longest name in a certificate, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// The holder of a certificate.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PeerId {
    /// The node of this cluster with this name.
    Node(String),
    /// The performance secondary with this id.
    Secondary(String),
    /// The DR secondary with this id.
    DrSecondary(String),
    /// The witness with this id. It reaches only the failover group.
    Witness(String),
}

/// A certificate could not be created or parsed.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// An invalid name.
    #[error("{0:?} is not a valid name for a certificate")]
    Name(String),
    /// Signing failed.
    #[error("failed to create the certificate: {0}")]
    Make(#[from] rcgen::Error),
    /// A stored text is damaged.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// Parsing failed.
    #[error("invalid certificate: {0}")]
    Read(String),
}

impl PeerId {
    fn uri(&self) -> Result<String, CertError> {
        let (class, name) = match self {
            Self::Node(name) => ("node", name),
            Self::Secondary(id) => ("secondary", id),
            Self::DrSecondary(id) => ("dr-secondary", id),
            Self::Witness(id) => ("witness", id),
        };
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(CertError::Name(name.chars().take(64).collect()));
        }
        let name = percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC);
        Ok(format!("coffer://{class}/{name}"))
    }

    fn of_uri(uri: &str) -> Option<Self> {
        let (class, name) = uri.strip_prefix("coffer://")?.split_once('/')?;
        let name = percent_encoding::percent_decode_str(name).decode_utf8().ok()?.into_owned();
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return None;
        }
        match class {
            "node" => Some(Self::Node(name)),
            "secondary" => Some(Self::Secondary(name)),
            "dr-secondary" => Some(Self::DrSecondary(name)),
            "witness" => Some(Self::Witness(name)),
            _ => None,
        }
    }
}

/// The contents of a peer's certificate. The issuer isn't verified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerCertificate {
    /// The holder.
    pub peer: PeerId,
    /// Start of the validity.
    pub not_before: Timestamp,
    /// End of the validity.
    pub not_after: Timestamp,
    /// SHA-256 of the certificate, in hexadecimal.
    pub fingerprint: String,
}

/// Parses a certificate of a peer.
///
/// # Errors
/// If it is invalid, or doesn't contain exactly one peer's URI.
pub fn describe(der: &[u8]) -> Result<PeerCertificate, CertError> {
    let (_, parsed) = X509Certificate::from_der(der).map_err(|error| CertError::Read(error.to_string()))?;
    let names = parsed.subject_alternative_name().map_err(|error| CertError::Read(error.to_string()))?;
    let mut peers = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
        GeneralName::URI(uri) => Some(PeerId::of_uri(uri)),
        _ => None,
    });
    let (Some(Some(peer)), None) = (peers.next(), peers.next()) else {
        return Err(CertError::Read("the certificate does not contain exactly one node name".to_owned()));
    };
    let secs = |at: i64| Timestamp::from_secs(u64::try_from(at).unwrap_or(0));
    Ok(PeerCertificate {
        peer,
        not_before: secs(parsed.validity().not_before.timestamp()),
        not_after: secs(parsed.validity().not_after.timestamp()),
        fingerprint: fingerprint(der),
    })
}

/// SHA-256 of a certificate, in hexadecimal. A primary identifies its secondaries' certificates by it.
pub fn fingerprint(der: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, der))
}

/// The certificate authority of one cluster: signs nodes' and secondaries' certificates and nothing else.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterCa {
    /// The certificate.
    pub cert_pem: String,
    /// The private key.
    #[serde(with = "secret_text")]
    pub key_pem: Secret<String>,
    /// Certificates of former authorities whose keys are lost: nodes still present certificates that they have issued.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub before_pem: String,
}

impl ClusterCa {
    /// Creates an authority (Ed25519) for the cluster `cluster`.
    ///
    /// # Errors
    /// If the library rejects the name.
    pub fn create(cluster: &str, now: Timestamp) -> Result<Self, CertError> {
        let key = new_key()?;
        let mut params = new_params();
        params.distinguished_name.push(DnType::CommonName, format!("Coffer cluster {cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
        bound_life(&mut params, now, AUTHORITY_LIFE);
        let cert_pem = params.self_signed(&key)?.pem();
        Ok(Self { cert_pem, key_pem: Secret::new(key.serialize_pem()), before_pem: String::new() })
    }

    /// The authorities that nodes of the cluster trust.
    pub fn trusted(&self) -> String {
        format!("{}{}", self.cert_pem, self.before_pem)
    }

    /// Returns a copy whose cluster also trusts the authorities `others`.
    #[must_use]
    pub fn also_trusting(&self, others: &str) -> Self {
        const END: &str = "-----END CERTIFICATE-----\n";
        let trusted = self.trusted();
        let new: String = others.split_inclusive(END).filter(|other| !trusted.contains(other)).collect();
        Self { before_pem: format!("{}{new}", self.before_pem), ..self.clone() }
    }

    /// Reports whether this authority issued the certificate, by name. The name contains the cluster's id.
    ///
    /// # Errors
    /// If a certificate cannot be parsed.
    pub fn is_issuer_of(&self, credentials: &PeerCredentials) -> Result<bool, CertError> {
        let (own, issued) = (certificate(&self.cert_pem)?, certificate(&credentials.cert_pem)?);
        let read = |error: x509_parser::nom::Err<x509_parser::error::X509Error>| CertError::Read(error.to_string());
        let (_, own) = X509Certificate::from_der(&own).map_err(read)?;
        let (_, issued) = X509Certificate::from_der(&issued).map_err(read)?;
        Ok(own.subject().as_raw() == issued.issuer().as_raw())
    }

    /// Issues credentials with a new key to `peer`, valid from `now` for `life`.
    ///
    /// # Errors
    /// If the stored authority is damaged, or the name is invalid.
    pub fn issue(&self, peer: &PeerId, now: Timestamp, life: Ttl) -> Result<PeerCredentials, CertError> {
        let key = KeyPair::try_from(&pem::private_key(self.key_pem.expose().as_bytes())?)?;
        let issuer = Issuer::from_ca_cert_der(&certificate(&self.cert_pem)?, key)?;
        let key = new_key()?;
        let mut params = new_params();
        let uri = peer.uri()?;
        params.subject_alt_names.push(SanType::URI(ia5(&uri)?));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if let PeerId::Node(_) = peer {
            params.subject_alt_names.push(SanType::DnsName(ia5(CLUSTER_DNS)?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        bound_life(&mut params, now, life);
        let cert_pem = params.signed_by(&key, &issuer)?.pem();
        Ok(PeerCredentials { ca_pem: self.trusted(), cert_pem, key_pem: Secret::new(key.serialize_pem()) })
    }
}

/// The credentials of a peer, and the authorities that it trusts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerCredentials {
    /// The trusted authorities.
    pub ca_pem: String,
    /// The peer's certificate, signed by the authority.
    pub cert_pem: String,
    /// The peer's private key.
    #[serde(with = "secret_text")]
    pub key_pem: Secret<String>,
}

impl PeerCredentials {
    /// The peer's certificate, in DER.
    ///
    /// # Errors
    /// If the stored text is damaged.
    pub fn certificate(&self) -> Result<CertificateDer<'static>, CertError> {
        certificate(&self.cert_pem)
    }

    /// The contents of the peer's certificate.
    ///
    /// # Errors
    /// If it can't be parsed.
    pub fn describe(&self) -> Result<PeerCertificate, CertError> {
        describe(&self.certificate()?)
    }
}

impl PartialEq for PeerCredentials {
    /// Compares certificates only: a key belongs to its certificate.
    fn eq(&self, other: &Self) -> bool {
        self.cert_pem == other.cert_pem && self.ca_pem == other.ca_pem
    }
}

/// The first certificate in `text`.
fn certificate(text: &str) -> Result<CertificateDer<'static>, CertError> {
    Ok(pem::certificates(text.as_bytes())?.swap_remove(0))
}

/// Ed25519 keys and signatures (RFC 8032) have a fixed length, and therefore certificates for one name too.
fn new_key() -> Result<KeyPair, CertError> {
    Ok(KeyPair::generate_for(&PKCS_ED25519)?)
}

/// With a serial number of 16 bytes (RFC 5280 4.1.2.2: positive, at most 20). None is a leading zero, which DER would omit.
fn new_params() -> CertificateParams {
    let mut serial: [u8; 16] = random(&OsEntropy);
    serial[0] = serial[0] & 0x7f | 0x40;
    let mut params = CertificateParams::default();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params
}

fn bound_life(params: &mut CertificateParams, now: Timestamp, life: Ttl) {
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(now.secs()).saturating_sub(CLOCK_SKEW);
    params.not_after = epoch + Duration::from_secs(now.plus(life).secs());
}

fn ia5(text: &str) -> Result<Ia5String, CertError> {
    Ia5String::try_from(text).map_err(|_| CertError::Name(text.to_owned()))
}

/// Serializes a secret as plain text. Only for data that are encrypted, or are in a file of mode 0600.
mod secret_text {
    use serde::{Deserialize, Deserializer, Serializer};

    use coffer_types::Secret;

    pub fn serialize<S: Serializer>(secret: &Secret<String>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(secret.expose())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Secret<String>, D::Error> {
        String::deserialize(deserializer).map(Secret::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_780_000_000_000);

    #[test]
    fn certificates_with_the_same_name_have_the_same_length() {
        let lengths = || {
            let authority = ClusterCa::create("blue", NOW).unwrap();
            let identity = authority.issue(&PeerId::Node("a".to_owned()), NOW, NODE_LIFE).unwrap();
            [authority.cert_pem.len(), authority.key_pem.expose().len(), identity.cert_pem.len(), identity.key_pem.expose().len()]
        };
        let first = lengths();
        assert!((0..600).all(|_| lengths() == first));
    }

    #[test]
    fn a_certificate_contains_the_class_of_its_peer() {
        let authority = ClusterCa::create("blue", NOW).unwrap();
        for peer in
            [PeerId::Node("node-1.example/ü".to_owned()), PeerId::Secondary("emea".to_owned()), PeerId::DrSecondary("emea".to_owned())]
        {
            let identity = authority.issue(&peer, NOW, NODE_LIFE).unwrap();
            let description = identity.describe().unwrap();
            assert_eq!(description.peer, peer);
            assert_eq!(description.not_after, NOW.plus(NODE_LIFE));
            assert_eq!(description.fingerprint.len(), 64);
        }
        assert!(authority.issue(&PeerId::Node(String::new()), NOW, NODE_LIFE).is_err());
    }

    #[test]
    fn identities_round_trip_as_json_and_print_no_keys() {
        let authority = ClusterCa::create("blue", NOW).unwrap();
        let identity = authority.issue(&PeerId::Node("a".to_owned()), NOW, NODE_LIFE).unwrap();
        let json = serde_json::to_string(&identity).unwrap();
        let again: PeerCredentials = serde_json::from_str(&json).unwrap();
        assert_eq!(again, identity);
        assert_eq!(again.key_pem.expose(), identity.key_pem.expose());
        assert!(!format!("{identity:?} {authority:?}").contains("PRIVATE"));
    }

    #[test]
    fn a_stored_certificate_authority_can_still_sign() {
        let authority = ClusterCa::create("blue", NOW).unwrap();
        let stored = serde_json::to_vec(&authority).unwrap();
        let again: ClusterCa = serde_json::from_slice(&stored).unwrap();
        let identity = again.issue(&PeerId::Node("a".to_owned()), NOW, NODE_LIFE).unwrap();
        assert_eq!(identity.ca_pem, authority.cert_pem);
    }

    #[test]
    fn the_ca_certificate_identifies_no_peer() {
        let authority = ClusterCa::create("blue", NOW).unwrap();
        assert!(describe(&certificate(&authority.cert_pem).unwrap()).is_err());
    }
}
