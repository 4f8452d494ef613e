//! Certificate chains: pure.

use std::cmp::Reverse;

use super::x509::certificate::ParsedCertificate;

/// For each certificate, itself and all authorities above it, as indexes into `certificates`. A chain begins with one complete path,
/// through the parents that expire last, for clients that follow no other.
pub(super) fn chains(certificates: &[ParsedCertificate]) -> Vec<Vec<usize>> {
    let parents: Vec<Vec<usize>> = certificates.iter().map(|certificate| parents(certificates, certificate)).collect();
    let chain = |first: usize| {
        let (mut chain, mut pending, mut is_included) = (Vec::new(), vec![first], vec![false; certificates.len()]);
        while let Some(next) = pending.pop() {
            if !std::mem::replace(&mut is_included[next], true) {
                chain.push(next);
                pending.extend(parents[next].iter().rev());
            }
        }
        chain
    };
    (0..certificates.len()).map(chain).collect()
}

/// Returns all certificates of the authority that signed a certificate. The one that expires last comes first.
fn parents(certificates: &[ParsedCertificate], certificate: &ParsedCertificate) -> Vec<usize> {
    // Saves a verification for each pair of roots with the same name.
    let is_self_signed = certificate.is_issued_by(certificate);
    let is_parent = |other: &ParsedCertificate| (!is_self_signed || other.key() == certificate.key()) && certificate.is_issued_by(other);
    let mut parents: Vec<usize> = (0..certificates.len()).rev().filter(|at| is_parent(&certificates[*at])).collect();
    parents.sort_by_key(|at| Reverse(certificates[*at].not_after()));
    parents
}

/// Reports whether a certificate of `chain` is a root. One that the former key of a root has signed for its new key is none.
pub(super) fn is_root(chain: &[ParsedCertificate], certificate: &ParsedCertificate) -> bool {
    let is_linked = || chain.iter().any(|other| other.key() != certificate.key() && certificate.is_issued_by(other));
    certificate.is_self_issued() && (certificate.is_issued_by(certificate) || !is_linked())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::x509::algorithm::Algorithm;
    use crate::pki::x509::certificate::Template;
    use crate::pki::x509::key_pair::KeyPair;
    use crate::pki::x509::key_type::KeyType;
    use crate::pki::x509::serial;
    use crate::pki::x509::subject::Subject;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn chains_include_cross_signed_certificates_and_terminate() {
        let name = |text: &str| Subject { common_name: text.to_owned(), ..Subject::default() }.name().unwrap();
        let keys: Vec<KeyPair> = (0..4).map(|_| KeyPair::generate(KeyType::Ed25519).unwrap()).collect();
        let signed = |subject: (&str, usize), issuer: (&str, usize), not_after| {
            let template = Template {
                serial: serial::generate(&SeededEntropy::new(1)).unwrap(),
                subject: name(subject.0),
                key: keys[subject.1].public().unwrap(),
                not_before: 0,
                not_after,
                extensions: Vec::new(),
            };
            let tbs = template.into_tbs(name(issuer.0), Algorithm::Ed25519).unwrap();
            let signature = keys[issuer.1].sign(Algorithm::Ed25519, &tbs).unwrap();
            ParsedCertificate::new(Algorithm::Ed25519.append_signature(&tbs, &signature).unwrap()).unwrap()
        };
        let all = [
            signed(("root", 0), ("root", 0), 9),
            signed(("int", 1), ("root", 0), 9),
            signed(("leaf", 2), ("int", 1), 9),
            // Another one of the same name.
            signed(("root", 3), ("root", 3), 99),
            // The same key as the second, and good for longer.
            signed(("int", 1), ("root", 3), 99),
            signed(("lost", 2), ("nobody", 3), 9),
            // Two that certify each other.
            signed(("a", 0), ("b", 1), 9),
            signed(("b", 1), ("a", 0), 9),
            // A root, and the same key under its former one.
            signed(("renewed", 2), ("renewed", 2), 9),
            signed(("renewed", 2), ("renewed", 0), 9),
            signed(("renewed", 0), ("renewed", 0), 9),
        ];
        let expected: [&[usize]; 11] =
            [&[0], &[1, 0], &[2, 4, 3, 1, 0], &[3], &[4, 3], &[5], &[6, 7], &[7, 6], &[8, 9, 10], &[9, 10], &[10]];
        assert_eq!(chains(&all), expected);
        assert_eq!((0..all.len()).filter(|at| is_root(&all, &all[*at])).collect::<Vec<_>>(), [0, 3, 8, 10]);
    }
}
