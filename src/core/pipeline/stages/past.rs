//! Reads of an earlier state: a time within the history, or a loaded snapshot. The handler runs on a read view of that state, and today's
//! policies decide.

use super::handle::Handlers;
use crate::base::history_keys::Stamp;
use crate::history::explain;
use crate::pipeline::prepare::path_rules::is_mount_preflight;
use crate::pipeline::prepare::{RouteTarget, TargetHandler};
use coffer_barrier::Txn;
use coffer_sdk::{Body, Call, EngineError, Operation, ReadScope, Reply, Request, WriteScope};
use coffer_types::point_in_time;

/// Followed by the path of a read, in its namespace. Policies grant reads at an earlier time there.
const GRANT: &str = "sys/history/at/";

fn unsupported() -> EngineError {
    EngineError::invalid("an earlier time or a loaded snapshot supports only reads and listings of stored objects")
}

/// Rejects an earlier time in a request that would ignore it. Clients also send it with the lookup that precedes each `kv` command.
pub fn check_read_time(request: &mut Request) -> Result<(), EngineError> {
    if request.read_time().is_none() {
        return Ok(());
    }
    if !matches!(request.operation, Operation::Read | Operation::List) || request.snapshot.is_some() {
        return Err(unsupported());
    }
    if is_mount_preflight(request) {
        request.headers.remove(point_in_time::AT_HEADER);
    }
    Ok(())
}

/// Rejects a read of the past at an endpoint that has effects, or depends on more than stored rows.
pub fn check_endpoint(request: &Request, target: &RouteTarget<'_>) -> Result<(), EngineError> {
    if !request.reads_past() {
        return Ok(());
    }
    let is_stored = match target.handler {
        // Programs recover a transit key from its backup in a snapshot.
        TargetHandler::Engine(..) => !target.route.is_present_only || request.snapshot.is_some(),
        TargetHandler::System(_) => target.route.reads == ReadScope::Transaction && !target.route.is_present_only,
    };
    if is_stored && target.route.writes == WriteScope::Nothing { Ok(()) } else { Err(unsupported()) }
}

impl Handlers {
    pub async fn read_past(&self, target: &RouteTarget<'_>, call: Call<'_>, txn: &Txn) -> Result<Reply, EngineError> {
        if let Some(snapshot) = &call.request.snapshot {
            return self.read_in(self.loaded_snapshots.begin(&snapshot.id)?, target, call, true).await;
        }
        let namespace = &call.mount.namespace;
        let grant = [GRANT, namespace.relative(call.request.path.as_str())].concat();
        let acl = self.policies.acl_for_caller(call.caller)?;
        let is_granted = |needs_sudo| acl.allows_any_fields(Operation::Read, &[namespace.path.as_str(), &grant].concat(), needs_sudo);
        if !is_granted(false) {
            return Err(EngineError::Forbidden(format!("permission denied: a read at an earlier time also requires read on {grant}")));
        }
        let time = point_in_time::parse_utc(call.request.read_time().unwrap_or_default(), call.now);
        let time = time.map_err(|error| EngineError::Invalid(format!("X-Coffer-At: {error}")))?;
        self.history.check_time(&self.history.reader(txn)?, call.mount.scope, time)?;
        let engine_rows = target.mounted.engine().map(|(kind, _)| kind.history).unwrap_or_default();
        let past = self.history.begin_before(txn, Stamp::after(time), engine_rows)?;
        let reply = self.read_in(past, target, Call { now: time, ..call }, is_granted(true)).await.map_err(explain)?;
        // Go's client treats a 404 with a warning as a result.
        Ok(if matches!(reply.body, Body::Data(_)) {
            reply.warn(format!("{} {}.", point_in_time::AT_WARNING, time.rfc3339()))
        } else {
            reply
        })
    }

    async fn read_in(
        &self,
        mut past: Txn,
        target: &RouteTarget<'_>,
        call: Call<'_>,
        may_read_other_mount: bool,
    ) -> Result<Reply, EngineError> {
        let reply = match &target.handler {
            TargetHandler::System(api) => api.handle(&call, &mut past).await?,
            TargetHandler::Engine(..) => {
                let path = call.mount.local_path();
                let mounted = self.mounts.mount_in(&mut past, &target.mounted)?;
                let mounted = mounted.ok_or_else(|| EngineError::NotFound(format!("the earlier state has no such mount at {path}")))?;
                // Today's policies are written for today's mount, and for the paths of its version.
                let is_same = mounted.mount.id == call.mount.id && mounted.mount.options == call.mount.options;
                if !is_same && !may_read_other_mount {
                    return Err(EngineError::Forbidden(format!(
                        "permission denied: the earlier mount at {path} requires sudo on {GRANT}{path}*"
                    )));
                }
                let (kind, engine) = mounted.engine().ok_or_else(unsupported)?;
                let (route, captures) = engine.find(call.operation, call.path).map_err(|_| EngineError::Unsupported)?;
                let call = Call { route, captures, mount: &mounted.mount, ..call };
                engine.handle(&call, &mut past.storage(&mounted.mount.id, mounted.mount.scope, kind.local)).await?
            }
        };
        if reply.has_effects() { Err(unsupported()) } else { Ok(reply) }
    }
}
