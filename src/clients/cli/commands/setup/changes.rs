//! Steps that change the configuration of a node that is set up, and restart it. The operator's own edits stay.

use super::config_file::listen_address;
use super::machine::{Machine, Stage};
use super::repair::check_set_up;
use super::server::LocalServer;
use super::steps::{IncludeChange, Move};
use crate::failure::Failure;
use crate::files::read_if_present;
use crate::invocation::Invocation;
use coffer_authority::{Authority, NodeAddress};
use coffer_types::Secret;

/// Replaces the included text. A server that doesn't start with it gets its former configuration back.
pub(super) fn configure(run: &Invocation, machine: &Machine, site: &str, change: &IncludeChange) -> Result<(), Failure> {
    check_set_up(machine, site)?;
    let before = machine.read_config()?;
    let after = with_included(&before, change.former.trim(), change.new.trim()).ok_or_else(|| {
        let file = machine.config_file.display();
        Failure::local(format!("{file} has neither the new text, nor that of {site}.hcl in the folder of the set: make them agree"))
    })?;
    if run.is("dry-run") {
        return Ok(());
    }
    let server = LocalServer::new(run, machine, read_if_present(&machine.ca_file())?.as_deref())?;
    let apply = |text: &str| machine.write_config(text, None).and_then(|()| server.restart()).map(drop);
    apply(&after).map_err(|failure| match apply(&before) {
        Ok(()) => failure.with_advice("The node runs with its former configuration again, and may be sealed."),
        Err(second) => failure.with_advice(&format!("It has not started with its former configuration either: {}", second.text)),
    })
}

/// Returns `config` with `new` in place of `former`; `None` if it has neither. One of the two may contain the other.
fn with_included(config: &str, former: &str, new: &str) -> Option<String> {
    let has_new = config.contains(new);
    match config.rfind(former) {
        _ if has_new && new.len() >= former.len() => Some(config.to_owned()),
        Some(_) if former.is_empty() => Some(format!("{config}\n{new}\n")),
        Some(at) => Some([&config[..at], new, &config[at + former.len()..]].concat()),
        None => has_new.then(|| config.to_owned()),
    }
}

/// Gives the node the address of `machine`. It keeps its id, so its cluster only learns another address.
pub(super) fn move_node(run: &Invocation, machine: &Machine, site: &str, Move { former, grant }: Move) -> Result<(), Failure> {
    let (old, new) = (NodeAddress::parse(&former).map_err(Failure::local)?, &machine.address);
    let is_the_node = |address: &str| address == former || address == new.api_url();
    let progress =
        machine.progress()?.filter(|progress| progress.stage == Stage::Done && progress.site == site && is_the_node(&progress.address));
    let mut progress = progress.ok_or_else(|| Failure::local(format!("this machine is not the node {old} of the site {site:?}")))?;
    let mut config = machine.read_config()?;
    for part in [NodeAddress::api_url, NodeAddress::cluster_url, listen_address] {
        let quoted = |address| format!("\"{}\"", part(address));
        config = config.replace(&quoted(&old), &quoted(new));
        if !config.contains(&quoted(new)) {
            return Err(Failure::local(format!("{} lacks {}: it was edited", machine.config_file.display(), quoted(&old))));
        }
    }
    machine.store_certificate(&Authority::from_pem(grant.certificate, Secret::new(grant.private_key))?)?;
    machine.write_config(&config, None)?;
    progress.address = new.api_url();
    machine.record(&progress)?;
    LocalServer::new(run, machine, Some(&grant.ca_pem))?.restart().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_change_has_no_further_effect() {
        for (former, new) in [("", "a"), ("a", ""), ("a", "b"), ("a", "a b"), ("a b", "a"), ("a b", "b"), ("a", "a")] {
            let changed = with_included(&format!("own\n{former}\n"), former, new).unwrap();
            assert_eq!(changed.trim_start_matches("own").trim(), new);
            assert_eq!(with_included(&changed, former, new), Some(changed));
        }
        assert_eq!(with_included("own c", "a", "b"), None);
    }
}
