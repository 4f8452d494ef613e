//! `operator copy`: copies a running cluster into a running Vault or OpenBao through their APIs.
//!
//! The first pass only reads, and collects the decisions. The second one compares again and writes what differs, so a run is idempotent
//! and keeps no local state. Nothing is deleted in the target, except a diverged secret whose replacement is accepted.

mod fields;
mod identity;
mod interrupt;
mod issued;
mod kinds;
mod kv;
mod kv_history;
mod kv_undelete;
mod kv_versions;
mod mounts;
mod namespaces;
mod objects;
mod raw_json;
mod report;
mod scope;
mod server;
mod transit;

use super::migrate::UNDECIDED;
use crate::args::Flag;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::{Connection, environment};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::progress::with_line;
use crate::{confirm, prompt};
use coffer_types::Secret;
use report::{Mode, Report};
use scope::{Options, Pass, Scope};
use server::{Server, Step};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator copy",
    summary: "Copy the cluster into a running Vault or OpenBao",
    arguments: "",
    examples: &[
        "operator copy -target=https://vault.example.com:8200 -dry-run",
        "operator copy -target=https://vault.example.com:8200 -revoke -accept=auth/ -accept=pki/ -skip=database/static-roles/",
        "operator copy -target=https://vault.example.com:8200 -verify -format=json",
    ],
    flags: &[
        Flag::text(
            "target",
            "Address of the server to write to. Required. Its token is the environment variable VAULT_TARGET_TOKEN. Default: a prompt.",
        ),
        Flag::text("target-ca-cert", "File with the CA certificates of the target. Default: those of the system."),
        Flag::switch("dry-run", "Print what would be written and what can't be carried. Changes nothing."),
        Flag::switch("verify", "Compare both servers, and name each object that differs. Changes nothing."),
        Flag::list("accept", "Accept a loss or side effect from the report: a path, a folder with its final slash, or all. Repeatable."),
        Flag::list("skip", "Neither read nor write a path from the report, or a folder with its final slash. Repeatable."),
        Flag::switch(
            "revoke",
            "Revoke the tokens and secret IDs that only the target has. Use it to return to the server that you moved in from, before \
             clients log in there. If there are any, a terminal asks for it, and a script must set it.",
        ),
        Flag::switch(
            "undelete",
            "Carry the values of deleted KV versions: undelete each in the cluster, read it, and delete it again. Default: the cluster is \
             only read, and the target has these versions as destroyed.",
        ),
    ],
    prints: OutputKind::Format,
    run: copy,
}];

const WITHOUT_REVOKE: &str = "The target has tokens or secret IDs that the cluster lacks. Without -revoke, they stay valid, even if the \
                              cluster has revoked them. Use -revoke if you moved in from the target, and it has no clients now.";

fn copy(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let mode = match (run.is("dry-run"), run.is("verify")) {
        (true, true) => return Err(Failure::local("pass either -dry-run or -verify")),
        (_, true) => Mode::Verify,
        _ => Mode::Plan,
    };
    let (source, target) = connect(run)?;
    let mut options = Options {
        accepted: run.parsed.list("accept").to_vec(),
        skipped: run.parsed.list("skip").to_vec(),
        may_undelete: run.is("undelete"),
        may_revoke: run.is("revoke"),
    };
    if options.may_revoke {
        check_revocation(&source, &target)?;
    }
    let mut report = run_pass(mode, &options, &source, &target)?;
    if mode == Mode::Plan && !run.is("dry-run") {
        // A broad `-accept` covers these credentials too.
        if report.exit_code() == 0 && report.leaves_credentials {
            match confirm::switch(run, "revoke", WITHOUT_REVOKE)? {
                None => return Err(Failure::remote(format!("{WITHOUT_REVOKE}\n\nNothing was changed: pass -revoke or -revoke=false."))),
                Some(false) => {}
                Some(true) => {
                    options.may_revoke = true;
                    check_revocation(&source, &target)?;
                    report = run_pass(mode, &options, &source, &target)?;
                }
            }
        }
        if report.exit_code() != 0 {
            report.print(run);
            return Err(match report.exit_code() {
                UNDECIDED => Failure::remote(
                    "\nNothing was changed: accept each loss with -accept=PATH, or all of them with -accept=all. -skip=PATH leaves out an object.",
                ),
                _ => Failure::local("\nNothing was changed: correct the errors, or leave out their paths with -skip=PATH."),
            });
        }
        interrupt::handle_signals().map_err(|error| Failure::local(format!("handle signals: {error}")))?;
        let interrupted = |failure: Failure| Failure::local(format!("{}\n\nThe copy is incomplete: run the command again.", failure.text));
        report = run_pass(Mode::Write, &options, &source, &target).map_err(interrupted)?;
        report.print(run);
        return match report.exit_code() {
            0 => Ok(Ending::Complete),
            UNDECIDED => Ok(Ending::Partial("\nThe copy is incomplete: the report names the losses that are not accepted.".into())),
            _ => Err(Failure::local("\nThe copy is incomplete: correct the errors, and run the command again.")),
        };
    }
    report.print(run);
    Ok(Ending::Verdict(report.exit_code()))
}

