//! Reads the LDIF (RFC 2849) of operators, which is a template.
//!
//! Values are filled in after the LDIF is parsed, so a value cannot change its structure. Not supported: renaming entries, controls, and values
//! in files.

use ldap3_proto::proto::{LdapAddRequest, LdapModify, LdapModifyRequest, LdapModifyType, LdapOp, LdapPartialAttribute};

use super::template::{RenderedLdif, TemplateValues};
use coffer_sdk::base64;
use coffer_sdk::external::ldap::{dn, is_attribute};
use coffer_sdk::toolkit::marked_text::without_markers;

/// One change.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LdifChange {
    pub(super) dn: String,
    pub(super) asked: LdapOp,
}

/// Name and value of a line.
type LdifLine = (String, Vec<u8>);

/// Changes, and the values that their template generated.
pub(super) type ReadLdif = (Vec<LdifChange>, Vec<serde_json::Value>);

/// Renders a template of LDIF and reads the changes.
///
/// # Errors
/// With the mistake, and without the values.
pub(super) fn read(text: &str, values: &TemplateValues) -> Result<ReadLdif, String> {
    let rendered = values.render(text)?;
    // A line that begins with a blank continues the one before.
    let text = rendered.marked.text().replace("\r\n", "\n").replace("\n ", "");
    let lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| !line.starts_with('#')).collect();
    let has_version = lines.first().is_some_and(|first| first.starts_with("version:"));
    let records = lines[usize::from(has_version)..].split(|line| line.is_empty()).filter(|record| !record.is_empty());
    let records: Vec<_> = records.map(|record| self::record(record, &rendered)).collect::<Result<_, _>>().map_err(without_markers)?;
    if records.is_empty() { Err("it must have at least one entry".to_owned()) } else { Ok((records, rendered.generated)) }
}

fn record(lines: &[&str], values: &RenderedLdif) -> Result<LdifChange, String> {
    let (first, mut lines) = lines.split_first().ok_or("an entry is empty")?;
    let (name, dn) = line(first, values, dn::escape)?;
    if !name.eq_ignore_ascii_case("dn") {
        return Err(format!("an entry must begin with its dn, not with {first:?}"));
    }
    let dn = String::from_utf8(dn).map_err(|_| "a dn must be UTF-8")?;
    let mut kind = "add".to_owned();
    if let Some((after, rest)) = lines.split_first().and_then(|(next, rest)| Some((next.strip_prefix("changetype:")?, rest))) {
        (kind, lines) = (after.trim().to_lowercase(), rest);
    }
    let asked = match kind.as_str() {
        "add" => {
            let mut attributes = Vec::new();
            for text in lines {
                add(&mut attributes, line(text, values, str::to_owned)?);
            }
            LdapOp::AddRequest(LdapAddRequest { dn: dn.clone(), attributes })
        }
        "modify" => {
            let changes = lines.split(|line| *line == "-").filter(|change| !change.is_empty());
            let changes = changes.map(|change| self::change(change, values)).collect::<Result<_, _>>()?;
            LdapOp::ModifyRequest(LdapModifyRequest { dn: dn.clone(), changes })
        }
        "delete" if lines.is_empty() => LdapOp::DelRequest(dn.clone()),
        "delete" => return Err(format!("{dn:?} is deleted, so nothing may follow")),
        _ => return Err(format!("changetype must be add, modify or delete, not {kind:?}")),
    };
    Ok(LdifChange { dn, asked })
}

/// Reads one modification: `replace: mail`, and the values.
fn change(lines: &[&str], values: &RenderedLdif) -> Result<LdapModify, String> {
    let (first, rest) = lines.split_first().ok_or("a change is empty")?;
    let (kind, attribute) = first.split_once(':').unwrap_or((first, ""));
    let operation = match kind {
        "add" => LdapModifyType::Add,
        "delete" => LdapModifyType::Delete,
        "replace" => LdapModifyType::Replace,
        _ => return Err(format!("a change must begin with add, delete or replace, not with {first:?}")),
    };
    let mut modification = LdapPartialAttribute { atype: attribute.trim().to_owned(), vals: Vec::new() };
    for text in rest {
        let (name, value) = line(text, values, str::to_owned)?;
        if !name.eq_ignore_ascii_case(&modification.atype) {
            return Err(format!("{first:?} changes no {name}: a line with - goes between changes"));
        }
        modification.vals.push(value);
    }
    Ok(LdapModify { operation, modification })
}

