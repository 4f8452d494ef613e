//! `sys/internal/ui/removal`: what the removal of a path would do, in sentences. Reads only.

use std::sync::Arc;

use serde_json::json;

use crate::base::SystemHandler::AsyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys, portable};
use crate::history::History;
use crate::jobs::count_rows;
use crate::mounts::{MountTable, MountedEngine};
use coffer_sdk::{Access, Call, EngineError, Operation, Reply};
use coffer_types::{KeyPrefix, Scope, Ttl, text};

const REVOKE_PREFIX: &str = "sys/leases/revoke-prefix/";
/// An undo restores nothing below these paths.
const WITHOUT_UNDO: [&str; 3] = [REVOKE_PREFIX, "sys/audit/", "cubbyhole/"];

/// The endpoint of this module.
pub struct RemovalPreviewApi {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) mounts: Arc<MountTable>,
    pub(crate) history: Arc<History>,
}

static ENDPOINTS: &[SystemEndpoint<RemovalPreviewApi>] = &[SystemEndpoint::<RemovalPreviewApi>::new(
    "internal/ui/removal/*path",
    &[Operation::Read],
    "Describes the effects of deleting a path, if the caller may delete it.",
    AsyncHandler(|api, call, _| Box::pin(api.preview(call))),
)
.access(Access::Unauthenticated)];

impl SystemApi for RemovalPreviewApi {
    fn endpoints(&self) -> &'static [SystemEndpoint<Self>] {
        ENDPOINTS
    }
}

impl RemovalPreviewApi {
    async fn preview(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let (namespace, path) = (&call.mount.namespace, call.captures.get("path").trim_end_matches('/'));
        let operation = if path.starts_with(REVOKE_PREFIX) { Operation::Update } else { Operation::Delete };
        if !call.caller.has_token() || !call.permissions.allow(operation, &[&namespace.path, path].concat()) {
            return Err(EngineError::Denied);
        }
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let folder = format!("{}{path}/", namespace.path);
        let below = |prefix: &str| Some([&namespace.path, folder[namespace.path.len()..].strip_prefix(prefix)?].concat());
        let mount_path = below("sys/mounts/").or_else(|| below("sys/").filter(|_| path.starts_with("sys/auth/")));
        let mut effects = Vec::new();
        let mut scope = router.find(&namespace.id, &folder).map_or(Scope::Shared, |(mounted, _)| mounted.mount.scope);
        if let Some(path) = mount_path {
            let mounted = router.at(&namespace.id, &path).ok_or_else(|| EngineError::NotFound(format!("nothing is mounted at {path}")))?;
            scope = mounted.mount.scope;
            effects.push(format!("Deletes {}.", text::count(self.count_entries([mounted]).await?, "stored entry", "stored entries")));
            effects.push(self.describe_revocations(&path).await?);
        } else if let Some(path) = below("sys/namespaces/") {
            let mounts = Vec::from_iter(router.all().filter(|mounted| mounted.mount.path.starts_with(&path)));
            let (count, entries) = (mounts.len(), self.count_entries(mounts).await?);
            let [mounts, entries] = [text::count(count, "mount", "mounts"), text::count(entries, "stored entry", "stored entries")];
            effects.push(format!("Deletes {mounts} with {entries}, and all policies, entities and groups of the namespace."));
            effects.push(self.describe_revocations(&path).await?);
            let children = self.context.namespaces()?.below(&path).filter(|entry| entry.namespace.path != path).count();
            effects.extend((children > 0).then(|| format!("It contains {}.", text::count(children, "namespace", "namespaces"))));
        } else if let Some(prefix) = below(REVOKE_PREFIX) {
            scope = Scope::Local;
            effects.push(self.describe_revocations(&prefix).await?);
        } else if path.starts_with("sys/audit/") {
            scope = Scope::Local;
        }
        if scope == Scope::Shared && self.context.store.role().set().is_some() {
            effects.push("This applies to all sites of the set.".to_owned());
        }
        effects.push(match self.history.config().retention_secs {
            _ if WITHOUT_UNDO.iter().any(|prefix| path.starts_with(prefix)) => "This can't be undone.".to_owned(),
            0 => "The history is off, so only a backup can bring the data back.".to_owned(),
            seconds => format!("For {}, an undo in the history can bring the data back.", Ttl(seconds).short_string()),
        });
        Ok(Reply::json(json!({ "effects": effects })))
    }

    async fn count_entries(&self, mounts: impl IntoIterator<Item = &Arc<MountedEngine>>) -> Result<usize, EngineError> {
        let prefixes =
            Vec::from_iter(mounts.into_iter().map(|mounted| KeyPrefix::new(mounted.mount.scope, format!("{}/", mounted.mount.id))));
        self.count(&prefixes).await
    }

    async fn describe_revocations(&self, prefix: &str) -> Result<String, EngineError> {
        let count = self.count(&portable::SCOPES.map(|scope| keys::leases(scope, prefix))).await?;
        Ok(match count {
            0 => "This site has no token or lease to revoke.".to_owned(),
            _ => format!("Revokes {} at this site, for good.", text::count(count, "token or lease", "tokens or leases")),
        })
    }

    async fn count(&self, prefixes: &[KeyPrefix]) -> Result<usize, EngineError> {
        let mut count = 0;
        for prefix in prefixes {
            count += count_rows(&self.context, prefix).await?;
        }
        Ok(count)
    }
}
