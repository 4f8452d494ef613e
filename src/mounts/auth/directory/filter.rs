//! Templates for search filters (RFC 4515), such as `(&(objectClass=person)(uid={{.Username}}))`.
//!
//! Values are inserted after the filter is parsed (`sdk::toolkit::marked_text`).

use ldap3_proto::proto::{LdapFilter, LdapMatchingRuleAssertion, LdapSubstringFilter};
use serde_json::{Map, Value};

use coffer_sdk::external::ldap::is_attribute;
use coffer_sdk::toolkit::marked_text::{MarkedText, NoSideEffects, TextPart, without_markers};

/// Maximum nesting depth.
const DEPTH_MAX: usize = 16;

/// Names of placeholders with their values.
pub(super) type Values<'v> = &'v [(&'v str, &'v str)];

/// Renders a template, and parses the filter.
///
/// # Errors
/// Describes the syntax error.
pub(super) fn parse(template: &str, values: Values<'_>) -> Result<LdapFilter, String> {
    let data = values.iter().map(|(name, value)| ((*name).to_owned(), Value::from(*value))).collect::<Map<_, _>>();
    let rendered = MarkedText::render(template, &mut NoSideEffects, &data.into())?;
    let mut parser = Parser { left: rendered.text(), rendered: &rendered };
    let filter = parser.filter(DEPTH_MAX).map_err(without_markers)?;
    let left = parser.left.trim();
    if left.is_empty() { Ok(filter) } else { Err(without_markers(format!("{left:?} follows after the end"))) }
}

struct Parser<'t> {
    left: &'t str,
    rendered: &'t MarkedText,
}

impl<'t> Parser<'t> {
    fn take(&mut self, expected: char) -> Result<(), String> {
        let left = self.left.trim_start();
        self.left = left.strip_prefix(expected).ok_or_else(|| match left {
            "" => format!("expected {expected} at the end"),
            left => format!("expected {expected} before {left:?}"),
        })?;
        Ok(())
    }

    fn filter(&mut self, depth: usize) -> Result<LdapFilter, String> {
        let depth = depth.checked_sub(1).ok_or("the filter is nested too deep")?;
        self.take('(')?;
        let filter = match self.left.trim_start().chars().next() {
            Some('&') => LdapFilter::And(self.list('&', depth)?),
            Some('|') => LdapFilter::Or(self.list('|', depth)?),
            Some('!') => {
                self.take('!')?;
                LdapFilter::Not(Box::new(self.filter(depth)?))
            }
            _ => self.comparison()?,
        };
        self.take(')')?;
        Ok(filter)
    }

    fn list(&mut self, operator: char, depth: usize) -> Result<Vec<LdapFilter>, String> {
        self.take(operator)?;
        let mut parts = Vec::new();
        while self.left.trim_start().starts_with('(') {
            parts.push(self.filter(depth)?);
        }
        Ok(parts)
    }

