//! Configuration of automated snapshots: Vault's fields, validated. They are stored as received, so that older ones can always be read.

use serde_json::{Map, Value, json};

use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{EngineError, Field, FieldData, FieldType};
use coffer_types::{KeyPrefix, RowKey, Secret, Ttl};

/// The supported fields, besides those of other storage types.
pub const FIELDS: &[Field] = &[
    Field::new("interval", FieldType::Duration, "Time between the starts of two snapshots, such as 24h. Required."),
    Field::new("retain", FieldType::Integer, "Number of snapshots to retain.").with_default("1"),
    Field::new("path_prefix", FieldType::Text, "Absolute path of a folder on the cluster's nodes, or the prefix of object keys."),
    Field::new("file_prefix", FieldType::Text, "Prefix of file names.").with_default(FILE_PREFIX),
    Field::new("storage_type", FieldType::Text, "local or aws-s3. Required."),
    Field::new("local_max_space", FieldType::Integer, "Most bytes of all files with this prefix in the folder. Required for local."),
    Field::new("aws_s3_bucket", FieldType::Text, "Name of the bucket. Required for aws-s3."),
    Field::new("aws_s3_region", FieldType::Text, "Region of the bucket. Required for aws-s3."),
    Field::new("aws_s3_endpoint", FieldType::Text, "Host or URL of S3-compatible storage outside of AWS."),
    Field::new("aws_s3_force_path_style", FieldType::Flag, "Whether the bucket's name is part of the path instead of the host.")
        .with_default("false"),
    Field::new("aws_s3_disable_tls", FieldType::Flag, "Whether the endpoint uses plain HTTP.").with_default("false"),
    Field::new("aws_s3_enable_kms", FieldType::Flag, "Whether the storage encrypts with a KMS key.").with_default("false"),
    Field::new("aws_s3_kms_key", FieldType::Text, "Id of the KMS key, if not the default key."),
    Field::new("aws_s3_server_side_encryption", FieldType::Flag, "Whether the storage encrypts with its own keys.").with_default("false"),
    Field::new("autoload_enabled", FieldType::Flag, "Not supported.").with_default("false"),
];
/// The fields that a schedule of the set doesn't share.
pub const CREDENTIALS: &[Field] = &[
    Field::new("aws_access_key_id", FieldType::Text, "Access key id. Default: the identity of the server."),
    Field::new("aws_secret_access_key", FieldType::Text, "Secret of the access key."),
    Field::new("aws_session_token", FieldType::Text, "Session token of a temporary access key."),
];
/// Fields that are never returned.
const SECRET: &[&str] = &["aws_secret_access_key", "aws_session_token"];
/// Prefixes of the fields that belong to one storage type.
const TYPES: [(&str, &str); 2] = [("local", "local_"), ("aws-s3", "aws_")];

const FILE_PREFIX: &str = "vault-snapshot";
const FILE_PREFIX_BYTES_MAX: usize = 128;
/// Most snapshots that one configuration retains.
const RETAIN_MAX: i64 = 1000;

/// A valid configuration.
#[derive(Clone, Debug)]
pub struct AutoConfig {
    /// Time between the starts of two snapshots.
    pub interval: Ttl,
    /// Number of snapshots to retain.
    pub retain: usize,
    /// The folder, or the prefix of object keys.
    pub path_prefix: String,
    /// Prefix of file names.
    pub file_prefix: String,
    /// The destination.
    pub storage: StorageTarget,
}

/// `storage_type`.
#[derive(Clone, Debug)]
pub enum StorageTarget {
    /// A folder of the active node.
    Local {
        /// Most bytes of all files with this prefix in the folder.
        max_space: u64,
    },
    /// S3, or compatible storage.
    S3(Bucket),
}

/// A bucket, and the credentials for it.
#[derive(Clone, Debug)]
pub struct Bucket {
    /// Name of the bucket.
    pub name: String,
    /// The region, which is part of signatures.
    pub region: String,
    /// A URL without a path; `None` for AWS.
    pub endpoint: Option<String>,
    /// Whether the bucket's name is part of the path instead of the host.
    pub is_path_style: bool,
    /// Id and secret; `None` to use the identity of the server.
    pub access_key: Option<(String, Secret<String>)>,
    /// For temporary access keys.
    pub session_token: Option<Secret<String>>,
    /// Server-side encryption.
    pub encryption: Encryption,
}

