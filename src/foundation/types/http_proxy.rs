//! HTTP proxy from the environment: `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, with the rules of Go's programs, because a cluster's settings are
//! written for them. Loopback addresses never use a proxy.
//!
//! Not here: a proxy for the command line alone (`cli::config`), and connections through a proxy (`outbound`).

use std::net::IpAddr;

use http::Uri;

use super::Cidr;

/// Returns the proxy for requests to `url`, after the name of the variable that contains it. `None`: connect directly.
pub fn proxy_for(url: &Uri, env: &dyn Fn(&str) -> Option<String>) -> Option<(&'static str, String)> {
    let is_tls = url.scheme_str() == Some("https");
    let host = url.host()?.trim_matches(['[', ']']).to_ascii_lowercase();
    let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    let find = |names: [&'static str; 2]| names.into_iter().find_map(|name| Some((name, env(name).filter(|value| !value.is_empty())?)));
    let proxy = find(if is_tls { ["HTTPS_PROXY", "https_proxy"] } else { ["HTTP_PROXY", "http_proxy"] })?;
    let exceptions = find(["NO_PROXY", "no_proxy"]).map(|(_, value)| value).unwrap_or_default();
    let is_direct = is_loopback(&host) || exceptions.split(',').any(|entry| is_excepted(&entry.trim().to_ascii_lowercase(), &host, port));
    (!is_direct).then_some(proxy)
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Reports whether an entry of `NO_PROXY` matches: `*`, a network, an address, or a domain that contains `host`. The last two can have a port.
fn is_excepted(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }
    let address = host.parse::<IpAddr>().ok().map(|address| address.to_canonical());
    if entry.contains('/') {
        return address.is_some_and(|address| entry.parse().is_ok_and(|network: Cidr| network.contains(address)));
    }
    let is_bare = entry.parse::<IpAddr>().is_ok();
    let (name, excepted_port) =
        entry.rsplit_once(':').filter(|_| !is_bare && !entry.ends_with(']')).map_or((entry, None), |(n, p)| (n, Some(p)));
    if excepted_port.is_some_and(|excepted_port| excepted_port != port.to_string()) {
        return false;
    }
    let name = name.trim_matches(['[', ']']);
    if let Ok(named) = name.parse::<IpAddr>() {
        return address == Some(named.to_canonical());
    }
    let name = name.strip_prefix('*').unwrap_or(name);
    match name.strip_prefix('.') {
        // A leading dot excludes the domain itself.
        Some(domain) => !domain.is_empty() && host.ends_with(name),
        None => !name.is_empty() && host.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(url: &str, variables: &[(&str, &str)], expected: Option<&str>) {
        let env = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        let proxy = proxy_for(&url.parse().unwrap(), &env);
        assert_eq!(proxy.map(|(name, _)| name), expected, "{url} {variables:?}");
    }

    #[test]
    fn each_scheme_has_its_own_variable() {
        let both = [("HTTPS_PROXY", "http://p:1"), ("http_proxy", "http://p:2")];
        check("https://vault.example", &both, Some("HTTPS_PROXY"));
        check("http://vault.example", &both, Some("http_proxy"));
        check("http://vault.example", &both[..1], None);
        check("https://vault.example", &[("HTTPS_PROXY", ""), ("ALL_PROXY", "http://p:1")], None);
        for own in ["https://localhost:8200", "https://127.0.0.2", "https://[::1]:8200"] {
            check(own, &both, None);
        }
    }

    #[test]
    fn exceptions_match_as_in_go() {
        for (url, exceptions, is_direct) in [
            ("https://10.1.2.3:8200", "10.0.0.0/8,corp.example", true),
            ("https://11.1.2.3:8200", "10.0.0.0/8,corp.example", false),
            ("https://10.1.2.3", "10.1.2.0/33, 10.1.2.0/x, /8", false),
            ("https://10.1.2.3", "0.0.0.0/0", true),
            ("https://[fd00::5]:8200", "fd00::/8", true),
            ("https://[fd00::5]:8200", "10.0.0.0/8, fd00::5", true),
            ("https://[fd00::5]:8200", "[fd00::5]:8200", true),
            ("https://[fd00::5]:8200", "[fd00::5]:1", false),
            ("https://10.1.2.3", "10.1.2.3", true),
            ("https://a.vault.corp.example", "10.0.0.0/8, Corp.Example ", true),
            ("https://corp.example", "corp.example", true),
            ("https://notcorp.example", "corp.example", false),
            ("https://corp.example", ".corp.example", false),
            ("https://a.corp.example", ".corp.example", true),
            ("https://a.corp.example", "*.corp.example", true),
            ("https://a.corp.example", "corp.example:443", true),
            ("https://a.corp.example:8200", "corp.example:443", false),
            ("https://a.corp.example", " , .,*.", false),
            ("https://a.corp.example", "*", true),
        ] {
            let variables = [("HTTPS_PROXY", "http://p:1"), ("NO_PROXY", exceptions)];
            check(url, &variables, (!is_direct).then_some("HTTPS_PROXY"));
        }
    }
}
