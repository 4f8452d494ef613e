//! Verification of a rekey (`require_verification`): new shares replace the old ones only after a threshold of them was sent back.
//!
//! Until then, nothing is written and the old shares stay valid. So if the response with the new shares is lost, the rekey can be repeated.
//! Not here: creation of the new shares (`rekey`).

use std::sync::Arc;

use serde::Serialize;

use super::collector::{Collector, ShareOutcome};
use super::rekey::NewSeal;
use super::stored::{SealConfig, UnsealKey};
use super::{Seal, SealError, ShareRequest};
use coffer_crypto::entropy;

/// Error of requests about a verification that was never begun.
const NOTHING_TO_SEE: &str = "no rekey configuration found";

/// A new seal that is not verified yet.
pub(super) struct PendingVerification {
    collector: Collector,
    seal: Arc<NewSeal>,
}

/// Status of a verification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VerifyStatus {
    /// Nonce of the verification.
    pub nonce: String,
    /// Whether new shares await verification.
    pub started: bool,
    /// Threshold of the new shares.
    pub t: u8,
    /// Number of new shares.
    pub n: u8,
    /// Number of new shares that were sent back.
    pub progress: usize,
}

/// Response to one share.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum VerifyResponse {
    /// More shares are required.
    More(VerifyStatus),
    /// The new shares have replaced the old ones.
    Done {
        /// Nonce of the verification.
        nonce: String,
        /// Always true.
        complete: bool,
        /// The reason why the root key was kept.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    },
}

impl VerifyStatus {
    /// Status before there are new shares.
    fn before(config: SealConfig) -> Self {
        Self { nonce: String::new(), started: false, t: config.secret_threshold, n: config.secret_shares, progress: 0 }
    }
}

impl PendingVerification {
    pub(super) fn new(seal: NewSeal, nonce: String) -> Self {
        Self { collector: Collector::new(nonce), seal: Arc::new(seal) }
    }

    pub(super) fn nonce(&self) -> &str {
        self.collector.nonce()
    }

    fn status(&self) -> VerifyStatus {
        let config = self.seal.config;
        VerifyStatus {
            nonce: self.nonce().to_owned(),
            started: true,
            t: config.secret_threshold,
            n: config.secret_shares,
            progress: self.collector.progress(),
        }
    }
}

impl Seal {
    /// `GET sys/rekey/verify`.
    ///
    /// # Errors
    /// If there is no rekey, or this node is not the active one of a cluster that may be rekeyed.
    pub fn rekey_verify_status(&self) -> Result<VerifyStatus, SealError> {
        self.needs_rekeyable()?;
        let progress = self.progress();
        let attempt = progress.rekey.as_ref().ok_or_else(|| SealError::invalid(NOTHING_TO_SEE))?;
        Ok(attempt.unverified.as_ref().map_or_else(|| VerifyStatus::before(attempt.config), PendingVerification::status))
    }

    /// Handles `DELETE sys/rekey/verify`: restarts the verification. The new shares stay the same.
    ///
    /// # Errors
    /// As [`Self::rekey_verify_status`].
    pub fn rekey_verify_restart(&self) -> Result<VerifyStatus, SealError> {
        self.needs_rekeyable()?;
        let nonce = entropy::random_uuid(self.ctx.entropy.as_ref());
        self.unverified(NOTHING_TO_SEE, |waiting| {
            waiting.collector = Collector::new(nonce);
            Ok(waiting.status())
        })
    }

    /// `POST sys/rekey/verify`: adds a new share, and puts the new seal in force once the threshold is reached.
    ///
    /// # Errors
    /// If there is nothing to verify, the share is invalid, or the shares are wrong.
    pub async fn rekey_verify(&self, request: &ShareRequest) -> Result<VerifyResponse, SealError> {
        let share = request.share()?;
        self.needs_rekeyable()?;
        let (collected, seal, nonce) = self.unverified("no rekey in progress", |waiting| {
            let nonce = waiting.nonce().to_owned();
            if request.nonce != nonce {
                return Err(SealError::Invalid(format!("incorrect nonce supplied; nonce for this verification is \"{nonce}\"")));
            }
            Ok((waiting.collector.add(share, waiting.seal.config.secret_threshold), waiting.seal.clone(), nonce))
        })?;
        let wrong = || SealError::invalid("rekey verification failed; incorrect key shares supplied");
        let combined = match collected {
            ShareOutcome::More => return self.rekey_verify_status().map(VerifyResponse::More),
            ShareOutcome::Duplicate => return Err(SealError::invalid("given key has already been provided during this verification")),
            ShareOutcome::Unfit(_) => return Err(wrong()),
            ShareOutcome::Combined(combined) => combined,
        };
        let is_new = UnsealKey::new(combined).is_some_and(|shown| seal.fresh.is(&shown));
        if !is_new {
            return Err(wrong());
        }
        Ok(VerifyResponse::Done { nonce, complete: true, warnings: self.activate_seal(&seal).await? })
    }

    fn unverified<T>(&self, none: &str, look: impl FnOnce(&mut PendingVerification) -> Result<T, SealError>) -> Result<T, SealError> {
        let mut progress = self.progress();
        let attempt = progress.rekey.as_mut().ok_or_else(|| SealError::invalid(none))?;
        look(attempt.unverified.as_mut().ok_or_else(|| SealError::invalid("no rekey verification in progress"))?)
    }
}
