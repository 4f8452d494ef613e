//! Client for the query APIs of AWS, such as IAM, EC2 and the Security Token Service (STS): signed forms, with responses in XML.

mod json;
mod service;

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub use json::JsonApi;
pub(crate) use service::request_target;
pub use service::{AwsService, USE_FIPS, default_endpoint, endpoint_in};

use super::{Connector, ExternalRequest, RetryAfter, RetryPolicy, TlsTrust, xml};
use crate::EngineError;
use coffer_crypto::aws_signature::{AwsSigner, amz_date};
use coffer_types::Timestamp;

/// Content type of all requests.
const CONTENT_TYPE: &str = "application/x-www-form-urlencoded";
/// Default and maximum of `max_retries`.
const RETRIES: u32 = 3;
const RETRIES_MAX: u32 = 10;
/// Header with the token of temporary credentials.
const SESSION_TOKEN: &str = "x-amz-security-token";
/// Error codes of AWS for temporary failures with status 400.
const TRANSIENT: [&str; 5] =
    ["IDPCommunicationError", "Throttling", "ThrottlingException", "RequestLimitExceeded", "TooManyRequestsException"];

/// An action with its parameters.
pub struct AwsRequest {
    action: &'static str,
    parameters: Vec<(String, String)>,
}

impl AwsRequest {
    /// Creates a request without parameters.
    pub fn new(action: &'static str) -> Self {
        Self { action, parameters: Vec::new() }
    }

    /// Adds a parameter, unless it is empty.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: &str) -> Self {
        if !value.is_empty() {
            self.parameters.push((name.into(), value.to_owned()));
        }
        self
    }

    /// Encodes the form like AWS's own clients: some compatible services encode it again to check the signature.
    fn form(&self, version: &str) -> String {
        const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
        let encoded = |text: &str| utf8_percent_encode(text, PLAIN).to_string().replace("%20", "+");
        let parameters = self.parameters.iter().map(|(name, value)| format!("&{}={}", encoded(name), encoded(value)));
        format!("Action={}&Version={version}", self.action) + &parameters.collect::<String>()
    }

    /// Sends the request without a signature, and retries while AWS is busy: for actions whose parameters contain the credentials.
    ///
    /// # Errors
    /// If AWS refuses the request or cannot be reached.
    pub async fn send_unsigned(self, connector: &dyn Connector, service: &AwsService) -> Result<AwsResponse, AwsError> {
        let request = ExternalRequest {
            method: Method::POST,
            url: request_target(&service.url).map_or_else(|| service.url.clone(), |(url, _)| url.into()),
            headers: vec![(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE))],
            body: self.form(service.version).into(),
            ..ExternalRequest::default()
        };
        let is_busy = |error: &AwsError| matches!(error, AwsError::Busy(..));
        RetryPolicy::new(RETRIES).retry(is_busy, || exchange(connector, service, self.action, request.clone())).await
    }

    /// Adds tags.
    #[must_use]
    pub fn with_tags<'t>(self, tags: impl IntoIterator<Item = (&'t String, &'t String)>) -> Self {
        tags.into_iter().zip(1..).fold(self, |ask, ((key, value), at)| {
            ask.with(format!("Tags.member.{at}.Key"), key).with(format!("Tags.member.{at}.Value"), value)
        })
    }
}

/// A response.
pub struct AwsResponse(String);

impl AwsResponse {
    /// Returns the texts of all elements with this name.
    pub fn all(&self, name: &str) -> Vec<String> {
        xml::texts(&self.0, name)
    }

    /// Returns the texts of all elements whose path ends with these names.
    pub fn all_at(&self, path: &[&str]) -> Vec<String> {
        xml::texts_at(&self.0, path)
    }

    /// Returns the value of the tag `key` in EC2's list of tags whose items are at `path`.
    pub fn tag_at(&self, path: &[&str], key: &str) -> Option<String> {
        xml::value_of_key(&self.0, path, key)
    }

    /// Returns the text of the first element with this name.
    ///
    /// # Errors
    /// If there is none.
    pub fn one(&self, name: &str) -> Result<String, AwsError> {
        self.all(name).into_iter().next().ok_or_else(|| AwsError::Away(format!("AWS returned no {name}")))
    }
}

/// Error of a call. The texts are for clients and contain no secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AwsError {
    /// AWS has refused the action.
    #[error("AWS refuses {action}: {code}: {message}")]
    Refused {
        /// Action of the request.
        action: &'static str,
        /// Error code, such as `NoSuchEntity`.
        code: String,
        /// Explanation of AWS.
        message: String,
    },
    /// AWS is busy, and may have requested a delay.
    #[error("{0}")]
    Busy(String, Option<Duration>),
    /// AWS cannot be reached.
    #[error("{0}")]
    Away(String),
}

impl RetryAfter for AwsError {
    fn retry_after(&self) -> Option<Duration> {
        if let Self::Busy(_, delay) = self { *delay } else { None }
    }
}

