//! Runs the requests of `initialize` through the node's API, so they are authorized and audited like those of a client.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::access::AccessCheck;
use super::evaluate::Evaluator;
use super::request_fields::{is_read, rotates_root, texts, writes_below};
use crate::server::config::{InitializeStanza, RequestStanza};
use crate::server::node::Node;
use coffer_core::{NodeState, RawRequest, RequestServer as _};
use coffer_types::Secret;

/// Timeout for becoming active, at first and after a request that restarts the services.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(30);
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-');

/// Client of a new cluster.
pub struct Runner<'n> {
    /// The founder.
    pub node: &'n Node,
    /// Token of requests without `token`.
    pub root_token: Secret<String>,
    /// Evaluator with the inputs.
    pub evaluator: Evaluator,
    /// The access that outlasts the root token.
    pub access: AccessCheck,
}

impl Runner<'_> {
    /// Runs all requests in order, then revokes the root token with its children.
    pub async fn run(mut self, stanzas: &[InitializeStanza]) -> anyhow::Result<()> {
        for stanza in stanzas {
            if self.evaluator.evaluate(&stanza.when).with_context(|| format!("{stanza:?}"))? == false {
                tracing::info!(initialize = stanza.name, "self-initialization skips a stanza");
                continue;
            }
            for request in &stanza.requests {
                self.run_request(&stanza.name, request).await.with_context(|| format!("{stanza:?}, request {:?}", request.name))?;
            }
        }
        self.access.check()?;
        let (status, _) = self.send(&json!({ "operation": "update", "path": "auth/token/revoke-self" })).await?;
        // 403: a request has revoked the token already.
        let is_revoked = matches!(status, 204 | 403) && !self.node.core.is_token_valid(&self.root_token);
        ensure!(is_revoked, "auth/token/revoke-self returned status {status} for the root token");
        Ok(())
    }

    async fn run_request(&mut self, initialize: &str, request: &RequestStanza) -> anyhow::Result<()> {
        if self.evaluator.evaluate(&request.when)? == false {
            tracing::info!(initialize, request = request.name, "self-initialization skips a request");
            return Ok(());
        }
        let fields = self.evaluator.evaluate(&request.fields)?;
        // An incomplete cluster is discarded, and with it the only copy of a rotated credential.
        ensure!(
            !rotates_root(&fields),
            "rotate-root is refused here, because a later failure would lose the new credential. \
             Set rotation_period in the configuration, or rotate once the cluster runs"
        );
        tracing::info!(initialize, request = request.name, "self-initialization runs a request");
        let (status, response) = self.send(&fields).await?;
        let mut redactor = self.evaluator.redactor.clone();
        let mut data = fields["data"].clone();
        if let Some(data) = data.as_object_mut().filter(|_| writes_below(&fields, &["sys/auth/", "sys/mounts/", "sys/audit/"])) {
            data.remove("type");
        }
        redactor.add(&json!([data, fields["token"], fields["headers"]]));
        let messages = |key: &str| redactor.redact(&texts(&response[key]).join("; "));
        let (errors, warnings) = (messages("errors"), messages("warnings"));
        if !warnings.is_empty() {
            tracing::warn!(initialize, request = request.name, warnings, "a request of self-initialization returned warnings");
        }
        let is_empty_read = status == 404 && errors.is_empty() && is_read(&fields);
        let is_success = (200..300).contains(&status) || is_empty_read;
        if !is_success {
            ensure!(fields["allow_failure"] == true, "status {status}: {errors}");
            tracing::warn!(initialize, request = request.name, status, errors, "a request with allow_failure failed");
        }
        if is_success {
            self.access.record(&fields, &response);
        }
        self.evaluator.record(initialize, &request.name, fields, is_success.then_some(response));
        Ok(())
    }

    async fn send(&self, fields: &Value) -> anyhow::Result<(u16, Value)> {
        let mut node_state = self.node.core.lifecycle().follow_node_state();
        let is_active = async { node_state.wait_for(|state| *state == NodeState::Active).await.is_ok() };
        if tokio::time::timeout(ACTIVE_TIMEOUT, is_active).await == Ok(true)
            && let Some(response) = self.node.api.serve(raw_request(fields, &self.root_token)).await
        {
            return Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default()));
        }
        bail!("the node is not active")
    }
}

/// Returns the members of a map, with one pair for each item of a list.
fn pairs(map: &Value) -> impl Iterator<Item = (&str, String)> {
    map.as_object().into_iter().flatten().flat_map(|(key, value)| texts(value).into_iter().map(move |text| (key.as_str(), text)))
}

fn raw_request(fields: &Value, root_token: &Secret<String>) -> RawRequest {
    let method = match fields["operation"].as_str() {
        Some("read") => "GET",
        Some("list") => "LIST",
        Some("patch") => "PATCH",
        Some("delete") => "DELETE",
        _ => "POST",
    };
    let path = utf8_percent_encode(fields["path"].as_str().unwrap_or_default().trim_start_matches('/'), ESCAPED_IN_PATH);
    let (uri, body) = match &fields["data"] {
        Value::Null => (format!("/v1/{path}"), String::new()),
        data if is_read(fields) => (
            format!("/v1/{path}?{}", url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs(data)).finish()),
            String::new(),
        ),
        data => (format!("/v1/{path}"), data.to_string()),
    };
    let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let token = fields["token"].as_str().unwrap_or(root_token.expose());
    let defaults = [("content-type", content_type.to_owned()), ("x-vault-token", token.to_owned())];
    let headers = defaults.into_iter().filter(|(_, value)| !value.is_empty()).chain(pairs(&fields["headers"]));
    let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.into_bytes())).collect();
    RawRequest { method: method.to_owned(), uri, headers, body: body.into(), ..RawRequest::default() }
}
