//! Shuts out a stolen site after its revocation: ends the certificates, invitations and tokens that it may have. A rekey then replaces the
//! root key. The reasons are in docs/contributing/adr.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::base::{keys, sync_keys};
use crate::set::Replication;
use crate::set::record::{Exposure, InvitationRecord, SecondaryRecord, is_valid_id, read_all};
use crate::set::site::cannot;
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{Call, EngineError, Reply};

/// How long the response waits for the revocation of portable tokens.
const REVOCATION_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LISTED_MOUNTS_MAX: usize = 1000;

/// Returns what the operator must replace in a mount of this type; `None` if it stores no secret.
fn exposed_secrets(mount_type: &str) -> Option<&'static str> {
    match mount_type {
        "system" | "token" | "cubbyhole" | "cert" => None,
        "kv" | "generic" => Some("all secrets"),
        "pki" | "ssh" => Some("the keys of its authorities"),
        "transit" | "totp" => Some("all keys"),
        "approle" => Some("all secret IDs"),
        "userpass" => Some("all passwords"),
        "identity" => Some("the keys and client secrets of OIDC, and second factors"),
        _ => Some("the credentials of its configuration and of its static roles"),
    }
}

impl Replication {
    /// Records that a revoked site was stolen, and replaces the certificates of all members. A repetition continues with those that are left.
    pub(crate) async fn shut_out(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let id = call.data().required_text("id")?;
        let force = call.data().flag("force")?.unwrap_or(false);
        self.ctx.write(|txn| self.record_exposure(txn, &id, force)).await?;
        let mut errors = BTreeMap::new();
        self.update_voters().await;
        // One after the other, because a voter is away until the others know its new certificate.
        for (member, record) in self.exposed_members(&mut self.site.begin()?)? {
            match self.peers.replace_certificate_of(&member, &record).await {
                Ok(()) => self.update_voters().await,
                Err(reason) => drop(errors.insert(member, reason)),
            }
        }
        self.peers.publish_directory().await?;
        let revoked = async {
            while self.gate.policy().has_exposed_tokens {
                sleep(POLL_INTERVAL).await;
            }
        };
        // The report shows whether the revocation is still running.
        let _ = timeout(REVOCATION_WAIT, revoked).await;
        self.exposure_report(&errors)
    }

    fn record_exposure(&self, txn: &mut Txn, id: &str, force: bool) -> Result<(), EngineError> {
        self.set_of_active_primary(txn)?;
        self.site.check_no_switchover(txn)?;
        if !is_valid_id(id) || self.site.own_id(txn)? == id {
            return Err(cannot("id must name another site than this primary"));
        }
        if txn.exists(&keys::secondary(self.log, id))? {
            return Err(cannot(&format!("the site {id:?} is still a secondary: revoke it first")));
        }
        let mut exposure = Exposure::read(txn)?.unwrap_or_default();
        if !exposure.sites.insert(id.to_owned()) {
            return if self.has_exposed_certificate(txn, &exposure)? { self.peers.replace_own_certificate(txn) } else { Ok(()) };
        }
        if !force && !txn.exists(&keys::revoked_member(id))? {
            return Err(cannot(&format!("this primary has revoked no site {id:?}. If another primary has, use force")));
        }
        for site in read_all::<InvitationRecord>(txn, &keys::invitations())?.keys() {
            self.withdraw_invitation(txn, site)?;
        }
        for (member, record) in read_all::<SecondaryRecord>(txn, &keys::secondaries(self.log))? {
            if record.was_activated() {
                exposure.certificates.extend(record.member.map(|member| member.fingerprint).into_iter().chain([record.fingerprint]));
            } else {
                txn.delete(keys::secondary(self.log, &member));
            }
        }
        self.peers.replace_own_certificate(txn)?;
        self.revoke_shared_key(txn)?;
        txn.put_json(keys::exposed_keys(), &exposure);
        txn.put_json(keys::exposed_tokens(), &true);
        txn.put_json(sync_keys::exposure(), &random_uuid(self.ctx.entropy.as_ref()));
        txn.mark_critical();
        tracing::warn!(site = id, "a site was reported as compromised");
        Ok(())
    }

