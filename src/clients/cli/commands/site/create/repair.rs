//! `site root-token`, `site resume` and `site renew -all`: repairs through the machines, for an operator who can't use the API.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::programs::Set;
use super::{Creation, DRY_RUN, EXEC, FORMAT, KEYS, show_result};
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::commands::setup::server::probe;
use crate::commands::site::REPLICATION_STATUS;
use crate::commands::site::renew::issue;
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::{self, SetFolder};
use crate::{input, prompt};
use coffer_authority::{NodeAddress, NodeCertificate};
use coffer_types::{Clock, Secret, SystemClock};

/// Longer than an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub const ROOT_TOKEN: Command = Command {
    name: "site root-token",
    summary: "Generate a root token for a site through ssh, with the keys and without a token",
    arguments: "SITE",
    examples: &["site root-token eu"],
    flags: &[KEYS, EXEC, DRY_RUN, FORMAT],
    prints: OutputKind::Log,
    run: root_token,
};

pub const RESUME: Command = Command {
    name: "site resume",
    summary: "Let a primary that reaches no site after an outage accept writes, through ssh, with the keys and without a token",
    arguments: "SITE",
    examples: &["site resume eu"],
    flags: &[KEYS, EXEC, DRY_RUN, FORMAT],
    prints: OutputKind::Log,
    run: resume,
};

fn resume(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let creation = Creation::new(run, run.arg(0), &set_folder::nodes(Some(run.arg(0)))?)?;
    let status = creation.probe(creation.active_of(&creation.nodes)?, REPLICATION_STATUS)?;
    if status["mode"] != "primary" || status["state"] != "idle" {
        return Err(Failure::remote(format!("{:?} is no primary whose wait after an outage could be ended", creation.site)));
    }
    if run.is("dry-run") {
        return creation.show_dry_run();
    }
    let (root, at) = (Set { token: Some(creation.root_token(&creation.nodes)?) }, format!("-site={}", creation.site));
    let resumed = root.run(&["write", "-f", &at, "sys/replication/performance/primary/resume"], None);
    let revoked = root.run(&["token", "revoke", &at, "-self"], None);
    resumed.and(revoked)?;
    show_result(run, creation.site, &format!("Success! {:?} accepts shared writes.", creation.site));
    Ok(Ending::Complete)
}

fn root_token(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let creation = Creation::new(run, run.arg(0), &set_folder::nodes(Some(run.arg(0)))?)?;
    if run.is("dry-run") {
        return creation.show_dry_run();
    }
    let token = creation.root_token(&creation.nodes)?;
    run.stdout.expect_one_time_secret();
    if run.is_structured() {
        run.print_structured(&json!({ "site": creation.site, "token": token.expose() }));
    } else {
        run.print(token.expose());
    }
    run.warn(&format!("This token never expires, and is valid only at {:?}. Revoke it when you are done.", creation.site));
    Ok(Ending::Complete)
}

/// Renews the certificates that have expired. Nodes renew the others themselves, with an authority that a removal of their site voids.
pub fn renew_all(run: &Invocation) -> Outcome {
    set_folder::nodes(None)?;
    let (folder, mut results, mut failures) = (SetFolder::locate()?, Vec::new(), Vec::new());
    for listed in folder.nodes()? {
        let renew = || {
            let creation = Creation::new(run, &listed.site, std::slice::from_ref(&listed.url))?;
            let node = &creation.nodes[0];
            let former = NodeCertificate::parse(creation.step(node, "certificate", &[], "")?.expose())?;
            if former.not_after > SystemClock.now() {
                return Ok("still valid");
            }
            let renewed = issue(&folder, node, &former)?;
            if run.is("dry-run") {
                return Ok("would be renewed");
            }
            creation.step(node, "renew", &[], &renewed)?;
            retry(|| creation.seal_status(node)).map(|_| "renewed")
        };
        match renew() {
            Ok(result) if run.is_structured() => results.push(json!({ "node": listed.url, "result": result })),
            Ok(result) => run.print(&format!("{}: {result}", listed.url)),
            Err(failure) => failures.push(format!("{}: {}", listed.url, failure.text)),
        }
    }
    if run.is_structured() {
        run.print_structured(&json!({ "dry_run": run.is("dry-run"), "nodes": results }));
    }
    if failures.is_empty() { Ok(Ending::Complete) } else { Err(Failure::remote(failures.join("\n"))) }
}

