//! The endpoints: stored values at `data/` and `local/`, leased secrets at `creds/`, and `login` for the users at `data/`.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use coffer_plugin::wire::pb::{self, CallReply, ErrorKind};
use serde_json::{Value, json};

use crate::backend::Mount;
use crate::probes;

pub const SECOND: i64 = 1_000_000_000;

pub fn respond(data: Value, rest: pb::Response) -> CallReply {
    CallReply { response: Some(pb::Response { data: data.to_string(), ..rest }), error: None }
}

pub fn data(data: Value) -> CallReply {
    respond(data, pb::Response::default())
}

pub fn failure(kind: ErrorKind, message: &str) -> CallReply {
    CallReply { response: None, error: Some(pb::Error { kind: kind.into(), message: message.to_owned(), code: 0 }) }
}

fn lease(seconds: i64) -> Option<pb::LeaseOptions> {
    Some(pb::LeaseOptions { ttl: seconds * SECOND, renewable: true, issue_time: Some(pb::Timestamp::default()), ..Default::default() })
}

fn openapi() -> Value {
    let name = json!({ "name": "name", "in": "path", "required": true, "schema": { "type": "string" } });
    let read = json!({ "operationId": "example-read", "responses": { "200": { "description": "OK" } } });
    json!({ "openapi": "3.0.2", "paths": { "/data/{name}": { "parameters": [name], "get": read } } })
}

pub async fn handle(mount: Arc<Mount>, request: pb::Request) -> Result<CallReply> {
    let (path, fields) = (request.path.as_str(), serde_json::from_str::<Value>(&request.data)?);
    let (folder, name) = path.split_once('/').unwrap_or((path, ""));
    match (request.operation.as_str(), folder) {
        ("help", "") => return Ok(data(json!({ "help": "An example plugin.", "openapi": openapi() }))),
        ("help", _) => return Ok(data(json!({ "help": "An example plugin." }))),
        ("rollback", _) => {}
        ("list", "data" | "local" | "creds") => return Ok(data(json!({ "keys": mount.list(path).await? }))),
        ("read", "data" | "local") => return Ok(mount.get(path).await?.map(data).unwrap_or_default()),
        ("create" | "update", "data" | "local") => mount.set(path, Some(&fields)).await?,
        ("delete", "data" | "local") => mount.set(path, None).await?,
        ("update", "creds") => {
            let internal = json!({ "name": name, "fields": fields });
            mount.set(path, Some(&internal)).await?;
            let secret = pb::Secret {
                lease: lease(fields["ttl"].as_i64().unwrap_or(600)),
                internal_data: internal.to_string(),
                ..Default::default()
            };
            return Ok(respond(json!({ "name": name }), pb::Response { secret: Some(secret), ..Default::default() }));
        }
        (operation @ ("renew" | "revoke"), "creds") => {
            let secret = request.secret.clone().context("no secret")?;
            let internal: Value = serde_json::from_str(&secret.internal_data)?;
            ensure!(mount.get(path).await?.is_none_or(|stored| stored == internal) && fields["name"] == name, "the lease has changed");
            if operation == "renew" {
                return Ok(respond(
                    fields,
                    pb::Response { secret: Some(pb::Secret { lease: lease(900), ..secret }), ..Default::default() },
                ));
            }
            if internal["fields"]["hang"] == true {
                std::future::pending::<()>().await;
            }
            mount.set(path, None).await?;
        }
        ("resolve-role", "login") => return Ok(data(json!({ "role": fields["name"] }))),
        ("update", "login") => return log_in(&mount, &fields).await,
        ("renew", "login") => {
            let auth = request.auth.clone().context("no auth")?;
            let internal: Value = serde_json::from_str(&auth.internal_data)?;
            mount.get(internal["user"].as_str().context("no user")?).await?.context("the user was deleted")?;
            return Ok(respond(Value::Null, pb::Response { auth: Some(pb::Auth { lease: lease(900), ..auth }), ..Default::default() }));
        }
        (_, "probe") => return probes::handle(mount, name, &request, fields).await,
        (_, "data" | "local" | "creds" | "login") => return Ok(failure(ErrorKind::UnsupportedOperation, "")),
        _ => return Ok(failure(ErrorKind::UnsupportedPath, "")),
    }
    Ok(CallReply::default())
}

/// A real method stores hashes of passwords.
async fn log_in(mount: &Mount, fields: &Value) -> Result<CallReply> {
    let name = fields["name"].as_str().unwrap_or_default();
    let key = format!("data/{name}");
    let Some(user) = mount.get(&key).await?.filter(|user| user["password"] == fields["password"]) else {
        return Ok(data(json!({ "error": "invalid name or password" })));
    };
    if user["once"] == true {
        mount.set(&key, None).await?;
    }
    let alias = |name: &str| pb::Alias { name: name.to_owned(), ..Default::default() };
    let auth = pb::Auth {
        lease: lease(600),
        internal_data: json!({ "user": key }).to_string(),
        display_name: name.to_owned(),
        policies: user["policy"].as_str().map(str::to_owned).into_iter().collect(),
        metadata: [("name".to_owned(), name.to_owned())].into(),
        alias: Some(alias(name)),
        group_aliases: user["group"].as_str().map(alias).into_iter().collect(),
        ..Default::default()
    };
    Ok(respond(Value::Null, pb::Response { auth: Some(auth), ..Default::default() }))
}
