//! `restore/`: restores all secrets below a folder to a point in time, one part per request.
//!
//! Changed secrets get a new version with the old value. New secrets are soft-deleted. So another restore can undo it. Versions that were
//! destroyed since then cannot be restored; a backup has them.

use serde_json::{Map, Value, json};

use super::super::as_folder;
use super::super::walk::{Walk, WalkItem};
use super::data::value_of;
use super::record::PastState;
use super::rollback::{Rollback, newest_value};
use super::{LAYOUT, load};
use coffer_sdk::{Call, EngineError, Operation, Reply, Storage};
use coffer_types::{Timestamp, Ttl, point_in_time};

/// Maximum number of secrets that one request visits.
const PART: usize = 500;
/// Maximum size of the writes of one request, which are one entry of the log, in bytes. A larger secret is restored alone.
const WRITTEN_MAX: usize = 512 * 1024;

/// The results of one part, by path below the folder.
#[derive(Default)]
struct Outcome {
    restored: Map<String, Value>,
    deleted: Vec<String>,
    lost: Vec<String>,
    denied: Vec<String>,
    written: usize,
}

impl Outcome {
    /// Reserves `size` bytes. Returns false if they exceed the maximum.
    fn has_room(&mut self, size: usize) -> bool {
        let has_room = self.written == 0 || self.written + size <= WRITTEN_MAX;
        self.written += if has_room { size } else { 0 };
        has_room
    }
}

/// `POST restore/:path`.
pub(super) fn restore(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (folder, data) = (as_folder(call.captures.get("path")), call.data());
    let (moment, is_dry) = (moment(call)?, data.flag("dry_run")?.unwrap_or(false));
    let mut walk = Walk::begin(call, LAYOUT, &folder, &data.text("after")?.unwrap_or_default());
    let (mut outcome, mut next) = (Outcome::default(), None);
    let mut last = String::new();
    for looked_at in 1.. {
        let Some(matched) = walk.next(storage)? else { break };
        let (WalkItem::Secret(path) | WalkItem::Closed(path)) = &matched;
        let below = path.strip_prefix(&folder).unwrap_or(path).to_owned();
        match &matched {
            WalkItem::Closed(_) => outcome.denied.push(below.clone()),
            WalkItem::Secret(path) if !restore_secret(call, storage, (path, &below), (moment, is_dry), &mut outcome)? => {
                next = Some(last);
                break;
            }
            WalkItem::Secret(_) => {}
        }
        if looked_at == PART {
            next = Some(below);
            break;
        }
        last = below;
    }
    let mut output = Map::from_iter([
        ("time".to_owned(), json!(moment.rfc3339())),
        ("restored".to_owned(), outcome.restored.into()),
        ("deleted".to_owned(), json!(outcome.deleted)),
        ("lost".to_owned(), json!(outcome.lost)),
        ("denied".to_owned(), json!(outcome.denied)),
    ]);
    if let Some(next) = next {
        output.insert("next".to_owned(), next.into());
    }
    Ok(Reply::data(output))
}

fn moment(call: &Call<'_>) -> Result<Timestamp, EngineError> {
    let text = call.data().required_text("time")?;
    // Only this endpoint takes an age in seconds without a unit.
    let text = Ttl::parse(&text).map_or_else(|_| text.to_string(), |age| format!("{}s", age.0));
    let moment = point_in_time::parse_utc(&text, call.now).map_err(|error| EngineError::Invalid(format!("time: {error}")))?;
    if moment > call.now {
        return Err(EngineError::Invalid(format!("time must be a moment of the past, and {} is not", moment.rfc3339())));
    }
    Ok(moment)
}

