//! Metadata of a secret of KV version 2: its settings, and the states of its versions.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::Value;

use super::server::{Fields, select};
use crate::fields::number;

pub(super) const SETTINGS: [&str; 4] = ["cas_required", "custom_metadata", "delete_version_after", "max_versions"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Live,
    Deleted,
    Destroyed,
}

#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) state: State,
    /// Time of creation in milliseconds, which a move from the target has kept.
    pub(super) created: Option<i64>,
    /// Whether the version is deleted automatically.
    pub(super) expires: bool,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) settings: Fields,
    pub(super) current: u64,
    pub(super) versions: BTreeMap<u64, Version>,
}

impl History {
    pub(super) fn new(metadata: &Fields) -> Self {
        let version = |entry: &Value| {
            let time = |name: &str| entry[name].as_str().and_then(|time| time.parse::<Timestamp>().ok());
            let state = match time("deletion_time") {
                _ if entry["destroyed"] == true => State::Destroyed,
                Some(time) if time <= Timestamp::now() => State::Deleted,
                _ => State::Live,
            };
            Version { state, created: time("created_time").map(Timestamp::as_millisecond), expires: time("deletion_time").is_some() }
        };
        let entries = metadata.get("versions").and_then(Value::as_object).into_iter().flatten();
        let versions = entries.filter_map(|(number, entry)| Some((number.parse().ok()?, version(entry)))).collect();
        Self { settings: select(metadata, &SETTINGS), current: number(metadata, "current_version"), versions }
    }
}