    /// Parses a comparison, such as `cn=a*` or `member:1.2.3:=x`, up to the parenthesis.
    fn comparison(&mut self) -> Result<LdapFilter, String> {
        let text: &'t str = self.left;
        let (text, left) = text.split_at(text.find(')').unwrap_or(text.len()));
        self.left = left;
        let (name, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not a comparison: a = is missing"))?;
        let (name, operator) = match name.char_indices().next_back() {
            Some((at, operator @ ('<' | '>' | '~' | ':'))) => (&name[..at], operator),
            _ => (name, '='),
        };
        if operator == ':' {
            return self.rule(name, value);
        }
        let name = self.attribute(name)?;
        Ok(match operator {
            '<' => LdapFilter::LessOrEqual(name, self.text(value)?),
            '>' => LdapFilter::GreaterOrEqual(name, self.text(value)?),
            '~' => LdapFilter::Approx(name, self.text(value)?),
            _ if value == "*" => LdapFilter::Present(name),
            _ if value.contains('*') => LdapFilter::Substring(name, self.parts(value)?),
            _ => LdapFilter::Equality(name, self.text(value)?),
        })
    }

    fn parts(&self, value: &str) -> Result<LdapSubstringFilter, String> {
        let mut parts = value.split('*').map(|part| self.text(part)).collect::<Result<Vec<_>, _>>()?;
        let unless_empty = |part: String| Some(part).filter(|part| !part.is_empty());
        let (initial, final_) = (unless_empty(parts.remove(0)), parts.pop().and_then(unless_empty));
        parts.retain(|part| !part.is_empty());
        if initial.is_none() && final_.is_none() && parts.is_empty() {
            return Err(format!("{value:?} has no text between the wildcards"));
        }
        Ok(LdapSubstringFilter { initial, any: parts, final_ })
    }

    /// Parses an extensible match, such as Active Directory's rule for nested groups.
    fn rule(&self, names: &str, value: &str) -> Result<LdapFilter, String> {
        let mut names = names.split(':');
        let attribute = names.next().filter(|name| !name.is_empty()).map(|name| self.attribute(name)).transpose()?;
        let mut rule = LdapMatchingRuleAssertion { type_: attribute, match_value: self.text(value)?, ..Default::default() };
        for name in names {
            if name.eq_ignore_ascii_case("dn") {
                rule.dn_attributes = true;
            } else {
                rule.matching_rule = Some(self.attribute(name)?);
            }
        }
        Ok(LdapFilter::Extensible(rule))
    }

    fn attribute(&self, name: &str) -> Result<String, String> {
        let name = self.text(name.trim())?;
        if is_attribute(&name) { Ok(name) } else { Err(format!("{name:?} is not the name of an attribute")) }
    }

    /// Decodes escapes of the template, and inserts values.
    fn text(&self, part: &str) -> Result<String, String> {
        let mut bytes = Vec::with_capacity(part.len());
        for part in self.rendered.parts(part) {
            match part {
                TextPart::Text(text) => decode(text, &mut bytes)?,
                TextPart::Value(value) => bytes.extend_from_slice(value),
            }
        }
        String::from_utf8(bytes).map_err(|_| "its values must be UTF-8".to_owned())
    }
}

fn decode(text: &str, bytes: &mut Vec<u8>) -> Result<(), String> {
    let mut parts = text.split('\\');
    bytes.extend_from_slice(parts.next().unwrap_or_default().as_bytes());
    for part in parts {
        let byte = part.get(..2).and_then(|digits| hex::decode(digits).ok());
        bytes.extend(byte.ok_or("a \\ must be followed by two hexadecimal digits, such as \\2a for *")?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: Values<'static> = &[("Username", "a*)(uid=*\\{{.UserDN}}"), ("UserDN", "cn=a\\, b,dc=x")];

    fn equal(name: &str, value: &str) -> LdapFilter {
        LdapFilter::Equality(name.to_owned(), value.to_owned())
    }

    #[test]
    fn filters_are_parsed_as_in_rfc_4515() {
        #[track_caller]
        fn check(text: &str, expected: LdapFilter) {
            assert_eq!(parse(text, VALUES).unwrap(), expected, "{text}");
        }
        let some = |text: &str| Some(text.to_owned());
        let rule = |type_: Option<&str>, rule: Option<&str>, value: &str, dn_attributes| {
            let of = |text: Option<&str>| text.map(str::to_owned);
            LdapFilter::Extensible(LdapMatchingRuleAssertion {
                type_: of(type_),
                matching_rule: of(rule),
                match_value: value.to_owned(),
                dn_attributes,
            })
        };
        check("(cn=Babs Jensen)", equal("cn", "Babs Jensen"));
        check("(memberOf=cn=a b,ou=x)", equal("memberOf", "cn=a b,ou=x"));
        check(r"(o=Parens R Us \28for all\29 \2a \c3\a9)", equal("o", "Parens R Us (for all) * é"));
        check("(seeAlso=)", equal("seeAlso", ""));
        check("(cn=*)", LdapFilter::Present("cn".to_owned()));
        let substring = LdapSubstringFilter { initial: some("univ"), any: vec!["of".to_owned()], final_: some("mich") };
        check("(o=univ*of**mich)", LdapFilter::Substring("o".to_owned(), substring));
        check("(n>=1)", LdapFilter::GreaterOrEqual("n".to_owned(), "1".to_owned()));
        check("(n<=1)", LdapFilter::LessOrEqual("n".to_owned(), "1".to_owned()));
        check("(n~=1)", LdapFilter::Approx("n".to_owned(), "1".to_owned()));
        check("(cn:caseExactMatch:=Fred)", rule(Some("cn"), Some("caseExactMatch"), "Fred", false));
        check("(ou:dn:=Accounting)", rule(Some("ou"), None, "Accounting", true));
        check("(:DN:2.4.6.8.10:=Dino)", rule(None, Some("2.4.6.8.10"), "Dino", true));
        check(
            "( & (a=1) (!(| (b=2)(c=3) )) ) ",
            LdapFilter::And(vec![equal("a", "1"), LdapFilter::Not(Box::new(LdapFilter::Or(vec![equal("b", "2"), equal("c", "3")])))]),
        );
    }

    #[test]
    fn a_placeholder_cannot_change_the_filter() {
        let name = VALUES[0].1;
        assert_eq!(parse("(uid={{.Username}})", VALUES).unwrap(), equal("uid", name));
        assert_eq!(parse("(uid={{ .Username }}@x{y})", VALUES).unwrap(), equal("uid", &format!("{name}@x{{y}}")));
        let LdapFilter::Extensible(rule) = parse("(member:1.2.840.113556.1.4.1941:={{.UserDN}})", VALUES).unwrap() else { panic!() };
        assert_eq!(rule.match_value, VALUES[1].1);
        let LdapFilter::Substring(_, parts) = parse("(uid=*{{.Username}})", VALUES).unwrap() else { panic!() };
        assert_eq!((parts.initial, parts.any.len(), parts.final_.as_deref()), (None, 0, Some(name)));
        assert_eq!(parse("({{if .Username}}uid{{end}}={{ .UserDN | truncate 4 }})", VALUES).unwrap(), equal("uid", "cn=a"));
        assert!(parse("({{.Username}}=a)", VALUES).unwrap_err().contains("is not the name of an attribute"));
    }

    #[test]
    fn syntax_errors_are_described() {
        for (text, part) in [
            ("", "expected ( at the end"),
            ("cn=a", "expected ( before \"cn=a\""),
            ("(cn=a", "expected ) at the end"),
            ("(cn=a))", "\")\" follows after the end"),
            ("(cn)", "a = is missing"),
            ("(=a)", "is not the name of an attribute"),
            ("(cn=**)", "no text between the wildcards"),
            (r"(cn=\zz)", "two hexadecimal digits"),
            (r"(cn=\+1)", "two hexadecimal digits"),
            (r"(cn=\ff)", "UTF-8"),
            ("(cn={{.Name}})", "{{.Name}} is not a placeholder here; available are {{.Username}}, {{.UserDN}}"),
            ("(cn={{.Username)", "unclosed action"),
            (&("(!".repeat(20) + "(a=b)" + &")".repeat(20)), "too deep"),
        ] {
            let error = parse(text, VALUES).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
