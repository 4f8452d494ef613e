//! The stored form of a key's record: protobuf, in which each attribution stands once.
//!
//! Each write of a secret stores the complete record, ships it, and adds the former one to the history. These bytes are stored, so fields
//! are only ever added.
//!
//! Stored by 0.3.0, and until the upgrade from it is finished: JSON. No message here begins with the byte `{`.

use std::collections::BTreeMap;

use prost::Message;
use prost::encoding::message::{encode as encode_field, encoded_len as field_len};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::attribution::Attribution;
use super::record::{DeleteAfter, KeyRecord, Version};

#[derive(Message)]
struct RecordRow {
    #[prost(uint64, tag = "1")]
    current: u64,
    #[prost(uint64, tag = "2")]
    oldest: u64,
    #[prost(uint64, tag = "3")]
    created_ms: u64,
    #[prost(uint64, tag = "4")]
    updated_ms: u64,
    #[prost(uint64, tag = "5")]
    max_versions: u64,
    #[prost(bool, tag = "6")]
    cas_required: bool,
    #[prost(uint64, optional, tag = "7")]
    delete_after_secs: Option<u64>,
    #[prost(bool, tag = "8")]
    is_never_deleted: bool,
    #[prost(message, optional, tag = "9")]
    custom_metadata: Option<CustomMetadata>,
    #[prost(message, repeated, tag = "10")]
    versions: Vec<VersionRow>,
    #[prost(bool, tag = "11")]
    first_is_plain: bool,
    /// An index into [`Attributions`].
    #[prost(uint64, optional, tag = "12")]
    last_updated_by: Option<u64>,
    /// JSON, for [`coffer_sdk::VersionChange::in_row`].
    #[prost(bytes = "vec", optional, tag = "13")]
    last_change: Option<Vec<u8>>,
}

#[derive(Message)]
struct CustomMetadata {
    #[prost(btree_map = "string, string", tag = "1")]
    entries: BTreeMap<String, String>,
}

#[derive(Message)]
struct VersionRow {
    /// The difference to the number of the preceding version, less one: usually zero, which takes no bytes.
    #[prost(uint64, tag = "1")]
    gap: u64,
    #[prost(uint64, tag = "2")]
    created_ms: u64,
    #[prost(uint64, optional, tag = "3")]
    deletion_ms: Option<u64>,
    #[prost(bool, tag = "4")]
    deleted: bool,
    #[prost(bool, tag = "5")]
    destroyed: bool,
    /// An index into [`Attributions`], like `deleted_by`.
    #[prost(uint64, optional, tag = "6")]
    created_by: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    deleted_by: Option<u64>,
}

const ATTRIBUTIONS_TAG: u32 = 14;

/// A further field of [`RecordRow`], which reads of data skip.
#[derive(Message)]
struct Attributions {
    #[prost(message, repeated, tag = "14")]
    all: Vec<Attribution>,
}

/// The type of the attributions in a loaded record.
pub(super) trait LoadedAttribution: Clone + Default + DeserializeOwned {
    /// Returns those of a row; `None` if it is damaged.
    fn all_in(row: &[u8]) -> Option<Vec<Self>>;
    /// Returns one of `all`; `None` if the row is damaged.
    fn at(all: &[Self], index: u64) -> Option<Self>;
}

impl LoadedAttribution for Attribution {
    fn all_in(row: &[u8]) -> Option<Vec<Self>> {
        Some(Attributions::decode(row).ok()?.all)
    }

    fn at(all: &[Self], index: u64) -> Option<Self> {
        all.get(usize::try_from(index).ok()?).cloned()
    }
}

impl LoadedAttribution for IgnoredAny {
    fn all_in(_: &[u8]) -> Option<Vec<Self>> {
        Some(Vec::new())
    }

    fn at(_: &[Self], _: u64) -> Option<Self> {
        Some(Self)
    }
}

pub(super) fn encode(record: &KeyRecord) -> Vec<u8> {
    let (mut indexes, mut attributions) = (BTreeMap::new(), Vec::new());
    let mut index_of = |attribution| {
        *indexes.entry(attribution).or_insert_with(|| {
            attributions.push(attribution);
            attributions.len() as u64 - 1
        })
    };
    let mut next_number = 0;
    let versions = record.versions.iter().map(|(&number, version)| VersionRow {
        gap: number - std::mem::replace(&mut next_number, number.saturating_add(1)),
        created_ms: version.created_ms,
        deletion_ms: version.deletion_ms,
        deleted: version.deleted,
        destroyed: version.destroyed,
        created_by: version.created_by.as_ref().map(&mut index_of),
        deleted_by: version.deleted_by.as_ref().map(&mut index_of),
    });
    let row = RecordRow {
        current: record.current,
        oldest: record.oldest,
        created_ms: record.created_ms,
        updated_ms: record.updated_ms,
        max_versions: record.max_versions,
        cas_required: record.cas_required,
        delete_after_secs: if let DeleteAfter::Secs(secs) = record.delete_version_after { Some(secs) } else { None },
        is_never_deleted: record.delete_version_after == DeleteAfter::Never,
        custom_metadata: record.custom_metadata.clone().map(|entries| CustomMetadata { entries }),
        versions: versions.collect(),
        first_is_plain: record.first_is_plain,
        last_updated_by: record.last_updated_by.as_ref().map(&mut index_of),
        last_change: record.last_change.as_ref().and_then(|change| serde_json::to_vec(change).ok()),
    };
    let mut bytes = Vec::with_capacity(row.encoded_len() + attributions.iter().map(|by| field_len(ATTRIBUTIONS_TAG, *by)).sum::<usize>());
    row.encode_raw(&mut bytes);
    for attribution in attributions {
        encode_field(ATTRIBUTIONS_TAG, attribution, &mut bytes);
    }
    bytes
}

