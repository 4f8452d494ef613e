//! Checks redirect URLs against those that a role allows. Pure.

use url::{Host, Url};

/// Reports whether a URL is allowed. Loopback URLs match with any port, because programs listen on a free one (RFC 8252, 7.3).
pub(super) fn is_allowed<'a>(requested: &str, allowed: impl IntoIterator<Item = &'a String>) -> bool {
    let Ok(requested) = Url::parse(requested) else { return false };
    let any_port = |url: &Url| {
        let mut url = url.clone();
        // Can't fail for URLs with a host, and `is_own_machine` requires one.
        let _ = url.set_port(None);
        url
    };
    let is_same = |allowed: Url| allowed == requested || is_own_machine(&requested) && any_port(&allowed) == any_port(&requested);
    allowed.into_iter().filter_map(|allowed| Url::parse(allowed).ok()).any(is_same)
}

/// Removes the parameter `namespace` from a redirect URL and returns its value, so that one registered URL serves all namespaces.
pub(super) fn split_namespace(requested: String) -> (String, String) {
    let Ok(mut url) = Url::parse(&requested) else { return (requested, String::new()) };
    let pairs = url.query_pairs().into_owned();
    let (named, rest): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name == "namespace");
    let Some((_, namespace)) = named.into_iter().next() else { return (requested, String::new()) };
    url.set_query(None);
    if !rest.is_empty() {
        url.query_pairs_mut().extend_pairs(rest);
    }
    (url.into(), namespace)
}

fn is_own_machine(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_namespace_is_not_part_of_the_redirect_url() {
        for (url, expected, namespace) in [
            ("https://app.example/cb?x=1", "https://app.example/cb?x=1", ""),
            ("https://app.example/cb?namespace=team%2Fdev", "https://app.example/cb", "team/dev"),
            ("https://app.example/cb?namespace=team&x=1", "https://app.example/cb?x=1", "team"),
            ("cb", "cb", ""),
        ] {
            assert_eq!(split_namespace(url.to_owned()), (expected.to_owned(), namespace.to_owned()));
        }
    }

    #[test]
    fn only_allowed_redirect_urls_match() {
        let allowed = ["http://localhost:8250/oidc/callback", "http://127.0.0.1/cb", "https://app.example/cb?x=1"].map(str::to_owned);
        for (target, expected) in [
            ("http://localhost:8250/oidc/callback", true),
            ("http://localhost:9999/oidc/callback", true),
            ("http://localhost/oidc/callback", true),
            ("http://127.0.0.1:5/cb", true),
            ("https://APP.example:443/cb?x=1", true),
            ("http://127.0.0.1:8250/oidc/callback", false),
            ("https://localhost:8250/oidc/callback", false),
            ("http://localhost:8250/oidc/callback/x", false),
            ("http://localhost:8250/oidc/callback?x=1", false),
            ("http://localhost@evil.example/oidc/callback", false),
            ("http://localhost.evil.example/oidc/callback", false),
            ("https://app.example/cb", false),
            ("https://app.example:444/cb?x=1", false),
            ("https://app.example/CB?x=1", false),
            ("javascript:alert(1)", false),
            ("", false),
        ] {
            assert_eq!(is_allowed(target, &allowed), expected, "{target}");
        }
    }
}
