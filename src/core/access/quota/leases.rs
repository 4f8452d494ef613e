//! Lease counts for quotas, and reservations for leases that running requests create.
//!
//! The state machine counts leases ([`coffer_state_machine::lease_count`]) in the folders of quotas. A folder's count starts with the
//! quota. The number of leases that existed before is determined once, by listing them, and stored beside it. So reading a count costs a
//! few reads. Creating or revoking a lease costs no log entry and causes no conflicts, only one more small row for each quota that counts
//! it.
//!
//! A quota can arrive before its count: by replication, a restore, or the move of a mount. The first request that needs the count then
//! starts it, and waits.
//!
//! A lease counts only for the most specific quota: leases with quotas of their own are subtracted from the wider one.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::rules::{LeaseCount, QuotaTarget};
use crate::access::token::entry::{TokenEntry, read_entry, write_entry};
use crate::base::{NodeContext, WriteError, keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_state_machine::{decode_lease_count, encode_lease_count, lease_count};
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Prefix of all rows of leases.
const LEASES: &str = "sys/lease/";

/// Lease count quota with the folder of its leases.
#[derive(Debug)]
pub struct CountedQuota {
    /// Name of the quota.
    pub name: String,
    /// Settings of the quota.
    pub rule: LeaseCount,
    /// Folder as the state machine names it.
    pub folder: String,
    /// Outermost folders inside it that belong to other quotas.
    pub(super) others: Vec<String>,
}

impl CountedQuota {
    /// Reports whether the lease with the row `path` counts for this quota.
    fn has(&self, path: &str) -> bool {
        let is_in = |folder: &String| path.strip_prefix(LEASES).is_some_and(|lease| lease.starts_with(folder.as_str()));
        is_in(&self.folder) && !self.others.iter().any(is_in)
    }

    /// Returns the folders whose counts make up the count of this quota.
    fn folders(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.folder).chain(&self.others)
    }
}

/// Returns the folder of the leases that are issued at `place`.
///
/// # Errors
/// If leases can't be counted for it, with a text for the client.
pub fn folder(place: &QuotaTarget) -> Result<String, EngineError> {
    let QuotaTarget { mount, suffix, role } = place;
    if !role.is_empty() {
        return Ok(format!("role/{mount}{role}/"));
    }
    match suffix.strip_suffix('*') {
        Some(start) if start.is_empty() || start.ends_with('/') => Ok(format!("id/{mount}{start}")),
        Some(_) => Err(EngineError::invalid("the path of a lease count quota may end in /*, and not in a part of a name with a *")),
        None if suffix.is_empty() => Ok(format!("id/{mount}")),
        None => Ok(format!("id/{mount}{suffix}/")),
    }
}

/// Counts the token of the row `lease` for `role` until it expires, if it `is_selected`. Returns the row of the index.
///
/// # Errors
/// If storage cannot be read.
pub(crate) fn count_for_role(
    txn: &mut Txn,
    lease: &str,
    role: &str,
    is_selected: impl Fn(&TokenEntry) -> bool,
) -> Result<Option<RowKey>, EngineError> {
    let Some((_, key)) = lease.rsplit_once("/h") else { return Ok(None) };
    let Some(mut entry) = read_entry(txn, key)?.filter(is_selected) else { return Ok(None) };
    role.clone_into(&mut entry.counted_role);
    write_entry(txn, key, &entry);
    txn.put_json(keys::lease_of_role(role, key), &true);
    Ok(Some(keys::lease_of_role(role, key)))
}

/// Reserved slots for leases of a running request. Dropping it releases the slots: by then, the leases are counted, or weren't created.
#[derive(Debug)]
pub struct LeaseReservation<'q> {
    counts: &'q LeaseCounts,
    leases: Vec<RowKey>,
}

impl Drop for LeaseReservation<'_> {
    fn drop(&mut self) {
        let mut under_way = self.counts.under_way();
        for lease in &self.leases {
            under_way.remove(lease);
        }
    }
}

enum ReserveOutcome {
    Reserved,
    Exhausted,
    Uncounted,
}

/// Lease counts of this cluster.
pub struct LeaseCounts {
    ctx: Arc<NodeContext>,
    /// Rows of leases that running requests create.
    under_way: Mutex<BTreeSet<RowKey>>,
    /// Held while counts are started or deleted, which takes several log entries.
    changing: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for LeaseCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LeaseCounts")
    }
}

