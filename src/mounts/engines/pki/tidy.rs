//! Tidying: deletes expired certificates, their revocations, and issuers, on request or at an interval. Each transaction deletes one part.
//!
//! Rows sorted by expiration lead to expired certificates, so valid ones cost nothing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::certs::{CERTS, EXPIRES, time_name};
use super::references::ISSUERS;
use super::{acme, crl, fields, issuers, portable, revocation_queue, revoke, unified};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Body, Call, EngineError, Page, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of};

const CONFIG: &str = "config/auto-tidy";
/// Row of the current or last tidy operation of this cluster.
const STATUS: &str = "cluster/tidy";

/// Maximum number of certificates per transaction. Each has up to five rows.
const PART: usize = 200;

/// Settings of a tidy operation: the rows to delete, and the delay after their expiration. The fields are those of the API.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
struct TidyOptions {
    acme_account_safety_buffer: u64,
    issuer_safety_buffer: u64,
    /// As the client sent it.
    pause_duration: String,
    revocation_queue_safety_buffer: u64,
    safety_buffer: u64,
    tidy_acme: bool,
    tidy_cert_store: bool,
    tidy_cross_cluster_revoked_certs: bool,
    tidy_expired_issuers: bool,
    tidy_move_legacy_ca_bundle: bool,
    tidy_revocation_queue: bool,
    tidy_revoked_cert_issuer_associations: bool,
    tidy_revoked_certs: bool,
}

impl Default for TidyOptions {
    fn default() -> Self {
        Self {
            acme_account_safety_buffer: 30 * 24 * 3600,
            issuer_safety_buffer: 365 * 24 * 3600,
            pause_duration: "0s".to_owned(),
            revocation_queue_safety_buffer: 48 * 3600,
            safety_buffer: 72 * 3600,
            tidy_acme: false,
            tidy_cert_store: false,
            tidy_cross_cluster_revoked_certs: false,
            tidy_expired_issuers: false,
            tidy_move_legacy_ca_bundle: false,
            tidy_revocation_queue: false,
            tidy_revoked_cert_issuer_associations: false,
            tidy_revoked_certs: false,
        }
    }
}

impl TidyOptions {
    /// Returns `pause_duration`, with fractions of a second; `None` if it is invalid.
    fn pause(&self) -> Option<Duration> {
        let rounded = Ttl::parse(&self.pause_duration).ok()?.duration();
        Some(self.pause_duration.parse::<jiff::SignedDuration>().map_or(rounded, jiff::SignedDuration::unsigned_abs))
    }

    fn is_something(&self) -> bool {
        let without_work = self.tidy_move_legacy_ca_bundle || self.tidy_revoked_cert_issuer_associations;
        without_work
            || self.tidy_acme
            || self.tidy_cert_store
            || self.tidy_cross_cluster_revoked_certs
            || self.tidy_expired_issuers
            || self.tidy_revocation_queue
            || self.tidy_revoked_certs
    }
}

/// `config/auto-tidy`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
struct Config {
    enabled: bool,
    interval_duration: u64,
    min_startup_backoff_duration: u64,
    max_startup_backoff_duration: u64,
    #[serde(flatten)]
    wanted: TidyOptions,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            enabled: false,
            interval_duration: 12 * 3600,
            min_startup_backoff_duration: 0,
            max_startup_backoff_duration: 0,
            wanted: TidyOptions::default(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
enum State {
    #[default]
    Inactive,
    Running,
    Finished,
    Cancelled,
}

/// State of the current or last tidy operation.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Status {
    state: State,
    wanted: TidyOptions,
    /// The last certificate that was checked.
    after: Option<String>,
    /// Whether certificates are done, so that `after` is an ACME account.
    is_at_accounts: bool,
    accounts: u64,
    certificates: u64,
    revoked: u64,
    issuers: u64,
    requests: u64,
    /// Deleted revocations of other clusters.
    told: u64,
    started_ms: u64,
    finished_ms: u64,
}

impl Status {
    fn begin(wanted: TidyOptions, now: Timestamp) -> Self {
        Self { state: State::Running, wanted, started_ms: now.0, ..Self::default() }
    }

