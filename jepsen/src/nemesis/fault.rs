//! All faults with their arguments, as a plan contains them.

use serde::{Deserialize, Serialize};

use crate::core::Value;
use crate::world::node::Node;

use super::context::{Context, Installed};
use super::packet::LinkImpairment;
use super::partition::Shape;
use super::site::{self, SiteFault};
use super::storage::DiskFault;
use super::target::Target;
use super::{clock, disk, dr, failpoint, member, packet, partition, power, recover, replace, reseed, rewind, role, storage};

/// A fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// Connections between nodes are cut.
    Partition(Shape),
    /// Processes are killed.
    Kill(Target),
    /// Processes are paused.
    Pause(Target),
    /// Processes are paused together with their monotonic clocks, as virtual machines are.
    Freeze(Target),
    /// Connections are impaired.
    Packet(Target, LinkImpairment),
    /// Clocks are changed by a number of seconds.
    Clock(Target, i64),
    /// The active node transfers leadership.
    StepDown,
    /// A node is removed, and joins again.
    Member(Target),
    /// Primary and secondary exchange their roles.
    Role,
    /// The secondary is promoted while the clusters can't reach each other.
    Forced,
    /// The primary's site is lost, replaced by its DR secondary, and returns.
    Dr,
    /// The disks of the primary's site are rolled back to an older snapshot.
    Rewind,
    /// The primary loses its majority, and continues with a node that was behind.
    Recover,
    /// The secondary replaces a primary that has more writes, and that returns.
    Replace,
    /// The secondary is revoked, and activated again.
    Revoke,
    /// The secondary is wiped and filled again, and a node is killed during that.
    Reseed,
    /// Disks are full.
    Disk(Target),
    /// Power loss: processes are killed, and data that was not synced is lost.
    Power(Target),
    /// Disks fail, or are slow.
    BadDisk(Target, DiskFault),
    /// Machines drop all packets, and their processes are killed.
    PowerOff(Target),
    /// Machines drop all packets, and their processes are paused.
    Hang(Target),
    /// A site is half broken, or cut off.
    Site(SiteFault),
    /// An operator makes the site the primary.
    Switchover,
    /// The primary's site loses power while a site reports `ready`.
    LosePrimary,
    /// A process is killed at the n-th hit of a failpoint.
    Failpoint(String, Target, u32),
}

impl Fault {
    /// Name of the fault on the command line and in histories.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Partition(_) => "partition",
            Self::Kill(_) => "kill",
            Self::Pause(_) => "pause",
            Self::Freeze(_) => "freeze",
            Self::Packet(..) => "packet",
            Self::Clock(..) => "clock",
            Self::StepDown => "step-down",
            Self::Member(_) => "member",
            Self::Role => "role",
            Self::Forced => "forced",
            Self::Dr => "dr",
            Self::Rewind => "rewind",
            Self::Recover => "recover",
            Self::Replace => "replace",
            Self::Revoke => "revoke",
            Self::Reseed => "reseed",
            Self::Disk(_) => "disk",
            Self::Power(_) => "power",
            Self::BadDisk(..) => "bad-disk",
            Self::PowerOff(_) | Self::Hang(_) => "power-off",
            Self::Site(fault) => fault.name(),
            Self::Switchover => "switchover",
            Self::LosePrimary => "lose-primary",
            Self::Failpoint(..) => "failpoint",
        }
    }

    /// Reports whether the fault concerns the replication between clusters.
    pub fn is_across(&self) -> bool {
        use Fault::{Dr, Forced, Recover, Replace, Reseed, Revoke, Rewind, Role};
        matches!(self, Role | Forced | Dr | Rewind | Recover | Replace | Revoke | Reseed)
    }

    /// Reports whether the nodes need the preloaded library.
    pub fn needs_preload(&self) -> bool {
        matches!(self, Self::Freeze(_) | Self::Clock(..) | Self::Site(SiteFault::SlowDisk))
    }

    /// Name with arguments. Coverage is measured by mode.
    pub fn mode(&self) -> String {
        let word = |json: serde_json::Value| match json {
            serde_json::Value::Array(words) => {
                words.iter().map(|word| word.as_str().map_or_else(|| word.to_string(), str::to_owned)).collect::<Vec<_>>().join("-")
            }
            serde_json::Value::String(word) => word,
            other => other.to_string(),
        };
        if let Self::Site(fault) = self {
            return fault.name().to_owned();
        }
        if let Self::Failpoint(name, target, hit) = self {
            return format!("failpoint-{name}-{target:?}-{hit}").to_lowercase();
        }
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(fields)) => {
                fields.into_iter().map(|(kind, arguments)| format!("{kind}-{}", word(arguments))).collect()
            }
            _ => self.kind().to_owned(),
        }
    }

    /// Injects the fault.
    ///
    /// # Errors
    /// If that is not possible.
    pub fn install(&self, context: &Context, cluster: &str, dice: u64) -> Result<Installed, String> {
        match self {
            Self::Partition(shape) => partition::install(context, cluster, *shape, dice),
            Self::Kill(target) => power::kill(context, cluster, *target, dice),
            Self::Pause(target) => power::pause(context, cluster, *target, dice, Node::pause),
            Self::Freeze(target) => power::pause(context, cluster, *target, dice, Node::freeze),
            Self::Packet(target, impairment) => packet::install(context, cluster, *target, *impairment, dice),
            Self::Clock(target, seconds) => clock::jump(context, cluster, *target, *seconds, dice),
            Self::StepDown => member::step_down(context, cluster),
            Self::Member(target) => member::remove(context, cluster, *target, dice),
            Self::Role => role::swap(context),
            Self::Forced => role::force(context),
            Self::Dr => dr::lose(context, dice),
            Self::Rewind => rewind::roll_back(context),
            Self::Recover => recover::fall_behind(context, dice),
            Self::Replace => replace::replace(context, dice),
            Self::Revoke => reseed::revoke(context),
            Self::Reseed => reseed::reseed(context, dice),
            Self::Disk(target) => disk::fill(context, cluster, *target, dice),
            Self::Power(target) => storage::cut_power(context, cluster, *target, dice),
            Self::BadDisk(target, disk_fault) => storage::install_disk_fault(context, cluster, *target, *disk_fault, dice),
            Self::PowerOff(target) => site::silence(context, cluster, *target, dice, Node::kill),
            Self::Hang(target) => site::silence(context, cluster, *target, dice, Node::pause),
            Self::Site(fault) => fault.install(context, cluster, dice),
            Self::Switchover => site::switch_over(context, cluster),
            Self::LosePrimary => site::silence(context, cluster, Target::All, dice, Node::kill),
            Self::Failpoint(name, target, hit) => failpoint::arm(context, cluster, name, *target, *hit, dice),
        }
    }

    /// Value in the history: the mode and the cluster.
    pub fn value(&self, cluster: &str) -> Value {
        Value::pair(Value::keyword(self.mode()), cluster)
    }
}
