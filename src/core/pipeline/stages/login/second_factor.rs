//! Second factor of a login: the client sends passcodes in headers, or validates the login later with `sys/mfa/validate`.

use serde_json::{Map, Value, json};

use super::Logins;
use crate::access::MountDirectory;
use crate::access::identity::ResolvedEntity;
use crate::access::mfa::pending::PendingMfaLogin;
use crate::access::mfa::{Mfa, MfaLogin, SubmittedCodes, Verdicts, VisibleMethod};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::Txn;
use coffer_sdk::{AuthInfo, EngineError, Grant, Request};
use coffer_types::{Secret, object};

const HEADER: &str = "x-vault-mfa";
const NO_ENTITY: &str = "this login needs a second factor, but has no entity: the auth method names no user, or the primary is unreachable";

/// Warning for a client that must validate its login.
pub const AWAITS_VALIDATION: &str = "A login request was issued that is subject to MFA validation. Please make sure to validate the login by \
                                sending another request to mfa/validate endpoint.";

/// Second factor that a login needs.
pub struct SecondFactor<'a> {
    login: MfaLogin<'a>,
    verdicts: Verdicts,
}

impl Logins {
    /// Returns the second factor that a login needs, after providers have verified the methods in its headers.
    ///
    /// # Errors
    /// If an enforcement applies to a login without an entity, or a provider is unreachable.
    pub async fn second_factor<'a>(
        &self,
        txn: &mut Txn,
        request: &'a AuthorizedRequest<'_>,
        entity: Option<&'a ResolvedEntity>,
    ) -> Result<Option<SecondFactor<'a>>, EngineError> {
        let ctx = request.ctx;
        let mount = &request.target.mounted.mount;
        // The secondary issues the token, and checks the second factor.
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            return Ok(None);
        }
        let Some(facts) = self.mounts.facts(mount.id.as_str()) else { return Ok(None) };
        let entity = entity.map(|resolved| resolved.entity.as_ref());
        let rules = self.mfa.matching_enforcements(&facts, entity)?;
        if rules.is_empty() {
            return Ok(None);
        }
        let entity = entity.ok_or_else(|| EngineError::Forbidden(NO_ENTITY.to_owned()))?;
        let login = MfaLogin { namespace: &mount.namespace, entity, rules, submitted: submitted_codes(ctx.request) };
        let verdicts = self.mfa.query_providers(txn, &login, ctx.request).await?;
        Ok(Some(SecondFactor { login, verdicts }))
    }

    /// Returns the `auth` block of a login that needs validation; `None` if its headers satisfy all enforcements.
    ///
    /// # Errors
    /// If a passcode is wrong, or a provider has refused the login.
    pub fn check_second_factor(
        &self,
        txn: &mut Txn,
        request: &AuthorizedRequest<'_>,
        grant: &Grant,
        SecondFactor { login, verdicts }: &SecondFactor<'_>,
    ) -> Result<Option<AuthInfo>, EngineError> {
        let ctx = request.ctx;
        let mount = &request.target.mounted.mount;
        if !login.submitted.is_empty() {
            return match self.mfa.check(txn, login, verdicts, ctx.now) {
                Err(EngineError::Forbidden(reason)) => {
                    tracing::info!(entity = login.entity.id, reason, "invalid second factor");
                    Err(EngineError::Denied)
                }
                checked => checked.map(|()| None),
            };
        }
        let constraints = constraints(&self.mfa, txn, login)?;
        let pending = PendingMfaLogin {
            grant: grant.clone(),
            mount_id: mount.id.to_string(),
            path: ctx.request.path.to_string(),
            entity: login.entity.id.clone(),
            rules: login.rules.clone(),
        };
        let id = pending.store(&self.tokens, txn, mount, ctx.now)?;
        let fields = object(json!({
            "accessor": "",
            "policies": null,
            "metadata": null,
            "lease_duration": 0,
            "renewable": false,
            "entity_id": "",
            "token_type": "default",
            "orphan": false,
            "mfa_requirement": { "mfa_request_id": id, "mfa_constraints": constraints },
            "num_uses": 0,
        }));
        Ok(Some(AuthInfo { client_token: Secret::default(), has_new_entity: false, display_name: grant.display_name.clone(), fields }))
    }
}

/// Parses the passcodes of a request: one header `METHOD:PASSCODE` for each method, or `METHOD` for a push notification.
fn submitted_codes(request: &Request) -> SubmittedCodes {
    let mut submitted = SubmittedCodes::new();
    for text in request.headers.get(HEADER).into_iter().flatten() {
        let (method, code) = text.split_once(':').unwrap_or((text, ""));
        let codes = submitted.entry(method.trim().to_owned()).or_default();
        codes.extend(Some(code.trim()).filter(|code| !code.is_empty()).map(str::to_owned));
    }
    submitted
}

/// Returns the MFA methods of each enforcement, any of which is sufficient.
fn constraints(mfa: &Mfa, txn: &mut Txn, login: &MfaLogin<'_>) -> Result<Map<String, Value>, EngineError> {
    let mut constraints = Map::new();
    for rule in &login.rules {
        let describe = |VisibleMethod { method, .. }: &VisibleMethod| json!({ "type": method.kind(), "id": method.id(), "uses_passcode": method.uses_passcode(), "name": method.name() });
        let any: Vec<Value> = mfa.methods_of(txn, login.namespace, rule)?.iter().map(describe).collect();
        constraints.insert(rule.name.clone(), json!({ "any": any }));
    }
    Ok(constraints)
}
