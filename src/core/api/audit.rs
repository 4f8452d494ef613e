//! `sys/audit` and `sys/audit-hash`: lists, enables and disables audit devices, and hashes text as a device does.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Map, json};

use crate::audit::AuditRow;
use crate::audit::AuditTrials;
use crate::audit::TestEvent;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use coffer_audit::{AuditError, Selection};
use coffer_barrier::Txn;
use coffer_crypto::Entropy;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::Scope;

/// `sys/audit` and `sys/audit-hash`.
pub struct AuditApi {
    /// Creates the salts of devices.
    pub entropy: Arc<dyn Entropy>,
    /// Audit devices, and the test of a new one on each node.
    pub trials: AuditTrials,
    /// No device may write there: a record could become part of a program.
    pub plugin_directory: Option<PathBuf>,
}

type Endpoint = SystemEndpoint<AuditApi>;

const ENABLE: Fields = Fields::Typed(&[&[
    Field::new("type", FieldType::Text, "Type of the device, such as file. Required."),
    Field::new("description", FieldType::Text, "Description of the device."),
    Field::new("options", FieldType::Map, "Options of the device type, such as file_path."),
    Field::new("local", FieldType::Flag, "Whether the device belongs to this cluster only. Other devices are replicated to secondaries.")
        .with_default("false"),
]]);
const HASH: Fields = Fields::Typed(&[&[Field::new("input", FieldType::Text, "Text to hash. Required.")]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("audit", &[Read], "Returns the enabled audit devices, by path.", SyncHandler(|api, _, _| api.list()))
        .access(Access::Sudo)
        .last_resort()
        .id("auditing-list-enabled-devices"),
    Endpoint::new(
        "audit/*path",
        &[Update],
        "Enables an audit device at a path, after writing a test record to it.",
        AsyncHandler(|api, call, txn| Box::pin(api.enable(call, txn))),
    )
    .fields(ENABLE)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .last_resort()
    .id("auditing-enable-device"),
    Endpoint::new("audit/*path", &[Delete], "Disables an audit device.", SyncHandler(|_, call, txn| disable(txn, path(call))))
        .access(Access::Sudo)
        .writes(WriteScope::Dynamic)
        .last_resort()
        .id("auditing-disable-device"),
    Endpoint::new(
        "audit-hash/*path",
        &[Update],
        "Returns the hash that an audit device writes for a text, to find that text in its log.",
        SyncHandler(|api, call, _| api.hash(call, path(call))),
    )
    .fields(HASH)
    .writes(WriteScope::Nothing)
    .id("auditing-calculate-hash"),
];

impl SystemApi for AuditApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns the path of the device.
fn path<'a>(call: &Call<'a>) -> &'a str {
    call.captures.get("path").trim_end_matches('/')
}

impl AuditApi {
    fn is_in_plugin_directory(&self, path: &Path) -> bool {
        let existing = std::path::absolute(path).ok().and_then(|path| path.ancestors().find_map(|path| path.canonicalize().ok()));
        let directory = self.plugin_directory.as_ref().and_then(|directory| directory.canonicalize().ok());
        existing.zip(directory).is_some_and(|(existing, directory)| existing.starts_with(directory))
    }

    fn list(&self) -> Result<Reply, EngineError> {
        let enabled = self.trials.table.enabled().map_err(|error| EngineError::Internal(error.to_string()))?;
        let failing = self.trials.table.health().failing;
        let devices = enabled.iter().map(|(path, device)| {
            let row = &device.row;
            let mut info = json!({
                "type": row.kind,
                "description": row.description,
                "options": row.options,
                "local": device.scope == Scope::Local,
                "path": path,
            });
            if let Some(error) = failing.get(path) {
                info["error"] = json!(error);
            }
            (path.clone(), info)
        });
        Ok(Reply::data(devices.collect::<Map<_, _>>()))
    }

    fn hash(&self, call: &Call<'_>, path: &str) -> Result<Reply, EngineError> {
        let input = call.data().text("input")?.unwrap_or_default();
        if input.is_empty() {
            return Err(EngineError::invalid("the \"input\" parameter is empty"));
        }
        let devices = self.trials.table.devices().map_err(|error| EngineError::Internal(error.to_string()))?;
        let hash = devices.broker.hash(&format!("{path}/"), &input);
        let hash = hash.ok_or_else(|| EngineError::invalid(format!("unknown audit backend \"{path}/\"")))?;
        Ok(Reply::json(json!({ "hash": hash })))
    }

    async fn enable(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (path, data) = (path(call), call.data());
        if path.is_empty() {
            return Err(EngineError::invalid("audit device path must be specified"));
        }
        let mut salt = [0_u8; 32];
        self.entropy.fill(&mut salt);
        let row = AuditRow {
            kind: data.text("type")?.unwrap_or_default(),
            description: data.text("description")?.unwrap_or_default(),
            options: data.text_map("options")?.unwrap_or_default(),
            salt: hex::encode(salt),
        };
        if row.options.get("exclude").is_some_and(|rules| !rules.is_empty()) {
            return Err(EngineError::invalid("the option exclude is not supported: every field would be recorded"));
        }
        if ["file_path", "path"].iter().filter_map(|name| row.options.get(*name)).any(|path| self.is_in_plugin_directory(path.as_ref())) {
            return Err(EngineError::invalid("an audit file must not be in plugin_directory"));
        }
        let is_fallback = |row: &AuditRow| matches!(Selection::parse(&row.options), Ok(Selection::Fallback));
        let enabled = self.trials.table.enabled().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        if let Some((other, _)) = enabled.iter().find(|(_, device)| is_fallback(&row) && is_fallback(&device.row)) {
            return Err(EngineError::invalid(format!("only one audit device can be the fallback, and {other} is")));
        }
        let scope = if data.flag("local")?.unwrap_or(false) { Scope::Local } else { Scope::Shared };
        for scope in [Scope::Local, Scope::Shared] {
            if txn.exists(&keys::audit_device(scope, path))? {
                return Err(EngineError::invalid("path already in use"));
            }
        }
        self.trials.table.test(&row, &TestEvent::of(call).event(call.now)).await.map_err(|error| match error {
            AuditError::Options(text) => EngineError::Invalid(text),
            error => EngineError::invalid(format!("audit backend failed test message: {error}")),
        })?;
        let warning = self.trials.elsewhere(&row, scope).await?;
        txn.put_json(keys::audit_device(scope, path), &row);
        Ok(warning.into_iter().fold(Reply::empty(), Reply::warn))
    }
}

fn disable(txn: &mut Txn, path: &str) -> Result<Reply, EngineError> {
    for scope in [Scope::Local, Scope::Shared] {
        let key = keys::audit_device(scope, path);
        if txn.exists(&key)? {
            txn.delete(key);
            break;
        }
    }
    Ok(Reply::empty())
}