/// Returns `None` for a damaged row.
pub(super) fn decode<A: LoadedAttribution>(bytes: &[u8]) -> Option<KeyRecord<A>> {
    if bytes.starts_with(b"{") {
        return serde_json::from_slice(bytes).ok();
    }
    let (row, attributions) = (RecordRow::decode(bytes).ok()?, A::all_in(bytes)?);
    let attribution = |index: Option<u64>| index.map_or(Some(None), |index| A::at(&attributions, index).map(Some));
    let (mut versions, mut next_number) = (BTreeMap::new(), 0_u64);
    for VersionRow { gap, created_ms, deletion_ms, deleted, destroyed, created_by, deleted_by } in row.versions {
        let number = next_number.checked_add(gap)?;
        next_number = number.saturating_add(1);
        let (created_by, deleted_by) = (attribution(created_by)?, attribution(deleted_by)?);
        versions.insert(number, Version { created_ms, deletion_ms, deleted, destroyed, created_by, deleted_by });
    }
    Some(KeyRecord {
        current: row.current,
        oldest: row.oldest,
        created_ms: row.created_ms,
        updated_ms: row.updated_ms,
        max_versions: row.max_versions,
        cas_required: row.cas_required,
        delete_version_after: match row.delete_after_secs {
            Some(secs) => DeleteAfter::Secs(secs),
            None if row.is_never_deleted => DeleteAfter::Never,
            None => DeleteAfter::Unset,
        },
        custom_metadata: row.custom_metadata.map(|metadata| metadata.entries),
        versions,
        first_is_plain: row.first_is_plain,
        last_updated_by: attribution(row.last_updated_by)?,
        last_change: None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::record::Config;
    use super::*;
    use coffer_sdk::VersionChange;
    use coffer_types::Timestamp;

    fn by(name: &str) -> Attribution {
        Attribution::moved(name.to_owned(), "update".to_owned(), "e".repeat(36), String::new())
    }

    /// Returns a record in which no field has its default.
    fn record() -> KeyRecord {
        let version = |created_ms, name| Version { created_ms, created_by: Some(by(name)), ..Version::default() };
        let deleted = Version { deletion_ms: Some(0), deleted: true, destroyed: true, deleted_by: Some(by("bo")), ..version(7, "al") };
        KeyRecord {
            current: 9,
            oldest: 3,
            created_ms: 1,
            updated_ms: 8,
            max_versions: 20,
            cas_required: true,
            delete_version_after: DeleteAfter::Secs(0),
            custom_metadata: Some(BTreeMap::from([("team".to_owned(), "ü".to_owned())])),
            versions: BTreeMap::from([(3, Version::default()), (4, deleted), (9, version(8, "bo"))]),
            first_is_plain: true,
            last_updated_by: Some(by("al")),
            last_change: Some(VersionChange::Destroy(vec![4])),
        }
    }

    #[test]
    fn both_forms_keep_each_field() {
        let never = KeyRecord { delete_version_after: DeleteAfter::Never, custom_metadata: Some(BTreeMap::new()), ..record() };
        for record in [record(), never, KeyRecord::default(), KeyRecord::of_version_1(Timestamp(5))] {
            for row in [encode(&record), serde_json::to_vec(&record).unwrap()] {
                assert_eq!(VersionChange::in_row(&row), record.last_change);
                assert_eq!(decode(&row), Some(KeyRecord { last_change: None, ..record.clone() }));
                assert!(decode::<IgnoredAny>(&row).unwrap().versions.keys().eq(record.versions.keys()));
            }
        }
    }

    #[test]
    fn a_row_that_lacks_an_attribution_is_damaged() {
        let row = RecordRow { last_updated_by: Some(0), ..RecordRow::default() }.encode_to_vec();
        assert_eq!(decode::<Attribution>(&row), None);
    }

    #[test]
    fn the_stored_bytes_stay() {
        let stored = "08091003180120082814300138004a0c0a0a0a047465616d1202c3bc52020803520c10071800200128013000380152060804100830015801\
                      60006a0f7b2264657374726f79223a5b345d7d72320a02616c12067570646174651a24656565656565656565656565656565656565656565\
                      65656565656565656565656565656572320a02626f12067570646174651a2465656565656565656565656565656565656565656565656565\
                      6565656565656565656565";
        assert_eq!(hex::encode(encode(&record())), stored);
    }

    #[test]
    fn further_versions_of_a_client_add_few_bytes() {
        let now = Timestamp(1_800_000_000_000);
        let mut record = KeyRecord::new(now);
        let mut write = || {
            record.add_version(&Config::default(), now);
            record.attribute_newest(by("approle"));
            encode(&record).len()
        };
        let lengths: [usize; 30] = std::array::from_fn(|_| write());
        assert!(lengths[29] <= lengths[0] + 110, "{lengths:?}");
    }
}