/// Returns the cluster and the target. The target gets none of the cluster's credentials, headers and TLS settings.
fn connect(run: &mut Invocation) -> Result<(Server, Server), Failure> {
    let address = run.text("target").filter(|address| !address.is_empty()).map(str::to_owned);
    let address = address.ok_or_else(|| Failure::local("pass the address of the server to write to as -target=ADDRESS"))?;
    let (source, connection) = (run.client()?, Connection::read(&run.parsed)?);
    if source.explains() {
        return Err(Failure::local("a copy has many requests, which can't be printed: use -dry-run"));
    }
    if connection.namespace.is_some() {
        return Err(Failure::local("a copy covers all namespaces: unset VAULT_NAMESPACE, and leave out namespaces with -skip=PATH/"));
    }
    let connection = Connection {
        ca_cert: run.text("target-ca-cert").map(str::to_owned),
        ca_cert_text: None,
        ca_path: None,
        client_cert: None,
        skip_verify: false,
        server_name: None,
        headers: Vec::new(),
        ..connection.with_address("-target", &address)?
    };
    if connection.credentials.is_some() {
        return Err(Failure::local("-target must not contain credentials: set VAULT_TARGET_TOKEN"));
    }
    let target = Client::at(connection)?;
    let source = Server::new("the cluster", source);
    let with_own_flag = |error| Failure::local(Failure::from(error).text.replace("VAULT_CACERT", "-target-ca-cert"));
    if source.cluster_id()? == Server::new("the target", target.clone()).cluster_id().map_err(with_own_flag)? {
        return Err(Failure::local("the target is the cluster itself: VAULT_ADDR is the server to read, and -target the one to write to"));
    }
    let token = match environment("TARGET_TOKEN") {
        Some(token) => Secret::new(token),
        None => prompt::secret("Token of the target (will be hidden): ", run.may_ask())
            .map_err(|_| Failure::local("the token of the target is missing: set VAULT_TARGET_TOKEN"))?,
    };
    let target = Server::new("the target", target.with_token(Some(token)));
    source.own_accessor()?;
    target.own_accessor()?;
    Ok((source, target))
}

fn check_revocation(source: &Server, target: &Server) -> Result<(), Failure> {
    if source.replication_mode()? == "secondary" {
        return Err(Failure::local(
            "-revoke would revoke valid credentials that this secondary lacks: make the site that you moved into the primary, and set \
             VAULT_ADDR to it",
        ));
    }
    if source.is_fenced()? {
        return Err(Failure::local(
            "-revoke would revoke valid credentials that this replaced primary lacks: let it follow its successor, and then make it the primary again",
        ));
    }
    if !target.has_orphan_token()? {
        return Err(Failure::local("-revoke could revoke the parent of VAULT_TARGET_TOKEN: use an orphan token, such as that of a login"));
    }
    Ok(())
}

fn run_pass(mode: Mode, options: &Options, source: &Server, target: &Server) -> Result<Report, Failure> {
    let pass = Pass::new(mode, options, source.addresses()?);
    let verb = if mode == Mode::Write { "copied" } else { "compared" };
    let line = |elapsed: std::time::Duration| format!("{verb} {} objects, {} s", pass.objects(), elapsed.as_secs());
    with_line(line, || copy_all(Scope::root(&pass, source, target)))?;
    Ok(pass.into_report())
}

/// The target generates ids and accessors, so each stage precedes those that refer to its objects, in any namespace.
fn copy_all(root: Scope<'_>) -> Step {
    let scopes = namespaces::copy_all(root)?;
    let mut mounts = Vec::new();
    for scope in &scopes {
        mounts.extend(mounts::copy_tables(scope)?);
        identity::copy_entities_and_groups(scope)?;
    }
    for scope in &scopes {
        identity::copy_members(scope)?;
        objects::copy_kinds(scope, "", kinds::OF_NAMESPACE)?;
    }
    mounts.iter().try_for_each(mounts::copy_contents)?;
    for scope in &scopes {
        identity::copy_aliases(scope)?;
        issued::compare_tokens(scope)?;
        issued::compare_leases(scope)?;
    }
    // Last, because rate limits would slow the copy down.
    scopes.iter().take(1).try_for_each(|root| objects::copy_kinds(root, "", kinds::OF_ROOT))
}
