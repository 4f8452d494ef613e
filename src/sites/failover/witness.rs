//! A witness: a voter without data. It generates its own keys, and receives only addresses, certificates and the group's state.
//!
//! The first primary that presents its join token pairs with it. From then on, it accepts only the certificates of that group's voters.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use crate::message::{Reply, Request};
use crate::network::Network;
use crate::{Envelope, Group, GroupConfig, Host, Response, SiteReport, StoredGroup, Voter, VoterClient, VoterId, VoterService};
use coffer_crypto::Entropy;
use coffer_crypto::cert::{AUTHORITY_LIFE, CertError, ClusterCa, PeerCredentials, PeerId};
use coffer_crypto::entropy::random_uuid;
use coffer_types::{Clock, SystemClock, Timestamp};

const NAME: &str = "witness";
const TOKEN_BYTES_MAX: usize = 8 * 1024;
const CONFIGURE_TIMEOUT: Duration = Duration::from_secs(4);

/// The token with which a primary pairs a witness.
#[derive(Serialize, Deserialize)]
pub struct JoinToken {
    /// The id of the witness.
    pub id: VoterId,
    /// Address and certificates of the witness.
    pub voter: Voter,
    /// Valid until the witness is paired.
    pub secret: String,
}

impl JoinToken {
    /// Parses the text of [`WitnessRecord::join_token`].
    pub fn parse(text: &str) -> Option<Self> {
        let text = Some(coffer_types::text::trim(text)).filter(|text| text.len() <= TOKEN_BYTES_MAX)?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }
}

/// Sends `config` to the witness `id`. `join_secret` may be empty once it is paired.
///
/// # Errors
/// With a text for the operator.
pub async fn configure_witness(
    client: Arc<dyn VoterClient>,
    identity: PeerCredentials,
    config: &GroupConfig,
    id: &VoterId,
    join_secret: &str,
    is_dry_run: bool,
) -> Result<(), String> {
    let request = Request::Configure { config: config.clone(), join_secret: join_secret.to_owned(), is_dry_run };
    Network::new(client, config.clone(), identity).send(id, request, CONFIGURE_TIMEOUT).await.map(drop)
}

/// Everything that a witness stores. It loses its identity together with its vote, so it never votes twice under one id.
#[derive(Clone, Serialize, Deserialize)]
pub struct WitnessRecord {
    id: VoterId,
    join_secret: String,
    /// The certificate of its port.
    pub server: PeerCredentials,
    client: PeerCredentials,
    config: Option<GroupConfig>,
    stored: StoredGroup,
}

impl WitnessRecord {
    /// Generates the identity of a new witness.
    ///
    /// # Errors
    /// If a certificate can't be created.
    pub fn generate(entropy: &dyn Entropy, now: Timestamp) -> Result<Self, CertError> {
        let id = random_uuid(entropy);
        let join_secret = random_uuid(entropy);
        let authority = ClusterCa::create(&id, now)?;
        let [server, client] = [PeerId::Node, PeerId::Witness].map(|class| authority.issue(&class(id.clone()), now, AUTHORITY_LIFE));
        Ok(Self { id, join_secret, server: server?, client: client?, config: None, stored: StoredGroup::default() })
    }

    /// Returns the join token of a witness that sites reach at `addr`.
    ///
    /// # Errors
    /// If the record is damaged.
    pub fn join_token(&self, addr: &str) -> Result<String, CertError> {
        let addrs = [addr.to_owned()].into();
        let fingerprints = [self.client.describe()?.fingerprint].into();
        let voter = Voter { name: NAME.to_owned(), member: String::new(), addrs, ca_pem: self.server.ca_pem.clone(), fingerprints };
        let token = JoinToken { id: self.id.clone(), voter, secret: self.join_secret.clone() };
        Ok(URL_SAFE_NO_PAD.encode(serde_json::to_vec(&token).expect("texts are JSON")))
    }
}

