//! Interprets the entries that searches return.

use ldap3_proto::proto::LdapSearchResultEntry;

use coffer_sdk::external::ExternalError;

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
