//! Interprets the entries that searches return.

use ldap3_proto::proto::LdapSearchResultEntry;

use coffer_sdk::external::ExternalError;

/// Attributes that mark a disabled or locked account, each with the test of its value.
pub(super) const DISABLED_MARKS: [(&str, fn(&str) -> bool); 5] = [
    // Active Directory: the flag ACCOUNTDISABLE.
    ("userAccountControl", |flags| flags.parse::<u32>().is_ok_and(|flags| flags & 2 != 0)),
    // The password policy of OpenLDAP.
    ("pwdAccountLockedTime", |_| true),
    // 389 Directory Server and FreeIPA.
    ("nsAccountLock", is_true),
    // OpenDJ.
    ("ds-pwp-account-disabled", is_true),
    // eDirectory.
    ("loginDisabled", is_true),
];

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

pub(super) fn is_disabled(entry: &LdapSearchResultEntry) -> bool {
    DISABLED_MARKS.iter().any(|(attribute, is_mark)| texts(entry, attribute).any(|value| is_mark(&value)))
}

/// Returns the only entry, if there is one.
pub(super) fn only(mut matched: Vec<LdapSearchResultEntry>) -> Result<Option<LdapSearchResultEntry>, ExternalError> {
    // An empty DN is the server itself, and a bind with it is anonymous.
    matched.retain(|entry| !entry.dn.is_empty());
    match matched.len() {
        0 | 1 => Ok(matched.pop()),
        _ => Err(ExternalError::new("several entries match the username: make userattr and userfilter unique")),
    }
}

/// Returns the string values of an attribute.
pub(super) fn texts<'e>(entry: &'e LdapSearchResultEntry, attribute: &'e str) -> impl Iterator<Item = String> + 'e {
    values(entry, attribute).filter_map(|value| String::from_utf8(value.clone()).ok())
}

pub(super) fn values<'e>(entry: &'e LdapSearchResultEntry, attribute: &'e str) -> impl Iterator<Item = &'e Vec<u8>> {
    entry.attributes.iter().filter(move |one| one.atype.eq_ignore_ascii_case(attribute)).flat_map(|one| &one.vals)
}

#[cfg(test)]
mod tests {
    use ldap3_proto::proto::LdapPartialAttribute;

    use super::*;

    #[test]
    fn the_marks_of_disabled_accounts_are_recognized() {
        for (attribute, value, expected) in [
            ("userAccountControl", "514", true),
            ("userAccountControl", "66048", false),
            ("pwdAccountLockedTime", "000001010000Z", true),
            ("nsaccountlock", "TRUE", true),
            ("nsAccountLock", "false", false),
            ("description", "true", false),
        ] {
            let attributes = vec![LdapPartialAttribute { atype: attribute.to_owned(), vals: vec![value.into()] }];
            assert_eq!(is_disabled(&LdapSearchResultEntry { dn: "uid=ann".to_owned(), attributes }), expected, "{attribute}: {value}");
        }
    }
}
