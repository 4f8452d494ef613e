//! The resources of a node's machine that belong to its operator, and the namespaces that may use them.

use std::sync::Arc;

use super::NodeContext;
use coffer_sdk::Host;
use coffer_sdk::external::credentials::ServerIdentity;
use coffer_sdk::external::{AllowedNetworks, Connector};
use coffer_types::text::glob;
use coffer_types::{Cidr, Namespace};

/// A PKCS #11 library. Only the configuration file names one, because loading it runs its code.
#[derive(Clone, Debug)]
pub struct KmsLibrary {
    /// Name in entries of managed keys.
    pub name: String,
    /// Path of the file.
    pub path: String,
    /// Patterns of namespaces besides root.
    pub namespaces: Vec<String>,
}

/// The networks that some namespaces may reach.
#[derive(Clone, Debug)]
pub struct EgressRule {
    /// Patterns of namespaces.
    pub namespaces: Vec<String>,
    /// Their networks.
    pub networks: Vec<Cidr>,
}

/// Libraries, networks and cloud identity of the machine.
#[derive(Clone, Debug, Default)]
pub struct HostAccess {
    /// Stanzas `kms_library`.
    pub libraries: Vec<KmsLibrary>,
    /// Stanzas `egress`.
    pub egress: Vec<EgressRule>,
    /// `None` in simulations.
    pub identity: Option<Arc<dyn ServerIdentity>>,
    /// Patterns of the namespaces besides root that may use `identity`.
    pub identity_namespaces: Vec<String>,
}

fn includes(patterns: &[String], namespace: &Namespace) -> bool {
    namespace.is_root() || matches(patterns, namespace.path.trim_end_matches('/'))
}

fn matches(patterns: &[String], path: &str) -> bool {
    patterns.iter().any(|pattern| glob(pattern.trim_matches('/'), path))
}

impl HostAccess {
    pub(crate) fn identity_for(&self, namespace: &Namespace) -> Result<Arc<dyn ServerIdentity>, String> {
        let refusal = "no credentials are configured, and this namespace may not use the server's identity: see cloud_identity_namespaces";
        self.identity.clone().filter(|_| includes(&self.identity_namespaces, namespace)).ok_or_else(|| refusal.to_owned())
    }

    pub(crate) fn host_for(&self, namespace: &Namespace) -> Host {
        Host::new(includes(&self.identity_namespaces, namespace))
    }

    /// A namespace without a rule has those of the nearest one above it, because a tenant can create namespaces.
    fn networks_for(&self, namespace: &Namespace) -> AllowedNetworks {
        for (end, _) in namespace.path.rmatch_indices('/') {
            let mut rules = self.egress.iter().filter(|rule| matches(&rule.namespaces, &namespace.path[..end])).peekable();
            if rules.peek().is_some() {
                return AllowedNetworks::Only(rules.flat_map(|rule| rule.networks.iter().copied()).collect());
            }
        }
        // The server's identity comes from the metadata service.
        if includes(&self.identity_namespaces, namespace) { AllowedNetworks::All } else { AllowedNetworks::Remote }
    }

    /// Returns names and paths.
    pub(crate) fn libraries_for(&self, namespace: &Namespace) -> Vec<(String, String)> {
        let allowed = self.libraries.iter().filter(|library| includes(&library.namespaces, namespace));
        allowed.map(|library| (library.name.clone(), library.path.clone())).collect()
    }
}

impl NodeContext {
    /// Returns the connector for servers that are configured in `namespace`.
    pub(crate) fn connector_for(&self, namespace: &Namespace) -> Arc<dyn Connector> {
        self.connector.within(self.host_access.networks_for(namespace)).unwrap_or_else(|| self.connector.clone())
    }

    /// As [`Self::connector_for`], for those of its servers that are also in `networks`.
    pub(crate) fn connector_within(&self, namespace: &Namespace, networks: AllowedNetworks) -> Arc<dyn Connector> {
        let both = AllowedNetworks::Both([self.host_access.networks_for(namespace), networks].into());
        self.connector.within(both).unwrap_or_else(|| self.connector.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::NamespaceId;

    #[test]
    fn a_namespace_has_the_networks_of_the_nearest_rules() {
        let networks = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| text.parse::<Cidr>().unwrap()));
        let rule = |pattern: &str, network| EgressRule { namespaces: vec![pattern.to_owned()], networks: networks(&[network]) };
        let access = HostAccess {
            egress: vec![rule("team", "10.1.0.0/16"), rule("/team/", "10.2.0.0/16"), rule("team/lab", "10.3.0.0/16")],
            identity_namespaces: vec!["ops".to_owned()],
            ..HostAccess::default()
        };
        let only = |texts| AllowedNetworks::Only(networks(texts).into());
        for (path, expected) in [
            ("team/", only(&["10.1.0.0/16", "10.2.0.0/16"])),
            ("team/new/", only(&["10.1.0.0/16", "10.2.0.0/16"])),
            ("team/lab/new/", only(&["10.3.0.0/16"])),
            ("teams/", AllowedNetworks::Remote),
            ("ops/", AllowedNetworks::All),
            ("ops/new/", AllowedNetworks::Remote),
        ] {
            assert_eq!(access.networks_for(&Namespace { id: NamespaceId::new("n"), path: path.to_owned() }), expected, "{path}");
        }
        assert_eq!(access.networks_for(&Namespace::default()), AllowedNetworks::All);
    }
}