/// Encryption by the storage, in addition to the cluster's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// The bucket's default.
    OfBucket,
    /// With keys of the storage.
    Aes256,
    /// With a key of the storage's key management; empty for the default key.
    Kms(String),
}

fn invalid(text: impl Into<String>) -> EngineError {
    EngineError::Invalid(text.into())
}

impl AutoConfig {
    /// Parses all fields.
    ///
    /// # Errors
    /// The first invalid field, with a text for the operator.
    pub fn of(fields: &FieldData) -> Result<Self, EngineError> {
        if fields.flag("autoload_enabled")? == Some(true) {
            return Err(invalid("autoload_enabled is not supported: load a snapshot when it is needed (sys/storage/raft/snapshot-load)"));
        }
        let interval = fields.ttl("interval")?.filter(|interval| *interval != Ttl::ZERO);
        let retain = fields.integer("retain")?.unwrap_or(1);
        if !(1..=RETAIN_MAX).contains(&retain) {
            return Err(invalid(format!("retain must be between 1 and {RETAIN_MAX}")));
        }
        let file_prefix = fields.text("file_prefix")?.filter(|prefix| !prefix.is_empty()).unwrap_or_else(|| FILE_PREFIX.to_owned());
        if file_prefix.len() > FILE_PREFIX_BYTES_MAX
            || file_prefix.starts_with('.')
            || file_prefix.contains(|c: char| c == '/' || c.is_control())
        {
            return Err(invalid("file_prefix must be the beginning of a file's name"));
        }
        let path_prefix = fields.text("path_prefix")?.unwrap_or_default();
        let storage = match fields.required_text("storage_type")?.as_str() {
            "local" => {
                if !path_prefix.starts_with('/') {
                    return Err(invalid("path_prefix must be the absolute path of a folder on the cluster's nodes"));
                }
                let max_space = fields.integer("local_max_space")?.and_then(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
                StorageTarget::Local { max_space: max_space.ok_or_else(|| invalid("local_max_space must be a number of bytes"))? }
            }
            "aws-s3" => StorageTarget::S3(Bucket::of(fields)?),
            other => return Err(invalid(format!("storage_type {other:?} is not supported: use \"local\" or \"aws-s3\""))),
        };
        Ok(Self {
            interval: interval.ok_or_else(|| invalid("interval must be a time such as 24h"))?,
            retain: usize::try_from(retain).unwrap_or(1),
            path_prefix,
            file_prefix,
            storage,
        })
    }
}

impl Bucket {
    fn of(fields: &FieldData) -> Result<Self, EngineError> {
        let filled = |field: &str| fields.text(field).map(|text| text.filter(|text| !text.is_empty()));
        let flag = |field: &str| fields.flag(field).map(|flag| flag == Some(true));
        let name_of = |field: &str| -> Result<String, EngineError> {
            let text = fields.required_text(field)?;
            let is_one = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            if is_one { Ok(text) } else { Err(invalid(format!("{field} must be a name of letters, digits, dots and dashes"))) }
        };
        let scheme = if flag("aws_s3_disable_tls")? { "http" } else { "https" };
        let endpoint = filled("aws_s3_endpoint")?.map(|text| {
            let text = text.trim_end_matches('/');
            if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") }
        });
        if endpoint.as_ref().is_some_and(|url| !is_origin(url)) {
            return Err(invalid("aws_s3_endpoint must be a host, with a port if need be, or its URL: https://s3.example.com:9000"));
        }
        let access_key = access_key(fields)?;
        let (uses_kms, uses_aes) = (flag("aws_s3_enable_kms")?, flag("aws_s3_server_side_encryption")?);
        let encryption = match (uses_kms, uses_aes) {
            (true, true) => return Err(invalid("aws_s3_enable_kms and aws_s3_server_side_encryption exclude each other")),
            (true, false) => Encryption::Kms(filled("aws_s3_kms_key")?.unwrap_or_default()),
            (false, true) => Encryption::Aes256,
            (false, false) => Encryption::OfBucket,
        };
        Ok(Self {
            name: name_of("aws_s3_bucket")?,
            region: name_of("aws_s3_region")?,
            endpoint,
            is_path_style: flag("aws_s3_force_path_style")?,
            access_key,
            session_token: filled("aws_session_token")?.map(Secret::new),
            encryption,
        })
    }
}

fn access_key(fields: &FieldData) -> Result<Option<(String, Secret<String>)>, EngineError> {
    let filled = |field: &str| fields.text(field).map(|text| text.filter(|text| !text.is_empty()));
    match (filled("aws_access_key_id")?, filled("aws_secret_access_key")?) {
        (Some(id), Some(secret)) => Ok(Some((id, Secret::new(secret)))),
        (None, None) => Ok(None),
        _ => Err(invalid("aws_access_key_id and aws_secret_access_key belong together")),
    }
}

fn is_origin(url: &str) -> bool {
    let Ok(url) = url.parse::<http::Uri>() else { return false };
    let is_http = matches!(url.scheme_str(), Some("http" | "https"));
    is_http && url.host().is_some_and(|host| !host.is_empty()) && url.path() == "/" && url.query().is_none()
}

/// The owner of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This cluster, in any role.
    Cluster,
    /// The replication set: the site that is the primary saves the snapshots, with its own credentials.
    Set,
}

