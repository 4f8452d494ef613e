//! `creds/:name`: dynamic credentials, an account for each lease.

use ldap3_proto::proto::LdapResultCode::{self, AttributeOrValueExists, EntryAlreadyExists, NoSuchAttribute, NoSuchObject};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

use super::directory::{Session, refused};
use super::ldif::{self, LdifChange};
use super::role::Role;
use super::template::TemplateValues;
use super::{Ldap, LdapLease, LdapTask, config, name, password};
use crate::lease_role;
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::toolkit::username_template::UsernameContext;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, LeaseTtls, Reply, Storage};

use coffer_types::{Ttl, fields_of};

/// Result codes of a change that an earlier attempt has made.
const MADE_BEFORE: &[LdapResultCode] = &[EntryAlreadyExists, AttributeOrValueExists, NoSuchAttribute];
/// Result codes of a removal that an earlier attempt has made.
const REMOVED_BEFORE: &[LdapResultCode] = &[NoSuchObject, AttributeOrValueExists, NoSuchAttribute];

/// An account to create.
#[derive(Serialize, Deserialize)]
pub(super) struct NewAccount {
    creation_ldif: String,
    rollback_ldif: String,
    values: TemplateValues,
}

/// A created account, as its lease stores it. The role may have been deleted when it is removed.
#[derive(Serialize, Deserialize)]
pub(super) struct CreatedAccount {
    pub(super) role: String,
    pub(super) deletion_ldif: String,
    pub(super) values: TemplateValues,
}

/// `GET creds/:name`: generates name and password. An external task creates the account once they are stored.
pub(super) fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, mount) = (name(call)?, call.mount);
    let Some(role) = Role::load(storage, &name)? else { return Ok(Reply::not_found()) };
    let config = config::required(storage)?;
    let username = role.username(UsernameContext::new(call, &name))?;
    let password = password::generate(mount, &config)?;
    let mut values = TemplateValues {
        username: username.clone(),
        password: Some(password.clone()),
        // A value may contain a distinguished name, in which this would not be escaped.
        display_name: call.caller.display_name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.@".contains(c), "-"),
        role_name: name.clone(),
        issued: call.now.secs(),
        expires: call.now.plus(mount.lease_ttl(Ttl(role.default_ttl), Ttl(role.max_ttl))).secs(),
        generated: Vec::new(),
    };
    let (records, generated) = ldif::read(&role.creation_ldif, &values).map_err(EngineError::Invalid)?;
    let names: Vec<String> = records.into_iter().map(|record| record.dn).collect();
    let data = [("username", json!(username)), ("password", json!(password)), ("distinguished_names", json!(names))];
    let data = Map::from_iter(data.map(|(field, value)| (field.to_owned(), value)));
    let created =
        CreatedAccount { role: name, deletion_ldif: role.deletion_ldif, values: TemplateValues { password: None, ..values.clone() } };
    // Only for the account's creation: a generated value may be secret.
    values.generated = generated;
    let lease = LeaseSpec {
        ttl: Ttl(role.default_ttl),
        max_ttl: Ttl(role.max_ttl),
        renewable: true,
        internal: fields_of(&LdapLease::Made(created)),
    };
    let making = NewAccount { creation_ldif: role.creation_ldif, rollback_ldif: role.rollback_ldif, values };
    Ok(Reply::from(Body::Leased(data, lease)).with_external_task(fields_of(&LdapTask::Make(making))))
}

/// Creates an account. If that fails, the lease is revoked, which removes what was created.
pub(super) async fn make(engine: &Ldap, making: &NewAccount, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let mut session = engine.log_in(storage).await?;
    for record in ldif::read(&making.creation_ldif, &making.values).map_err(EngineError::Invalid)?.0 {
        if let Err(error) = run(&mut session, record, &making.values, MADE_BEFORE).await {
            if !making.rollback_ldif.is_empty() {
                // The revocation of the lease removes what this leaves.
                let _ = run_all(&mut session, &making.rollback_ldif, &making.values).await;
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Lease revocation: removes the account.
pub(super) async fn remove(engine: &Ldap, created: &CreatedAccount, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let mut session = engine.log_in(storage).await?;
    run_all(&mut session, &created.deletion_ldif, &created.values).await
}

/// Returns the TTLs for a renewal. The role must still exist.
pub(super) fn renewal_ttls(created: &CreatedAccount, storage: &mut Storage<'_>) -> Result<LeaseTtls, EngineError> {
    let role: Role = lease_role::load(storage, &created.role)?;
    Ok(LeaseTtls { ttl: Ttl(role.default_ttl), max_ttl: Ttl(role.max_ttl) })
}

/// Makes all changes, also after one fails.
///
/// # Errors
/// The first failure.
async fn run_all(session: &mut Session, ldif: &str, values: &TemplateValues) -> Result<(), EngineError> {
    let mut first = Ok(());
    for record in ldif::read(ldif, values).map_err(EngineError::Invalid)?.0 {
        let done = run(session, record, values, REMOVED_BEFORE).await;
        first = first.and(done);
    }
    first
}

/// Makes one change. A result code in `done_before` means that an earlier attempt has made it.
async fn run(
    session: &mut Session,
    record: LdifChange,
    values: &TemplateValues,
    done_before: &[LdapResultCode],
) -> Result<(), EngineError> {
    let result = session.change(record.asked).await?;
    if result.code == LdapResultCode::Success || done_before.contains(&result.code) {
        return Ok(());
    }
    Err(refused(&format!("a change of {:?}", record.dn), &result, values.password.as_deref().unwrap_or("***")))
}
