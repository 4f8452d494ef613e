//! Checks compare all copies of an association, and repair those that differ. The first copy and the removal of an association are
//! checks too.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::iter;
use tokio::time::{Instant, sleep};

use super::connection::Session;
use super::error::Failure;
use super::queue::Task;
use super::rows::{Association, CheckBasis, CheckRecord, Ending, MountState, SecretId};
use super::transfer::Cause;
use super::worker::{CHECKED_AT_ONCE_MAX, Worker};
use crate::base::sync_keys;
use crate::mounts::all_paths;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, SECRET_ROWS};
use coffer_types::{Backoff, Timestamp};

const PAGE_SECRETS: usize = 2000;
/// Maximum number of names that one check accepts from a destination, besides those of its own secrets.
const FOREIGN_NAMES_MAX: usize = 1_000_000;
const PURGE_POLLS: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// No request can name the destination of a deleted namespace, so its purge must end by itself.
const ORPHAN_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// An association with its last check.
pub(super) struct Examined {
    pub association: Association,
    /// The present conditions.
    pub basis: CheckBasis,
    pub record: CheckRecord,
}

impl Worker {
    pub(super) fn examined(&self, txn: &mut Txn, secret: &SecretId) -> Result<Option<Examined>, EngineError> {
        let id = &self.destination.id;
        let Some(mut association) = self.destination.association(txn, secret)? else { return Ok(None) };
        let basis = CheckBasis {
            generation: self.generation,
            destination_revision: self.destination_revision,
            association_revision: txn.revision(&sync_keys::association(id, secret.as_str()))?.map_or(0, |revision| revision.0),
            mount: self.source.mount_state(&self.destination, secret.mount_id())?,
        };
        association.is_removing |= self.destination.ending.is_some() || basis.mount == MountState::Gone;
        Ok(Some(Examined { association, basis, record: txn.get_json(&sync_keys::check(id, secret.as_str()))?.unwrap_or_default() }))
    }

    pub(super) async fn run_check(&self, task: Task) -> (Task, Option<Timestamp>) {
        let (record, _) = self.retry(|| self.check_if_due(&task.secret)).await;
        let next = record.as_ref().and_then(|record| self.next_check(record));
        let checks = &mut self.state.lock().checks;
        match record {
            Some(record) => checks.insert(task.secret.clone(), record),
            None => checks.remove(&task.secret),
        };
        (task, next)
    }

    fn next_check(&self, record: &CheckRecord) -> Option<Timestamp> {
        Some(Timestamp(record.checked_ms).plus(self.destination.check_interval?))
    }

    /// Returns the last check; `None` if the association is gone.
    async fn check_if_due(&self, secret: &SecretId) -> Result<Option<CheckRecord>, Failure> {
        let Some(Examined { association, basis, record }) = self.examined(&mut self.source.begin()?, secret)? else { return Ok(None) };
        let had_rival = self.source.has_rival();
        let has_lost_rival = record.had_rival && !had_rival;
        if record.basis == Some(basis) && !has_lost_rival && self.next_check(&record).is_none_or(|next| self.now() < next) {
            return Ok(Some(record));
        }
        let (ctx, id) = (&self.source.ctx, &self.destination.id);
        let key = sync_keys::check(id, secret.as_str());
        if record.basis.is_none() {
            // A write that began before the association has no mark. One whose request was cancelled still precedes this entry.
            ctx.wait_for_earlier_writes().await;
            let barrier = ctx.write(|txn| {
                txn.put_json(key.clone(), &record);
                Ok(())
            });
            barrier.await.map_err(EngineError::from)?;
        }
        let changed = if secret.is_folder() { self.check_folder(secret).await? } else { self.check_secrets(vec![secret.clone()]).await? };
        let is_repair = self.destination.settings.can_read_copies()
            && !record.had_rival
            && record.basis.is_some_and(|former| former.mount == basis.mount && former.generation == basis.generation);
        let record = CheckRecord { basis: Some(basis), had_rival, checked_ms: self.now().0, repaired: if is_repair { changed } else { 0 } };
        let is_removed = association.is_removing && self.refusal_in(secret).is_none();
        let written = ctx.write(|txn| {
            let association_key = sync_keys::association(id, secret.as_str());
            if is_removed && txn.revision(&association_key)?.is_some_and(|revision| revision.0 == basis.association_revision) {
                txn.delete(association_key);
                txn.delete(key.clone());
                return Ok(None);
            }
            txn.put_json(key.clone(), &record);
            Ok(Some(record.clone()))
        });
        Ok(written.await.map_err(EngineError::from)?)
    }

