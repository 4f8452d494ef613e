//! Selects the mounts that may have background work, so that idle mounts cost nothing.
//!
//! A mount is polled at its interval until it is suspended. It resumes at its alarm, or when one of its rows is written.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::broadcast::{self, error::TryRecvError};
use tokio::time::Instant;

use super::{MountTable, MountedEngine, Router};
use crate::base::keys;
use coffer_types::{MountId, Revision, Scope, Timestamp};

/// No engine has a shorter interval.
pub(super) const TICK: Duration = Duration::from_secs(5);
/// A schedule that misses more writes than this resumes all mounts.
const WRITES_MAX: usize = 1024;

/// Announces writes to mounts that have background work.
pub(super) struct MountWrites(broadcast::Sender<MountId>);

impl Default for MountWrites {
    fn default() -> Self {
        Self(broadcast::Sender::new(WRITES_MAX))
    }
}

impl MountWrites {
    pub fn announce(&self, mount: &MountId) {
        // A standby has no schedules.
        let _ = self.0.send(mount.clone());
    }
}

/// Returns the shortest time between two runs; `None` if the mount has no such work.
type IntervalFn = fn(&MountedEngine) -> Option<Duration>;

/// The schedule of one kind of background work.
pub struct MountSchedule {
    mounts: Arc<MountTable>,
    tick: Duration,
    interval_of: IntervalFn,
    writes: broadcast::Receiver<MountId>,
    /// Also replaced when a replication role changes.
    router: Weak<Router>,
    replication_config: [Option<Revision>; 2],
    timers: HashMap<MountId, Timer>,
    polled: BTreeSet<MountId>,
    alarms: BTreeSet<(Timestamp, MountId)>,
}

struct Timer {
    interval: Duration,
    not_before: Instant,
    alarm: Option<Timestamp>,
}

impl MountSchedule {
    pub(super) fn new(mounts: Arc<MountTable>, tick: Duration, interval_of: IntervalFn) -> Self {
        Self {
            writes: mounts.cache.writes.0.subscribe(),
            mounts,
            tick,
            interval_of,
            router: Weak::new(),
            replication_config: [None; 2],
            timers: HashMap::new(),
            polled: BTreeSet::new(),
            alarms: BTreeSet::new(),
        }
    }

    /// Creates a schedule with the intervals of the engines.
    pub fn periodic(mounts: Arc<MountTable>) -> Self {
        Self::new(mounts, TICK, |mounted| mounted.engine()?.0.interval)
    }

    /// Waits for one tick, and returns the mounts to run. Their runs must use read views from after this call.
    pub async fn next(&mut self) -> Vec<Arc<MountedEngine>> {
        tokio::time::sleep(self.tick).await;
        let Ok(router) = self.mounts.router() else { return Vec::new() };
        self.resume_changed(&router);
        let now = Instant::now();
        let mut due = Vec::new();
        for id in &self.polled {
            let Some(timer) = self.timers.get_mut(id).filter(|timer| timer.not_before <= now) else { continue };
            timer.not_before = now + timer.interval;
            due.extend(router.by_id(id.as_str()).filter(|mounted| self.mounts.has_namespace(mounted)).cloned());
        }
        due
    }

    /// Stops polling a mount whose run has found no work before `alarm`.
    pub fn suspend(&mut self, mount: &MountId, alarm: Option<Timestamp>) {
        let Some(timer) = self.timers.get_mut(mount) else { return };
        self.polled.remove(mount);
        if let Some(former) = std::mem::replace(&mut timer.alarm, alarm) {
            self.alarms.remove(&(former, mount.clone()));
        }
        self.alarms.extend(alarm.map(|time| (time, mount.clone())));
    }

    /// Postpones the next run of a mount by `pause`.
    pub fn postpone(&mut self, mount: &MountId, pause: Duration) {
        if let Some(timer) = self.timers.get_mut(mount) {
            timer.not_before = Instant::now() + pause;
        }
    }

    fn resume_changed(&mut self, router: &Arc<Router>) {
        let has_missed_writes = self.resume_written();
        let context = &self.mounts.context;
        let now = context.now();
        while self.alarms.first().is_some_and(|(time, _)| *time <= now) {
            self.polled.extend(self.alarms.pop_first().map(|(_, id)| id));
        }
        let revision = |scope| context.store.get(&keys::replication_config(scope)).ok()?.map(|row| row.revision);
        let replication_config = [Scope::Shared, Scope::Node].map(revision);
        if has_missed_writes || replication_config != self.replication_config || self.router.as_ptr() != Arc::as_ptr(router) {
            self.replication_config = replication_config;
            self.resume_all(router);
        }
    }

    /// Reports whether writes were missed.
    fn resume_written(&mut self) -> bool {
        let mut has_missed = false;
        loop {
            match self.writes.try_recv() {
                Ok(id) => self.polled.extend(self.timers.contains_key(&id).then_some(id)),
                Err(TryRecvError::Lagged(_)) => has_missed = true,
                Err(TryRecvError::Empty | TryRecvError::Closed) => return has_missed,
            }
        }
    }

