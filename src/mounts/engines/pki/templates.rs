//! Templates in roles, such as `{{identity.entity.name}}.example.com`. Pure.

use super::role::Role;
use coffer_sdk::Entity;
use coffer_sdk::entity::fill_name;

impl Role {
    /// Returns the role with templates filled in for `entity`. A template without a value allows nothing.
    pub(super) fn of(mut self, entity: Option<&Entity>) -> Self {
        let lists =
            [(self.allowed_domains_template, &mut self.allowed_domains), (self.allowed_uri_sans_template, &mut self.allowed_uri_sans)];
        for (_, names) in lists.into_iter().filter(|(has_templates, _)| *has_templates) {
            *names = names.iter().filter_map(|name| fill_name(name, entity)).collect();
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_have_values_of_the_callers_entity() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let role = |has_templates: bool| Role {
            allowed_domains: texts(&["{{identity.entity.name}}.example.com", "{{identity.entity.metadata.zone}}", "a.b"]),
            allowed_domains_template: has_templates,
            allowed_uri_sans: texts(&["spiffe://x/{{identity.entity.name}}"]),
            allowed_uri_sans_template: has_templates,
            ..Role::default()
        };
        let entity = |name: &str| Entity { name: name.to_owned(), ..Entity::default() };
        let anna = role(true).of(Some(&entity("anna")));
        assert_eq!((anna.allowed_domains, anna.allowed_uri_sans), (texts(&["anna.example.com", "a.b"]), texts(&["spiffe://x/anna"])));
        for nobody in [None, Some(&entity("*")), Some(&entity(""))] {
            let role = role(true).of(nobody);
            assert_eq!((role.allowed_domains, role.allowed_uri_sans), (texts(&["a.b"]), Vec::new()), "{nobody:?}");
        }
        assert_eq!(role(false).of(Some(&entity("anna"))), role(false));
    }
}
