//! The record of a key: its versions and settings. Pure.
//!
//! The record and the version it describes are written in one transaction, so neither is ever seen without the other.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::attribution::Attribution;
use coffer_sdk::VersionChange;
use coffer_types::{Timestamp, Ttl};

/// Maximum number of versions if neither mount nor key has a setting.
const VERSIONS_DEFAULT: u64 = 10;

/// Error of a write whose compare-and-set expects another version.
pub(super) const OTHER_VERSION: &str = "check-and-set parameter did not match the current version";

/// `delete_version_after`: a duration, or explicitly never.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) enum DeleteAfter {
    /// Not set.
    #[default]
    Unset,
    /// After this many seconds.
    Secs(u64),
    /// Never, whatever the other setting is.
    Never,
}

impl DeleteAfter {
    /// Returns the value in responses.
    pub(super) fn to_response_data(self) -> String {
        match self {
            Self::Unset => Ttl::ZERO.go_string(),
            Self::Secs(secs) => Ttl(secs).go_string(),
            Self::Never => "-1s".to_owned(),
        }
    }
}

/// Settings of the mount.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Config {
    pub(super) max_versions: u64,
    pub(super) cas_required: bool,
    pub(super) delete_version_after: DeleteAfter,
}

/// The record of one version.
///
/// Stored by 0.1.0: fields under the names that are their aliases.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Version<A = Attribution> {
    #[serde(rename = "c", alias = "created_ms")]
    pub(super) created_ms: u64,
    #[serde(rename = "d", alias = "deletion_ms", default, skip_serializing_if = "Option::is_none")]
    pub(super) deletion_ms: Option<u64>,
    /// Whether the version was deleted by a request: then it is deleted whatever the node's clock is.
    #[serde(rename = "r", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) deleted: bool,
    #[serde(rename = "x", alias = "destroyed", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) destroyed: bool,
    #[serde(rename = "cb", default, skip_serializing_if = "Option::is_none")]
    pub(super) created_by: Option<A>,
    #[serde(rename = "db", default, skip_serializing_if = "Option::is_none")]
    pub(super) deleted_by: Option<A>,
}

/// The state of a key at a point in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PastState {
    /// Unchanged since then.
    Same,
    /// Not existing, or deleted.
    Absent,
    /// This version was the newest.
    Version(u64),
    /// Unknown, because the version was destroyed or is too old.
    Lost,
}

/// The record of a key. Reads of data use `IgnoredAny` for `A`, so that they allocate nothing for attributions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct KeyRecord<A = Attribution> {
    pub(super) current: u64,
    pub(super) oldest: u64,
    pub(super) created_ms: u64,
    pub(super) updated_ms: u64,
    pub(super) max_versions: u64,
    pub(super) cas_required: bool,
    pub(super) delete_version_after: DeleteAfter,
    pub(super) custom_metadata: Option<BTreeMap<String, String>>,
    pub(super) versions: BTreeMap<u64, Version<A>>,
    /// Whether the first version is in the row of version 1 of the engine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) first_is_plain: bool,
    /// Client of the last change of the versions.
    #[serde(rename = "ub", default, skip_serializing_if = "Option::is_none")]
    pub(super) last_updated_by: Option<A>,
    /// Not loaded, so each write describes only itself.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(super) last_change: Option<VersionChange>,
}

fn show_time(ms: Option<u64>) -> String {
    ms.map_or_else(String::new, |ms| Timestamp(ms).rfc3339())
}

impl<A: Default> KeyRecord<A> {
    /// Returns a key whose only version is the secret that version 1 of the engine had at its path.
    pub(super) fn of_version_1(upgraded: Timestamp) -> Self {
        let versions = BTreeMap::from([(1, Version { created_ms: upgraded.0, ..Version::default() })]);
        Self { current: 1, oldest: 1, created_ms: upgraded.0, updated_ms: upgraded.0, versions, first_is_plain: true, ..Self::default() }
    }

    /// Reports whether the data of this version is in the row of version 1 of the engine.
    pub(super) fn is_v1_value(&self, number: u64) -> bool {
        self.first_is_plain && number == 1
    }

    /// Returns the version `number`; zero for the newest.
    pub(super) fn version(&self, number: u64) -> Option<(u64, &Version<A>)> {
        let number = if number == 0 { self.current } else { number };
        self.versions.get(&number).map(|version| (number, version))
    }