    /// Checks that no stolen site has the root key. Its credentials could admit a site, which would receive the next key.
    pub(super) fn check_not_exposed(txn: &mut Txn) -> Result<(), EngineError> {
        match Exposure::read(txn)? {
            Some(_) => Err(cannot("a stolen site has the root key, so no site or node is admitted: replace that key with a rekey first")),
            None => Ok(()),
        }
    }

    /// A secondary may have been promoted before it got a new certificate.
    fn has_exposed_certificate(&self, txn: &mut Txn, exposure: &Exposure) -> Result<bool, EngineError> {
        Ok(self.peers.own_fingerprint(txn)?.is_some_and(|own| exposure.certificates.contains(&own)))
    }

    async fn update_voters(&self) {
        if let Err(error) = self.supervisor.publish_voters().await {
            tracing::warn!(%error, "failed to update the voters of the failover group, retrying");
        }
    }

    fn exposed_members(&self, txn: &mut Txn) -> Result<BTreeMap<String, SecondaryRecord>, EngineError> {
        let Some(exposure) = Exposure::read(txn)? else { return Ok(BTreeMap::new()) };
        let mut secondaries = read_all::<SecondaryRecord>(txn, &keys::secondaries(self.log))?;
        secondaries.retain(|_, record| exposure.affects(record));
        Ok(secondaries)
    }

    /// Checks that no member has a certificate that a stolen site may have, and that all members receive that before a new root key.
    pub(crate) async fn check_certificates(&self) -> Result<(), EngineError> {
        let mut txn = self.site.begin()?;
        let Some(exposure) = Exposure::read(&mut txn)? else { return Ok(()) };
        let is_exposed = self.has_exposed_certificate(&mut txn, &exposure)?;
        let exposed = if is_exposed { Some(self.site.own_id(&mut txn)?) } else { self.exposed_members(&mut txn)?.into_keys().next() };
        if let Some((id, stolen)) = exposed.zip(exposure.sites.first()) {
            return Err(EngineError::Unavailable(format!(
                "the stolen site may have the certificate of {id:?}. Start or remove that site, then repeat `site remove -compromised {stolen}`"
            )));
        }
        self.peers.publish_directory().await?;
        if self.peers.is_directory_current()? {
            return Ok(());
        }
        Err(EngineError::Unavailable("the list of members can't be published yet: try again".to_owned()))
    }

    pub(crate) fn read_exposure(&self) -> Result<Reply, EngineError> {
        self.set_of_active_primary(&self.site.begin()?)?;
        self.exposure_report(&BTreeMap::new())
    }

    /// `errors`: the reasons why members still have their certificates.
    fn exposure_report(&self, errors: &BTreeMap<String, String>) -> Result<Reply, EngineError> {
        let mut txn = self.site.begin()?;
        let exposure = Exposure::read(&mut txn)?.unwrap_or_default();
        let mut members = BTreeMap::new();
        for (id, record) in read_all::<SecondaryRecord>(&mut txn, &keys::secondaries(self.log))? {
            let member = json!({ "fingerprint": record.fingerprint, "exposed": exposure.affects(&record), "error": errors.get(&id) });
            members.insert(id, member);
        }
        let router = self.mounts.router()?;
        let mounts = router.all().filter(|mounted| !mounted.is_local()).filter_map(|mounted| {
            Some(json!({ "path": mounted.mount.path, "type": mounted.row.kind, "replace": exposed_secrets(&mounted.row.kind)? }))
        });
        let mut mounts: Vec<Value> = mounts.collect();
        let count = mounts.len();
        mounts.truncate(LISTED_MOUNTS_MAX);
        Ok(Reply::json(json!({
            "sites": exposure.sites,
            "root_key_exposed": !exposure.sites.is_empty(),
            "revoking_portable_tokens": txn.exists(&keys::exposed_tokens())?,
            "members": members,
            "mounts": mounts,
            "mount_count": count,
        })))
    }

    /// Returns the stolen sites that have the current root key.
    pub(super) fn compromised_sites(&self) -> Vec<String> {
        let exposure = self.site.begin().ok().and_then(|mut txn| Exposure::read(&mut txn).ok()?);
        Vec::from_iter(exposure.unwrap_or_default().sites)
    }
}
