//! Recursive listings and search: finds secrets by their path, field names and custom metadata.
//!
//! Values are not searched, because the audit log must have every read of a value.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::walk::{Layout, Walk, WalkItem};
use coffer_sdk::{Call, EngineError, Field, FieldType, Operation, Reply, Storage};

/// Fields of recursive listings.
pub(super) const DEEP: &[Field] = &[
    Field::new("recursive", FieldType::Flag, "Lists all subfolders too, as far as the policy allows it. Default: false."),
    Field::new(
        "search",
        FieldType::Text,
        "With recursive: lists only secrets with this text in their path, custom metadata or field names.",
    ),
];

/// Maximum and default number of secrets in one response.
const LIMIT: usize = 1000;
/// Maximum number of secrets that one request visits, and of those it reads. The response then has the position to continue from.
const LOOKED_AT_MAX: usize = 10_000;
const READ_MAX: usize = 1000;

/// The parts of a secret that a search compares, besides the path.
#[derive(Default)]
pub(super) struct SearchableSecret {
    /// Fields of the newest version; empty if it is deleted.
    pub(super) members: Map<String, Value>,
    pub(super) custom_metadata: BTreeMap<String, String>,
}

/// Loads a [`SearchableSecret`].
pub(super) type ReadSecretFn = fn(&Call<'_>, &mut Storage<'_>, &str) -> Result<SearchableSecret, EngineError>;

/// Reports whether a listing is recursive.
pub(super) fn is_deep(call: &Call<'_>) -> Result<bool, EngineError> {
    let (is_deep, search) = (call.data().flag("recursive")?.unwrap_or(false), call.data().text("search")?);
    if !is_deep && search.is_some_and(|text| !text.is_empty()) {
        return Err(EngineError::invalid("search needs recursive=true"));
    }
    Ok(is_deep)
}

/// Lists the secrets below `folder`, which is empty or ends in `/`. The response has `next`, the value of `after` for the next request.
pub(super) fn list(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    (layout, look): (Layout, ReadSecretFn),
    folder: &str,
) -> Result<Reply, EngineError> {
    let data = call.data();
    let limit = data.integer("limit")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
    let limit = limit.unwrap_or(LIMIT).min(LIMIT);
    let sought = data.text("search")?.unwrap_or_default().to_lowercase();
    let mut walk = Walk::begin(call, layout, folder, &data.text("after")?.unwrap_or_default());
    let (mut keys, mut info, mut next) = (Vec::new(), Map::new(), None);
    let looked_at_max = if sought.is_empty() { LOOKED_AT_MAX } else { READ_MAX };
    for looked_at in 1.. {
        let Some(result) = walk.next(storage)? else { break };
        let (WalkItem::Secret(path) | WalkItem::Closed(path)) = &result;
        let below = path.strip_prefix(folder).unwrap_or(path).to_owned();
        if matches!(result, WalkItem::Secret(_)) {
            if sought.is_empty() {
                keys.push(below.clone());
            } else if let places @ [_, ..] = places(call, storage, (layout, look), (path, &below), &sought)?.as_slice() {
                keys.push(below.clone());
                info.insert(below.clone(), json!({ "found_in": places }));
            }
        }
        if keys.len() == limit || looked_at == looked_at_max {
            next = Some(below);
            break;
        }
    }
    if keys.is_empty() && next.is_none() {
        return Ok(Reply::not_found());
    }
    let mut output = Map::from_iter([("keys".to_owned(), json!(keys))]);
    if !sought.is_empty() {
        output.insert("key_info".to_owned(), info.into());
    }
    if let Some(next) = next {
        output.insert("next".to_owned(), next.into());
    }
    Ok(Reply::data(output))
}

/// Returns the parts of a secret that match the search text. Its fields are compared only if the caller may read it.
fn places(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    (layout, look): (Layout, ReadSecretFn),
    (path, below): (&str, &str),
    sought: &str,
) -> Result<Vec<String>, EngineError> {
    let has = |text: &str| text.to_lowercase().contains(sought);
    let mut places: Vec<String> = has(below).then(|| "path".to_owned()).into_iter().collect();
    if call.is_allowed(Operation::Read, &[layout.reads, path].concat()) {
        let contents = look(call, storage, path)?;
        places.extend(contents.members.keys().filter(|name| has(name)).map(|name| format!("data.{name}")));
        let of_metadata = contents.custom_metadata.iter().filter(|(name, value)| has(name) || has(value));
        places.extend(of_metadata.map(|(name, _)| format!("custom_metadata.{name}")));
    }
    Ok(places)
}