    /// Returns the `metadata` block of one version.
    pub(super) fn show_version(&self, number: u64, version: &Version<A>) -> Map<String, Value> {
        let mut output = Map::with_capacity(5);
        output.insert("created_time".to_owned(), show_time(Some(version.created_ms)).into());
        output.insert("custom_metadata".to_owned(), json!(self.custom_metadata));
        output.insert("deletion_time".to_owned(), show_time(version.deletion_ms).into());
        output.insert("destroyed".to_owned(), version.destroyed.into());
        output.insert("version".to_owned(), number.into());
        output
    }
}

impl KeyRecord {
    /// Returns a key without versions.
    pub(super) fn new(now: Timestamp) -> Self {
        Self { created_ms: now.0, updated_ms: now.0, ..Self::default() }
    }

    /// Adds a version. Returns its number, and the numbers of versions that exceed the maximum.
    pub(super) fn add_version(&mut self, config: &Config, now: Timestamp) -> (u64, Vec<u64>) {
        self.current += 1;
        self.updated_ms = now.0;
        let deletion_ms = self.delete_after(config).map(|secs| now.plus(Ttl(secs)).0);
        self.versions.insert(self.current, Version { created_ms: now.0, deletion_ms, ..Version::default() });
        let limit = match self.max_versions.max(config.max_versions) {
            0 => VERSIONS_DEFAULT,
            limit => limit,
        };
        if self.current - self.oldest >= limit {
            self.oldest = self.current - limit + 1;
        }
        let too_old: Vec<u64> = self.versions.range(..self.oldest).map(|(number, _)| *number).collect();
        for number in &too_old {
            self.versions.remove(number);
        }
        (self.current, too_old)
    }

    /// Records the client that has added the newest version.
    pub(super) fn attribute_newest(&mut self, by: Attribution) {
        if let Some(version) = self.versions.get_mut(&self.current) {
            version.created_by = Some(by.clone());
        }
        self.last_updated_by = Some(by);
    }

    /// Returns the age in seconds at which versions are deleted: the smaller value of mount and key. `None` if one of them is "never".
    fn delete_after(&self, config: &Config) -> Option<u64> {
        match (config.delete_version_after, self.delete_version_after) {
            (DeleteAfter::Never, _) | (_, DeleteAfter::Never) | (DeleteAfter::Unset, DeleteAfter::Unset) => None,
            (DeleteAfter::Secs(a), DeleteAfter::Secs(b)) => Some(a.min(b)),
            (DeleteAfter::Secs(a), DeleteAfter::Unset) | (DeleteAfter::Unset, DeleteAfter::Secs(a)) => Some(a),
        }
    }

    /// Marks versions as deleted. Unknown, deleted and destroyed ones stay the same. Returns whether anything changed.
    pub(super) fn delete(&mut self, numbers: &[u64], now: Timestamp, by: Option<Attribution>) -> bool {
        let changed = self.change(numbers, |version| {
            let is_alive = version.is_readable(now);
            if is_alive {
                version.deletion_ms = Some(now.0);
                version.deleted = true;
                version.deleted_by.clone_from(&by);
            }
            is_alive
        });
        if changed {
            self.last_updated_by = by;
            self.last_change = Some(VersionChange::Delete(self.existing(numbers)));
        }
        changed
    }

    /// Undeletes versions that are not destroyed. Their `delete_version_after` starts again. Returns whether anything changed.
    pub(super) fn undelete(&mut self, numbers: &[u64], config: &Config, now: Timestamp) -> bool {
        let delete_after = self.delete_after(config);
        self.last_change = Some(VersionChange::Undelete(self.existing(numbers)));
        self.change(numbers, |version| {
            if !version.destroyed {
                version.deletion_ms = delete_after.map(|secs| now.plus(Ttl(secs)).0);
                version.deleted = false;
                version.deleted_by = None;
            }
            !version.destroyed
        })
    }

    /// Marks versions as destroyed. Returns those whose data must be deleted.
    pub(super) fn destroy(&mut self, numbers: &[u64]) -> Vec<u64> {
        let known = self.existing(numbers);
        self.last_change = Some(VersionChange::Destroy(known.clone()));
        self.change(&known, |version| !std::mem::replace(&mut version.destroyed, true));
        known
    }

