//! Errors of ACME: problem documents for clients (RFC 8555, 6.7), and internal errors.

use serde::{Deserialize, Serialize};

use super::json;
use coffer_sdk::{BarrierError, EngineError, FieldError, Reply};

/// A type of problem, with its HTTP status.
#[derive(Clone, Copy, Debug)]
pub struct ProblemType(&'static str, u16);

pub const ACCOUNT_DOES_NOT_EXIST: ProblemType = ProblemType("accountDoesNotExist", 400);
pub const ALREADY_REVOKED: ProblemType = ProblemType("alreadyRevoked", 400);
pub const BAD_CSR: ProblemType = ProblemType("badCSR", 400);
pub const BAD_NONCE: ProblemType = ProblemType("badNonce", 400);
pub const BAD_PUBLIC_KEY: ProblemType = ProblemType("badPublicKey", 400);
pub const BAD_REVOCATION_REASON: ProblemType = ProblemType("badRevocationReason", 400);
pub const BAD_SIGNATURE_ALGORITHM: ProblemType = ProblemType("badSignatureAlgorithm", 400);
pub const CONNECTION: ProblemType = ProblemType("connection", 400);
pub const DNS: ProblemType = ProblemType("dns", 400);
pub const EXTERNAL_ACCOUNT_REQUIRED: ProblemType = ProblemType("externalAccountRequired", 401);
pub const INCORRECT_RESPONSE: ProblemType = ProblemType("incorrectResponse", 400);
pub const INVALID_CONTACT: ProblemType = ProblemType("invalidContact", 400);
pub const MALFORMED: ProblemType = ProblemType("malformed", 400);
pub const ORDER_NOT_READY: ProblemType = ProblemType("orderNotReady", 403);
pub const RATE_LIMITED: ProblemType = ProblemType("rateLimited", 429);
pub const REJECTED_IDENTIFIER: ProblemType = ProblemType("rejectedIdentifier", 400);
pub const TLS: ProblemType = ProblemType("tls", 400);
pub const UNAUTHORIZED: ProblemType = ProblemType("unauthorized", 401);
pub const UNSUPPORTED_IDENTIFIER: ProblemType = ProblemType("unsupportedIdentifier", 400);

/// A problem document (RFC 7807).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    #[serde(rename = "type")]
    sort: String,
    pub detail: String,
    status: u16,
    /// With `badSignatureAlgorithm`: the supported algorithms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    algorithms: Vec<String>,
}

impl Problem {
    pub fn new(ProblemType(name, status): ProblemType, detail: impl Into<String>) -> Self {
        Self { sort: format!("urn:ietf:params:acme:error:{name}"), detail: detail.into(), status, algorithms: Vec::new() }
    }

    pub fn with_algorithms(self, algorithms: &[&str]) -> Self {
        Self { algorithms: algorithms.iter().map(|name| (*name).to_owned()).collect(), ..self }
    }

    pub fn reply(&self) -> Result<Reply, EngineError> {
        let reply = json("application/problem+json", self)?.with_status(self.status);
        Ok(if self.status == RATE_LIMITED.1 { reply.with_header("retry-after", "5") } else { reply })
    }
}

/// Error of a request.
#[derive(Debug)]
pub enum AcmeError {
    /// An error of the client.
    Problem(Problem),
    /// An error of the engine. Internal details are only logged.
    Engine(EngineError),
}

impl From<Problem> for AcmeError {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl From<EngineError> for AcmeError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

impl From<BarrierError> for AcmeError {
    fn from(error: BarrierError) -> Self {
        Self::Engine(error.into())
    }
}

impl From<FieldError> for AcmeError {
    fn from(error: FieldError) -> Self {
        refused(MALFORMED, error.to_string())
    }
}

/// Returns an error with a problem document.
pub fn refused(sort: ProblemType, detail: impl Into<String>) -> AcmeError {
    AcmeError::Problem(Problem::new(sort, detail))
}

/// Converts errors of other parts of the engine.
pub fn as_problem(sort: ProblemType) -> impl Fn(EngineError) -> AcmeError {
    move |error| match error {
        EngineError::Invalid(text) => refused(sort, text),
        other => AcmeError::Engine(other),
    }
}
