//! The storage that one instance calls. Calls name no request, so each write is committed by itself.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::invalidations::Invalidations;
use super::{Epoch, MountServices, SpecialPaths};
use crate::wire::pb::storage_server::Storage;
use crate::wire::pb::{Entry, GetReply, ListPageRequest, ListReply, Outcome, PutRequest, Text};
use coffer_sdk::{EngineError, Page};
use coffer_types::{Scope, Secret};

/// Plugins compare this text, and try again.
const IN_SETUP: &str = "cannot write to storage during setup";
pub(super) const RELATIVE_KEY: &str = "relative paths not supported";
/// Encrypted names are longer than API paths.
const KEY_BYTES_MAX: usize = 32 * 1024;

/// The server as one instance sees it. The default belongs to no mount: its storage is empty and read-only.
#[derive(Default)]
pub(super) struct InstanceServices {
    pub mount: Option<(Arc<dyn MountServices>, Epoch)>,
    pub is_local: bool,
    /// Set after the setup.
    pub paths: OnceLock<Arc<SpecialPaths>>,
    pub invalidations: Mutex<Invalidations>,
    /// Cancelled before another instance may use the rows.
    pub closed: CancellationToken,
}

struct OwnWrite<'a>(&'a InstanceServices, u64);

impl Drop for OwnWrite<'_> {
    fn drop(&mut self) {
        self.0.invalidations.lock().end_write(self.1);
    }
}

fn closed() -> EngineError {
    EngineError::Unavailable("the storage of this instance is closed".to_owned())
}

impl InstanceServices {
    pub fn server(&self) -> Result<Option<&dyn MountServices>, EngineError> {
        if self.closed.is_cancelled() { Err(closed()) } else { Ok(self.mount.as_ref().map(|(server, _)| server.as_ref())) }
    }

    /// Returns the scopes in which `key` may be: one, except during the setup.
    pub fn scopes(&self, key: &str) -> &'static [Scope] {
        match self.paths.get() {
            _ if self.is_local => &[Scope::Local],
            Some(paths) if paths.is_local(key) => &[Scope::Local],
            Some(_) => &[Scope::Shared],
            None => &[Scope::Local, Scope::Shared],
        }
    }

    fn read(&self, key: String) -> Result<Option<Entry>, EngineError> {
        check_key(&key)?;
        let Some(server) = self.server()? else { return Ok(None) };
        let value = self.scopes(&key).iter().find_map(|scope| server.get(*scope, &key).transpose()).transpose()?;
        Ok(value.map(|value| Entry { key, value: value.expose().clone() }))
    }

    async fn keys(&self, request: ListPageRequest) -> Result<Vec<String>, EngineError> {
        let ListPageRequest { prefix, after, limit } = request;
        check_key(&prefix)?;
        let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let mut keys = Vec::new();
        for scope in [Scope::Local, Scope::Shared] {
            let (mut page, before) = (Page { after: Some(after.clone()).filter(|after| !after.is_empty()), ..Page::default() }, keys.len());
            page.limit = page.limit.min(limit);
            while let Some(server) = self.server()? {
                let names = server.list(scope, &prefix, &page)?;
                let is_last = names.len() < page.limit;
                page.after = names.last().cloned();
                let is_readable = |name: &String| name.ends_with('/') || self.scopes(&[prefix.as_str(), name].concat()).contains(&scope);
                keys.extend(names.into_iter().filter(is_readable));
                if is_last || keys.len() - before >= limit {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        keys.sort();
        keys.dedup();
        keys.truncate(limit);
        Ok(keys)
    }

    async fn write(&self, key: &str, value: Option<Secret<Vec<u8>>>) -> Result<(), EngineError> {
        check_key(key)?;
        self.server()?;
        let Some((server, epoch)) = self.mount.as_ref().filter(|_| self.paths.get().is_some()) else {
            return Err(EngineError::invalid(IN_SETUP));
        };
        let _own = OwnWrite(self, self.invalidations.lock().begin_write(key));
        self.closed.run_until_cancelled(server.write(epoch.term, self.scopes(key)[0], key, value)).await.ok_or_else(closed)?
    }
}

fn check_key(key: &str) -> Result<(), EngineError> {
    match key {
        _ if key.contains("..") => Err(EngineError::invalid(RELATIVE_KEY)),
        _ if key.contains(char::is_control) => Err(EngineError::invalid("key contains non-printable characters")),
        _ if key.len() > KEY_BYTES_MAX => Err(EngineError::Invalid(format!("key is longer than {KEY_BYTES_MAX} bytes"))),
        _ => Ok(()),
    }
}

/// Splits a result into the value and the error text of a reply.
fn split<T: Default>(result: Result<T, EngineError>) -> (T, String) {
    result.map_or_else(|error| (T::default(), error.to_string()), |value| (value, String::new()))
}

#[async_trait]
impl Storage for InstanceServices {
    async fn list(&self, request: Request<Text>) -> Result<Response<ListReply>, Status> {
        self.list_page(request.map(|prefix| ListPageRequest { prefix: prefix.value, ..ListPageRequest::default() })).await
    }

    async fn list_page(&self, request: Request<ListPageRequest>) -> Result<Response<ListReply>, Status> {
        let (keys, error) = split(self.keys(request.into_inner()).await);
        Ok(ListReply { keys, error }.into())
    }

    async fn get(&self, request: Request<Text>) -> Result<Response<GetReply>, Status> {
        let (entry, error) = split(self.read(request.into_inner().value));
        Ok(GetReply { entry, error }.into())
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<Outcome>, Status> {
        let Entry { key, value } = request.into_inner().entry.ok_or_else(|| Status::invalid_argument("missing entry"))?;
        Ok(Outcome { error: split(self.write(&key, Some(Secret::new(value))).await).1 }.into())
    }

    async fn delete(&self, request: Request<Text>) -> Result<Response<Outcome>, Status> {
        Ok(Outcome { error: split(self.write(&request.get_ref().value, None).await).1 }.into())
    }
}
