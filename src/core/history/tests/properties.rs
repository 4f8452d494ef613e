//! For seeded sequences of requests: a read at any time equals what was read then, and an undo restores the values of that time.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{Fixture, data_of};
use coffer_sdk::Operation::{self, Delete, List, Read, Update};

const SECRETS: [&str; 4] = ["a", "a/b", "a-b", "c/d/e"];
const NAMES: [&str; 3] = ["x", "y", "z"];
const FOLDERS: [&str; 5] = ["sys/policies/acl", "auth/token/roles", "auth/approle/role", "identity/entity/name", "identity/group/name"];
/// An undo is a new write.
const FIELDS_OF_WRITES: [&str; 6] = ["version", "created_time", "deletion_time", "last_update_time", "modify_index", "key_info"];

type State = BTreeMap<(Operation, String), Value>;

fn reads() -> Vec<(Operation, String)> {
    let mut reads = Vec::new();
    for (data, folders) in [("v1/", "v1/"), ("v2/data/", "v2/metadata/")] {
        reads.extend(SECRETS.map(|name| (Read, [data, name].concat())));
        reads.extend(["", "a/", "c/"].map(|folder| (List, [folders, folder].concat())));
    }
    for folder in FOLDERS {
        reads.push((List, format!("{folder}/")));
        reads.extend(NAMES.map(|name| (Read, format!("{folder}/{name}"))));
    }
    reads
}

async fn read_all(test: &Fixture) -> State {
    let mut state = State::new();
    for (operation, path) in reads() {
        let data = data_of(test.call(operation, &path, json!({})).await.unwrap());
        state.insert((operation, path), data);
    }
    state
}

fn values_of(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(name, _)| !FIELDS_OF_WRITES.contains(&name.as_str()));
            Value::Object(fields.map(|(name, value)| (name.clone(), values_of(value))).collect())
        }
        Value::Array(items) => {
            let mut items: Vec<Value> = items.iter().map(values_of).collect();
            items.sort_by_key(Value::to_string);
            items.into()
        }
        other => other.clone(),
    }
}

/// Returns the ids of the entities or groups that the bits of `selected` name.
async fn ids(test: &Fixture, kind: &str, selected: usize) -> Vec<Value> {
    let mut ids = Vec::new();
    for (_, name) in NAMES.iter().enumerate().filter(|(bit, _)| selected >> bit & 1 == 1) {
        ids.extend(test.get(&format!("identity/{kind}/name/{name}")).await.get("id").cloned());
    }
    ids
}

async fn request(test: &Fixture, (kind, index, value): (u8, usize, usize)) -> (Operation, String, Value) {
    let secret = SECRETS[index % SECRETS.len()];
    let name = NAMES[index % NAMES.len()];
    let text = format!("p{value}");
    match kind {
        0 => (Update, format!("v1/{secret}"), json!({ "v": value })),
        1 => (Delete, format!("v1/{secret}"), json!({})),
        2 | 3 => (Update, format!("v2/data/{secret}"), json!({"data": { "v": value }})),
        4 => (Delete, format!("v2/data/{secret}"), json!({})),
        5 => (Delete, format!("v2/metadata/{secret}"), json!({})),
        6 => (Update, format!("v2/metadata/{secret}"), json!({"max_versions": value % 3, "custom_metadata": { "m": text }})),
        7 => (Update, format!("v2/undelete/{secret}"), json!({"versions": [1, 2, 3]})),
        8 => (Update, format!("sys/policies/acl/{name}"), json!({"policy": format!("# {text}")})),
        9 => (Update, format!("auth/token/roles/{name}"), json!({ "allowed_policies": text })),
        10 => (Update, format!("auth/approle/role/{name}"), json!({ "token_policies": text })),
        11 | 12 => (Update, format!("identity/entity/name/{name}"), json!({ "policies": text })),
        13 | 14 => (Update, format!("identity/group/name/{name}"), json!({"member_entity_ids": ids(test, "entity", value).await})),
        15 | 16 => (Update, format!("identity/group/name/{name}"), json!({"member_group_ids": ids(test, "group", value).await})),
        17 | 18 if let Some(entity) = ids(test, "entity", value).await.pop() => {
            let accessor = &test.get("sys/auth/userpass").await["accessor"];
            (Update, "identity/entity-alias".to_owned(), json!({"name": name, "canonical_id": entity, "mount_accessor": accessor}))
        }
        _ => (Delete, format!("{}/{name}", FOLDERS[FOLDERS.len() - 1 - value % FOLDERS.len()]), json!({})),
    }
}

async fn assert_undo_restores(test: &Fixture, (time, expected): &(String, State)) {
    let undo = || test.undo_as(&test.root, "sys/history/undo", json!({ "from": time, "include_undos": true }));
    let mut results = undo().await;
    // Two groups that have changed places block each other. The undo reports that, and the runbook repeats it.
    if results.values().any(|result| result.contains("cyclic relationship")) {
        results = undo().await;
    }
    assert!(!results.values().any(|result| result.contains("failed")), "{results:#?}");
    for (read, data) in read_all(test).await {
        assert_eq!(values_of(&data), values_of(&expected[&read]), "{read:?} after {results:#?}");
    }
}

#[tokio::main(flavor = "current_thread")]
async fn check(rounds: Vec<Vec<(u8, usize, usize)>>) {
    let test = Fixture::new().await;
    let mut states = Vec::new();
    for round in rounds {
        for step in round {
            let (operation, path, data) = request(&test, step).await;
            // A refusal, such as that of a cycle of groups, is a step too.
            let _ = test.call_as(&test.script, operation, &path, data).await;
        }
        states.push((test.mark(), read_all(&test).await));
    }
    // All but the first one undo earlier undos.
    for state in &states {
        assert_undo_restores(&test, state).await;
    }
    for (time, state) in &states {
        for ((operation, path), expected) in state {
            assert_eq!(test.call_at(&test.root, time, *operation, path).await.as_ref(), Ok(expected), "{path} at {time}");
        }
    }
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), failure_persistence: None, max_shrink_iters: 100, ..ProptestConfig::default() })]

        #[test]
        fn reads_and_undos_return_to_any_time(rounds in prop::collection::vec(prop::collection::vec((0..22_u8, 0..12_usize, 0..8_usize), 0..30), 4)) {
            check(rounds);
        }
    }
}
