//! `X-Vault-Namespace`: the `chroot_namespace` of a listener, and the echo in responses.

use std::borrow::Cow;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::parse;
use coffer_core::{CHROOT_HEADER, RawRequest};

/// Name of the header.
pub(super) const NAMESPACE_HEADER: &str = "x-vault-namespace";
/// Last query parameter of a redirect from a listener with `chroot_namespace`.
const CHROOT_PARAMETER: &str = "coffer-chroot-namespace=";

/// Returns the URI for a redirect. It keeps the request in its namespace: the listener of the target may have no `chroot_namespace`.
pub(super) fn redirected_uri(raw: &RawRequest) -> Cow<'_, str> {
    let Some(chroot) = parse::header(raw, CHROOT_HEADER) else { return raw.uri.as_str().into() };
    let separator = if raw.uri.contains('?') { '&' } else { '?' };
    format!("{}{separator}{CHROOT_PARAMETER}{}", raw.uri, utf8_percent_encode(chroot, NON_ALPHANUMERIC)).into()
}

/// Removes the parameter of [`redirected_uri`], and returns the namespace that confines the request. That of the listener takes precedence.
pub(super) fn take_chroot<'c>(uri: &mut String, of_listener: &'c str) -> Cow<'c, str> {
    let last = uri.rfind(['?', '&']).filter(|_| uri.contains('?'));
    let Some((start, sent)) = last.and_then(|start| Some((start, uri[start + 1..].strip_prefix(CHROOT_PARAMETER)?))) else {
        return of_listener.into();
    };
    let chroot = if of_listener.is_empty() { percent_decode_str(sent).decode_utf8_lossy().into_owned().into() } else { of_listener.into() };
    uri.truncate(start);
    chroot
}

/// Moves a request below `chroot`, the path of a namespace. An empty one changes nothing.
pub(super) fn enter(chroot: &str, headers: &mut Vec<(String, Vec<u8>)>) {
    if chroot.is_empty() {
        return;
    }
    let mut is_sent = false;
    for (_, value) in headers.iter_mut().filter(|(name, _)| name == NAMESPACE_HEADER) {
        is_sent = true;
        let rest = value.trim_ascii();
        let rest = if rest == b"root" { b"" } else { rest };
        *value = [chroot.as_bytes(), b"/", rest.strip_prefix(b"/").unwrap_or(rest)].concat();
    }
    if !is_sent {
        headers.push((NAMESPACE_HEADER.to_owned(), chroot.as_bytes().to_vec()));
    }
    headers.retain(|(name, _)| name != CHROOT_HEADER);
    headers.push((CHROOT_HEADER.to_owned(), chroot.as_bytes().to_vec()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_the_namespace_of_its_listener() {
        for sent in ["/v1/kv/a", "/v1/kv/a&b", "/v1/kv/?list=true"] {
            let mut raw = RawRequest { uri: sent.to_owned(), ..RawRequest::default() };
            assert_eq!(redirected_uri(&raw), sent);
            assert_eq!((take_chroot(&mut raw.uri, ""), raw.uri.as_str()), ("".into(), sent));
            enter("usa/a&b", &mut raw.headers);
            for (of_listener, expected) in [("", "usa/a&b"), ("eu", "eu")] {
                let mut uri = redirected_uri(&raw).into_owned();
                assert_eq!((take_chroot(&mut uri, of_listener), uri.as_str()), (expected.into(), sent));
            }
        }
    }

    #[test]
    fn requests_of_a_chrooted_listener_stay_below_its_namespace() {
        let check = |chroot: &str, sent: Option<&str>, expected: Option<&str>| {
            let mut headers: Vec<_> = sent.map(|value| (NAMESPACE_HEADER.to_owned(), value.into())).into_iter().collect();
            enter(chroot, &mut headers);
            assert_eq!(headers.first().map(|(_, value)| value.as_slice()), expected.map(str::as_bytes), "{chroot:?} {sent:?}");
        };
        check("", Some("a"), Some("a"));
        check("", None, None);
        check("usa", None, Some("usa"));
        for root in ["", "/", "root"] {
            check("usa", Some(root), Some("usa/"));
        }
        check("usa", Some("/team/dev/"), Some("usa/team/dev/"));
        // Rejected later, like any header with such a part.
        check("usa", Some("../eu"), Some("usa/../eu"));
    }
}