impl LeaseCounts {
    /// Creates an empty set of reservations.
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        Self { ctx, under_way: Mutex::default(), changing: tokio::sync::Mutex::default() }
    }

    fn under_way(&self) -> MutexGuard<'_, BTreeSet<RowKey>> {
        self.under_way.lock()
    }

    /// Returns the number of leases that count for `quota`. `None` if they aren't counted yet.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn of(&self, quota: &CountedQuota) -> Result<Option<u64>, StorageError> {
        stored_count(&*self.ctx.store.reader(), quota)
    }

    /// As [`Self::of`], but lists the leases if they aren't counted yet. Writes nothing, so a standby may call it.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub async fn count_or_list(&self, quota: Arc<CountedQuota>) -> Result<u64, EngineError> {
        if let Some(count) = self.of(&quota).map_err(BarrierError::from)? {
            return Ok(count);
        }
        let listed = self.scan(move |reader| listed_count(reader, &quota)).await?;
        Ok(listed.try_into().unwrap_or(0))
    }

    /// Reserves slots for `leases`, rows that are about to be written. Without any, only checks for a free slot. `None` if there are too
    /// few.
    ///
    /// # Errors
    /// If storage cannot be read, or a missing count can't be stored now.
    pub async fn reserve(&self, quota: &CountedQuota, leases: Vec<RowKey>) -> Result<Option<LeaseReservation<'_>>, EngineError> {
        loop {
            match self.try_reserve(quota, &leases).map_err(BarrierError::from)? {
                ReserveOutcome::Reserved => return Ok(Some(LeaseReservation { counts: self, leases })),
                ReserveOutcome::Exhausted => return Ok(None),
                ReserveOutcome::Uncounted => {
                    for folder in quota.folders() {
                        // Boxed: the future would make every request larger.
                        Box::pin(self.begin(folder)).await?;
                    }
                }
            }
        }
    }

    fn try_reserve(&self, quota: &CountedQuota, leases: &[RowKey]) -> Result<ReserveOutcome, StorageError> {
        let mut under_way = self.under_way();
        let reader = self.ctx.store.reader();
        let Some(stored) = stored_count(&*reader, quota)? else { return Ok(ReserveOutcome::Uncounted) };
        let requested = leases.iter().filter(|lease| quota.has(&lease.path)).count().max(1);
        let wanted = stored + requested as u64;
        // Fast path: usually there are free slots for all reservations, whichever quota they belong to.
        if wanted + under_way.len() as u64 > quota.rule.max_leases {
            let mut coming = 0;
            for lease in under_way.iter().filter(|lease| quota.has(&lease.path)) {
                // Some of these leases are already stored and counted.
                coming += u64::from(reader.get(lease)?.is_none());
            }
            if wanted + coming > quota.rule.max_leases {
                return Ok(ReserveOutcome::Exhausted);
            }
        }
        under_way.extend(leases.iter().cloned());
        Ok(ReserveOutcome::Reserved)
    }

    /// Starts counting the leases in `folder`, including existing ones, unless they are counted.
    ///
    /// # Errors
    /// If the count can't be stored now.
    pub async fn begin(&self, folder: &str) -> Result<(), EngineError> {
        let _changing = self.changing.lock().await;
        let reader = self.ctx.store.reader();
        if !is_counting(&*reader).map_err(BarrierError::from)? {
            // Any remaining counts have missed changes.
            self.delete_except(&BTreeSet::new()).await?;
        } else if stored_in(&*reader, folder).map_err(BarrierError::from)?.is_some() {
            return Ok(());
        }
        let (count, before) = (lease_count(folder), keys::leases_before(folder));
        let begun = self.ctx.write(|txn| {
            txn.delete(before.clone());
            for row in [lease_count(""), count.clone()] {
                // An existing count changes all the time, so don't make the write depend on it.
                if txn.reader().get(&row).map_err(BarrierError::from)?.is_none() && !txn.exists(&row)? {
                    txn.put_raw(row, encode_lease_count(0));
                }
            }
            Ok(())
        });
        begun.await?;
        self.index_logins(folder).await?;
        // One read view has both the leases and how many were added since their count began.
        let folder = folder.to_owned();
        let initial = self.scan(move |reader| Ok(listed_in(reader, &folder)? - number(reader, &count)?.unwrap_or(0))).await?;
        let written = self.ctx.write(|txn| {
            txn.put_raw(before.clone(), encode_lease_count(initial));
            Ok(())
        });
        written.await.map_err(EngineError::from)
    }

    /// Adds existing tokens to the index of their role, if `folder` is that of a role.
    async fn index_logins(&self, folder: &str) -> Result<(), EngineError> {
        let Some(counted) = folder.strip_prefix("role/").and_then(|role| role.strip_suffix('/')) else { return Ok(()) };
        let (mount, role) = counted.split_at(counted.rfind('/').map_or(0, |end| end + 1));
        let is_missing =
            |entry: &TokenEntry| entry.counted_role.is_empty() && !entry.is_revoked && entry.login_role().eq_ignore_ascii_case(role);
        for &scope in self.ctx.swept_scopes() {
            let (leases, mut after) = (keys::leases(scope, mount), None::<Arc<str>>);
            loop {
                let page = self.ctx.store.reader().list(&leases, after.as_deref(), PAGE_NAMES_MAX).map_err(BarrierError::from)?;
                let Some(last) = page.last() else { break };
                after = Some(last.clone());
                self.ctx.write_each(&page, |txn, lease| count_for_role(txn, lease, counted, is_missing).map(drop)).await?;
            }
        }
        Ok(())
    }

    /// Stops counting all folders except these.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn keep(&self, folders: &BTreeSet<String>) -> Result<(), WriteError> {
        let _changing = self.changing.lock().await;
        self.delete_except(folders).await
    }

    async fn delete_except(&self, folders: &BTreeSet<String>) -> Result<(), WriteError> {
        let counted = self.ctx.store.reader().list(&KeyPrefix::new(Scope::Local, &*lease_count("").path), None, usize::MAX);
        let start = lease_count("").path.len();
        let counted = counted.map_err(BarrierError::from)?;
        let over: Vec<&str> = counted.iter().map(|path| &path[start..]).filter(|folder| !folders.contains(*folder)).collect();
        // The count of the root folder marks that others exist, so delete it last.
        let over: Vec<&str> = over.into_iter().rev().filter(|folder| !folder.is_empty() || folders.is_empty()).collect();
        let written = self.ctx.write_each(&over, |txn, folder| {
            txn.delete(lease_count(folder));
            txn.delete(keys::leases_before(folder));
            Ok(())
        });
        written.await
    }

    /// Runs `count` on one read view, in the blocking pool.
    async fn scan(&self, count: impl FnOnce(&dyn ReadView) -> Result<i64, StorageError> + Send + 'static) -> Result<i64, EngineError> {
        let reader = self.ctx.store.reader();
        let counted = run_blocking(move || count(&*reader)).await;
        let counted = counted.map_err(|_| EngineError::Internal("leases were not counted".to_owned()))?;
        Ok(counted.map_err(BarrierError::from)?)
    }
}

