//! `site configure`: gives all nodes another text of `-include`, one at a time. A change of the seal is carried out.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::programs::Machines;
use super::{DRY_RUN, EXEC};
use crate::command::{Command, OutputKind};
use crate::commands::operator::restart::{Method, Options, TIMEOUT, Target, restart_with};
use crate::commands::setup::steps::IncludeChange;
use crate::failure::{Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::set_folder::SetFolder;
use coffer_authority::{NodeAddress, check_site_id};
use coffer_types::hcl;

pub const COMMAND: Command = Command {
    name: "site configure",
    summary: "Replace the text that nodes add to their configuration through ssh, restart them, and carry out a change of the seal",
    arguments: "FILE",
    examples: &["site configure seal.hcl", "site configure -site=eu eu.hcl"],
    flags: &[EXEC, TIMEOUT, DRY_RUN],
    prints: OutputKind::Format,
    run,
};

struct Reconfiguration {
    machines: Machines,
    /// The site of each listed URL, and its change. Names from a server never reach a shell.
    nodes: BTreeMap<String, (String, IncludeChange)>,
}

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let text = input::read_file(run.arg(0)).map_err(Failure::local)?;
    hcl::read(&text).map_err(|error| Failure::local(format!("{}: {error}", run.arg(0))))?;
    let (folder, mut nodes) = (SetFolder::locate()?, BTreeMap::new());
    for node in folder.nodes_of(run.text("site"))? {
        check_site_id(&node.site).map_err(|error| Failure::local(format!("the site of {} in the list of nodes: {error}", node.url)))?;
        let change = IncludeChange { former: folder.site_config(&node.site)?.unwrap_or_default(), new: text.clone() };
        nodes.insert(node.url, (node.site, change));
    }
    let change = Reconfiguration { machines: Machines::from_flag(run)?, nodes };
    // The journal of an interrupted run doesn't tell which text its nodes have got.
    let ending = restart_with(run, Some(&change), &Options { migrates: true, starts_again: true })?;
    if !run.is("dry-run") {
        change.nodes.values().try_for_each(|(site, _)| folder.store_site_config(site, &text))?;
    }
    Ok(ending)
}

impl Reconfiguration {
    fn step(&self, target: &Target, flag: String) -> Result<(), Failure> {
        let (site, change) = self.nodes.get(&target.url).ok_or_else(|| Failure::local(format!("{target} is not in the list of nodes")))?;
        let address = NodeAddress::parse(&target.url).map_err(Failure::local)?;
        self.machines.step(site, &address, "configure", &[flag], &json!(change).to_string()).map(drop)
    }
}

impl Method for Reconfiguration {
    fn check(&self, target: &Target) -> Result<(), Failure> {
        self.step(target, "-dry-run".to_owned()).map_err(|failure| failure.with_advice("Nothing was changed."))
    }

    fn run(&self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        self.step(target, format!("-timeout={}s", timeout.as_secs()))
            .map_err(|failure| failure.with_advice("No other node was changed after it. Correct the cause, and run this command again."))
    }
}
