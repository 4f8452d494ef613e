//! The defaults of a new set: history, audit file, backups, and the protection that its sites allow.

use serde_json::{Value, json};

use super::programs::{Set, parse};
use crate::commands::site::description::CONFIG;
use crate::failure::Failure;
use crate::invocation::Invocation;
use coffer_health::Description;
use coffer_types::Secret;

const AUDIT_FILE: &str = "/var/log/coffer/audit.log";
const BACKUP_FOLDER: &str = "/var/lib/coffer-backups";
const HISTORY: &str = "sys/config/history";
const MIB: u64 = 1024 * 1024;

/// The calls with which the defaults are applied.
pub trait Api {
    /// Returns the data of the response.
    fn read(&self, path: &str) -> Result<Value, Failure>;
    fn write(&self, path: &str, data: &Value) -> Result<(), Failure>;
}

impl Api for Set {
    fn read(&self, path: &str) -> Result<Value, Failure> {
        Set::read(self, path)
    }

    fn write(&self, path: &str, data: &Value) -> Result<(), Failure> {
        Set::write(self, path, data)
    }
}

/// Turns on what is missing. Together, the files take at most half of `disk_free_bytes`.
pub fn apply(run: &Invocation, set: &impl Api, disk_free_bytes: u64) -> Result<(), Failure> {
    run.warn("Turning on the history, the audit log and backups");
    if set.read(HISTORY)?["retention"] == 0 {
        set.write(HISTORY, &json!({ "retention": "72h", "max_bytes": (disk_free_bytes / 20).clamp(16 * MIB, 1024 * MIB) }))?;
    }
    if set.read("sys/audit")?.as_object().is_none_or(serde_json::Map::is_empty) {
        let (file, bytes) = (run.text("audit-file").unwrap_or(AUDIT_FILE), (disk_free_bytes / 100).clamp(MIB, 128 * MIB));
        set.write("sys/audit/file", &json!({ "type": "file", "options": { "file_path": file, "rotate_bytes": bytes.to_string() } }))?;
    }
    let backups = json!({
        "storage_type": "local",
        "path_prefix": run.text("backup-folder").unwrap_or(BACKUP_FOLDER),
        "interval": "6h",
        "retain": 4,
        "local_max_space": disk_free_bytes / 4,
    });
    set.write("sys/storage/raft/snapshot-auto/set-config/local", &backups)?;
    // The operator's own folder is declared to outlive the machines.
    let features = Description::FEATURES.into_iter().filter(|feature| *feature != "offsite-backups" || !run.parsed.has("backup-folder"));
    set.write(CONFIG, &json!({ "intended_features": Vec::from_iter(features), "outage_unheard": "refuse" }))
}

/// Raises the protection of a set that has got another site. Returns a sentence about the result.
///
/// With the administrator's `password`, the operator's token is replaced by a portable one.
pub fn protect(run: &Invocation, set: &Set, password: Option<Secret<String>>) -> Result<&'static str, Failure> {
    let sites = set.members()?.iter().filter(|member| member["filtered"] != true).count();
    match run.text("durability") {
        Some("async") => Ok("The protection is unchanged."),
        None if sites >= 3 => {
            run.warn(set.run(&["site", "protect"], None)?.expose().trim_end());
            let token = set.read("auth/token/lookup-self")?;
            if token["portable"] == true {
                return Ok("The set is protected.");
            }
            let admin = token["path"].as_str().and_then(|path| path.strip_prefix("auth/userpass/login/")).zip(password);
            Ok(match admin.map(|(name, password)| log_in(name, password.expose())) {
                Some(Ok(_)) => "The set is protected. You are logged in again, with a token for all sites.",
                _ => "The set is protected. Your token is valid at one site only: log in again for one that all sites accept.",
            })
        }
        _ => {
            if set.read(CONFIG)?["durability"] == "async" {
                set.write(CONFIG, &json!({ "durability": "sync", "intended": true }))?;
            }
            Ok("Writes wait for a second site while one is in sync. For automatic failover, add a third site, or run `site protect`.")
        }
    }
}

/// Logs the operator in, and returns the new session.
pub fn log_in(name: &str, password: &str) -> Result<Set, Failure> {
    let args = ["login", "-format=json", "-method=userpass", &format!("username={name}"), "password=-"];
    let response: Value = parse(&Set { token: None }.run(&args, Some(password))?)?;
    Ok(Set { token: response["auth"]["client_token"].as_str().map(|token| token.to_owned().into()) })
}
