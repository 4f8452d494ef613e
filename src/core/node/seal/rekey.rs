//! Rekey: replaces the shares of the unseal key, authorized by a threshold of the present ones. With auto-unseal these are recovery shares,
//! and can also replace the auto-unseal key, which has no shares. A rekey that replaces the root key also rotates the keyring.
//!
//! Not here: verification of the new shares (`rekey_verify`), PGP (`recipients`).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::collector::{Collector, ShareOutcome};
use super::init::shown;
use super::recipients::{Recipients, ShareBackup};
use super::rekey_verify::PendingVerification;
use super::stored::{SealConfig, UnsealKey, internal};
use super::{Seal, SealError, ShareRequest};
use crate::base::{RootKey, keys};
use coffer_barrier::{Txn, encrypt_value};
use coffer_chaos::failpoint;
use coffer_crypto::{entropy, shamir};
use coffer_raft::CommitError;
use coffer_sdk::EngineError;
use coffer_types::{Revision, Scope, Secret};

const NEEDS_VERIFICATION: &str = "this rekey replaces the root key, so it requires verification: add -verify, or require_verification";
const NEEDS_RECOVERY_TARGET: &str =
    "with auto-unseal, the root key is replaced together with the recovery keys: add -target=recovery, or use sys/rekey-recovery-key";

/// Key that a rekey replaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RekeyTarget {
    /// The unseal key, or the auto-unseal key. `sys/rekey`.
    #[default]
    Barrier,
    /// The recovery shares of auto-unseal. `sys/rekey-recovery-key`.
    Recovery,
}

const KEPT: &str = "The root key was kept, so the former keys and an earlier backup still open later backups";

/// Whether a rekey replaces the root key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RootKeyChoice {
    Keep,
    /// The default: a rekey with verification replaces the key if all nodes respond. Batch tokens stay valid.
    ReplaceIfPossible,
    /// Replaces the keys of batch tokens too, or fails.
    Replace,
}

/// `POST sys/rekey/init`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct RekeyRequest {
    /// Number of shares to create.
    pub secret_shares: i64,
    /// Number of shares that unseal.
    pub secret_threshold: i64,
    /// PGP keys that encrypt the new shares, in base64: one for each share.
    pub pgp_keys: Option<Vec<String>>,
    /// Whether to store the encrypted shares.
    pub backup: bool,
    /// Whether the new shares must be verified before they replace the old ones.
    pub require_verification: bool,
    /// Whether the root key and the keys of batch tokens must be replaced, or the root key kept. True while a stolen site has it.
    pub replace_root_key: Option<bool>,
    /// Determined by the request path.
    #[serde(skip)]
    pub target: RekeyTarget,
}

/// Status of a rekey.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RekeyStatus {
    /// Nonce of the operation.
    pub nonce: String,
    /// Whether a rekey is in progress.
    pub started: bool,
    /// Threshold of the new shares.
    pub t: u8,
    /// Number of new shares.
    pub n: u8,
    /// Number of old shares that were provided.
    pub progress: usize,
    /// Number of old shares that are required.
    pub required: u8,
    /// Fingerprints of the PGP keys.
    pub pgp_fingerprints: Option<Vec<String>>,
    /// Whether the encrypted shares will be stored.
    pub backup: bool,
    /// Whether the new shares must be verified before they replace the old ones.
    pub verification_required: bool,
    /// Whether the rekey fails unless it replaces the root key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaces_root_key: bool,
    /// Nonce of the verification, once there are new shares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification_nonce: Option<String>,
}

/// Response to one share.
#[derive(Clone, Serialize)]
#[serde(untagged)]
pub enum RekeyResponse {
    /// More shares are required.
    More(RekeyStatus),
    /// The new shares, which are returned once and not stored.
    Done {
        /// Nonce of the operation.
        nonce: String,
        /// Always true.
        complete: bool,
        /// New shares in hexadecimal.
        keys: Vec<String>,
        /// New shares in base64.
        keys_base64: Vec<String>,
        /// Fingerprints of the PGP keys, in the order of the shares.
        pgp_fingerprints: Option<Vec<String>>,
        /// Whether the encrypted shares are stored: `sys/rekey/backup`.
        backup: bool,
        /// Whether the new shares must be verified before they replace the old ones.
        verification_required: bool,
        /// Nonce of the verification, if one is required.
        #[serde(skip_serializing_if = "Option::is_none")]
        verification_nonce: Option<String>,
        /// The reason why the root key was kept.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    },
}

/// State of a new seal.
enum Activation {
    /// The nonce of its verification.
    Unverified(String),
    /// The warnings of its activation.
    InForce(Vec<String>),
}

impl fmt::Debug for RekeyResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RekeyResponse(***)")
    }
}

