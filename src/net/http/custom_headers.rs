//! `custom_response_headers` of a listener.

use std::collections::BTreeMap;

use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

/// The responses that get a header, in the order of rising precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Statuses {
    All,
    Class(u16),
    One(u16),
}

impl Statuses {
    fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix("xx") {
            _ if text == "default" => Some(Self::All),
            Some(class) => class.parse().ok().filter(|class| (1..=5).contains(class)).map(Self::Class),
            None => text.parse().ok().filter(|status| (100..600).contains(status)).map(Self::One),
        }
    }
}

/// Headers that a listener sets in its responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomHeaders(BTreeMap<Statuses, HeaderMap>);

impl CustomHeaders {
    /// Adds a header for `default`, a class such as `4xx`, or one status. Returns `false` for a header that only the server may set.
    ///
    /// # Errors
    /// If the status, name or value is invalid.
    pub fn insert(&mut self, statuses: &str, name: &str, value: &str) -> Result<bool, String> {
        let statuses = Statuses::parse(statuses).ok_or_else(|| format!("{statuses:?} is not default, a status, or a class such as 4xx"))?;
        let name = HeaderName::try_from(name).map_err(|_| format!("{name:?} is not a valid header name"))?;
        let value = HeaderValue::try_from(value).map_err(|_| format!("the value of {name} has invalid characters"))?;
        if name.as_str().starts_with("x-vault-") || [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE].contains(&name) {
            return Ok(false);
        }
        self.0.entry(statuses).or_default().try_insert(name, value).map_err(|error| error.to_string())?;
        Ok(true)
    }

    pub(super) fn apply(&self, status: StatusCode, headers: &mut HeaderMap) {
        let matching = [Statuses::All, Statuses::Class(status.as_u16() / 100), Statuses::One(status.as_u16())];
        for (name, value) in matching.iter().filter_map(|statuses| self.0.get(statuses)).flatten() {
            headers.insert(name, value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_status_wins() {
        let mut custom = CustomHeaders::default();
        for statuses in ["404", "4xx", "default"] {
            assert_eq!(custom.insert(statuses, "A", statuses), Ok(true));
        }
        for (status, expected) in [(200, "default"), (403, "4xx"), (404, "404")] {
            let mut headers = HeaderMap::from_iter([(HeaderName::from_static("a"), HeaderValue::from_static("own"))]);
            custom.apply(StatusCode::from_u16(status).unwrap(), &mut headers);
            assert_eq!(Vec::from_iter(headers.values()), [expected]);
        }
        assert_eq!([custom.insert("200", "X-Vault-Index", "1"), custom.insert("200", "Content-Length", "1")], [Ok(false), Ok(false)]);
        for (statuses, name, value) in [("6xx", "a", "b"), ("20", "a", "b"), ("200", "a b", "c"), ("200", "a", "b\r\nc: d")] {
            assert!(custom.insert(statuses, name, value).is_err(), "{statuses} {name}");
        }
    }
}