    /// Reports whether the pauses of all deletions so far exceed the time since the start.
    fn is_paused(&self, now: Timestamp) -> bool {
        let deleted = u32::try_from(self.certificates + self.accounts).unwrap_or(u32::MAX);
        self.wanted.pause().is_some_and(|pause| pause.saturating_mul(deleted) > now.since(Timestamp(self.started_ms)))
    }
}

const NOTHING: &str = "no tidy operations were";
const ENABLE: &str =
    "Enable at least one tidy operation to be run (tidy_cert_store / tidy_revoked_certs / tidy_expired_issuers / tidy_acme).";

/// `POST tidy`.
pub(super) fn start(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let wanted = wanted(&TidyOptions::default(), call)?;
    let status: Status = storage.get_json(STATUS)?.unwrap_or_default();
    if status.state == State::Running {
        return Ok(Reply::empty().warn("Tidy operation already in progress."));
    }
    let accepted = Reply::from(Body::Accepted);
    if !wanted.is_something() {
        return Ok(accepted.warn(format!("Manual tidy requested but {NOTHING} set. {ENABLE}")));
    }
    storage.put_json(STATUS, &Status::begin(wanted, call.now));
    Ok(accepted.warn("Tidy operation successfully started in the background: tidy-status has its progress."))
}

fn wanted(before: &TidyOptions, call: &Call<'_>) -> Result<TidyOptions, EngineError> {
    let mut wanted = with_fields(before, fields::OF_TIDY, call.data())?;
    // The older name of `tidy_revoked_certs`.
    wanted.tidy_revoked_certs |= call.data().flag("tidy_revocation_list")?.unwrap_or(false);
    let buffers = [
        ("safety_buffer", wanted.safety_buffer),
        ("issuer_safety_buffer", wanted.issuer_safety_buffer),
        ("acme_account_safety_buffer", wanted.acme_account_safety_buffer),
        ("revocation_queue_safety_buffer", wanted.revocation_queue_safety_buffer),
    ];
    if let Some((field, _)) = buffers.into_iter().find(|(field, secs)| *secs == 0 && call.data().get(field).is_some()) {
        return Err(EngineError::invalid(format!("given {field} must be at least one second; got: 0")));
    }
    if wanted.pause().is_none() && call.data().get("pause_duration").is_some() {
        return Err(EngineError::invalid("pause_duration must be a duration that is not negative, such as 100ms"));
    }
    Ok(wanted)
}

/// `POST tidy-cancel`.
pub(super) fn cancel(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before: Status = storage.get_json(STATUS)?.unwrap_or_default();
    if before.state != State::Running {
        return Ok(Reply::empty().warn("Tidy operation cannot be cancelled as none is currently running."));
    }
    storage.put_json(STATUS, &Status { state: State::Cancelled, finished_ms: call.now.0, ..before });
    status(storage)
}

/// `GET tidy-status`.
pub(super) fn status(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let status: Status = storage.get_json(STATUS)?.unwrap_or_default();
    let is_new = status.state == State::Inactive;
    let or_null = |value: Value| if is_new { Value::Null } else { value };
    let time = |ms: u64| if ms == 0 { Value::Null } else { Timestamp(ms).rfc3339().into() };
    let wanted = fields_of(&status.wanted).into_iter().map(|(name, value)| (name, or_null(value)));
    let mut fields = json!({
        "state": format!("{:?}", status.state),
        "cert_store_deleted_count": or_null(status.certificates.into()),
        "revoked_cert_deleted_count": or_null(status.revoked.into()),
        "issuer_deleted_count": or_null(status.issuers.into()),
        "revocation_queue_deleted_count": or_null(status.requests.into()),
        "cross_revoked_cert_deleted_count": or_null(status.told.into()),
        "acme_account_deleted_count": or_null(status.accounts.into()),
        "time_started": time(status.started_ms),
        "time_finished": time(status.finished_ms),
        "error": null,
    });
    if let Value::Object(fields) = &mut fields {
        fields.extend(wanted);
    }
    Ok(Reply::json(fields))
}

/// `GET config/auto-tidy`.
pub(super) fn read_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::fields(&storage.get_json::<Config>(CONFIG)?.unwrap_or_default()))
}

/// `POST config/auto-tidy`: fields that are left out stay the same.
pub(super) fn write_config(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before: Config = storage.get_json(CONFIG)?.unwrap_or_default();
    let wanted = wanted(&before.wanted, call)?;
    let config = Config { wanted, ..with_fields(&before, fields::OF_AUTO_TIDY, call.data())? };
    if config.enabled && !config.wanted.is_something() {
        return Err(EngineError::invalid(format!("Auto-tidy enabled but {NOTHING} requested. {ENABLE}")));
    }
    storage.put_json(CONFIG, &config);
    Ok(Reply::fields(&config))
}

