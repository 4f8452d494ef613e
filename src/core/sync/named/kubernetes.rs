//! The destination `kubernetes`: each copy is an opaque Secret. Its `resourceVersion` is the condition of each update and deletion.

use std::sync::Arc;

use async_trait::async_trait;
use http::Method;
use serde_json::{Map, Value, json};

use super::{Content, Edit, KubernetesSettings, Store};
use crate::base::NodeContext;
use crate::sync::error::{Failure, TransferError};
use crate::sync::marker::{Hop, MARKER, has_other_owner};
use crate::sync::transfer::Cause;
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_uuid;
use coffer_crypto::jws::{ALGORITHMS, UnverifiedToken};
use coffer_sdk::external::json_api::error_text;
use coffer_sdk::external::{Connector, ExternalRequest, RetryAfter as _, call_once};
use coffer_sdk::{Host, base64};
use coffer_types::{Namespace, Timestamp};

/// The annotation that differs in each write. An update without a difference would keep the `resourceVersion`, for a late call to use.
const WRITE_ID: &str = "coffer-sync-write";
/// A Secret has up to 1 MiB, in base64, besides its metadata.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

pub struct KubernetesStore {
    settings: KubernetesSettings,
    connector: Arc<dyn Connector>,
    host: Host,
    entropy: Arc<dyn Entropy>,
}

impl KubernetesStore {
    pub fn new(ctx: &NodeContext, namespace: &Namespace, settings: KubernetesSettings) -> Self {
        Self { settings, connector: ctx.connector_for(namespace), host: ctx.host_access.host_for(namespace), entropy: ctx.entropy.clone() }
    }

    /// Returns `None` if the Secret `name` doesn't exist. An empty name is the collection.
    async fn call(&self, method: Method, name: &str, body: Option<&Value>) -> Result<Option<Value>, TransferError> {
        let path = format!("/api/v1/namespaces/{}/secrets/{name}", self.settings.namespace);
        let (request, trust) =
            self.settings.api().request(self.host, path.trim_end_matches('/')).map_err(|error| Failure::denied(error.0))?;
        let body = body.map(Value::to_string).unwrap_or_default().into();
        let request = ExternalRequest { method, body, longest: RESPONSE_BYTES_MAX, ..request };
        let response = call_once(self.connector.as_ref(), request, &trust).await.map_err(|error| Failure::external(error.0))?;
        let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let text = || format!("Kubernetes returned {}: {}", response.status, error_text(&response.body));
        match response.status {
            200..=202 if json["kind"].is_string() => Ok(Some(json)),
            // The 404 of a load balancer must not pass for a missing Secret.
            404 if json["details"]["kind"] == "secrets" => Ok(None),
            401 => Err(Failure::denied("Kubernetes rejects service_account_jwt: it may have expired").into()),
            404 => Err(Failure::denied(text()).into()),
            403 => Err(TransferError::Forbidden(text())),
            409 => Err(TransferError::Mismatch),
            400 | 413 | 422 => Err(TransferError::Refused(text())),
            _ => Err(Failure { retry_after: response.headers.retry_after(), ..Failure::external(text()) }.into()),
        }
    }
}

/// Returns the field `name` of an object, which is made an object too.
fn object_in<'o>(object: &'o mut Value, name: &str) -> &'o mut Value {
    let field = &mut object[name];
    if !field.is_object() {
        *field = json!({});
    }
    field
}

#[async_trait]
impl Store for KubernetesStore {
    async fn probe(&self) -> Result<(), TransferError> {
        self.read(MARKER).await.map(drop)
    }

    async fn read(&self, name: &str) -> Result<Option<Value>, TransferError> {
        match self.call(Method::GET, name, None).await? {
            Some(found) if !found["metadata"]["resourceVersion"].is_string() => Err(Failure::external("the response is no Secret").into()),
            found => Ok(found),
        }
    }

    fn plan(
        &self,
        name: &str,
        found: Option<Value>,
        content: Option<Content<'_>>,
        hop: &Hop<'_>,
        cause: Cause,
    ) -> Result<Option<Edit>, TransferError> {
        let generation = hop.generation_in(found.as_ref().and_then(|found| found["metadata"]["annotations"][MARKER].as_str()))?;
        let Some(content) = content else {
            let delete = |found: Value| json!({ "preconditions": { "resourceVersion": found["metadata"]["resourceVersion"] } });
            return Ok(found.filter(|_| generation.is_some()).map(delete).map(Edit::Delete));
        };
        if found.is_some() && generation.is_none() && !self.settings.overwrite {
            return Err(has_other_owner());
        }
        let data = Map::from_iter(content.fields.iter().map(|(key, text)| (key.clone(), base64::encode(text.expose().as_bytes()).into())));
        // The labels and annotations of others stay.
        let mut copy =
            found.unwrap_or_else(|| json!({ "apiVersion": "v1", "kind": "Secret", "type": "Opaque", "metadata": { "name": name } }));
        if cause == Cause::Check && generation == Some(hop.generation) && object_in(&mut copy, "data").as_object() == Some(&data) {
            return Ok(None);
        }
        copy["data"] = data.into();
        object_in(&mut copy["metadata"], "labels")["app.kubernetes.io/managed-by"] = "coffer".into();
        let annotations = object_in(&mut copy["metadata"], "annotations");
        (annotations[MARKER], annotations[WRITE_ID]) = (hop.appended_to(None).into(), random_uuid(self.entropy.as_ref()).into());
        Ok(Some(Edit::Put(copy)))
    }

    async fn apply(&self, name: &str, edit: Edit) -> Result<(), TransferError> {
        let written = match &edit {
            Edit::Delete(options) => return self.call(Method::DELETE, name, Some(options)).await.map(drop),
            Edit::Put(copy) if copy["metadata"]["resourceVersion"].is_null() => self.call(Method::POST, "", Some(copy)).await?,
            Edit::Put(copy) => self.call(Method::PUT, name, Some(copy)).await?,
        };
        written.map(drop).ok_or(TransferError::Mismatch)
    }

    fn expires(&self) -> Option<Timestamp> {
        let algorithms = ALGORITHMS.map(|(name, _)| name.to_owned());
        let claims = UnverifiedToken::parse(self.settings.credential(), &algorithms).ok()?.unverified();
        claims.get("exp")?.as_u64()?.checked_mul(1000).map(Timestamp)
    }
}
