//! `operator restart -all`: restarts all nodes of a set, one at a time, with the operator's own command.

mod exec;
mod journal;
mod view;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use coffer_health::{Clearance, Finding, Kind};
use coffer_types::Secret;
use serde_json::json;

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::commands::health::describe;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::prompt;
use crate::survey::{NODE_FLAG, NodeClient, NodeStatus, confirmed_nodes, probe_all};
use exec::RestartCommand;
use journal::Journal;
pub use view::Target;
use view::View;

pub const COMMANDS: &[Command] = &[Command {
    name: "operator restart",
    summary: "Restart or upgrade all nodes of all sites, one at a time",
    arguments: "",
    examples: &[
        "operator restart -all -dry-run",
        "operator restart -all -exec='ssh {host} sudo systemctl restart coffer'",
        "operator restart -all -exec='kubectl --context={site} delete pod {node}'",
    ],
    flags: &[
        Flag::switch("all", "Restart all nodes. Required."),
        Flag::text("exec", "Shell command that restarts one node. {host}, {address}, {node} and {site} become its arguments."),
        NODE_FLAG,
        TIMEOUT,
        Flag::switch("migrate", "Carry out the change of the seal that the configurations of the nodes have."),
        Flag::switch("again", "Also restart the nodes that an interrupted run has restarted in the last hour."),
        Flag::switch("dry-run", "Run all checks, print the order, and restart nothing."),
    ],
    prints: OutputKind::Format,
    run: restart,
}];

pub const TIMEOUT: Flag = Flag::time("timeout", "Time for each node to return and catch up. Default: 5m.");
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Findings that are no longer tolerated once they have ended. Others may only be absent because their node has restarted.
const OF_LINKS: [Kind; 4] = [Kind::NoSecondaryInSync, Kind::SecondaryDisconnected, Kind::ReplicationLag, Kind::FailoverNotReady];

/// Findings about lasting settings, which no restart causes. They don't stop an upgrade that reveals them.
const OF_SETTINGS: [Kind; 6] =
    [Kind::UnknownSetting, Kind::NoRecoveryKeys, Kind::AuditIncomplete, Kind::ProtectionLowered, Kind::BackupFailing, Kind::BackupNotReady];

/// The name, the site and the node of a finding.
type FindingId = (String, Option<String>, Option<String>);

fn id_of(finding: &Finding) -> FindingId {
    (finding.name.clone(), finding.site.clone(), finding.node.clone())
}

/// A way to restart one node.
pub trait Method {
    /// Checks that `target` can be restarted this way, and changes nothing.
    fn check(&self, target: &Target) -> Result<(), Failure>;
    /// Restarts `target`.
    fn run(&self, target: &Target, timeout: Duration) -> Result<(), Failure>;
}

/// What a run does besides restarting.
pub struct Options {
    /// Whether nodes that wait for a migration of their seal get the keys for it.
    pub migrates: bool,
    /// Whether the nodes that an interrupted run has restarted are restarted again.
    pub starts_again: bool,
}

struct Restart<'a> {
    run: &'a Invocation,
    client: Client,
    nodes: Vec<NodeClient>,
    keys: RefCell<Vec<Secret<String>>>,
    migrates: bool,
    /// The confirmed URLs of other sites than that of `-site`.
    excluded: BTreeSet<String>,
    timeout: Duration,
    /// The findings from before the first restart.
    tolerated: RefCell<BTreeSet<FindingId>>,
    has_upgraded: Cell<bool>,
}

fn restart(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if !run.is("all") {
        return Err(Failure::local("-all is required"));
    }
    let is_dry_run = run.is("dry-run");
    let command = run.text("exec").filter(|text| !text.trim().is_empty()).map(RestartCommand::parse).transpose()?;
    if command.is_none() && !is_dry_run {
        return Err(Failure::local("-exec is required, such as -exec='ssh {host} sudo systemctl restart coffer'"));
    }
    let options = Options { migrates: run.is("migrate"), starts_again: run.is("again") };
    restart_with(run, command.as_ref().map(|command| command as &dyn Method), &options)
}