/// Replaces the stored record atomically and durably.
pub type WitnessDisk = Box<dyn Fn(&WitnessRecord) -> std::io::Result<()> + Send + Sync>;

struct WitnessHost {
    record: Mutex<WitnessRecord>,
    disk: WitnessDisk,
}

impl WitnessHost {
    fn update(&self, change: impl FnOnce(&mut WitnessRecord) -> bool) -> Result<(), String> {
        let mut record = self.record.lock();
        let mut next = record.clone();
        if !change(&mut next) {
            return Err("the record of the witness has changed concurrently".to_owned());
        }
        (self.disk)(&next).map_err(|error| format!("the witness failed to write its data folder: {error}"))?;
        *record = next;
        Ok(())
    }
}

#[async_trait]
impl Host for WitnessHost {
    async fn save(&self, stored: &StoredGroup) -> Result<(), String> {
        self.update(|record| std::mem::replace(&mut record.stored, stored.clone()).revision + 1 == stored.revision)
    }

    fn report(&self) -> SiteReport {
        SiteReport::Ineligible
    }

    fn now(&self) -> Timestamp {
        SystemClock.now()
    }
}

/// A witness.
pub struct Witness {
    host: Arc<WitnessHost>,
    client: Arc<dyn VoterClient>,
    group: Mutex<Option<Arc<Group>>>,
}

impl Witness {
    /// Creates a witness from its stored `record`.
    pub fn new(record: WitnessRecord, disk: WitnessDisk, client: Arc<dyn VoterClient>) -> Self {
        Self { host: Arc::new(WitnessHost { record: Mutex::new(record), disk }), client, group: Mutex::default() }
    }

    /// The voter, once the witness is paired.
    pub fn group(&self) -> Option<Arc<Group>> {
        self.group.lock().clone()
    }

    /// Starts or updates the voter for the stored configuration. One task must call this periodically.
    ///
    /// # Errors
    /// If the voter doesn't start.
    pub async fn maintain(&self) -> Result<(), String> {
        let WitnessRecord { id, client: identity, config: Some(config), .. } = self.host.record.lock().clone() else { return Ok(()) };
        match self.group() {
            Some(group) if group.reconfigure(&config, &identity) => return Ok(()),
            Some(group) => group.shutdown().await,
            None => {}
        }
        tracing::info!(group = config.id, voters = config.voters.len(), "voting in a failover group");
        let stored = self.host.record.lock().stored.clone();
        let group = Group::start(id, config, identity, stored, self.host.clone(), self.client.clone()).await?;
        *self.group.lock() = Some(group);
        Ok(())
    }
}

#[async_trait]
impl VoterService for Witness {
    fn knows_certificate(&self, fingerprint: &str) -> bool {
        let is_configured = self.host.record.lock().config.as_ref().is_none_or(|config| config.knows_certificate(fingerprint));
        is_configured || self.group().is_some_and(|group| group.knows_certificate(fingerprint))
    }

    async fn handle(&self, fingerprint: &str, envelope: Envelope) -> Result<Response, String> {
        let Request::Configure { config, join_secret, is_dry_run } = &*envelope.request else {
            return self.group().ok_or("the witness is not paired")?.handle(fingerprint, envelope).await;
        };
        let record = self.host.record.lock().clone();
        let has_token = join_secret.as_bytes().ct_eq(record.join_secret.as_bytes()).into();
        if !record.config.as_ref().map_or(has_token, |_| self.knows_certificate(fingerprint)) {
            return Err("the join token is invalid, or another replication set has used it".to_owned());
        }
        if !GroupConfig::TIMEOUTS.contains(&config.timeout) {
            return Err("the failover timeout is out of range".to_owned());
        }
        if !is_dry_run && record.config.as_ref() != Some(config) {
            self.host.update(|stored| stored.config.replace(config.clone()) == record.config)?;
        }
        Ok(Response(Box::new(Reply::Configured)))
    }
}
