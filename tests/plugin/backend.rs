//! The mounts of one process, and their storage.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use coffer_plugin::wire::pb::backend_server::Backend;
use coffer_plugin::wire::pb::storage_client::StorageClient;
use coffer_plugin::wire::pb::{self, Empty, Text};
use serde_json::Value;
use tokio::sync::Mutex;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::{Process, Reply, handlers, has_argument, instance_id};

pub struct Mount {
    pub host: Channel,
    pub setup: pb::SetupRequest,
    /// Rows that were read. The host reports changes by other clusters.
    cache: Mutex<HashMap<String, Option<Value>>>,
    /// Number of requests, by operation and path.
    pub calls: Mutex<BTreeMap<String, u64>>,
}

impl Mount {
    fn storage(&self) -> StorageClient<Channel> {
        StorageClient::new(self.host.clone())
    }

    pub async fn get(&self, key: &str) -> Result<Option<Value>> {
        let mut cache = self.cache.lock().await;
        if !cache.contains_key(key) {
            let reply = self.storage().get(Text { value: key.to_owned() }).await?.into_inner();
            ensure!(reply.error.is_empty(), reply.error);
            cache.insert(key.to_owned(), reply.entry.map(|entry| serde_json::from_slice(&entry.value)).transpose()?);
        }
        Ok(cache[key].clone())
    }

    /// Deletes the row without a value.
    pub async fn set(&self, key: &str, value: Option<&Value>) -> Result<()> {
        let reply = match value.map(|value| pb::Entry { key: key.to_owned(), value: value.to_string().into() }) {
            None => self.storage().delete(Text { value: key.to_owned() }).await?.into_inner(),
            entry => self.storage().put(pb::PutRequest { entry }).await?.into_inner(),
        };
        // On a secondary, the host recognizes its own error in the reply, and forwards the request.
        ensure!(reply.error.is_empty(), reply.error);
        self.cache.lock().await.remove(key);
        Ok(())
    }

    pub async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let reply = self.storage().list(Text { value: prefix.to_owned() }).await?.into_inner();
        ensure!(reply.error.is_empty(), reply.error);
        Ok(reply.keys)
    }
}

pub struct Mounts {
    process: Arc<Process>,
    by_id: Mutex<HashMap<String, Arc<Mount>>>,
}

impl Mounts {
    pub fn new(process: Arc<Process>) -> Self {
        Self { process, by_id: Mutex::default() }
    }

    async fn split<T>(&self, request: Request<T>) -> Result<(Arc<Mount>, T), Status> {
        let mount = self.by_id.lock().await.get(&instance_id(&request)).cloned();
        Ok((mount.ok_or_else(|| Status::not_found("no such mount"))?, request.into_inner()))
    }
}

#[async_trait]
impl Backend for Mounts {
    async fn setup(&self, request: Request<pb::SetupRequest>) -> Reply<pb::Outcome> {
        let (id, setup) = (instance_id(&request), request.into_inner());
        let mount = Mount { host: self.process.dial(setup.broker_id).await, setup, cache: Mutex::default(), calls: Mutex::default() };
        self.by_id.lock().await.insert(id, Arc::new(mount));
        Ok(pb::Outcome::default().into())
    }

    async fn r#type(&self, _: Request<Empty>) -> Reply<pb::Number> {
        Ok(pb::Number { value: if has_argument("auth") { 2 } else { 1 } }.into())
    }

    async fn special_paths(&self, _: Request<Empty>) -> Reply<pb::SpecialPathsReply> {
        let [root, unauthenticated, local_storage] = ["data/root", "login", "local/"].map(|path| vec![path.to_owned()]);
        Ok(pb::SpecialPathsReply { paths: Some(pb::Paths { root, unauthenticated, local_storage }) }.into())
    }

    async fn initialize(&self, _: Request<Empty>) -> Reply<pb::InitializeReply> {
        Ok(pb::InitializeReply::default().into())
    }

    async fn handle_existence_check(&self, request: Request<pb::Call>) -> Reply<pb::ExistenceReply> {
        let (mount, call) = self.split(request).await?;
        let path = call.request.unwrap_or_default().path;
        let has_check = path.starts_with("data/");
        let exists = has_check && mount.get(&path).await.map_err(|error| Status::internal(error.to_string()))?.is_some();
        Ok(pb::ExistenceReply { has_check, exists, error: None }.into())
    }

    async fn handle_request(&self, request: Request<pb::Call>) -> Reply<pb::CallReply> {
        let (mount, call) = self.split(request).await?;
        let request = call.request.unwrap_or_default();
        *mount.calls.lock().await.entry(format!("{} {}", request.operation, request.path)).or_default() += 1;
        let reply = handlers::handle(mount, request).await;
        Ok(reply.unwrap_or_else(|error| handlers::failure(pb::ErrorKind::Unknown, &error.to_string())).into())
    }

    async fn invalidate_key(&self, request: Request<Text>) -> Reply<Empty> {
        let (mount, key) = self.split(request).await?;
        mount.cache.lock().await.remove(&key.value);
        Ok(Empty {}.into())
    }

    async fn cleanup(&self, request: Request<Empty>) -> Reply<Empty> {
        self.by_id.lock().await.remove(&instance_id(&request));
        Ok(Empty {}.into())
    }
}
