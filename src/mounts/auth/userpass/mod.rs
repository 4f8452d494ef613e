//! `userpass`: users with passwords.
//!
//! Passwords are stored as bcrypt hashes. A login as an unknown user takes as long as one with a wrong password and gets the same response, so
//! clients can't find out usernames.
//!
//! Not here: user lockout (`core`).

mod migrate;
mod page;
mod password;

use serde::{Deserialize, Serialize};

use super::token_fields::{self, TokenFields};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::undo::{Phase, RowKind, Undo, UndoOutcome, restore_row};
use coffer_sdk::{
    Access, Body, Call, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, LoginRules, MountClass, RenewalRequest,
    Reply, Storage, WriteScope, open,
};
use coffer_types::fields_of;
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

const LOGIN: LoginRules = LoginRules { alias: "username", refusal: "invalid username or password" };

/// Auth method `userpass`.
pub static KIND: EngineKind = EngineKind {
    history: &[("user/", RowKind::Object(Phase::Access, undo_user))],
    page: Some(&page::PAGE),
    api_path: |_, row| row.strip_prefix("user/").map_or_else(|| row.to_owned(), |name| format!("users/{name}")),
    login: Some(LOGIN),
    migrate: Some(migrate::migrate),
    is_self_contained: true,
    ..EngineKind::new("userpass", MountClass::Auth, |_| open(Userpass, ENDPOINTS))
};

const PASSWORD: Field = Field::new("password", FieldType::Text, "Password of the user. A new user needs password or password_hash.");
const PASSWORD_HASH: Field = Field::new("password_hash", FieldType::Text, "Bcrypt hash of the password. Can be set instead of password.");

