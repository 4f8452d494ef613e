//! Context of a fault, and the function that ends it.

use std::sync::Arc;
use std::time::Duration;

use crate::core::{Kind, Op, Process, Recorder, Rng, Value};
use crate::world::World;
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::Node;
use crate::world::preload::Preload;
use crate::world::protection;
use crate::world::replicate::until;

use super::network::Network;

/// A secondary waits 2 s until it has received a forwarded write that its primary has committed (`best_effort_wal_wait_duration`). After
/// that it acknowledges the write anyway, with its position.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(4);

/// In a plan, the site that is the primary when the fault begins.
pub const PRIMARY: &str = "primary";
/// In a plan, any other site.
pub const SECONDARY: &str = "secondary";

/// Context of all faults.
#[derive(Clone)]
pub struct Context {
    /// The clusters.
    pub world: Arc<World>,
    /// Network rules of overlapping faults.
    pub network: Arc<Network>,
    /// The history, for facts that checkers need.
    pub recorder: Arc<Recorder>,
}

/// Ends a fault. Returns a description for the history.
pub type Undo = Box<dyn FnOnce(&Context) -> Result<Value, String> + Send>;

/// A fault in force.
pub struct Installed {
    /// Description for the history.
    pub what: Value,
    /// Ends the fault.
    pub undo: Undo,
    /// Reports whether the fault can end early, because it has had its effect.
    pub is_spent: Option<Box<dyn Fn(&Context) -> bool + Send>>,
}

impl Installed {
    /// Creates a fault with the function that ends it.
    pub fn new(what: impl Into<Value>, undo: impl FnOnce(&Context) -> Result<Value, String> + Send + 'static) -> Self {
        Self { what: what.into(), undo: Box::new(undo), is_spent: None }
    }

    /// Ends the fault early as soon as `is_spent` returns true.
    #[must_use]
    pub fn until(self, is_spent: impl Fn(&Context) -> bool + Send + 'static) -> Self {
        Self { is_spent: Some(Box::new(is_spent)), ..self }
    }
}

/// Changes the preloaded library of `nodes`, until the fault ends with `undo`.
///
/// # Errors
/// If the run has no such library.
pub fn change_preload(nodes: &[&Node], change: impl Fn(&Preload), undo: fn(&Preload)) -> Result<Installed, String> {
    for node in nodes {
        change(node.preload().as_ref().ok_or("the nodes of this run have no preloaded library")?);
    }
    let names = Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
    let what = Value::list(names.iter().map(String::as_str));
    Ok(Installed::new(what.clone(), move |context| {
        names.iter().filter_map(|name| context.world.node(name)).for_each(|node| node.preload().iter().for_each(undo));
        Ok(what)
    }))
}

impl Context {
    /// Records a fact for the checker of a workload.
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn note(&self, workload: &str, f: &str, value: Value) {
        let op = Op::new(Kind::Info, Process::Nemesis, f, value).with("workload", workload);
        self.recorder.record(op).expect("the disk takes the history");
    }

    /// Nanoseconds since the start of the history.
    pub fn elapsed(&self) -> u64 {
        u64::try_from(self.recorder.start().elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Kills all nodes of `primary`, whose disks are to be replaced, and records which writes since `since` existed only there: those that
    /// `secondary` has not received.
    ///
    /// # Errors
    /// If the secondary does not report its position.
    pub fn destroy(&self, primary: &Cluster, secondary: &Cluster, since: u64) -> Result<(), String> {
        std::thread::scope(|scope| primary.nodes.iter().for_each(|node| drop(scope.spawn(|| node.kill()))));
        std::thread::sleep(ACKNOWLEDGED_WITHIN);
        let mut position = None;
        until("the secondary has applied what it received", LONG, || {
            let before = position;
            std::thread::sleep(Duration::from_millis(500));
            position = secondary.replication()["last_remote_wal"].as_i64();
            position.is_some() && position == before
        })?;
        let op = Op::new(Kind::Info, Process::Nemesis, "destroyed", Value::map([("after", position)]));
        self.recorder.record(op.with("workload", "ledger").with("since", since)).expect("the disk takes the history");
        Ok(())
    }

    /// Returns the name of the cluster that a plan means now: [`PRIMARY`] and [`SECONDARY`] are roles.
    ///
    /// # Errors
    /// If no cluster has that role.
    pub fn resolve(&self, cluster: &str, dice: u64) -> Result<String, String> {
        if ![PRIMARY, SECONDARY].contains(&cluster) {
            return Ok(cluster.to_owned());
        }
        let primary = protection::await_primary(&self.world)?;
        let sites = Vec::from_iter(self.world.serving().iter().filter(|site| (site.name == primary.name) == (cluster == PRIMARY)));
        Rng::new(dice).pick(&sites).map(|site| site.name.clone()).ok_or_else(|| format!("there is no {cluster}"))
    }

    /// Finds a cluster by name.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn cluster(&self, name: &str) -> Result<&Cluster, String> {
        self.world.cluster(name).ok_or_else(|| format!("there is no cluster {name}"))
    }

    /// Starts and unseals these nodes in parallel, if they are down. Does not wait for an active node.
    ///
    /// # Errors
    /// If a node does not start: a finding.
    pub fn revive(&self, names: &[String]) -> Result<Value, String> {
        std::thread::scope(|scope| {
            let revived: Vec<_> = names.iter().map(|name| scope.spawn(|| self.revive_one(name))).collect();
            revived.into_iter().try_for_each(|one| one.join().unwrap_or_else(|_| Err("a start panicked".to_owned())))
        })?;
        Ok(Value::list(names.iter().map(String::as_str)))
    }

    fn revive_one(&self, name: &str) -> Result<(), String> {
        let node = self.world.node(name).ok_or_else(|| format!("there is no node {name}"))?;
        let cluster = self.cluster(&node.cluster)?;
        node.start()?;
        node.unseal(|| cluster.all_keys(), Duration::from_secs(60))
    }
}
