//! Exchanges an activation token for its bundle.

use super::Activation;
use super::bundle::{ActivationBundle, ActivationToken};
use crate::node::seal::join::JoinTarget;
use crate::set::site::cannot;
use coffer_sdk::{Call, EngineError};

impl Activation {
    /// The activation token in the request, and the API address for unwrapping it.
    pub(super) async fn activation(&self, call: &Call<'_>) -> Result<(ActivationToken, JoinTarget), EngineError> {
        let text = call.data().required_text("token")?;
        let activation = ActivationToken::read(&text).ok_or_else(|| cannot("invalid activation token"))?;
        let configured = call.data().text("primary_api_addr")?.unwrap_or_default();
        let leader_api_addr = if configured.is_empty() { activation.api_addr.clone() } else { configured };
        if leader_api_addr.is_empty() {
            return Err(cannot("the token does not contain the primary's API address: supply primary_api_addr"));
        }
        Ok((activation, JoinTarget { leader_api_addr, leader_ca_cert: authorities(call).await?, ..JoinTarget::default() }))
    }

    /// Exchanges the activation token in the request for its bundle. Only this cluster can repeat the exchange.
    pub async fn unwrapped(&self, call: &Call<'_>) -> Result<ActivationBundle, EngineError> {
        if let Some(bundle) = self.decrypt_activation(&call.data().required_text("token")?, call.now)? {
            return if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) };
        }
        let (activation, target) = self.activation(call).await?;
        self.check_token_type(&activation, &target).await?;
        let claim = self.claim(&activation.token).map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let envelope = self.member_client.unwrap(&target, &activation.whole, &claim).await.map_err(|why| {
            let addr = &target.leader_api_addr;
            let text = format!("error unwrapping secondary token at {addr}: {why} (primary_api_addr names another node of the primary)");
            EngineError::Invalid(text)
        })?;
        let bundle = ActivationBundle::of_envelope(&envelope);
        let bundle = bundle.ok_or_else(|| self.site.wrong_role("the token was not made by primary/secondary-token"))?;
        if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) }
    }

    /// Rejects a token for the other type of replication before it is used. If the primary doesn't describe the token, unwrapping decides.
    async fn check_token_type(&self, activation: &ActivationToken, target: &JoinTarget) -> Result<(), EngineError> {
        let origin = self.member_client.look(target, "sys/wrapping/lookup", Some(&activation.whole)).await.unwrap_or_default();
        let path = origin["data"]["creation_path"].as_str().unwrap_or_default();
        let is_token = path.starts_with("sys/replication/") && path.ends_with("/secondary-token");
        if is_token && path.starts_with("sys/replication/dr/") != self.site.is_dr() { Err(self.other_type()) } else { Ok(()) }
    }

    pub(super) fn other_type(&self) -> EngineError {
        cannot(if self.site.is_dr() {
            "this token is for performance replication: use sys/replication/performance/secondary/enable, or get one from \
             sys/replication/dr/primary/secondary-token"
        } else {
            "this token is for DR replication: use sys/replication/dr/secondary/enable, or get one from \
             sys/replication/performance/primary/secondary-token"
        })
    }
}

/// Reads `ca_file`, or all files in `ca_path`, from this server's disk. They are used only for calls to the primary's API.
async fn authorities(call: &Call<'_>) -> Result<String, EngineError> {
    let file = call.data().text("ca_file")?.unwrap_or_default();
    let folder = call.data().text("ca_path")?.unwrap_or_default();
    let unreadable = |error: std::io::Error| EngineError::Invalid(format!("ca_file or ca_path cannot be read: {error}"));
    if !file.is_empty() {
        return tokio::fs::read_to_string(&file).await.map_err(unreadable);
    }
    let mut all = String::new();
    if !folder.is_empty() {
        let mut entries = tokio::fs::read_dir(&folder).await.map_err(unreadable)?;
        while let Some(entry) = entries.next_entry().await.map_err(unreadable)? {
            if entry.path().extension().is_some_and(|extension| extension == "pem" || extension == "crt") {
                all.push_str(&tokio::fs::read_to_string(entry.path()).await.map_err(unreadable)?);
                all.push('\n');
            }
        }
    }
    Ok(all)
}