    /// Checks the secrets of the source, then the other names at the destination. Returns the number of changed copies.
    async fn check_folder(&self, folder: &SecretId) -> Result<u64, Failure> {
        let refused = Vec::from_iter(self.state.lock().refusals.keys().filter(|secret| folder.covers(secret)).cloned());
        let (refused_folders, refused_secrets): (Vec<_>, Vec<_>) = refused.into_iter().partition(SecretId::is_folder);
        let mut changed = self.check_secrets(refused_secrets).await?;
        for rows in SECRET_ROWS {
            let mut page = self.source.page(rows, folder, None, PAGE_SECRETS)?;
            while let Some(last) = page.last().cloned() {
                changed += self.check_secrets(page).await?;
                page = self.source.page(rows, folder, Some(&last), PAGE_SECRETS)?;
            }
        }
        let (mut folders, mut foreign_names) = (refused_folders, 0);
        folders.retain(|refused| refused != folder);
        folders.push(folder.clone());
        while !folders.is_empty() {
            let lists = iter(std::mem::take(&mut folders)).map(|folder| self.list(folder)).buffer_unordered(CHECKED_AT_ONCE_MAX);
            let mut orphans = Vec::new();
            for listed in lists.concat().await {
                if listed.is_folder() {
                    folders.push(listed);
                } else if !self.source.is_stored(&listed)? {
                    orphans.push(listed);
                }
            }
            foreign_names += folders.len() + orphans.len();
            if foreign_names > FOREIGN_NAMES_MAX {
                return Err(Failure::denied(format!("the destination lists more than {FOREIGN_NAMES_MAX} other names in this folder")));
            }
            changed += self.check_secrets(orphans).await?;
        }
        Ok(changed)
    }

    /// Returns the secrets and folders in `folder` that may have copies.
    async fn list(&self, folder: SecretId) -> Vec<SecretId> {
        let (_slot, folder) = (self.check_slots.acquire().await, &folder);
        let list = move |session| async move {
            let Session::RemoteKv(session) = session else { return Ok(self.named_secrets_in(folder)?) };
            let names = session.list(folder.path()).await?;
            Ok(names.iter().map(|name| SecretId::new(folder.mount_id(), &[folder.path(), name].concat())).collect())
        };
        self.retry(|| self.call(folder, list)).await.0.unwrap_or_default()
    }

    /// Returns the number of copies that have differed without a pending change.
    async fn check_secrets(&self, secrets: Vec<SecretId>) -> Result<u64, EngineError> {
        let check = |secret: SecretId| async move {
            let _slot = self.check_slots.acquire().await;
            let delivery = self.deliver(&secret, Cause::Check).await;
            self.state.lock().checked_secrets += 1;
            let queue = self.changes.queue.lock();
            let is_repair = delivery.has_changed_copy && !queue.is_pending(&secret);
            let needs_mark = delivery.expires.is_some() && !queue.contains(&secret);
            drop(queue);
            if delivery.repeat_at.is_some() {
                self.send(Task { repeat_at: delivery.repeat_at, ..Task::new(secret.clone(), self.now()) });
            }
            (is_repair, needs_mark.then_some(secret))
        };
        let results: Vec<_> = iter(secrets).map(check).buffer_unordered(CHECKED_AT_ONCE_MAX).collect().await;
        // An expiry is no write, so a mark must wait for it.
        let marks = Vec::from_iter(results.iter().filter_map(|(_, secret)| Some(sync_keys::mark(secret.as_ref()?.as_str()))));
        let marked = self.source.ctx.write_each(&marks, |txn, mark| {
            txn.put_json(mark.clone(), &self.now().0);
            Ok(())
        });
        marked.await?;
        Ok(results.iter().filter(|(is_repair, _)| *is_repair).count() as u64)
    }

    /// Waits until the destination or its namespace is deleted and no copy is left to remove, then deletes all rows of the destination.
    pub(super) async fn delete_when_ended(&self) {
        self.retry(|| async { Ok(self.until_ended().await?) }).await;
        self.retry(|| async { Ok(self.delete_rows().await?) }).await;
    }

    async fn until_ended(&self) -> Result<(), EngineError> {
        while self.destination.ending.is_none() && !self.source.is_orphaned(&self.destination)? {
            self.layout_changed.notified().await;
        }
        let (began, mut polls) = (Instant::now(), PURGE_POLLS);
        while self.destination.ending != Some(Ending::Leave) && self.has_copies()? {
            if began.elapsed() > ORPHAN_LIFETIME && self.source.is_orphaned(&self.destination)? {
                tracing::error!(destination = self.destination.api_path(), "copies of a deleted namespace remain at their destination");
                break;
            }
            sleep(polls.next_delay()).await;
        }
        Ok(())
    }

    fn has_copies(&self) -> Result<bool, EngineError> {
        Ok(self.source.ctx.has_rows(&sync_keys::associations(&self.destination.id))? || self.changes.queue.lock().pending() > 0)
    }

    async fn delete_rows(&self) -> Result<(), EngineError> {
        let (id, mut keys) = (&self.destination.id, Vec::new());
        for rows in
            [sync_keys::associations(id), sync_keys::checks(id), sync_keys::refusals(id), sync_keys::copies(id), sync_keys::names(id)]
        {
            keys.extend(all_paths(&self.source.begin()?, &rows)?);
        }
        // The destination goes last, so that a successor continues.
        keys.extend([sync_keys::epoch(id), self.destination.key()]);
        let deleted = self.source.ctx.write_each(&keys, |txn, key| {
            if txn.revision(&self.destination.key())?.is_some_and(|revision| revision.0 == self.destination_revision) {
                txn.delete(key.clone());
            }
            Ok(())
        });
        Ok(deleted.await?)
    }
}
