//! `X-Vault-Namespace`: the `chroot_namespace` of a listener, and the echo in responses.

use coffer_core::CHROOT_HEADER;

/// Name of the header.
pub(super) const NAMESPACE_HEADER: &str = "x-vault-namespace";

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
