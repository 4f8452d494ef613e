//! Removes short-lived values that their own writer has replaced, so that a script in a loop doesn't evict the values before it.
//!
//! Of such a run of values, the last one remains as a marker, which fails the reads of that time.

use std::time::Duration;

use super::trim::begins_before;
use crate::base::history_keys::{self, Stamp};
use crate::history::objects::kinds::row_kind;
use crate::history::rows::{ChangeRecord, FormerState, FormerValue};
use crate::history::{History, HistoryReader};
use crate::jobs::PagedScan;
use coffer_barrier::{Author, Txn};
use coffer_sdk::EngineError;
use coffer_sdk::undo::RowKind;
use coffer_types::{RowKey, Scope};

/// A value that has lasted this long may be the one to restore, even if the same caller has replaced it.
const SHORT_LIFETIME: Duration = Duration::from_secs(300);

/// The identity by which thinning groups changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writer {
    /// The entity, or the token without one.
    Caller,
    /// Also covers a script that creates a token for each write, but may take two callers for one.
    DisplayName,
}

struct Entry {
    row: RowKey,
    stamp: Stamp,
    value: FormerValue,
}

impl Entry {
    fn key(&self) -> RowKey {
        history_keys::former_value(&self.row, self.stamp)
    }

    fn overwrites_own(&self, previous: &Self) -> bool {
        self.row == previous.row
            && self.value.author == previous.value.author
            && self.stamp.time().since(previous.stamp.time()) < SHORT_LIFETIME
    }
}

/// Writes that belong in one log entry.
struct Step {
    deleted: Vec<RowKey>,
    marker: Option<(RowKey, FormerState)>,
}

impl Step {
    fn apply(txn: &mut Txn, step: &Self) -> Result<(), EngineError> {
        if let Some((key, state)) = &step.marker {
            FormerValue::replace(txn, key, state.clone())?;
        }
        step.deleted.iter().for_each(|key| txn.delete(key.clone()));
        Ok(())
    }
}

impl History {
    pub(super) async fn thin(&self, scope: Scope, before: Stamp, writer: Writer) -> Result<(), EngineError> {
        let values = history_keys::former_values(scope, "");
        let mut scan = PagedScan::new(&self.ctx, &values);
        let mut previous: Option<Entry> = None;
        while let Some(page) = scan.next_page().await? {
            let reader = self.reader(&self.begin()?)?;
            let mut steps = Vec::new();
            for (path, stamp) in
                page.iter().filter_map(|key| history_keys::split_former_value(&key.path)).filter(|(_, stamp)| *stamp < before)
            {
                let row = RowKey::new(scope, path);
                let Some(mut value) = reader.former_value(&row, stamp)? else { continue };
                if writer == Writer::DisplayName
                    && let Some(record) = reader.record_of(&row, stamp)?
                {
                    value.author = FormerValue::tag_of(&Author { display_name: record.author.display_name, ..Author::default() });
                }
                let mut entry = Entry { row, stamp, value };
                if let Some(previous) = previous.filter(|previous| entry.overwrites_own(previous)) {
                    steps.extend(self.plan_step(&reader, &previous, &mut entry)?);
                }
                previous = Some(entry);
            }
            self.ctx.write_each(&steps, Step::apply).await?;
        }
        self.remove_empty_records(scope, before).await
    }

    /// Plans the removal of the value in `entry`, which the change `previous` has written.
    fn plan_step(&self, reader: &HistoryReader, previous: &Entry, entry: &mut Entry) -> Result<Option<Step>, EngineError> {
        if matches!(row_kind(&self.mounts, &entry.row)?, Some(RowKind::Version)) {
            let is_own_version = previous.value.state == FormerState::Absent;
            return Ok(is_own_version.then(|| Step { deleted: vec![previous.key(), entry.key()], marker: None }));
        }
        // A deleted object returns from its last value. Mounts and namespaces need all of theirs.
        let is_last = reader.first_stamp(&entry.row, entry.stamp.next())?.is_none();
        if is_last || !history_keys::partition(&entry.row.path).ends_with('/') {
            return Ok(None);
        }
        let may_be_absent =
            matches!(entry.value.state, FormerState::Absent | FormerState::Unknown) || previous.value.state == FormerState::Unknown;
        entry.value.state = if may_be_absent { FormerState::Unknown } else { FormerState::Removed };
        let earlier_marker = matches!(previous.value.state, FormerState::Removed | FormerState::Unknown).then(|| previous.key());
        Ok(Some(Step { deleted: Vec::from_iter(earlier_marker), marker: Some((entry.key(), entry.value.state.clone())) }))
    }

    async fn remove_empty_records(&self, scope: Scope, before: Stamp) -> Result<(), EngineError> {
        let changes = history_keys::changes(scope);
        let mut scan = PagedScan::new(&self.ctx, &changes);
        while let Some(page) = scan.next_page().await?.filter(|page| begins_before(page, before)) {
            self.ctx.write_each(&page, remove_if_empty).await?;
        }
        Ok(())
    }
}

fn remove_if_empty(txn: &mut Txn, key: &RowKey) -> Result<(), EngineError> {
    let Some((stamp, partition)) = history_keys::split_change(&key.path) else { return Ok(()) };
    // A record never gains values, so these reads need no preconditions.
    let mut reads = txn.fork();
    let record: ChangeRecord = reads.get_json(key)?.unwrap_or_default();
    for row in record.rows(key.scope, partition) {
        if reads.exists(&history_keys::former_value(&row, stamp))? {
            return Ok(());
        }
    }
    txn.delete(key.clone());
    Ok(())
}
