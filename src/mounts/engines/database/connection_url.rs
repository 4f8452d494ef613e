//! `connection_url`: a URL, `key=value` pairs, or `user:password@tcp(host)/`, with placeholders for name and password.

use std::ops::Range;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use coffer_types::Secret;

/// Finds a password that is written into a URL instead of its placeholder. If the password is a parameter, the rest of the URL counts as the
/// password, because only the driver knows where it ends.
pub(super) fn password(url: &str) -> Option<Range<usize>> {
    let in_user = |start: usize, end: usize| Some(start + url[start..end].find(':')? + 1..end);
    let before_host = url.find("://").and_then(|scheme| {
        let start = scheme + 3;
        let authority = url[start..].split(['/', '?']).next().unwrap_or_default();
        in_user(start, start + authority.rfind('@')?)
    });
    let as_parameter = || {
        let lower = url.to_ascii_lowercase();
        let name = ["password=", "password =", "pwd=", "pwd ="].iter().find_map(|name| lower.find(name))?;
        Some(name + url[name..].find('=')? + 1..url.len())
    };
    let as_go_has_it = || if url.contains("://") { None } else { in_user(0, url[..url.rfind('/')?].rfind('@')?) };
    before_host
        .or_else(as_parameter)
        .or_else(as_go_has_it)
        .filter(|result| !result.is_empty() && !is_placeholder(url[result.clone()].trim_start()))
}

/// Reports whether a value begins with the placeholder of the password, which may be in braces or quotes.
fn is_placeholder(value: &str) -> bool {
    ["{{password}}", "{{{password}}}", "\"{{password}}\"", "'{{password}}'"].iter().any(|placeholder| value.starts_with(placeholder))
}

/// Replaces a password in a URL with five stars.
pub(super) fn without_password(url: &str) -> String {
    let mut output = url.to_owned();
    if let Some(place) = password(url) {
        output.replace_range(place, "*****");
    }
    output
}

/// Fills in name and password, escaped for the form of the URL unless `as_is`.
pub(super) fn fill(url: &str, username: &str, password: &str, as_is: bool) -> Secret<String> {
    let written = |value: &str| match (as_is, url.contains("://")) {
        (true, _) => value.to_owned(),
        (false, true) => utf8_percent_encode(value, NON_ALPHANUMERIC).to_string(),
        (false, false) => value.chars().flat_map(|c| (!c.is_alphanumeric()).then_some('\\').into_iter().chain([c])).collect(),
    };
    // The name first: a placeholder within the name must not become the password.
    let mut parts = url.split("{{password}}").map(|part| part.replace("{{username}}", &written(username)));
    let first = parts.next().unwrap_or_default();
    Secret::new(parts.fold(first, |filled, part| filled + &written(password) + &part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_the_url_is_hidden() {
        for (url, output) in [
            ("postgresql://{{username}}:{{password}}@db:5432/app", "postgresql://{{username}}:{{password}}@db:5432/app"),
            ("postgresql://me:secret@db/app", "postgresql://me:*****@db/app"),
            ("postgresql://db:5432/app?x=a@b", "postgresql://db:5432/app?x=a@b"),
            ("postgresql://me@db/app", "postgresql://me@db/app"),
            ("postgresql://db/app?password=secret&user=me", "postgresql://db/app?password=*****"),
            ("host=db password='a secret' user=me", "host=db password=*****"),
            ("host=db password={{password}}", "host=db password={{password}}"),
            ("{{username}}:{{password}}@tcp(db:3306)/", "{{username}}:{{password}}@tcp(db:3306)/"),
            ("me:p@ss/word@tcp(db:3306)/shop?tls=true", "me:*****@tcp(db:3306)/shop?tls=true"),
            ("Server=db;Password=secret;UID=me", "Server=db;Password=*****"),
            ("Server=db;PWD=secret", "Server=db;PWD=*****"),
            ("odbc:server=db;pwd={{{password}}};uid=me", "odbc:server=db;pwd={{{password}}};uid=me"),
            ("odbc:server=db;pwd={se;cret}", "odbc:server=db;pwd=*****"),
            ("me@tcp(db:3306)/", "me@tcp(db:3306)/"),
        ] {
            assert_eq!(without_password(url), output);
        }
    }

    #[test]
    fn values_are_escaped() {
        let filled = |url, as_is| fill(url, "a@b", "p:/ {{username}}", as_is).expose().clone();
        assert_eq!(filled("postgresql://{{username}}:{{password}}@db", false), "postgresql://a%40b:p%3A%2F%20%7B%7Busername%7D%7D@db");
        assert_eq!(filled("user={{username}} password={{password}}", false), r"user=a\@b password=p\:\/\ \{\{username\}\}");
        assert_eq!(filled("{{username}}:{{password}}", true), "a@b:p:/ {{username}}");
    }
}
