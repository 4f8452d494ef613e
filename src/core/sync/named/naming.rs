//! Renders the names of copies.

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::base::NodeContext;
use crate::sync::rows::Destination;
use coffer_sdk::toolkit::NameTemplate;
use coffer_sdk::{Field, FieldType};

pub(super) const TEMPLATE: Field = Field::new(
    "secret_name_template",
    FieldType::Text,
    "Template for the names of copies. It applies to an association from its next write.",
);

/// The names that a store accepts.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Alphabet {
    Aws,
    Kubernetes,
}

impl Alphabet {
    /// Replaces forbidden characters. A shortened name could be that of another secret, so a long one is an error.
    fn spell(self, text: &str) -> Result<String, String> {
        let (name, bytes_max) = match self {
            Self::Aws => (text.replace(|c: char| !c.is_ascii_alphanumeric() && !"/_+=.@-".contains(c), "_"), 512),
            Self::Kubernetes => {
                let name = text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
                let labels = name.split('.').map(|label| label.trim_matches('-')).filter(|label| !label.is_empty());
                (Vec::from_iter(labels).join("."), 253)
            }
        };
        let has_length = (1..=bytes_max).contains(&name.len());
        if has_length { Ok(name) } else { Err(format!("{} must yield a name of 1 to {bytes_max} characters", TEMPLATE.name)) }
    }
}

/// The rule that divides a secret into copies, and names them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamingRule {
    pub template: String,
    /// Whether each field of the secret has a copy of its own.
    pub is_per_key: bool,
    pub(super) alphabet: Alphabet,
}

/// A secret whose copies get names.
#[derive(Clone, Copy)]
pub(super) struct Origin<'o> {
    pub destination: &'o Destination,
    pub mount_path: &'o str,
    pub accessor: &'o str,
    pub path: &'o str,
}

impl NamingRule {
    /// Checks the template with an example.
    pub fn check(&self, ctx: &NodeContext, destination: &Destination) -> Result<(), String> {
        let origin = Origin { destination, mount_path: "secret/", accessor: "kv_0123abcd", path: "app/database" };
        let name = |key| self.render(ctx, origin, self.is_per_key.then_some(key));
        if name("a")? == name("b")? && self.is_per_key {
            return Err(format!("with the granularity secret-key, {} must use .SecretKey", TEMPLATE.name));
        }
        Ok(())
    }

    pub(super) fn render(&self, ctx: &NodeContext, origin: Origin<'_>, key: Option<&str>) -> Result<String, String> {
        let Origin { destination, mount_path, accessor, path } = origin;
        let [namespace, mount] = [destination.namespace_path.as_str(), mount_path].map(|path| path.trim_end_matches('/'));
        let [namespace_base, mount_base, secret_base] = [namespace, mount, path].map(|path| path.rsplit('/').next());
        let values = json!({
            "DestinationType": destination.kind(),
            "DestinationName": destination.name,
            "NamespacePath": namespace,
            "NamespaceBaseName": namespace_base,
            "NamespaceID": destination.namespace_id,
            "MountPath": mount,
            "MountBaseName": mount_base,
            "MountAccessor": accessor,
            "SecretPath": path,
            "SecretBaseName": secret_base,
            "SecretKey": key.unwrap_or_default(),
        });
        self.alphabet.spell(&NameTemplate::parse(TEMPLATE.name, &self.template)?.render(&values, ctx.now(), ctx.entropy.as_ref())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_characters_are_replaced() {
        assert_eq!(Alphabet::Aws.spell("App/db pass:ü").unwrap(), "App/db_pass__");
        assert_eq!(Alphabet::Kubernetes.spell("/App/db_pass/..tls.crt?").unwrap(), "app-db-pass.tls.crt");
        assert!(["", "../", &"a".repeat(254)].iter().all(|text| Alphabet::Kubernetes.spell(text).is_err()));
    }
}
