//! Functions of sprig for paths and URLs. URLs are split as they are written: the crate `url` would drop default ports and add slashes.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde_json::{Value, json};

use crate::Host;
use crate::bytes::{bytes_of, text_of};
use crate::functions::{Function, text};

/// Functions for paths and URLs.
pub const TABLE: &[Function] = &[
    Function { name: "base", takes: (1, 1), run: |_, args| Ok(base(&text(&args[0])?).into()) },
    Function { name: "dir", takes: (1, 1), run: |_, args| Ok(clean(text(&args[0])?.trim_end_matches(|c| c != '/')).into()) },
    Function { name: "clean", takes: (1, 1), run: |_, args| Ok(clean(&text(&args[0])?).into()) },
    Function { name: "ext", takes: (1, 1), run: |_, args| Ok(extension(&text(&args[0])?).into()) },
    Function { name: "isAbs", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.starts_with('/').into()) },
    Function { name: "urlParse", takes: (1, 1), run: url_parse },
    Function { name: "urlJoin", takes: (1, 1), run: url_join },
];

const ESCAPED_IN_FRAGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_FRAGMENT.add(b'?');

fn base(path: &str) -> &str {
    path.rsplit('/').find(|part| !part.is_empty()).unwrap_or(if path.is_empty() { "." } else { "/" })
}

fn extension(path: &str) -> &str {
    path.rfind('.').map(|dot| &path[dot..]).filter(|extension| !extension.contains('/')).unwrap_or_default()
}

fn clean(path: &str) -> String {
    let (is_absolute, mut parts) = (path.starts_with('/'), Vec::new());
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => parts.truncate(parts.len() - 1),
            ".." if is_absolute => {}
            part => parts.push(part),
        }
    }
    match parts.join("/") {
        path if is_absolute => format!("/{path}"),
        path if path.is_empty() => ".".to_owned(),
        path => path,
    }
}

fn url_parse(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let url = text(&args[0])?;
    let (rest, fragment) = url.split_once('#').unwrap_or((&url, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once(':').filter(|(scheme, _)| !scheme.contains('/')).unwrap_or(("", rest));
    let (opaque, rest) = if scheme.is_empty() || rest.starts_with('/') { ("", rest) } else { (rest, "") };
    let (authority, path) = rest.strip_prefix("//").map_or(("", rest), |rest| rest.split_at(rest.find('/').unwrap_or(rest.len())));
    let (userinfo, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let hostname = host.rsplit_once(':').filter(|(_, port)| !port.contains(']')).map_or(host, |(name, _)| name).trim_matches(['[', ']']);
    let decode = |part: &str| text_of(&percent_decode_str(part).collect::<Vec<_>>());
    Ok(json!({
        "scheme": scheme.to_lowercase(), "opaque": opaque, "userinfo": userinfo, "host": host, "hostname": hostname,
        "path": decode(path), "query": query, "fragment": decode(fragment),
    }))
}

fn url_join(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let parts = args[0].as_object().ok_or("needs a map")?;
    let part = |name: &str| parts.get(name).map_or(Ok(String::new()), text);
    let encode = |part: String, escaped| percent_encode(&bytes_of(&part), escaped).to_string();
    let marked = |before: &str, part: String, after: &str| if part.is_empty() { part } else { format!("{before}{part}{after}") };
    let (scheme, authority) = (marked("", part("scheme")?, ":"), marked("", part("userinfo")?, "@") + &part("host")?);
    let path = encode(part("path")?, ESCAPED_IN_PATH);
    let location = match part("opaque")? {
        opaque if !opaque.is_empty() => opaque,
        _ if authority.is_empty() && (scheme.is_empty() || path.is_empty()) => path,
        _ if authority.is_empty() || path.starts_with('/') => format!("//{authority}{path}"),
        _ => format!("//{authority}{}", marked("/", path, "")),
    };
    let fragment = encode(part("fragment")?, ESCAPED_IN_FRAGMENT);
    Ok([scheme, location, marked("?", part("query")?, ""), marked("#", fragment, "")].concat().into())
}
