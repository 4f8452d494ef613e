//! `auth/token/`: token API.

use std::sync::Arc;

use serde_json::json;

use super::token_roles;
use crate::access::MountDirectory;
use crate::access::identity::login::regroup;
use crate::access::identity::{IdentityStore, Login, ResolvedEntity};
use crate::access::lease::{LeaseManager, SharedRevocation};
use crate::access::policy::PolicyStore;
use crate::access::token::TokenRole;
use crate::access::token::ValidToken;
use crate::access::token::entry::read_entry;
use crate::access::token::lookup::to_response_data;
use crate::access::token::request::{CreateRequest, TokenCreator, policies_for};
use crate::access::token::spec::{TokenSpec, auth_block};
use crate::access::token::{TokenError, TokenStore, TokenType, id};
use crate::access::ttl;
use crate::access::ttl::{TtlLimits, TtlTerms};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, SystemHandler, keys, portable};
use crate::set::dr::token_expiry;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{
    Access, Body, Call, CatchUp, CommitFailpoint, EngineError, Entity, Field, FieldType, Fields, Grant, ReadScope, RenewalRequest, Reply,
    Revocation, TokenKind, WriteScope,
};
use coffer_types::{KeyPrefix, NamespaceId, Scope, Secret, Ttl};

type Endpoint = SystemEndpoint<TokenApi>;

const BATCH_NOT_REVOCABLE: &str = "batch tokens cannot be revoked";
const CHOSEN_ID: &str = "This site has no such token. Sites may have different tokens with one chosen ID, so revoke it at its own site.";

const CREATE: Fields = Fields::Typed(&[&[
    Field::new("policies", FieldType::List, "Policies of the token. Default: those of the parent token."),
    Field::new("ttl", FieldType::Duration, "Initial TTL. Default: the system's default TTL."),
    Field::new("explicit_max_ttl", FieldType::Duration, "Maximum lifetime, regardless of renewals. Default: none."),
    Field::new(
        "period",
        FieldType::Duration,
        "Period of a periodic token, which each renewal extends by this time without a maximum. Requires sudo. Default: none.",
    ),
    Field::new("num_uses", FieldType::Integer, "Number of uses; 0 for unlimited.").with_default("0"),
    Field::new("renewable", FieldType::Flag, "Whether the token can be renewed.").with_default("true"),
    Field::new("type", FieldType::Text, "Type of the token: service or batch. Default: service, or the type of the role."),
    Field::new("display_name", FieldType::Text, "Display name in audit logs. Default: token."),
    Field::new("meta", FieldType::Map, "Metadata that lookups return."),
    Field::new("no_default_policy", FieldType::Flag, "Whether the token is created without the policy default.").with_default("false"),
    Field::new(
        "no_parent",
        FieldType::Flag,
        "Whether the token is an orphan: revoking its creator doesn't revoke it. Requires sudo. Ignored with a role.",
    )
    .with_default("false"),
    Field::new("id", FieldType::Text, "Id of the token. Requires sudo. Default: random."),
    Field::new(
        "entity_alias",
        FieldType::Text,
        "Entity alias at auth/token, whose entity the token belongs to. Requires a role that allows it.",
    ),
    Field::new("lease", FieldType::Duration, "The older name of ttl."),
]]);
const TOKEN: Field = Field::new("token", FieldType::Text, "Token. Required.");
const ACCESSOR: Field = Field::new("accessor", FieldType::Text, "Accessor of the token. Required.");
const INCREMENT: Field =
    Field::new("increment", FieldType::Duration, "Requested TTL from now on; 0 for the initial TTL.").with_default("0");
const OF_TOKEN: Fields = Fields::Typed(&[&[TOKEN]]);
const OF_ACCESSOR: Fields = Fields::Typed(&[&[ACCESSOR]]);
const RENEW: Fields = Fields::Typed(&[&[TOKEN, INCREMENT]]);
const RENEW_ACCESSOR: Fields = Fields::Typed(&[&[ACCESSOR, INCREMENT]]);

