//! Certificates of the API for sets that `coffer setup` has created.
//!
//! The operator keeps the root. Each invitation has an intermediate authority that is constrained to the invited hosts. All keys are ECDSA
//! P-256, which browsers accept. The alternative names of an intermediate are the names of its site, which all its certificates get.
//! Not here: certificates of the cluster port (`coffer_crypto::cert`), the engine `pki`.

mod address;
mod removal;

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints, SanType, SerialNumber, SubjectPublicKeyInfo, date_time_ymd,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub use address::{INVITED_NODES_MAX, NodeAddress, check_site_id};
use coffer_types::{Secret, Timestamp, Ttl, pem};
pub use removal::{REMOVAL_NOTES_MAX, RemovalNote};

const DAY_SECS: u64 = 24 * 3600;
const ROOT_LIFE: Ttl = Ttl(20 * 365 * DAY_SECS);
/// Lifetime of a node's certificate.
pub const NODE_LIFE: Ttl = Ttl(90 * DAY_SECS);
/// A certificate is renewed once it has less time left. A node can stay sealed for this long.
const RENEWAL_MARGIN: Duration = Duration::from_secs(60 * DAY_SECS);
/// Certificates begin this much earlier, for clients with slow clocks.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// Begins the name of each root.
const ROOT_NAME: &str = "Coffer root";

/// File in the data folder with the certificate that a node renews, and its chain.
pub const NODE_CERT_FILE: &str = "api.crt";
/// File in the data folder with the key of that certificate.
pub const NODE_KEY_FILE: &str = "api.key";

