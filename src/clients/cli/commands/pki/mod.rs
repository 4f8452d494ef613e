//! `pki health-check`: looks for expiring issuers, risky roles and missing maintenance of a `pki` mount.
//!
//! This file: the command, its configuration and output. The checks are in `certificates` and `settings`.

mod certificates;
pub mod issue;
mod mount;
pub mod relation;
mod settings;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::output::table;
use coffer_types::Ttl;
use mount::PkiMount;

pub const COMMANDS: &[Command] = &[Command {
    name: "pki health-check",
    summary: "Check a PKI mount for expiring certificates and risky settings",
    arguments: "MOUNT",
    examples: &["pki health-check pki", "pki health-check -return-indicator=critical -format=json pki"],
    flags: &[
        Flag::switch("default-disabled", "Run only the checks that the configuration enables."),
        Flag::text("health-config", "JSON file with thresholds, and `\"enabled\": false` for checks to skip. -list prints the defaults."),
        Flag::switch("list", "Print all checks with their configuration, and run none."),
        Flag::text(
            "return-indicator",
            "Least severe finding that changes the exit code: permission, critical, warning or informational. Default: informational.",
        ),
    ],
    prints: OutputKind::Format,
    run: health_check,
}];

/// Severity of a finding. The number is the exit code of the command, from `Informational` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    NotApplicable = 0,
    Ok = 1,
    Informational = 2,
    Warning = 3,
    Critical = 4,
    InvalidVersion = 5,
    InsufficientPermissions = 6,
}

impl Severity {
    fn name(self) -> &'static str {
        match self {
            Self::NotApplicable => "not_applicable",
            Self::Ok => "ok",
            Self::Informational => "informational",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::InvalidVersion => "invalid_version",
            Self::InsufficientPermissions => "insufficient_permissions",
        }
    }
}

/// Result of one check for one endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    severity: Severity,
    endpoint: String,
    message: String,
}

impl Finding {
    fn new(severity: Severity, endpoint: impl Into<String>, message: impl Into<String>) -> Self {
        Self { severity, endpoint: endpoint.into(), message: message.into() }
    }
}

/// Findings, or the one that kept the check from running.
type Findings = Result<Vec<Finding>, Finding>;

struct Check {
    name: &'static str,
    /// Parameters with their defaults.
    parameters: fn() -> Value,
    run: fn(&PkiMount, &CheckConfig) -> Findings,
}

/// In the order of the output.
const CHECKS: &[Check] = &[
    Check { name: "ca_validity_period", parameters: certificates::ca_validity_parameters, run: certificates::ca_validity_period },
    Check { name: "crl_validity_period", parameters: certificates::crl_validity_parameters, run: certificates::crl_validity_period },
    Check { name: "root_issued_leaves", parameters: || json!({ "certs_to_fetch": 100 }), run: certificates::root_issued_leaves },
    Check { name: "role_allows_localhost", parameters: || json!({}), run: settings::role_allows_localhost },
    Check { name: "role_allows_glob_wildcards", parameters: || json!({}), run: settings::role_allows_glob_wildcards },
    Check { name: "role_no_store_false", parameters: || json!({ "allowed_roles": [] }), run: settings::role_no_store_false },
    Check { name: "audit_visibility", parameters: || json!({ "ignored_parameters": [] }), run: settings::audit_visibility },
    Check { name: "enable_auto_tidy", parameters: settings::auto_tidy_parameters, run: settings::enable_auto_tidy },
    Check { name: "tidy_last_run", parameters: settings::tidy_parameters, run: settings::tidy_last_run },
    Check { name: "too_many_certs", parameters: settings::count_parameters, run: settings::too_many_certs },
    Check { name: "enable_acme_issuance", parameters: || json!({}), run: settings::enable_acme_issuance },
];

/// Checks of other programs that a configuration may contain. They look for settings that this server doesn't need.
const IGNORED_CHECKS: &[&str] = &["allow_acme_headers", "allow_if_modified_since", "hardware_backed_root"];

/// Parameters of one check.
pub(super) struct CheckConfig(Map<String, Value>);

impl CheckConfig {
    fn is_enabled(&self, default: bool) -> bool {
        self.0.get("enabled").and_then(Value::as_bool).unwrap_or(default)
    }
    fn period(&self, name: &str) -> Duration {
        let text = self.0.get(name).and_then(Value::as_str).unwrap_or_default();
        Ttl::parse(text).map_or(Duration::ZERO, Ttl::duration)
    }
    fn number(&self, name: &str) -> u64 {
        let value = self.0.get(name);
        value.and_then(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok())).unwrap_or_default()
    }
    fn names(&self, name: &str) -> Vec<&str> {
        self.0.get(name).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
    }
}

