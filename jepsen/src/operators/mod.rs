//! Random operators: three to five sites, actions in any order and without waiting for the set to heal, and an oracle that knows the promises
//! but not the actions.
//!
//! `script` draws the steps. `roles`, `mounts`, `keys`, `clients`, `broker` and `faults` run them, and record in the `ledger` what was
//! promised. `oracle` checks during the run, `runbook` repairs the set, and `audit` checks in the end.

mod api;
mod audit;
mod broker;
mod clients;
mod faults;
mod inspect;
mod keys;
mod ledger;
mod mounts;
mod oracle;
mod roles;
mod runbook;
pub mod script;
pub mod search;
mod setup;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coffer::storage::StateStore;

use crate::rng::Rng;
use crate::trace;
use crate::world::Simulation;
use ledger::Ledger;
use script::{Action, Script};

/// The sites of a run, as their operators see them.
pub struct Sites {
    world: Arc<Simulation>,
    script: Script,
    ledger: Mutex<Ledger>,
    /// By site: held while a token is generated, because a cluster runs one attempt at a time.
    generating: Vec<tokio::sync::Mutex<()>>,
}

/// Runs `script`, and reports each broken promise as a failure.
///
/// # Errors
/// If the sites can't be set up.
pub async fn run(world: &Arc<Simulation>, script: Script) -> Result<(), String> {
    let count = script.sites.len();
    let ledger = Ledger { reachable_since: vec![Some(Duration::ZERO); count], started: vec![Duration::ZERO; count], ..Ledger::default() };
    let generating = (0..count).map(|_| tokio::sync::Mutex::default()).collect();
    let sites = Arc::new(Sites { world: world.clone(), script, ledger: Mutex::new(ledger), generating });
    let observer = sites.clone();
    world.observe_commits(move |site, store, entries| observer.check_commit(site, store.role().is_secondary(), entries));
    sites.set_up().await?;
    let writer = tokio::spawn(sites.clone().write_continuously());
    tokio::spawn(sites.clone().watch_primaries());
    for step in &sites.script.steps {
        tokio::time::sleep(step.delay).await;
        trace::line(format_args!("step {}: {:?}", step.number, step.action));
        if sites.act(step.action, &mut Rng::new(step.seed, "step")).await.is_some() {
            world.record_action(step.action);
        }
        if step.number % 4 == 0 {
            sites.check_readiness().await;
        }
    }
    writer.abort();
    trace::line(format_args!("repairing all faults"));
    match sites.recover().await {
        Ok(primary) => sites.audit(primary).await,
        Err(statuses) => sites.violate("9: the runbooks lead to a healthy set", statuses),
    }
    let violations = std::mem::take(&mut sites.ledger().violations);
    violations.into_iter().for_each(|(promise, example)| world.fail(format!("promise {promise}: {example}")));
    Ok(())
}

impl Sites {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no holder of this lock panics")
    }

    /// Runs an action. Returns `None` if it applies to no site, or failed.
    async fn act(self: &Arc<Self>, action: Action, rng: &mut Rng) -> Option<()> {
        match action {
            Action::Activate => self.activate(rng).await,
            Action::Leave => self.leave(rng).await,
            Action::Revoke => self.revoke(rng).await,
            Action::Demote => self.demote(rng).await,
            Action::Promote => self.promote(rng, false).await,
            Action::ForcePromote => self.promote(rng, true).await,
            Action::UpdatePrimary => self.update_primary(rng).await,
            Action::SwitchSites => self.switch_sites(rng).await,
            Action::PromoteDr => self.promote_dr(rng).await,
            Action::SwitchToDr => self.switch_to_dr(rng).await,
            Action::RejoinDr => self.rejoin_dr(rng).await,
            Action::SetFilter => self.set_filter(rng).await,
            Action::RemoveFilter => self.remove_filter(rng).await,
            Action::RotateKeyring => self.rotate_keyring(rng).await,
            Action::Rekey => self.rekey(rng).await,
            Action::SaveSnapshot => self.save_snapshot(rng).await,
            Action::RestoreSnapshot => self.restore_snapshot(rng).await,
            Action::RecoverQuorum => self.recover_quorum(rng).await,
            Action::EnableMount => self.enable_mount(rng, false).await,
            Action::EnableLocalMount => self.enable_mount(rng, true).await,
            Action::MoveMount => self.move_mount(rng).await,
            Action::DisableMount => self.disable_mount(rng).await,
            Action::CreateNamespace => self.create_namespace(rng).await,
            Action::DeleteNamespace => self.delete_namespace(rng).await,
            Action::HandOver => self.hand_over(rng).await,
            Action::Discard => self.discard(rng).await,
            Action::WriteSecret => self.write_secret(rng).await,
            Action::DeleteSecret => self.delete_secret(rng).await,
            Action::ReadOwnWrite => self.read_own_write(rng).await,
            Action::RotateTransitKey => self.rotate_transit_key(rng).await,
            Action::IssueCredential => self.issue_credential(rng).await,
            Action::RenewCredential => self.renew_credential(rng).await,
            Action::RevokeCredential => self.revoke_credential(rng).await,
            Action::LogIn => self.log_in(rng).await,
            Action::UpdateUser => self.update_user(rng).await,
            Action::DeleteUser => self.delete_user(rng).await,
            Action::RevokeToken => self.revoke_token(rng).await,
            Action::LoseSite => self.lose_site(rng).await,
            Action::ReturnSite => self.return_site(rng).await,
            Action::IsolateSite => self.isolate_site(rng),
            Action::CutLink => self.cut_link(rng),
            Action::Reconnect => self.reconnect(),
            Action::NodeFault => self.node_fault(rng),
            Action::Wait => {
                tokio::time::sleep(Duration::from_secs(rng.between(5, 25))).await;
                Some(())
            }
        }
    }
}