/// Error of a certificate or key. The text contains no key material.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// A certificate or key can't be created.
    #[error("cannot create a certificate: {0}")]
    Create(#[from] rcgen::Error),
    /// The named input is damaged.
    #[error("the {0} is invalid")]
    Invalid(&'static str),
    /// The key belongs to another certificate.
    #[error("the authority's key does not belong to its certificate")]
    KeyMismatch,
    /// Clients would reject the certificate.
    #[error("the authority cannot issue a valid certificate for {host}: {reason}")]
    Unusable {
        /// The host of the node.
        host: String,
        /// The result of the verification.
        reason: webpki::Error,
    },
    /// The system has no random numbers.
    #[error("no randomness: {0}")]
    Random(getrandom::Error),
}

/// A certificate authority with its private key.
#[derive(Clone, Debug)]
pub struct Authority {
    certificate: String,
    key: Secret<String>,
    not_after: Timestamp,
    is_root: bool,
    /// Hosts that each certificate has besides that of its node.
    names: Vec<String>,
}

impl Authority {
    /// Generates the root of a set.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn generate_root(now: Timestamp) -> Result<Self, AuthorityError> {
        let key = generate_key_pair()?;
        let params = authority_params(ROOT_NAME, 1, now, now.plus(ROOT_LIFE))?;
        Self::from_pem(params.self_signed(&key)?.pem(), Secret::new(key.serialize_pem()))
    }

    /// Reads an authority.
    ///
    /// # Errors
    /// If the certificate is no authority's, or the key belongs to another one.
    pub fn from_pem(certificate: String, key: Secret<String>) -> Result<Self, AuthorityError> {
        let pair = key_pair(&key)?;
        let (not_after, is_root, names) = inspect(&certificate, |parsed| {
            if !parsed.is_ca() {
                return Err(AuthorityError::Invalid("authority's certificate"));
            }
            if parsed.public_key().subject_public_key.data != pair.public_key_raw() {
                return Err(AuthorityError::KeyMismatch);
            }
            Ok((not_after(parsed), parsed.subject() == parsed.issuer(), hosts_of(parsed)))
        })?;
        Ok(Self { certificate, key, not_after, is_root, names })
    }

    /// Returns a root whose certificates, and those of its further intermediates, are also valid for the `names` of a site.
    #[must_use]
    pub fn with_names(&self, names: &[NodeAddress]) -> Self {
        Self { names: names.iter().map(|name| name.host().to_owned()).collect(), ..self.clone() }
    }

    /// Returns the hosts that each certificate has besides that of its node.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the certificate in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns the private key in PEM.
    pub fn key(&self) -> &Secret<String> {
        &self.key
    }

    /// Generates an intermediate authority whose certificates are valid only for servers at the hosts of `nodes`.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn generate_intermediate(&self, site: &str, nodes: &[NodeAddress], now: Timestamp) -> Result<Self, AuthorityError> {
        let key = generate_key_pair()?;
        let certificate = self.certify(intermediate_params(site, nodes, &self.names, now)?, &key)?;
        Self::from_pem(certificate, Secret::new(key.serialize_pem()))
    }

    /// As [`Self::generate_intermediate`], with two certificates for one key: clients of this root and of the `next` one accept its
    /// servers. Also returns the certificate from `next`, which belongs in its clients' trust store: OpenSSL tries only the first
    /// issuer in a server's chain, but prefers a trusted one.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn generate_cross_signed(
        &self,
        next: &Self,
        site: &str,
        nodes: &[NodeAddress],
        now: Timestamp,
    ) -> Result<(Self, String), AuthorityError> {
        let (key, params) = (generate_key_pair()?, intermediate_params(site, nodes, &self.names, now)?);
        let (own, of_next) = (self.certify(params.clone(), &key)?, next.certify(params, &key)?);
        Ok((Self::from_pem(own + &of_next, Secret::new(key.serialize_pem()))?, of_next))
    }

    /// Signs a certificate that expires with this authority.
    fn certify(&self, mut params: CertificateParams, key: &KeyPair) -> Result<String, AuthorityError> {
        params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(self.not_after.secs());
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer()?)?.pem())
    }

    /// Reports whether this authority has issued the first certificate of `chain`.
    pub fn has_issued(&self, chain: &str) -> bool {
        names_in(chain).first().zip(names_in(&self.certificate).first()).is_some_and(|((_, issuer), (subject, _))| issuer == subject)
    }

    /// Reports whether the certificates of this authority lead to a root of `chain`, so that some of its clients accept them.
    pub fn shares_root_with(&self, chain: &str) -> bool {
        let others = names_in(chain);
        names_in(&self.certificate).iter().any(|(_, issuer)| others.iter().any(|(_, other)| other == issuer))
    }

    /// Issues the certificate of a node for a public key in PEM. Returns it with its chain below the root.
    ///
    /// # Errors
    /// Also if clients would reject it, as for a host that the authority's name constraints exclude.
    pub fn issue(&self, host: &str, public_key: &str, now: Timestamp) -> Result<String, AuthorityError> {
        let chain = self.sign(host, public_key, now)?;
        let certificates = pem::certificates(chain.as_bytes()).unwrap_or_default();
        let leaf = certificates.first().ok_or(AuthorityError::Invalid("certificate"))?;
        verify(leaf, &self.der()?, now).map_err(|reason| AuthorityError::Unusable { host: host.to_owned(), reason })?;
        Ok(chain)
    }

    /// Checks that [`Self::issue`] would succeed for `host`.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn check_host(&self, host: &str, now: Timestamp) -> Result<(), AuthorityError> {
        self.issue(host, &public_key_of(&self.key)?, now).map(drop)
    }

    fn sign(&self, host: &str, public_key: &str, now: Timestamp) -> Result<String, AuthorityError> {
        let block = pem::first_block(public_key.as_bytes()).ok();
        let public_key =
            block.and_then(|block| SubjectPublicKeyInfo::from_der(&block.der).ok()).ok_or(AuthorityError::Invalid("public key"))?;
        let mut params = params("", now, now.plus(NODE_LIFE).min(self.not_after))?;
        // Without a DNS name in the certificate, GnuTLS applies name constraints to any common name.
        params.distinguished_name.remove(DnType::CommonName);
        params.distinguished_name.push(DnType::OrganizationName, "Coffer node");
        let names = self.names.iter().map(String::as_str).filter(|name| *name != host);
        params.subject_alt_names = [host].into_iter().chain(names).map(host_name).collect::<Result<_, _>>()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&public_key, &self.issuer()?)?.pem();
        Ok(if self.is_root { certificate } else { certificate + &self.certificate })
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, AuthorityError> {
        Ok(Issuer::from_ca_cert_der(&self.der()?, key_pair(&self.key)?)?)
    }

    fn der(&self) -> Result<CertificateDer<'static>, AuthorityError> {
        let chain = pem::certificates(self.certificate.as_bytes()).unwrap_or_default();
        chain.into_iter().next().ok_or(AuthorityError::Invalid("certificate"))
    }
}

