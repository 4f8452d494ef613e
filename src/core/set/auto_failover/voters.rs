//! The voters of the failover group: the quorum sites, their DR secondaries, and the witness. The primary collects and publishes them.

use std::time::Duration;

use futures::future::join_all;

use super::Supervisor;
use crate::set::protocol::GetClusters;
use crate::set::record::{Exposure, FailoverSettings, Member, MemberCredentials, ReplicationConfig, members};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::{GroupConfig, Voter, Voters, configure_witness};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::limits::{FAILOVER_VOTERS_MIN, SECONDARIES_MAX};

const INTERVAL: Duration = Duration::from_secs(3);

/// Adds the cluster of `entry`. One that is a member of both types keeps its first name.
fn add_voter(voters: &mut Voters, member: &str, (name, entry): (String, Member)) {
    let voter = Voter { name, member: member.to_owned(), ca_pem: entry.site.ca_pem, ..Voter::default() };
    let voter = voters.entry(entry.site.cluster_id).or_insert(voter);
    voter.addrs.extend(entry.site.cluster_addrs);
    voter.fingerprints.insert(entry.fingerprint);
}

impl Supervisor {
    /// This cluster as a member of each type, and its DR secondaries.
    pub fn own_clusters(&self) -> Result<Vec<(String, Member)>, EngineError> {
        let mut txn = self.performance.site.begin()?;
        let mut clusters = Vec::new();
        for controller in self.controllers().into_iter().filter(|controller| controller.site.role().set().is_some()) {
            if let Some(credentials) = MemberCredentials::read(&mut txn, controller.log)? {
                clusters.push((credentials.id.clone(), controller.site.own_member(&mut txn, &credentials)?));
            }
        }
        clusters.extend(members(&mut txn, WalLog::Dr)?);
        Ok(clusters)
    }

    /// Queries the quorum sites. One that doesn't respond keeps its voters. Filtered sites are often small, so they vote only if needed.
    pub async fn collect_voters(&self, settings: &FailoverSettings) -> Result<Voters, EngineError> {
        let mut txn = self.performance.site.begin()?;
        let own_id = self.performance.site.own_id(&mut txn)?;
        let chosen = self.performance.in_sync.choose_quorum_sites(&mut txn, settings)?;
        let mut voters = Voters::from_iter(settings.witness.clone());
        self.own_clusters()?.into_iter().for_each(|cluster| add_voter(&mut voters, &own_id, cluster));
        let mut members = Vec::from_iter(members(&mut txn, self.performance.log)?);
        members.sort_by_key(|(id, _)| !chosen.contains(id));
        members.truncate(chosen.len().max(FAILOVER_VOTERS_MIN.saturating_sub(voters.len())));
        let responses = join_all(members.iter().map(|(_, member)| self.performance.peers.call(&member.site, GetClusters))).await;
        for ((id, _), response) in members.iter().zip(responses) {
            let mut theirs = Voters::new();
            if let Ok(clusters) = response {
                let clusters = clusters.into_iter().filter(|(name, cluster)| cluster.is_within_limits(name)).take(SECONDARIES_MAX);
                clusters.for_each(|cluster| add_voter(&mut theirs, id, cluster));
            } else {
                theirs.extend(settings.group.iter().flat_map(|group| group.voters.clone()).filter(|(_, voter)| voter.member == *id));
            }
            theirs.append(&mut voters);
            voters = theirs;
        }
        Ok(voters)
    }

    /// The certificate with which this cluster calls other voters. A promoted DR secondary keeps that of DR replication.
    pub(super) fn voter_credentials(&self, config: &GroupConfig) -> Result<PeerCredentials, EngineError> {
        let mut txn = self.performance.site.begin()?;
        let all = [MemberCredentials::read(&mut txn, WalLog::Performance)?, MemberCredentials::read(&mut txn, WalLog::Dr)?];
        let is_pinned = |identity: &PeerCredentials| identity.describe().is_ok_and(|own| config.knows_certificate(&own.fingerprint));
        let best =
            all.into_iter().flatten().map(|credentials| credentials.identity).reduce(|other, dr| if is_pinned(&dr) { dr } else { other });
        best.ok_or_else(|| EngineError::Unavailable("this cluster has no secondary yet".to_owned()))
    }

    /// The replication set that a group of this primary belongs to.
    pub fn widest_set(&self) -> String {
        self.performance.site.role().set().or(self.ctx.store.dr_role().set()).map(ToString::to_string).unwrap_or_default()
    }

    /// Sends the group's configuration to the witness, if there is one.
    pub async fn update_witness(&self, settings: &FailoverSettings, join_secret: &str, is_dry_run: bool) -> Result<(), String> {
        let (Some(config), Some((id, _))) = (&settings.group, &settings.witness) else { return Ok(()) };
        let identity = self.voter_credentials(config).map_err(|error| error.to_string())?;
        configure_witness(self.voter_client.clone(), identity, config, id, join_secret, is_dry_run).await
    }

    /// Runs on the active node until it is dropped.
    pub(super) async fn maintain_voters(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Err(error) = self.publish_voters().await {
                tracing::debug!(%error, "failed to update the voters of the failover group, retrying");
            }
        }
    }

    pub(in crate::set) async fn publish_voters(&self) -> Result<(), EngineError> {
        let is_primary = self.ctx.store.capabilities().shared_writes;
        let Some(group) = self.gate.group().filter(|group| is_primary && group.state().is_led_by(group.id(), self.gate.rank())) else {
            return Ok(());
        };
        let before = self.gate.policy().config.failover.clone();
        let voters = self.collect_voters(&before).await?;
        let stolen = Exposure::read(&mut self.performance.site.begin()?)?.unwrap_or_default().sites;
        // A closed group is left by a call that turned automatic failover off, and was interrupted.
        let config = before.group.clone().filter(|_| !group.state().is_closed);
        let config = config.map(|config| GroupConfig { stolen, ..config }.with_voters(voters, group.needed_voters()));
        let next = FailoverSettings { group: config, set: self.widest_set(), ..before.clone() };
        let stored = self.ctx.write(|txn| match ReplicationConfig::read(txn)?.filter(|stored| stored.failover == before) {
            Some(stored) => Ok(ReplicationConfig::store(txn, Some(&ReplicationConfig { failover: next.clone(), ..stored }))?),
            None => Err(EngineError::Unavailable("the settings changed concurrently".to_owned())),
        });
        stored.await?;
        if let Some(config) = &next.group {
            group.reconfigure(config, &self.voter_credentials(config)?);
        }
        let (membership, witness) = tokio::join!(group.update_membership(), self.update_witness(&next, "", false));
        membership.and(witness).map_err(EngineError::Unavailable)
    }
}