impl RekeyResponse {
    fn done(nonce: String, shares: &[Secret<Vec<u8>>], plan: &RekeyPlan, activation: Activation) -> Self {
        let (verification_nonce, warnings) = match activation {
            Activation::Unverified(nonce) => (Some(nonce), Vec::new()),
            Activation::InForce(warnings) => (None, warnings),
        };
        let (keys, keys_base64) = shown(shares);
        let verification_required = verification_nonce.is_some();
        Self::Done {
            nonce,
            complete: true,
            keys,
            keys_base64,
            pgp_fingerprints: plan.recipients.fingerprints(),
            backup: plan.has_backup,
            verification_required,
            verification_nonce,
            warnings,
        }
    }
}

/// Operation in progress.
pub(super) struct Attempt {
    collector: Collector,
    pub(super) config: SealConfig,
    must_verify: bool,
    plan: RekeyPlan,
    pub(super) unverified: Option<PendingVerification>,
}

/// Receivers and storage of the new shares.
#[derive(Clone)]
pub(super) struct RekeyPlan {
    target: RekeyTarget,
    /// No new shares, but a new key for auto-unseal.
    is_of_auto_key: bool,
    root_key: RootKeyChoice,
    recipients: Recipients,
    has_backup: bool,
}

/// New seal, not in force yet.
pub(super) struct NewSeal {
    backup: Option<(RekeyTarget, ShareBackup)>,
    /// `None` for the first shares of a cluster.
    old: Option<UnsealKey>,
    pub(super) fresh: UnsealKey,
    /// Each attempt uses the same key, because an earlier one with an unknown outcome may still commit.
    next_root: Option<RootKey>,
    root_key: RootKeyChoice,
    pub(super) config: SealConfig,
}

impl Seal {
    /// Checks that this cluster has recovery shares.
    ///
    /// # Errors
    /// If it has none, because it has no auto-unseal.
    pub fn needs_recovery_shares(&self) -> Result<(), SealError> {
        match self.auto_seal()? {
            Some(_) => Ok(()),
            None => Err(SealError::invalid("recovery rekeying not supported")),
        }
    }

    pub(super) fn needs_rekeyable(&self) -> Result<std::sync::Arc<crate::base::UnsealedKeys>, SealError> {
        let held = self.needs_active()?;
        if self.ctx.store.role().is_secondary() {
            return Err(SealError::invalid("rekeying can only be performed on the primary cluster when replication is activated"));
        }
        Ok(held)
    }

    /// Reports whether the running rekey replaces another key than `target`.
    pub fn is_rekeying_other_than(&self, target: RekeyTarget) -> bool {
        self.progress().rekey.as_ref().is_some_and(|attempt| attempt.plan.target != target)
    }

    /// `GET sys/rekey/init`.
    ///
    /// # Errors
    /// Unless this node is active, in a cluster that isn't a secondary.
    pub fn rekey_status(&self) -> Result<RekeyStatus, SealError> {
        self.rekey_status_of(None)
    }

    /// As [`Self::rekey_status`]. With a `target`, a rekey of another key counts as none.
    ///
    /// # Errors
    /// As [`Self::rekey_status`].
    pub fn rekey_status_of(&self, target: Option<RekeyTarget>) -> Result<RekeyStatus, SealError> {
        self.needs_rekeyable()?;
        let required = self.seal_config()?.map_or(0, |config| config.secret_threshold);
        let progress = self.progress();
        let attempt = progress.rekey.as_ref().filter(|attempt| target.is_none_or(|target| attempt.plan.target == target));
        Ok(RekeyStatus {
            nonce: attempt.map_or_else(String::new, |attempt| attempt.collector.nonce().to_owned()),
            started: attempt.is_some(),
            t: attempt.map_or(0, |attempt| attempt.config.secret_threshold),
            n: attempt.map_or(0, |attempt| attempt.config.secret_shares),
            progress: attempt.map_or(0, |attempt| attempt.collector.progress()),
            required,
            pgp_fingerprints: attempt.and_then(|attempt| attempt.plan.recipients.fingerprints()),
            backup: attempt.is_some_and(|attempt| attempt.plan.has_backup),
            verification_required: attempt.is_some_and(|attempt| attempt.must_verify),
            replaces_root_key: attempt.is_some_and(|attempt| attempt.plan.root_key == RootKeyChoice::Replace),
            verification_nonce: attempt.and_then(|attempt| attempt.unverified.as_ref()).map(|waiting| waiting.nonce().to_owned()),
        })
    }