/// Deletes the next part. Returns whether there is more. `started`: time of the first call on this node.
pub(super) fn periodic(due: &PeriodicContext<'_>, started: Timestamp, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    // ACME orders are created by unauthenticated clients, so they are deleted whatever the configuration is.
    if acme::tidy::orders(storage, &due.clock)? {
        return Ok(true);
    }
    let status: Status = storage.get_json(STATUS)?.unwrap_or_default();
    if status.state == State::Running {
        return if status.is_paused(due.clock.now()) { Ok(false) } else { part(due, storage, status) };
    }
    let config: Config = storage.get_json(CONFIG)?.unwrap_or_default();
    let last = Timestamp(status.finished_ms);
    // The milliseconds of the start are the jitter.
    let (min, max) = (config.min_startup_backoff_duration, config.max_startup_backoff_duration);
    let backoff = min + max.saturating_sub(min).saturating_mul(started.0 % 1000) / 1000;
    let next_run = started.plus(Ttl(backoff)).max(last.plus(Ttl(config.interval_duration.max(60))));
    let is_due = config.enabled && due.clock.has_reached(next_run);
    if is_due {
        storage.put_json(STATUS, &Status::begin(config.wanted, due.clock.now()));
    }
    Ok(is_due)
}

fn part(due: &PeriodicContext<'_>, storage: &mut Storage<'_>, mut status: Status) -> Result<bool, EngineError> {
    let has_more = if status.is_at_accounts { accounts(due, storage, &mut status)? } else { certificates(due, storage, &mut status)? };
    if !has_more {
        status.state = State::Finished;
        status.finished_ms = due.clock.now().0;
    }
    storage.put_json(STATUS, &status);
    Ok(has_more)
}

fn accounts(due: &PeriodicContext<'_>, storage: &mut Storage<'_>, status: &mut Status) -> Result<bool, EngineError> {
    let end = due.clock.now().secs().saturating_sub(status.wanted.acme_account_safety_buffer);
    let (removed, after) = acme::tidy::accounts(storage, status.after.take(), end)?;
    status.accounts += removed;
    status.after = after;
    Ok(status.after.is_some())
}

fn certificates(due: &PeriodicContext<'_>, storage: &mut Storage<'_>, status: &mut Status) -> Result<bool, EngineError> {
    let wanted = status.wanted.clone();
    let end = time_name(due.clock.now().secs().saturating_sub(wanted.safety_buffer));
    let names = match wanted.tidy_cert_store || wanted.tidy_revoked_certs {
        true => storage.list(EXPIRES, &Page { after: status.after.clone(), limit: PART })?,
        false => Vec::new(),
    };
    let ended: Vec<&String> = names.iter().filter(|name| **name < end).collect();
    let before = status.revoked;
    for name in &ended {
        let Some((_, serial)) = name.split_once('.') else { continue };
        remove(storage, status, name, serial)?;
    }
    if status.revoked > before {
        crl::changed(storage, due.clock.now())?;
    }
    if ended.len() == PART {
        status.after = names.last().cloned();
        return Ok(true);
    }
    if wanted.tidy_revocation_queue && !due.is_copy {
        let end = due.clock.now().0.saturating_sub(wanted.revocation_queue_safety_buffer.saturating_mul(1000));
        let forgotten = revocation_queue::forget(storage, Timestamp(end))?;
        status.requests += forgotten as u64;
        if forgotten > 0 {
            return Ok(true);
        }
    }
    if wanted.tidy_cross_cluster_revoked_certs && !due.is_copy {
        let forgotten = unified::forget(storage, due.clock.now().secs().saturating_sub(wanted.safety_buffer))?;
        status.told += forgotten as u64;
        if forgotten > 0 {
            return Ok(true);
        }
    }
    if wanted.tidy_expired_issuers && !due.is_copy {
        status.issuers = remove_issuers(storage, due.clock.now().secs().saturating_sub(wanted.issuer_safety_buffer))?;
    }
    status.after = None;
    status.is_at_accounts = wanted.tidy_acme;
    Ok(wanted.tidy_acme)
}

/// Deletes one certificate. A revoked one is kept until revocations are tidied too.
fn remove(storage: &mut Storage<'_>, status: &mut Status, name: &str, serial: &str) -> Result<(), EngineError> {
    let is_revoked = storage.exists(&[revoke::REVOKED, serial].concat())?;
    if is_revoked && status.wanted.tidy_revoked_certs {
        status.revoked += u64::from(revoke::forget(storage, serial)?);
    } else if is_revoked || !status.wanted.tidy_cert_store {
        return Ok(());
    }
    status.certificates += 1;
    storage.delete(&[CERTS, serial].concat());
    storage.delete(&[EXPIRES, name].concat());
    storage.delete(&[portable::UNSHARED, serial].concat());
    Ok(())
}

/// Deletes issuers that expired before `end`, except for the default one. Their keys are kept.
fn remove_issuers(storage: &mut Storage<'_>, end: u64) -> Result<u64, EngineError> {
    let (default, mut removed) = (ISSUERS.defaults(storage)?.default, 0);
    for issuer in issuers::all(storage)? {
        if issuer.issuer_id != default && issuer.parsed()?.not_after() < end {
            issuers::remove(storage, &issuer)?;
            removed += 1;
        }
    }
    Ok(removed)
}
