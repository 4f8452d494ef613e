//! Initializes a cluster: its keys, its certificate authority, and its first rows in one entry of a new log.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::auto::AutoSeal;
use super::recipients::{Recipients, encrypt_token, recipient};
use super::stored::{SealConfig, UnsealKey};
use super::{Seal, SealError, Unsealer, WrappedKey};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{RootKey, WriteError, keys, put_upgraded};
use coffer_barrier::{Keyring, Txn};
use coffer_chaos::failpoint;
use coffer_crypto::aead::KEY_BYTES;
use coffer_crypto::cert::{ClusterCa, PeerId};
use coffer_crypto::{entropy, shamir};
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, Command};
use coffer_types::limits::COMMIT_TIMEOUT;
use coffer_types::{Secret, Timestamp};

/// First rows of a new cluster, written by the other parts of the core.
pub trait InitRows: Send + Sync + 'static {
    /// Writes the default mounts.
    ///
    /// # Errors
    /// If they cannot be written.
    fn mounts(&self, txn: &mut Txn, now: Timestamp) -> Result<(), EngineError>;
    /// Creates a root token: with this id in dev mode, or else with a random one.
    ///
    /// # Errors
    /// If it cannot be written.
    fn root_token(&self, txn: &mut Txn, now: Timestamp, id: Option<&Secret<String>>) -> Result<Secret<String>, EngineError>;
}

/// `POST sys/init`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct InitRequest {
    /// Number of shares to create.
    pub secret_shares: i64,
    /// Number of shares that unseal.
    pub secret_threshold: i64,
    /// PGP keys that encrypt the shares, in base64: one for each share.
    pub pgp_keys: Option<Vec<String>>,
    /// PGP key that encrypts the root token, in base64.
    pub root_token_pgp_key: Option<String>,
    /// With auto-unseal: number of recovery shares to create.
    pub recovery_shares: Option<i64>,
    /// With auto-unseal: number of recovery shares that an operation requires.
    pub recovery_threshold: Option<i64>,
    /// With auto-unseal: PGP keys that encrypt the recovery shares.
    pub recovery_pgp_keys: Option<Vec<String>>,
    /// Accepted without effect.
    pub stored_shares: Option<i64>,
    /// Dev mode only: id of the root token.
    #[serde(skip)]
    pub root_token_id: Option<Secret<String>>,
}

impl fmt::Debug for InitRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InitRequest({} of {})", self.secret_threshold, self.secret_shares)
    }
}

/// Response to `sys/init`. The keys are returned once and not stored.
#[derive(Clone, Default, Serialize)]
pub struct InitResponse {
    /// The unseal shares, in hexadecimal.
    pub keys: Vec<String>,
    /// The unseal shares, in base64.
    pub keys_base64: Vec<String>,
    /// With auto-unseal: the recovery shares, in hexadecimal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recovery_keys: Vec<String>,
    /// With auto-unseal: the recovery shares, in base64.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recovery_keys_base64: Vec<String>,
    /// The root token.
    pub root_token: String,
}

impl fmt::Debug for InitResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InitResponse(***)")
    }
}

impl InitRequest {
    /// Returns the requested shares, and who receives them: unseal shares, or with auto-unseal recovery shares.
    fn checked(&self, unsealer: &dyn Unsealer, now: Timestamp) -> Result<(SealConfig, Recipients), SealError> {
        let of_shamir = (self.secret_shares, self.secret_threshold, self.pgp_keys.as_ref());
        let of_recovery =
            (self.recovery_shares.unwrap_or_default(), self.recovery_threshold.unwrap_or_default(), self.recovery_pgp_keys.as_ref());
        let (names, wrong_names) =
            (["secret_shares", "secret_threshold", "pgp_keys"], ["recovery_shares", "recovery_threshold", "recovery_pgp_keys"]);
        let (what, wanted, wrong, wrong_names) = match unsealer.is_auto() {
            false => ("seal", of_shamir, of_recovery, wrong_names),
            true => ("recovery", of_recovery, of_shamir, names),
        };
        let given = [wrong.0 != 0, wrong.1 != 0, wrong.2.is_some_and(|keys| !keys.is_empty())].into_iter().zip(wrong_names);
        let given: Vec<&str> = given.filter(|(is_given, _)| *is_given).map(|(_, name)| name).collect();
        if !given.is_empty() {
            return Err(SealError::Invalid(format!("parameters {} not applicable to seal type {}", given.join(","), unsealer.kind())));
        }
        let (shares, threshold, pgp_keys) = wanted;
        if unsealer.is_auto() && (shares, threshold) == (0, 0) {
            return Err(SealError::invalid("recovery configuration must be supplied: recovery_shares and recovery_threshold"));
        }
        let invalid = |text: String| SealError::Invalid(format!("invalid {what} configuration: {text}"));
        let config = SealConfig::checked(shares, threshold).map_err(|text| invalid(text.to_owned()))?;
        let recipients = Recipients::parse(pgp_keys, config.secret_shares, now).map_err(|error| invalid(error.to_string()))?;
        Ok((SealConfig { created_ms: now.0, ..config }, recipients))
    }
}

/// Encodes shares for the response: in hexadecimal and in base64.
pub(super) fn shown(shares: &[Secret<Vec<u8>>]) -> (Vec<String>, Vec<String>) {
    let hex = shares.iter().map(|share| hex::encode(share.expose())).collect();
    (hex, shares.iter().map(|share| STANDARD.encode(share.expose())).collect())
}

