//! Options of `connection_url`: a URL, `KEY=VALUE` pairs with semicolons, or such pairs after `odbc:`.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

/// Other names of options.
const SYNONYMS: [(&str, &str); 10] = [
    ("data source", "server"),
    ("address", "server"),
    ("addr", "server"),
    ("network address", "server"),
    ("uid", "user id"),
    ("user", "user id"),
    ("pwd", "password"),
    ("initial catalog", "database"),
    ("trust server certificate", "trustservercertificate"),
    ("host name in certificate", "hostnameincertificate"),
];
const PLACEHOLDERS: [&str; 2] = ["{{username}}", "{{password}}"];

fn option(name: &str, value: &str) -> (String, String) {
    let name = name.trim().to_lowercase();
    (SYNONYMS.iter().find(|(other, _)| *other == name).map_or(name, |(_, usual)| (*usual).to_owned()), value.to_owned())
}

fn leading_placeholder(text: &str) -> Option<&'static str> {
    PLACEHOLDERS.into_iter().find(|placeholder| text.starts_with(placeholder))
}

/// Reads a value in quotes, in which the closing one is doubled. Returns it with the text after it. Placeholders stay.
fn quoted(text: &str, [open, close]: [char; 2]) -> Option<(String, &str)> {
    let (mut value, mut rest) = (String::new(), text.strip_prefix(open).filter(|_| leading_placeholder(text).is_none())?);
    loop {
        let (part, mut after) = rest.split_at(leading_placeholder(rest).map_or(rest.chars().next()?.len_utf8(), str::len));
        if part.starts_with(close) {
            let Some(next) = after.strip_prefix(close) else { return Some((value, after)) };
            after = next;
        }
        value.push_str(part);
        rest = after;
    }
}

fn pairs(mut text: &str, quotes: [char; 2]) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    while let Some((before, after)) = text.split_once('=') {
        let (name, after) = (before.rsplit(';').next().unwrap_or_default(), after.trim_start());
        let (plain, rest) = after.split_once(';').unwrap_or((after, ""));
        let (value, rest) = quoted(after, quotes).unwrap_or_else(|| (plain.trim_end().to_owned(), rest));
        options.extend([option(name, &value)]);
        text = rest;
    }
    options
}

/// Returns the options, with names in lower case. The placeholders stay.
pub(super) fn parse(url: &str) -> BTreeMap<String, String> {
    let Some(rest) = url.strip_prefix("sqlserver://") else {
        return url.strip_prefix("odbc:").map_or_else(|| pairs(url, ['"', '"']), |rest| pairs(rest, ['{', '}']));
    };
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (user, server) = address.rsplit_once('@').unwrap_or(("", address));
    let (username, password) = user.split_once(':').unwrap_or((user, ""));
    let (server, instance) = server.split_once('/').unwrap_or((server, ""));
    let (host, port) = server.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((server, ""));
    let parts = [("server", &*format!("{host}\\{instance}")), ("port", port), ("user id", username), ("password", password)]
        .map(|(name, value)| option(name, percent_decode_str(value).decode_utf8_lossy().trim()));
    let query = url::form_urlencoded::parse(query.as_bytes()).map(|(name, value)| option(&name, value.trim()));
    parts.into_iter().chain(query).collect()
}
