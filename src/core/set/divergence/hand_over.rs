//! Hands diverged writes over to the primary, or discards them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::items::{DivergedPath, PageQuery, one, page};
use super::names::{NAMESPACES, TOKEN_REVOCATIONS};
use super::row_checks::lacks_container;
use super::take_over::{HandOverRequest, HandOverResult, HandedItem};
use super::{Divergence, left};
use crate::base::keys;
use crate::set::dry_run;
use crate::set::protocol::{ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use crate::set::record::RoleRecord;
use crate::snapshots::Snapshots;
use coffer_barrier::{Txn, encrypt_value};
use coffer_sdk::{Call, EngineError, MountClass, Operation, Reply};
use coffer_state_machine::{Ciphertext, WalLog};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{RowKey, object};

/// Maximum number of paths in one request to the primary.
const TOGETHER_MAX: usize = 256;
/// Time after which no further request is sent, because the client waits.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of rejected paths in a response.
const REFUSED_SHOWN_MAX: usize = 1000;
const REFUSED_IN_ERROR_MAX: usize = 20;
/// Prefixes of paths in the order of a hand-over: revocations, then everything that later rows need.
const PHASES: [&str; 4] = [TOKEN_REVOCATIONS, NAMESPACES, "sys/", ""];
/// The primary's endpoint.
const TAKE_OVER: &str = "sys/replication/performance/divergence/take-over";

/// The paths that a call applies to.
enum PathSelection {
    One(String),
    All,
    /// The one path was handed over.
    Done,
}

fn forget_histories(txn: &mut Txn) -> Result<(), EngineError> {
    let record = RoleRecord::read(txn, WalLog::Dr)?;
    if record.saved_writes.is_some() {
        txn.put(keys::replication_role(WalLog::Dr), RoleRecord { saved_writes: None, ..record }.row());
    }
    for name in txn.children(&keys::abandoned_histories(), None, usize::MAX)? {
        txn.delete(keys::abandoned_history(&name));
    }
    Ok(())
}

fn forwarded(call: &Call<'_>, request: &HandOverRequest) -> Result<PrimaryWriteRequest, EngineError> {
    let data = object(serde_json::to_value(request).map_err(|error| EngineError::Internal(error.to_string()))?);
    let own = PrimaryWriteRequest::of(call.request, call.caller);
    Ok(PrimaryWriteRequest { operation: Operation::Update, path: TAKE_OVER.to_owned(), data, wrap_ttl: None, ..own })
}

fn result_of(reply: Result<PrimaryWriteResponse, ForwardError>) -> Result<HandOverResult, EngineError> {
    let reply = reply.map_err(|error| EngineError::Unavailable(error.to_string()))?;
    if reply.status >= 400 {
        return Err(EngineError::Invalid(format!("the primary rejected the writes: {}", reply.errors.join("; "))));
    }
    serde_json::from_value(Value::Object(reply.data.unwrap_or_default())).map_err(|error| EngineError::Internal(error.to_string()))
}

fn which(call: &Call<'_>) -> Result<PathSelection, EngineError> {
    match (call.data().text("path")?.filter(|path| !path.is_empty()), call.data().flag("all")?.unwrap_or(false)) {
        (Some(path), false) => Ok(PathSelection::One(path)),
        (None, true) => Ok(PathSelection::All),
        _ => Err(EngineError::invalid("either path or all=true is required")),
    }
}

/// Returns the error of a hand-over that has left paths. Clients don't retry it.
fn incomplete(taken: usize, refused: &Map<String, Value>, unmerged: usize, is_whole: bool) -> EngineError {
    let mut lines = vec![format!("the hand-over is incomplete: {taken} path(s) were handed over, and the others stay listed")];
    lines
        .extend(refused.iter().take(REFUSED_IN_ERROR_MAX).map(|(path, reason)| format!("{path}: {}", reason.as_str().unwrap_or_default())));
    if refused.len() > REFUSED_IN_ERROR_MAX {
        lines.push(format!("{} more were refused: dry_run=true names them", refused.len() - REFUSED_IN_ERROR_MAX));
    }
    if unmerged > 0 {
        lines.push(format!("{unmerged} path(s) have other values from an earlier history"));
    }
    if !is_whole {
        lines.push("more paths are waiting: repeat the call".to_owned());
    }
    EngineError::Invalid(lines.join("\n"))
}

impl Divergence {
    /// Hands writes over to the primary, and deletes here what it accepts.
    pub(super) async fn hand_over(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let mut which = which(call)?;
        let force = call.data().flag("force")?.unwrap_or(false);
        let is_dry_run = dry_run::is_requested(call)?;
        let began = Instant::now();
        let mut taken = 0;
        let mut refused = Map::new();
        let mut unmerged = 0;
        let mut is_whole = true;
        for prefix in PHASES {
            let mut after = prefix.strip_suffix('/').map(str::to_owned);
            loop {
                let items = self.next(&which, &mut after)?;
                let Some(last) = items.last() else { break };
                let is_past_prefix = last.path.as_str() > prefix && !last.path.starts_with(prefix);
                let is_last = matches!(which, PathSelection::One(_)) || is_past_prefix;
                if began.elapsed() > TIME_MAX {
                    is_whole = false;
                    break;
                }
                let is_due = |item: &DivergedPath| PHASES.into_iter().find(|phase| item.path.starts_with(phase)) == Some(prefix);
                let items: Vec<DivergedPath> = items.into_iter().filter(is_due).collect();
                if !items.is_empty() {
                    let result = self.send(call, &items, force, is_dry_run).await?;
                    taken += result.taken.len();
                    if !is_dry_run {
                        unmerged += self.settle_taken(call, items, result.taken).await?;
                    }
                    refused.extend(result.refused.into_iter().map(|(path, why)| (path, Value::from(why))));
                    if matches!(which, PathSelection::One(_)) {
                        which = PathSelection::Done;
                    }
                }
                if is_last {
                    break;
                }
            }
        }
        let count = refused.len();
        if !is_dry_run && (!is_whole || count + unmerged > 0) {
            return Err(incomplete(taken, &refused, unmerged, is_whole));
        }
        let dependent = refused.values().filter_map(Value::as_str).filter(|reason| lacks_container(reason)).count();
        let reasons: Map<String, Value> = refused.into_iter().take(REFUSED_SHOWN_MAX).collect();
        let reply = Reply::json(json!({ "handed_over": taken, "refused": count, "reasons": reasons }));
        let reply = if is_whole { reply } else { reply.warn(format!("The dry run has checked only the paths of {TIME_MAX:?}.")) };
        Ok(match (is_dry_run, dependent) {
            (false, _) => reply,
            (true, 0) => dry_run::instead_of(reply),
            (true, _) => dry_run::instead_of(reply).warn(format!(
                "{dependent} refused paths lack their mount or namespace. If that is handed over too, the real call accepts them."
            )),
        })
    }

    /// Deletes the `taken` paths. Their secrets and keys from earlier histories follow, which the primary merges or refuses. Earlier
    /// policies and users are dropped: they could restore access. Returns the number of paths that stay listed.
    async fn settle_taken(&self, call: &Call<'_>, mut items: Vec<DivergedPath>, mut taken: Vec<String>) -> Result<usize, EngineError> {
        let router = self.mounts.router()?;
        let is_secret = |row: &RowKey| {
            let mount = row.path.split_once('/').and_then(|(id, _)| router.by_id(id));
            !row.path.starts_with(keys::OWN) && mount.is_none_or(|mounted| mounted.class == MountClass::Secret)
        };
        let mut unmerged = 0;
        loop {
            items.retain(|item| taken.contains(&item.path));
            let earlier: Vec<DivergedPath> = items.iter_mut().filter_map(|item| item.take_hidden(is_secret)).collect();
            self.drop_items(items.iter()).await?;
            if earlier.is_empty() {
                return Ok(unmerged);
            }
            let result = self.send(call, &earlier, false, false).await?;
            unmerged += result.refused.len();
            taken = result.taken;
            items = earlier;
        }
    }

    /// Deletes diverged writes. A snapshot keeps their values if the call doesn't name the path.
    pub(super) async fn discard(&self, call: &Call<'_>, snapshots: &Snapshots) -> Result<Reply, EngineError> {
        let which = which(call)?;
        let is_dry_run = dry_run::is_requested(call)?;
        let is_kept = matches!(which, PathSelection::All) && !is_dry_run && call.data().flag("skip_snapshot")? != Some(true);
        let values = if is_kept { self.encrypted_values()? } else { BTreeMap::new() };
        let saved = if values.is_empty() { None } else { snapshots.save_before_discard(values).await? };
        let mut discarded = 0;
        let mut after = None;
        loop {
            let items = self.next(&which, &mut after)?;
            if !is_dry_run {
                self.drop_items(items.iter()).await?;
            }
            discarded += items.len();
            if items.is_empty() || matches!(which, PathSelection::One(_)) {
                break;
            }
        }
        let mut reply = Reply::json(json!({ "discarded": discarded }));
        reply.warnings.extend(saved);
        if is_dry_run {
            return Ok(dry_run::instead_of(reply));
        }
        if matches!(which, PathSelection::All) {
            self.drop_histories().await?;
        }
        tracing::warn!(discarded, "discarded writes that the primary lacks");
        Ok(reply)
    }

    /// Returns the last value of each diverged row.
    fn encrypted_values(&self) -> Result<BTreeMap<RowKey, Ciphertext>, EngineError> {
        let (keyring, mut values, mut after) = (self.held()?, BTreeMap::new(), None);
        loop {
            let items = self.next(&PathSelection::All, &mut after)?;
            if items.is_empty() {
                return Ok(values);
            }
            for (key, value) in items.iter().flat_map(DivergedPath::latest).filter_map(|row| Some((&row.key, row.value.as_ref()?))) {
                values.insert(key.clone(), encrypt_value(&keyring, self.ctx.entropy.as_ref(), key, value.expose()));
            }
        }
    }

    fn next(&self, which: &PathSelection, after: &mut Option<String>) -> Result<Vec<DivergedPath>, EngineError> {
        let reader = self.ctx.store.reader();
        let held = self.held()?;
        match which {
            PathSelection::Done => Ok(Vec::new()),
            PathSelection::One(path) => {
                let missing = || EngineError::NotFound(format!("no diverged write has the path {path:?}"));
                Ok(vec![one(reader.as_ref(), &held, path)?.ok_or_else(missing)?])
            }
            PathSelection::All => {
                let query = PageQuery { after: after.clone(), limit: TOGETHER_MAX, bytes_max: FRAME_BYTES_MAX / 2 };
                let items = page(reader.as_ref(), &held, &query)?;
                *after = items.last().map(|item| item.path.clone());
                Ok(items)
            }
        }
    }

    /// Shared rows go to the primary. Local rows stay in the DR pair.
    async fn send(&self, call: &Call<'_>, items: &[DivergedPath], force: bool, is_dry_run: bool) -> Result<HandOverResult, EngineError> {
        let histories = left(&mut self.begin()?)?;
        let earliest = |is_dr| histories.iter().filter(|left| left.is_dr == is_dr).min_by_key(|left| left.parted.wal);
        let request = |mut items| HandOverRequest {
            parted: earliest(false).map(|left| left.parted.clone()),
            parted_history: earliest(false).map(|left| left.parted_history.clone()).unwrap_or_default(),
            dr_parted: earliest(true).map(|left| left.parted.clone()),
            dr_parted_history: earliest(true).map(|left| left.parted_history.clone()).unwrap_or_default(),
            has_unlisted_writes: histories.iter().any(super::LeftRow::has_unlisted_writes),
            force,
            trial_items: if is_dry_run { std::mem::take(&mut items) } else { Vec::new() },
            items,
        };
        let items = items.iter().map(HandedItem::from);
        if self.ctx.store.dr_role().is_secondary() {
            let primary = RoleRecord::read(&mut self.begin()?, WalLog::Dr)?.primary;
            let primary = primary.ok_or_else(|| EngineError::invalid("this cluster has no DR primary: use update-primary first"))?;
            let write = forwarded(call, &request(items.collect()))?;
            return result_of(self.member_client.call(&primary.cluster_addrs, &primary.identity, write).await);
        }
        let is_secondary = self.ctx.store.role().is_secondary();
        let (remote, own): (Vec<_>, Vec<_>) = items.partition(|item| is_secondary && item.local_rows.is_empty());
        let mut result = HandOverResult::default();
        if !own.is_empty() {
            let own = request(own);
            result = self.ctx.write(|txn| self.take_over(txn, &own)).await?;
        }
        if !remote.is_empty() {
            let theirs = result_of(self.upstream.to_primary(forwarded(call, &request(remote))?).await)?;
            result.taken.extend(theirs.taken);
            result.refused.extend(theirs.refused);
        }
        Ok(result)
    }

    /// Of a DR primary: serves the hand-over of a DR secondary, which has authorized its operator.
    pub(in crate::set) async fn serve_dr_hand_over(&self, call: PrimaryWriteRequest) -> PrimaryWriteResponse {
        let served = async {
            let unsupported = || EngineError::invalid("a DR secondary may only hand over diverged writes");
            if call.path != TAKE_OVER {
                return Err(unsupported());
            }
            let request: HandOverRequest = serde_json::from_value(Value::Object(call.data)).map_err(|_| unsupported())?;
            let result = self.ctx.write(|txn| self.take_over_from_dr(txn, &request)).await?;
            if request.trial_items.is_empty() {
                tracing::warn!(taken = result.taken.len(), request = call.request_id, "accepted diverged writes of a DR secondary");
            }
            Ok::<_, EngineError>(result)
        };
        match served.await {
            Ok(result) => PrimaryWriteResponse { status: 200, data: Some(object(json!(result))), ..PrimaryWriteResponse::default() },
            Err(error) => PrimaryWriteResponse { status: 400, errors: vec![error.to_string()], ..PrimaryWriteResponse::default() },
        }
    }

    async fn drop_items(&self, items: impl Iterator<Item = &DivergedPath> + Send) -> Result<(), EngineError> {
        let gone: Vec<_> = items.flat_map(|item| &item.rows).map(|row| row.kept_at.clone()).collect();
        if gone.is_empty() {
            return Ok(());
        }
        let dropped = self.ctx.write(|txn| {
            gone.iter().for_each(|key| txn.delete(key.clone()));
            // Writes that are only in a snapshot stay listed until an operator discards them.
            if txn.children(&keys::diverged(), None, 1)?.is_empty() && left(txn)?.iter().all(|left| !left.has_unlisted_writes()) {
                forget_histories(txn)?;
            }
            Ok(())
        });
        Ok(dropped.await?)
    }

    async fn drop_histories(&self) -> Result<(), EngineError> {
        Ok(self.ctx.write(forget_histories).await?)
    }
}
