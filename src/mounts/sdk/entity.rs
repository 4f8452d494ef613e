//! Identity entity of a caller, and templates that refer to it (`{{identity.entity.name}}`). Pure.
//!
//! Not here: where entities are stored and how a login is mapped to one (`core::access::identity`).

use std::collections::BTreeMap;

use coffer_types::NamespaceId;

use crate::EngineError;

/// Custom key-value pairs.
pub type Metadata = BTreeMap<String, String>;

/// Person or program, with its aliases and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entity {
    /// Permanent id of the entity.
    pub id: String,
    /// Name of the entity.
    pub name: String,
    /// Metadata that operators set.
    pub metadata: Metadata,
    /// Aliases: the entity's login name at each auth method.
    pub aliases: Vec<EntityAlias>,
    /// Groups that contain the entity, directly or through other groups.
    pub groups: Vec<EntityGroup>,
    /// Policies of the entity and its groups, sorted. They apply in addition to the token's policies.
    pub policies: Vec<String>,
    /// Policies of groups in other namespaces.
    pub external_policies: BTreeMap<NamespaceId, Vec<String>>,
}

/// Entity alias: the login name of an entity at one auth method.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntityAlias {
    /// Id of the alias.
    pub id: String,
    /// Accessor of the auth method's mount.
    pub mount_accessor: String,
    /// User name at the auth method.
    pub name: String,
    /// Metadata that the auth method returned at the last login.
    pub metadata: Metadata,
    /// Metadata that operators set.
    pub custom_metadata: Metadata,
}

/// Group that contains an entity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntityGroup {
    /// Id of the group.
    pub id: String,
    /// Name of the group.
    pub name: String,
    /// Metadata that operators set.
    pub metadata: Metadata,
}

/// Part of a template: literal text, or a placeholder's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TemplatePart<'t> {
    Text(&'t str),
    Name(&'t str),
}

fn pieces(template: &str) -> impl Iterator<Item = TemplatePart<'_>> {
    let mut rest = template;
    let mut is_name = false;
    std::iter::from_fn(move || {
        let end = if is_name { "}}" } else { "{{" };
        let (piece, after) = rest.split_once(end).unwrap_or((rest, ""));
        let found = if is_name { TemplatePart::Name(piece.trim()) } else { TemplatePart::Text(piece) };
        let is_over = rest.is_empty();
        (rest, is_name) = (after, !is_name);
        (!is_over).then_some(found)
    })
}

/// Renders a template. Returns `None` if the entity has no value for a placeholder, or `fits` rejects its name and value.
pub fn render_template(template: &str, entity: &Entity, fits: impl Fn(&str, &str) -> bool) -> Option<String> {
    let mut filled = String::with_capacity(template.len() + 32);
    for piece in pieces(template) {
        match piece {
            TemplatePart::Text(text) => filled.push_str(text),
            TemplatePart::Name(name) => filled.push_str(entity.named(name).filter(|value| fits(name, value))?),
        }
    }
    Some(filled)
}

/// Renders a name that a role allows and that may be a template. Returns `None` if the caller has no value for a placeholder, or if the
/// value contains `*`, which would match more names than the role allows.
pub fn fill_name(name: &str, entity: Option<&Entity>) -> Option<String> {
    if !name.contains("{{") {
        return Some(name.to_owned());
    }
    render_template(name, entity?, |_, value| !value.is_empty() && !value.contains('*'))
}

/// Returns the names of the placeholders in `template`.
pub fn placeholders(template: &str) -> impl Iterator<Item = &str> {
    pieces(template).filter_map(|piece| if let TemplatePart::Name(name) = piece { Some(name) } else { None })
}

/// Reports whether all placeholders in `template` are supported.
pub fn is_template(template: &str) -> bool {
    pieces(template).all(|piece| match piece {
        TemplatePart::Text(_) => true,
        TemplatePart::Name(name) => {
            let Some(rest) = name.strip_prefix("identity.") else { return false };
            let ends = |rest: &str, ends: &[&str]| ends.iter().any(|end| rest.ends_with(end)) || rest.contains(".metadata.");
            match rest.split_once('.') {
                Some(("entity", "id" | "name")) => true,
                Some(("entity", rest)) if rest.starts_with("metadata.") => true,
                Some(("entity", rest)) => {
                    rest.starts_with("aliases.") && (ends(rest, &[".id", ".name"]) || rest.contains(".custom_metadata."))
                }
                Some(("groups", rest)) => (rest.starts_with("ids.") || rest.starts_with("names.")) && ends(rest, &[".id", ".name"]),
                _ => false,
            }
        }
    })
}

impl Entity {
    /// Returns the value of the placeholder `identity.…`, or `None` if the entity has none.
    pub fn named(&self, name: &str) -> Option<&str> {
        let name = name.strip_prefix("identity.")?;
        if let Some(rest) = name.strip_prefix("groups.") {
            return self.of_group(rest);
        }
        match name.strip_prefix("entity.")? {
            "id" => Some(&self.id),
            "name" => Some(&self.name),
            rest => match rest.strip_prefix("metadata.") {
                Some(key) => text_of(&self.metadata, key),
                None => {
                    let (accessor, rest) = rest.strip_prefix("aliases.")?.split_once('.')?;
                    self.aliases.iter().find(|alias| alias.mount_accessor == accessor)?.named(rest)
                }
            },
        }
    }

