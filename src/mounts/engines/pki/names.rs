//! Names of a certificate: those that a request has, checked against the role. Pure.

use std::net::IpAddr;

use super::allowed_names::{is_common_name_allowed, is_host, is_name_allowed, matches, matches_any};
use super::idna::to_ascii;
use super::role::Role;
use super::x509::alt_names::{AltNames, Utf8OtherName};
use super::x509::oid;
use super::x509::request::SigningRequest;
use super::x509::subject::{COMMON_NAME, SERIAL_NUMBER, Subject, part, parts};
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Cidr;
use x509_cert::der::oid::db::rfc4519::UID;

/// All names of a certificate.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct CertificateNames {
    pub(super) subject: Subject,
    pub(super) alt_names: AltNames,
    /// Warnings for the client.
    pub(super) warnings: Vec<String>,
}

/// Returns the names in `data`, and in the certificate signing request if there is one.
///
/// # Errors
/// With the first name that `role` does not allow.
pub(super) fn requested_names(role: &Role, data: &FieldData, request: Option<&SigningRequest>) -> Result<CertificateNames, EngineError> {
    let in_csr = |oid| request.map(|request| part(&request.subject, oid)).filter(|text| !text.is_empty());
    let in_data = |field| data.text(field).map(|text| text.filter(|text| !text.is_empty()));
    // As in Vault, the CSR takes precedence for the common name, and the field for the serial number.
    let common_name = in_csr(COMMON_NAME).filter(|_| role.use_csr_common_name).or(in_data("common_name")?).unwrap_or_default();
    let csr_serial_number = in_csr(SERIAL_NUMBER).filter(|_| role.serial_number_source != "json");
    let serial_number = in_data("serial_number")?.or(csr_serial_number).unwrap_or_default();
    if common_name.is_empty() && role.require_cn {
        return refused(
            "the common_name field is required, or must be provided in a CSR with \"use_csr_common_name\" set to true, unless \"require_cn\" \
             is set to false",
        );
    }
    if !common_name.is_empty() && !is_common_name_allowed(role, &common_name) {
        return refused(format!("common name {common_name} not allowed by this role"));
    }
    if !serial_number.is_empty() && !matches_any(&role.allowed_serial_numbers, &serial_number) {
        return refused(format!("serial_number {serial_number} not allowed by this role"));
    }
    let of_request = request.filter(|_| role.use_csr_sans);
    let mut alt_names = of_request.map(|request| AltNames::of(&request.extensions)).unwrap_or_default();
    if !data.flag("exclude_cn_from_sans")?.unwrap_or(false) {
        add_host(&mut alt_names, to_ascii(&common_name).into_owned());
    }
    let source = if of_request.is_some() { "via CSR" } else { "via the API" };
    if of_request.is_none() {
        for name in data.texts("alt_names")?.unwrap_or_default() {
            if !name.is_empty() && !add_host(&mut alt_names, to_ascii(&name).into_owned()) {
                return refused(format!("the subject alternative name {name:?} is neither a host nor an e-mail address"));
            }
        }
        alt_names.ips = data.texts("ip_sans")?.unwrap_or_default().iter().map(|text| address(text)).collect::<Result<_, _>>()?;
        alt_names.uris = data.texts("uri_sans")?.unwrap_or_default();
    }
    for text in data.texts("other_sans")?.unwrap_or_default() {
        let invalid = |error| EngineError::Invalid(format!("could not parse requested other SAN: {error}"));
        alt_names.others.push(Utf8OtherName::parse(&text).map_err(invalid)?);
    }
    check(role, &alt_names, source)?;
    let mut user_ids = data.texts("user_ids")?.unwrap_or_default();
    if let Some(request) = request.filter(|_| user_ids.is_empty()) {
        user_ids = parts(&request.subject, UID).collect();
    }
    if let Some(user) = user_ids.iter().find(|user| !matches_any(&role.allowed_user_ids, user)) {
        return refused(format!("user_id {user} is not allowed by this role"));
    }
    let Role { country, organization, ou, locality, province, street_address, postal_code, .. } = role.clone();
    let subject =
        Subject { common_name, serial_number, country, organization, ou, locality, province, street_address, postal_code, user_ids };
    Ok(CertificateNames { subject, alt_names, warnings: Vec::new() })
}

/// Adds a host or an e-mail address. Returns false for other texts.
fn add_host(names: &mut AltNames, name: String) -> bool {
    let all = match name.contains('@') {
        true => &mut names.emails,
        false if is_host(&name) => &mut names.dns,
        false => return false,
    };
    if !all.contains(&name) {
        all.push(name);
    }
    true
}

