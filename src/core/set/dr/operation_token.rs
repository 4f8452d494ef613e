//! Authorizes calls on a DR secondary, where clients' tokens are not valid: by a DR operation token, a root token of the primary, or a
//! batch token of the primary whose policies allow the path. Metrics also accept its service tokens, so that one token scrapes all sites.

use std::fmt;
use std::sync::Arc;

use crate::access::identity::IdentityStore;
use crate::access::policy::PolicyStore;
use crate::access::token::id::is_batch;
use crate::access::token::{TokenError, TokenStore};
use crate::base::NodeContext;
use crate::node::seal::Seal;
use coffer_sdk::{EngineError, Operation, Request};
use coffer_types::{Secret, Timestamp};

/// Field with the token.
pub const FIELD: &str = "dr_operation_token";
const MISSING: &str = "missing dr_operation_token: operator generate-root -dr-token generates one from unseal keys of the primary";
const INVALID: &str = "the dr_operation_token is invalid: it was replaced or deleted, or its policies do not allow this path";

/// Verifies tokens on a DR secondary.
pub struct OperationTokens {
    /// Store and clock.
    pub context: Arc<NodeContext>,
    /// Verifies DR operation tokens.
    pub seal: Arc<Seal>,
    /// Copied tokens of the primary.
    pub tokens: Arc<TokenStore>,
    /// Copied policies of the primary.
    pub policies: Arc<PolicyStore>,
    /// Copied entities of the primary.
    pub identities: Arc<IdentityStore>,
}

impl fmt::Debug for OperationTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperationTokens")
    }
}

impl OperationTokens {
    /// Authorizes an operation of a DR secondary by the token in the request's fields.
    ///
    /// # Errors
    /// If there is no valid token.
    pub fn authorize(&self, request: &Request, now: Timestamp) -> Result<(), EngineError> {
        self.check(request, token_field(request)?, now)
    }

    /// As [`Self::authorize`], for requests that other clusters authorize by a client token. Vault's client sends the DR token of a read in
    /// its place.
    ///
    /// # Errors
    /// If there is no valid token.
    pub fn authorize_as_client(&self, request: &Request, now: Timestamp) -> Result<(), EngineError> {
        self.check(request, token_field(request)?.or_else(|| request.token.clone().filter(|token| !token.expose().is_empty())), now)
    }

    fn check(&self, request: &Request, token: Option<Secret<String>>, now: Timestamp) -> Result<(), EngineError> {
        let token = token.ok_or_else(|| EngineError::invalid(MISSING))?;
        let is_valid = self.seal.is_dr_token(&token)? || self.is_allowed(request, &token, now)?;
        if is_valid { Ok(()) } else { Err(EngineError::Forbidden(INVALID.to_owned())) }
    }

    fn is_allowed(&self, request: &Request, token: &Secret<String>, now: Timestamp) -> Result<bool, EngineError> {
        // Dropped uncommitted: a DR secondary writes no rows for tokens.
        let mut txn = self.context.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let is_scrape = super::is_scrape(request.operation, request.path.as_str());
        let identified = match self.tokens.identify(&mut txn, token, &request.connection, now) {
            Ok(identified) if identified.entry.is_root() || is_batch(token.expose()) => identified,
            // A DR secondary can't count the uses of a token.
            Ok(identified) if is_scrape && !identified.entry.is_limited => identified,
            Ok(_) | Err(TokenError::Unknown | TokenError::WrongAddress) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let caller = match self.identities.resolve_caller(identified.caller()) {
            Err(EngineError::Denied) => return Ok(false),
            caller => caller?,
        };
        let path = request.path.as_str();
        let operation = if request.operation == Operation::Read { Operation::Read } else { Operation::Update };
        Ok(self.policies.acl_for_caller(&caller)?.decide(operation, path, &request.data, None).is_allowed)
    }
}

fn token_field(request: &Request) -> Result<Option<Secret<String>>, EngineError> {
    let token = request.data.text(FIELD)?.map(|token| token.trim().to_owned());
    Ok(token.filter(|token| !token.is_empty()).map(Secret::new))
}
