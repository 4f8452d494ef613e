//! Secrets engine `example`: logins that are valid until their lease expires. It shows how to write an engine, so servers do not offer it.
//!
//! | Row | Content |
//! | --- | --- |
//! | `roles/NAME` | role: settings of new logins |
//! | `logins/USERNAME` | password of a login; stays in its cluster |

#[cfg(test)]
mod tests;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

use coffer_crypto::entropy::random_base62;
use coffer_sdk::FieldType::{Duration, Integer, Text};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, StoredObject, name_in_path, with_fields};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, RowKind};
use coffer_sdk::{
    Body, Call, Endpoint, Engine, EngineError, EngineKind, Field, Fields, LeaseSpec, MountClass, PeriodicContext, Reply, Storage,
    WriteScope, open,
};
use coffer_types::{Secret, Ttl, fields_of, object};

/// Prefix of the rows of logins.
const LOGINS: &str = "logins/";

/// Engine kind `example`.
pub static KIND: EngineKind =
    EngineKind { history: HISTORY, local: &[LOGINS], ..EngineKind::new("example", MountClass::Secret, |_| open(Example, ENDPOINTS)) };

const HISTORY: HistoryRows = &[("roles/", PLAIN_ROLE), (LOGINS, RowKind::Exempt(Exception::Issued))];

const ROLE: &[Field] = &[
    Field::new("password_length", Integer, "Length of passwords, from 8 to 64 characters.").with_default("20"),
    Field::new("ttl", Duration, "TTL of logins. Default: the mount's."),
];
const VERIFY: &[Field] = &[Field::new("password", Text, "Password to verify. Required.")];

static ENDPOINTS: &[Endpoint<Example>] = &[
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)),
    Endpoint::new("roles/:name", &[Update], "Creates or updates a role.", SyncHandler(Role::write))
        .fields(Fields::Typed(&[ROLE]))
        .exists(Role::exists),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)),
    Endpoint::new("creds/:name", &[Read], "Creates a login for the lifetime of a lease.", SyncHandler(create)).writes(WriteScope::Local),
    Endpoint::new("logins/:username", &[Update], "Verifies the password of a login.", SyncHandler(verify))
        .fields(Fields::Typed(&[VERIFY]))
        .writes(WriteScope::Nothing),
];

/// Stored role. The fields are those of the API.
#[derive(Serialize, Deserialize)]
struct Role {
    password_length: usize,
    ttl: Ttl,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "roles/";
}

impl FromRequest for Role {
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let existing = existing.unwrap_or(Self { password_length: 20, ttl: Ttl::ZERO });
        let role = with_fields(&existing, ROLE, call.data())?;
        match role.password_length {
            8..=64 => Ok(role),
            _ => Err(EngineError::invalid("password_length must be from 8 to 64")),
        }
    }
}

/// Data that is stored with a lease.
#[derive(Serialize, Deserialize)]
struct Login {
    username: String,
}

fn create(_: &Example, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = name_in_path(call, "name")?;
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {role_name}")))?;
    let entropy = call.mount.entropy.as_ref();
    let username = format!("{role_name}-{}", random_base62(entropy, 10));
    let password = random_base62(entropy, role.password_length);
    storage.put_json(&[LOGINS, &username].concat(), &password);
    let data = object(json!({ "username": username, "password": password }));
    let lease = LeaseSpec { ttl: role.ttl, renewable: true, internal: fields_of(&Login { username }), ..LeaseSpec::default() };
    Ok(Body::Leased(data, lease).into())
}

fn verify(_: &Example, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let username = name_in_path(call, "username")?;
    let password = call.data().required_text("password")?;
    let stored = storage.get_json::<String>(&[LOGINS, username].concat())?.map(Secret::new);
    Ok(Reply::json(json!({ "is_valid": stored.is_some_and(|stored| stored.ct_eq(password.as_bytes())) })))
}

struct Example;

#[async_trait]
impl Engine for Example {
    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let login: Login = lease.parse_internal()?;
        storage.delete(&[LOGINS, &login.username].concat());
        Ok(())
    }
}