/// Parses an IP address. One of IPv4 in the form of IPv6 (`::ffff:10.0.0.1`) becomes one of IPv4, as clients compare it.
fn address(text: &str) -> Result<IpAddr, EngineError> {
    text.trim()
        .parse()
        .map(|address: IpAddr| address.to_canonical())
        .map_err(|_| EngineError::Invalid(format!("the value {text:?} is not a valid IP address")))
}

fn refused<T>(text: impl Into<String>) -> Result<T, EngineError> {
    Err(EngineError::invalid(text))
}

/// Checks the subject alternative names. `cn_validations` exempts the common name, but not its copy among them.
fn check(role: &Role, names: &AltNames, source: &str) -> Result<(), EngineError> {
    let is_refused = |name: &&String| !is_name_allowed(role, name);
    if let Some(name) = names.dns.iter().find(is_refused) {
        return refused(format!("subject alternate name {name} not allowed by this role"));
    }
    if let Some(name) = names.emails.iter().find(is_refused) {
        return refused(format!("email address {name} not allowed by this role"));
    }
    if !names.ips.is_empty() && !role.allow_ip_sans {
        let list = names.ips.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
        return refused(format!("IP Subject Alternative Names are not allowed in this role, but was provided {list}"));
    }
    let networks: Vec<Cidr> = role.allowed_ip_sans_cidr.iter().filter_map(|cidr| cidr.parse().ok()).collect();
    if let Some(ip) = names.ips.iter().find(|ip| !networks.is_empty() && !networks.iter().any(|network| network.contains(**ip))) {
        return refused(format!("IP Subject Alternative Name {ip} is in none of the networks that this role allows"));
    }
    if !names.uris.is_empty() && role.allowed_uri_sans.is_empty() {
        return refused(format!("URI Subject Alternative Names are not allowed in this role, but were provided {source}"));
    }
    if names.uris.iter().any(|uri| !matches_any(&role.allowed_uri_sans, uri)) {
        return refused(format!("URI Subject Alternative Names were provided {source} which are not valid for this role"));
    }
    for other in &names.others {
        check_other(role, other)?;
    }
    Ok(())
}

