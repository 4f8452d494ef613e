//! One-time passcodes across clusters: a secondary has its primary mark each passcode as used before it issues a token.
//!
//! While the primary is unreachable, a passcode is valid once in each cluster, so that logins keep working.

use super::Logins;
use crate::base::RequestError;
use crate::pipeline::prepare::RequestContext;
use crate::pipeline::remote::{PasscodeResult, PasscodeUse};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

impl Logins {
    /// On a secondary, has the primary mark the passcodes as used that `txn` accepts.
    ///
    /// # Errors
    /// If one of them was used in another cluster.
    pub async fn use_passcodes(&self, ctx: RequestContext<'_>, txn: &mut Txn) -> Result<(), RequestError> {
        if !txn.reader().role().is_secondary() {
            return Ok(());
        }
        let passcodes = self.mfa.accepted_passcodes(txn)?;
        if passcodes.is_empty() {
            return Ok(());
        }
        match self.primary.call(&PasscodeUse { request_id: ctx.request.id.to_string(), passcodes }).await {
            Ok(replied) if replied.reply.used_before => {
                Err(EngineError::Forbidden("code already used in another cluster; wait for the next code".to_owned()).into())
            }
            Ok(_) => Ok(()),
            Err(error) => {
                tracing::warn!(%error, "the primary has not recorded a passcode, which is valid once in each cluster");
                Ok(())
            }
        }
    }

    /// On the primary: marks the passcodes of a login at a secondary as used.
    pub async fn use_passcodes_of_secondary(&self, used: &PasscodeUse) -> Result<PasscodeResult, RequestError> {
        let are_new = self.context.write(|txn| self.mfa.use_passcodes(txn, &used.passcodes, &used.request_id)).await?;
        Ok(PasscodeResult { used_before: !are_new })
    }
}
