//! User lockout: blocks logins of a user after too many failures. By default, five failures, each within fifteen minutes of the previous
//! one, block logins for fifteen minutes.
//!
//! Failures are stored as local rows, so that they survive a leader election. A failure writes them, and so does the successful login that
//! clears them. Other successful logins only read two missing rows.
//!
//! Each user name has two rows, because attackers can invent names. The *seen* row decides what the client learns, is the same for existing
//! and unknown users, and exists for a limited number of names only. The *known* row decides whether an existing user may log in, and is
//! always stored. So if there are too many names, existing users are still locked out, but without being told: a correct password gets the
//! response of a wrong one.

mod failures;
mod name_budget;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use async_trait::async_trait;
pub(crate) use failures::FailedLogins;
use name_budget::NameBudget;

use crate::base::{ActiveNodeService, StartError, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Mount;
use coffer_types::limits::LOCKOUT_NAMES_MAX;
use coffer_types::{RowKey, Timestamp};

/// Lockout settings of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockoutConfig {
    /// Number of failures that lock a user out; zero disables it.
    pub threshold: u32,
    /// Duration of the lockout, in seconds.
    pub duration_secs: u64,
    /// Time without a failure after which earlier failures are ignored, in seconds.
    pub reset_secs: u64,
    /// Whether failures are ignored, and existing lockouts too.
    pub is_disabled: bool,
}

impl Default for LockoutConfig {
    fn default() -> Self {
        Self { threshold: 5, duration_secs: 15 * 60, reset_secs: 15 * 60, is_disabled: false }
    }
}

impl LockoutConfig {
    /// Returns the settings of a mount's `user_lockout_config`, with `otherwise` for missing ones. A mount can't enable what `otherwise`
    /// disables.
    pub fn tuned(config: &BTreeMap<String, String>, otherwise: Self) -> Self {
        let number = |name: &str| config.get(name).and_then(|text| text.parse::<u64>().ok()).filter(|number| *number > 0);
        Self {
            threshold: number("lockout_threshold").and_then(|n| u32::try_from(n).ok()).unwrap_or(otherwise.threshold),
            duration_secs: number("lockout_duration").unwrap_or(otherwise.duration_secs),
            reset_secs: number("lockout_counter_reset_duration").unwrap_or(otherwise.reset_secs),
            is_disabled: otherwise.is_disabled || config.get("lockout_disable").is_some_and(|text| text == "true"),
        }
    }
}

/// Lockout settings of the configuration file.
#[derive(Clone, Debug, Default)]
pub struct LockoutConfigs {
    /// Settings of all types of auth methods.
    pub all: LockoutConfig,
    /// Settings of certain types, which replace the others.
    pub kinds: BTreeMap<String, LockoutConfig>,
}

impl LockoutConfigs {
    /// Returns the settings of one type.
    pub fn of(&self, kind: &str) -> LockoutConfig {
        self.kinds.get(kind).copied().unwrap_or(self.all)
    }
}

/// Lockout state of a user name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockoutState {
    /// Logins are allowed.
    Open,
    /// All logins are refused, and the client learns why.
    LockedVisible,
    /// All logins are refused as if the password were wrong: the client must not learn that the user exists.
    LockedHidden,
}

/// Counts failed logins and locks users out.
#[derive(Debug)]
pub struct LockoutTracker {
    name_budget: NameBudget,
    /// Current settings of the configuration file.
    configured: ArcSwap<LockoutConfigs>,
}

impl Default for LockoutTracker {
    fn default() -> Self {
        Self { name_budget: NameBudget::new(LOCKOUT_NAMES_MAX), configured: ArcSwap::default() }
    }
}

/// Normalizes a user name, or each spelling would have its own attempts (CVE-2025-6004).
fn normalized(alias: &str) -> String {
    alias.trim().to_lowercase()
}

/// Returns the rows of a user name: seen, known.
fn rows(mount_accessor: &str, alias: &str) -> [RowKey; 2] {
    let alias = normalized(alias);
    [keys::lockout_by_name(mount_accessor, &alias), keys::lockout_by_user(mount_accessor, &alias)]
}

fn due_name(row: &RowKey) -> String {
    format!("lockout/{}", row.path.strip_prefix(&keys::lockouts().path).unwrap_or_default())
}

