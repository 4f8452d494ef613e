//! `approle`: logins of machines with a role ID, which identifies the role, and a secret ID, which authenticates the login.
//!
//! Secret IDs are replicated, unless the role has `local_secret_ids`. A login with a replicated secret ID that has a limited number of uses is
//! forwarded to the primary, because it writes a shared row.
//!
//! | Row | Content |
//! | --- | --- |
//! | `key` | key of the [`hashes`] |
//! | `role/NAME` | role |
//! | `role-id/HASH` | name of the role with this role ID |
//! | `secret-id/UID/ACCESSOR` | secret ID of the role with this uid |
//! | `former/UID/HASH` | accessor of a secret ID from Vault or OpenBao, by the hash it had there |
//! | `due/TIME.UID.ACCESSOR` | expiration of a secret ID |
//! | `gone/…/TIME.UID` | deleted role whose secret IDs are still to be deleted |
//!
//! Rows of local secret IDs are below `local/`. Not here: user lockout (`core`).

mod hand_over;
mod hashes;
mod issue;
mod login;
mod lookup;
mod migrate;
mod page;
mod role;
mod secret_id;
mod setting;
mod sweep;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::token_fields;
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::undo::{Exception, HistoryRows, Phase, RowKind};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, LoginRules, MountClass, OnRestore, PeriodicContext,
    RenewalRequest, Storage, WriteScope, open,
};
use role::Role;

const LOGIN: LoginRules = LoginRules { alias: "role_id", refusal: "invalid role or secret ID" };

/// Interval of the deletion of expired secret IDs. Logins refuse them before, so this only frees space.
const TIDY_EVERY: Duration = Duration::from_secs(60);

