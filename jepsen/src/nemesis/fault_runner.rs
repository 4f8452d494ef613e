//! Runs a plan: injects each fault at its time, ends it, and records both. One thread per sequence of faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

use crate::core::{Kind, Op, Process, Value};

use super::context::{Context, Installed};
use super::failover;
use super::fault::Fault;
use super::plan::{Plan, ScheduledFault};

/// Interval at which a fault is checked for an early end.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Injects the faults of a plan.
pub struct FaultRunner {
    /// Context of the faults.
    pub context: Context,
    /// Shared while a fault begins or ends. Exclusive during a takeover, which must have the faults that the sites have reported.
    changes: RwLock<()>,
}

impl FaultRunner {
    /// Creates a runner without faults in force.
    pub fn new(context: Context) -> Self {
        Self { context, changes: RwLock::default() }
    }

    /// Injects all faults at their times after `begin`. Returns when the last one has ended.
    pub fn act(&self, plan: &Plan, begin: Instant) {
        let first_is_through = &AtomicBool::new(false);
        let has_lost_primary = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            for (hand, acts) in plan.hands.iter().enumerate() {
                scope.spawn(move || {
                    for act in acts {
                        if act.is_spare && first_is_through.load(Ordering::Relaxed) {
                            break;
                        }
                        sleep_until(begin + Duration::from_millis(act.at_ms));
                        // The history has the reason, and the verdict on the faults judges it.
                        if self.inject(act).is_ok() && act.fault == Fault::LosePrimary {
                            has_lost_primary.store(true, Ordering::Relaxed);
                        }
                    }
                    if hand == 0 {
                        first_is_through.store(true, Ordering::Relaxed);
                    }
                });
            }
        });
        // The other faults may have kept the set from being ready.
        let loss = plan.hands.iter().flatten().find(|act| act.fault == Fault::LosePrimary);
        if let Some(loss) = loss.filter(|_| !has_lost_primary.load(Ordering::Relaxed)) {
            let _ = self.inject(loss);
        }
    }

    /// Injects a fault now. Returns when it has ended.
    ///
    /// # Errors
    /// If it was skipped, or could not be ended.
    pub fn inject(&self, act: &ScheduledFault) -> Result<(), String> {
        let (cluster, installed) = if act.fault == Fault::LosePrimary {
            self.lose_primary(act)?
        } else {
            let _changing = self.changes.read().unwrap_or_else(PoisonError::into_inner);
            self.start(act)?
        };
        let end = Instant::now() + Duration::from_millis(act.for_ms);
        while Instant::now() < end && !installed.is_spent.as_ref().is_some_and(|is_spent| is_spent(&self.context)) {
            sleep_until(end.min(Instant::now() + LOOK_EVERY));
        }
        let _changing = self.changes.read().unwrap_or_else(PoisonError::into_inner);
        let (stop, value) = (format!("stop-{}", act.fault.kind()), act.fault.value(&cluster));
        self.record(&stop, value.clone(), None);
        let undone = (installed.undo)(&self.context);
        self.record(&stop, value, Some(undone.clone()));
        undone.map(drop)
    }

    /// Returns the fault with the name of its cluster.
    fn start(&self, act: &ScheduledFault) -> Result<(String, Installed), String> {
        let cluster = self.context.resolve(&act.cluster, act.dice);
        let (start, value) = (format!("start-{}", act.fault.kind()), act.fault.value(cluster.as_ref().unwrap_or(&act.cluster)));
        self.record(&start, value.clone(), None);
        let started = cluster.and_then(|cluster| Ok((cluster.clone(), act.fault.install(&self.context, &cluster, act.dice)?)));
        self.record(&start, value, Some(started.as_ref().map(|(_, installed)| installed.what.clone()).map_err(String::clone)));
        started
    }

    fn lose_primary(&self, act: &ScheduledFault) -> Result<(String, Installed), String> {
        let _frozen = self.changes.write().unwrap_or_else(PoisonError::into_inner);
        let claim = failover::await_claim(&self.context).ok_or("no site reports ready")?;
        let (cluster, installed) = self.start(act)?;
        failover::measure_takeover(&self.context, &claim, self.context.cluster(&cluster)?, Instant::now());
        Ok((cluster, installed))
    }

    /// Ends all faults: network rules, pauses, clocks, disks and stopped processes.
    ///
    /// # Errors
    /// If a cluster does not recover: a finding.
    pub fn heal(&self, limit: Duration) -> Result<(), String> {
        self.record("heal", Value::Nil, None);
        self.context.network.clear();
        for node in self.context.world.nodes() {
            crate::world::disk::empty(&node.data);
            if let Some(disk) = &node.disk {
                disk.set(crate::world::faultfs::Faults::default());
            }
            if let Some(preload) = &*node.preload() {
                preload.shift_wall_clock(0);
                preload.delay_syncs(Duration::ZERO);
            }
        }
        let healed = self.context.world.clusters.iter().try_for_each(|cluster| cluster.heal(limit));
        self.record("heal", Value::Nil, Some(healed.clone().map(|()| Value::Nil)));
        healed
    }

    /// Records a line of the nemesis: before a change, or with its result.
    pub fn record(&self, f: &str, value: Value, result: Option<Result<Value, String>>) {
        let op = Op::new(Kind::Info, Process::Nemesis, f, value);
        let op = match result {
            None => op,
            Some(Ok(what)) => op.with("outcome", Value::keyword("installed")).with("what", what),
            Some(Err(why)) => op.with("outcome", Value::keyword("skipped")).because(why),
        };
        self.context.recorder.record(op).expect("the disk takes the history");
    }
}

fn sleep_until(moment: Instant) {
    std::thread::sleep(moment.saturating_duration_since(Instant::now()));
}
