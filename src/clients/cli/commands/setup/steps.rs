//! `setup -step`: what the `site` commands run on a machine. Secrets pass through standard input and output.
//!
//! A first node keeps its cluster only after `confirm`, which follows when the operator's disk has the keys. Until then, the next
//! `initialize` discards the empty cluster. So no interruption leaves data without keys.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::machine::{Machine, Progress, Stage};
use super::server::LocalServer;
use super::{changes, config_file, first, repair};
use crate::commands::site::texts;
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use coffer_authority::Authority;
use coffer_types::Secret;

/// Output of `check`.
#[derive(Serialize, Deserialize)]
pub struct MachineState {
    /// `None` for an unused machine.
    pub stage: Option<Stage>,
    /// Whether the node has begun its set.
    pub is_first: bool,
    pub disk_free_bytes: u64,
}

/// Input of `initialize`. Has no `Debug`, because of the key.
#[derive(Serialize, Deserialize)]
pub struct Grant {
    pub ca_pem: String,
    /// The site's authority, with its key.
    pub certificate: String,
    pub private_key: String,
    pub config: Option<String>,
}

/// Input of `configure`: the text of `-include`. Has no `Debug`, because a seal may have a secret.
#[derive(Serialize, Deserialize)]
pub struct IncludeChange {
    pub former: String,
    pub new: String,
}

/// Input of `move`.
#[derive(Serialize, Deserialize)]
pub struct Move {
    /// URL of the node's API until now.
    pub former: String,
    pub grant: Grant,
}

/// Output of `initialize`.
#[derive(Serialize, Deserialize)]
pub struct Keys {
    /// Unseal keys, or recovery keys.
    pub shares: Vec<String>,
    pub root_token: Option<String>,
    pub password: Option<String>,
}

pub(super) fn run(run: &Invocation, machine: &Machine, site: &str) -> Outcome {
    if run.is("dry-run") && run.text("step") != Some("configure") {
        return Err(Failure::local("this -step has no dry run"));
    }
    match run.text("step") {
        Some("check") => run.print(&json!(check(machine, site)?).to_string()),
        Some("initialize") => run.print(&json!(initialize(run, machine, site)?).to_string()),
        Some("confirm") => {
            let progress = machine.resume(site, None)?.filter(|progress| progress.stage != Stage::Prepared);
            let mut progress = progress.ok_or_else(|| Failure::local("this machine has no cluster to confirm"))?;
            LocalServer::new(run, machine, None)?.finish(&mut progress)?;
        }
        Some("root-token") => run.print(repair::root_token(run, machine, site)?.expose()),
        Some("certificate") => run.print(&repair::certificate(machine, site)?),
        Some("renew") => repair::renew(machine, site)?,
        Some("configure") => changes::configure(run, machine, site, &read_input()?)?,
        Some("move") => changes::move_node(run, machine, site, read_input()?)?,
        _ => return Err(Failure::local("this release has no such -step")),
    }
    Ok(Ending::Complete)
}

pub(super) fn check(machine: &Machine, site: &str) -> Result<MachineState, Failure> {
    let progress = machine.progress()?;
    if let Some(other) = progress.as_ref().filter(|progress| progress.site != site || progress.address != machine.address.api_url()) {
        return Err(machine.has_data(&format!("the node {} of the site {:?}", other.address, other.site)));
    }
    let disk = machine.data_folder.ancestors().find_map(|folder| nix::sys::statvfs::statvfs(folder).ok());
    let disk = disk.ok_or_else(|| Failure::local(format!("cannot measure the disk of {}", machine.data_folder.display())))?;
    #[allow(clippy::useless_conversion, reason = "the types differ between systems")]
    let disk_free_bytes = u64::from(disk.blocks_available()) * u64::from(disk.fragment_size());
    let is_first = progress.as_ref().is_some_and(|progress| progress.set.is_none());
    Ok(MachineState { stage: progress.map(|progress| progress.stage), is_first, disk_free_bytes })
}

fn read_input<T: DeserializeOwned>() -> Result<T, Failure> {
    let input = Secret::new(input::read_text(&mut std::io::stdin()).map_err(Failure::local)?);
    serde_json::from_str(input.expose()).map_err(|_| Failure::local("the input is not that of a `site` command of this release"))
}

fn initialize(run: &Invocation, machine: &Machine, site: &str) -> Result<Keys, Failure> {
    let grant: Grant = read_input()?;
    let authority = Authority::from_pem(grant.certificate, Secret::new(grant.private_key))?;
    let new =
        || Progress { site: site.to_owned(), address: machine.address.api_url(), set: None, invitation: None, stage: Stage::Prepared };
    let mut progress = machine.resume(site, None)?.unwrap_or_else(new);
    if progress.stage == Stage::Done {
        return Err(machine.has_data(&format!("the site {site:?}, which is set up already")));
    }
    machine.record(&progress)?;
    machine.store_certificate(&authority)?;
    machine.write_config(&config_file::render(machine, site, &[], false, grant.config.as_deref()), Some(&grant.ca_pem))?;
    let mut server = LocalServer::new(run, machine, Some(&grant.ca_pem))?;
    let (created, password) = first::create_primary(run, &mut server, &mut progress, Some(&authority))?;
    Ok(Keys {
        shares: [texts(&created["keys_base64"]), texts(&created["recovery_keys_base64"])].concat(),
        root_token: created["root_token"].as_str().map(str::to_owned),
        password: password.map(|password| password.expose().clone()),
    })
}
