//! One-time passcodes across clusters: a secondary has its primary mark each passcode as used before it issues a token.
//!
//! While the primary is unreachable, a passcode is valid once in each cluster, so that logins keep working.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::access::mfa::UsedPasscode;
use crate::base::RequestError;
use crate::pipeline::{Pipeline, RequestContext};
use crate::replication::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::object;

/// Internal path of a secondary's list of passcodes. No endpoint has this path, so clients cannot call it.
pub(in crate::pipeline) const USE_PASSCODES: &str = "sys/internal/mfa/use";

/// Passcodes that a login at a secondary uses.
#[derive(Debug, Serialize, Deserialize)]
struct PasscodeUse {
    /// Id of the login request. A repeated call with the same id succeeds again.
    request_id: String,
    passcodes: Vec<UsedPasscode>,
}

impl Pipeline {
    /// On a secondary, has the primary mark the passcodes as used that `txn` accepts.
    ///
    /// # Errors
    /// If one of them was used in another cluster.
    pub(super) async fn use_passcodes(&self, ctx: RequestContext<'_>, txn: &mut Txn) -> Result<(), RequestError> {
        if !txn.reader().role().is_secondary() {
            return Ok(());
        }
        let passcodes = self.mfa.accepted_passcodes(txn)?;
        if passcodes.is_empty() {
            return Ok(());
        }
        let request_id = ctx.request.id.to_string();
        let data = object(json!(PasscodeUse { request_id: request_id.clone(), passcodes }));
        match self.primary.send(PrimaryWriteRequest::of_cluster(request_id, USE_PASSCODES, data)).await {
            Ok(response) => match response.data.as_ref().and_then(|data| data.get("used_before")).and_then(Value::as_bool) {
                Some(true) => Err(EngineError::Forbidden("code already used in another cluster; wait for the next code".to_owned()).into()),
                Some(false) => Ok(()),
                None => {
                    tracing::warn!(status = response.status, "the primary did not record a passcode, it may run an earlier version");
                    Ok(())
                }
            },
            Err(error) => {
                tracing::warn!(%error, "the primary is unreachable, a passcode is valid once in each cluster");
                Ok(())
            }
        }
    }

    /// On the primary: marks the passcodes of a login at a secondary as used. `None` if another node must do it.
    pub(in crate::pipeline) async fn use_passcodes_of_secondary(&self, data: Map<String, Value>) -> Option<PrimaryWriteResponse> {
        if !self.is_active_primary() {
            return None;
        }
        let Ok(PasscodeUse { request_id, passcodes }) = serde_json::from_value(Value::Object(data)) else {
            return Some(self.error_response(&EngineError::invalid("invalid list of passcodes").into()));
        };
        let are_new = self.context.write(|txn| self.mfa.use_passcodes(txn, &passcodes, &request_id)).await;
        self.respond_to_secondary(are_new.map(|are_new| Some(object(json!({ "used_before": !are_new })))))
    }
}