    fn resume_all(&mut self, router: &Arc<Router>) {
        self.router = Arc::downgrade(router);
        self.timers.retain(|id, _| router.by_id(id.as_str()).is_some());
        for mounted in router.scheduled() {
            let Some(interval) = (self.interval_of)(mounted) else { continue };
            let timer = Timer { interval, not_before: Instant::now() + interval, alarm: None };
            self.timers.entry(mounted.mount.id.clone()).or_insert(timer);
        }
        self.polled = self.timers.keys().cloned().collect();
        self.alarms.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use serde_json::{Value, json};

    use super::*;
    use crate::testing::TestCore;
    use coffer_sdk::Operation::Update;
    use coffer_sdk::harness::Harness;
    use coffer_sdk::{AlarmClock, EngineKind, PeriodicContext};
    use coffer_state_machine::{ReplicationRole, SyncState};
    use coffer_types::{Generation, SetId, Ttl};

    static KINDS: LazyLock<Vec<&EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

    /// Returns a schedule whose mounts `a` and `b` are suspended.
    async fn suspended() -> (TestCore, MountSchedule) {
        let test = TestCore::new(&KINDS).await;
        for path in ["sys/mounts/a", "sys/mounts/b"] {
            test.call(Update, path, json!({"type": "transit"})).await.unwrap();
        }
        let mut schedule = MountSchedule::new(test.core.mounts.clone(), Duration::ZERO, |_| Some(Duration::ZERO));
        assert_eq!(schedule.next().await.len(), 2);
        assert_eq!(run(&mut schedule, None).await, "a/b/", "a mount is polled until it is suspended");
        assert_eq!(run(&mut schedule, None).await, "");
        (test, schedule)
    }

    /// Suspends the mounts of one tick, and returns their paths.
    async fn run(schedule: &mut MountSchedule, alarm: Option<Timestamp>) -> String {
        let mut paths = BTreeSet::new();
        for mounted in schedule.next().await {
            schedule.suspend(&mounted.mount.id, alarm);
            paths.insert(mounted.mount.path.clone());
        }
        paths.into_iter().collect()
    }

    #[tokio::test]
    async fn a_write_or_an_alarm_resumes_only_its_mount() {
        let (test, mut schedule) = suspended().await;
        test.call(Update, "a/keys/k", Value::Null).await.unwrap();
        assert_eq!(run(&mut schedule, Some(test.node.context.now().plus(Ttl(60)))).await, "a/");
        for (seconds, expected) in [(59, ""), (1, "a/"), (60, "")] {
            test.node.clock.advance(seconds);
            assert_eq!(run(&mut schedule, None).await, expected);
        }
    }

    #[tokio::test]
    async fn a_write_during_a_run_causes_another_one() {
        let (test, mut schedule) = suspended().await;
        test.call(Update, "a/keys/before", Value::Null).await.unwrap();
        let running = schedule.next().await;
        test.call(Update, "a/keys/during", Value::Null).await.unwrap();
        schedule.suspend(&running[0].mount.id, None);
        assert_eq!(run(&mut schedule, None).await, "a/");
    }

    #[tokio::test]
    async fn missed_writes_and_changes_of_replication_resume_all_mounts() {
        let (test, mut schedule) = suspended().await;
        (0..=WRITES_MAX).for_each(|_| test.core.mounts.cache.writes.announce(&MountId::new("other")));
        assert_eq!(run(&mut schedule, None).await, "a/b/");

        let mut txn = test.node.context.begin().unwrap();
        txn.put_json(keys::replication_config(Scope::Shared), &json!({}));
        test.node.context.commit(txn, test.node.context.now()).await.unwrap();
        assert_eq!(run(&mut schedule, None).await, "a/b/");

        test.take_role(ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(1), sync: SyncState::Streaming }).await;
        assert_eq!(run(&mut schedule, None).await, "a/b/");
    }

    fn alarm_of(kind: &EngineKind, harness: &Harness) -> Option<Timestamp> {
        let due = PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now), is_copy: false };
        let mut txn = harness.begin();
        let mut storage = txn.storage(&harness.mount.id, harness.mount.scope, kind.local);
        assert!(!harness.engine.engine().periodic(&due, &mut storage).unwrap());
        assert!(harness.engine.engine().next_external_task(&due, &mut storage).unwrap().is_none());
        due.clock.alarm()
    }

    #[tokio::test]
    async fn no_engine_is_polled_without_work() {
        for kind in KINDS.iter().filter(|kind| kind.interval.is_some()) {
            let mut harness = Harness::new(kind, &[]);
            harness.run_periodic(false).unwrap();
            assert_eq!(alarm_of(kind, &harness), None, "{}", kind.name);
        }
    }

    #[tokio::test]
    async fn engines_set_the_alarm_for_their_next_work() {
        for (name, requests) in [
            ("transit", vec![("keys/k", json!({"auto_rotate_period": "1h"}))]),
            ("approle", vec![("role/r", json!({"secret_id_ttl": "1h"})), ("role/r/secret-id", json!({}))]),
        ] {
            let kind = KINDS.iter().find(|kind| kind.name == name).unwrap();
            let mut harness = Harness::new(kind, &[]);
            for (path, data) in requests {
                harness.call(Update, path, data).await.unwrap();
            }
            assert_eq!(alarm_of(kind, &harness).map(Timestamp::secs), Some(harness.now.secs() + 3600), "{name}");
        }
    }
}
