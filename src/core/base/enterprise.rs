//! Features of Vault Enterprise that Coffer lacks. Clients expect them, because the version ends in `+ent`.

use coffer_types::MISSING_FEATURE;

/// The type of a mount, a folder below it, and its feature.
const ENDPOINTS: &[(&str, &str, &str)] = &[
    ("system", "activation-flags", "activation flags"),
    ("system", "config/oauth-resource-server", "OAuth resource server"),
    ("system", "config/ui/custom-messages", "custom messages"),
    ("system", "license", "licence keys"),
    ("system", "mfa/method", "step-up MFA"),
    ("system", "policies/egp", "Sentinel policies"),
    ("system", "policies/rgp", "Sentinel policies"),
    ("system", "policies/rotation", "rotation policies"),
    ("system", "reporting", "reporting scans"),
    ("system", "sealwrap", "seal wrapping"),
    ("system", "sync/github-apps", "secrets sync to GitHub"),
    ("azure", "static-creds", "static roles for Azure"),
    ("azure", "static-roles", "static roles for Azure"),
    ("pki", "cmp", "CMPv2"),
    ("pki", "config/cmp", "CMPv2"),
    ("pki", "config/est", "EST"),
    ("pki", "config/external-policy", "external issuance policies"),
    ("pki", "config/scep", "SCEP"),
    ("pki", "est", "EST"),
    ("pki", "scep", "SCEP"),
];

const DESTINATION_TYPES: &[&str] = &["azure-kv", "gcp-sm", "gh", "vercel-project"];
const MOUNT_TYPES: &[&str] = &["keymgmt", "kmip", "saml", "scep", "spiffe", "transform"];

/// Explains why a mount of `mount_type` has no endpoint at `path`.
pub fn explain_missing_endpoint(mount_type: &str, path: &str) -> Option<String> {
    let mount_type = mount_type.trim_start_matches("ns_");
    let is_in = |folder: &str| path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let (.., feature) = ENDPOINTS.iter().find(|(kind, folder, _)| *kind == mount_type && is_in(folder))?;
    Some(explain(feature))
}

/// Explains why no engine or auth method has the name `mount_type`.
pub fn explain_missing_mount_type(mount_type: &str) -> Option<String> {
    MOUNT_TYPES.contains(&mount_type).then(|| explain(&format!("mounts of type {mount_type}")))
}

/// Explains why secrets sync has no destinations of the type `kind`.
pub fn explain_missing_destination_type(kind: &str) -> Option<String> {
    DESTINATION_TYPES.contains(&kind).then(|| explain(&format!("destinations of type {kind}")))
}

fn explain(feature: &str) -> String {
    format!("{MISSING_FEATURE} {feature}")
}
