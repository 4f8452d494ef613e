//! `site create -lost`: removes lost sites with `site replace`, before the machines of the new site join.

use super::Creation;
use super::programs::Set;
use crate::commands::setup::steps::MachineState;
use crate::failure::Failure;
use crate::survey::accepts_connections;
use coffer_authority::check_site_id;

impl Creation<'_> {
    pub(super) fn check_lost(&self, states: &[MachineState]) -> Result<(), Failure> {
        if !self.run.parsed.has("lost") || self.invitation_file().exists() {
            return Ok(());
        }
        let mut nodes = self.nodes.iter().zip(states);
        if let Some((node, _)) = nodes.find(|(node, state)| state.stage.is_some() && !accepts_connections(&node.api_url())) {
            return Err(Failure::local(format!(
                "{node} has the data of a former node: erase /var/lib/coffer there, and move /etc/coffer/coffer.hcl away"
            )));
        }
        self.remove_lost(states, &["-dry-run"])
    }

    /// Does nothing once a machine has begun to join, because the site of that name is then the new one.
    pub(super) fn remove_lost(&self, states: &[MachineState], flags: &[&str]) -> Result<(), Failure> {
        let Some(lost) = self.run.text("lost").filter(|_| states.iter().all(|state| state.stage.is_none())) else { return Ok(()) };
        let own = Vec::from_iter(self.nodes.iter().map(ToString::to_string));
        for site in lost.split(',') {
            check_site_id(site).map_err(|error| Failure::local(format!("-lost: {error}")))?;
            let addresses = own.iter().map(String::as_str).filter(|_| site == self.site);
            let args = ["site", "replace", "-force", "-format=json"].into_iter().chain(flags.iter().copied()).chain([site]);
            Set { token: None }.run(&Vec::from_iter(args.chain(addresses)), None)?;
        }
        // The removal has revoked the invitation of an interrupted run.
        if flags.is_empty() { crate::files::remove(&self.invitation_file()) } else { Ok(()) }
    }
}
