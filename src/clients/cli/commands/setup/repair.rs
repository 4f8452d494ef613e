//! Steps on a machine that is set up, for an operator who can't use its API: a root token from key shares, and a new certificate.

use serde_json::json;

use super::machine::{Machine, Stage};
use super::server::{LocalServer, probe, shell};
use super::steps::check;
use crate::call::ApiCall;
use crate::commands::operator::generate_root;
use crate::failure::Failure;
use crate::files::read_if_present;
use crate::input;
use crate::invocation::Invocation;
use crate::output::value::go_text;
use coffer_authority::{NodeCertificate, public_key_of};
use coffer_types::Secret;

const ATTEMPT: &str = "sys/generate-root/attempt";
const SETTING: &str = "enable_unauthenticated_access";
/// In the configuration only during [`root_token`]. The next run removes what an interrupted one has left.
const ACCESS: &str = "\nenable_unauthenticated_access = [\"generate-root\"] # for `coffer site root-token`, which removes this line\n";

pub(super) fn check_set_up(machine: &Machine, site: &str) -> Result<(), Failure> {
    if check(machine, site)?.stage == Some(Stage::Done) { Ok(()) } else { Err(Failure::local("this machine is not set up")) }
}

/// Generates a root token at this node, which must be active. The input has one key share on each line.
pub(super) fn root_token(run: &Invocation, machine: &Machine, site: &str) -> Result<Secret<String>, Failure> {
    check_set_up(machine, site)?;
    let shares = Secret::new(input::read_text(&mut std::io::stdin()).map_err(Failure::local)?);
    let server = LocalServer::new(run, machine, read_if_present(&machine.ca_file())?.as_deref())?;
    let config = machine.read_config()?.replace(ACCESS, "");
    if config.lines().any(|line| line.trim_start().starts_with(SETTING)) {
        let advice = format!("{SETTING} in {} must have generate-root.", machine.config_file.display());
        return generate(&server, shares.expose()).map_err(|failure| failure.with_advice(&advice));
    }
    let apply = |text: &str| machine.write_config(text, None).and_then(|()| shell(&machine.reload_command, "reloaded"));
    let token = apply(&format!("{config}{ACCESS}"))
        .and_then(|()| server.wait_until("the server has reloaded its configuration", || probe(&server.client, ATTEMPT)))
        .and_then(|_| generate(&server, shares.expose()));
    apply(&config).and(token)
}

/// Cancels a running attempt, which may be that of an interrupted command.
fn generate(server: &LocalServer<'_>, shares: &str) -> Result<Secret<String>, Failure> {
    let call = |call| server.call("Error generating a root token", call);
    let cancel = |nonce: &serde_json::Value| call(ApiCall::delete(ATTEMPT).with_some("nonce", nonce.as_str()));
    let running = call(ApiCall::get(ATTEMPT))?;
    if running["started"] == true {
        cancel(&running["nonce"])?;
    }
    let attempt = call(ApiCall::put(ATTEMPT, json!({})))?;
    for key in shares.split_whitespace() {
        let status = call(ApiCall::put("sys/generate-root/update", json!({ "key": key, "nonce": attempt["nonce"] })))?;
        if status["complete"] == true {
            return generate_root::open(&go_text(&status["encoded_token"]), &go_text(&attempt["otp"]))
                .map(Secret::new)
                .map_err(Failure::remote);
        }
    }
    cancel(&attempt["nonce"])?;
    Err(Failure::local(format!("{} keys are needed", attempt["required"])))
}

/// Returns the certificate of the node's API.
pub(super) fn certificate(machine: &Machine, site: &str) -> Result<String, Failure> {
    check_set_up(machine, site)?;
    read_if_present(&machine.cert_file)?.ok_or_else(|| Failure::local("this node has no certificate of the set's authority"))
}

/// Stores the certificate in the input, and lets the server load it.
pub(super) fn renew(machine: &Machine, site: &str) -> Result<(), Failure> {
    check_set_up(machine, site)?;
    let chain = input::read_text(&mut std::io::stdin()).map_err(Failure::local)?;
    if NodeCertificate::parse(&chain)?.public_key != public_key_of(&machine.key()?)? {
        return Err(Failure::local("the certificate is not for the key of this node"));
    }
    machine.write_private(&machine.cert_file, &chain)?;
    shell(&machine.reload_command, "reloaded")
}