/// Restarts the nodes of the set, or those of `-site`. Only a dry run needs no `command`.
pub fn restart_with(run: &mut Invocation, command: Option<&dyn Method>, options: &Options) -> Outcome {
    let (client, is_dry_run) = (run.client()?, run.is("dry-run"));
    let nodes = confirmed_nodes(run, &client, None)?;
    let selected = confirmed_nodes(run, &client, run.text("site"))?;
    let excluded =
        nodes.iter().map(NodeClient::url).filter(|url| selected.iter().all(|node| node.url() != *url)).map(str::to_owned).collect();
    let timeout = run.parsed.time("timeout").map_or(TIMEOUT_DEFAULT, coffer_types::Ttl::duration);
    let (keys, tolerated, has_upgraded) = Default::default();
    let restart = Restart { run, client, nodes, keys, migrates: options.migrates, excluded, timeout, tolerated, has_upgraded };
    let mut journal = Journal::open(&selected, options.starts_again)?;
    let view = restart.prepare(is_dry_run)?;
    let pending = restart.pending(&view, &journal);
    for target in &pending {
        view.clearance(target).map_err(|refusal| Failure::remote(format!("Nothing was restarted. Without {target}, {refusal}.")))?;
        command.iter().try_for_each(|command| command.check(target))?;
    }
    if !journal.done().is_empty() {
        run.warn(&format!("Continuing an interrupted run, which has restarted {} nodes. -again repeats them.", journal.done().len()));
    }
    let targets = match command {
        Some(command) if !is_dry_run => restart.restart_all(view, command, &mut journal)?,
        _ => pending,
    };
    if run.is_structured() {
        let nodes: Vec<_> = targets.iter().map(|it| json!({ "site": it.site, "node": it.node, "address": it.url })).collect();
        run.print_structured(&json!({ "dry_run": is_dry_run, "nodes": nodes }));
    } else if is_dry_run {
        run.print("The set survives each restart. The order would be:");
        targets.iter().for_each(|target| run.print(&format!("  {target}")));
    } else {
        run.print(&format!("Success! Restarted {} nodes.", targets.len()));
    }
    if restart.has_upgraded.get() {
        run.warn(&format!("Once you no longer need to go back, finish the upgrade: {} operator finish-upgrade", run.program));
    }
    Ok(Ending::Complete)
}

