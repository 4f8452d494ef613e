//! Random operators: three to five sites, actions in any order and without waiting for the set to heal, and an oracle that knows the promises
//! but not the actions.
//!
//! `script` draws the steps. `roles`, `switchover`, `durability`, `mounts`, `keys`, `clients`, `applications`, `broker` and `faults` run
//! them, and record in the `ledger` what was promised. `oracle` checks during the run, `runbook` repairs the set, and `audit` checks in the
//! end. A [`Testbed`] provides the sites.

mod accidents;
mod api;
mod applications;
mod audit;
mod auto_failover;
mod broker;
mod clients;
mod durability;
mod faults;
pub mod geography;
mod inspect;
mod keys;
mod ledger;
mod mounts;
mod oracle;
mod partial;
mod proxied;
mod register;
mod roles;
mod root_credential;
pub mod round_trips;
mod runbook;
pub mod script;
pub mod search;
mod setup;
mod switchover;
pub mod testbed;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;

use crate::core::{History, Rng};
use ledger::Ledger;
use round_trips::RoundTrips;
use script::{Action, Script};
use testbed::{Scope, Testbed};

/// Time limit of a step that must succeed.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The actions that took effect, in order.
    pub actions: Vec<Action>,
    /// The broken promises, each with an example.
    pub violations: Vec<String>,
}

/// The sites of a run, as their operators see them.
struct Sites {
    testbed: Arc<dyn Testbed>,
    can_inspect_rows: bool,
    script: Script,
    /// By site: whether an operator has given it up.
    is_erased: Vec<AtomicBool>,
    ledger: Mutex<Ledger>,
    /// The calls of `register`.
    history: Mutex<History>,
    /// By site: held while a token is generated, because a cluster runs one attempt at a time.
    generating: Vec<tokio::sync::Mutex<()>>,
}

/// Runs `script`.
///
/// # Errors
/// If the sites can't be set up.
pub async fn run(testbed: Arc<dyn Testbed>, script: Script) -> Result<Outcome, String> {
    let sites = create_sites(testbed.clone(), script).await?;
    let writer = tokio::spawn(sites.clone().write_continuously());
    let reader = sites.script.is_strict.then(|| tokio::spawn(sites.clone().read_continuously()));
    let mut clients = JoinSet::new();
    if sites.script.is_strict {
        clients.spawn(sites.clone().rotate_root_continuously());
    }
    if sites.script.is_portable {
        clients.spawn(sites.clone().run_applications());
    }
    for home in sites.complete_sites().into_iter().filter(|_| sites.script.has_time_faults) {
        clients.spawn(sites.clone().run_proxied_application(home));
    }
    if sites.script.has_history {
        clients.spawn(sites.clone().cause_and_undo_accidents());
    }
    if sites.script.is_unattended() {
        clients.spawn(sites.clone().use_register_continuously());
        clients.spawn(sites.clone().use_credentials_continuously());
        clients.spawn(sites.clone().watch_staleness());
    }
    let (watcher, mut actions) = (tokio::spawn(sites.clone().watch_primaries()), Vec::new());
    for step in &sites.script.steps {
        tokio::time::sleep(step.delay).await;
        testbed.trace(format_args!("step {}: {:?}", step.number, step.action));
        if sites.act(step.action, &mut Rng::new(step.seed).fork("step")).await.is_some() {
            actions.push(step.action);
        }
        if step.number % 4 == 0 {
            sites.check_readiness().await;
        }
    }
    writer.abort();
    clients.abort_all();
    testbed.trace(format_args!("repairing all faults"));
    let recovered = sites.recover().await;
    reader.inspect(|reader| reader.abort());
    match recovered {
        Ok(primary) => {
            sites.audit(primary).await;
            sites.audit_applications(primary).await;
            sites.audit_accidents(primary).await;
        }
        Err(statuses) => sites.violate("9: the runbooks lead to a healthy set", statuses),
    }
    if sites.script.is_unattended() {
        sites.check_register();
    }
    watcher.abort();
    let violations = sites.ledger().violations.iter().map(|(promise, example)| format!("promise {promise}: {example}")).collect();
    Ok(Outcome { actions, violations })
}

/// Counts the round trips of all operations in the sites of [`Script::for_round_trips`].
///
/// # Errors
/// If the sites can't be set up, or a request fails.
pub async fn count_round_trips(testbed: Arc<dyn Testbed>, script: Script) -> Result<Vec<RoundTrips>, String> {
    create_sites(testbed, script).await?.count_round_trips().await
}

async fn create_sites(testbed: Arc<dyn Testbed>, script: Script) -> Result<Arc<Sites>, String> {
    let count = script.sites.len();
    let ledger = Ledger { reachable_since: vec![Some(Duration::ZERO); count], started: vec![Duration::ZERO; count], ..Ledger::default() };
    let generating = (0..count).map(|_| tokio::sync::Mutex::default()).collect();
    let is_erased = (0..count).map(|_| AtomicBool::new(false)).collect();
    let can_inspect_rows = testbed.rows(0, Scope::Node).is_some();
    let sites = Arc::new(Sites {
        testbed: testbed.clone(),
        can_inspect_rows,
        script,
        is_erased,
        ledger: Mutex::new(ledger),
        history: Mutex::default(),
        generating,
    });
    let observer = sites.clone();
    testbed.observe_rows(Arc::new(move |site, is_secondary, scope, path| observer.check_row(site, is_secondary, scope, path)));
    sites.set_up().await?;
    Ok(sites)
}

impl Sites {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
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
            Action::FailOver => self.fail_over(rng).await,
            Action::PromoteDr => self.promote_dr(rng).await,
            Action::SwitchToDr => self.switch_to_dr(rng).await,
            Action::RejoinDr => self.rejoin_dr(rng).await,
            Action::Switchover => self.switchover(rng).await,
            Action::DrSwitchover => self.dr_switchover(rng).await,
            Action::SetDurability => self.set_durability(rng).await,
            Action::SetFilter => self.set_filter(rng).await,
            Action::RemoveFilter => self.remove_filter(rng).await,
            Action::RotateKeyring => self.rotate_keyring(rng).await,
            Action::Rekey => self.rekey(rng).await,
            Action::MigrateSeal => self.migrate_seal(rng).await,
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
            Action::PauseSite => self.pause_site(rng),
            Action::CutOneWay => self.cut_one_way(rng),
            Action::FlapLinks => self.flap_links(rng).await,
            Action::ImpairSite => self.impair_site(rng),
            Action::SilenceBroker => self.silence_broker(rng),
            Action::LoseTarget => self.lose_target(rng).await,
            Action::LosePrimary => self.lose_primary(rng).await,
            Action::LoseReadyPrimary => self.lose_ready_primary(rng).await,
            Action::JumpClock => self.jump_clock(rng).await,
            Action::RollBackSite => self.roll_back_site(rng).await,
            Action::Wait => {
                tokio::time::sleep(Duration::from_secs(rng.between(5, 25))).await;
                Some(())
            }
        }
    }
}
