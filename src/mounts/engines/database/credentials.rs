//! `creds/:name`: dynamic credentials, a database user for each lease.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::plugin::{self, NewUser};
use super::role::Role;
use super::statement::or_default;
use super::{Database, DatabaseTask, connection, name, password};
use crate::lease_role;
use coffer_sdk::database_plugin::UserRequest;
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::toolkit::username_template::{self, UsernameContext};
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, LeaseTtls, Reply, Storage};

use coffer_types::{Timestamp, Ttl, fields_of, object};

/// Grace period of a user after the lease expires, so that the user never expires first.
const SPARE: Ttl = Ttl(5);

/// Data stored with a lease, to renew and revoke it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct UserLease {
    /// Empty until an external plugin has returned it.
    username: String,
    role: String,
    db_name: String,
    /// Used if the role has been deleted.
    revocation_statements: Vec<String>,
    /// Database that the user belongs to, for products that need it.
    ///
    /// Stored by 0.1.0: `None` for every product, as in leases from Vault.
    #[serde(skip_serializing_if = "Option::is_none")]
    user_database: Option<String>,
}

/// `GET creds/:name`: generates name and password. An external task creates the user once they are stored.
pub(super) fn create(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (role_name, mount) = (name(call)?, call.mount);
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {role_name}")))?;
    let connection = connection::required(storage, &role.db_name)?;
    connection.check_role(role_name)?;
    role.credential_config.check_supported()?;
    if connection.is_self_managed() {
        let text = "has self_managed=true, so Coffer has no user that could create others: only static roles work";
        return Err(EngineError::invalid(format!("database {:?} {text}", role.db_name)));
    }
    let password = password::for_role(mount, &connection, &role.credential_config)?;
    let until_ms = call.now.plus(mount.lease_ttl(Ttl(role.default_ttl), Ttl(role.max_ttl))).plus(SPARE).0;
    let (db_name, revocation_statements) = (role.db_name.clone(), role.revocation_statements.clone());
    let leased = UserLease { role: role_name.to_owned(), db_name, revocation_statements, ..UserLease::default() };
    let lease = |leased: UserLease| LeaseSpec {
        ttl: Ttl(role.default_ttl),
        max_ttl: Ttl(role.max_ttl),
        renewable: true,
        internal: fields_of(&leased),
    };
    if connection.is_external {
        let reply = Reply::from(Body::Leased(object(json!({ "password": password })), lease(leased)));
        let user = UserRequest {
            // Plugins put it into statements without escaping.
            display_name: call.caller.display_name.replace(|letter: char| !letter.is_alphanumeric() && !"-_.@".contains(letter), "-"),
            role_name: role_name.to_owned(),
            password,
            until_ms,
            creation: role.creation_statements,
            rollback: role.rollback_statements,
        };
        return Ok(reply.completed_by_task(fields_of(&DatabaseTask::CreateUnnamedUser { db_name: role.db_name, user })));
    }
    let product = plugin::find(&connection.plugin_name).map_err(|error| error.of(&role.db_name))?;
    let creation = match product.usual_creation {
        Some(usual) => or_default(&role.creation_statements, usual),
        None if role.creation_statements.is_empty() => {
            return Err(EngineError::invalid("empty creation statements: set creation_statements of the role"));
        }
        None => role.creation_statements.clone(),
    };
    let template = connection.username_template().unwrap_or(product.username_template);
    let username = username_template::generate(template, product.username_max, UsernameContext::new(call, role_name));
    let username = username.map_err(EngineError::Invalid)?;
    let data = object(json!({ "username": username, "password": password }));
    let user_database = engine.plugins.open(storage, &role.db_name)?.user_database(&creation).map_err(|error| error.of(&role.db_name))?;
    let lease = lease(UserLease { username: username.clone(), user_database, ..leased });
    let user = NewUser {
        username,
        password,
        until_ms,
        creation,
        rollback: role.rollback_statements,
        needs_default_revocation: role.revocation_statements.is_empty(),
    };
    Ok(Reply::from(Body::Leased(data, lease)).with_external_task(fields_of(&DatabaseTask::CreateUser { db_name: role.db_name, user })))
}

pub(super) fn ttls(lease: &LeaseSpec, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
    let leased: UserLease = lease.parse_internal()?;
    Ok(Role::load(storage, &leased.role)?.map(|role| LeaseTtls { ttl: Ttl(role.default_ttl), max_ttl: Ttl(role.max_ttl) }))
}

/// Lease renewal: extends the expiration of the user.
pub(super) async fn renew(engine: &Database, lease: &LeaseSpec, until: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let leased: UserLease = lease.parse_internal()?;
    let role: Role = lease_role::load(storage, &leased.role)?;
    let plugin = engine.plugins.open(storage, &leased.db_name)?;
    let renewed = plugin.set_expiration(&leased.username, until.plus(SPARE), &role.renew_statements).await;
    renewed.map_err(|error| error.of(&leased.db_name))
}

/// Lease revocation: removes the user.
pub(super) async fn revoke(engine: &Database, lease: &LeaseSpec, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let leased: UserLease = lease.parse_internal()?;
    if leased.username.is_empty() {
        return Ok(());
    }
    let role = Role::load(storage, &leased.role)?;
    let statements = role.map_or(leased.revocation_statements, |role| role.revocation_statements);
    let plugin = engine.plugins.open(storage, &leased.db_name)?;
    plugin.revoke(&leased.username, leased.user_database.as_deref(), &statements).await.map_err(|error| error.of(&leased.db_name))
}
