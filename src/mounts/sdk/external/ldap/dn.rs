//! Distinguished names (RFC 4514), and security identifiers of Active Directory groups.

use std::fmt::Write;

/// Escapes a value for use in a distinguished name.
pub fn escape(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        if c.is_alphanumeric() || "-._@".contains(c) {
            escaped.push(c);
        } else {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(escaped, "\\{byte:02x}");
            }
        }
    }
    escaped
}

/// Returns the name of a group: the `cn` at the start of its distinguished name, or the complete text without one.
pub fn common_name(text: &str) -> String {
    let first = text.split_once('=').filter(|(kind, _)| kind.trim().eq_ignore_ascii_case("cn"));
    first.and_then(|(_, value)| unescape(value)).filter(|name| !name.is_empty()).unwrap_or_else(|| text.to_owned())
}

/// Unescapes the value at the start of `text`, up to its delimiter.
fn unescape(text: &str) -> Option<String> {
    let (text, mut bytes, mut at) = (text.trim_start().as_bytes(), Vec::new(), 0);
    while let Some(&byte) = text.get(at).filter(|byte| !b",;+".contains(byte)) {
        let escaped = text.get(at + 1..).filter(|_| byte == b'\\');
        let as_hex = escaped.and_then(|next| hex::decode(next.get(..2)?).ok());
        match (as_hex, escaped) {
            (Some(hex), _) => {
                bytes.extend(hex);
                at += 3;
            }
            (None, Some(next)) => {
                bytes.push(*next.first()?);
                at += 2;
            }
            (None, None) => {
                bytes.push(byte);
                at += 1;
            }
        }
    }
    String::from_utf8(bytes).ok()
}

/// Formats an `objectSid` as text: `S-1-5-32-544`.
pub fn sid(bytes: &[u8]) -> Option<String> {
    let (head, parts) = bytes.split_at_checked(8)?;
    if parts.len() != usize::from(head[1]) * 4 {
        return None;
    }
    let authority = head[2..].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let mut text = format!("S-{}-{authority}", head[0]);
    for part in parts.as_chunks().0 {
        let _ = write!(text, "-{}", u32::from_le_bytes(*part));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_value_cannot_change_the_distinguished_name() {
        for (value, expected) in [
            ("alice", "alice"),
            ("Zoë.b-1@x", "Zoë.b-1@x"),
            ("Smith, J", "Smith\\2c\\20J"),
            ("a,ou=admins", "a\\2cou\\3dadmins"),
            ("#1+\"<>;\\\0", "\\231\\2b\\22\\3c\\3e\\3b\\5c\\00"),
            ("🙂", "\\f0\\9f\\99\\82"),
        ] {
            assert_eq!(escape(value), expected);
            assert_eq!(common_name(&format!("cn={expected},dc=x")), value);
        }
    }

    #[test]
    fn groups_are_named_by_the_cn_of_their_dn() {
        for (text, expected) in [
            ("cn=admins,ou=groups,dc=x", "admins"),
            ("CN = Domain Admins,CN=Users,DC=x", "Domain Admins"),
            (r"cn=R\, D\2b \c3\a9+uid=1,dc=x", "R, D+ é"),
            ("ou=admins,cn=groups,dc=x", "ou=admins,cn=groups,dc=x"),
            ("admins", "admins"),
            ("a,b", "a,b"),
            ("cn=", "cn="),
            (r"cn=a\", r"cn=a\"),
            (r"cn=\ff,dc=x", r"cn=\ff,dc=x"),
        ] {
            assert_eq!(common_name(text), expected, "{text}");
        }
    }

    #[test]
    fn ids_of_active_directory_are_read() {
        let builtin = [1, 2, 0, 0, 0, 0, 0, 5, 32, 0, 0, 0, 32, 2, 0, 0];
        assert_eq!(sid(&builtin).unwrap(), "S-1-5-32-544");
        for wrong in [&builtin[..12], &builtin[..5], &[]] {
            assert_eq!(sid(wrong), None);
        }
    }
}