/// Auth method `approle`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    on_restore: &[
        ("role/", OnRestore::Owner(secret_id::folder_of_role)),
        ("secret-id/", OnRestore::Spendable),
        ("local/secret-id/", OnRestore::Spendable),
        (secret_id::LOCAL, OnRestore::Replaced),
    ],
    page: Some(&page::PAGE),
    api_path: |_, row| hand_over::api_path(row),
    merge: hand_over::merge,
    merge_uses: |row, values| hand_over::accessor_in(row).and_then(|_| values.merge_uses::<secret_id::SecretId>()),
    deletion_wins: |row| hand_over::accessor_in(row).is_some(),
    local: &[secret_id::LOCAL],
    login: Some(LOGIN),
    login_role: Some(login::role_name),
    accessor_field: Some(ACCESSOR.name),
    interval: Some(TIDY_EVERY),
    migrate: Some(migrate::migrate),
    is_self_contained: true,
    ..EngineKind::new("approle", MountClass::Auth, |_| open(AppRole::default(), ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("role/", RowKind::Object(Phase::Access, role::undo)),
    ("secret-id/", RowKind::Exempt(Exception::Issued)),
    (secret_id::LOCAL, RowKind::Exempt(Exception::Issued)),
    ("role-id/", RowKind::Exempt(Exception::Derived)),
    ("former/", RowKind::Exempt(Exception::Derived)),
    ("due/", RowKind::Exempt(Exception::Derived)),
    ("gone/", RowKind::Part),
    (hashes::ROW, RowKind::Exempt(Exception::InternalKey)),
];

const ROLE_ID: Field = Field::new("role_id", FieldType::Text, "Role ID, which a login names together with a secret ID. Default: random.");
const BIND_SECRET_ID: Field = Field::new("bind_secret_id", FieldType::Flag, "Requires a secret ID for logins. Default: true.");
const SECRET_ID_BOUND_CIDRS: Field =
    Field::new("secret_id_bound_cidrs", FieldType::List, "CIDR blocks that logins with a secret ID are limited to. Empty: all addresses.");
const BOUND_CIDR_LIST: Field = Field::new("bound_cidr_list", FieldType::List, "Deprecated name of secret_id_bound_cidrs.");
const SECRET_ID_NUM_USES: Field =
    Field::new("secret_id_num_uses", FieldType::Integer, "Number of logins that a secret ID allows. 0: unlimited.");
const SECRET_ID_TTL: Field = Field::new("secret_id_ttl", FieldType::Duration, "Lifetime of secret IDs. 0: unlimited.");
const OLDER_PERIOD: Field = Field::new("period", FieldType::Duration, "Deprecated name of token_period.");
const LOCAL_SECRET_IDS: Field = Field::new(
    "local_secret_ids",
    FieldType::Flag,
    "Keeps secret IDs in the cluster that created them instead of replicating them. Can only be set when the role is created. Default: false.",
);
const OF_ROLES: &[Field] = &[
    ROLE_ID,
    BIND_SECRET_ID,
    SECRET_ID_BOUND_CIDRS,
    BOUND_CIDR_LIST,
    SECRET_ID_NUM_USES,
    SECRET_ID_TTL,
    LOCAL_SECRET_IDS,
    token_fields::OLD_POLICIES,
    OLDER_PERIOD,
];

const SECRET_ID: Field = Field::new("secret_id", FieldType::Text, "Secret ID. Required if the role has bind_secret_id.");
const ACCESSOR: Field =
    Field::new("secret_id_accessor", FieldType::Text, "Accessor of the secret ID, which identifies it without allowing logins. Required.");
const OF_SECRET_IDS: &[Field] = &[
    Field::new(
        "metadata",
        FieldType::Text,
        "Metadata of tokens that the secret ID logs in: a string that contains a JSON object with string values.",
    ),
    Field::new(
        "cidr_list",
        FieldType::List,
        "CIDR blocks that logins with this secret ID are limited to. Must be within those of the role. Empty: those of the role.",
    ),
    Field::new(
        "token_bound_cidrs",
        FieldType::List,
        "CIDR blocks that tokens issued for this secret ID are limited to. Must be within those of the role. Empty: those of the role.",
    ),
    Field::new(
        "num_uses",
        FieldType::Integer,
        "Number of logins that this secret ID allows, at most that of the role. Default: that of the role.",
    ),
    Field::new("ttl", FieldType::Duration, "Lifetime of this secret ID, at most that of the role. Default: that of the role."),
];

/// Endpoint that reads one field of a role.
const fn reads(pattern: &'static str) -> Endpoint<AppRole> {
    Endpoint::new(pattern, &[Read], "Reads one field of a role.", SyncHandler(|_, call, storage| setting::read(call, storage)))
}

/// Endpoint that changes one field of a role. Deleting it restores the default.
const fn changes(pattern: &'static str, fields: &'static [&'static [Field]]) -> Endpoint<AppRole> {
    Endpoint::new(
        pattern,
        &[Update, Delete],
        "Changes one field of a role, or resets the field to the default.",
        SyncHandler(|_, call, storage| setting::change(call, storage)),
    )
    .fields(Fields::Typed(fields))
}

static ENDPOINTS: &[Endpoint<AppRole>] = &[
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a role ID and a secret ID.",
        SyncHandler(|engine: &AppRole, call, storage| login::login(&engine.login_cache, call, storage)),
    )
    .fields(Fields::Typed(&[&[ROLE_ID, SECRET_ID]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Dynamic)
    .id("app-role-login"),
    Endpoint::new("role", &[List], "Lists roles.", SyncHandler(|_, call, storage| call.list(storage, "role/"))).id("app-role-list-roles"),
    Endpoint::new("role/:role_name", &[Read], "Reads a role.", SyncHandler(|_, call, storage| role::read(call, storage)))
        .id("app-role-read-role"),
    Endpoint::new("role/:role_name", &[Update], "Creates or updates a role.", SyncHandler(|_, call, storage| role::write(call, storage)))
        .fields(Fields::Typed(&[OF_ROLES, token_fields::ALL]))
        .exists(|_, call, storage| Ok(Role::load(storage, &role::name(call)?)?.is_some()))
        .id("app-role-write-role"),
    Endpoint::new(
        "role/:role_name",
        &[Delete],
        "Deletes a role and the secret IDs of the role.",
        SyncHandler(|_, call, storage| role::delete(call, storage)),
    )
    .id("app-role-delete-role"),
    reads("role/:role_name/role-id"),
    Endpoint::new(
        "role/:role_name/role-id",
        &[Update],
        "Changes the role ID of a role.",
        SyncHandler(|_, call, storage| setting::change(call, storage)),
    )
    .fields(Fields::Typed(&[&[ROLE_ID]]))
    .id("app-role-write-role-id"),
    reads("role/:role_name/local-secret-ids"),
    reads("role/:role_name/policies"),
    changes("role/:role_name/policies", &[&[token_fields::POLICIES, token_fields::OLD_POLICIES]]),
    reads("role/:role_name/bind-secret-id"),
    changes("role/:role_name/bind-secret-id", &[&[BIND_SECRET_ID]]),
    reads("role/:role_name/secret-id-num-uses"),
    changes("role/:role_name/secret-id-num-uses", &[&[SECRET_ID_NUM_USES]]),
    reads("role/:role_name/secret-id-ttl"),
    changes("role/:role_name/secret-id-ttl", &[&[SECRET_ID_TTL]]),
    reads("role/:role_name/secret-id-bound-cidrs"),
    changes("role/:role_name/secret-id-bound-cidrs", &[&[SECRET_ID_BOUND_CIDRS]]),
    reads("role/:role_name/bound-cidr-list"),
    changes("role/:role_name/bound-cidr-list", &[&[BOUND_CIDR_LIST]]),
    reads("role/:role_name/token-ttl"),
    changes("role/:role_name/token-ttl", &[&[token_fields::TTL]]),
    reads("role/:role_name/token-max-ttl"),
    changes("role/:role_name/token-max-ttl", &[&[token_fields::MAX_TTL]]),
    reads("role/:role_name/token-num-uses"),
    changes("role/:role_name/token-num-uses", &[&[token_fields::NUM_USES]]),
    reads("role/:role_name/token-bound-cidrs"),
    changes("role/:role_name/token-bound-cidrs", &[&[token_fields::BOUND_CIDRS]]),
    reads("role/:role_name/period"),
    changes("role/:role_name/period", &[&[token_fields::PERIOD, OLDER_PERIOD]]),
    Endpoint::new(
        "role/:role_name/secret-id",
        &[List],
        "Lists the accessors of a role's secret IDs.",
        SyncHandler(|_, call, storage| lookup::list(call, storage)),
    )
    .id("app-role-list-secret-ids"),
    Endpoint::new(
        "role/:role_name/secret-id",
        &[Update],
        "Generates a secret ID.",
        SyncHandler(|_, call, storage| issue::random(call, storage)),
    )
    .fields(Fields::Typed(&[OF_SECRET_IDS]))
    .writes(WriteScope::Dynamic)
    .id("app-role-write-secret-id"),
    Endpoint::new(
        "role/:role_name/custom-secret-id",
        &[Update],
        "Creates a secret ID with a value that the caller chooses.",
        SyncHandler(|_, call, storage| issue::given(call, storage)),
    )
    .fields(Fields::Typed(&[&[SECRET_ID], OF_SECRET_IDS]))
    .writes(WriteScope::Dynamic)
    .id("app-role-write-custom-secret-id"),
    Endpoint::new(
        "role/:role_name/secret-id/lookup",
        &[Update],
        "Reads the properties of a secret ID.",
        SyncHandler(|_, call, storage| lookup::look_up(call, storage)),
    )
    .fields(Fields::Typed(&[&[SECRET_ID]]))
    .writes(WriteScope::Nothing)
    .id("app-role-look-up-secret-id"),
    Endpoint::new(
        "role/:role_name/secret-id/destroy",
        &[Update, Delete],
        "Deletes a secret ID.",
        SyncHandler(|_, call, storage| lookup::destroy(call, storage)),
    )
    .fields(Fields::Typed(&[&[SECRET_ID]]))
    .writes(WriteScope::Dynamic)
    .removal(),
    Endpoint::new(
        "role/:role_name/secret-id-accessor/lookup",
        &[Update],
        "Reads the properties of the secret ID with an accessor.",
        SyncHandler(|_, call, storage| lookup::look_up_named(call, storage)),
    )
    .fields(Fields::Typed(&[&[ACCESSOR]]))
    .writes(WriteScope::Nothing)
    .id("app-role-look-up-secret-id-by-accessor"),
    Endpoint::new(
        "role/:role_name/secret-id-accessor/destroy",
        &[Update, Delete],
        "Deletes the secret ID with an accessor.",
        SyncHandler(|_, call, storage| lookup::destroy_named(call, storage)),
    )
    .fields(Fields::Typed(&[&[ACCESSOR]]))
    .writes(WriteScope::Dynamic)
    .removal(),
    Endpoint::new("tidy/secret-id", &[Update], "Deletes expired secret IDs.", SyncHandler(|_, call, storage| sweep::tidy(call, storage)))
        .writes(WriteScope::Dynamic)
        .id("app-role-tidy-secret-id"),
];

#[derive(Default)]
struct AppRole {
    login_cache: login::LoginCache,
}

impl Engine for AppRole {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    /// Checks the role only: the secret ID serves logins, not renewals.
    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let name = holder.meta.get(login::ROLE_NAME).map_or("", String::as_str);
        let missing = || EngineError::AsFailure(format!("role {name:?} does not exist during renewal"));
        Ok(Some(Role::load(storage, name)?.ok_or_else(missing)?.token.grant()))
    }

    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        sweep::sweep(storage, &due.clock, !due.is_copy)
    }
}