pub fn retry<T>(attempt: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < RETRY_TIMEOUT => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

impl Creation<'_> {
    fn connection(&self, node: &NodeAddress) -> Result<Connection, Failure> {
        let ca_pem = self.folder.ca_cert().map(|file| input::read_file(&file.to_string_lossy())).transpose().map_err(Failure::local)?;
        Ok(Connection::pinned(&node.api_url(), ca_pem.as_deref()))
    }

    fn probe(&self, node: &NodeAddress, path: &str) -> Result<Value, Failure> {
        probe(&Client::at(self.connection(node)?)?, path).map_err(Failure::remote)
    }

    /// Checks that a client accepts the certificate of `node` for each name of the site, and for no other of the `former` ones.
    pub(super) fn has_names(&self, node: &NodeAddress, former: &[NodeAddress]) -> Result<(), Failure> {
        let call_as = |name: &NodeAddress| {
            let connection = Connection { server_name: Some(name.host().to_owned()), ..self.connection(node)? };
            probe(&Client::at(connection)?, "sys/seal-status").map(drop).map_err(Failure::remote)
        };
        self.names.hosts.iter().try_for_each(call_as)?;
        for name in former.iter().filter(|name| !self.names.hosts.contains(name) && name.host() != node.host()) {
            match call_as(name) {
                Ok(()) => return Err(Failure::remote(format!("{node} still has a certificate for {}", name.host()))),
                Err(failure) if failure.text.contains("not valid for name") => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    pub(super) fn seal_status(&self, node: &NodeAddress) -> Result<Value, Failure> {
        self.probe(node, "sys/seal-status")
    }

    /// Returns the key shares in the folder, and prompts once for those that `node` needs besides them.
    pub(super) fn ask_for_shares(&self, node: &NodeAddress) -> Result<&Secret<String>, Failure> {
        if let Some(shares) = self.entered_shares.get() {
            return Ok(shares);
        }
        let (stored, threshold) = (self.keys.shares()?, self.seal_status(node)?["t"].as_u64().unwrap_or(1));
        let missing = u8::try_from(threshold.saturating_sub(stored.expose().lines().count() as u64)).unwrap_or(u8::MAX);
        let entered = prompt::unseal_keys(missing, true)?;
        let lines = entered.iter().flat_map(|share| [share.expose().as_str(), "\n"]);
        Ok(self.entered_shares.get_or_init(|| Secret::new(String::from_iter([stored.expose().as_str()].into_iter().chain(lines)))))
    }

    /// Waits until one of `nodes` knows an active node, and returns that one's URL.
    pub(super) fn await_active(&self, nodes: &[NodeAddress]) -> Result<String, Failure> {
        let leader_of =
            |node| Some(self.probe(node, "sys/leader").ok()?["leader_address"].as_str()?.to_owned()).filter(|url| !url.is_empty());
        retry(|| {
            let missing = || Failure::remote(format!("{:?} has no active node: run `operator unseal -all`", self.site));
            nodes.iter().find_map(leader_of).ok_or_else(missing)
        })
    }

    fn active_of<'n>(&self, nodes: &'n [NodeAddress]) -> Result<&'n NodeAddress, Failure> {
        let url = self.await_active(nodes)?;
        let unlisted = || Failure::remote(format!("The active node of {:?} is not in the list of nodes: {url:?}", self.site));
        nodes.iter().find(|node| node.api_url() == url).ok_or_else(unlisted)
    }

    /// Generates a root token at the active one of `nodes`.
    pub(super) fn root_token(&self, nodes: &[NodeAddress]) -> Result<Secret<String>, Failure> {
        let active = self.active_of(nodes)?;
        let shares = self.ask_for_shares(active)?;
        self.run.warn(&format!("Generating a root token at {active}"));
        let token = self.step(active, "root-token", &["-timeout=30s".to_owned()], shares.expose())?;
        Ok(Secret::new(token.expose().trim().to_owned()))
    }

    /// Checks what [`Self::root_token`] needs.
    fn show_dry_run(&self) -> Outcome {
        let active = self.active_of(&self.nodes)?;
        self.check_machine(active)?;
        let (stored, needed) = (self.keys.shares()?.expose().lines().count(), &self.seal_status(active)?["t"]);
        let result = format!("Nothing was changed: this was a dry run. {active} is ready. Keys needed: {needed}. In the folder: {stored}.");
        show_result(self.run, self.site, &result);
        Ok(Ending::Complete)
    }
}