impl AwsError {
    /// Reports whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        !matches!(self, Self::Refused { .. })
    }

    /// Returns whether the named entity is missing.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if code == "NoSuchEntity")
    }

    /// Returns whether the entity to create exists already.
    pub fn is_there(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if code == "EntityAlreadyExists")
    }
}

impl From<AwsError> for EngineError {
    fn from(error: AwsError) -> Self {
        match error {
            AwsError::Refused { .. } => Self::Invalid(error.to_string()),
            AwsError::Away(text) | AwsError::Busy(text, _) => Self::Unavailable(text),
        }
    }
}

/// Client that signs requests with an access key.
#[derive(Clone, Copy)]
pub struct AwsClient<'c> {
    /// Opens the connections.
    pub connector: &'c dyn Connector,
    /// Id of the access key.
    pub access_key: &'c str,
    /// Secret of the access key.
    pub secret_key: &'c str,
    /// Token of temporary credentials.
    pub session_token: Option<&'c str>,
    /// Configured number of retries. Below zero: the default.
    pub max_retries: i64,
    /// Time of the signatures.
    pub now: Timestamp,
}

/// Returns the number of retries for a configured `max_retries`.
fn retries(max_retries: i64) -> u32 {
    u32::try_from(max_retries).map_or(RETRIES, |retries| retries.min(RETRIES_MAX))
}

/// Sends a request once, and distinguishes refusals from temporary failures.
async fn exchange(
    connector: &dyn Connector,
    service: &AwsService,
    action: &'static str,
    request: ExternalRequest,
) -> Result<AwsResponse, AwsError> {
    let response = super::call_once(connector, request, &TlsTrust::default()).await;
    let response = response.map_err(|error| AwsError::Away(error.to_string()))?;
    let text = String::from_utf8_lossy(&response.body).into_owned();
    if response.status == 200 {
        return Ok(AwsResponse(text));
    }
    let reply_text = |name| xml::texts(&text, name).into_iter().next().unwrap_or_default();
    let (code, message) = (reply_text("Code"), reply_text("Message"));
    if response.status >= 500 || code.is_empty() || TRANSIENT.contains(&code.as_str()) {
        let text = format!("{} answered {action} with status {} {code}", service.url, response.status);
        return Err(AwsError::Busy(text, response.headers.retry_after()));
    }
    Err(AwsError::Refused { action, code, message })
}

impl AwsClient<'_> {
    /// Sends a request. Retries with exponential back-off while AWS is busy or unreachable.
    ///
    /// # Errors
    /// If AWS refuses the request, or the last retry fails.
    pub async fn send(&self, service: &AwsService, request: AwsRequest) -> Result<AwsResponse, AwsError> {
        let (body, policy) = (request.form(service.version), RetryPolicy::new(retries(self.max_retries)));
        policy.retry(AwsError::is_transient, || self.try_once(service, request.action, &body)).await
    }

    async fn try_once(&self, service: &AwsService, action: &'static str, body: &str) -> Result<AwsResponse, AwsError> {
        exchange(self.connector, service, action, self.call(service, body)?).await
    }

    fn call(&self, service: &AwsService, body: &str) -> Result<ExternalRequest, AwsError> {
        let invalid = || AwsError::Away(format!("{:?} is no valid address of AWS", service.url));
        let (url, host) = request_target(&service.url).ok_or_else(invalid)?;
        let signer = AwsSigner { access_key: self.access_key, secret_key: self.secret_key, region: &service.region, service: service.name };
        let date = amz_date(self.now);
        let mut signed = vec![("host", host.as_str()), ("content-type", CONTENT_TYPE)];
        signed.extend(self.session_token.map(|token| (SESSION_TOKEN, token)));
        let header = |name: HeaderName, text: &str| HeaderValue::from_str(text).map(|value| (name, value)).map_err(|_| invalid());
        let mut headers = vec![
            header(header::HOST, &host)?,
            header(header::CONTENT_TYPE, CONTENT_TYPE)?,
            header(HeaderName::from_static("x-amz-date"), &date)?,
            header(header::AUTHORIZATION, &signer.authorization_at(url.path(), &date, &signed, body.as_bytes()))?,
        ];
        headers.extend(self.session_token.map(|token| header(HeaderName::from_static(SESSION_TOKEN), token)).transpose()?);
        Ok(ExternalRequest {
            method: Method::POST,
            url: url.to_string(),
            headers,
            body: body.to_owned().into(),
            ..ExternalRequest::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_are_encoded_like_those_of_aws_clients() {
        let ask = AwsRequest::new("PutUserPolicy").with("PolicyDocument", r#"{"a": "s3:*~/ü"}"#).with("Path", "");
        assert_eq!(
            ask.form("2010-05-08"),
            "Action=PutUserPolicy&Version=2010-05-08&PolicyDocument=%7B%22a%22%3A+%22s3%3A%2A~%2F%C3%BC%22%7D"
        );
    }
}
