//! Failover (promotion of a secondary), demotion, and the other calls of operators on a secondary or on a cluster that becomes one.

use std::time::Duration;

use serde_json::json;

use super::activation::bundle::{ActivationBundle, ActivationToken};
use super::failover::notify::PromotionAnnouncement;
use super::filter::FilterMode;
use super::primary::{DISABLED, forget_secondaries};
use super::record::{KnownPrimary, Promotion, RoleRecord};
use super::{Replication, SyncStatus, cannot, dry_run};
use crate::base::keys;
use crate::node::seal::join::JoinTarget;
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::ReplicationRole;
use coffer_types::{Generation, SetId, go_duration, host_and_port};

const FOUND: &str = "Vault has successfully found secondary information; it may take a while to perform setup tasks. Vault will be \
                     unavailable until these tasks and initial sync complete.";
const PROMOTED: &str = "This cluster is being promoted to a replication primary. Vault will be unavailable for a brief period and \
                        will resume service shortly.";
/// Maximum number of stored addresses of a primary.
const ADDRS_MAX: usize = 16;
const KEEPS_A_COPY: &str = "This cluster keeps a copy of everything shared, takes writes of its own, and gets no more of its primary's. Enabled as a \
                            secondary again, it is wiped first, local mounts included.";
const OTHERS_FOLLOW: &str = "Other secondaries of the same type follow this cluster only once secondary/update-primary gives them an activation token that was \
                             made here.";
const NOT_TOLD: &str = "The primary could not be told: if it is up, it goes on taking writes that this cluster will not have, until it is reached from \
                        here. This cluster keeps trying; replaced_primaries in the status lists it until then.";
const OLDER: &str = "The primary's version does not report its promotions, so writes of this cluster that it lacks are discarded. To keep them, upgrade the \
                     primary first, and repeat this call with a new token.";
const MIXED: &str = "A comparison with the primary was interrupted: the rows of this cluster are of two points in time.";
const BEHIND: &str = "replication is still catching up, try again later or provide the \"force\" argument";

