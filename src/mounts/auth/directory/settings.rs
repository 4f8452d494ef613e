//! Interprets the configuration: accounts that bind to the directory, and searches.

use ldap3_proto::proto::{LdapDerefAliases, LdapFilter, LdapSearchRequest, LdapSearchScope};

use super::config::{Config, USER_FILTER};
use super::filter;
use coffer_sdk::external::ldap::{dn, is_attribute};

impl Config {
    /// Validates the configuration.
    ///
    /// # Errors
    /// Names the first invalid field.
    pub(super) fn check(&self) -> Result<(), String> {
        self.servers.check()?;
        self.aliases()?;
        for (field, name) in [("userattr", &self.userattr), ("groupattr", &self.groupattr)] {
            if !is_attribute(name) {
                return Err(format!("{field} must be the name of an attribute, not {name:?}"));
            }
        }
        self.user_filter("a")?;
        if self.groupfilter.is_empty() {
            return Ok(());
        }
        self.group_filter("a", "cn=a").map(drop)
    }

    /// Returns the name of a group: the CN if `text` is a DN that begins with one, else `text`.
    pub(super) fn group_name(&self, text: &str) -> String {
        if self.use_pre111_group_cn_behavior && !text.trim_start().starts_with("CN") { text.to_owned() } else { dn::common_name(text) }
    }

    /// Reports whether an account that searches is configured.
    pub(crate) fn has_account(&self) -> bool {
        !self.binddn.is_empty() && !self.bindpass.is_empty()
    }

    /// Reports whether the user's entry is searched for before the bind.
    pub(super) fn discovers(&self) -> bool {
        self.discoverdn || self.has_account()
    }

    /// Returns the name for the bind of a user who is not searched for.
    pub(super) fn login_name(&self, name: &str) -> String {
        match self.upndomain.as_str() {
            "" => format!("{}={},{}", self.userattr, dn::escape(name), self.userdn),
            domain => format!("{name}@{domain}"),
        }
    }

    fn user_filter(&self, name: &str) -> Result<LdapFilter, String> {
        let template = if self.userfilter.is_empty() { USER_FILTER } else { &self.userfilter };
        let by = |attribute: &str, name: &str| {
            filter::parse(template, &[("UserAttr", attribute), ("Username", name)]).map_err(|error| format!("userfilter: {error}"))
        };
        if self.upndomain.is_empty() {
            return by(&self.userattr, name);
        }
        let by_principal = by("userPrincipalName", &self.login_name(name))?;
        Ok(if self.enable_samaccountname_login { LdapFilter::Or(vec![by_principal, by("sAMAccountName", name)?]) } else { by_principal })
    }

    pub(super) fn group_filter(&self, name: &str, dn: &str) -> Result<LdapFilter, String> {
        let filter = filter::parse(&self.groupfilter, &[("UserDN", dn), ("Username", name)]);
        filter.map_err(|error| format!("groupfilter: {error}"))
    }

    fn aliases(&self) -> Result<LdapDerefAliases, String> {
        match self.dereference_aliases.as_str() {
            "never" => Ok(LdapDerefAliases::Never),
            "searching" => Ok(LdapDerefAliases::InSearching),
            "finding" => Ok(LdapDerefAliases::FindingBaseObj),
            "always" => Ok(LdapDerefAliases::Always),
            _ => Err("dereference_aliases must be one of never, finding, searching and always".to_owned()),
        }
    }

    /// Builds a search below `base`.
    pub(super) fn search(&self, base: &str, filter: LdapFilter, attribute: &str) -> Result<LdapSearchRequest, String> {
        Ok(LdapSearchRequest {
            base: base.to_owned(),
            scope: LdapSearchScope::Subtree,
            aliases: self.aliases()?,
            sizelimit: 0,
            timelimit: 0,
            typesonly: false,
            filter,
            attrs: vec![attribute.to_owned()],
        })
    }

    /// Builds the search for a user's entry.
    pub(super) fn search_for_user(&self, name: &str) -> Result<LdapSearchRequest, String> {
        let mut search = self.search(&self.userdn, self.user_filter(name)?, &self.userattr)?;
        search.attrs.extend(super::entries::DISABLED_MARKS.map(|(attribute, _)| attribute.to_owned()));
        Ok(LdapSearchRequest { sizelimit: 2, ..search })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use coffer_sdk::FieldData;

    fn config(fields: Value) -> Config {
        let Value::Object(fields) = fields else { panic!("tests pass objects") };
        Config::first().unwrap().updated(&FieldData(fields)).unwrap()
    }

    #[test]
    fn invalid_fields_are_named() {
        for (fields, part) in [
            (json!({ "url": "http://a" }), "invalid LDAP scheme in url"),
            (json!({ "userattr": "a=b" }), "userattr must be the name of an attribute"),
            (json!({ "userfilter": "(uid={{.UserDN}})" }), "{{.UserDN}} is not a placeholder here"),
            (json!({ "groupfilter": "member" }), "groupfilter: expected ("),
            (json!({ "dereference_aliases": "x" }), "dereference_aliases must be one of"),
        ] {
            let error = config(fields).check().unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn empty_filters_are_valid() {
        let config = config(json!({ "userfilter": "", "groupfilter": "" }));
        config.check().unwrap();
        assert_eq!(config.user_filter("a").unwrap(), LdapFilter::Equality("cn".to_owned(), "a".to_owned()));
    }

    #[test]
    fn the_configuration_determines_the_bind_name() {
        let by_name = config(json!({ "userattr": "uid", "userdn": "ou=people,dc=x" }));
        assert_eq!(by_name.login_name("a,b"), "uid=a\\2cb,ou=people,dc=x");
        assert_eq!(by_name.user_filter("a*").unwrap(), LdapFilter::Equality("uid".to_owned(), "a*".to_owned()));
        let by_domain = config(json!({ "upndomain": "corp.example" }));
        assert_eq!(by_domain.login_name("bob"), "bob@corp.example");
        let expected = LdapFilter::Equality("userPrincipalName".to_owned(), "bob@corp.example".to_owned());
        assert_eq!(by_domain.user_filter("bob").unwrap(), expected);
    }
}