impl Owner {
    pub(super) fn folder(self) -> KeyPrefix {
        match self {
            Self::Cluster => keys::auto_snapshots(),
            Self::Set => keys::set_snapshots(),
        }
    }

    pub(super) fn key(self, name: &str) -> RowKey {
        match self {
            Self::Cluster => keys::auto_snapshot(name),
            Self::Set => keys::set_snapshot(name),
        }
    }
}

/// The fields in the row `key`.
///
/// # Errors
/// If the row can't be read.
pub fn stored(txn: &mut Txn, key: RowKey) -> Result<Option<FieldData>, BarrierError> {
    let Some(row) = txn.get(&key)? else { return Ok(None) };
    serde_json::from_slice(row.expose()).map(|fields| Some(FieldData(fields))).map_err(|_| BarrierError::Damaged(key))
}

/// Changes the fields in `sent`, and stores all.
///
/// # Errors
/// If the resulting configuration is invalid.
pub fn change(txn: &mut Txn, owner: Owner, name: &str, sent: &FieldData) -> Result<(), EngineError> {
    if owner == Owner::Set && CREDENTIALS.iter().any(|field| sent.0.contains_key(field.name)) {
        return Err(invalid(format!("credentials stay with each site: write them to sys/storage/raft/snapshot-auto/credentials/{name}")));
    }
    let mut fields = stored(txn, owner.key(name))?.unwrap_or_default();
    let known = sent.0.iter().filter(|(field, _)| FIELDS.iter().chain(CREDENTIALS).any(|known| known.name == field.as_str()));
    fields.0.extend(known.map(|(field, value)| (field.clone(), value.clone())));
    AutoConfig::of(&fields)?;
    let storage = fields.text("storage_type")?.unwrap_or_default();
    fields.0.retain(|field, _| !TYPES.iter().any(|(other, begin)| *other != storage && field.starts_with(begin)));
    txn.put_json(owner.key(name), &fields.0);
    Ok(())
}

/// Replaces this cluster's credentials for the set's configuration `name`. Without fields, the identity of the server is used.
///
/// # Errors
/// If they are incomplete.
pub fn replace_credentials(txn: &mut Txn, name: &str, sent: &FieldData) -> Result<(), EngineError> {
    access_key(sent)?;
    let mut fields = sent.0.clone();
    fields.retain(|field, _| CREDENTIALS.iter().any(|known| known.name == field));
    txn.put_json(keys::auto_snapshot_credentials(name), &fields);
    Ok(())
}

