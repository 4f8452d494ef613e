//! Commits in the form of 0.3.0: one in each call, as JSON. Secondaries send it until the upgrade is finished.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::call::{CommitOutcome, CommitResults, Commits, SharedRow, SharedWrites};
use super::commit::FORBIDDEN;
use crate::base::Durability;
use coffer_sdk::EngineError;

/// [`SharedWrites`] with the settings of [`Commits`]. Hashes are in hex, and values in base64.
#[derive(Serialize, Deserialize)]
pub struct SingleCommit {
    read: Vec<(String, Option<String>)>,
    written: Vec<(String, Option<String>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    counted: Vec<(String, Option<String>)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    durability: Durability,
    pub needs_confirmation: bool,
}

#[derive(Serialize, Deserialize)]
pub struct SingleResult {
    committed: bool,
}

impl SingleCommit {
    pub fn new(writes: &SharedWrites, time_ms: u64, durability: Durability, needs_confirmation: bool) -> Self {
        let encode = |rows: &[SharedRow], encode: fn(&[u8]) -> String| {
            rows.iter().map(|row| (row.path.clone(), row.value.as_deref().map(encode))).collect()
        };
        Self {
            read: encode(&writes.read, |hash| hex::encode(hash)),
            written: encode(&writes.written, |value| STANDARD.encode(value)),
            counted: encode(&writes.counted, |value| STANDARD.encode(value)),
            time_ms: Some(time_ms),
            durability,
            needs_confirmation,
        }
    }

    pub fn to_commits(&self) -> Result<Commits, EngineError> {
        let decode = |rows: &[(String, Option<String>)], decode: fn(&str) -> Option<Vec<u8>>| {
            let value = |text: &str| decode(text).map(Into::into).ok_or_else(|| EngineError::invalid("a commit has an invalid value"));
            let row = |(path, text): &(String, Option<String>)| {
                Ok(SharedRow { path: path.clone(), value: text.as_deref().map(value).transpose()? })
            };
            rows.iter().map(row).collect::<Result<_, EngineError>>()
        };
        let writes = SharedWrites {
            read: decode(&self.read, |text| hex::decode(text).ok())?,
            written: decode(&self.written, |text| STANDARD.decode(text).ok())?,
            counted: decode(&self.counted, |text| STANDARD.decode(text).ok())?,
        };
        let Self { time_ms, durability, needs_confirmation, .. } = *self;
        Ok(Commits { parts: vec![writes], time_ms, durability: durability.to_string(), needs_confirmation })
    }
}

impl SingleResult {
    pub fn of(results: &CommitResults) -> Result<Self, EngineError> {
        match results.outcomes[..] {
            [CommitOutcome::Forbidden] => Err(EngineError::Unavailable(FORBIDDEN.to_owned())),
            _ => Ok(Self { committed: results.outcomes == [CommitOutcome::Committed] }),
        }
    }

    pub fn outcome(&self) -> CommitOutcome {
        if self.committed { CommitOutcome::Committed } else { CommitOutcome::Conflict }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_keeps_its_bytes_through_the_present_form() {
        let text = r#"{"read":[["a",null],["b","ff"]],"written":[["a","AA=="],["b",null]],"counted":[["b","AQ=="]],"time_ms":7,"durability":"sync-strict","needs_confirmation":true}"#;
        let commits = serde_json::from_str::<SingleCommit>(text).unwrap().to_commits().unwrap();
        let again = SingleCommit::new(&commits.parts[0], 7, commits.durability.parse().unwrap(), commits.needs_confirmation);
        assert_eq!(serde_json::to_string(&again).unwrap(), text);
    }
}