static ENDPOINTS: &[Endpoint] = &[
    local("create", "Creates a token.", SyncHandler(|api, call, txn| api.create(call, txn, ""))).fields(CREATE).id("token-create"),
    local("create-orphan", "Creates an orphan token.", SyncHandler(|api, call, txn| api.create(call, txn, "")))
        .fields(CREATE)
        .id("token-create-orphan"),
    local(
        "create/:role_name",
        "Creates a token with a token role.",
        SyncHandler(|api, call, txn| api.create(call, txn, call.captures.get("role_name"))),
    )
    .fields(CREATE)
    .id("token-create-against-role"),
    Endpoint::new("lookup", &[Read], "Looks up a token.", SyncHandler(|api, call, txn| api.look_up(call, txn)))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(OF_TOKEN)
        .id("token-look-up-get"),
    Endpoint::new("lookup", &[Update], "Looks up a token.", SyncHandler(|api, call, txn| api.look_up(call, txn)))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(OF_TOKEN)
        .writes(WriteScope::Nothing)
        .id("token-look-up-update"),
    Endpoint::new("lookup-self", &[Read], "Looks up the caller's token.", SyncHandler(|api, call, txn| api.look_up_self(call, txn)))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(OF_TOKEN)
        .id("token-look-up-self-get"),
    Endpoint::new("lookup-self", &[Update], "Looks up the caller's token.", SyncHandler(|api, call, txn| api.look_up_self(call, txn)))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(OF_TOKEN)
        .writes(WriteScope::Nothing)
        .id("token-look-up-self-update"),
    Endpoint::new(
        "lookup-accessor",
        &[Update],
        "Looks up a token by its accessor.",
        SyncHandler(|api, call, txn| api.look_up_accessor(call, txn)),
    )
    .reads(ReadScope::StoredRows)
    .catch_up(CatchUp::AfterRejection)
    .fields(OF_ACCESSOR)
    .writes(WriteScope::Nothing)
    .id("token-look-up-by-accessor"),
    local("renew", "Renews a token.", AsyncHandler(|api, call, txn| Box::pin(api.renew(call, txn, TokenSelector::Field))))
        .catch_up(CatchUp::AfterRejection)
        .idempotent()
        .fields(RENEW)
        .id("token-renew"),
    local("renew-self", "Renews the caller's token.", AsyncHandler(|api, call, txn| Box::pin(api.renew(call, txn, TokenSelector::Own))))
        .catch_up(CatchUp::AfterRejection)
        .idempotent()
        .fields(RENEW)
        .id("token-renew-self"),
    local(
        "renew-accessor",
        "Renews a token by its accessor.",
        AsyncHandler(|api, call, txn| Box::pin(api.renew(call, txn, TokenSelector::Accessor))),
    )
    .catch_up(CatchUp::AfterRejection)
    .idempotent()
    .fields(RENEW_ACCESSOR)
    .id("token-renew-accessor"),
    local(
        "revoke",
        "Revokes a token and its children.",
        AsyncHandler(|api, call, txn| Box::pin(api.revoke(call, txn, TokenSelector::Field))),
    )
    .writes(WriteScope::Dynamic)
    .catch_up(CatchUp::First)
    .revokes(Revocation::Token)
    .fields(OF_TOKEN)
    .failpoint(CommitFailpoint::RevokeWrite)
    .id("token-revoke"),
    local(
        "revoke-self",
        "Revokes the caller's token and its children.",
        AsyncHandler(|api, call, txn| Box::pin(api.revoke(call, txn, TokenSelector::Own))),
    )
    .catch_up(CatchUp::First)
    .revokes(Revocation::Token)
    .failpoint(CommitFailpoint::RevokeWrite)
    .id("token-revoke-self"),
    local(
        "revoke-accessor",
        "Revokes a token and its children by its accessor.",
        AsyncHandler(|api, call, txn| Box::pin(api.revoke(call, txn, TokenSelector::Accessor))),
    )
    .writes(WriteScope::Dynamic)
    .catch_up(CatchUp::First)
    .revokes(Revocation::Token)
    .fields(OF_ACCESSOR)
    .failpoint(CommitFailpoint::RevokeWrite)
    .id("token-revoke-accessor"),
    local("revoke-orphan", "Revokes a token. Its children become orphans.", SyncHandler(|api, call, txn| api.revoke_orphan(call, txn)))
        .catch_up(CatchUp::First)
        .revokes(Revocation::Token)
        .fields(OF_TOKEN)
        .access(Access::Sudo)
        .failpoint(CommitFailpoint::RevokeWrite)
        .id("token-revoke-orphan"),
    Endpoint::new(
        "accessors",
        &[List],
        "Lists the accessors of all service tokens.",
        SyncHandler(|_, call, txn| list(call, txn, &portable::SCOPES.map(|scope| keys::token_accessors(scope, &call.mount.namespace.id)))),
    )
    .reads(ReadScope::StoredRows)
    .access(Access::Sudo)
    .id("token-list-accessors"),
    Endpoint::new("tidy", &[Update], "Deletes leftover rows of revoked tokens.", SyncHandler(|_, _, _| Ok(tidy())))
        .writes(WriteScope::Nothing)
        .id("token-tidy"),
    Endpoint::new(
        "roles",
        &[List],
        "Lists the token roles.",
        SyncHandler(|_, call, txn| list(call, txn, &[keys::token_roles(&call.mount.namespace.id)])),
    )
    .reads(ReadScope::Transaction)
    .id("token-list-roles"),
    Endpoint::new("roles/:role_name", &[Read], "Reads a token role.", SyncHandler(|_, call, txn| token_roles::read(call, txn)))
        .reads(ReadScope::Transaction)
        .id("token-read-role"),
    Endpoint::new(
        "roles/:role_name",
        &[Update],
        "Creates or updates a token role.",
        SyncHandler(|_, call, txn| token_roles::write(call, txn)),
    )
    .fields(token_roles::ROLE)
    .exists(|_, call, txn| token_roles::exists(call, txn))
    .id("token-write-role"),
    Endpoint::new("roles/:role_name", &[Delete], "Deletes a token role.", SyncHandler(|_, call, txn| token_roles::delete(call, txn)))
        .id("token-delete-role"),
];

