//! Notes that void the authorities of a stolen site. A thief can send any claim that a site can send, so only the root signs them.
//!
//! A note is a certificate, because a root may sign nothing else. Its key is discarded, and its only purpose is one that no peer accepts.
//! Revocation lists would need serial numbers, which the operator doesn't have.

use std::time::Duration;

use rcgen::{DnType, ExtendedKeyUsagePurpose, IsCa};
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{Authority, AuthorityError, common_name, generate_key_pair, host_name, hosts_of, params, site_authority_name};
use coffer_types::{Timestamp, pem};

/// Maximum number of notes of a set.
pub const REMOVAL_NOTES_MAX: usize = 64;
const NOTE_BYTES_MAX: usize = 8 * 1024;

const NAME: &str = "Coffer removal";
/// The extended key usage `id-kp-documentSigning` of RFC 9336, as numbers and in DER.
const PURPOSE: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 3, 36];
const PURPOSE_DER: [u8; 8] = [0x2b, 6, 1, 5, 5, 7, 3, 36];

/// The statement that a site's authorities up to a time are void. It never expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalNote {
    certificate: CertificateDer<'static>,
    site: String,
    /// The encoded name of the root.
    issuer: Vec<u8>,
    not_before: i64,
    /// The hosts that only this site had. `site renew` issues their certificates without an intermediate authority.
    hosts: Vec<String>,
}

impl Authority {
    /// Signs the note that voids all that this root has issued for `site` and its `hosts` until `now`.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn sign_removal(&self, site: &str, hosts: &[&str], now: Timestamp) -> Result<RemovalNote, AuthorityError> {
        let mut params = params(NAME, now, now)?;
        params.distinguished_name.push(DnType::OrganizationalUnitName, site);
        params.subject_alt_names = hosts.iter().copied().map(host_name).collect::<Result<_, _>>()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Other(PURPOSE.to_vec())];
        RemovalNote::parse(&self.certify(params, &generate_key_pair()?)?)
    }
}

impl RemovalNote {
    /// Reads a note in PEM, without verifying it.
    ///
    /// # Errors
    /// If the text is no note.
    pub fn parse(text: &str) -> Result<Self, AuthorityError> {
        let read = || {
            let certificate = pem::certificates(text.as_bytes()).ok()?.into_iter().next()?;
            let (_, parsed) = X509Certificate::from_der(&certificate).ok().filter(|(_, parsed)| common_name(parsed) == NAME)?;
            let site = parsed.subject().iter_organizational_unit().next()?.as_str().ok()?.to_owned();
            let (issuer, not_before, hosts) =
                (parsed.issuer().as_raw().to_vec(), parsed.validity().not_before.timestamp(), hosts_of(&parsed));
            Some(Self { certificate: certificate.clone(), site, issuer, not_before, hosts })
        };
        (text.len() <= NOTE_BYTES_MAX).then(read).flatten().ok_or(AuthorityError::Invalid("note of a removal"))
    }

    /// Returns the note in PEM.
    pub fn pem(&self) -> String {
        pem::encode("CERTIFICATE", &self.certificate)
    }

    /// Returns the id of the removed site.
    pub fn site(&self) -> &str {
        &self.site
    }

    /// Returns a name that differs between all notes of a set.
    pub fn file_name(&self) -> String {
        let serial = X509Certificate::from_der(&self.certificate).map(|(_, parsed)| parsed.serial.to_str_radix(16));
        format!("{}.crt", serial.unwrap_or_default())
    }

    /// Reports whether the root of a set among `trusted` has signed this note. A trusted authority of a site doesn't count.
    pub fn is_signed_by(&self, trusted: &[CertificateDer<'_>]) -> bool {
        let roots = trusted.iter().filter(|certificate| super::is_root_of_set(certificate));
        let anchors = Vec::from_iter(roots.filter_map(|root| webpki::anchor_from_trusted_cert(root).ok()));
        let signed_at = UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(self.not_before).unwrap_or(0)));
        EndEntityCert::try_from(&self.certificate).is_ok_and(|note| {
            note.verify_for_usage(webpki::ALL_VERIFICATION_ALGS, &anchors, &[], signed_at, KeyUsage::required(&PURPOSE_DER), None, None)
                .is_ok()
        })
    }

    /// Reports whether this note voids `certificate`.
    pub fn voids(&self, certificate: &CertificateDer<'_>) -> bool {
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
        let is_of_site = common_name(&parsed).rsplit_once(' ').is_some_and(|(name, _)| name == site_authority_name(&self.site))
            || hosts_of(&parsed).iter().any(|host| self.hosts.contains(host));
        is_of_site && parsed.issuer().as_raw() == self.issuer && parsed.validity().not_before.timestamp() <= self.not_before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeAddress, generate_key, public_key_of};
    use coffer_types::Ttl;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn site_of(root: &Authority, site: &str, now: Timestamp) -> Authority {
        root.generate_intermediate(site, &[NodeAddress::parse("ap1").unwrap()], now).unwrap()
    }

    #[test]
    fn a_note_voids_only_what_its_root_has_issued_for_its_site_until_then() {
        let [root, other] = [(); 2].map(|()| Authority::generate_root(NOW).unwrap());
        let note = RemovalNote::parse(&root.sign_removal("ap", &["ap1"], NOW).unwrap().pem()).unwrap();
        let later = NOW.plus(Ttl(1));
        let authorities = [site_of(&root, "ap", NOW), site_of(&root, "ap", later), site_of(&root, "ap-2", NOW), site_of(&other, "ap", NOW)];
        assert_eq!(authorities.map(|authority| note.voids(&authority.der().unwrap())), [true, false, false, false]);

        let public_key = public_key_of(&generate_key().unwrap()).unwrap();
        let renewed = |host, now| pem::certificates(root.issue(host, &public_key, now).unwrap().as_bytes()).unwrap().remove(0);
        assert_eq!([("ap1", NOW), ("ap1", later), ("eu1", NOW)].map(|(host, now)| note.voids(&renewed(host, now))), [true, false, false]);
        assert!(!note.voids(&root.der().unwrap()));
    }

    #[test]
    fn only_the_root_signs_notes() {
        let [root, other] = [(); 2].map(|()| Authority::generate_root(NOW).unwrap());
        let thief = site_of(&root, "ap", NOW);
        let trusted = [root.der().unwrap(), thief.der().unwrap()];
        let is_accepted = |signer: &Authority| signer.sign_removal("eu", &[], NOW).unwrap().is_signed_by(&trusted);
        assert_eq!([&root, &other, &thief].map(is_accepted), [true, false, false]);

        // The right issuer, and the thief's signature.
        let impostor = Authority { key: thief.key.clone(), ..root.clone() };
        assert!(!is_accepted(&impostor));
        assert!(RemovalNote::parse(root.certificate()).is_err());
    }
}
