//! Requests to the JSON APIs of AWS, such as KMS and Secrets Manager.

use http::{HeaderName, Method, header};
use serde_json::Value;

use super::request_target;
use crate::external::credentials::AwsCredentials;
use crate::external::json_api::secret_header;
use crate::external::{ExternalError, ExternalRequest};
use coffer_crypto::aws_signature::{AwsSigner, amz_date};
use coffer_types::Timestamp;

/// The address of a JSON API.
#[derive(Clone, Copy, Debug)]
pub struct JsonApi<'a> {
    /// Name of the service in signatures.
    pub service: &'a str,
    /// URL of the service.
    pub endpoint: &'a str,
    /// Region for signatures.
    pub region: &'a str,
}

impl JsonApi<'_> {
    /// Returns the signed request for an action, such as `TrentService.Sign`.
    ///
    /// # Errors
    /// If the endpoint is no URL, or a credential can't be sent in a header.
    pub fn request(
        self,
        credentials: &AwsCredentials,
        now: Timestamp,
        target: &str,
        body: &Value,
    ) -> Result<ExternalRequest, ExternalError> {
        let (url, host) = request_target(self.endpoint).ok_or_else(|| ExternalError::new("the endpoint is no URL"))?;
        let AwsCredentials { access_key, secret_key, session_token } = credentials;
        let (date, body) = (amz_date(now), body.to_string());
        let mut signed = vec![("host", host.as_str()), ("content-type", "application/x-amz-json-1.1"), ("x-amz-target", target)];
        signed.extend(session_token.as_ref().map(|token| ("x-amz-security-token", token.expose().as_str())));
        let signer = AwsSigner { access_key, secret_key: secret_key.expose(), region: self.region, service: self.service };
        let authorization = signer.authorization_at(url.path(), &date, &signed, body.as_bytes());
        signed.push(("x-amz-date", &date));
        let mut headers = vec![secret_header(header::AUTHORIZATION, "access_key or region", &authorization)?];
        for (name, value) in signed {
            headers.push(secret_header(HeaderName::from_static(name), name, value)?);
        }
        Ok(ExternalRequest { method: Method::POST, url: url.into(), headers, body: body.into(), ..ExternalRequest::default() })
    }
}
