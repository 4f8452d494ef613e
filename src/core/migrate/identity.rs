//! Entities, aliases and groups. They are stored in compressed buckets.

use std::collections::{BTreeMap, HashMap};

use prost::Message;

use super::mounts::OF_NAMESPACE;
use super::oidc;
use super::snapshot_sink::SnapshotSink;
use crate::access::identity::members::write_membership;
use crate::access::identity::rows::{AliasRow, EntityRow, GroupRow, fold_name, put_alias, put_entity, put_group};
use crate::base::identity_keys as keys;
use coffer_types::Scope;
use coffer_vault_backup::{BackupError, MigrationReport, MountTable, Namespace, ProtoTime, UnsealedBackup};

const ENTITIES: &str = "packer/buckets/";
const LOCAL_ALIASES: &str = "packer/local-aliases/buckets/";
const GROUPS: &str = "packer/group/buckets/";
/// Ends the id of an entity that a performance secondary caches among its local aliases.
const CACHED: &str = ".tmp";
const EXTERNAL: &str = "external";

#[derive(Clone, PartialEq, Message)]
struct Bucket {
    #[prost(message, repeated, tag = "2")]
    items: Vec<Item>,
}

#[derive(Clone, PartialEq, Message)]
struct Item {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, optional, tag = "2")]
    message: Option<Any>,
}

#[derive(Clone, PartialEq, Message)]
struct Any {
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Entity {
    #[prost(message, repeated, tag = "1")]
    aliases: Vec<Alias>,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(map = "string, string", tag = "4")]
    metadata: HashMap<String, String>,
    #[prost(message, optional, tag = "5")]
    created: Option<ProtoTime>,
    #[prost(message, optional, tag = "6")]
    updated: Option<ProtoTime>,
    #[prost(string, repeated, tag = "7")]
    merged: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    policies: Vec<String>,
    #[prost(bool, tag = "11")]
    disabled: bool,
}

/// Aliases of one entity at local auth methods.
#[derive(Clone, PartialEq, Message)]
struct LocalAliases {
    #[prost(message, repeated, tag = "1")]
    aliases: Vec<Alias>,
}

#[derive(Clone, PartialEq, Message)]
struct Alias {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    canonical_id: String,
    #[prost(string, tag = "4")]
    mount_accessor: String,
    #[prost(map = "string, string", tag = "6")]
    metadata: HashMap<String, String>,
    #[prost(string, tag = "7")]
    name: String,
    #[prost(message, optional, tag = "8")]
    created: Option<ProtoTime>,
    #[prost(message, optional, tag = "9")]
    updated: Option<ProtoTime>,
    #[prost(string, repeated, tag = "10")]
    merged_from: Vec<String>,
    #[prost(map = "string, string", tag = "12")]
    custom_metadata: HashMap<String, String>,
    #[prost(bool, tag = "13")]
    local: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Group {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    policies: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    parents: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    members: Vec<String>,
    #[prost(map = "string, string", tag = "6")]
    metadata: HashMap<String, String>,
    #[prost(message, optional, tag = "7")]
    created: Option<ProtoTime>,
    #[prost(message, optional, tag = "8")]
    updated: Option<ProtoTime>,
    #[prost(uint64, tag = "9")]
    writes: u64,
    #[prost(message, optional, tag = "11")]
    alias: Option<Alias>,
    #[prost(string, tag = "12")]
    kind: String,
}

impl Alias {
    fn row(self) -> AliasRow {
        let (name, spelling) = fold_name(self.name);
        AliasRow {
            id: self.id,
            canonical_id: self.canonical_id,
            mount_accessor: self.mount_accessor,
            name,
            spelling,
            metadata: self.metadata.into_iter().collect(),
            custom_metadata: self.custom_metadata.into_iter().collect(),
            merged_from: self.merged_from,
            created_ms: ProtoTime::timestamp(self.created).0,
            updated_ms: ProtoTime::timestamp(self.updated).0,
            ..AliasRow::default()
        }
    }
}

/// Ids of the aliases that were carried, by the accessor of their auth method and their name in lower case.
#[derive(Default)]
struct AliasNames(HashMap<(String, String), String>);

impl AliasNames {
    /// Returns the row of an alias, unless another alias has its name: Vault tolerates duplicates that its early releases created.
    fn claim(&mut self, kind: &str, alias: Alias, report: &mut MigrationReport) -> Option<AliasRow> {
        let row = alias.row();
        if *self.0.entry((row.mount_accessor.clone(), row.name.clone())).or_insert_with(|| row.id.clone()) == row.id {
            return Some(row);
        }
        let consequence =
            "another alias of the auth method has this name, apart from case, and gets its logins: rename or delete one first";
        report.lose(format!("identity/{kind}/id/{}", row.id), consequence);
        None
    }
}

pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespaces: &[Namespace],
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let mut prefixes = Vec::new();
    for namespace in namespaces {
        let mounts = backup.mounts(namespace, MountTable::Secrets)?;
        let Some(mount) = mounts.into_iter().find(|mount| mount.kind.trim_start_matches(OF_NAMESPACE) == "identity") else { continue };
        oidc::migrate(backup, namespace, &mount.rows, sink, report)?;
        prefixes.push(mount.rows);
    }
    // A group names the groups above it, also those of other namespaces; Coffer also stores those in it.
    let mut children: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for rows in &prefixes {
        each(backup, &format!("{rows}{GROUPS}"), |group: Group| {
            group.parents.iter().for_each(|parent| children.entry(parent.clone()).or_default().push(group.id.clone()));
            Ok(())
        })?;
    }
    for rows in &prefixes {
        let (mut users, mut groups) = (AliasNames::default(), AliasNames::default());
        each(backup, &format!("{rows}{ENTITIES}"), |mut entity: Entity| {
            let aliases = std::mem::take(&mut entity.aliases);
            take_entity(entity, sink, report)?;
            aliases.into_iter().try_for_each(|alias| take_alias(alias, &mut users, sink, report))
        })?;
        each(backup, &format!("{rows}{LOCAL_ALIASES}"), |local: LocalAliases| {
            local.aliases.into_iter().try_for_each(|alias| take_alias(Alias { local: true, ..alias }, &mut users, sink, report))
        })?;
        each(backup, &format!("{rows}{GROUPS}"), |mut group: Group| {
            let children = children.remove(&group.id).unwrap_or_default();
            // Internal groups have an empty alias.
            let alias = group.alias.take().filter(|alias| group.kind == EXTERNAL && !alias.id.is_empty());
            let alias = alias.and_then(|alias| groups.claim("group-alias", alias, report));
            take_group(group, alias, children, sink)?;
            report.carry("groups");
            Ok(())
        })?;
    }
    Ok(())
}

