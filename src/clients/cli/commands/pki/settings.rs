//! Checks of roles, mount settings and maintenance.

use std::time::Duration;

use serde_json::{Map, Value, json};

use super::mount::PkiMount;
use super::{CheckConfig, Finding, Findings, Severity};
use crate::fields::{items, texts};
use coffer_types::{Clock as _, SystemClock, Timestamp};

pub(super) fn auto_tidy_parameters() -> Value {
    json!({
        "interval_duration_critical": "7d", "interval_duration_warning": "2d",
        "pause_duration_critical": "1s", "pause_duration_warning": "200ms",
    })
}

pub(super) fn tidy_parameters() -> Value {
    json!({ "last_run_critical": "7d", "last_run_warning": "2d" })
}

pub(super) fn count_parameters() -> Value {
    json!({ "count_critical": 250_000, "count_warning": 50_000 })
}

fn is_on(fields: &Map<String, Value>, name: &str) -> bool {
    fields.get(name).and_then(Value::as_bool).unwrap_or_default()
}

/// One warning for each role that `is_risky`.
fn risky_roles(mount: &PkiMount, message: &str, is_risky: impl Fn(&str, &Map<String, Value>) -> bool) -> Findings {
    let roles = mount.roles.as_ref().map_err(Clone::clone)?.iter().filter(|(name, role)| is_risky(name, role));
    Ok(roles.map(|(name, _)| Finding::new(Severity::Warning, mount.endpoint(&format!("roles/{name}")), message)).collect())
}

pub(super) fn role_allows_localhost(mount: &PkiMount, _: &CheckConfig) -> Findings {
    let message =
        "The role issues certificates for localhost besides its allowed_domains. If that isn't needed, set allow_localhost=false.";
    risky_roles(mount, message, |_, role| is_on(role, "allow_localhost") && !items(role, "allowed_domains").is_empty())
}

pub(super) fn role_allows_glob_wildcards(mount: &PkiMount, _: &CheckConfig) -> Findings {
    let message = "The role allows wildcard certificates for domains that contain globs, so one certificate can cover more hosts than intended. \
                   Use two roles, or set allow_wildcard_certificates=false.";
    risky_roles(mount, message, |_, role| {
        let has_glob = texts(role, "allowed_domains").any(|domain| domain.contains('*'));
        has_glob && is_on(role, "allow_glob_domains") && is_on(role, "allow_wildcard_certificates")
    })
}

pub(super) fn role_no_store_false(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let allowed = config.names("allowed_roles");
    let rebuilds = is_on(&mount.read("config/crl")?, "auto_rebuild");
    let message = "The role stores every certificate that it issues. For many short-lived certificates, set no_store=true; otherwise enable \
                   auto_rebuild, so that not every revocation creates a new revocation list.";
    risky_roles(mount, message, |name, role| !rebuilds && !is_on(role, "no_store") && !allowed.contains(&name))
}

/// Parameters that help to read audit logs and are no secrets.
const REQUEST_PARAMETERS: &[&str] = &[
    "csr",
    "certificate",
    "issuer_ref",
    "common_name",
    "alt_names",
    "other_sans",
    "ip_sans",
    "uri_sans",
    "ttl",
    "not_after",
    "serial_number",
];
const RESPONSE_PARAMETERS: &[&str] = &["certificate", "issuing_ca", "serial_number", "error", "ca_chain"];

pub(super) fn audit_visibility(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let tune = mount.tune.as_ref().map_err(Clone::clone)?;
    let ignored = config.names("ignored_parameters");
    let mut findings = Vec::new();
    for (setting, parameters) in
        [("audit_non_hmac_request_keys", REQUEST_PARAMETERS), ("audit_non_hmac_response_keys", RESPONSE_PARAMETERS)]
    {
        let visible: Vec<&str> = texts(tune, setting).collect();
        let hidden: Vec<&str> = parameters.iter().copied().filter(|name| !visible.contains(name) && !ignored.contains(name)).collect();
        if !hidden.is_empty() {
            let text = format!("Audit logs contain only hashes of {}. None of them is a secret: add them to {setting}.", hidden.join(", "));
            findings.push(Finding::new(Severity::Informational, mount.tune_endpoint(), text));
        }
    }
    Ok(findings)
}

pub(super) fn enable_auto_tidy(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let endpoint = mount.endpoint("config/auto-tidy");
    let settings = mount.read("config/auto-tidy")?;
    if !is_on(&settings, "enabled") {
        return Ok(vec![Finding::new(
            Severity::Informational,
            endpoint,
            "Automatic tidy is disabled, so expired certificates are never removed.",
        )]);
    }
    let interval = Duration::from_secs(settings.get("interval_duration").and_then(Value::as_u64).unwrap_or_default());
    let severity = limits(interval, config, "interval_duration");
    Ok(vec![Finding::new(severity, endpoint, format!("Automatic tidy runs every {} hours.", interval.as_secs() / 3600))])
}

/// Severity of a time that should be below the thresholds of a parameter.
fn limits(time: Duration, config: &CheckConfig, parameter: &str) -> Severity {
    if time >= config.period(&format!("{parameter}_critical")) {
        Severity::Critical
    } else if time >= config.period(&format!("{parameter}_warning")) {
        Severity::Warning
    } else {
        Severity::Ok
    }
}

pub(super) fn tidy_last_run(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let endpoint = mount.endpoint("tidy-status");
    let status = mount.read("tidy-status")?;
    let finished = status.get("time_finished").and_then(Value::as_str).and_then(Timestamp::parse_rfc3339);
    let Some(finished) = finished else {
        let text = "Tidy has not finished since the active node started. Enable automatic tidy, or run `tidy` regularly.";
        return Ok(vec![Finding::new(Severity::Critical, endpoint, text)]);
    };
    let severity = limits(SystemClock.now().since(finished), config, "last_run");
    Ok(vec![Finding::new(severity, endpoint, format!("Tidy finished on {}.", finished.rfc3339()))])
}

pub(super) fn too_many_certs(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let count = mount.list("certs")?.len() as u64;
    let severity = match count {
        _ if count >= config.number("count_critical") => Severity::Critical,
        _ if count >= config.number("count_warning") => Severity::Warning,
        _ => Severity::Ok,
    };
    Ok(vec![Finding::new(severity, mount.endpoint("certs"), format!("The mount stores {count} certificates."))])
}

pub(super) fn enable_acme_issuance(mount: &PkiMount, _: &CheckConfig) -> Findings {
    let endpoint = mount.endpoint("config/acme");
    Ok(vec![if is_on(&mount.read("config/acme")?, "enabled") {
        Finding::new(Severity::Ok, endpoint, "ACME is enabled.")
    } else {
        Finding::new(Severity::Informational, endpoint, "ACME is disabled. With it, servers renew their certificates automatically.")
    }])
}