/// Reports whether a certificate has the name of a root that `coffer setup` generates.
pub fn is_root_of_set(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| common_name(&parsed).starts_with(ROOT_NAME))
}

fn common_name<'c>(certificate: &'c X509Certificate<'_>) -> &'c str {
    certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok()).unwrap_or_default()
}

/// Returns the encoded subject and issuer of each certificate.
fn names_in(chain: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let names = |der: &CertificateDer<'_>| {
        X509Certificate::from_der(der).ok().map(|(_, parsed)| (parsed.subject().as_raw().to_vec(), parsed.issuer().as_raw().to_vec()))
    };
    pem::certificates(chain.as_bytes()).unwrap_or_default().iter().filter_map(names).collect()
}

/// Returns the name of a site's authorities, before the random number. A common name has at most 64 characters.
fn site_authority_name(site: &str) -> String {
    format!("Coffer site {site:.32}")
}

fn intermediate_params(site: &str, nodes: &[NodeAddress], names: &[String], now: Timestamp) -> Result<CertificateParams, AuthorityError> {
    let ip_subtree = |ip: IpAddr| GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(ip, if ip.is_ipv4() { 32 } else { 128 }));
    // A type of name without any subtree is unconstrained, so each type gets one that matches no server.
    let mut permitted_subtrees = vec![GeneralSubtree::DnsName("invalid".to_owned()), ip_subtree([0, 0, 0, 0].into())];
    for host in nodes.iter().map(NodeAddress::host).chain(names.iter().map(String::as_str)) {
        permitted_subtrees.push(host.parse().map_or_else(|_| GeneralSubtree::DnsName(host.to_owned()), ip_subtree));
    }
    let mut params = authority_params(&site_authority_name(site), 0, now, now)?;
    params.subject_alt_names = names.iter().map(|name| host_name(name)).collect::<Result<_, _>>()?;
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok(params)
}

fn host_name(host: &str) -> Result<SanType, rcgen::Error> {
    Ok(match host.parse() {
        Ok(ip) => SanType::IpAddress(ip),
        Err(_) => SanType::DnsName(host.try_into()?),
    })
}

/// Returns the hosts in the alternative names of a certificate.
fn hosts_of(certificate: &X509Certificate<'_>) -> Vec<String> {
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let ip = <[u8; 4]>::try_from(*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            ip.ok().map(|ip| ip.to_string())
        }
        _ => None,
    };
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect()
}

/// Verifies the certificate of a server as a client that trusts `issuer` does.
fn verify(leaf: &CertificateDer<'_>, issuer: &CertificateDer<'_>, now: Timestamp) -> Result<(), webpki::Error> {
    let (leaf, anchors) = (EndEntityCert::try_from(leaf)?, [webpki::anchor_from_trusted_cert(issuer)?]);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.secs()));
    leaf.verify_for_usage(webpki::ALL_VERIFICATION_ALGS, &anchors, &[], now, KeyUsage::server_auth(), None, None).map(drop)
}

/// The parts of a node's certificate that a renewal needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The first alternative name.
    pub host: String,
    /// The further alternative names.
    pub names: Vec<String>,
    /// The public key in PEM.
    pub public_key: String,
    /// Time of the expiration.
    pub not_after: Timestamp,
    has_common_name: bool,
}