/// The configuration without secrets.
///
/// # Errors
/// If this version doesn't support the stored configuration.
pub fn shown(fields: &FieldData) -> Result<Map<String, Value>, EngineError> {
    let config = AutoConfig::of(fields)?;
    let mut data = fields.0.clone();
    data.retain(|field, value| !SECRET.contains(&field.as_str()) && !value.is_null());
    let read = [
        ("interval", json!(config.interval.0)),
        ("retain", json!(config.retain)),
        ("path_prefix", json!(config.path_prefix)),
        ("file_prefix", json!(config.file_prefix)),
    ];
    data.extend(read.map(|(field, value)| (field.to_owned(), value)));
    if let StorageTarget::Local { max_space } = config.storage {
        data.insert("local_max_space".to_owned(), json!(max_space));
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(more: Value) -> Result<AutoConfig, String> {
        let mut fields = json!({ "interval": "24h", "storage_type": "local", "path_prefix": "/b", "local_max_space": "1000" });
        fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        AutoConfig::of(&FieldData(fields.as_object().unwrap().clone())).map_err(|error| error.to_string())
    }

    #[track_caller]
    fn refused(more: Value, part: &str) {
        let said = read(more).unwrap_err();
        assert!(said.contains(part), "{said:?} does not say {part:?}");
    }

    fn s3(more: Value) -> Value {
        let mut fields = json!({ "storage_type": "aws-s3", "aws_s3_bucket": "b", "aws_s3_region": "eu-west-1" });
        fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        fields
    }

    #[test]
    fn mistakes_are_told_before_anything_is_stored() {
        refused(json!({ "interval": 0 }), "interval must be a time");
        refused(json!({ "interval": "soon" }), "interval");
        refused(json!({ "retain": 0 }), "retain must be between 1 and 1000");
        refused(json!({ "path_prefix": "backups" }), "absolute path");
        refused(json!({ "local_max_space": null }), "local_max_space must be");
        refused(json!({ "file_prefix": "../a" }), "file_prefix");
        refused(json!({ "storage_type": "google-gcs" }), "storage_type \"google-gcs\" is not supported: use \"local\" or \"aws-s3\"");
        refused(json!({ "autoload_enabled": true }), "autoload_enabled is not supported");
        refused(s3(json!({ "aws_s3_bucket": "a/b" })), "aws_s3_bucket must be a name");
        refused(s3(json!({ "aws_s3_region": null })), "missing aws_s3_region");
        refused(s3(json!({ "aws_access_key_id": "a" })), "belong together");
        refused(s3(json!({ "aws_s3_enable_kms": true, "aws_s3_server_side_encryption": true })), "exclude each other");
        refused(s3(json!({ "aws_s3_endpoint": "https://a/b" })), "aws_s3_endpoint must be a host");
    }

    #[test]
    fn vaults_words_are_understood() {
        let config = read(json!({ "retain": "7" })).unwrap();
        assert_eq!((config.interval, config.retain, config.file_prefix.as_str()), (Ttl(86400), 7, "vault-snapshot"));
        assert!(matches!(config.storage, StorageTarget::Local { max_space: 1000 }));
        let bucket = |more| match read(s3(more)).unwrap().storage {
            StorageTarget::S3(bucket) => bucket,
            StorageTarget::Local { .. } => panic!("it is S3"),
        };
        assert_eq!(bucket(json!({})).endpoint, None);
        assert_eq!(bucket(json!({ "aws_s3_endpoint": "minio:9000" })).endpoint.unwrap(), "https://minio:9000");
        let plain = bucket(
            json!({ "aws_s3_endpoint": "minio:9000", "aws_s3_disable_tls": true, "aws_s3_enable_kms": true, "aws_s3_kms_key": "k" }),
        );
        assert_eq!((plain.endpoint.as_deref(), plain.encryption), (Some("http://minio:9000"), Encryption::Kms("k".to_owned())));
    }

    #[test]
    fn secrets_are_never_shown() {
        let fields = s3(json!({ "interval": 60, "aws_access_key_id": "id", "aws_secret_access_key": "hush", "aws_session_token": "hush" }));
        let shown = shown(&FieldData(fields.as_object().unwrap().clone())).unwrap();
        assert_eq!((&shown["aws_access_key_id"], &shown["interval"]), (&json!("id"), &json!(60)));
        assert!(!Value::Object(shown).to_string().contains("hush"));
    }
}
