//! PingID as a second factor, through the operation AuthenticateOnline of its API. Requests and responses are JWS messages, signed with the
//! key of the settings file.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderValue, Method, header};
use serde_json::{Value, json};
use url::Url;

use super::providers::{APPROVAL_MAX, Challenge, Verdict, text};
use super::rows::PingIdAccount;
use crate::base::NodeContext;
use coffer_crypto::entropy::random_uuid;
use coffer_crypto::hash::Hash;
use coffer_crypto::jws::Jws;
use coffer_sdk::EngineError;
use coffer_sdk::external::{ExternalError, ExternalRequest, TlsTrust, call};
use coffer_types::{Secret, object};

const API_VERSION: &str = "4.9";
/// Value of `errorId` if the user has approved.
const APPROVED: u64 = 200;
const SETTINGS: [&str; 7] = ["use_base64_key", "use_signature", "token", "idp_url", "org_alias", "admin_url", "authenticator_url"];

impl PingIdAccount {
    /// Parses the settings file for third-party clients: lines of `NAME=VALUE`, and comments.
    ///
    /// # Errors
    /// If a setting is missing, unknown or invalid. The text contains nothing from the file.
    pub fn parse(file: &str) -> Result<Self, EngineError> {
        let invalid = |reason: &str| EngineError::Invalid(format!("settings_file_base64: {reason}"));
        let mut settings = BTreeMap::new();
        for (number, line) in (1..).zip(file.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let setting = line.split_once('=').filter(|(name, _)| SETTINGS.contains(name));
            let (name, value) = setting.ok_or_else(|| invalid(&format!("line {number} sets none of {}", SETTINGS.join(", "))))?;
            settings.insert(name, value);
        }
        let optional = |name: &str| settings.get(name).copied().unwrap_or_default();
        let required =
            |name: &str| Some(optional(name)).filter(|value| !value.is_empty()).ok_or_else(|| invalid(&format!("{name} is missing")));
        let key = coffer_sdk::base64::decode(required("use_base64_key")?).map_err(|_| invalid("use_base64_key is not base64"))?;
        let idp_url = required("idp_url")?;
        if !Url::parse(idp_url).is_ok_and(|url| ["https", "http"].contains(&url.scheme())) {
            return Err(invalid("idp_url must be a URL that begins with https:// or http://"));
        }
        Ok(Self {
            idp_url: idp_url.to_owned(),
            org_alias: required("org_alias")?.to_owned(),
            token: required("token")?.as_bytes().to_vec().into(),
            key: key.into(),
            use_signature: optional("use_signature") == "true",
            admin_url: optional("admin_url").to_owned(),
            authenticator_url: optional("authenticator_url").to_owned(),
        })
    }
}

/// Sends a push notification and waits for the user.
pub(super) async fn verify(ctx: &NodeContext, account: &PingIdAccount, challenge: &Challenge<'_>) -> Result<Verdict, ExternalError> {
    if challenge.passcode.is_some() {
        return Ok(Verdict::refused("a PingID method takes no passcode: omit it to get a push notification"));
    }
    let token = std::str::from_utf8(account.token.expose()).map_err(|_| ExternalError::new("token is not text"))?;
    // PingID returns `clientData` unchanged, so a recorded approval is not valid for another login.
    let nonce = random_uuid(ctx.entropy.as_ref());
    let timestamp = ctx.now().rfc3339().replace('T', " ").replace('Z', "");
    let payload = json!({
        "reqHeader": { "locale": "en", "orgAlias": account.org_alias, "secretKey": token, "timestamp": timestamp, "version": API_VERSION },
        "reqBody": { "spAlias": "web", "userName": challenge.username, "authType": "CONFIRM", "clientData": nonce },
    });
    let request = ExternalRequest {
        method: Method::POST,
        url: format!("{}/rest/4/authonline/do", account.idp_url.trim_end_matches('/')),
        headers: vec![(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))],
        body: signed(&account.key, &json!({ "alg": "HS256", "org_alias": account.org_alias, "token": token }), &payload).into(),
        // PingID responds when the user has decided. The caller's deadline expires before this timeout.
        patience: 2 * APPROVAL_MAX,
        ..ExternalRequest::default()
    };
    let response = call(challenge.connector, request, &TlsTrust::default()).await?;
    let unsigned =
        || ExternalError(format!("PingID returned status {} without a valid signature: check the settings file", response.status));
    let body = &verified(&account.key, &response.body).ok_or_else(unsigned)?["responseBody"];
    if response.status != 200 || body["errorId"] != APPROVED {
        return Ok(Verdict::Refused(format!("PingID authentication failed: {}", text(&body["errorMsg"]))));
    }
    if body["clientData"] == nonce {
        Ok(Verdict::Approved)
    } else {
        Err(ExternalError::new("PingID returned the approval of another request"))
    }
}

fn signed(key: &Secret<Vec<u8>>, header: &Value, payload: &Value) -> String {
    let input = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{input}.{}", URL_SAFE_NO_PAD.encode(Hash::Sha2_256.hmac(key, input.as_bytes())))
}

/// Returns the payload of a message that is signed with `key`.
fn verified(key: &Secret<Vec<u8>>, message: &[u8]) -> Option<Value> {
    let mut parts = std::str::from_utf8(message).ok()?.trim().splitn(3, '.');
    let jws = Jws::flattened(&object(json!({ "protected": parts.next(), "payload": parts.next(), "signature": parts.next() }))).ok()?;
    jws.is_authenticated_by(key)?.then(|| serde_json::from_slice(&jws.payload).ok())?
}
