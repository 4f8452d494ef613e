//! Names that a role allows, by the rules of Vault. Pure.

use super::idna::{to_ascii, to_unicode};
use super::role::Role;

/// Matches `text` with a pattern, in which `*` stands for any text.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = parts.next().and_then(|first| text.strip_prefix(first)) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// Matches `text` with several patterns.
pub(super) fn matches_any(patterns: &[String], text: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, text))
}

fn is_label(label: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    !label.starts_with('-') && !label.ends_with('-') && label.len() <= 63 && !label.is_empty() && label.bytes().all(is_inner)
}

/// Checks the syntax of a host, which may have a final dot and is ASCII ([`to_ascii`]).
fn is_plain_host(name: &str) -> bool {
    name.len() <= 254 && name.strip_suffix('.').unwrap_or(name).split('.').all(is_label)
}

/// Returns a first label with one `*` in it, as RFC 6125 allows.
fn is_wildcard_label(label: &str) -> bool {
    let Some((before, after)) = label.split_once('*') else { return false };
    let is_part = |part: &str| part.is_empty() || is_label(part);
    is_part(before) && is_part(after)
}

/// Checks the syntax of a host or a wildcard.
pub(super) fn is_host(name: &str) -> bool {
    let wild = name.split_once('.').is_some_and(|(label, domain)| is_wildcard_label(label) && is_plain_host(domain));
    wild || is_plain_host(name)
}

/// A name with its host: both `me@example.com` and `*.example.com` have the host `example.com`.
struct DnsNameParts<'n> {
    host: &'n str,
    /// The first label of a wildcard.
    wildcard: Option<&'n str>,
    is_email: bool,
}

fn take_apart(name: &str) -> Option<DnsNameParts<'_>> {
    let (host, is_email) = match name.split_once('@') {
        Some((_, host)) if host.contains('@') => return None,
        Some((_, host)) => (host, true),
        None => (name, false),
    };
    if !host.contains('*') {
        return Some(DnsNameParts { host, wildcard: None, is_email });
    }
    let (label, domain) = host.split_once('.').unwrap_or((host, ""));
    let is_good = label.matches('*').count() == 1 && !domain.contains('*') && !is_email;
    is_good.then_some(DnsNameParts { host: domain, wildcard: Some(label), is_email })
}

/// Reports whether `role` allows `name`: a host, a wildcard or an e-mail address. Internationalized names are compared in their ASCII form,
/// except by globs: `x*` would match every `xn--` label.
pub(super) fn is_name_allowed(role: &Role, name: &str) -> bool {
    let name = &*to_ascii(name);
    let Some(DnsNameParts { host, wildcard, is_email }) = take_apart(name) else { return false };
    if wildcard.is_some() && !role.allow_wildcard_certificates {
        return false;
    }
    if role.enforce_hostnames {
        // `*` alone leaves no host.
        let is_good_host = is_plain_host(host) || host.is_empty() && wildcard.is_some();
        if !is_good_host || !wildcard.is_none_or(is_wildcard_label) {
            return false;
        }
    }
    role.allow_any_name
        || is_local(role, host, wildcard)
        || role.allowed_domains.iter().any(|domain| {
            let domain = &*to_ascii(domain);
            // A final comma results in an empty domain.
            !domain.is_empty()
                && (role.allow_bare_domains && (name.eq_ignore_ascii_case(domain) || is_email && host.eq_ignore_ascii_case(domain))
                    || role.allow_subdomains && (is_below(host, domain) || wildcard.is_some() && host.eq_ignore_ascii_case(domain))
                    || role.allow_glob_domains && domain.contains('*') && matches(&to_unicode(domain), &to_unicode(name)))
        })
}

fn is_local(role: &Role, host: &str, wildcard: Option<&str>) -> bool {
    let is = |domain: &str| {
        let is_itself = host.eq_ignore_ascii_case(domain);
        is_itself && (wildcard.is_none() || role.allow_subdomains) || role.allow_subdomains && is_below(host, domain)
    };
    role.allow_localhost && (is("localhost") || is("localdomain"))
}