impl NodeCertificate {
    /// Reads the first certificate of a chain in PEM. Verifies nothing.
    ///
    /// # Errors
    /// If the text has no certificate of a server.
    pub fn parse(chain: &str) -> Result<Self, AuthorityError> {
        inspect(chain, |parsed| {
            let mut hosts = hosts_of(parsed).into_iter();
            let host = hosts.next().ok_or(AuthorityError::Invalid("certificate's host"))?;
            let has_common_name = parsed.subject().iter_common_name().next().is_some();
            Ok(Self {
                host,
                names: hosts.collect(),
                public_key: pem::encode("PUBLIC KEY", parsed.public_key().raw),
                not_after: not_after(parsed),
                has_common_name,
            })
        })
    }

    /// Reports whether the certificate should be renewed.
    pub fn needs_renewal(&self, now: Timestamp) -> bool {
        self.not_after.since(now) < RENEWAL_MARGIN || self.has_common_name
    }
}

/// Generates the private key of a node, in PEM.
///
/// # Errors
/// See [`AuthorityError`].
pub fn generate_key() -> Result<Secret<String>, AuthorityError> {
    Ok(Secret::new(generate_key_pair()?.serialize_pem()))
}

/// All keys use P-256. The default of `rcgen` is the slower P-384.
fn generate_key_pair() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// Returns the public key of a private key, both in PEM.
///
/// # Errors
/// If the key is invalid.
pub fn public_key_of(key: &Secret<String>) -> Result<String, AuthorityError> {
    Ok(key_pair(key)?.public_key_pem())
}

fn key_pair(key: &Secret<String>) -> Result<KeyPair, AuthorityError> {
    let der = pem::private_key(key.expose().as_bytes()).ok();
    der.and_then(|der| KeyPair::try_from(&der).ok()).ok_or(AuthorityError::Invalid("private key"))
}

fn inspect<T>(chain: &str, read: impl FnOnce(&X509Certificate<'_>) -> Result<T, AuthorityError>) -> Result<T, AuthorityError> {
    let chain = pem::certificates(chain.as_bytes()).unwrap_or_default();
    let (_, parsed) = chain.first().and_then(|der| X509Certificate::from_der(der).ok()).ok_or(AuthorityError::Invalid("certificate"))?;
    read(&parsed)
}

fn not_after(certificate: &X509Certificate<'_>) -> Timestamp {
    Timestamp::from_secs(u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0))
}

fn params(name: &str, now: Timestamp, not_after: Timestamp) -> Result<CertificateParams, AuthorityError> {
    let mut serial = [0; 16];
    getrandom::fill(&mut serial).map_err(AuthorityError::Random)?;
    // A serial number is positive, and has no leading zero.
    serial[0] = serial[0] & 0x7f | 0x40;
    let mut params = CertificateParams::default();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name.push(DnType::CommonName, name);
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(now.secs()).saturating_sub(CLOCK_SKEW);
    params.not_after = epoch + Duration::from_secs(not_after.secs());
    Ok(params)
}

