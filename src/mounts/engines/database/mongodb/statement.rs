//! JSON that operators write: statements, and the write concern. Keys are case-insensitive.

use bson::{Document, doc};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::super::plugin::DatabaseError;
use super::super::statement::decode;
use coffer_types::explain_json_error;

/// Database of users if none is named.
pub(super) const ADMIN: &str = "admin";
/// Default of `wtimeout`, in milliseconds.
const WRITE_TIMEOUT_MS: u32 = 10_000;

/// Statement of an operator. Other keys, such as `comment`, have no effect.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Statement {
    /// Database of the user. Empty: the default.
    pub(super) db: String,
    roles: Vec<Role>,
    #[serde(rename = "authenticationrestrictions")]
    restrictions: Option<Value>,
    mechanisms: Option<Value>,
    #[serde(rename = "customdata")]
    custom_data: Option<Value>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Role {
    #[serde(alias = "Role", alias = "ROLE")]
    role: String,
    /// Database that the role is for. Empty: the user's.
    #[serde(default, alias = "Db", alias = "DB")]
    db: String,
}

fn parse_object<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let object: Map<String, Value> = serde_json::from_str(&decode(text)).map_err(|error| explain_json_error(&error))?;
    let object = object.into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect();
    serde_json::from_value(Value::Object(object)).map_err(|error| explain_json_error(&error))
}

impl Statement {
    /// Parses the only statement of `field`.
    pub(super) fn parse(field: &str, statements: &[String]) -> Result<Self, DatabaseError> {
        let invalid = |why: String| {
            DatabaseError::Settings(format!(
                r#"{field} must be JSON such as {{"db": "admin", "roles": [{{"role": "read", "db": "shop"}}]}}: {why}"#
            ))
        };
        let [statement] = statements else { return Err(invalid(format!("there are {} statements", statements.len()))) };
        parse_object(statement).map_err(invalid)
    }

    /// Returns the database that a new user belongs to.
    pub(super) fn database(&self) -> &str {
        if self.db.is_empty() { ADMIN } else { &self.db }
    }

    /// Returns the command that creates a user.
    pub(super) fn create_user(&self, username: &str, password: &str) -> Result<Document, DatabaseError> {
        if self.roles.is_empty() {
            return Err(DatabaseError::Settings("roles array is required in creation statement".to_owned()));
        }
        let role = |role: &Role| doc! { "role": &role.role, "db": if role.db.is_empty() { self.database() } else { &role.db } };
        let mut command = doc! { "createUser": username, "pwd": password, "roles": self.roles.iter().map(role).collect::<Vec<_>>() };
        for (key, value) in
            [("authenticationRestrictions", &self.restrictions), ("mechanisms", &self.mechanisms), ("customData", &self.custom_data)]
        {
            if let Some(value) = value {
                let invalid = |error| DatabaseError::Settings(format!("{key} of creation_statements: {error}"));
                command.insert(key, bson::serialize_to_bson(value).map_err(invalid)?);
            }
        }
        Ok(command)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WriteConcern {
    w: u16,
    wmode: String,
    wtimeout: u32,
    j: bool,
    fsync: bool,
}

/// Parses the field `write_concern`. By default a change waits for a majority, so that a failover cannot undo it.
pub(super) fn write_concern(text: &str) -> Result<Document, DatabaseError> {
    let invalid = |why| DatabaseError::Settings(format!(r#"write_concern must be JSON such as {{"wmode": "majority"}}: {why}"#));
    let concern: WriteConcern = if text.is_empty() { WriteConcern::default() } else { parse_object(text).map_err(invalid)? };
    let mut document = match (concern.w, concern.wmode.as_str()) {
        (0, "") => doc! { "w": "majority" },
        (0, mode) => doc! { "w": mode },
        (members, _) => doc! { "w": i32::from(members) },
    };
    document.insert("wtimeout", i64::from(if concern.wtimeout == 0 { WRITE_TIMEOUT_MS } else { concern.wtimeout }));
    if concern.j || concern.fsync {
        document.insert("j", true);
    }
    Ok(document)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_one_json_object() {
        let parse = |statements: &[&str]| {
            Statement::parse("creation_statements", &statements.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>())
        };
        let text = r#"{"DB": "shop", "comment": "x", "roles": [{"role": "read"}, {"role": "dbAdmin", "db": "other"}]}"#;
        let expected =
            doc! { "createUser": "a", "pwd": "b", "roles": [{ "role": "read", "db": "shop" }, { "role": "dbAdmin", "db": "other" }] };
        for text in [text, &coffer_sdk::base64::encode(text.as_bytes())] {
            assert_eq!(parse(&[text]).unwrap().create_user("a", "b").unwrap(), expected);
        }
        assert_eq!(parse(&["{}"]).unwrap(), Statement::default());
        for (statements, part) in [(&["{}", "{}"][..], "there are 2 statements"), (&["CREATE"], "expected value")] {
            let error = parse(statements).unwrap_err().to_string();
            assert!(error.contains("creation_statements must be JSON such as") && error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_change_is_always_acknowledged() {
        for (text, expected) in [
            ("", doc! { "w": "majority", "wtimeout": 10_000_i64 }),
            (r#"{"w": 0}"#, doc! { "w": "majority", "wtimeout": 10_000_i64 }),
            (r#"{"WMode": "east", "wtimeout": 5}"#, doc! { "w": "east", "wtimeout": 5_i64 }),
            (r#"{"w": 2, "j": true}"#, doc! { "w": 2, "wtimeout": 10_000_i64, "j": true }),
        ] {
            assert_eq!(write_concern(text), Ok(expected));
        }
        assert!(write_concern("majority").is_err());
    }
}