    /// Returns the state at `moment`.
    pub(super) fn at(&self, moment: Timestamp, now: Timestamp) -> PastState {
        let is_there = self.version(0).is_some_and(|(_, newest)| newest.is_readable(now));
        let absent = if is_there { PastState::Absent } else { PastState::Same };
        let Some((number, version)) = self.versions.iter().rev().find(|(_, version)| version.created_ms <= moment.0) else {
            let had_older = self.versions.keys().next().is_some_and(|first| *first > 1) && self.created_ms <= moment.0;
            return if had_older || self.first_is_plain { PastState::Lost } else { absent };
        };
        match version {
            Version { deletion_ms: Some(at), .. } if *at <= moment.0 => absent,
            Version { destroyed: true, .. } => PastState::Lost,
            _ if *number == self.current && is_there => PastState::Same,
            _ => PastState::Version(*number),
        }
    }

    fn existing(&self, numbers: &[u64]) -> Vec<u64> {
        let distinct: BTreeSet<u64> = numbers.iter().copied().filter(|number| self.versions.contains_key(number)).collect();
        distinct.into_iter().collect()
    }

    fn change(&mut self, numbers: &[u64], mut change: impl FnMut(&mut Version) -> bool) -> bool {
        let mut changed = false;
        for number in numbers {
            if let Some(version) = self.versions.get_mut(number) {
                changed |= change(version);
            }
        }
        changed
    }

    /// Checks the compare-and-set of a write.
    ///
    /// # Errors
    /// With Vault's text.
    pub(super) fn check_cas(&self, cas: Option<u64>, config: &Config) -> Result<(), &'static str> {
        match cas {
            None if self.cas_required || config.cas_required => Err("check-and-set parameter required for this call"),
            Some(cas) if cas != self.current => Err(OTHER_VERSION),
            _ => Ok(()),
        }
    }

    /// Numbers of all versions.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.versions.keys().copied()
    }

    /// The response to `GET metadata/:path`.
    pub(super) fn to_response_data(&self) -> Value {
        let versions: Map<String, Value> = self
            .versions
            .iter()
            .map(|(number, version)| {
                let mut output = json!({
                    "created_time": show_time(Some(version.created_ms)),
                    "deletion_time": show_time(version.deletion_ms),
                    "destroyed": version.destroyed,
                });
                if version.created_by.is_some() || version.deleted_by.is_some() {
                    output["created_by"] = version.created_by.as_ref().map(Attribution::to_response_data).into();
                    output["deleted_by"] = version.deleted_by.as_ref().map(Attribution::to_response_data).into();
                }
                (number.to_string(), output)
            })
            .collect();
        let mut data = json!({
            "cas_required": self.cas_required,
            "created_time": show_time(Some(self.created_ms)),
            "current_version": self.current,
            "custom_metadata": self.custom_metadata,
            "delete_version_after": self.delete_version_after.to_response_data(),
            "max_versions": self.max_versions,
            "oldest_version": self.oldest,
            "updated_time": show_time(Some(self.updated_ms)),
            "versions": versions,
        });
        if let Some(by) = &self.last_updated_by {
            data["last_updated_by"] = by.to_response_data();
        }
        data
    }
}

