//! Azure resource ids. Pure.
//!
//! Format: `/subscriptions/S/resourceGroups/G/providers/NAMESPACE/TYPE/NAME`, with further types and names for nested resources. Ids are
//! case-insensitive, and stored in lower case here.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters to encode in a segment of a URL's path.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

const MACHINES: &str = "virtualmachines";
const SCALE_SETS: &str = "virtualmachinescalesets";
const COMPUTE: &str = "microsoft.compute";

/// Parsed resource id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Resource {
    pub(super) subscription: String,
    pub(super) group: String,
    /// Resource provider, such as `microsoft.compute`.
    pub(super) namespace: String,
    /// Alternating types and names.
    path: Vec<String>,
}

/// Reports whether Azure allows the name. Other names could change the path of a URL.
fn is_name(text: &str) -> bool {
    let is_taken = |c: char| c.is_alphanumeric() || "-_.()".contains(c);
    !text.is_empty() && text.len() <= 260 && text.chars().all(is_taken) && !text.chars().all(|c| c == '.')
}

/// Reports whether a text has the format of a subscription id.
pub(super) fn is_subscription(text: &str) -> bool {
    text.len() == 36 && uuid::Uuid::try_parse(text).is_ok()
}

impl Resource {
    fn of(subscription: &str, group: &str, namespace: &str, path: &[&str]) -> Option<Self> {
        let are_names = [group, namespace].iter().chain(path).all(|text| is_name(text));
        (is_subscription(subscription) && are_names && !path.is_empty() && path.len().is_multiple_of(2)).then(|| Self {
            subscription: subscription.to_lowercase(),
            group: group.to_lowercase(),
            namespace: namespace.to_lowercase(),
            path: path.iter().map(|text| text.to_lowercase()).collect(),
        })
    }

    /// Returns the id of a virtual machine.
    pub(super) fn machine(subscription: &str, group: &str, name: &str) -> Option<Self> {
        Self::of(subscription, group, COMPUTE, &[MACHINES, name])
    }

    /// Returns the id of a scale set.
    pub(super) fn scale_set(subscription: &str, group: &str, name: &str) -> Option<Self> {
        Self::of(subscription, group, COMPUTE, &[SCALE_SETS, name])
    }

    /// Parses a resource id.
    pub(super) fn parse(id: &str) -> Option<Self> {
        let parts: Vec<&str> = id.strip_prefix('/')?.split('/').collect();
        let [subscriptions, subscription, groups, group, providers, namespace, path @ ..] = parts.as_slice() else { return None };
        let is_one = |text: &str, expected: &str| text.eq_ignore_ascii_case(expected);
        let is_id = is_one(subscriptions, "subscriptions") && is_one(groups, "resourcegroups") && is_one(providers, "providers");
        if is_id { Self::of(subscription, group, namespace, path) } else { None }
    }

    /// Reports whether the resource belongs to a resource group.
    pub(super) fn is_in(&self, subscription: &str, group: &str) -> bool {
        self.subscription == subscription.to_lowercase() && self.group == group.to_lowercase()
    }

    /// Returns the id as path of a URL.
    pub(super) fn url_path(&self) -> String {
        let part = |text: &str| utf8_percent_encode(text, ENCODED).to_string();
        let path: Vec<String> = self.path.iter().map(|text| part(text)).collect();
        let (group, namespace) = (part(&self.group), &self.namespace);
        format!("/subscriptions/{}/resourceGroups/{group}/providers/{namespace}/{}", self.subscription, path.join("/"))
    }

    /// Returns the type without the provider, such as `sites/slots`.
    pub(super) fn kind(&self) -> String {
        self.path.iter().step_by(2).map(String::as_str).collect::<Vec<_>>().join("/")
    }

    /// Returns the name of a scale set, or `None` for other resources.
    pub(super) fn scale_set_name(&self) -> Option<&str> {
        if self.namespace == COMPUTE && self.kind() == SCALE_SETS { self.path.get(1).map(String::as_str) } else { None }
    }

