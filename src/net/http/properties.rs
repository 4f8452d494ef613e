//! Properties of the parsers for request lines and bodies: see `types::properties`.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::form;
use super::parse::head;
use coffer_core::RawRequest;
use coffer_types::{ApiPath, json_object};

/// An accepted path is canonical, and a redirect leads to an accepted path. The method and a blank precede the path.
pub fn uri(bytes: &[u8]) {
    let Some((method, text)) = std::str::from_utf8(bytes).ok().and_then(|line| line.split_once(' ')) else { return };
    let ask = |uri: String| head(&RawRequest { method: method.to_owned(), uri, ..RawRequest::default() });
    match ask(format!("/v1/{text}")) {
        Ok(head) => assert_eq!(ApiPath::parse(head.path.as_str()), Ok(head.path)),
        Err(response) if response.status == 307 => {
            let there = ask(response.header("location").expect("a redirect says where to").to_owned());
            assert!(there.is_ok() || there.is_err_and(|response| response.status != 307));
        }
        Err(response) => assert!((400..500).contains(&response.status)),
    }
}

/// Escaping doesn't change the fields of a form.
pub fn form(bytes: &[u8]) {
    let Ok(fields) = form::parse(bytes) else { return };
    let escaped = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let value = |value: &Value| escaped(value.as_str().expect("fields of a form are texts"));
    let again: String = fields.iter().map(|(name, text)| format!("{}={}&", escaped(name), value(text))).collect();
    assert_eq!(form::parse(again.as_bytes()), Ok(fields));
}

/// The fields of a body, serialized again, are the same body.
pub fn json(bytes: &[u8]) {
    let Ok(fields) = json_object::parse(bytes) else { return };
    let again = serde_json::to_vec(&fields).expect("a map of JSON values is JSON");
    assert_eq!(json_object::parse(&again), Ok(fields));
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn request_lines_have_one_meaning() {
        check(uri, 5_000, "path");
    }

    #[test]
    fn forms_survive_escaping() {
        check(form, 5_000, "form");
    }

    #[test]
    fn bodies_survive_writing() {
        check(json, 5_000, "json");
    }
}