impl Restart<'_> {
    /// Reads the keys, and unseals the node that an interrupted run has left sealed.
    fn prepare(&self, is_dry_run: bool) -> Result<View, Failure> {
        let mut statuses = Vec::new();
        for (node, status) in self.nodes.iter().zip(probe_all(&self.nodes)) {
            let advice = "Start it, or remove it from its cluster and from the list";
            statuses.push(
                status.map_err(|error| {
                    Failure::remote(format!("Nothing was restarted. {} does not respond: {error}\n{advice}.", node.url()))
                })?,
            );
        }
        if !is_dry_run {
            self.read_keys(statuses.iter().filter_map(NodeStatus::threshold).max().unwrap_or(0))?;
        }
        let sealed: Vec<&NodeClient> =
            self.nodes.iter().zip(&statuses).filter(|(_, status)| status.is_sealed()).map(|(node, _)| node).collect();
        let view = match sealed.first() {
            None => self.view()?,
            Some(node) if is_dry_run => return Err(Failure::remote(format!("{} is sealed: coffer operator unseal -all", node.url()))),
            Some(_) => {
                sealed.iter().try_for_each(|node| self.unseal(node))?;
                self.wait("the unsealed nodes have caught up", || {
                    self.view().map_err(|failure| failure.text).and_then(View::if_all_healthy)
                })?
            }
        };
        if let Some(finding) = view.problems.iter().find(|finding| finding.name == Kind::ReloadFailed.name()) {
            return Err(Failure::remote(format!("Nothing was restarted.\n{}", describe(finding))));
        }
        view.problems.iter().for_each(|finding| self.run.warn(&describe(finding)));
        self.tolerated.replace(view.problems.iter().map(id_of).collect());
        Ok(view)
    }

    fn read_keys(&self, count: u8) -> Result<(), Failure> {
        if self.keys.borrow().len() < usize::from(count) {
            self.keys.replace(prompt::unseal_keys(count, self.run.may_ask())?);
        }
        Ok(())
    }

    fn pending(&self, view: &View, journal: &Journal) -> Vec<Target> {
        view.pending(&(journal.done() | &self.excluded))
    }

    /// Returns the restarted nodes.
    fn restart_all(&self, mut view: View, command: &dyn Method, journal: &mut Journal) -> Result<Vec<Target>, Failure> {
        let mut restarted = Vec::new();
        let mut former_primary = None;
        while let Some(target) = self.pending(&view, journal).into_iter().next() {
            let refused = |refusal| Failure::remote(format!("Stopped. Without {target}, {refusal}."));
            match view.clearance(&target).map_err(refused)? {
                Clearance::Stop => {}
                Clearance::StepDown => self.step_down(&target)?,
                Clearance::SwitchOver(successor) => {
                    self.switch_over(&successor)?;
                    former_primary = Some(target.site.clone());
                }
            }
            self.run.warn(&format!("[{}/{}] Restarting {target}", journal.done().len() + 1, self.nodes.len() - self.excluded.len()));
            self.restart_node(&target, command)?;
            journal.record(&target.url)?;
            view = self.settle(Some(&target))?;
            restarted.push(target);
        }
        if let Some(site) = former_primary {
            self.switch_over(&site)?;
        }
        self.wait("no node waits for a migration of its seal", || {
            let statuses =
                self.nodes.iter().zip(probe_all(&self.nodes)).filter(|(node, _)| self.migrates && !self.excluded.contains(node.url()));
            let mut waiting = statuses.filter(|(_, status)| !status.as_ref().is_ok_and(|status| !status.awaits_migration()));
            waiting.next().map_or(Ok(()), |(node, _)| Err(format!("{} does", node.url())))
        })?;
        journal.remove()?;
        Ok(restarted)
    }

    /// A node also transfers its leadership when it is stopped, so a token of another site is no obstacle.
    fn step_down(&self, target: &Target) -> Result<(), Failure> {
        let node = self.node(target)?;
        if node.step_down(self.client.token()) {
            let is_standby =
                || node.probe().and_then(|status| if status.is_active() { Err("it is still active".to_owned()) } else { Ok(()) });
            self.wait(&format!("{target} has stepped down"), is_standby)?;
            self.settle(None)?;
        }
        Ok(())
    }

    fn switch_over(&self, site: &str) -> Result<(), Failure> {
        self.run.warn(&format!("Switching over to {site}"));
        let call = ApiCall::put("sys/replication/performance/switchover", json!({ "to": site })).unwrapped();
        self.client.clone().without_retries().send(&call).map_err(|error| error.during("Error switching over"))?;
        self.settle(None).map(drop)
    }

    fn restart_node(&self, target: &Target, command: &dyn Method) -> Result<(), Failure> {
        let node = self.node(target)?;
        let before = node.instance().map_err(|error| Failure::remote(format!("Stopped. {target} does not respond: {error}")))?;
        command.run(target, self.timeout)?;
        let is_new = || if node.instance()? == before { Err("the same process still runs: check -exec".to_owned()) } else { Ok(()) };
        self.wait(&format!("{target} has restarted"), is_new)?;
        self.unseal(node)
    }

    fn unseal(&self, node: &NodeClient) -> Result<(), Failure> {
        let advice = "The node is sealed now, and no other was restarted after it.";
        match node.probe().ok().filter(NodeStatus::is_sealed) {
            Some(status) if status.awaits_migration() => {
                if !self.migrates {
                    let next = "If all nodes of its site have the new seal in their configuration, run this command with -migrate.";
                    return Err(Failure::remote(format!("Stopped. {} waits for a migration of its seal. {advice} {next}", node.url())));
                }
                let migrated = self.read_keys(status.key_count()).and_then(|()| node.migrate(&self.keys.borrow()));
                migrated.map_err(|failure| failure.with_advice(&format!("{advice} Run this command again, with the current keys.")))?;
            }
            Some(status) if status.threshold().is_some() => {
                let unsealed = self.read_keys(status.key_count()).and_then(|()| node.unseal(&self.keys.borrow()));
                unsealed.map_err(|failure| failure.with_advice(&format!("{advice} Run `operator unseal -all` with the current keys.")))?;
            }
            _ => {}
        }
        let is_unsealed = || node.probe().and_then(|status| if status.is_sealed() { Err("it is sealed".to_owned()) } else { Ok(()) });
        self.wait(&format!("{} is unsealed", node.url()), is_unsealed)
    }

    /// Waits until `restarted` has caught up, and the set has no new finding.
    fn settle(&self, restarted: Option<&Target>) -> Result<View, Failure> {
        self.wait("the set is as healthy as before", || {
            let view = self.view().map_err(|failure| failure.text)?;
            let present: BTreeSet<FindingId> = view.problems.iter().map(id_of).collect();
            let mut tolerated = self.tolerated.borrow_mut();
            tolerated.retain(|id| present.contains(id) || !OF_LINKS.iter().any(|kind| kind.name() == id.0));
            self.has_upgraded.update(|before| before || restarted.is_some_and(|target| view.is_upgraded(target)));
            if self.has_upgraded.get() {
                tolerated.extend(present.iter().filter(|id| OF_SETTINGS.iter().any(|kind| kind.name() == id.0)).cloned());
            }
            let new: Vec<String> = view.problems.iter().filter(|finding| !tolerated.contains(&id_of(finding))).map(describe).collect();
            match restarted {
                _ if !new.is_empty() => Err(new.join("\n")),
                Some(target) if !view.node(target).is_some_and(|(_, node)| node.is_healthy()) => Err(format!("{target} has not caught up")),
                _ => Ok(view),
            }
        })
    }

    fn view(&self) -> Result<View, Failure> {
        View::read(&self.client, &self.nodes)
    }

    fn node(&self, target: &Target) -> Result<&NodeClient, Failure> {
        self.nodes
            .iter()
            .find(|node| node.url() == target.url)
            .ok_or_else(|| Failure::local(format!("{target} is not in the list of nodes")))
    }

    fn wait<T>(&self, condition: &str, mut check: impl FnMut() -> Result<T, String>) -> Result<T, Failure> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match check() {
                Ok(value) => return Ok(value),
                Err(reason) if Instant::now() >= deadline => {
                    let advice = "Repair that, and run the command again: it continues with the next node";
                    return Err(Failure::remote(format!("Stopped while waiting until {condition}:\n{reason}\n{advice}.")));
                }
                Err(_) => sleep(POLL_INTERVAL),
            }
        }
    }
}