/// Returns false if the write exceeds the maximum size of the request.
fn restore_secret(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    (path, below): (&str, &str),
    (moment, is_dry): (Timestamp, bool),
    outcome: &mut Outcome,
) -> Result<bool, EngineError> {
    let Some(record) = load(storage, path)? else { return Ok(true) };
    let past = record.at(moment, call.now);
    let former = match past {
        PastState::Version(from) => Some(value_of(storage, path, &record, from)?.into_row()?),
        _ => None,
    };
    // The record is written with the value, and both have preconditions.
    let size = 4 * path.len() + former.as_ref().map_or(0, |value| value.expose().len());
    let size = if past == PastState::Same { size } else { size + json!(record).to_string().len() };
    if !outcome.has_room(size) {
        return Ok(false);
    }
    let required: &[Operation] = match past {
        PastState::Same => return Ok(true),
        PastState::Lost => {
            outcome.lost.push(below.to_owned());
            return Ok(true);
        }
        PastState::Absent => &[Operation::Delete],
        PastState::Version(_) => &[Operation::Read, Operation::Update],
    };
    if !required.iter().all(|operation| call.is_allowed(*operation, &["data/", path].concat())) {
        outcome.denied.push(below.to_owned());
        return Ok(true);
    }
    let current = newest_value(storage, path, &record, call.now)?;
    let Some(rollback) = Rollback::between(former, current.as_ref())? else { return Ok(true) };
    if let PastState::Version(from) = past {
        outcome.restored.insert(below.to_owned(), json!({ "from": from, "version": record.current + 1 }));
    } else {
        outcome.deleted.push(below.to_owned());
    }
    if !is_dry {
        rollback.apply(call, storage, path, record)?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::super::super::KIND;
    use coffer_sdk::Operation::{Delete, Read, Update};
    use coffer_sdk::harness::Harness;
    use coffer_types::Ttl;
    use serde_json::{Value, json};

    async fn put(kv: &mut Harness, path: &str, value: &str) {
        kv.call(Update, &format!("data/{path}"), json!({ "data": { "k": value } })).await.unwrap();
    }

    /// Returns the value; `None` if the secret is deleted.
    async fn get(kv: &mut Harness, path: &str) -> Option<String> {
        match kv.call(Read, &format!("data/{path}"), Value::Null).await.unwrap().body {
            coffer_sdk::Body::Data(data) => Some(data["data"]["k"].as_str().unwrap().to_owned()),
            _ => None,
        }
    }

    /// Secrets that were changed, created, deleted and unchanged in the last hour, and the time before that.
    async fn changed() -> (Harness, Value) {
        let mut kv = Harness::new(&KIND, &[("version", "2")]);
        for path in ["app/changed", "app/gone", "app/same", "other"] {
            put(&mut kv, path, "old").await;
        }
        let moment = json!({ "time": kv.now.rfc3339() });
        kv.now = kv.now.plus(Ttl(3600));
        for path in ["app/changed", "app/deep/new", "other"] {
            put(&mut kv, path, "new").await;
        }
        kv.call(Delete, "data/app/gone", Value::Null).await.unwrap();
        (kv, moment)
    }

    #[tokio::test]
    async fn a_folder_is_restored_to_a_point_in_time_and_back() {
        let (mut kv, moment) = changed().await;
        let mut dry = moment.clone();
        dry["dry_run"] = json!(true);
        let result = kv.data(Update, "restore/app", dry).await;
        assert_eq!(get(&mut kv, "app/changed").await.as_deref(), Some("new"), "nothing was done yet");
        let done = kv.data(Update, "restore/app", moment.clone()).await;
        assert_eq!(done, result);
        assert_eq!(done["restored"], json!({ "changed": { "from": 1, "version": 3 }, "gone": { "from": 1, "version": 2 } }));
        assert_eq!((&done["deleted"], &done["lost"], &done["denied"]), (&json!(["deep/new"]), &json!([]), &json!([])));
        for (path, expected) in [
            ("app/changed", Some("old")),
            ("app/gone", Some("old")),
            ("app/same", Some("old")),
            ("app/deep/new", None),
            ("other", Some("new")),
        ] {
            assert_eq!(get(&mut kv, path).await.as_deref(), expected, "{path}");
        }
        let again = kv.data(Update, "restore/app", moment).await;
        assert_eq!((&again["restored"], &again["deleted"]), (&json!({}), &json!([])), "it is done already");
        kv.now = kv.now.plus(Ttl(60));
        kv.data(Update, "restore/app", json!({ "time": "2m" })).await;
        assert_eq!(get(&mut kv, "app/changed").await.as_deref(), Some("old"), "two minutes ago is before the changes");
    }

    #[tokio::test]
    async fn reordered_fields_are_no_change() {
        let mut kv = Harness::new(&KIND, &[("version", "2")]);
        for data in [json!({ "a": 1, "b": 2 }), json!({ "b": 2, "a": 1 })] {
            kv.call(Update, "data/app", json!({ "data": data })).await.unwrap();
            kv.now = kv.now.plus(Ttl(3600));
        }
        assert_eq!(kv.data(Update, "restore/", json!({ "time": "90m" })).await["restored"], json!({}));
    }

    #[tokio::test]
    async fn a_restore_requires_write_permission() {
        let (mut kv, moment) = changed().await;
        kv.denied.0 = vec!["test/data/app/changed", "test/metadata/app/deep/"];
        let done = kv.data(Update, "restore/", moment).await;
        assert_eq!(done["denied"], json!(["app/changed", "app/deep/"]));
        assert_eq!(get(&mut kv, "app/changed").await.as_deref(), Some("new"));
        assert_eq!(get(&mut kv, "other").await.as_deref(), Some("old"));
    }

    #[tokio::test]
    async fn a_large_restore_continues_with_the_next_request() {
        let mut kv = Harness::new(&KIND, &[("version", "2")]);
        let names = ["a", "b", "c/d", "e"];
        for value in ["old", "new"] {
            for name in names {
                put(&mut kv, name, &value.repeat(100_000)).await;
            }
            kv.now = kv.now.plus(Ttl(3600));
        }
        let (mut restored, mut parts, mut after) = (0, 0, json!(""));
        while !after.is_null() {
            let done = kv.data(Update, "restore/", json!({ "time": "90m", "after": after })).await;
            restored += done["restored"].as_object().unwrap().len();
            parts += 1;
            after = done["next"].clone();
        }
        assert_eq!((restored, parts), (names.len(), 4));
    }

    #[tokio::test]
    async fn a_restore_accepts_the_times_of_an_undo_and_plain_seconds() {
        let (mut kv, moment) = changed().await;
        let civil = moment["time"].as_str().unwrap().replace('T', " ").replace('Z', "");
        for time in ["-1h", "1h", "3600", &civil] {
            let result = kv.data(Update, "restore/app", json!({ "time": time, "dry_run": true })).await;
            assert_eq!(result["time"], moment["time"], "{time}");
        }
    }

    #[tokio::test]
    async fn a_restore_time_must_be_in_the_past() {
        let (mut kv, _) = changed().await;
        for time in ["soon", "2999-01-01T00:00:00Z", ""] {
            let error = kv.call(Update, "restore/app", json!({ "time": time })).await.unwrap_err().to_string();
            assert!(error.contains("time"), "{error}");
        }
    }
}
