//! Encoding of paths and queries, and parsing of URLs.
//!
//! The encoding matches Go's client, so that URLs in errors are the same.
//! Not here: sending calls (`client`).

/// Encodes a path except its slashes.
pub fn encode_path(path: &str) -> String {
    encode(path, b"-_.~$&+,/:;=@")
}

/// Encodes query parameters, sorted by name like Go.
pub fn encode_query(pairs: &[(String, String)]) -> String {
    let mut sorted: Vec<&(String, String)> = pairs.iter().collect();
    sorted.sort_by(|a, b| a.0.cmp(&b.0));
    let parts: Vec<String> = sorted.iter().map(|(name, value)| format!("{}={}", encode(name, b"-_.~"), encode(value, b"-_.~"))).collect();
    parts.join("&")
}

fn encode(text: &str, plain: &[u8]) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || plain.contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

/// Removes slashes from both ends of a path, and a line end from a list of paths. Blanks are part of a path.
pub fn clean_path(path: &str) -> String {
    path.trim_matches(char::is_control).trim_matches('/').to_owned()
}

/// Returns the path of a mount: without surrounding blanks, and with a slash at the end.
pub fn mount_path(path: &str) -> String {
    format!("{}/", clean_path(path.trim()))
}

/// Returns scheme, host and port of a URL.
pub fn origin(url: &str) -> String {
    let after_scheme = url.find("://").map_or(0, |at| at + 3);
    let end = url[after_scheme..].find('/').map_or(url.len(), |at| after_scheme + at);
    url[..end].to_owned()
}

/// Returns host and port of a URL.
pub fn host_and_port(url: &str) -> String {
    let origin = origin(url);
    let (scheme, host) = origin.split_once("://").unwrap_or(("https", &origin));
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()));
    if has_port { host.to_owned() } else { format!("{host}:{}", if scheme == "http" { 80 } else { 443 }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_encoded_as_go_does() {
        assert_eq!(encode_path("secret/a b/ü?x#y%z:=@"), "secret/a%20b/%C3%BC%3Fx%23y%25z:=@");
        let pairs = [("version".to_owned(), "1 2".to_owned()), ("a".to_owned(), "&".to_owned())];
        assert_eq!(encode_query(&pairs), "a=%26&version=1%202");
    }

    #[test]
    fn addresses_are_parsed() {
        assert_eq!(origin("https://h:1/v1/x"), "https://h:1");
        assert_eq!(host_and_port("https://h/v1/x"), "h:443");
        assert_eq!(host_and_port("http://[::1]:8200"), "[::1]:8200");
    }

    #[test]
    fn blanks_are_a_part_of_a_path() {
        for (path, secret, mount) in [("/kv/", "kv", "kv/"), ("a/x ", "a/x ", "a/x/"), ("a/1 /", "a/1 ", "a/1 /"), (" a\r\n", " a", "a/")] {
            assert_eq!((clean_path(path).as_str(), mount_path(path).as_str()), (secret, mount), "{path:?}");
        }
    }
}
