//! Hands diverged writes over to the primary, or discards them.

use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::items::{DivergedPath, PageQuery, one, page};
use super::take_over::{HandOverRequest, HandOverResult, HandedItem, take_over};
use super::{Divergence, left};
use crate::base::keys;
use crate::replication::PrimaryWriteRequest;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Operation, Reply};
use coffer_types::limits::FRAME_BYTES_MAX;

/// Maximum number of paths in one request to the primary.
const TOGETHER_MAX: usize = 256;
/// Time after which no further request is sent, because the client waits.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of rejected paths in a response.
const REFUSED_SHOWN_MAX: usize = 1000;
/// Prefix of the core's own paths. They are adjacent in the list.
const SYSTEM: &str = "sys/";
/// The primary's endpoint.
const TAKE_OVER: &str = "sys/replication/performance/divergence/take-over";

/// The paths that a call applies to.
enum PathSelection {
    One(String),
    All,
}

fn forget_histories(txn: &mut Txn) -> Result<(), EngineError> {
    for name in txn.children(&keys::abandoned_histories(), None, usize::MAX)? {
        txn.delete(keys::abandoned_history(&name));
    }
    Ok(())
}

fn which(call: &Call<'_>) -> Result<PathSelection, EngineError> {
    match (call.data().text("path")?.filter(|path| !path.is_empty()), call.data().flag("all")?.unwrap_or(false)) {
        (Some(path), false) => Ok(PathSelection::One(path)),
        (None, true) => Ok(PathSelection::All),
        _ => Err(EngineError::invalid("either path or all=true is required")),
    }
}

impl Divergence {
    /// Hands writes over to the primary, and deletes here what it accepts.
    pub(super) async fn hand_over(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let which = which(call)?;
        let force = call.data().flag("force")?.unwrap_or(false);
        let began = Instant::now();
        let (mut taken, mut refused) = (0, Map::new());
        let mut is_whole = true;
        // Mounts first, then the rows in them.
        for of_system in [true, false] {
            let mut after = of_system.then(|| SYSTEM.trim_end_matches('/').to_owned());
            loop {
                let items = self.next(&which, &mut after)?;
                if items.is_empty() {
                    break;
                }
                let is_past = |item: &DivergedPath| item.path.as_str() > SYSTEM && !item.path.starts_with(SYSTEM);
                let is_last = matches!(which, PathSelection::One(_)) || of_system && items.last().is_some_and(is_past);
                if began.elapsed() > TIME_MAX {
                    is_whole = false;
                    break;
                }
                let items: Vec<DivergedPath> = items.into_iter().filter(|item| item.path.starts_with(SYSTEM) == of_system).collect();
                if !items.is_empty() {
                    let result = self.give(call, &items, force).await?;
                    taken += result.taken.len();
                    self.drop_items(items.iter().filter(|item| result.taken.contains(&item.path))).await?;
                    refused.extend(result.refused.into_iter().map(|(path, why)| (path, Value::from(why))));
                }
                if is_last {
                    break;
                }
            }
        }
        let count = refused.len();
        let shown: Map<String, Value> = refused.into_iter().take(REFUSED_SHOWN_MAX).collect();
        let reply = Reply::json(json!({ "handed_over": taken, "refused": count, "reasons": shown }));
        Ok(if is_whole { reply } else { reply.warn("There is more: call again.") })
    }

    /// Deletes diverged writes permanently.
    pub(super) async fn discard(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let which = which(call)?;
        let mut discarded = 0;
        let mut after = None;
        loop {
            let items = self.next(&which, &mut after)?;
            self.drop_items(items.iter()).await?;
            discarded += items.len();
            if items.is_empty() || matches!(which, PathSelection::One(_)) {
                if matches!(which, PathSelection::All) {
                    self.drop_histories().await?;
                }
                tracing::warn!(discarded, "discarded writes that the primary lacks");
                return Ok(Reply::json(json!({ "discarded": discarded })));
            }
        }
    }

    fn next(&self, which: &PathSelection, after: &mut Option<String>) -> Result<Vec<DivergedPath>, EngineError> {
        let (reader, held) = (self.ctx.store.reader(), self.held()?);
        match which {
            PathSelection::One(path) => {
                let missing = || EngineError::NotFound(format!("nothing was set aside of {path:?}: list the paths that there are"));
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

    async fn give(&self, call: &Call<'_>, items: &[DivergedPath], force: bool) -> Result<HandOverResult, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let mut histories = left(&mut txn)?;
        // With several histories, none shows what has changed since all of them diverged.
        let left = histories.pop().filter(|_| histories.is_empty());
        let parted_history = left.as_ref().map(|left| left.parted_history.clone()).unwrap_or_default();
        let parted = left.map(|left| left.parted);
        let request = HandOverRequest { parted, parted_history, force, items: items.iter().map(HandedItem::from).collect() };
        if self.ctx.store.role().is_secondary() {
            return self.ask_primary(call, &request).await;
        }
        let mounts = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        Ok(self.ctx.write(|txn| take_over(txn, self.ctx.store.as_ref(), &mounts, &request)).await?)
    }

    async fn ask_primary(&self, call: &Call<'_>, request: &HandOverRequest) -> Result<HandOverResult, EngineError> {
        let data = match serde_json::to_value(request) {
            Ok(Value::Object(data)) => data,
            _ => return Err(EngineError::Internal("the hand-over request is not a JSON object".to_owned())),
        };
        let own = PrimaryWriteRequest::of(call.request, call.caller);
        let write = PrimaryWriteRequest { operation: Operation::Update, path: TAKE_OVER.to_owned(), data, wrap_ttl: None, ..own };
        let reply = self.upstream.to_primary(write).await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        if reply.status >= 400 {
            return Err(EngineError::Invalid(format!("the primary rejected the writes: {}", reply.errors.join("; "))));
        }
        serde_json::from_value(Value::Object(reply.data.unwrap_or_default())).map_err(|error| EngineError::Internal(error.to_string()))
    }

    async fn drop_items(&self, items: impl Iterator<Item = &DivergedPath> + Send) -> Result<(), EngineError> {
        let gone: Vec<_> = items.flat_map(|item| &item.rows).map(|row| row.kept_at.clone()).collect();
        if gone.is_empty() {
            return Ok(());
        }
        let dropped = self.ctx.write(|txn| {
            gone.iter().for_each(|key| txn.delete(key.clone()));
            // Writes that are only in a snapshot stay listed until an operator discards them.
            if txn.children(&keys::diverged(), None, 1)?.is_empty() && left(txn)?.iter().all(|left| left.lost == 0) {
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