/// Returns the lockout state of a user name.
///
/// # Errors
/// If storage cannot be read.
pub fn lock(txn: &mut Txn, mount: &Mount, alias: &str, now: Timestamp) -> Result<LockoutState, BarrierError> {
    let [seen, known] = rows(&mount.accessor, alias);
    let mut is_locked = |row: &RowKey| {
        let failures: Option<FailedLogins> = txn.get_json(row)?;
        Ok::<_, BarrierError>(failures.is_some_and(|failures| failures.is_locked(now)))
    };
    Ok(match (is_locked(&seen)?, is_locked(&known)?) {
        (true, _) => LockoutState::LockedVisible,
        (false, true) => LockoutState::LockedHidden,
        (false, false) => LockoutState::Open,
    })
}

/// Failed login.
#[derive(Clone, Copy, Debug)]
pub struct FailedLogin<'a> {
    /// Auth method.
    pub mount: &'a Mount,
    /// User name.
    pub alias: &'a str,
    /// Whether the user exists.
    pub is_known: bool,
}

impl LockoutTracker {
    /// Replaces the settings of the configuration file.
    pub fn configure(&self, by_kind: LockoutConfigs) {
        self.configured.store(Arc::new(by_kind));
    }

    /// Returns the settings of a mount of the type `kind` with this `user_lockout_config`.
    pub fn settings(&self, kind: &str, tuned: &BTreeMap<String, String>) -> LockoutConfig {
        LockoutConfig::tuned(tuned, self.configured.load().of(kind))
    }

    /// Records a failed login. Commit it although the request is refused.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn record_failure(
        &self,
        txn: &mut Txn,
        wrong: FailedLogin<'_>,
        settings: LockoutConfig,
        now: Timestamp,
    ) -> Result<(), BarrierError> {
        let [seen, known] = rows(&wrong.mount.accessor, wrong.alias);
        if txn.exists(&seen)? || self.name_budget.take(txn, now)? {
            count(txn, seen, settings, now)?;
        }
        if wrong.is_known && count(txn, known.clone(), settings, now)? {
            return Ok(());
        }
        // Use as many reads and writes as for a user who isn't locked out.
        txn.get_json::<FailedLogins>(&known)?;
        txn.put_json(keys::lockout_decoy(0), &true);
        txn.put_json(keys::lockout_decoy(1), &FailedLogins::default());
        Ok(())
    }

    /// Limits the number of names to `most`.
    #[cfg(test)]
    pub fn shrink(&self, most: usize) {
        self.name_budget.shrink(most);
    }
}

#[async_trait]
impl ActiveNodeService for LockoutTracker {
    fn name(&self) -> &'static str {
        "lockouts"
    }
    async fn start(&self) -> Result<(), StartError> {
        self.name_budget.reset();
        Ok(())
    }
    async fn stop(&self) {}
}

/// Records a failure in one row. Returns `false` while locked, because failures aren't counted then.
fn count(txn: &mut Txn, row: RowKey, settings: LockoutConfig, now: Timestamp) -> Result<bool, BarrierError> {
    let before: FailedLogins = txn.get_json(&row)?.unwrap_or_default();
    let Some(after) = before.with_failure(settings, now) else { return Ok(false) };
    if before.count > 0 {
        txn.delete(keys::expiration(before.ends_ms, &due_name(&row)));
    }
    txn.put_json(keys::expiration(after.ends_ms, &due_name(&row)), &true);
    txn.put_json(row, &after);
    Ok(true)
}

/// Deletes earlier failures after a successful login.
///
/// # Errors
/// If storage cannot be read.
pub fn clear_failures(txn: &mut Txn, mount: &Mount, alias: &str) -> Result<(), BarrierError> {
    unlock(txn, &mount.accessor, alias)
}

/// Unlocks a user by the accessor of the auth method.
///
/// # Errors
/// If storage cannot be read.
pub fn unlock(txn: &mut Txn, mount_accessor: &str, alias: &str) -> Result<(), BarrierError> {
    for row in rows(mount_accessor, alias).into_iter().take(2) {
        if let Some(failures) = txn.get_json::<FailedLogins>(&row)? {
            txn.delete(keys::expiration(failures.ends_ms, &due_name(&row)));
            txn.delete(row);
        }
    }
    Ok(())
}

/// Deletes an outdated row. `name` is from its entry in the expiration queue.
pub(super) fn sweep(txn: &mut Txn, name: &str, due: &RowKey, now: Timestamp) -> Result<(), BarrierError> {
    let row = RowKey::local(format!("{}{name}", keys::lockouts().path));
    if txn.get_json::<FailedLogins>(&row)?.is_some_and(|failures| failures.ends_ms <= now.0) {
        txn.delete(row);
    }
    txn.delete(due.clone());
    Ok(())
}
