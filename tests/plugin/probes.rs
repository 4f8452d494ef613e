//! `probe/`: endpoints with which tests observe the host, and make the plugin misbehave.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use coffer_plugin::wire::pb::system_view_client::SystemViewClient;
use coffer_plugin::wire::pb::{self, CallReply, Empty, Text};
use serde_json::{Value, json};

use crate::backend::Mount;
use crate::handlers::{SECOND, data};

pub async fn handle(mount: Arc<Mount>, name: &str, request: &pb::Request, fields: Value) -> Result<CallReply> {
    let text = |name: &str| fields[name].as_str().unwrap_or_default().to_owned();
    match name {
        "reply" => return Ok(reply(&fields)),
        "request" => {
            let pb::Request { operation, display_name, mount_point, mount_type, .. } = request;
            let headers: BTreeMap<_, _> = request.headers.iter().map(|(name, texts)| (name, &texts.values)).collect();
            let remote = request.connection.as_ref().map(|connection| &connection.remote_addr);
            let has_token = request.client_token.contains('.');
            return Ok(data(json!({ "facts": [operation, display_name, mount_point, mount_type, headers, remote, has_token, fields] })));
        }
        "system" => return system_view(&mount, &request.entity_id).await.map(data),
        "process" => {
            let variables: Vec<_> = std::env::vars().map(|(name, _)| name).collect();
            let (calls, uuid) = (mount.calls.lock().await, &mount.setup.backend_uuid);
            return Ok(data(json!({ "pid": std::process::id(), "calls": *calls, "uuid": uuid, "variables": variables })));
        }
        "key" => {
            mount.set(&text("key"), Some(&fields)).await?;
            return Ok(data(json!({ "value": mount.get(&text("key")).await?, "keys": mount.list(&text("list")).await? })));
        }
        "write-then-fail" => {
            mount.set("data/before", Some(&fields)).await?;
            bail!("failed after a write");
        }
        "write-later" => drop(tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(100)).await;
            mount.set("data/after", Some(&fields)).await
        })),
        "flood" => (0..3000).for_each(|_| eprintln!(r#"{{"@level":"warn","@message":"flood"}}"#)),
        "hang" => std::future::pending().await,
        "exit" => std::process::exit(3),
        _ => bail!("no such probe"),
    }
    Ok(CallReply::default())
}

/// Returns the reply that `fields` describes.
fn reply(fields: &Value) -> CallReply {
    let text = |name: &str| fields[name].as_str().map(str::to_owned);
    let error = |kind| pb::Error { kind: kind as i32, message: "as requested".to_owned(), code: 418 };
    let response = |data: &Value| pb::Response {
        data: data.to_string(),
        warnings: text("warning").into_iter().collect(),
        redirect: text("redirect").unwrap_or_default(),
        headers: text("header").map(|name| (name, pb::Texts { values: vec!["set".to_owned()] })).into_iter().collect(),
        wrap_info: fields["wrap"].as_i64().map(|seconds| pb::ResponseWrapping {
            ttl: seconds * SECOND,
            creation_time: Some(Default::default()),
            format: String::new(),
        }),
        ..Default::default()
    };
    CallReply { response: fields.get("data").map(response), error: fields["kind"].as_i64().map(error) }
}

/// Sends a job in field 1, as the SDK does. Coffer doesn't read it, but Vault requires it.
async fn deregister_rotation_job(mount: &Mount) -> Result<Empty> {
    let job = Text { value: String::from_utf8(prost::Message::encode_to_vec(&Text { value: "example/".to_owned() }))? };
    let mut host = tonic::client::Grpc::new(mount.host.clone());
    host.ready().await?;
    let path = "/pb.SystemView/DeregisterRotationJob".parse()?;
    Ok(host.unary(tonic::Request::new(job), path, tonic_prost::ProstCodec::default()).await?.into_inner())
}

async fn system_view(mount: &Mount, entity_id: &str) -> Result<Value> {
    let (mut host, text) = (SystemViewClient::new(mount.host.clone()), |value: &str| Text { value: value.to_owned() });
    deregister_rotation_job(mount).await?;
    let entity = host.entity_info(text(entity_id)).await?.into_inner().entity.unwrap_or_default();
    let groups = host.groups_for_entity(text(entity_id)).await?.into_inner().groups;
    Ok(json!({
        "config": mount.setup.config,
        "default_ttl": host.default_lease_ttl(Empty {}).await?.get_ref().value / SECOND,
        "max_ttl": host.max_lease_ttl(Empty {}).await?.get_ref().value / SECOND,
        "is_local": host.local_mount(Empty {}).await?.get_ref().value,
        "replication": host.replication_state(Empty {}).await?.get_ref().value,
        "version": host.plugin_env(Empty {}).await?.into_inner().vault_version.map(|version| version.value),
        "password": host.generate_password_from_policy(text("p")).await.ok().map(|password| password.into_inner().value),
        "aliases": Vec::from_iter(entity.aliases.iter().map(|alias| [&alias.name, &alias.mount_type])),
        "groups": Vec::from_iter(groups.iter().map(|group| &group.name)),
    }))
}
