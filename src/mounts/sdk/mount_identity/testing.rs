//! Identities for tests of engines, with in-memory token services.

use std::sync::Arc;

use serde_json::json;

use super::{IdentityProvider, MountIdentity};
use crate::EngineKind;
use crate::external::credentials::{AwsSource, AzureSource, GoogleSource, ServerIdentity};
use crate::external::web::serve;
use crate::harness::Harness;
use coffer_types::{Secret, Ttl};

/// Host of the metadata service.
pub const METADATA: &str = "metadata.example";

#[derive(Debug)]
struct TestIdentity;

impl IdentityProvider for TestIdentity {
    fn server_identity(&self) -> Result<Arc<dyn ServerIdentity>, String> {
        Ok(Arc::new(Self))
    }
    fn identity_token(&self, _: &str, ttl: Ttl) -> Result<Secret<String>, String> {
        Ok(Secret::new(format!("jwt-{}", ttl.0)))
    }
}

impl ServerIdentity for TestIdentity {
    fn aws(&self, _: &str) -> Result<AwsSource, String> {
        Ok(AwsSource::Instance { origin: format!("http://{METADATA}") })
    }
    fn azure(&self, _: &str, _: &str, _: &str) -> Result<AzureSource, String> {
        Ok(AzureSource::Instance { origin: format!("http://{METADATA}"), client_id: None })
    }
    fn google(&self) -> Result<GoogleSource, String> {
        Ok(GoogleSource::MetadataServer { origin: format!("http://{METADATA}") })
    }
}

/// Opens the mount again with an identity, whose tokens are `jwt-TTL`. The metadata service issues `access_token`, and so does Google for
/// the audience `https://pool` and the account `coffer@ops`.
pub fn provide(harness: &mut Harness, kind: &EngineKind, access_token: &'static str) {
    harness.mount.identity = MountIdentity(Some(Arc::new(TestIdentity)));
    harness.engine = (kind.open)(harness.mount.clone());
    serve(&harness.connector, METADATA, 80, move |_| (200, json!({ "access_token": access_token, "expires_in": 3600 })));
    serve(&harness.connector, "sts.googleapis.com", 443, |request| {
        let is_trusted = request.body.contains("&audience=%2F%2Fpool&") && request.body.ends_with("&subject_token=jwt-3600");
        if is_trusted { (200, json!({ "access_token": "federated" })) } else { (400, json!({ "error": "invalid_target" })) }
    });
    serve(&harness.connector, "iamcredentials.googleapis.com", 443, move |request| {
        let is_allowed = request.authorization == "Bearer federated" && request.path.ends_with("/coffer@ops:generateAccessToken");
        (if is_allowed { 200 } else { 403 }, json!({ "accessToken": access_token, "expireTime": "2026-01-01T01:00:00Z" }))
    });
}