/// Calls `take` with each message in the buckets below `folder`.
fn each<M: Message + Default>(
    backup: &UnsealedBackup,
    folder: &str,
    mut take: impl FnMut(M) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    for row in backup.scan(folder) {
        let row = row?.decompressed()?;
        let invalid = |_| BackupError::row(&row.key, "it is not a valid record");
        for item in
            Bucket::decode(row.value.expose().as_slice()).map_err(invalid)?.items.into_iter().filter(|item| !item.id.ends_with(CACHED))
        {
            take(M::decode(item.message.unwrap_or_default().value.as_slice()).map_err(invalid)?)?;
        }
    }
    Ok(())
}

fn take_entity(entity: Entity, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    let updated = ProtoTime::timestamp(entity.updated);
    let mut row = EntityRow {
        id: entity.id,
        name: entity.name,
        metadata: entity.metadata.into_iter().collect(),
        policies: entity.policies,
        disabled: entity.disabled,
        merged: entity.merged,
        created_ms: ProtoTime::timestamp(entity.created).0,
        updated_ms: updated.0,
    };
    row.policies.sort_unstable();
    sink.write(|txn| {
        put_entity(txn, &mut row, None, updated);
        row.merged.iter().for_each(|merged| txn.put_json(keys::merged(merged), &row.id));
    })?;
    report.carry("entities");
    Ok(())
}

fn take_alias(alias: Alias, names: &mut AliasNames, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    let scope = if alias.local { Scope::Local } else { Scope::Shared };
    let updated = ProtoTime::timestamp(alias.updated);
    let Some(mut row) = names.claim("entity-alias", alias, report) else { return Ok(()) };
    sink.write(|txn| put_alias(txn, scope, &mut row, None, updated))
}

fn take_group(group: Group, alias: Option<AliasRow>, children: Vec<String>, sink: &mut SnapshotSink<'_>) -> Result<(), BackupError> {
    let updated = ProtoTime::timestamp(group.updated);
    let is_external = group.kind == EXTERNAL;
    let mut row = GroupRow {
        id: group.id,
        name: group.name,
        is_external,
        metadata: group.metadata.into_iter().collect(),
        policies: group.policies,
        member_groups: children,
        parents: group.parents,
        alias: alias.map(|alias| AliasRow { ignores_case: true, ..alias }),
        created_ms: ProtoTime::timestamp(group.created).0,
        updated_ms: updated.0,
        writes: group.writes.saturating_sub(1),
    };
    row.policies.sort_unstable();
    sink.write(|txn| {
        put_group(txn, &mut row, None, updated);
        group.members.iter().for_each(|entity| write_membership(txn, &row.id, entity, true));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_differs_only_in_case_is_not_carried_twice() {
        let (mut names, mut report) = (AliasNames::default(), MigrationReport::default());
        for (id, accessor, name, is_carried) in [("1", "jwt", "Ann", true), ("2", "jwt", "ann", false), ("3", "ldap", "ann", true)] {
            let alias = Alias { id: id.to_owned(), mount_accessor: accessor.to_owned(), name: name.to_owned(), ..Alias::default() };
            assert_eq!(names.claim("entity-alias", alias, &mut report).is_some(), is_carried, "{id}");
        }
    }
}
