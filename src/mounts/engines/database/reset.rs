//! `reset/:name` and `reload/:plugin_name`: close open connections and log in again.

use futures::{StreamExt, stream};
use serde_json::json;

use super::connection::{self, ConnectionConfig};
use super::{Database, name};
use coffer_sdk::toolkit::{StoredObject, name_in_path};
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// Most databases that a reload logs in to concurrently.
const CONCURRENT_MAX: usize = 16;

/// Replaces the pool of a connection. The result logs in with the new one, unless `verify_connection` is false.
fn reopen(
    engine: &Database,
    name: String,
    storage: &mut Storage<'_>,
) -> Result<impl Future<Output = Result<(), EngineError>> + use<>, EngineError> {
    engine.plugins.close(&name);
    let plugin = if connection::required(storage, &name)?.is_verified() { Some(engine.plugins.open(storage, &name)?) } else { None };
    Ok(async move {
        let Some(plugin) = plugin else { return Ok(()) };
        plugin.verify().await.map_err(|error| error.of(&name))
    })
}

/// `POST reset/:name`.
pub(super) async fn reset(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    reopen(engine, name(call)?.to_owned(), storage)?.await.map(|()| Reply::empty())
}

/// `POST reload/:plugin_name`. A database that cannot be reached causes an error, after the others have been reset.
pub(super) async fn reload(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let plugin_name = name_in_path(call, "plugin_name")?;
    let (mut names, mut logins) = (Vec::new(), Vec::new());
    for name in storage.list_all(ConnectionConfig::PREFIX)? {
        if connection::required(storage, &name)?.plugin_name == plugin_name {
            logins.push(reopen(engine, name.clone(), storage)?);
            names.push(name);
        }
    }
    let results: Vec<_> = stream::iter(logins).buffered(CONCURRENT_MAX).collect().await;
    results.into_iter().collect::<Result<(), _>>()?;
    Ok(Reply::json(json!({ "connections": names, "count": names.len() })))
}