#[cfg(test)]
mod tests {
    use super::super::KIND;
    use super::*;
    use coffer_sdk::Operation::{List, Update};
    use coffer_sdk::harness::Harness;

    /// Mounts of both versions with the same secrets, and the paths that list them.
    async fn both() -> [(Harness, &'static str); 2] {
        let mut mounts = [(Harness::new(&KIND, &[]), ""), (Harness::new(&KIND, &[("version", "2")]), "metadata/")];
        for path in ["app", "app-b", "app/db", "app/web/tls", "b/Password", "c/d/e/f"] {
            mounts[0].0.call(Update, path, json!({ "token": "a" })).await.unwrap();
            mounts[1].0.call(Update, &format!("data/{path}"), json!({ "data": { "token": "a" } })).await.unwrap();
        }
        mounts
    }

    async fn keys(kv: &mut Harness, path: &str, mut requested: Value) -> (Vec<String>, Option<String>) {
        requested["recursive"] = json!(true);
        let output = kv.data(List, path, requested).await;
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        (output["keys"].as_array().unwrap().iter().map(text).collect(), output.get("next").map(text))
    }

    #[tokio::test]
    async fn recursive_listings_are_paged_without_gaps() {
        for (mut kv, root) in both().await {
            let all = ["app", "app-b", "app/db", "app/web/tls", "b/Password", "c/d/e/f"];
            assert_eq!(keys(&mut kv, root, json!({})).await, (all.map(str::to_owned).to_vec(), None));
            assert_eq!(keys(&mut kv, &format!("{root}app"), json!({})).await.0, ["db", "web/tls"]);
            for limit in 1..=all.len() {
                let (mut got, mut after) = (Vec::new(), String::new());
                while got.len() < all.len() {
                    let (page, next) = keys(&mut kv, root, json!({ "limit": limit, "after": after })).await;
                    assert!(page.len() <= limit);
                    got.extend(page);
                    after = next.unwrap_or_default();
                }
                assert_eq!(got, all, "{limit}");
            }
            let end = kv.call(List, root, json!({ "recursive": true, "after": "c/d/e/f" })).await.unwrap();
            assert!(matches!(end.body, coffer_sdk::Body::Missing(None)));
        }
    }

    #[tokio::test]
    async fn folders_without_list_permission_are_omitted() {
        for (mut kv, root) in both().await {
            kv.denied.0 = vec!["test/app/", "test/metadata/app/"];
            assert_eq!(keys(&mut kv, root, json!({})).await.0, ["app", "app-b", "b/Password", "c/d/e/f"]);
            // Starting inside the folder must not reveal them either.
            assert!(keys_or_none(&mut kv, root, "app/a").await.iter().all(|key| !key.starts_with("app/")));
        }
    }

    async fn keys_or_none(kv: &mut Harness, path: &str, after: &str) -> Vec<String> {
        match kv.call(List, path, json!({ "recursive": true, "after": after })).await.unwrap().body {
            coffer_sdk::Body::Data(data) => serde_json::from_value(data["keys"].clone()).unwrap(),
            _ => Vec::new(),
        }
    }

    #[tokio::test]
    async fn a_search_finds_names_and_never_values() {
        for (mut kv, root) in both().await {
            assert_eq!(keys(&mut kv, root, json!({ "search": "PASS" })).await.0, ["b/Password"]);
            let none = kv.call(List, root, json!({ "recursive": true, "search": "zzz" })).await.unwrap();
            assert!(matches!(none.body, coffer_sdk::Body::Missing(None)));
            kv.denied.0 = vec!["test/app/db", "test/data/app/db"];
            let result = kv.data(List, &format!("{root}app"), json!({ "recursive": true, "search": "token" })).await;
            assert_eq!(result["keys"], json!(["web/tls"]), "what it holds is for those who may read it");
            assert_eq!(result["key_info"], json!({ "web/tls": { "found_in": ["data.token"] } }));
            let error = kv.call(List, root, json!({ "search": "a" })).await.unwrap_err().to_string();
            assert_eq!(error, "search needs recursive=true");
        }
    }
}