fn number(reader: &dyn ReadView, row: &RowKey) -> Result<Option<i64>, StorageError> {
    Ok(reader.get(row)?.map(|stored| decode_lease_count(&stored.value)))
}

/// Reports whether the state machine updates any count.
fn is_counting(reader: &dyn ReadView) -> Result<bool, StorageError> {
    Ok(reader.get(&lease_count(""))?.is_some())
}

fn stored_in(reader: &dyn ReadView, folder: &str) -> Result<Option<i64>, StorageError> {
    let Some(before) = number(reader, &keys::leases_before(folder))? else { return Ok(None) };
    Ok(number(reader, &lease_count(folder))?.map(|since| before + since))
}

/// `None` unless all folders of `quota` are counted.
fn stored_count(reader: &dyn ReadView, quota: &CountedQuota) -> Result<Option<u64>, StorageError> {
    if !is_counting(reader)? {
        return Ok(None);
    }
    let Some(mut count) = stored_in(reader, &quota.folder)? else { return Ok(None) };
    for other in &quota.others {
        let Some(inner) = stored_in(reader, other)? else { return Ok(None) };
        count -= inner;
    }
    Ok(Some(count.try_into().unwrap_or(0)))
}

fn listed_in(reader: &dyn ReadView, folder: &str) -> Result<i64, StorageError> {
    portable::SCOPES.into_iter().map(|scope| names(reader, &KeyPrefix::new(scope, format!("{LEASES}{folder}")))).sum()
}

fn listed_count(reader: &dyn ReadView, quota: &CountedQuota) -> Result<i64, StorageError> {
    let inner = quota.others.iter().map(|other| listed_in(reader, other)).sum::<Result<i64, _>>()?;
    Ok(listed_in(reader, &quota.folder)? - inner)
}

/// Returns the number of rows.
fn names(reader: &dyn ReadView, under: &KeyPrefix) -> Result<i64, StorageError> {
    let (mut count, mut after) = (0, None::<Arc<str>>);
    loop {
        let page = reader.list(under, after.as_deref(), PAGE_NAMES_MAX)?;
        count += i64::try_from(page.len()).unwrap_or(i64::MAX);
        match page.last() {
            Some(last) if page.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
            _ => return Ok(count),
        }
    }
}