    /// `POST sys/rekey/init`.
    ///
    /// # Errors
    /// If a rekey is in progress, or the request is invalid.
    pub async fn rekey_start(&self, request: &RekeyRequest) -> Result<RekeyStatus, SealError> {
        self.needs_shares()?;
        self.needs_rekeyable()?;
        let replace_root_key = if self.exposure()?.is_some() { Some(true) } else { request.replace_root_key };
        if replace_root_key == Some(true) {
            if request.target == RekeyTarget::Barrier && self.auto_seal()?.is_some() {
                return Err(SealError::invalid(NEEDS_RECOVERY_TARGET));
            }
            if !request.require_verification {
                return Err(SealError::invalid(NEEDS_VERIFICATION));
            }
            self.check_root_key_replacement().await?;
        }
        self.begin_attempt(&RekeyRequest { replace_root_key, ..request.clone() })?;
        self.rekey_status()
    }

    /// Returns the revision of the row that exists while a stolen site has the root key.
    fn exposure(&self) -> Result<Option<Revision>, SealError> {
        Ok(self.ctx.store.get(&keys::exposed_keys())?.map(|stored| stored.revision))
    }

    /// Checks and stores a new operation. Returns its configuration, nonce and plan.
    pub(super) fn begin_attempt(&self, request: &RekeyRequest) -> Result<(SealConfig, String, RekeyPlan), SealError> {
        self.needs_rekeyable()?;
        let has_pgp = request.pgp_keys.as_ref().is_some_and(|keys| !keys.is_empty());
        if request.backup && !has_pgp {
            return Err(SealError::invalid("cannot request a backup of the new keys without providing PGP keys for encryption"));
        }
        let is_of_auto_key = request.target == RekeyTarget::Barrier && self.auto_seal()?.is_some();
        if is_of_auto_key && has_pgp {
            return Err(SealError::invalid("PGP key encryption not supported when using stored keys"));
        }
        if is_of_auto_key && request.require_verification {
            return Err(SealError::invalid("requiring verification not supported when rekeying the barrier key with recovery keys"));
        }
        // The key of the auto-unseal has no shares. Vault reports one.
        let (shares, threshold) = if is_of_auto_key { (1, 1) } else { (request.secret_shares, request.secret_threshold) };
        let config = SealConfig::checked(shares, threshold)
            .map_err(|text| SealError::Invalid(format!("invalid rekey seal configuration: {text}")))?;
        let recipients = Recipients::parse(request.pgp_keys.as_ref(), config.secret_shares, self.ctx.now())
            .map_err(|error| SealError::Invalid(format!("invalid rekey seal configuration: {error}")))?;
        let mut progress = self.progress();
        if progress.rekey.is_some() {
            return Err(SealError::invalid("rekey already in progress"));
        }
        let nonce = entropy::random_uuid(self.ctx.entropy.as_ref());
        let (collector, must_verify) = (Collector::new(nonce.clone()), request.require_verification);
        let root_key = match request.replace_root_key {
            None => RootKeyChoice::ReplaceIfPossible,
            Some(true) => RootKeyChoice::Replace,
            Some(false) => RootKeyChoice::Keep,
        };
        let plan = RekeyPlan { target: request.target, is_of_auto_key, root_key, recipients, has_backup: request.backup };
        progress.rekey = Some(Attempt { collector, config, must_verify, plan: plan.clone(), unverified: None });
        drop(progress);
        tracing::warn!(shares = config.secret_shares, threshold = config.secret_threshold, "a rekey was started");
        Ok((config, nonce, plan))
    }

    /// `DELETE sys/rekey/init`.
    ///
    /// # Errors
    /// Unless this node is active, in a cluster that isn't a secondary.
    pub fn rekey_cancel(&self) -> Result<(), SealError> {
        self.needs_rekeyable()?;
        self.progress().rekey = None;
        Ok(())
    }