impl<A> Version<A> {
    /// Reports whether the version may be read. A deletion in the future does not hide it.
    pub(super) fn is_readable(&self, now: Timestamp) -> bool {
        !self.destroyed && !self.deleted && self.deletion_ms.is_none_or(|at| at > now.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_version_is_deleted_at_the_eleventh_write() {
        let mut record = KeyRecord::new(Timestamp(0));
        for n in 1..=9 {
            assert_eq!(record.add_version(&Config::default(), Timestamp(n)), (n, vec![]));
            assert_eq!(record.oldest, 0);
        }
        assert_eq!(record.add_version(&Config::default(), Timestamp(10)), (10, vec![]));
        assert_eq!(record.oldest, 1);
        assert_eq!(record.add_version(&Config::default(), Timestamp(11)), (11, vec![1]));
    }

    #[test]
    fn a_version_with_long_field_names_is_read() {
        let version: Version = serde_json::from_str(r#"{"created_ms":1,"deletion_ms":2,"destroyed":true}"#).unwrap();
        assert_eq!(version, Version { created_ms: 1, deletion_ms: Some(2), destroyed: true, ..Version::default() });
    }

    #[test]
    fn the_shorter_deletion_age_applies_unless_one_is_never() {
        let life = |mount, key| {
            KeyRecord { delete_version_after: key, ..KeyRecord::default() }
                .delete_after(&Config { delete_version_after: mount, ..Config::default() })
        };
        assert_eq!(life(DeleteAfter::Unset, DeleteAfter::Unset), None);
        assert_eq!(life(DeleteAfter::Secs(5), DeleteAfter::Unset), Some(5));
        assert_eq!(life(DeleteAfter::Secs(5), DeleteAfter::Secs(3)), Some(3));
        assert_eq!(life(DeleteAfter::Never, DeleteAfter::Secs(3)), None);
    }

    /// Also after a failover to a node whose clock is behind.
    #[test]
    fn a_deletion_applies_on_a_node_whose_clock_is_behind() {
        let (mut record, config) = (KeyRecord::new(Timestamp(0)), Config::default());
        record.add_version(&config, Timestamp(1));
        record.add_version(&config, Timestamp(1));
        assert!(record.delete(&[1], Timestamp(100), None));
        let is_readable =
            |record: &KeyRecord, number, now| record.version(number).is_some_and(|(_, version)| version.is_readable(Timestamp(now)));
        assert!(!is_readable(&record, 1, 5) && is_readable(&record, 2, 5));
        assert!(!record.delete(&[1], Timestamp(5), None), "it is deleted already");
        let stored: KeyRecord = serde_json::from_slice(&serde_json::to_vec(&record).unwrap()).unwrap();
        assert!(!is_readable(&stored, 1, 5));
        assert!(record.undelete(&[1], &config, Timestamp(5)));
        assert!(is_readable(&record, 1, 5) && is_readable(&record, 1, 200));
    }

    #[test]
    fn an_undeleted_version_expires_like_a_new_one() {
        let (mut record, config) =
            (KeyRecord::new(Timestamp(0)), Config { delete_version_after: DeleteAfter::Secs(5), ..Config::default() });
        record.add_version(&config, Timestamp(1));
        record.delete(&[1], Timestamp(100), None);
        assert!(record.undelete(&[1], &config, Timestamp(1000)));
        let is_readable = |now| record.version(1).is_some_and(|(_, version)| version.is_readable(Timestamp(now)));
        assert!(is_readable(5999) && !is_readable(6000));
    }

    #[test]
    fn the_past_state_of_a_key_is_known_while_its_versions_exist() {
        let (mut record, config) = (KeyRecord::new(Timestamp(10)), Config { max_versions: 3, ..Config::default() });
        for n in 1..=3 {
            record.add_version(&config, Timestamp(n * 10));
        }
        #[track_caller]
        fn check(record: &KeyRecord, moment: u64, expected: PastState) {
            assert_eq!(record.at(Timestamp(moment), Timestamp(100)), expected, "{moment}");
        }
        check(&record, 9, PastState::Absent);
        check(&record, 10, PastState::Version(1));
        check(&record, 29, PastState::Version(2));
        check(&record, 30, PastState::Same);
        record.delete(&[3], Timestamp(40), None);
        check(&record, 9, PastState::Same);
        check(&record, 39, PastState::Version(3));
        check(&record, 40, PastState::Same);
        record.destroy(&[2]);
        check(&record, 29, PastState::Lost);
        record.add_version(&config, Timestamp(50));
        record.add_version(&config, Timestamp(60));
        check(&record, 10, PastState::Lost);
        check(&record, 9, PastState::Absent);
        check(&record, 45, PastState::Absent);
        check(&KeyRecord::of_version_1(Timestamp(50)), 49, PastState::Lost);
    }

    #[test]
    fn check_and_set_compares_with_the_current_version() {
        let mut record = KeyRecord::new(Timestamp(0));
        let config = Config::default();
        assert!(record.check_cas(Some(0), &config).is_ok());
        assert!(record.check_cas(Some(1), &config).is_err());
        assert!(record.check_cas(None, &Config { cas_required: true, ..config.clone() }).is_err());
        record.add_version(&config, Timestamp(1));
        record.delete(&[1], Timestamp(2), None);
        assert!(record.check_cas(Some(0), &config).is_err(), "a deleted version keeps its number");
        assert!(record.check_cas(Some(1), &config).is_ok());
    }
}
