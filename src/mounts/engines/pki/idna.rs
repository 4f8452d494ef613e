//! Internationalized domain names: people write `bücher.example.com`, certificates contain Punycode (RFC 3492), `xn--bcher-kva.example.com`.

use std::borrow::Cow;

use idna::punycode::{decode_to_string, encode_str};

/// Converts the domain of a host, a wildcard or an e-mail address to ASCII. A text that is no domain is returned unchanged, and so rejected
/// where names are checked.
pub(super) fn to_ascii(name: &str) -> Cow<'_, str> {
    if name.is_ascii() {
        return Cow::Borrowed(name);
    }
    let (mailbox, domain) = name.rsplit_once('@').map_or(("", name), |(mailbox, domain)| (&name[..=mailbox.len()], domain));
    let labels: Option<Vec<Cow<'_, str>>> = domain.split('.').map(label_to_ascii).collect();
    labels.map_or(Cow::Borrowed(name), |labels| Cow::Owned(format!("{mailbox}{}", labels.join("."))))
}

/// Decodes the Punycode labels of a name, in lower case.
pub(super) fn to_unicode(name: &str) -> String {
    // `xn--a-` decodes to `a`, but is another label.
    let decode = |label: &str| label.strip_prefix("xn--").and_then(decode_to_string).filter(|decoded| !decoded.is_ascii());
    name.to_ascii_lowercase().split('.').map(|label| decode(label).unwrap_or_else(|| label.to_owned())).collect::<Vec<_>>().join(".")
}

/// Converts label by label, because a wildcard is no domain.
fn label_to_ascii(label: &str) -> Option<Cow<'_, str>> {
    if label.is_ascii() {
        return Some(Cow::Borrowed(label));
    }
    let lower = label.to_lowercase();
    let encoded = lower.chars().all(is_label_char).then(|| encode_str(&lower))??;
    Some(Cow::Owned(format!("xn--{encoded}")))
}

/// Excludes what a complete mapping would change, and browsers so look up under another name: characters that combine with the one before,
/// punctuation, and compatibility forms.
fn is_label_char(c: char) -> bool {
    match c {
        _ if c.is_ascii() => c.is_ascii_alphanumeric() || c == '-',
        '\u{80}'..='\u{bf}' | '\u{300}'..='\u{36f}' | '\u{2000}'..='\u{206f}' | '\u{3000}'..='\u{3004}' | '\u{fe00}'..='\u{ffff}' => false,
        _ => !c.is_whitespace() && !c.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internationalized_domains_are_converted_to_ascii() {
        for (name, expected) in [
            ("example.com", "example.com"),
            ("EXAMPLE.com", "EXAMPLE.com"),
            ("bücher.example.com", "xn--bcher-kva.example.com"),
            ("BÜCHER.example.com", "xn--bcher-kva.example.com"),
            ("faß.example", "xn--fa-hia.example"),
            ("*.bücher.example", "*.xn--bcher-kva.example"),
            ("me@bücher.example", "me@xn--bcher-kva.example"),
            ("bü*.example", "bü*.example"),
            ("bü%41.example", "bü%41.example"),
            ("mü ller", "mü ller"),
            ("３.example", "３.example"),
            ("bu\u{308}cher.example", "bu\u{308}cher.example"),
            ("a。b.example", "a。b.example"),
            ("例え.テスト", "xn--r8jz45g.xn--zckzah"),
            ("उदाहरण.परीक्षा", "xn--p1b6ci4b4b3a.xn--11b5bs3a9aj6g"),
            ("", ""),
        ] {
            assert_eq!(to_ascii(name), expected, "{name}");
        }
    }
}