/// Adds a value to its attribute.
fn add(attributes: &mut Vec<LdapPartialAttribute>, (atype, value): LdifLine) {
    match attributes.iter_mut().find(|known| known.atype.eq_ignore_ascii_case(&atype)) {
        Some(known) => known.vals.push(value),
        None => attributes.push(LdapPartialAttribute { atype, vals: vec![value] }),
    }
}

fn line(text: &str, values: &RenderedLdif, escape: fn(&str) -> String) -> Result<LdifLine, String> {
    let (name, value) = text.split_once(':').ok_or_else(|| format!("{text:?} has no colon"))?;
    if !is_attribute(name) {
        return Err(format!("{name:?} is no attribute name"));
    }
    let value = match value.split_at_checked(1) {
        Some((":", encoded)) => {
            let encoded = String::from_utf8_lossy(&values.fill(encoded.trim(), str::to_owned)).into_owned();
            base64::decode(&encoded).map_err(|_| format!("{name} has two colons, so its value must be in base64"))?
        }
        Some(("<", _)) => return Err(format!("the value of {name} must be in the LDIF, not in a file")),
        _ => values.fill(value.trim_start(), escape),
    };
    Ok((name.to_owned(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(name: &str, values: &[&str]) -> LdapPartialAttribute {
        LdapPartialAttribute { atype: name.to_owned(), vals: values.iter().map(|value| value.as_bytes().to_vec()).collect() }
    }

    #[test]
    fn ldif_changes_are_parsed_as_in_rfc_2849() {
        let text = "version: 1\n# A user.\ndn: cn={{.Username}},\n dc=x\r\nobjectClass: person\nobjectclass: top\nsn:: YQ==\n\
                    userPassword: {{.Password}}\n\n\ndn: cn=g,dc=x\nchangetype: modify\nadd: member\nmember: cn={{.Username}},dc=x\n-\n\
                    delete: mail\n-\n\ndn: cn=old,dc=x\nchangetype: delete\n";
        let password = "a\ndn: b: {{.Username}}";
        let (records, _) = read(text, &TemplateValues::example(Some(password))).unwrap();
        let attributes =
            vec![attribute("objectClass", &["person", "top"]), attribute("sn", &["a"]), attribute("userPassword", &[password])];
        let (dn, group) = ("cn=v_example,dc=x".to_owned(), "cn=g,dc=x".to_owned());
        let changes = vec![
            LdapModify { operation: LdapModifyType::Add, modification: attribute("member", &["cn=v_example,dc=x"]) },
            LdapModify { operation: LdapModifyType::Delete, modification: attribute("mail", &[]) },
        ];
        let asked: Vec<LdapOp> = records.into_iter().map(|record| record.asked).collect();
        let expected = [
            LdapOp::AddRequest(LdapAddRequest { dn, attributes }),
            LdapOp::ModifyRequest(LdapModifyRequest { dn: group, changes }),
            LdapOp::DelRequest("cn=old,dc=x".to_owned()),
        ];
        assert_eq!(asked, expected);
    }

    #[test]
    fn a_value_cannot_change_the_dn_of_an_entry() {
        let (records, _) = read("dn: cn={{.Password}},dc=x\nsn: a", &TemplateValues::example(Some("a,ou=b"))).unwrap();
        assert_eq!(records[0].dn, "cn=a\\2cou\\3db,dc=x");
    }

    #[test]
    fn syntax_errors_are_described() {
        for (text, part) in [
            ("# nothing", "at least one entry"),
            ("cn: a", "must begin with its dn"),
            ("dn: cn=a\nsn", "has no colon"),
            ("dn: cn=a\ns n: b", "no attribute name"),
            ("dn: cn=a\nsn:: ä", "must be in base64"),
            ("dn: cn=a\nsn:< file:///etc/passwd", "must be in the LDIF"),
            ("dn: cn=a\nsn: {{.Name}}", "{{.Name}} is not a placeholder here"),
            ("dn: cn=a\n{{.Username}}", "\"{{0}}\" has no colon"),
            ("dn: cn=a\nchangetype: modrdn", "must be add, modify or delete"),
            ("dn: cn=a\nchangetype: delete\nsn: a", "nothing may follow"),
            ("dn: cn=a\nchangetype: modify\nsn: a", "must begin with add, delete or replace"),
            ("dn: cn=a\nchangetype: modify\nadd: sn\ncn: a", "changes no cn"),
        ] {
            let error = read(text, &TemplateValues::example(None)).map(drop).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