/// Declares an endpoint that a secondary runs itself.
const fn local(pattern: &'static str, help: &'static str, handler: SystemHandler<TokenApi>) -> Endpoint {
    Endpoint::new(pattern, &[Update], help, handler).writes(WriteScope::Local)
}

fn list(call: &Call<'_>, txn: &Txn, indexes: &[KeyPrefix]) -> Result<Reply, EngineError> {
    let page = call.page()?;
    Ok(Reply::keys(txn.merged_children(indexes, page.after.as_deref(), page.limit)?))
}

fn tidy() -> Reply {
    Reply::from(Body::Accepted).warn(crate::access::lease::TIDY_STARTED)
}

/// `auth/token/`.
pub struct TokenApi {
    tokens: Arc<TokenStore>,
    leases: Arc<LeaseManager>,
    policies: Arc<PolicyStore>,
    mounts: Arc<dyn MountDirectory>,
    identities: Arc<IdentityStore>,
}

impl TokenApi {
    /// `mounts` has the TTL limits of the mount that issued a token.
    pub fn new(
        tokens: Arc<TokenStore>,
        leases: Arc<LeaseManager>,
        policies: Arc<PolicyStore>,
        mounts: Arc<dyn MountDirectory>,
        identities: Arc<IdentityStore>,
    ) -> Self {
        Self { tokens, leases, policies, mounts, identities }
    }