static ENDPOINTS: &[Endpoint<Userpass>] = &[
    Endpoint::new("users", &[List], "Lists users.", SyncHandler(|_, call, storage| call.list(storage, "user/"))),
    Endpoint::new("users/:username", &[Read], "Reads the settings of a user.", SyncHandler(|_, call, storage| read_user(call, storage)))
        .fields(USER)
        .id("userpass-read-user"),
    Endpoint::new(
        "users/:username",
        &[Update],
        "Creates or updates a user.",
        AsyncHandler(|_, call, storage| Box::pin(write_user(call, storage))),
    )
    .fields(USER)
    .exists(|_, call, storage| Ok(storage.exists(&row(&username(call)?))?))
    .id("userpass-write-user"),
    Endpoint::new("users/:username", &[Delete], "Deletes a user.", SyncHandler(|_, call, storage| delete_user(call, storage)))
        .fields(USER)
        .id("userpass-delete-user"),
    Endpoint::new(
        "users/:username/password",
        &[Update],
        "Changes the password of a user.",
        AsyncHandler(|_, call, storage| Box::pin(change_password(call, storage))),
    )
    .fields(Fields::Typed(&[&[PASSWORD, PASSWORD_HASH]]))
    .id("userpass-reset-password"),
    Endpoint::new(
        "users/:username/policies",
        &[Update],
        "Changes the policies of a user.",
        SyncHandler(|_, call, storage| change_policies(call, storage)),
    )
    .fields(Fields::Typed(&[&[token_fields::OLD_POLICIES, token_fields::POLICIES]]))
    .id("userpass-update-policies"),
    Endpoint::new(
        "login/:username",
        &[Update],
        "Logs in with a username and password.",
        AsyncHandler(|_, call, storage| Box::pin(login(call, storage))),
    )
    .fields(Fields::Typed(&[&[PASSWORD]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("userpass-login"),
];

/// Includes the deprecated names of the token fields.
const USER: Fields = Fields::Typed(&[&[PASSWORD, PASSWORD_HASH], token_fields::ALL, token_fields::OLD]);

#[derive(Clone, Serialize, Deserialize)]
struct User {
    hash: String,
    token: TokenFields,
}

struct Userpass;

impl Engine for Userpass {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let user = holder.meta.get("username").map(|name| load(storage, name)).transpose()?.flatten();
        let Some(user) = user else { return Err(EngineError::invalid("the user of this token is gone")) };
        user.token.renewed(holder).map(Some)
    }
}

fn read_user(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let user = load(storage, &username(call)?)?;
    Ok(user.map_or_else(Reply::not_found, |user| Reply::data(user.token.to_response_data())))
}

fn delete_user(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let row = row(&username(call)?);
    storage.delete(&row);
    Ok(Reply::empty())
}

fn undo_user(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (Some(mut user), current) = undo.load::<User>()? else { return restore_row(undo) };
    if let Some(latest) = load(&mut undo.latest, undo.name)? {
        user.hash = undo.credential("password", user.hash, latest.hash);
    }
    if current.is_some_and(|current| fields_of(&current) == fields_of(&user)) {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row, &user);
    Ok(UndoOutcome::Restored)
}

fn row(username: &str) -> String {
    format!("user/{username}")
}

/// Usernames are case-insensitive, so that all spellings share one lockout.
fn username(call: &Call<'_>) -> Result<String, EngineError> {
    let name = call.captures.get("username").to_lowercase();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let is_fine = name.starts_with(is_word) && name.ends_with(is_word) && name.chars().all(|c| is_word(c) || "-.@+".contains(c));
    if !is_fine {
        return Err(EngineError::invalid("invalid username: use letters, digits and, inside, - . @ + _"));
    }
    if name.len() > LOGIN_NAME_BYTES_MAX {
        return Err(EngineError::Invalid(format!("invalid username: use at most {LOGIN_NAME_BYTES_MAX} bytes")));
    }
    Ok(name)
}

fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<User>, EngineError> {
    Ok(storage.get_json(&row(name))?)
}

async fn write_user(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = username(call)?;
    let given = password::given(call.data())?;
    let mut user = match load(storage, &name)? {
        Some(user) => user,
        None if given.is_none() => return Err(EngineError::invalid("missing password")),
        None => User { hash: String::new(), token: TokenFields::default() },
    };
    user.token.update(call.data())?;
    if let Some(given) = given {
        user.hash = password::hash(given, call.mount.entropy.as_ref()).await?;
    }
    storage.put_json(&row(&name), &user);
    Ok(Reply::empty())
}

async fn change_password(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = username(call)?;
    let Some(mut user) = load(storage, &name)? else { return Err(EngineError::invalid("username does not exist")) };
    let given = password::given(call.data())?.ok_or_else(|| EngineError::invalid("missing password"))?;
    user.hash = password::hash(given, call.mount.entropy.as_ref()).await?;
    storage.put_json(&row(&name), &user);
    Ok(Reply::empty())
}

fn change_policies(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = username(call)?;
    let Some(mut user) = load(storage, &name)? else { return Err(EngineError::invalid("username does not exist")) };
    user.token.update_policies(call.data())?;
    storage.put_json(&row(&name), &user);
    Ok(Reply::empty())
}

async fn login(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = username(call)?;
    let given = call.data().required_text("password")?;
    let user = load(storage, &name)?;
    let is_known = user.is_some();
    let is_right = password::verify(given, user.as_ref().map(|user| user.hash.clone())).await?;
    let Some(user) = user.filter(|_| is_right) else { return Err(EngineError::BadLogin { is_known, refusal: LOGIN.refusal }) };
    if !user.token.is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        return Err(EngineError::Denied);
    }
    let mount_name = call.mount.path.trim_end_matches('/').trim_start_matches("auth/").replace('/', "-");
    let grant = Grant {
        display_name: format!("{mount_name}-{name}"),
        metadata: [("username".to_owned(), name.clone())].into(),
        alias: name,
        ..user.token.grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use coffer_sdk::harness::Harness;

    async fn login(harness: &mut Harness, name: &str, password: &str) -> Result<Grant, String> {
        match harness.call(Update, &format!("login/{name}"), json!({ "password": password })).await {
            Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
            Ok(other) => panic!("expected a grant, got {other:?}"),
            Err(error) => Err(error.to_string()),
        }
    }

    #[tokio::test]
    async fn a_user_logs_in_with_the_right_password_only() {
        let mut harness = Harness::new(&KIND, &[]);
        harness.call(Update, "users/Tester", json!({"password": "pw", "token_policies": "admin", "token_ttl": "1h"})).await.unwrap();
        let grant = login(&mut harness, "TESTER", "pw").await.unwrap();
        assert_eq!((grant.alias.as_str(), grant.display_name.as_str()), ("tester", "test-tester"));
        assert_eq!(grant.policies, ["admin"]);
        assert_eq!(login(&mut harness, "tester", "no").await.unwrap_err(), "invalid username or password");
        assert_eq!(login(&mut harness, "nobody", "pw").await.unwrap_err(), "invalid username or password");
        harness.call(Update, "users/tester/password", json!({"password": "new"})).await.unwrap();
        assert!(login(&mut harness, "tester", "pw").await.is_err());
        assert!(login(&mut harness, "tester", "new").await.is_ok());
        // bcrypt ignores further bytes.
        let longest = "x".repeat(72);
        harness.call(Update, "users/tester/password", json!({ "password": longest })).await.unwrap();
        assert!(login(&mut harness, "tester", &longest).await.is_ok());
        assert!(login(&mut harness, "tester", &format!("{longest}y")).await.is_err());
    }

    #[tokio::test]
    async fn reads_never_show_the_hash() {
        let mut harness = Harness::new(&KIND, &[]);
        harness.call(Update, "users/a", json!({"password": "pw"})).await.unwrap();
        let output = harness.data(Read, "users/a", Value::Null).await;
        assert_eq!(output["token_type"], "default");
        assert!(!output.to_string().contains("$2"));
        assert_eq!(harness.data(List, "users", Value::Null).await, json!({"keys": ["a"]}));
    }

    #[tokio::test]
    async fn invalid_users_are_refused() {
        let mut harness = Harness::new(&KIND, &[]);
        let long = "x".repeat(73);
        for (path, body, part) in [
            ("users/a", json!({}), "missing password"),
            ("users/-a", json!({"password": "x"}), "invalid username"),
            ("users/a", json!({ "password": long }), "72 bytes"),
            ("users/a", json!({"password": "x", "password_hash": "y"}), "only one of"),
            ("users/a", json!({"password_hash": "y"}), "bcrypt"),
            ("users/none/password", json!({"password": "x"}), "does not exist"),
        ] {
            let error = harness.call(Update, path, body).await.unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