/// Clients find an issuer by its name, so the name ends with a random number.
fn authority_params(name: &str, path_length: u8, now: Timestamp, not_after: Timestamp) -> Result<CertificateParams, AuthorityError> {
    let suffix = getrandom::u32().map_err(AuthorityError::Random)?;
    let mut params = params(&format!("{name} {suffix:08x}"), now, not_after)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(path_length));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(params)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;

    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn verifies(root: &Authority, chain: &str, host: &str) -> bool {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(pem::certificates(root.certificate().as_bytes()).unwrap());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
        let chain = pem::certificates(chain.as_bytes()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.secs()));
        verifier.verify_server_cert(&chain[0], &chain[1..], &host.try_into().unwrap(), &[], now).is_ok()
    }

    #[test]
    fn keys_use_the_curve_p256() {
        let key = KeyPair::from_pem(generate_key().unwrap().expose()).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }

    #[test]
    fn an_intermediate_is_valid_only_for_the_hosts_of_its_nodes() {
        let root = Authority::generate_root(NOW).unwrap();
        let public_key = public_key_of(&generate_key().unwrap()).unwrap();
        let hosts = ["us1.example.com", "eu1.example.com", "10.0.2.1", "10.0.1.1", "fd00::1"];
        for invited in hosts {
            let site = root.generate_intermediate("us", &[NodeAddress::parse(invited).unwrap()], NOW).unwrap();
            for host in hosts {
                assert_eq!(verifies(&root, &site.sign(host, &public_key, NOW).unwrap(), host), host == invited, "{invited} {host}");
                assert_eq!(site.issue(host, &public_key, NOW).is_ok(), host == invited, "{invited} {host}");
                assert_eq!(site.check_host(host, NOW).is_ok(), host == invited, "{invited} {host}");
            }
        }
    }

    #[test]
    fn a_stored_intermediate_gives_each_node_the_names_of_its_site() {
        let [node, name, ip] = ["10.0.1.1", "eu.example.com", "10.9.9.9"].map(|host| NodeAddress::parse(host).unwrap());
        let (root, public_key) = (Authority::generate_root(NOW).unwrap(), public_key_of(&generate_key().unwrap()).unwrap());
        let named = root.with_names(&[name, ip]);
        let site = named.generate_intermediate("eu", &[node], NOW).unwrap();
        for authority in [named, Authority::from_pem(site.certificate, site.key).unwrap()] {
            let chain = authority.issue("10.0.1.1", &public_key, NOW).unwrap();
            let hosts = ["10.0.1.1", "eu.example.com", "10.9.9.9", "us.example.com"];
            assert_eq!(hosts.map(|host| verifies(&root, &chain, host)), [true, true, true, false]);
            assert_eq!(NodeCertificate::parse(&chain).unwrap().host, "10.0.1.1");
        }
    }

    #[test]
    fn clients_of_either_root_accept_a_cross_signed_authority() {
        let [root, next, other] = [(); 3].map(|()| Authority::generate_root(NOW).unwrap());
        let (nodes, public_key) = ([NodeAddress::parse("eu1").unwrap()], public_key_of(&generate_key().unwrap()).unwrap());
        let former_chain = root.generate_intermediate("eu", &nodes, NOW).unwrap().issue("eu1", &public_key, NOW).unwrap();
        let (site, _) = root.generate_cross_signed(&next, "eu", &nodes, NOW).unwrap();
        let chain = site.issue("eu1", &public_key, NOW).unwrap();
        assert_eq!([&root, &next, &other].map(|root| verifies(root, &chain, "eu1")), [true, true, false]);
        assert!(!verifies(&next, &former_chain, "eu1"));
        assert!(site.has_issued(&chain) && !site.has_issued(&former_chain));
        assert!(site.shares_root_with(&former_chain) && !other.generate_intermediate("eu", &nodes, NOW).unwrap().shares_root_with(&chain));
    }

    #[test]
    fn a_certificate_is_renewed_after_a_third_of_its_life() {
        let public_key = public_key_of(&generate_key().unwrap()).unwrap();
        let chain = Authority::generate_root(NOW).unwrap().issue("10.0.0.1", &public_key, NOW).unwrap();
        let certificate = NodeCertificate::parse(&chain).unwrap();
        assert_eq!((certificate.host.as_str(), certificate.public_key.trim()), ("10.0.0.1", public_key.trim()));
        assert_eq!([29, 31, 100].map(|days| certificate.needs_renewal(NOW.plus(Ttl(days * DAY_SECS)))), [false, true, true]);
    }

    #[test]
    fn the_key_of_another_authority_is_rejected() {
        let [root, other] = [(); 2].map(|()| Authority::generate_root(NOW).unwrap());
        assert!(matches!(Authority::from_pem(root.certificate, other.key), Err(AuthorityError::KeyMismatch)));
    }
}
