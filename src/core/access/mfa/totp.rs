//! TOTP passcodes.
//!
//! A passcode is valid once: its period is stored in the transaction that issues the token, and a secondary also has its primary store it
//! (`pipeline::stages::login::passcodes`). Failed attempts are counted in memory, by entity and method.

use serde::{Deserialize, Serialize};

use super::Mfa;
use super::rows::TotpMethod;
use crate::base::identity_keys as keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_sdk::totp::TotpKey;
use coffer_types::{RowKey, Timestamp};

/// A passcode that a login used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedPasscode {
    /// Id of the entity.
    pub entity: String,
    /// Id of the MFA method.
    pub method: String,
    /// The period that the passcode is for.
    pub period: u64,
}

impl Mfa {
    /// The passcodes that [`Self::check`] has accepted in `txn`.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn accepted_passcodes(&self, txn: &mut Txn) -> Result<Vec<UsedPasscode>, EngineError> {
        let mut accepted = Vec::new();
        let written: Vec<RowKey> = txn.written_rows().map(|(row, _)| row).cloned().collect();
        for row in written {
            let Some((entity, method)) = keys::split_mfa_used(&row.path) else { continue };
            let period: Option<u64> = txn.get_json(&row)?;
            accepted.extend(period.map(|period| UsedPasscode { entity: entity.to_owned(), method: method.to_owned(), period }));
        }
        Ok(accepted)
    }

    /// Marks passcodes as used that a secondary has accepted for the request `request_id`. Returns `false` if one of them was used before by
    /// another request.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn use_passcodes(&self, txn: &mut Txn, passcodes: &[UsedPasscode], request_id: &str) -> Result<bool, EngineError> {
        for UsedPasscode { entity, method, period } in passcodes {
            let (used, used_by) = (keys::mfa_used(entity, method), keys::mfa_used_by(entity, method));
            let last: Option<u64> = txn.get_json(&used)?;
            let is_repeated = last == Some(*period) && txn.get_json::<String>(&used_by)?.is_some_and(|id| id == request_id);
            if !is_repeated && last.is_some_and(|last| last >= *period) {
                return Ok(false);
            }
            txn.put_json(used, period);
            txn.put_json(used_by, &request_id);
        }
        Ok(true)
    }

    /// Checks a passcode, and marks it as used.
    pub(super) fn check_totp(
        &self,
        txn: &mut Txn,
        method: &TotpMethod,
        entity: &str,
        code: Option<&str>,
        now: Timestamp,
    ) -> Result<(), EngineError> {
        let refused = |text: String| Err(EngineError::Forbidden(text));
        let Some(code) = code else { return refused(format!("the method ID {} needs one passcode", method.id)) };
        if let Err(secs) = self.attempts.may_try(entity, method, now) {
            return refused(format!(
                "maximum TOTP validation attempts exceeded the allowed attempts {}. Please try again in {secs} seconds",
                method.max_validation_attempts
            ));
        }
        let key: Option<TotpKey> = txn.get_json(&keys::mfa_key(entity, &method.id))?;
        let period = key.as_ref().and_then(|key| key.period_of(code, now.secs()));
        let used = keys::mfa_used(entity, &method.id);
        match period {
            Some(period) if txn.get_json::<u64>(&used)?.is_none_or(|last| last < period) => {
                txn.put_json(used, &period);
                self.attempts.record_success(entity, method);
                Ok(())
            }
            Some(_) => refused("code already used; new code is available in a moment".to_owned()),
            None => {
                self.attempts.record_failure(entity, method, now);
                refused(format!("login MFA validation failed for methodID: [{}]", method.id))
            }
        }
    }
}
