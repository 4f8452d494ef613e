//! `config/access`: address of Consul, and the token that creates others. Without a token, Coffer bootstraps Consul's ACLs.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Consul;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::toolkit::ApiAccess;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};
use coffer_types::{fields_of, object};

/// External task: bootstraps the ACLs, and stores `access` with the first token.
#[derive(Serialize, Deserialize)]
pub(super) struct Bootstrap {
    /// Uses `secret` as the token.
    access: ApiAccess,
    /// Proposed token. Consul 1.15 and later uses it, so a retry finds the token of an interrupted attempt. Earlier versions generate one.
    secret: String,
    /// Stored access at the time of the request.
    replaces: Option<ApiAccess>,
}

/// `GET config/access`.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(access) = ApiAccess::load(storage)? else { return Ok(Reply::not_found()) };
    let (scheme, address) = access.address.split_once("://").unwrap_or_default();
    Ok(Reply::json(json!({ "address": address, "scheme": scheme })))
}

/// `POST config/access`.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = ApiAccess::load(storage)?;
    let (stored_scheme, stored_address) = stored.as_ref().and_then(|access| access.address.split_once("://")).unzip();
    let mut address = match stored_address {
        Some(address) if call.data().get("address").is_none() => address.to_owned(),
        _ => call.data().required_text("address")?,
    };
    if !address.contains("://") {
        let scheme = call.data().text("scheme")?;
        address = format!("{}://{address}", scheme.as_deref().or(stored_scheme).filter(|scheme| !scheme.is_empty()).unwrap_or("http"));
    }
    if call.data().text("token")?.map_or(stored.is_some(), |token| !token.is_empty()) {
        stored.unwrap_or_default().updated(&address, call.data())?.store(storage);
        return Ok(Reply::empty());
    }
    let (secret, mut data) = (random_uuid(call.mount.entropy.as_ref()), call.data().clone());
    data.0.insert("token".to_owned(), json!(secret));
    let access = stored.clone().unwrap_or_default().updated(&address, &data)?;
    Ok(Reply::empty().with_external_task(fields_of(&Bootstrap { access, secret, replaces: stored })))
}

impl Bootstrap {
    pub(super) async fn run(self, engine: &Consul, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        if json!(ApiAccess::load(storage)?) != json!(self.replaces) {
            return Err(EngineError::invalid("another request has changed config/access: try again"));
        }
        let token = match engine.call_with(&self.access, Method::PUT, "bootstrap", &json!({ "BootstrapSecret": self.secret })).await {
            Err(EngineError::AsFailure(refusal)) => match engine.call_with(&self.access, Method::GET, "token/self", &Value::Null).await {
                Err(EngineError::AsFailure(_)) => return Err(EngineError::invalid(format!("missing token, and no bootstrap: {refusal}"))),
                token => token?,
            },
            token => token?,
        };
        let (address, data) =
            (self.access.address.clone(), FieldData(object(json!({ "token": token["SecretID"].as_str().unwrap_or_default() }))));
        self.access.updated(&address, &data)?.store(storage);
        Ok(())
    }
}