/// Configuration of all checks: defaults, changed by the file at `path`.
fn configuration(path: Option<&str>) -> Result<BTreeMap<&'static str, CheckConfig>, Failure> {
    let mut changes = match path {
        None => Map::new(),
        Some(path) => {
            let text = input::read_file(path).map_err(|error| Failure::local(format!("error reading -health-config: {error}")))?;
            serde_json::from_str(&text).map_err(|error| {
                Failure::local(format!("error parsing -health-config {path}: {} at line {}", "not a JSON object", error.line()))
            })?
        }
    };
    let mut configs = BTreeMap::new();
    for check in CHECKS {
        let mut parameters = (check.parameters)().as_object().cloned().unwrap_or_default();
        match changes.remove(check.name) {
            None => {}
            Some(Value::Object(changed)) => {
                if let Some(name) = changed.keys().find(|name| *name != "enabled" && !parameters.contains_key(*name)) {
                    return Err(Failure::local(format!("-health-config: {} has no parameter {name:?}", check.name)));
                }
                parameters.extend(changed);
            }
            Some(_) => return Err(Failure::local(format!("-health-config: {} must be an object", check.name))),
        }
        configs.insert(check.name, CheckConfig(parameters));
    }
    match changes.keys().find(|name| !IGNORED_CHECKS.contains(&name.as_str())) {
        Some(name) => Err(Failure::local(format!("-health-config: there is no check {name:?}"))),
        None => Ok(configs),
    }
}

fn health_check(run: &mut Invocation) -> Outcome {
    let threshold = match run.text("return-indicator").unwrap_or("default") {
        "default" | "informational" => Severity::Informational,
        "warning" => Severity::Warning,
        "critical" => Severity::Critical,
        "permission" => Severity::InvalidVersion,
        other => return Err(Failure::local(format!("invalid -return-indicator {other:?}"))),
    };
    let configs = configuration(run.text("health-config"))?;
    if run.is("list") {
        run.print_structured(&configs.iter().map(|(name, config)| ((*name).to_owned(), Value::Object(config.0.clone()))).collect());
        return Ok(Ending::Complete);
    }
    run.expect_args(1, 1)?;
    let is_default = !run.is("default-disabled");
    let mount = PkiMount::open(run.client()?, &run.path(0))?;
    let results: Vec<(&str, Vec<Finding>)> = CHECKS
        .iter()
        .filter(|check| configs[check.name].is_enabled(is_default))
        .map(|check| (check.name, (check.run)(&mount, &configs[check.name]).unwrap_or_else(|finding| vec![finding])))
        .collect();
    print(run, &results);
    let worst = results.iter().flat_map(|(_, findings)| findings).map(|finding| finding.severity).max();
    Ok(Ending::Verdict(worst.filter(|worst| *worst >= threshold).map_or(0, |worst| worst as u8)))
}

fn print(run: &Invocation, results: &[(&str, Vec<Finding>)]) {
    if run.is_structured() {
        let finding = |of: &Finding| json!({ "status_code": of.severity as u8, "status": of.severity.name(), "endpoint": of.endpoint, "message": of.message });
        let all = results.iter().map(|(name, findings)| ((*name).to_owned(), findings.iter().map(finding).collect::<Value>()));
        return run.print_structured(&all.collect());
    }
    for (name, findings) in results {
        let rows = findings.iter().map(|of| vec![of.severity.name().to_owned(), of.endpoint.clone(), of.message.clone()]).collect();
        run.print(&format!("{name}\n{}\n{}\n\n", "-".repeat(name.len()), table::with_heading(&["status", "endpoint", "message"], rows)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_changes_single_parameters() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("checks.json");
        let read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            configuration(file.to_str()).map_err(|failure| failure.text)
        };
        let configs = read(r#"{"too_many_certs": {"count_warning": 7}, "audit_visibility": {"enabled": false}}"#).unwrap();
        assert_eq!([configs["too_many_certs"].number("count_warning"), configs["too_many_certs"].number("count_critical")], [7, 250_000]);
        assert!(!configs["audit_visibility"].is_enabled(true) && configs["tidy_last_run"].is_enabled(true));
        assert!(read(r#"{"too_many_certs": {"count": 7}}"#).is_err_and(|text| text.contains("no parameter \"count\"")));
        assert!(read(r#"{"nosuch": {}}"#).is_err_and(|text| text.contains("no check")));
        assert!(read("[").is_err());
    }

    #[test]
    fn all_default_periods_are_valid() {
        for (name, config) in configuration(None).unwrap() {
            for (parameter, value) in config.0.iter().filter(|(parameter, _)| parameter.contains("expiry") || parameter.contains("run")) {
                let text = value.as_str().unwrap_or("1");
                assert!(Ttl::parse(text).is_ok(), "{name}.{parameter}");
            }
        }
    }
}