    /// `POST sys/rekey/update`: adds an old share, and creates the new ones with the last one.
    ///
    /// # Errors
    /// If no rekey is in progress, the share is invalid, or the shares are wrong.
    pub async fn rekey_update(&self, request: &ShareRequest) -> Result<RekeyResponse, SealError> {
        let share = request.share()?;
        let held = self.needs_rekeyable()?;
        let threshold = self.seal_config()?.map_or(u8::MAX, |config| config.secret_threshold);
        let (collected, config, nonce, plan) = {
            let mut progress = self.progress();
            let attempt = progress.rekey.as_mut().ok_or_else(|| SealError::invalid("no barrier rekey in progress"))?;
            let nonce = attempt.collector.nonce().to_owned();
            if request.nonce != nonce {
                return Err(SealError::Invalid(format!("incorrect nonce supplied; nonce for this rekey operation is \"{nonce}\"")));
            }
            if let Some(waiting) = &attempt.unverified {
                let text = format!("there are new shares already, which must be verified; nonce for that is \"{}\"", waiting.nonce());
                return Err(SealError::Invalid(text));
            }
            (attempt.collector.add(share, threshold), attempt.config, nonce, attempt.plan.clone())
        };
        let combined = match collected {
            ShareOutcome::More => return self.rekey_status().map(RekeyResponse::More),
            ShareOutcome::Duplicate => {
                return Err(SealError::invalid("given key has already been provided during this generation operation"));
            }
            ShareOutcome::Unfit(error) => return Err(SealError::Invalid(format!("failed to compute combined key: {error}"))),
            ShareOutcome::Combined(combined) => combined,
        };
        let old =
            self.verify_shares(combined, &held).map_err(|error| SealError::Invalid(format!("root key verification failed: {error}")))?;
        if plan.is_of_auto_key {
            let unsealer = self.required_unsealer()?.ok_or_else(|| SealError::failed("the cluster no longer has an auto-unseal"))?;
            self.renew_auto_seal(unsealer).await?;
            self.progress().rekey = None;
            return Ok(RekeyResponse::done(nonce, &[], &plan, Activation::InForce(Vec::new())));
        }
        if let Some(attempt) = self.progress().rekey.as_mut() {
            attempt.must_verify |= request.require_verification;
        }
        self.issue_shares(Some(old), config, nonce, &plan).await
    }

    /// Creates the shares that replace those of `old`.
    pub(super) async fn issue_shares(
        &self,
        old: Option<UnsealKey>,
        config: SealConfig,
        nonce: String,
        plan: &RekeyPlan,
    ) -> Result<RekeyResponse, SealError> {
        let source = self.ctx.entropy.as_ref();
        let config = SealConfig { created_ms: self.ctx.now().0, ..config };
        let fresh = UnsealKey::fresh(source);
        let shares = shamir::split(source, fresh.expose(), config.secret_shares, config.secret_threshold)
            .map_err(|error| SealError::Failed(error.to_string()))?;
        let shares = plan.recipients.encrypt(source, shares)?;
        let backup = plan.has_backup.then(|| (plan.target, plan.recipients.backup(&nonce, &shares)));
        let held = self.ctx.keys()?;
        let must_verify = self.progress().rekey.as_ref().ok_or_else(|| SealError::invalid("the rekey was cancelled"))?.must_verify;
        let next_root = (must_verify && plan.root_key != RootKeyChoice::Keep).then(|| held.root.replaced(source));
        let seal = NewSeal { old, fresh, next_root, root_key: plan.root_key, config, backup };
        Ok(RekeyResponse::done(nonce, &shares, plan, self.await_verification(seal, must_verify).await?))
    }

    /// Puts a new seal in force, or stores it until it is verified. If the outcome of the write is
    /// unknown, a verification is required too: the caller needs both the old shares and the new ones then.
    async fn await_verification(&self, seal: NewSeal, must_verify: bool) -> Result<Activation, SealError> {
        if !must_verify {
            match self.activate_seal(&seal).await {
                Err(SealError::Unknown(_)) => {
                    tracing::warn!("the outcome of the rekey is unknown, the new shares must be verified")
                }
                known => return known.map(Activation::InForce),
            }
        }
        let nonce = entropy::random_uuid(self.ctx.entropy.as_ref());
        if let Some(attempt) = self.progress().rekey.as_mut() {
            attempt.unverified = Some(PendingVerification::new(seal, nonce.clone()));
        }
        Ok(Activation::Unverified(nonce))
    }

