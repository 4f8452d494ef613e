//! KV version 1: one JSON object per path.

use serde_json::{Map, Value};

use super::search::{self, SearchableSecret};
use super::secret_data::{SecretData, row_of};
use super::walk::Layout;
use super::{PLAIN, as_folder, plain_name, v1_upgrade};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, Endpoint, Engine, EngineError, Fields, PAGE_FIELDS, Reply, Storage};
use coffer_types::Ttl;

pub(super) struct KvV1;

impl Engine for KvV1 {}

/// Fields of reads, in both versions: clients send them those of listings too.
pub(super) const PAGED: Fields = Fields::Typed(&[PAGE_FIELDS]);
/// Fields of listings, in both versions.
const LISTED: Fields = Fields::Typed(&[PAGE_FIELDS, search::DEEP]);

/// Row and API prefixes for recursive listings.
const LAYOUT: Layout = Layout { rows: &[PLAIN], lists: "", reads: "" };

pub(super) static ENDPOINTS: &[Endpoint<KvV1>] = &[
    Endpoint::new("*path", &[Read], "Returns a secret.", SyncHandler(read)).fields(PAGED),
    Endpoint::new("*path", &[List], "Lists the secrets in a folder.", SyncHandler(list_folder)).fields(LISTED),
    // All fields of a write are the secret.
    Endpoint::new("*path", &[Update], "Writes a secret, whose fields are those of the request.", SyncHandler(write))
        .fields(Fields::Any)
        .exists(|_, call, storage| Ok(storage.exists(&plain_name(call.path))?)),
    Endpoint::new("*path", &[Delete], "Deletes a secret.", SyncHandler(delete)).fields(Fields::Any),
];

fn read(_: &KvV1, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    v1_upgrade::check_not_upgraded(storage)?;
    let Some(SecretData { fields, exact_numbers }) = SecretData::load(storage, &plain_name(call.path))? else {
        return Ok(Reply::not_found());
    };
    let refresh = refresh_of(&fields).unwrap_or(call.mount.default_ttl);
    Ok(Reply { refresh, exact_numbers, ..Reply::data(fields) })
}

fn list_folder(_: &KvV1, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    v1_upgrade::check_not_upgraded(storage)?;
    if search::is_deep(call)? {
        return search::list(call, storage, (LAYOUT, contents), &as_folder(call.path));
    }
    Ok(Reply::keys(list(call, storage, &[plain_name(&as_folder(call.path))])?))
}

fn write(_: &KvV1, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    v1_upgrade::check_not_upgraded(storage)?;
    if call.path.is_empty() || call.path.ends_with('/') {
        return Err(EngineError::invalid("missing path"));
    }
    if call.data().0.is_empty() {
        return Err(EngineError::invalid("missing data fields"));
    }
    storage.put(&plain_name(call.path), row_of(&call.data().0, call.request.exact_numbers.clone())?);
    Ok(Reply::empty())
}

fn delete(_: &KvV1, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    v1_upgrade::check_not_upgraded(storage)?;
    storage.delete(&plain_name(call.path));
    Ok(Reply::empty())
}

/// Returns the names in all of these folders, paged by `after` and `limit` if the request has them.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>, folders: &[String]) -> Result<Vec<String>, EngineError> {
    let page = call.page()?;
    let mut names = Vec::new();
    for folder in folders {
        names.extend(if page.is_all() { storage.list_all(folder)? } else { storage.list(folder, &page)? });
    }
    if folders.len() > 1 {
        names.sort_unstable();
        names.dedup();
        names.truncate(page.limit);
    }
    Ok(names)
}

/// Returns the parts of a secret that a search compares.
fn contents(_: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<SearchableSecret, EngineError> {
    Ok(SearchableSecret { members: storage.get_json(&plain_name(path))?.unwrap_or_default(), ..SearchableSecret::default() })
}

/// Returns the field `ttl` of a secret: how long clients may cache it.
fn refresh_of(stored: &Map<String, Value>) -> Option<Ttl> {
    match stored.get("ttl").or_else(|| stored.get("lease"))? {
        Value::String(text) => Ttl::parse(text).ok().filter(|ttl| *ttl != Ttl::ZERO),
        Value::Number(number) => number.as_u64().map(Ttl),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::KIND;
    use super::*;
    use coffer_sdk::Body;
    use coffer_sdk::harness::Harness;

    #[tokio::test]
    async fn a_secret_is_read_as_it_was_written() {
        let mut harness = Harness::new(&KIND, &[]);
        let secret = json!({"user": "svc", "n": 5, "ttl": "30m", "nested": {"a": [1, null]}});
        harness.call(Update, "app/db", secret.clone()).await.unwrap();
        let reply = harness.call(Read, "app/db", Value::Null).await.unwrap();
        assert_eq!(reply.refresh, Ttl(1800));
        assert!(matches!(reply.body, Body::Data(map) if Value::Object(map.clone()) == secret));
        assert_eq!(harness.data(List, "", Value::Null).await, json!({"keys": ["app/"]}));
        assert_eq!(harness.data(List, "app", Value::Null).await, json!({"keys": ["db"]}));
        harness.call(Delete, "app/db", Value::Null).await.unwrap();
        harness.call(Delete, "app/db", Value::Null).await.unwrap();
        assert!(matches!(harness.call(Read, "app/db", Value::Null).await.unwrap().body, Body::Missing(None)));
        assert!(matches!(harness.call(List, "app", Value::Null).await.unwrap().body, Body::Missing(None)));
    }

    #[tokio::test]
    async fn a_write_needs_a_path_and_data() {
        let mut harness = Harness::new(&KIND, &[]);
        assert_eq!(harness.call(Update, "", json!({"a": 1})).await.unwrap_err().to_string(), "missing path");
        assert_eq!(harness.call(Update, "a/", json!({"a": 1})).await.unwrap_err().to_string(), "missing path");
        assert_eq!(harness.call(Update, "a", json!({})).await.unwrap_err().to_string(), "missing data fields");
    }

    #[tokio::test]
    async fn a_listing_is_paged_on_request() {
        let mut harness = Harness::new(&KIND, &[]);
        for name in ["a", "b", "c", "d/e"] {
            harness.call(Update, name, json!({"k": "v"})).await.unwrap();
        }
        assert_eq!(harness.data(List, "", json!({"limit": "2"})).await, json!({"keys": ["a", "b"]}));
        assert_eq!(harness.data(List, "", json!({"limit": "2", "after": "b"})).await, json!({"keys": ["c", "d/"]}));
    }
}