    /// Finds the group whose name `rest` starts with: group names may contain dots.
    fn of_group(&self, rest: &str) -> Option<&str> {
        let (by_name, rest) = match rest.strip_prefix("names.") {
            Some(rest) => (true, rest),
            None => (false, rest.strip_prefix("ids.")?),
        };
        self.groups.iter().find_map(|group| {
            let known = if by_name { &group.name } else { &group.id };
            match rest.strip_prefix(known.as_str())?.strip_prefix('.')? {
                "id" => Some(group.id.as_str()),
                "name" => Some(group.name.as_str()),
                rest => text_of(&group.metadata, rest.strip_prefix("metadata.")?),
            }
        })
    }
}

impl EntityAlias {
    fn named(&self, name: &str) -> Option<&str> {
        match name {
            "id" => Some(&self.id),
            "name" => Some(&self.name),
            _ => match name.strip_prefix("metadata.") {
                Some(key) => text_of(&self.metadata, key),
                None => text_of(&self.custom_metadata, name.strip_prefix("custom_metadata.")?),
            },
        }
    }
}

fn text_of<'m>(metadata: &'m Metadata, key: &str) -> Option<&'m str> {
    metadata.get(key).map(String::as_str)
}

/// Checks the size of the metadata in the request field `field`.
///
/// # Errors
/// With the limit that is exceeded.
pub fn check_metadata(field: &str, metadata: &Metadata) -> Result<(), EngineError> {
    let (pairs, value, key) = (64, 512, 128);
    if metadata.len() > pairs {
        return Err(EngineError::Invalid(format!("{field} cannot contain more than {pairs} key/value pairs")));
    }
    for (name, text) in metadata {
        if name.is_empty() || name.len() > key {
            return Err(EngineError::Invalid(format!("{field}: key is too long or empty (limit: {key} characters)")));
        }
        if text.len() > value {
            return Err(EngineError::Invalid(format!("{field}: value is too long (limit: {value} characters)")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ann() -> Entity {
        let map = |key: &str, value: &str| Metadata::from([(key.to_owned(), value.to_owned())]);
        let group = |id: &str, name: &str| EntityGroup { id: id.to_owned(), name: name.to_owned(), metadata: map("floor", "3") };
        let alias = EntityAlias {
            id: "a-1".to_owned(),
            mount_accessor: "auth_up_1".to_owned(),
            name: "ann@example.org".to_owned(),
            metadata: map("username", "ann"),
            custom_metadata: map("desk", "12"),
        };
        Entity {
            id: "e-1".to_owned(),
            name: "ann".to_owned(),
            metadata: map("team.of", "billing"),
            aliases: vec![alias],
            groups: vec![group("g-1", "ops"), group("g-2", "ops.eu")],
            policies: Vec::new(),
            external_policies: BTreeMap::new(),
        }
    }

    #[track_caller]
    fn check(template: &str, expected: Option<&str>) {
        assert_eq!(render_template(template, &ann(), |_, _| true).as_deref(), expected, "{template}");
    }

    #[test]
    fn a_template_has_values_of_the_entity() {
        check("kv/{{identity.entity.id}}/{{ identity.entity.name }}/*", Some("kv/e-1/ann/*"));
        check("{{identity.entity.metadata.team.of}}", Some("billing"));
        check("{{identity.entity.aliases.auth_up_1.name}}", Some("ann@example.org"));
        check("{{identity.entity.aliases.auth_up_1.metadata.username}}", Some("ann"));
        check("{{identity.entity.aliases.auth_up_1.custom_metadata.desk}}", Some("12"));
        check("{{identity.groups.ids.g-1.name}}", Some("ops"));
        check("{{identity.groups.names.ops.eu.id}}", Some("g-2"));
        check("{{identity.groups.names.ops.metadata.floor}}", Some("3"));
        check("plain", Some("plain"));
        for nothing in [
            "{{identity.entity.metadata.none}}",
            "{{identity.entity.aliases.other.name}}",
            "{{identity.groups.names.dev.id}}",
            "{{entity.id}}",
            "{{}}",
        ] {
            check(nothing, None);
        }
        assert_eq!(render_template("a/{{identity.entity.name}}", &ann(), |_, value| value != "ann"), None);
    }

    #[test]
    fn unknown_template_values_are_rejected() {
        for template in [
            "a/b",
            "{{identity.entity.id}}/{{identity.entity.metadata.x}}",
            "{{identity.entity.aliases.a.name}}",
            "{{identity.entity.aliases.a.custom_metadata.x}}",
            "{{identity.groups.names.a.b.id}}",
            "{{identity.groups.ids.a.metadata.x}}",
        ] {
            assert!(is_template(template), "{template}");
        }
        for wrong in ["{{identity.entity.nmae}}", "{{entity.name}}", "{{identity.groups.ops.id}}", "{{identity.entity.aliases.a.mail}}"] {
            assert!(!is_template(wrong), "{wrong}");
        }
    }
}
