//! `operator restart -all`: restarts all nodes of a set, one at a time, with the operator's own command.

mod exec;
mod journal;
mod view;

use std::cell::RefCell;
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
use view::{Target, View};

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
        Flag::time("timeout", "Time for each node to return and catch up. Default: 5m."),
        Flag::switch("again", "Also restart the nodes that an interrupted run has restarted in the last hour."),
        Flag::switch("dry-run", "Run all checks, print the order, and restart nothing."),
    ],
    prints: OutputKind::Format,
    run: restart,
}];

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Findings that are no longer tolerated once they have ended. Others may only be absent because their node has restarted.
const OF_LINKS: [Kind; 4] = [Kind::NoSecondaryInSync, Kind::SecondaryDisconnected, Kind::ReplicationLag, Kind::FailoverNotReady];

/// The name, the site and the node of a finding.
type FindingId = (String, Option<String>, Option<String>);

fn id_of(finding: &Finding) -> FindingId {
    (finding.name.clone(), finding.site.clone(), finding.node.clone())
}

struct Restart<'a> {
    run: &'a Invocation,
    client: Client,
    nodes: Vec<NodeClient>,
    keys: Vec<Secret<String>>,
    timeout: Duration,
    /// The findings from before the first restart.
    tolerated: RefCell<BTreeSet<FindingId>>,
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
    let client = run.client()?;
    let nodes = confirmed_nodes(run, &client)?;
    let timeout = run.parsed.time("timeout").map_or(TIMEOUT_DEFAULT, coffer_types::Ttl::duration);
    let mut restart = Restart { run, client, nodes, keys: Vec::new(), timeout, tolerated: RefCell::default() };
    let mut journal = Journal::open(&restart.nodes, run.is("again"))?;
    let view = restart.prepare(is_dry_run)?;
    let pending = view.pending(journal.done());
    for target in &pending {
        view.clearance(target).map_err(|refusal| Failure::remote(format!("Nothing was restarted. Without {target}, {refusal}.")))?;
        command.iter().try_for_each(|command| command.check(target))?;
    }
    if !journal.done().is_empty() {
        run.warn(&format!("Continuing an interrupted run, which has restarted {} nodes. -again repeats them.", journal.done().len()));
    }
    let (targets, has_upgraded) = match command {
        Some(command) if !is_dry_run => restart.restart_all(view, &command, &mut journal)?,
        _ => (pending, false),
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
    if has_upgraded {
        run.warn(&format!("Once you no longer need to go back, finish the upgrade: {} operator finish-upgrade", run.program));
    }
    Ok(Ending::Complete)
}

impl Restart<'_> {
    /// Reads the keys, and unseals the node that an interrupted run has left sealed.
    fn prepare(&mut self, is_dry_run: bool) -> Result<View, Failure> {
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
            self.keys = prompt::unseal_keys(statuses.iter().filter_map(NodeStatus::threshold).max().unwrap_or(0), self.run.may_ask())?;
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
        view.problems.iter().for_each(|finding| self.run.warn(&describe(finding)));
        self.tolerated = RefCell::new(view.problems.iter().map(id_of).collect());
        Ok(view)
    }

    /// Returns the restarted nodes, and whether any was upgraded.
    fn restart_all(&self, mut view: View, command: &RestartCommand, journal: &mut Journal) -> Result<(Vec<Target>, bool), Failure> {
        let mut restarted = Vec::new();
        let mut former_primary = None;
        while let Some(target) = view.pending(journal.done()).into_iter().next() {
            let refused = |refusal| Failure::remote(format!("Stopped. Without {target}, {refusal}."));
            match view.clearance(&target).map_err(refused)? {
                Clearance::Stop => {}
                Clearance::StepDown => self.step_down(&target)?,
                Clearance::SwitchOver(successor) => {
                    self.switch_over(&successor)?;
                    former_primary = Some(target.site.clone());
                }
            }
            self.run.warn(&format!("[{}/{}] Restarting {target}", journal.done().len() + 1, self.nodes.len()));
            self.restart_node(&target, command)?;
            journal.record(&target.url)?;
            view = self.settle(Some(&target))?;
            restarted.push(target);
        }
        if let Some(site) = former_primary {
            self.switch_over(&site)?;
        }
        journal.remove()?;
        let has_upgraded = restarted.iter().any(|target| view.is_upgraded(target));
        Ok((restarted, has_upgraded))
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

    fn restart_node(&self, target: &Target, command: &RestartCommand) -> Result<(), Failure> {
        let node = self.node(target)?;
        let before = node.instance().map_err(|error| Failure::remote(format!("Stopped. {target} does not respond: {error}")))?;
        command.run(target, self.timeout)?;
        let is_new = || if node.instance()? == before { Err("the same process still runs: check -exec".to_owned()) } else { Ok(()) };
        self.wait(&format!("{target} has restarted"), is_new)?;
        self.unseal(node)
    }

    fn unseal(&self, node: &NodeClient) -> Result<(), Failure> {
        if node.probe().is_ok_and(|status| status.is_sealed() && status.threshold().is_some()) {
            let advice = "The node is sealed now, and no other was restarted after it. Run `operator unseal -all` with the current keys.";
            node.unseal(&self.keys).map_err(|failure| failure.with_advice(advice))?;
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