impl Replication {
    pub(crate) async fn enable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        match self.role() {
            ReplicationRole::Alone => {}
            ReplicationRole::Primary { .. } => {
                return Err(self.wrong_role("this cluster is a performance primary: use primary/demote or primary/disable first"));
            }
            ReplicationRole::Secondary { .. } => {
                return Err(
                    self.wrong_role("this cluster is a performance secondary already: use secondary/update-primary to follow another")
                );
            }
        }
        self.check_other_type()?;
        if dry_run::is_asked(call)? {
            return self.preflight(call, None).await;
        }
        let bundle = self.unwrapped(call).await?;
        self.follow_anew(call, bundle).await
    }

    /// Replaces all rows of this cluster by those of the primary, after saving a snapshot.
    async fn follow_anew(&self, call: &Call<'_>, bundle: ActivationBundle) -> Result<Reply, EngineError> {
        self.check_other_type()?;
        let package = self.primary_client.bootstrap(&bundle.cluster_addrs, &bundle.identity).await;
        let package = package.map_err(|why| EngineError::Invalid(format!("error fetching secondary bootstrap package: {why}")))?;
        if package.set.as_str() != bundle.set {
            return Err(cannot("the primary belongs to another replication set than the token says"));
        }
        let record = RoleRecord { primary: Some(known(bundle)), ..RoleRecord::default() };
        let kept = if self.keeps_own(call)? { self.snapshots.take_safety_snapshot().await? } else { None };
        self.adopt(package, &record).await?;
        self.refresh();
        let reply = Reply::empty().warn(FOUND);
        Ok(kept.iter().fold(reply, |reply, kept| reply.warn(kept.told.as_str())))
    }

    pub(crate) async fn disable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let mixed = match self.role() {
            ReplicationRole::Secondary { filling: false, mixed, .. } => mixed,
            ReplicationRole::Secondary { filling: true, .. } => {
                return Err(cannot("this cluster is being filled for the first time and holds only a part: wait, or use update-primary"));
            }
            ReplicationRole::Primary { .. } => return Err(self.wrong_role("this cluster is a performance primary: use primary/disable")),
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled already")),
        };
        let reply = Reply::empty().warn(DISABLED).warn(KEEPS_A_COPY);
        let reply = if mixed { reply.warn(MIXED) } else { reply };
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        if self.is_dr() {
            self.disable_dr_copy().await?;
        } else {
            self.change_role(ReplicationRole::Alone, &RoleRecord::default(), true).await?;
        }
        Ok(reply)
    }

    /// Makes this secondary the primary. A DR secondary also takes over the role in performance replication, which `performance` serves.
    pub(crate) async fn promote(&self, call: &Call<'_>, performance: &Self) -> Result<Reply, EngineError> {
        let (set, generation, mixed) = match self.role() {
            ReplicationRole::Secondary { set, generation, filling: false, mixed } => (set, generation, mixed),
            ReplicationRole::Secondary { filling: true, .. } => {
                return Err(EngineError::Unavailable("this cluster is being filled for the first time, try again later".to_owned()));
            }
            ReplicationRole::Primary { .. } => return Err(self.wrong_role("this cluster is a performance primary already")),
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled: use primary/enable")),
        };
        let primary_cluster_addr = told_addrs(call)?;
        let whole = self.links.wholeness();
        let force = call.data().flag("force")?.unwrap_or(false);
        let lacks = self.filtered_out()?;
        if let Some(lacks) = lacks.as_ref().filter(|_| !force) {
            return Err(cannot(&format!("{lacks} Promote a complete secondary instead, or provide the \"force\" argument.")));
        }
        if (whole.is_comparing || mixed || whole.records_behind > 0) && !force {
            return Err(EngineError::Unavailable(if mixed { format!("{MIXED} {BEHIND}") } else { BEHIND.to_owned() }));
        }
        let answer = |whole: &SyncStatus| {
            let reply = self.warn_of_one_way_in(Reply::empty().warn(PROMOTED).warn(OTHERS_FOLLOW), &primary_cluster_addr);
            let reply = if mixed { reply.warn(MIXED) } else { reply };
            let reply = lacks.iter().fold(reply, |reply, lacks| reply.warn(lacks.as_str()));
            if whole.may_miss() { reply.warn(self.missing(whole)) } else { reply }
        };
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(answer(&whole)));
        }
        let raised = Generation(generation.max(whole.generation).0 + 1);
        let PromotionAnnouncement { generation: mut raised, is_heard } = self.announce_promotion(raised, whole.is_connected).await;
        let whole = self.links.wholeness();
        let reply = answer(&whole);
        let record = loop {
            // A demoted primary ships the generation that it was notified of, so this cluster may have accepted it already.
            raised = raised.max(Generation(self.role().generation().0 + 1));
            let promotion = Promotion {
                generation: raised.0,
                at_ms: self.ctx.now().0,
                wal: self.ctx.store.positions().of(self.log).wal.0,
                is_connected: whole.is_connected,
                records_behind: whole.records_behind,
                behind_ms: whole.behind_ms,
                revision: None,
            };
            let primary_cluster_addr = primary_cluster_addr.clone();
            let record = RoleRecord { primary_cluster_addr, promotion: Some(promotion), ..self.without_primary()? };
            match self.begin_generation(&set, raised, &record, performance).await {
                Err(_) if self.role().is_secondary() && self.role().generation() >= raised => {}
                promoted => {
                    promoted?;
                    break record;
                }
            }
        };
        tracing::warn!(generation = raised.0, behind = whole.records_behind, connected = whole.is_connected, "this cluster was promoted");
        Ok(if record.replaced.is_empty() || is_heard { reply } else { reply.warn(NOT_TOLD) })
    }

    /// Makes this cluster the primary of a generation.
    async fn begin_generation(
        &self,
        set: &SetId,
        generation: Generation,
        record: &RoleRecord,
        performance: &Self,
    ) -> Result<(), EngineError> {
        let role = ReplicationRole::Primary { set: set.clone(), generation, fenced_by: None };
        if self.is_dr() {
            return self.take_over(role, record.clone(), performance).await;
        }
        let positions = self.change_role(role, record, true).await?;
        if let Err(error) = self.tell_promotion(Some(positions.performance.wal)).await {
            tracing::warn!(%error, "failed to store the promotion, the next active node retries");
        }
        Ok(())
    }

    pub(crate) async fn update_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let set = match self.role() {
            ReplicationRole::Secondary { set, .. } => set,
            ReplicationRole::Primary { .. } => {
                return Err(self.wrong_role("this cluster is a performance primary: use primary/demote first"));
            }
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled: use secondary/enable")),
        };
        let token = call.data().text("token")?;
        let addrs = call.data().texts("update_primary_addrs")?.unwrap_or_default();
        let is_dry_run = dry_run::is_asked(call)?;
        match (token.as_deref(), addrs.is_empty()) {
            (Some(token), false) if !token.is_empty() => Err(cannot("token and update_primary_addrs exclude each other")),
            (_, false) => {
                let addrs = addrs.iter().map(|addr| cluster_addr(addr)).collect::<Result<Vec<String>, _>>()?;
                if is_dry_run {
                    return Ok(self.look_at_ports(&addrs).await);
                }
                self.change_record(|_, record| match &mut record.primary {
                    Some(primary) => {
                        primary.cluster_addrs.clone_from(&addrs);
                        Ok(())
                    }
                    None => Err(cannot("this secondary knows no primary: update-primary needs a token of the new one")),
                })
                .await?;
                self.reconnect();
                Ok(Reply::empty().warn(FOUND))
            }
            (None, true) => Err(cannot("missing token or update_primary_addrs")),
            (Some(""), true) => {
                let reply = Reply::empty().warn("This cluster no longer follows its primary until update-primary names one.");
                if is_dry_run {
                    return Ok(dry_run::instead_of(reply));
                }
                self.change_record(|_, record| {
                    record.primary.iter_mut().for_each(|primary| primary.cluster_addrs.clear());
                    Ok(())
                })
                .await?;
                self.reconnect();
                Ok(reply)
            }
            (Some(_), true) if is_dry_run => {
                let reply = self.preflight(call, Some(&set)).await?;
                Ok(self.warn_of_own_writes(reply, self.writes_only_here()))
            }
            (Some(_), true) => {
                let bundle = self.unwrapped(call).await?;
                if SetId::new(bundle.set.as_str()) != set {
                    return self.follow_anew(call, bundle).await;
                }
                let promotions = bundle.promotions.clone();
                let primary = known(bundle);
                if self.is_dr() {
                    let writes = self.own_writes(promotions.as_deref().unwrap_or_default())?;
                    self.follow(&primary).await?;
                    self.reconnect();
                    return Ok(self.warn_of_own_writes(Reply::empty().warn(FOUND), writes));
                }
                let left = match &promotions {
                    // The writes are counted again before any row is replaced, so an unreachable primary is no error here.
                    Some(theirs) => match self.abandoned_for(Some(&primary), theirs).await {
                        Ok(left) => Some(left),
                        Err(_) => Some(self.abandoned_for(None, theirs).await?),
                    },
                    None => None,
                };
                self.follow(&primary).await?;
                self.reconnect();
                let reply = Reply::empty().warn(FOUND);
                Ok(match left {
                    None => reply.warn(OLDER),
                    Some(None) => reply,
                    Some(Some(left)) => self.warn_of_own_writes(reply, left.writes),
                })
            }
        }
    }

    /// Follows another primary of the same set. The cluster's own secondaries, which a demoted cluster still serves, are no longer
    /// admitted. The current keys are kept: the other cluster may have been promoted without them, and local rows are encrypted with them.
    pub(super) async fn follow(&self, primary: &KnownPrimary) -> Result<(), EngineError> {
        let held = self.ctx.keys().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        self.change_record(|txn, record| {
            // The promotions of a DR primary are in no other row.
            let promotions = if self.is_dr() { record.promotions.clone() } else { Vec::new() };
            record.follow(primary.clone());
            record.promotions = promotions;
            txn.delete(keys::activation_key(self.log));
            txn.put_raw(keys::former_keys(), held.keyring.encrypt_with_former_keys(&held.root.cipher, self.ctx.entropy.as_ref()).into());
            forget_secondaries(txn, self.log)
        })
        .await
    }

    /// The activation token in the request, and the API address for unwrapping it.
    pub(super) async fn activation(&self, call: &Call<'_>) -> Result<(ActivationToken, JoinTarget), EngineError> {
        let text = call.data().required_text("token")?;
        let activation = ActivationToken::read(&text).ok_or_else(|| cannot("the token is no activation token"))?;
        let given = call.data().text("primary_api_addr")?.unwrap_or_default();
        let leader_api_addr = if given.is_empty() { activation.api_addr.clone() } else { given };
        if leader_api_addr.is_empty() {
            return Err(cannot("the token does not tell the primary's API address: supply primary_api_addr"));
        }
        Ok((activation, JoinTarget { leader_api_addr, leader_ca_cert: authorities(call).await?, ..JoinTarget::default() }))
    }

    /// Exchanges the activation token in the request for its bundle. Only this cluster can repeat the exchange.
    async fn unwrapped(&self, call: &Call<'_>) -> Result<ActivationBundle, EngineError> {
        if let Some(bundle) = self.decrypt_activation(&call.data().required_text("token")?, call.now)? {
            return if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) };
        }
        let (activation, target) = self.activation(call).await?;
        self.check_token_type(&activation, &target).await?;
        let claim = self.claim(&activation.token).map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let envelope = self.primary_client.unwrap(&target, &activation.whole, &claim).await.map_err(|why| {
            let asked = &target.leader_api_addr;
            let text = format!("error unwrapping secondary token at {asked}: {why} (primary_api_addr names another node of the primary)");
            EngineError::Invalid(text)
        })?;
        let bundle = ActivationBundle::of_envelope(&envelope);
        let bundle = bundle.ok_or_else(|| self.wrong_role("the token was not made by primary/secondary-token"))?;
        if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) }
    }

    /// Rejects a token for the other type of replication before it is used. If the primary doesn't describe the token, unwrapping decides.
    async fn check_token_type(&self, activation: &ActivationToken, target: &JoinTarget) -> Result<(), EngineError> {
        let origin = self.primary_client.look(target, "sys/wrapping/lookup", Some(&activation.whole)).await.unwrap_or_default();
        let path = origin["data"]["creation_path"].as_str().unwrap_or_default();
        let is_token = path.starts_with("sys/replication/") && path.ends_with("/secondary-token");
        if is_token && path.starts_with("sys/replication/dr/") != self.is_dr() { Err(self.other_type()) } else { Ok(()) }
    }

    pub(super) fn other_type(&self) -> EngineError {
        cannot(if self.is_dr() {
            "this token is for performance replication: use sys/replication/performance/secondary/enable, or get one from \
             sys/replication/dr/primary/secondary-token"
        } else {
            "this token is for DR replication: use sys/replication/dr/secondary/enable, or get one from \
             sys/replication/performance/primary/secondary-token"
        })
    }

    /// Describes the data that this secondary lacks because of its paths filter; `None` if it gets everything.
    fn filtered_out(&self) -> Result<Option<String>, EngineError> {
        if self.is_dr() || !self.ctx.store.positions().performance.is_filtered() {
            return Ok(None);
        }
        let filter = self.known_record()?.filter.unwrap_or_default();
        let paths = if filter.paths.is_empty() { "none".to_owned() } else { filter.paths.into_iter().collect::<Vec<_>>().join(", ") };
        let effect = match filter.mode {
            FilterMode::Allow => "has only these mounts and namespaces of the primary",
            FilterMode::Deny => "lacks these mounts and namespaces of the primary",
        };
        Ok(Some(format!(
            "This cluster {effect}: {paths}. Clusters that follow it after its promotion lose what it lacks, after saving a snapshot."
        )))
    }

    /// Warns of writes that a promotion may lose, according to the secondary's synchronization state.
    fn missing(&self, whole: &SyncStatus) -> String {
        let link = if whole.is_connected { "while it was still catching up" } else { "without a link to its primary" };
        let records = match whole.records_behind {
            0 => String::new(),
            records => format!("knew itself to be {records} records behind, and "),
        };
        let time = match whole.behind_ms {
            Some(ms) => format!("last knew itself to have everything {} before", go_duration(Duration::from_millis(ms))),
            None => "does not know when it last had everything".to_owned(),
        };
        let kept = if self.is_dr() { "saved in a snapshot" } else { "set aside" };
        format!(
            "This cluster was promoted {link}: it {records}{time}. Unless the primary was demoted first, what it acknowledged after that is \
             missing here, and is {kept} by the old primary when it follows this cluster."
        )
    }

    /// Addresses of the primary; empty if an operator disconnected the secondary.
    pub fn primary_addrs(&self) -> Vec<String> {
        self.contact.borrow().as_ref().map(|contact| contact.cluster_addrs.clone()).unwrap_or_default()
    }

    /// Stores new addresses from the primary. The previous ones are kept after them, because only they may be reachable from here.
    pub async fn learned(&self, told: Vec<String>) {
        let changed = self
            .change_record(|_, record| {
                if let Some(primary) = &mut record.primary {
                    let before = std::mem::take(&mut primary.cluster_addrs);
                    let mut all = told.clone();
                    all.extend(before.into_iter().filter(|addr| !told.contains(addr)));
                    all.truncate(ADDRS_MAX);
                    primary.cluster_addrs = all;
                }
                Ok(())
            })
            .await;
        if let Err(error) = changed {
            tracing::warn!(%error, "the primary's addresses were not stored");
        }
    }
}

