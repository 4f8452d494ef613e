//! `site create -lost`: removes lost sites with `site replace`, before the machines of the new site join.

use super::Creation;
use super::programs::Set;
use crate::commands::setup::steps::MachineState;
use crate::failure::Failure;
use crate::survey::accepts_connections;
use coffer_authority::check_site_id;

impl Creation<'_> {
    /// A machine may have data only if an earlier run of this command has replaced the lost sites.
    pub(super) fn check_lost(&self, states: &[MachineState]) -> Result<(), Failure> {
        let Some(lost) = self.run.text("lost").filter(|_| !self.invitation_file().exists()) else { return Ok(()) };
        let used = Vec::from_iter(self.nodes.iter().zip(states).filter(|(_, state)| state.stage.is_some()).map(|(node, _)| node));
        if used.is_empty() {
            return self.replace(lost, &["-dry-run"]);
        }
        let members = Set { token: None }.members()?;
        let is_unreplaced = members.iter().any(|member| member["state"] == "unknown" && lost.split(',').any(|site| member["id"] == site));
        match used.iter().find(|node| is_unreplaced || !accepts_connections(&node.api_url())) {
            Some(node) => Err(Failure::local(format!(
                "{node} has the data of a former node: stop it, erase /var/lib/coffer there, and move /etc/coffer/coffer.hcl away"
            ))),
            None => Ok(()),
        }
    }

    /// Does nothing once a machine has begun to join, because the site of that name is then the new one.
    pub(super) fn remove_lost(&self, states: &[MachineState]) -> Result<(), Failure> {
        let Some(lost) = self.run.text("lost").filter(|_| states.iter().all(|state| state.stage.is_none())) else { return Ok(()) };
        self.replace(lost, &[])?;
        // The removal has revoked the invitation of an interrupted run.
        crate::files::remove(&self.invitation_file())
    }

    fn replace(&self, lost: &str, flags: &[&str]) -> Result<(), Failure> {
        let own = Vec::from_iter(self.nodes.iter().map(ToString::to_string));
        for site in lost.split(',') {
            check_site_id(site).map_err(|error| Failure::local(format!("-lost: {error}")))?;
            let addresses = own.iter().map(String::as_str).filter(|_| site == self.site);
            let args = ["site", "replace", "-force", "-format=json"].into_iter().chain(flags.iter().copied()).chain([site]);
            Set { token: None }.run(&Vec::from_iter(args.chain(addresses)), None)?;
        }
        Ok(())
    }
}