    /// Prepares all nodes for the next root key of `seal`. Returns the reason if the present one stays.
    async fn prepare_next_root<'s>(&self, seal: &'s NewSeal) -> Result<Result<&'s RootKey, String>, SealError> {
        let Some(next_root) = &seal.next_root else { return Ok(Err("only a rekey with verification replaces it".to_owned())) };
        // The previous release replaces the keys of batch tokens with each root key.
        if seal.root_key == RootKeyChoice::ReplaceIfPossible
            && !self.ctx.is_upgraded().map_err(|error| SealError::failed(error.to_string()))?
        {
            return Ok(Err("the upgrade is not finished".to_owned()));
        }
        match self.check_root_key_replacement().await {
            Ok(()) => self.prepare_root_key(next_root).await.map(|()| Ok(next_root)),
            Err(error) if seal.root_key == RootKeyChoice::Replace => Err(error),
            Err(error) => Ok(Err(error.to_string())),
        }
    }

    /// Replaces the seal, unless an earlier attempt with an unknown outcome has already done it. Returns warnings.
    pub(super) async fn activate_seal(&self, seal: &NewSeal) -> Result<Vec<String>, SealError> {
        let confirm = || self.ctx.confirm_task(Scope::Shared, true);
        let exposure = self.exposure()?;
        let next_root = self.prepare_next_root(seal).await?;
        confirm().await.map_err(|error| SealError::Unavailable(error.to_string()))?;
        failpoint!("seal-config-write.before", SealError::failed("told to fail"));
        // A restore that has been planned would bring back the earlier keys.
        let rotation_guard = self.ctx.rotations.read().await;
        let root = self.ctx.write(|txn| self.write_seal(txn, seal, next_root.as_deref().ok(), exposure)).await?;
        drop(rotation_guard);
        failpoint!("seal-config-write.after", SealError::failed("told to fail"));
        // A successor that lacks the new seal would bring the old one back.
        confirm().await.map_err(|error| {
            tracing::warn!(%error, "no other site has confirmed the new seal");
            SealError::Unknown(CommitError::Unknown)
        })?;
        self.progress().rekey = None;
        let SealConfig { secret_shares: shares, secret_threshold: threshold, .. } = seal.config;
        let has_new_root_key = seal.next_root.as_ref() == Some(&root);
        tracing::warn!(shares, threshold, has_new_root_key, "the seal has new shares");
        let reason = next_root.err().unwrap_or_else(|| "an earlier attempt could not replace it".to_owned());
        let is_expected = has_new_root_key || seal.root_key == RootKeyChoice::Keep;
        Ok(Vec::from_iter((!is_expected).then(|| format!("{KEPT}: {reason}."))))
    }

    /// Returns the root key that the new shares open. `exposure`: the result of [`Self::exposure`] before the members were checked.
    fn write_seal(
        &self,
        txn: &mut Txn,
        seal: &NewSeal,
        next_root: Option<&RootKey>,
        exposure: Option<Revision>,
    ) -> Result<RootKey, EngineError> {
        let NewSeal { old, fresh, config, backup, .. } = seal;
        let source = self.ctx.entropy.as_ref();
        // Detect a concurrent rekey: the old shares must still decrypt this row.
        let row = txn.get_raw(&keys::root_key())?.ok_or_else(|| internal("there is no stored root key"))?;
        let root = match old {
            Some(old) => old.open_root_key(&row),
            None => self.root_key_without_shares(txn)?,
        };
        let Some(root) = root else {
            return fresh.open_root_key(&row).ok_or_else(|| internal("the seal was changed meanwhile"));
        };
        txn.put_raw(keys::root_key(), fresh.root_key_row(source, next_root.unwrap_or(&root)));
        txn.put_raw(keys::seal_config(), config.row());
        if let Some((target, backup)) = backup {
            txn.put(ShareBackup::row_key(*target), backup.row());
        }
        let Some(next_root) = next_root else {
            txn.put(keys::join_key(), fresh.join_key());
            return Ok(root);
        };
        if txn.revision(&keys::exposed_keys())? != exposure {
            return Err(EngineError::Unavailable("another site was reported as compromised: verify the new keys again".to_owned()));
        }
        let floor = txn.get_json::<usize>(&keys::token_keys_floor())?;
        if seal.root_key == RootKeyChoice::ReplaceIfPossible && exposure.is_none() {
            txn.put_json(keys::token_keys_floor(), &floor.unwrap_or(root.epoch()));
        } else if floor.is_some() {
            txn.put_json(keys::token_keys_floor(), &next_root.epoch());
        }
        txn.delete(keys::exposed_keys());
        let stored = txn.get_raw(&keys::keyring())?.ok_or_else(|| internal("there is no stored keyring"))?;
        let (_, keyring) = root.open_keyring(&stored).map_err(internal)?;
        let keyring = keyring.rotated(source, self.ctx.now());
        txn.put_raw(keys::keyring(), keyring.encrypt(&next_root.cipher, source).into());
        // The transaction itself encrypts with the earlier keyring.
        txn.put_raw(keys::join_key(), encrypt_value(&keyring, source, &keys::join_key(), fresh.join_key().expose()));
        Ok(next_root.clone())
    }
}