/// The configured addresses for secondaries in their stored form: URLs separated by commas, or an empty text.
pub(super) fn told_addrs(call: &Call<'_>) -> Result<String, EngineError> {
    let addrs = call.data().texts("primary_cluster_addr")?.unwrap_or_default();
    if addrs.len() > ADDRS_MAX {
        return Err(cannot(&format!("primary_cluster_addr names more than {ADDRS_MAX} addresses")));
    }
    let addrs = addrs.iter().map(|addr| cluster_addr(addr)).collect::<Result<Vec<String>, _>>()?;
    Ok(addrs.join(","))
}

/// Converts `host:port` or a URL to the stored URL.
fn cluster_addr(text: &str) -> Result<String, EngineError> {
    let bare = host_and_port(text);
    let is_addr = bare.parse::<http::uri::Authority>().is_ok_and(|addr| !addr.host().is_empty() && addr.port_u16().is_some());
    if is_addr { Ok(super::url_of(bare)) } else { Err(cannot(&format!("{text:?} is no host:port of a cluster listener"))) }
}

fn known(bundle: ActivationBundle) -> KnownPrimary {
    KnownPrimary { secondary_id: bundle.secondary_id, identity: bundle.identity, cluster_addrs: bundle.cluster_addrs }
}

/// Reads `ca_file`, or all files in `ca_path`, from this server's disk. They are used only for calls to the primary's API.
async fn authorities(call: &Call<'_>) -> Result<String, EngineError> {
    let file = call.data().text("ca_file")?.unwrap_or_default();
    let folder = call.data().text("ca_path")?.unwrap_or_default();
    let unreadable = |error: std::io::Error| EngineError::Invalid(format!("ca_file or ca_path cannot be read: {error}"));
    if !file.is_empty() {
        return tokio::fs::read_to_string(&file).await.map_err(unreadable);
    }
    let mut all = String::new();
    if !folder.is_empty() {
        let mut entries = tokio::fs::read_dir(&folder).await.map_err(unreadable)?;
        while let Some(entry) = entries.next_entry().await.map_err(unreadable)? {
            if entry.path().extension().is_some_and(|extension| extension == "pem" || extension == "crt") {
                all.push_str(&tokio::fs::read_to_string(entry.path()).await.map_err(unreadable)?);
                all.push('\n');
            }
        }
    }
    Ok(all)
}

/// The secondary's part of the status about its primary.
pub(super) fn describe(record: &RoleRecord) -> serde_json::Value {
    match &record.primary {
        Some(primary) => json!({
            "secondary_id": primary.secondary_id,
            "known_primary_cluster_addrs": primary.cluster_addrs,
        }),
        None => json!({ "secondary_id": "", "known_primary_cluster_addrs": [] }),
    }
}