    fn create(&self, call: &Call<'_>, txn: &mut Txn, role_name: &str) -> Result<Reply, EngineError> {
        let parent_key = call.caller.token_key.clone().ok_or_else(|| EngineError::invalid("batch tokens cannot create more tokens"))?;
        let parent = read_entry(txn, &parent_key)?.ok_or_else(|| EngineError::invalid("parent token lookup failed: no parent found"))?;
        if parent.is_limited {
            return Err(EngineError::invalid("restricted use token cannot generate child tokens"));
        }
        let role: Option<TokenRole> = match role_name {
            "" => None,
            name => Some(
                txn.get_json(&keys::token_role(&call.mount.namespace.id, name))?
                    .ok_or_else(|| EngineError::invalid(format!("unknown role {name}")))?,
            ),
        };
        let role = role.as_ref();
        let request = CreateRequest::parse(call.data(), role.is_some())?;
        let is_sudo = call.has_sudo();
        let namespace = &call.mount.namespace;
        let is_foreign = parent.namespace != namespace.id;
        if is_foreign && !is_sudo {
            return Err(EngineError::invalid("root or sudo privileges required to create a token in another namespace"));
        }
        // A token of another namespace has no policies here that it could pass on.
        let own = if is_foreign { &[][..] } else { &call.caller.policies };
        let creator = TokenCreator { policies: own, is_sudo };
        let request = if is_foreign { request.without_inheritance(role) } else { request };
        let orphan_path = call.path == "create-orphan";
        for (wants, what) in [
            (request.id.is_some(), "specify token id"),
            (request.no_parent && role.is_none() && !orphan_path, "create orphan token"),
            (request.period.0 > 0, "create periodic token"),
        ] {
            if wants && !is_sudo {
                return Err(EngineError::invalid(format!("root or sudo privileges required to {what}")));
            }
        }
        if let Some(id) = &request.id {
            id::check_custom(id)?;
            if !namespace.is_root() {
                return Err(EngineError::invalid("token IDs can only be manually specified in the root namespace"));
            }
        }
        let policies = policies_for(&request, creator, role)?;
        let is_root = policies.iter().any(|policy| policy == "root");
        let kind = role.map_or(TokenType::DefaultService, |role| role.token_type).resolve(request.kind);
        let mut warnings = Vec::new();
        let mut own_terms =
            TtlTerms { explicit_max_secs: request.explicit_max_ttl.0, period_secs: request.period.0, ..TtlTerms::default() };
        let mut of_role = role.map(TokenRole::terms).unwrap_or_default();
        if kind == TokenKind::Batch {
            // A role with a default type has its period for the service tokens among its tokens.
            of_role.period_secs = 0;
        }
        for (what, own, of_role) in [
            ("Explicit max TTL", own_terms.explicit_max_secs, of_role.explicit_max_secs),
            ("Period", own_terms.period_secs, of_role.period_secs),
        ] {
            if own > 0 && of_role > 0 {
                warnings.push(format!("{what} specified both during creation call and in role; using the lesser value"));
            }
        }
        let terms = own_terms.within(of_role);
        let num_uses = match (request.num_uses, role.map_or(0, |role| role.num_uses)) {
            (request, 0) => request,
            (0, of_role) => of_role,
            (request, of_role) => request.min(of_role),
        };
        if kind == TokenKind::Batch {
            for (is_set, what) in [
                (request.id.is_some(), "id"),
                (terms.explicit_max_secs > 0, "explicit_max_ttl"),
                (num_uses > 0, "num_uses"),
                (terms.period_secs > 0, "period"),
            ] {
                if is_set {
                    return Err(EngineError::invalid(format!("batch tokens cannot have {what:?} set")));
                }
            }
        }
        let is_endless = is_root && request.ttl.0 == 0 && terms.period_secs == 0 && terms.explicit_max_secs == 0;
        if is_endless && parent.expires_ms.is_some() {
            return Err(EngineError::invalid("expiring root tokens cannot create non-expiring root tokens"));
        }
        let ttl = if is_endless {
            Ttl::ZERO
        } else if is_root && request.ttl.0 == 0 && terms.period_secs == 0 {
            Ttl(terms.explicit_max_secs)
        } else {
            let given = ttl::grant(TtlLimits::from(call.mount), &terms, request.ttl, call.now, call.now)
                .map_err(|past| EngineError::invalid(past.to_string()))?;
            warnings.extend(given.warnings);
            given.ttl
        };
        // Renewals without an increment use this TTL, not the mount's default.
        own_terms.default_secs = ttl.0;
        for policy in &policies {
            if !self.policies.exists(&namespace.id, policy)? {
                warnings.push(format!("Policy {policy:?} does not exist"));
            }
        }
        let is_orphan = orphan_path || role.map_or(request.no_parent, |role| role.orphan);
        if request.id.is_some() {
            warnings.push("Supplying a custom ID for the token is weaker than a random one: choose it as you would a key.".to_owned());
        }
        // Otherwise, a token with CIDRs could create one without. With a role, the role's CIDRs apply.
        let bound_cidrs = match role {
            _ if is_endless => Vec::new(),
            Some(role) => role.bound_cidrs.clone(),
            None if is_orphan => Vec::new(),
            None => parent.bound_cidrs.clone(),
        };
        let chosen = match (&request.entity_alias, role) {
            (Some(alias), Some(role)) if role.allows_alias(alias) => Some(self.by_alias(call, txn, alias)?),
            (Some(_), _) => return Err(EngineError::invalid("invalid 'entity_alias' value")),
            (None, _) => None,
        };
        let suffix = role.map(|role| role.path_suffix.as_str()).filter(|suffix| !suffix.is_empty());
        let mut path = format!("{}{}", call.mount.path, call.path);
        if let Some(suffix) = suffix {
            path = format!("{path}/{suffix}");
        }
        let mut spec = TokenSpec {
            id: request.id.map(Secret::new),
            kind,
            parent: (!is_orphan).then_some(parent_key),
            namespace: namespace.id.clone(),
            path,
            display_name: request.display_name,
            policies,
            meta: request.meta,
            num_uses,
            ttl,
            terms: own_terms.within(of_role),
            own_terms: role.map(|_| own_terms),
            renewable: request.renewable && role.is_none_or(|role| role.renewable) && !is_endless,
            role: role_name.to_owned(),
            bound_cidrs,
            entity_id: match &chosen {
                Some(chosen) => chosen.id.clone(),
                None if is_orphan => String::new(),
                None => parent.entity_id.clone(),
            },
            ..TokenSpec::default()
        };
        let entity = chosen.as_deref().or(call.caller.entity.as_deref()).filter(|entity| entity.id == spec.entity_id);
        if let Some(id) = &spec.id {
            LeaseManager::release_token_id(&self.tokens, txn, id, call.now)?;
        }
        warnings.extend(self.tokens.place_orphan(txn, &mut spec, &parent, call.mount));
        let made = self.tokens.create(txn, spec, call.now)?;
        token_expiry::note_token(txn, &self.policies, &made.entry)?;
        Ok(Reply { body: Body::Auth(Box::new(made.auth(entity, call.now))), warnings, ..Reply::default() })
    }

