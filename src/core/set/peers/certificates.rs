//! Replaces the certificates of members. Each member generates its own key, and keeps its old certificate until the primary admits both.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Peers;
use crate::base::keys;
use crate::set::protocol::{IssueCertificate, MemberCall, UseCertificate};
use crate::set::record::{Member, MemberCredentials, NO_CREDENTIALS, RoleRecord, SecondaryRecord, own_authority};
use coffer_barrier::Txn;
use coffer_crypto::cert::{PeerCredentials, SECONDARY_LIFE};
use coffer_sdk::EngineError;

/// Time that a member has to open a stream with its new certificate.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_secs(1);

fn fingerprint_of(identity: &PeerCredentials) -> Result<String, EngineError> {
    Ok(identity.describe().map_err(|error| EngineError::Internal(error.to_string()))?.fingerprint)
}

impl Peers {
    /// Returns the fingerprint of the certificate with which this cluster calls other members.
    pub fn own_fingerprint(&self, txn: &mut Txn) -> Result<Option<String>, EngineError> {
        MemberCredentials::read(txn, self.log)?.map(|credentials| fingerprint_of(&credentials.identity)).transpose()
    }

    /// Issues credentials of this cluster's own authority.
    pub(super) fn issue_credentials(&self, txn: &mut Txn, id: String) -> Result<MemberCredentials, EngineError> {
        let identity = own_authority(txn)?.issue(&self.site.peer_id(&id), self.ctx.now(), SECONDARY_LIFE);
        Ok(MemberCredentials { id, identity: identity.map_err(|error| EngineError::Internal(error.to_string()))? })
    }

    /// Of a primary: replaces its own certificate. The other members receive it with the directory.
    pub fn replace_own_certificate(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let id = self.site.own_id(txn)?;
        let credentials = self.issue_credentials(txn, id)?;
        txn.put_json(keys::member_credentials(self.log), &credentials);
        self.write_directory(txn)
    }

    /// Of a primary: replaces the certificate of the secondary `id`, and waits until the old one is no longer admitted.
    ///
    /// # Errors
    /// With a text for the operator.
    pub async fn replace_certificate_of(&self, id: &str, record: &SecondaryRecord) -> Result<(), String> {
        let member = record.member.as_ref().ok_or("it has never connected")?;
        let fingerprint = self.call_twice(member, IssueCertificate).await?;
        let admitted = self.ctx.write(|txn| {
            let record = SecondaryRecord::read(txn, self.log, id)?.ok_or_else(|| EngineError::invalid("it was revoked"))?;
            txn.put(keys::secondary(self.log, id), SecondaryRecord { fingerprint: fingerprint.clone(), is_used: true, ..record }.row());
            Ok(())
        });
        admitted.await.map_err(|error| error.to_string())?;
        self.call_twice(member, UseCertificate(fingerprint.clone())).await?;
        let has_registered = || {
            let record = self.site.begin().ok().and_then(|mut txn| SecondaryRecord::read(&mut txn, self.log, id).ok()?);
            record.and_then(|record| record.member).is_some_and(|member| member.fingerprint == fingerprint)
        };
        let registered = async {
            while !has_registered() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(RECONNECT_TIMEOUT, registered).await.map_err(|_| "it has not connected with its new certificate".to_owned())
    }

    /// A new certificate of either site closes their connection, and the member may not have received that of the primary yet.
    async fn call_twice<C: MemberCall + Clone>(&self, member: &Member, call: C) -> Result<C::Reply, String> {
        if let Ok(reply) = self.call(&member.site, call.clone()).await {
            return Ok(reply);
        }
        sleep(RETRY_DELAY).await;
        self.call(&member.site, call).await.map_err(|error| error.reason())
    }

    /// Of a secondary: generates its next certificate, and returns the fingerprint.
    pub async fn issue_next_certificate(&self) -> Result<String, EngineError> {
        let issued = self.ctx.write(|txn| {
            let id = self.site.own_id(txn)?;
            let next = self.issue_credentials(txn, id)?;
            txn.put_json(keys::next_member_credentials(), &next);
            fingerprint_of(&next.identity)
        });
        Ok(issued.await?)
    }

    /// Of a secondary: presents its next certificate from now on. Idempotent.
    pub async fn use_next_certificate(&self, fingerprint: &str) -> Result<(), EngineError> {
        let stored = self.ctx.write(|txn| {
            if self.own_fingerprint(txn)?.as_deref() == Some(fingerprint) {
                return Ok(());
            }
            let next: MemberCredentials = match txn.get_json::<MemberCredentials>(&keys::next_member_credentials())? {
                Some(next) if fingerprint_of(&next.identity)? == fingerprint => next,
                _ => return Err(EngineError::invalid("it has no such certificate")),
            };
            let mut record = RoleRecord::read(txn, self.log)?;
            let primary = record.primary.as_mut().ok_or_else(|| EngineError::invalid(NO_CREDENTIALS))?;
            primary.identity = PeerCredentials { ca_pem: primary.identity.ca_pem.clone(), ..next.identity };
            txn.put(keys::replication_role(self.log), record.row());
            txn.delete(keys::next_member_credentials());
            Ok(())
        });
        stored.await?;
        tracing::warn!(fingerprint, "this cluster has a new certificate as a member");
        self.site.reconnect();
        Ok(())
    }
}