    /// Reports whether the resource is a virtual machine or scale set, whose tokens always contain the resource id.
    pub(super) fn is_computer(&self) -> bool {
        self.namespace == COMPUTE && [MACHINES, SCALE_SETS].iter().any(|kind| self.path.first().is_some_and(|first| first == kind))
    }

    /// Reports whether `other`, a resource in a token, is this resource or a virtual machine of this scale set. Depending on the orchestration mode,
    /// such a machine has the scale set's name as prefix, or is nested in the scale set.
    pub(super) fn has(&self, other: &Self) -> bool {
        let is_near = self.subscription == other.subscription && self.group == other.group && self.namespace == other.namespace;
        let is_of_set = |set: &str| match other.path.as_slice() {
            [kind, name] if kind == MACHINES => name.strip_prefix(set).is_some_and(|rest| rest.starts_with('_')),
            [kind, name, ..] => kind == SCALE_SETS && name == set,
            _ => false,
        };
        is_near && (self.path == other.path || self.scale_set_name().is_some_and(is_of_set))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBSCRIPTION: &str = "11111111-2222-3333-4444-555555555555";

    fn id(rest: &str) -> String {
        format!("/subscriptions/{SUBSCRIPTION}/resourcegroups/Shop/providers/{rest}")
    }

    #[test]
    fn ids_are_case_insensitive_and_encoded_for_urls() {
        let machine = Resource::parse(&id("Microsoft.Compute/virtualMachines/Web-1")).unwrap();
        assert_eq!(Some(&machine), Resource::machine(SUBSCRIPTION, "shop", "web-1").as_ref());
        let slot = Resource::parse(&id("Microsoft.Web/sites/shop/slots/new")).unwrap();
        assert_eq!((slot.kind().as_str(), slot.namespace.as_str()), ("sites/slots", "microsoft.web"));
        let url = format!("/subscriptions/{SUBSCRIPTION}/resourceGroups/shop/providers/microsoft.web/sites/shop/slots/new");
        assert_eq!(slot.url_path(), url);
        assert!(Resource::machine(SUBSCRIPTION, "größe", "a").unwrap().url_path().contains("/gr%C3%B6%C3%9Fe/"));
    }

    #[test]
    fn ids_that_could_change_a_url_are_refused() {
        for invalid in
            ["Microsoft.Web/sites", "Microsoft.Web/sites/..", "Microsoft.Web/sites/a?b=c", "Microsoft.Web/sites/a/", "a b/c/d", ""]
        {
            assert_eq!(Resource::parse(&id(invalid)), None, "{invalid}");
        }
        assert_eq!(Resource::parse(&id("Microsoft.Web/sites/a").replace("1111-", "x-")), None);
        for (group, name) in [("..", "a"), ("a", "b/c"), ("", "a"), ("a", "")] {
            assert_eq!(Resource::machine(SUBSCRIPTION, group, name), None, "{group:?} {name:?}");
        }
    }

    #[test]
    fn a_scale_set_contains_its_machines() {
        let set = Resource::scale_set(SUBSCRIPTION, "shop", "web").unwrap();
        let has = |rest: &str| set.has(&Resource::parse(&id(rest)).unwrap());
        assert!(has("Microsoft.Compute/virtualMachineScaleSets/web") && has("Microsoft.Compute/virtualMachines/web_f9ae3d85"));
        assert!(has("Microsoft.Compute/virtualMachineScaleSets/web/virtualMachines/0"));
        assert!(!has("Microsoft.Compute/virtualMachines/web") && !has("Microsoft.Compute/virtualMachines/web2_1"));
        assert!(!has("Microsoft.Compute/virtualMachineScaleSets/web2"));
        let machine = Resource::machine(SUBSCRIPTION, "shop", "web").unwrap();
        assert!(!machine.has(&Resource::parse(&id("Microsoft.Compute/virtualMachines/web_1")).unwrap()));
        assert!(!machine.has(&Resource::machine(SUBSCRIPTION, "other", "web").unwrap()));
    }
}
