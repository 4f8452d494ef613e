//! The first token of a client, which contains Kerberos' request: SPNEGO (RFC 4178) around GSS-API's framing (RFC 4121, section 4.1). Pure.
//!
//! A login has one round trip, so the token must contain the ticket. Mechanisms are not negotiated.

use picky_asn1::wrapper::{Asn1SequenceOf, ExplicitContextTag0, ObjectIdentifierAsn1, OctetStringAsn1};
use picky_asn1_der::Asn1RawDer;
use picky_asn1_der::application_tag::ApplicationTag;
use picky_krb::constants::gss_api::AP_REQ_TOKEN_ID;
use picky_krb::gss_api::NegTokenInit;
use picky_krb::messages::ApReq;
use x509_parser::asn1_rs::{Any, Class, FromDer, Oid, Tag};

use crate::requests::{encode, failed};
use crate::{KerberosError, der};

const SPNEGO: &str = "1.3.6.1.5.5.2";
/// Kerberos, and the truncated identifier of older Windows versions.
const KERBEROS: [&str; 2] = ["1.2.840.113554.1.2.2", "1.2.840.48018.1.2.2"];

/// Returns the token for a request.
pub(crate) fn token(request: &ApReq) -> Result<Vec<u8>, KerberosError> {
    let identifier = |name: &str| name.try_into().map(ObjectIdentifierAsn1).map_err(|_| failed("the mechanism is invalid"));
    let framed = |mechanism: &str, inner: &[u8]| {
        let content = [&encode(&identifier(mechanism)?)?, inner].concat();
        encode(&ApplicationTag::<_, 0>::from(Asn1RawDer(content)))
    };
    let kerberos = framed(KERBEROS[0], &[AP_REQ_TOKEN_ID.as_slice(), &encode(request)?].concat())?;
    let init = NegTokenInit {
        mech_types: Some(Asn1SequenceOf(vec![identifier(KERBEROS[0])?]).into()).into(),
        req_flags: None.into(),
        mech_token: Some(OctetStringAsn1(kerberos).into()).into(),
        mech_list_mic: None.into(),
    };
    framed(SPNEGO, &encode(&ExplicitContextTag0(init))?)
}

/// Returns the request in a token. Some clients omit SPNEGO.
pub fn ap_request(token: &[u8]) -> Option<ApReq> {
    let (mechanism, inner) = initial_token(token)?;
    if mechanism != SPNEGO {
        return kerberos_request(token);
    }
    let init: NegTokenInit = der::decode(content(inner, Class::ContextSpecific)?)?;
    kerberos_request(&init.mech_token.0?.0.0)
}

fn kerberos_request(token: &[u8]) -> Option<ApReq> {
    let (_, inner) = initial_token(token).filter(|(mechanism, _)| KERBEROS.contains(&mechanism.as_str()))?;
    der::decode(inner.strip_prefix(&AP_REQ_TOKEN_ID)?)
}

/// Splits an `InitialContextToken` (RFC 2743, section 3.1) into its mechanism and the rest.
fn initial_token(token: &[u8]) -> Option<(String, &[u8])> {
    let (rest, mechanism) = Oid::from_der(content(token, Class::Application)?).ok()?;
    Some((mechanism.to_id_string(), rest))
}

/// Returns the content of an element with the tag 0 of `class`.
fn content(encoded: &[u8], class: Class) -> Option<&[u8]> {
    let (_, element) = Any::from_der(encoded).ok()?;
    (element.class() == class && element.tag() == Tag(0)).then_some(element.data)
}
