//! Surroundings of engines during a move: no other servers, and the password policies of the backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;

use crate::access::password_policy::PasswordPolicy;
use coffer_crypto::Entropy;
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust};
use coffer_sdk::{EngineError, PasswordGenerator};
use coffer_types::Secret;

/// Rejects all connections: a move needs only the backup.
pub(super) struct Offline;

#[async_trait]
impl Connector for Offline {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Err(ExternalError::new(format!("{host}:{port} is not contacted during a move")))
    }
    async fn secure(&self, _: Box<dyn ConnectionStream>, host: &str, _: &TlsTrust) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Err(ExternalError::new(format!("{host} is not contacted during a move")))
    }
}

/// Password policies of the backup.
pub(super) struct BackupPasswords {
    pub(super) policies: BTreeMap<String, PasswordPolicy>,
    pub(super) entropy: Arc<dyn Entropy>,
}

impl PasswordGenerator for BackupPasswords {
    fn generate(&self, policy: &str) -> Result<Secret<String>, EngineError> {
        let password = self.policies.get(policy).and_then(|policy| policy.generate(self.entropy.as_ref()));
        password.ok_or_else(|| EngineError::invalid(format!("the backup has no usable password policy {policy:?}")))
    }
}