fn check_other(role: &Role, other: &Utf8OtherName) -> Result<(), EngineError> {
    if role.allowed_other_sans.iter().any(|allowed| allowed == "*") {
        return Ok(());
    }
    let allowed = role.allowed_other_sans.iter().filter_map(|allowed| Utf8OtherName::parse(allowed).ok());
    let mut of_oid = allowed.filter(|allowed| allowed.oid == other.oid).peekable();
    if of_oid.peek().is_none() {
        return refused(format!("other SAN OID {} not allowed by this role", oid::text(&other.oid)));
    }
    if of_oid.any(|allowed| matches(&allowed.value, &other.value)) {
        return Ok(());
    }
    refused(format!("other SAN {} not allowed for OID {} by this role", other.value, oid::text(&other.oid)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn data(value: Value) -> FieldData {
        FieldData(value.as_object().unwrap().clone())
    }

    /// Returns the names of a certificate with the fields of `requested`, as OpenSSL prints them.
    fn names(role: &Value, requested: &Value) -> Result<String, String> {
        let role = Role::default().changed(&data(role.clone())).unwrap();
        let CertificateNames { subject, alt_names, .. } =
            requested_names(&role, &data(requested.clone()), None).map_err(|error| error.to_string())?;
        let AltNames { dns, emails, ips, uris, others } = alt_names;
        let ips = ips.iter().map(IpAddr::to_string).collect();
        let others = others.iter().map(|other| format!("{}={}", other.oid, other.value)).collect();
        let all = [vec![subject.name().unwrap().to_string()], dns, emails, ips, uris, others].concat();
        Ok(all.join(" "))
    }

    #[test]
    fn a_certificate_has_the_requested_names_that_are_allowed() {
        let any = json!({ "allow_any_name": true });
        let with = |field: &str, value: Value| json!({ "allow_any_name": true, field: value });
        let other = "1.2.3;utf8:dev";
        for (role, requested, expected) in [
            (&any, json!({ "common_name": "a.b" }), Ok("CN=a.b a.b")),
            (&any, json!({ "common_name": "a.b", "alt_names": "c.d,a.b,x@y.z" }), Ok("CN=a.b a.b c.d x@y.z")),
            (&any, json!({ "common_name": "a.b", "exclude_cn_from_sans": true }), Ok("CN=a.b")),
            (&any, json!({ "common_name": "x@y.z", "ip_sans": "1.2.3.4,::1" }), Ok("CN=x@y.z x@y.z 1.2.3.4 ::1")),
            (&any, json!({ "common_name": "a.b", "ip_sans": "::ffff:1.2.3.4" }), Ok("CN=a.b a.b 1.2.3.4")),
            (&any, json!({ "common_name": "a.b", "alt_names": "bücher.example.com" }), Ok("CN=a.b a.b xn--bcher-kva.example.com")),
            (&any, json!({ "common_name": "*.bücher.example" }), Ok("CN=*.bücher.example *.xn--bcher-kva.example")),
            (&any, json!({ "common_name": "a.b", "alt_names": "me@bücher.example" }), Ok("CN=a.b a.b me@xn--bcher-kva.example")),
            (
                &json!({ "allowed_domains": "bücher.example", "allow_subdomains": true }),
                json!({ "common_name": "a.BÜCHER.example", "alt_names": "b.xn--bcher-kva.example" }),
                Ok("CN=a.BÜCHER.example a.xn--bcher-kva.example b.xn--bcher-kva.example"),
            ),
            (&with("ou", json!("b,a")), json!({ "common_name": "a.b" }), Ok("CN=a.b,OU=a+OU=b a.b")),
            (&with("require_cn", json!(false)), json!({ "alt_names": "a.b" }), Ok(" a.b")),
            (&any, json!({}), Err("the common_name field is required")),
            (&json!({}), json!({ "common_name": "a.b" }), Err("common name a.b not allowed by this role")),
            (&json!({}), json!({ "common_name": "localhost", "alt_names": "a.b" }), Err("subject alternate name a.b not allowed")),
            (&json!({}), json!({ "common_name": "localhost", "alt_names": "x@a.b" }), Err("email address x@a.b not allowed")),
            (&any, json!({ "common_name": "a.b", "ip_sans": "1.2.3" }), Err("the value \"1.2.3\" is not a valid IP address")),
            (&with("allow_ip_sans", json!(false)), json!({ "common_name": "a.b", "ip_sans": "::1" }), Err("provided ::1")),
            (&with("allowed_ip_sans_cidr", json!("10.0.0.0/8")), json!({ "common_name": "a.b", "ip_sans": "11.0.0.1" }), Err("networks")),
            (
                &with("allowed_ip_sans_cidr", json!("10.0.0.0/8")),
                json!({ "common_name": "a.b", "ip_sans": "10.0.0.1" }),
                Ok("CN=a.b a.b 10.0.0.1"),
            ),
            (
                &any,
                json!({ "common_name": "a.b", "uri_sans": "spiffe://a" }),
                Err("not allowed in this role, but were provided via the API"),
            ),
            (
                &with("allowed_uri_sans", json!("spiffe://a/*")),
                json!({ "common_name": "a.b", "uri_sans": "spiffe://a/b" }),
                Ok("CN=a.b a.b spiffe://a/b"),
            ),
            (
                &with("allowed_uri_sans", json!("spiffe://a/*")),
                json!({ "common_name": "a.b", "uri_sans": "spiffe://b/b" }),
                Err("not valid for this role"),
            ),
            (&any, json!({ "common_name": "a.b", "other_sans": other }), Err("other SAN OID 1.2.3 not allowed by this role")),
            (
                &with("allowed_other_sans", json!("1.2.3;utf8:d*")),
                json!({ "common_name": "a.b", "other_sans": other }),
                Ok("CN=a.b a.b 1.2.3=dev"),
            ),
            (
                &with("allowed_other_sans", json!("1.2.3;utf8:x")),
                json!({ "common_name": "a.b", "other_sans": other }),
                Err("other SAN dev not allowed for OID 1.2.3"),
            ),
            (&any, json!({ "common_name": "a.b", "serial_number": "7" }), Err("serial_number 7 not allowed by this role")),
            (
                &with("allowed_serial_numbers", json!("7*")),
                json!({ "common_name": "a.b", "serial_number": "71" }),
                Ok("SERIALNUMBER=71,CN=a.b a.b"),
            ),
            (&any, json!({ "common_name": "a.b", "user_ids": "me" }), Err("user_id me is not allowed by this role")),
            (&with("allowed_user_ids", json!("*")), json!({ "common_name": "a.b", "user_ids": "me" }), Ok("UID=me,CN=a.b a.b")),
        ] {
            let got = names(role, &requested);
            match expected {
                Ok(expected) => assert_eq!(got.as_deref(), Ok(expected), "{role} {requested}"),
                Err(text) => assert!(got.as_ref().is_err_and(|error| error.contains(text)), "{role} {requested} {got:?}"),
            }
        }
    }
}