    /// Returns the entity with this alias at `auth/token`. Creates it if it doesn't exist, as a login does.
    fn by_alias(&self, call: &Call<'_>, txn: &mut Txn, alias: &str) -> Result<Arc<Entity>, EngineError> {
        let (accessor, is_local) = (call.mount.accessor.clone(), call.mount.scope == Scope::Local);
        let namespace = call.mount.namespace.id.clone();
        let login = Login { namespace, accessor, is_local, ..Login::of_user(alias.to_owned()) };
        let known = match self.identities.find(txn, &login)? {
            None => self.identities.admit(txn, &login, call.now)?.known,
            known => known,
        };
        match known {
            Some(known) if known.is_disabled => Err(EngineError::Forbidden("entity from given entity alias is disabled".to_owned())),
            Some(known) => Ok(known.entity.clone()),
            None => Err(EngineError::Internal("a new entity is missing".to_owned())),
        }
    }

    /// Returns the token in the `token` field, by its accessor, or from the request's header.
    fn named(&self, call: &Call<'_>, txn: &mut Txn, by: TokenSelector) -> Result<Option<(ValidToken, Secret<String>)>, EngineError> {
        let text = match by {
            TokenSelector::Own => call.request.token.clone().ok_or(EngineError::Denied)?,
            TokenSelector::Field => {
                let text = call.data().text("token")?.filter(|text| !text.is_empty());
                Secret::new(text.ok_or_else(|| EngineError::invalid("missing token ID"))?)
            }
            TokenSelector::Accessor => {
                let accessor = call.data().text("accessor")?.filter(|text| !text.is_empty());
                let accessor = accessor.ok_or_else(|| EngineError::invalid("missing accessor"))?;
                let found = self.tokens.by_accessor(txn, &call.mount.namespace.id, &accessor, call.now)?;
                return Ok(found.map(|found| (found, Secret::default())));
            }
        };
        match self.tokens.find(txn, &text, call.now) {
            Ok(found) => Ok(Some((found, text))),
            // The last use of the caller's own token has already marked it as revoked.
            Err(TokenError::Unknown) if by == TokenSelector::Own => {
                let key = self.tokens.hash_token(txn, &text)?;
                Ok(read_entry(txn, &key)?.map(|entry| (ValidToken { entry: Arc::new(entry), key }, text)))
            }
            Err(TokenError::Unknown) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn entity_of(&self, found: &ValidToken) -> Result<Option<Arc<ResolvedEntity>>, EngineError> {
        if found.entry.entity_id.is_empty() { Ok(None) } else { self.identities.entity(&found.entry.entity_id) }
    }

    /// Updates the external groups that the auth method reports for the token's user. On a secondary, the next login does it.
    fn regroup(&self, txn: &mut Txn, found: &ValidToken, grant: &Grant) -> Result<(), EngineError> {
        if grant.alias.is_empty() || !txn.reader().capabilities().may_write(Scope::Shared) {
            return Ok(());
        }
        let Some(known) = self.entity_of(found)? else { return Ok(()) };
        let Some(mount) = self.mounts.facts(&found.entry.mount_id) else { return Ok(()) };
        let (namespace, groups) = (mount.namespace.id.clone(), grant.groups.clone());
        let login = Login { namespace, accessor: mount.accessor, is_local: mount.is_local, groups, ..Login::default() };
        regroup(txn, &known, &login)?;
        Ok(())
    }

    /// Returns a lookup response. `id` is the token if the client sent it.
    fn shown(&self, found: &ValidToken, id: &str, call: &Call<'_>) -> Result<Reply, EngineError> {
        let namespace =
            if found.entry.namespace == call.mount.namespace.id { &call.mount.namespace } else { return Err(EngineError::Denied) };
        let mut data = to_response_data(&found.entry, namespace, id, call.now);
        if let Some(known) = self.entity_of(found)?.filter(|known| !known.entity.policies.is_empty()) {
            data.insert("identity_policies".to_owned(), json!(known.entity.policies));
        }
        if let Some(known) = self.entity_of(found)?.filter(|known| !known.entity.external_policies.is_empty()) {
            data.insert("external_namespace_policies".to_owned(), json!(known.entity.external_policies));
        }
        Ok(Reply::data(data))
    }

    fn look_up_self(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (found, text) = self.named(call, txn, TokenSelector::Own)?.ok_or(EngineError::Denied)?;
        self.shown(&found, text.expose(), call)
    }

    fn look_up(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        if call.data().text("token")?.is_none_or(|text| text.is_empty()) {
            return self.look_up_self(call, txn);
        }
        let named = self.named(call, txn, TokenSelector::Field)?;
        let (found, text) = named.ok_or_else(|| EngineError::Forbidden("bad token".to_owned()))?;
        self.shown(&found, text.expose(), call)
    }

    fn look_up_accessor(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (found, _) = self.named(call, txn, TokenSelector::Accessor)?.ok_or_else(|| EngineError::invalid("invalid accessor"))?;
        self.shown(&found, "", call)
    }

    async fn renew(&self, call: &Call<'_>, txn: &mut Txn, by: TokenSelector) -> Result<Reply, EngineError> {
        let missing = if by == TokenSelector::Accessor { "invalid accessor" } else { "token not found" };
        let named = self.named(call, txn, by)?.filter(|(found, _)| !found.entry.is_revoked);
        let (mut found, text) = named.ok_or_else(|| EngineError::invalid(missing))?;
        let increment = call.data().ttl("increment")?.unwrap_or_default();
        if !found.entry.mount_id.is_empty() && !found.entry.is_batch {
            let (entry, connection) = (&found.entry, &call.request.connection);
            let holder =
                RenewalRequest { meta: &entry.meta, internal: &entry.internal, policies: &entry.policies, connection, now: call.now };
            let mut earned = self.mounts.check_renewal(&entry.mount_id, &holder, txn)?;
            self.mounts.ask_renewal(&entry.mount_id, &holder, txn).await?;
            if entry.renewable
                && let Some(grant) = self.mounts.renew_token_at_plugin(&entry.mount_id, entry.renewal(increment, connection)).await?
            {
                Arc::make_mut(&mut found.entry).internal = earned.insert(grant).internal.clone();
            }
            if let Some(grant) = earned {
                self.regroup(txn, &found, &grant)?;
                // The final expiration is that of the login, even if the user's setting has changed.
                let entry = Arc::make_mut(&mut found.entry);
                let explicit_max_secs = if grant.is_unchecked { entry.creation_ttl_secs } else { entry.terms.explicit_max_secs };
                entry.terms = TtlTerms { explicit_max_secs, ..TtlTerms::from(&grant) };
            }
        }
        let limits = self.mounts.limits(&found.entry.mount_id, &found.entry.path).unwrap_or_else(|| TtlLimits::from(call.mount));
        let warnings = self.tokens.renew(txn, &mut found, increment, limits, call.now)?;
        let known = self.entity_of(&found)?;
        let entity = known.as_ref().map(|known| known.entity.as_ref());
        Ok(Reply { body: Body::Auth(Box::new(auth_block(text, &found.entry, entity, call.now))), warnings, ..Reply::default() })
    }

    fn named_for_revocation(&self, call: &Call<'_>, txn: &mut Txn, by: TokenSelector) -> Result<Option<ValidToken>, EngineError> {
        let call = Call { now: self.tokens.revocation_time(call.now), ..*call };
        Ok(self.named(&call, txn, by)?.map(|(token, _)| token))
    }

    fn revoke_orphan(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        match self.named_for_revocation(call, txn, TokenSelector::Field)? {
            None => Err(EngineError::invalid("token to revoke not found")),
            Some(found) if found.entry.is_batch => Err(EngineError::invalid(BATCH_NOT_REVOCABLE)),
            Some(found) => {
                self.tokens.revoke_orphan(txn, &found.key, call.now)?;
                Ok(Reply::empty())
            }
        }
    }

    async fn revoke(&self, call: &Call<'_>, txn: &mut Txn, by: TokenSelector) -> Result<Reply, EngineError> {
        match self.named_for_revocation(call, txn, by)? {
            None if by == TokenSelector::Accessor => self.revoke_unknown_accessor(call, txn).await,
            None if by == TokenSelector::Field && self.leases.has_other_sites() => self.revoke_unknown_token(call, txn).await,
            None => Ok(Reply::empty()),
            Some(found) if found.entry.is_batch => Err(EngineError::invalid(BATCH_NOT_REVOCABLE)),
            Some(found) => {
                self.tokens.revoke(txn, &found.key, call.now)?;
                Ok(Reply::empty())
            }
        }
    }

    async fn revoke_unknown_accessor(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        const UNKNOWN: &str = "No token found with this accessor";
        let accessor = call.data().required_text("accessor")?;
        let may_be_elsewhere = !portable::is_portable(&accessor) && NamespaceId::in_suffix(&accessor) == call.mount.namespace.id;
        if !may_be_elsewhere || !self.leases.has_other_sites() {
            return Ok(Reply::empty().warn(UNKNOWN));
        }
        let warning = self.leases.share_revocation(txn, &SharedRevocation::Accessor(accessor)).await?;
        Ok(Reply::empty().warn(format!("{UNKNOWN} at this site. {}", warning.unwrap_or("Each other site revokes it if it has one."))))
    }

    async fn revoke_unknown_token(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let token = Secret::new(call.data().required_text("token")?);
        if id::is_batch(token.expose()) {
            return Err(EngineError::invalid(BATCH_NOT_REVOCABLE));
        }
        let key = self.tokens.hash_token(txn, &token)?;
        if txn.exists(&keys::token(&key))? {
            return Ok(Reply::empty());
        }
        if id::check_custom(token.expose()).is_ok() {
            return Ok(Reply::empty().warn(CHOSEN_ID));
        }
        let warning = self.leases.share_revocation(txn, &SharedRevocation::Token(token.expose().clone())).await?;
        Ok(warning.into_iter().fold(Reply::empty(), Reply::warn))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenSelector {
    Own,
    Field,
    Accessor,
}

impl SystemApi for TokenApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}