/// Checks for a subdomain of `domain`.
pub(super) fn is_below(host: &str, domain: &str) -> bool {
    let at = host.len().checked_sub(domain.len() + 1);
    at.and_then(|at| host.get(at..)).is_some_and(|end| end.starts_with('.') && end[1..].eq_ignore_ascii_case(domain))
}

/// Reports whether `role` allows `name` as a common name. With `cn_validations`, it need not be a host.
pub(super) fn is_common_name_allowed(role: &Role, name: &str) -> bool {
    let is = |validation: &String| match validation.as_str() {
        "email" => name.contains('@'),
        "hostname" => !name.contains('@'),
        _ => false,
    };
    let validations = &role.cn_validations;
    validations.iter().any(|validation| validation == "disabled")
        || is_name_allowed(role, name) && (validations.is_empty() || validations.iter().any(is))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_star_is_a_wildcard() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("a", "a", true),
            ("a", "ab", false),
            ("*", "", true),
            ("a*", "ab", true),
            ("*b", "ab", true),
            ("a*a", "a", false),
            ("a*b*c", "a.b.b.c", true),
            ("a*b*c", "acb", false),
            ("*.example.com", "x.example.com", true),
            ("*.example.com", "example.com", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn hosts_are_distinguished_from_other_texts() {
        for (name, expected) in [
            ("example.com", true),
            ("example.com.", true),
            ("*.example.com", true),
            ("w*w.example.com", true),
            ("xn--mller-kva.example", true),
            ("*", false),
            ("a.*.com", false),
            ("**.example.com", false),
            ("-a.example.com", false),
            ("a b", false),
            ("a..b", false),
            ("müller.example", false),
            ("", false),
        ] {
            assert_eq!(is_host(name), expected, "{name}");
        }
    }

    #[track_caller]
    fn check(role: &Value, allowed: &[&str], refused: &[&str]) {
        let Value::Object(fields) = role.clone() else { panic!("tests pass objects") };
        let role = Role::default().changed(&coffer_sdk::FieldData(fields)).unwrap();
        for (names, expected) in [(allowed, true), (refused, false)] {
            for name in names {
                assert_eq!(is_common_name_allowed(&role, name), expected, "{name}");
            }
        }
    }

    #[test]
    fn a_role_allows_only_its_names() {
        let wild = ["*.example.com", "a.example.com", "a.b.example.com", "x@a.example.com"];
        check(&json!({}), &["localhost", "localdomain"], &["example.com", "a.localhost", "*.localhost", "x@example.com", "*", ""]);
        check(&json!({ "allow_localhost": false }), &[], &["localhost"]);
        let domain = json!({ "allowed_domains": "example.com," });
        check(&domain, &[], &["example.com", "a.example.com"]);
        let with = |fields: Value| {
            let mut role = domain.clone();
            role.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            role
        };
        check(&with(json!({ "allow_bare_domains": true })), &["example.com", "EXAMPLE.com", "x@example.com"], &wild);
        let subdomains = with(json!({ "allow_subdomains": true }));
        check(&subdomains, &wild, &["example.com", "aexample.com", "example.com.evil.org", "x@example.com", "*.com", "a.*.example.com"]);
        check(&subdomains, &["a.localhost", "*.localhost"], &["x@*.example.com", "a@b@a.example.com", "a b.example.com"]);
        let plain = with(json!({ "allow_subdomains": true, "allow_wildcard_certificates": false }));
        check(&plain, &["a.example.com"], &["*.example.com", "a*.example.com"]);
        let glob = json!({ "allowed_domains": "ftp*.example.com,*.org", "allow_glob_domains": true });
        check(&glob, &["ftp1.example.com", "a.b.org"], &["www.example.com", "org", "a b.org"]);
        check(&json!({ "allow_any_name": true }), &["any.thing", "x@any.thing", "*"], &["any thing", "a_b"]);
        let nothing_enforced = json!({ "allow_any_name": true, "enforce_hostnames": false });
        check(&nothing_enforced, &["any thing", "*.a"], &["a@b@c", "**.a"]);
        check(&json!({ "allow_any_name": true, "cn_validations": "email" }), &["x@any.thing"], &["any.thing"]);
        check(&json!({ "cn_validations": "disabled" }), &["Some Body", "a@b@c"], &[]);
    }
}
