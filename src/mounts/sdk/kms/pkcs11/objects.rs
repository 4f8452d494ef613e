//! Key objects on a token: search, public keys and generation.

use cryptoki::mechanism::Mechanism as ModuleMechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use x509_cert::der::asn1::OctetStringRef;
use x509_cert::der::{Decode, Encode};

use super::failed;
use crate::kms::public_key::{CURVES, ec_spki, rsa_spki};
use crate::kms::{KeyError, KeySpec, Mechanism};

/// Lengths of uncompressed points on the NIST curves.
const POINT_BYTES: [usize; 3] = [65, 97, 133];

/// The objects of one key.
pub(super) struct KeyObjects {
    /// Label, id, or both.
    pub(super) names: Vec<Attribute>,
    pub(super) mechanism: Mechanism,
    /// `None` for AES.
    pub(super) spec: Option<KeySpec>,
}

/// Returns the public key in the certificate that has the id of a private key.
fn key_of_certificate(session: &Session, private: ObjectHandle) -> Option<Vec<u8>> {
    let id =
        session.get_attributes(private, &[AttributeType::Id]).ok()?.pop().filter(|id| !matches!(id, Attribute::Id(id) if id.is_empty()))?;
    let certificate = session.find_objects(&[id, Attribute::Class(ObjectClass::CERTIFICATE)]).ok()?.pop()?;
    let Attribute::Value(der) = session.get_attributes(certificate, &[AttributeType::Value]).ok()?.pop()? else { return None };
    x509_cert::Certificate::from_der(&der).ok()?.tbs_certificate.subject_public_key_info.to_der().ok()
}

impl KeyObjects {
    fn find(&self, session: &Session, class: ObjectClass) -> Result<ObjectHandle, KeyError> {
        let handles =
            session.find_objects(&[&self.names[..], &[Attribute::Class(class)]].concat()).map_err(failed("failed to find the key"))?;
        let text = || format!("found {} keys ({class}) with this key_label and key_id on the token", handles.len());
        match handles[..] {
            [handle] => Ok(handle),
            [] if class != ObjectClass::PUBLIC_KEY => Err(KeyError::Missing(text())),
            _ => Err(KeyError::Invalid(text())),
        }
    }

    pub(super) fn private(&self, session: &Session) -> Result<ObjectHandle, KeyError> {
        self.find(session, if self.mechanism == Mechanism::AesGcm { ObjectClass::SECRET_KEY } else { ObjectClass::PRIVATE_KEY })
    }

    pub(super) fn public_key(&self, session: &Session) -> Result<Vec<u8>, KeyError> {
        let private = self.private(session)?;
        let (object, attributes) = match self.mechanism {
            Mechanism::AesGcm => return Ok(Vec::new()),
            Mechanism::Ecdsa => match self.find(session, ObjectClass::PUBLIC_KEY) {
                Ok(public) => (public, [AttributeType::EcParams, AttributeType::EcPoint]),
                Err(error) => return key_of_certificate(session, private).ok_or(error),
            },
            _ => (private, [AttributeType::Modulus, AttributeType::PublicExponent]),
        };
        let spki = match &session.get_attributes(object, &attributes).map_err(failed("failed to read the public key"))?[..] {
            [Attribute::Modulus(modulus), Attribute::PublicExponent(exponent)] => rsa_spki(modulus, exponent),
            // Some modules omit the octet string that the standard demands.
            [Attribute::EcParams(curve), Attribute::EcPoint(point)] if POINT_BYTES.contains(&point.len()) => ec_spki(curve, point),
            [Attribute::EcParams(curve), Attribute::EcPoint(point)] => {
                OctetStringRef::from_der(point).ok().and_then(|point| ec_spki(curve, point.as_bytes()))
            }
            _ => None,
        };
        spki.ok_or_else(|| KeyError::Invalid("the key on the token doesn't fit the mechanism".to_owned()))
    }

    pub(super) fn generate(&self, session: &Session) -> Result<(), KeyError> {
        use Attribute::{Decrypt, Encrypt, Extractable, Private, Sensitive, Sign, Token, Unwrap, Verify, Wrap};
        let signs = self.mechanism.signs();
        let private = [
            &self.names[..],
            &[Token(true), Private(true), Sensitive(true), Extractable(false), Sign(signs), Decrypt(!signs), Unwrap(false)],
        ]
        .concat();
        let public_usage = [Verify(signs), Encrypt(!signs), Wrap(false)];
        let pair = |mechanism, size: &[Attribute]| {
            session.generate_key_pair(&mechanism, &[&self.names[..], &[Token(true)], &public_usage, size].concat(), &private).map(drop)
        };
        let generated = match self.spec {
            None => session
                .generate_key(&ModuleMechanism::AesKeyGen, &[&private[..], &public_usage, &[Attribute::ValueLen(32.into())]].concat())
                .map(drop),
            Some(KeySpec::Rsa(bits)) => pair(
                ModuleMechanism::RsaPkcsKeyPairGen,
                &[Attribute::ModulusBits((bits as u64).into()), Attribute::PublicExponent(vec![1, 0, 1])],
            ),
            Some(KeySpec::Ec(bits)) => {
                let curve = CURVES.into_iter().find(|(size, _)| *size == bits).and_then(|(_, oid)| oid.to_der().ok());
                pair(ModuleMechanism::EccKeyPairGen, &[Attribute::EcParams(curve.unwrap_or_default())])
            }
        };
        Ok(generated.map_err(failed("failed to generate the key"))?)
    }
}