impl Seal {
    /// Initializes the cluster, with this node as its only member. The node stays sealed, unless it unseals itself.
    ///
    /// # Errors
    /// If the cluster exists, the request is invalid, or the log cannot be written.
    pub async fn init(&self, request: InitRequest) -> Result<InitResponse, SealError> {
        let _turn = self.turn.lock().await;
        if self.is_initialized() {
            return Err(SealError::invalid("Vault is already initialized"));
        }
        if self.progress().self_init.is_some() {
            return Err(SealError::invalid(
                "this cluster initializes itself: see the warnings of sys/seal-status, or remove the initialize stanzas",
            ));
        }
        let unsealer = self.seals.current.as_ref();
        let (source, now) = (self.ctx.entropy.as_ref(), self.ctx.now());
        let (config, recipients) = request.checked(unsealer, now)?;
        let token_key = request.root_token_pgp_key.as_deref().filter(|key| !key.is_empty());
        let token_key = token_key.map(|key| recipient(key, now)).transpose()?;

        let unseal_key = UnsealKey::fresh(source);
        let shares = shamir::split(source, unseal_key.expose(), config.secret_shares, config.secret_threshold)
            .map_err(|error| SealError::Failed(error.to_string()))?;
        let shares = recipients.encrypt(source, shares)?;
        // Call the unsealer before the cluster exists, so that the request can be repeated if the call fails.
        let auto = self.fresh_auto_key(unsealer).await?;
        let encode = |token: Secret<String>| match &token_key {
            Some(key) => encrypt_token(key, source, &token),
            None => Ok(token.expose().clone()),
        };
        let root_token = self.create_cluster(config, &unseal_key, auto.as_ref(), request.root_token_id.as_ref(), encode).await?;
        let (hex, base64) = shown(&shares);
        let Some((key, _)) = auto else {
            return Ok(InitResponse { keys: hex, keys_base64: base64, root_token, ..InitResponse::default() });
        };
        // Don't return an error: the client would lose the recovery shares, which are returned only once.
        match self.unseal_with(&key) {
            Ok(()) => self.settle().await,
            Err(error) => tracing::error!(%error, "initialized, but not unsealed"),
        }
        Ok(InitResponse { recovery_keys: hex, recovery_keys_base64: base64, root_token, ..InitResponse::default() })
    }

    /// Writes the first entry and returns the root token. `encode_token` runs before the write, so that its failure loses no token.
    pub(super) async fn create_cluster<T>(
        &self,
        config: SealConfig,
        unseal_key: &UnsealKey,
        auto: Option<&(UnsealKey, WrappedKey)>,
        token_id: Option<&Secret<String>>,
        encode_token: impl FnOnce(Secret<String>) -> Result<T, SealError>,
    ) -> Result<T, SealError> {
        let (unsealer, source, now) = (self.seals.current.as_ref(), self.ctx.entropy.as_ref(), self.ctx.now());
        let root = RootKey::new(entropy::random_secret(source, KEY_BYTES)).map_err(|error| SealError::Failed(error.to_string()))?;
        let keyring = Arc::new(Keyring::first(source, now));
        let cluster = ClusterIdentity::fresh(source, self.cluster_name.as_deref());

        let authority = ClusterCa::create(&cluster.id, now).map_err(|error| SealError::Failed(error.to_string()))?;
        let mine = authority.issue(&PeerId::Node(self.me.name.clone()), now, self.identity.life());
        let mine = mine.map_err(|error| SealError::Failed(error.to_string()))?;
        self.identity.store(mine).map_err(|error| SealError::Failed(format!("failed to store this node's identity: {error}")))?;
        self.found_group().await?;

        let mut txn = Txn::new(self.ctx.store.reader(), keyring.clone(), self.ctx.entropy.clone());
        if txn.exists(&keys::seal_config()).map_err(WriteError::from)? {
            return Err(SealError::invalid("Vault is already initialized"));
        }
        txn.put_raw(keys::seal_config(), config.row());
        txn.put_raw(keys::root_key(), unseal_key.root_key_row(source, &root));
        txn.put_raw(keys::keyring(), keyring.encrypt(&root.cipher, source).into());
        txn.put(keys::join_key(), unseal_key.join_key());
        if let Some((key, wrapped)) = auto {
            AutoSeal::new(unsealer, wrapped.clone(), key, source, &root).write(&mut txn, key);
        }
        txn.put(keys::cluster_identity(), cluster.row());
        let authority = serde_json::to_vec(&authority).expect("texts are JSON");
        txn.put(keys::cluster_ca(), Secret::new(authority));
        put_upgraded(&mut txn);
        self.first_rows.mounts(&mut txn, now)?;
        let root_token = encode_token(self.first_rows.root_token(&mut txn, now, token_id)?)?;

        failpoint!("init-commit.before", SealError::failed("told to fail"));
        match self.ctx.raft.propose(&Command::Write(txn.into_batch(now))).await.map_err(WriteError::from)? {
            ApplyOutcome::Committed(_) => {}
            ApplyOutcome::Conflict(_) => return Err(SealError::invalid("Vault is already initialized")),
            ApplyOutcome::Refused(refusal) => return Err(WriteError::Refused(refusal).into()),
        }
        failpoint!("init-commit.after", SealError::failed("told to fail"));
        tracing::info!(cluster_id = cluster.id, shares = config.secret_shares, threshold = config.secret_threshold, "cluster initialized");
        self.announce();
        Ok(root_token)
    }

    /// Starts the Raft group and waits until this node leads it.
    async fn found_group(&self) -> Result<(), SealError> {
        self.ctx.raft.bootstrap(self.me.clone()).await.map_err(|error| SealError::Failed(error.to_string()))?;
        let mut status = self.ctx.raft.status();
        let led = tokio::time::timeout(COMMIT_TIMEOUT, status.wait_for(|status| status.is_leader)).await;
        match led {
            Ok(Ok(_)) => Ok(()),
            _ => Err(SealError::failed("the new Raft group has no leader")),
        }
    }
}
