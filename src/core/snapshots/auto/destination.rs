//! Destination of automated snapshots, a folder or a bucket: saves new snapshots and removes the oldest.
//!
//! File names are `<file_prefix>-<nanoseconds since 1970>-<mark>.snap`. The mark identifies the cluster and the configuration, so that
//! several can share a destination without removing each other's files. All functions block.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use super::config::{AutoConfig, Bucket, StorageTarget};
use coffer_snapshot::{SnapshotFile, list_files, remove_partial_files, write_file};
use coffer_types::Timestamp;

const SUFFIX: &str = ".snap";
/// Digits of the time: names sort by time until the year 2286.
const DIGITS: usize = 19;

/// S3-compatible storage, implemented in `server`. The calls block, and have time limits.
pub trait ObjectStorage: Send + Sync + 'static {
    /// Creates the object `key` with the contents of `source`, or nothing if that fails. Returns the size.
    ///
    /// # Errors
    /// With a text for the operator.
    fn put(&self, bucket: &Bucket, key: &str, source: &mut dyn Read) -> Result<u64, String>;
    /// Returns the contents of the object `key`.
    ///
    /// # Errors
    /// With a text for the operator, and the kind [`io::ErrorKind::PermissionDenied`] if the bucket forbids the read.
    fn get(&self, bucket: &Bucket, key: &str) -> io::Result<Box<dyn Read>>;

    /// The objects with this key prefix, sorted; `name` is the complete key.
    ///
    /// # Errors
    /// With a text for the operator.
    fn list(&self, bucket: &Bucket, prefix: &str) -> Result<Vec<SnapshotFile>, String>;
    /// Deletes the object `key`.
    ///
    /// # Errors
    /// With a text for the operator.
    fn delete(&self, bucket: &Bucket, key: &str) -> Result<(), String>;
}

/// Reports whether `url` has the bucket and the prefixes of `config`, and not those of its earlier settings.
pub(super) fn is_in_bucket(config: &AutoConfig, url: &str) -> bool {
    let StorageTarget::S3(bucket) = &config.storage else { return false };
    let rest = url.strip_prefix(&format!("s3://{}/{}{}-", bucket.name, folder_of_keys(config), config.file_prefix));
    rest.and_then(|rest| rest.split_once('-')).is_some_and(|(time, _)| time.len() == DIGITS)
}

/// Returns the prefix of object keys before the file name.
fn folder_of_keys(config: &AutoConfig) -> String {
    let folder = config.path_prefix.trim_matches('/');
    if folder.is_empty() { String::new() } else { format!("{folder}/") }
}

/// The destination of one configuration.
pub struct SnapshotDestination {
    config: AutoConfig,
    /// Identifies the configuration and its owner.
    mark: String,
    objects: Arc<dyn ObjectStorage>,
}

impl SnapshotDestination {
    /// The destination of the configuration `name` of the cluster or the set `owner`.
    pub fn new(config: AutoConfig, name: &str, owner: &str, objects: Arc<dyn ObjectStorage>) -> Self {
        let mark = blake3::hash(format!("{owner}/{name}").as_bytes());
        Self { config, mark: hex::encode(&mark.as_bytes()[..4]), objects }
    }

    /// Saves the contents of `source` as the snapshot that was started `at`. Returns the URL and the size.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn save(&self, at: Timestamp, source: &mut dyn Read) -> Result<(String, u64), String> {
        let AutoConfig { path_prefix, file_prefix, storage, .. } = &self.config;
        let name = self.file_name(at);
        match storage {
            StorageTarget::Local { max_space } => {
                let folder = Path::new(path_prefix);
                let there = remove_partial_files(folder, |name| self.is_own(name))
                    .and_then(|()| list_files(folder, |name| name.starts_with(file_prefix.as_str())));
                let used: u64 = there.map_err(|error| format!("{path_prefix}: {error}"))?.iter().map(|file| file.bytes).sum();
                let left = max_space.saturating_sub(used);
                let bytes = write_file(folder, &name, source, left).map_err(|error| match error.kind() {
                    std::io::ErrorKind::FileTooLarge => format!(
                        "{path_prefix}: {used} bytes of local_max_space are taken, and the snapshot needs more than the {left} that are left: \
                         there must be room for one more than retain"
                    ),
                    _ => format!("{path_prefix}: {error}"),
                })?;
                Ok((format!("file://{}", folder.join(name).display()), bytes))
            }
            StorageTarget::S3(bucket) => {
                let key = format!("{}{name}", folder_of_keys(&self.config));
                let bytes = self.objects.put(bucket, &key, source)?;
                Ok((format!("s3://{}/{key}", bucket.name), bytes))
            }
        }
    }

    /// Opens the saved snapshot that was started `at`.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn open(&self, at: Timestamp) -> io::Result<Box<dyn Read>> {
        let name = self.file_name(at);
        match &self.config.storage {
            StorageTarget::Local { .. } => match std::fs::File::open(Path::new(&self.config.path_prefix).join(&name)) {
                Ok(file) => Ok(Box::new(file)),
                Err(error) => Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
            },
            StorageTarget::S3(bucket) => self.objects.get(bucket, &format!("{}{name}", folder_of_keys(&self.config))),
        }
    }

    fn file_name(&self, at: Timestamp) -> String {
        format!("{}-{:0DIGITS$}-{}{SUFFIX}", self.config.file_prefix, u128::from(at.0) * 1_000_000, self.mark)
    }

    /// Returns the saved snapshots of this configuration, oldest first.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn list(&self) -> Result<Vec<SnapshotFile>, String> {
        let AutoConfig { path_prefix, storage, .. } = &self.config;
        match storage {
            StorageTarget::Local { .. } => {
                list_files(Path::new(path_prefix), |name| self.is_own(name)).map_err(|error| format!("{path_prefix}: {error}"))
            }
            StorageTarget::S3(bucket) => {
                let keys = folder_of_keys(&self.config);
                let mut there = self.objects.list(bucket, &format!("{keys}{}-", self.config.file_prefix))?;
                there.retain(|object| object.name.strip_prefix(&keys).is_some_and(|name| self.is_own(name)));
                Ok(there)
            }
        }
    }

    /// Removes the oldest snapshots of this configuration beyond `retain`. Returns the bytes of the remaining ones.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn rotate(&self) -> Result<u64, String> {
        let AutoConfig { path_prefix, retain, storage, .. } = &self.config;
        let (folder, mut own) = (Path::new(path_prefix), self.list()?);
        let retained = own.split_off(own.len().saturating_sub(*retain));
        for old in own {
            match storage {
                StorageTarget::Local { .. } => {
                    std::fs::remove_file(folder.join(&old.name)).map_err(|error| format!("{}: {error}", old.name))?
                }
                StorageTarget::S3(bucket) => self.objects.delete(bucket, &old.name)?,
            }
            tracing::info!(name = old.name, "removed an old automated snapshot");
        }
        Ok(retained.iter().map(|file| file.bytes).sum())
    }

    fn is_own(&self, name: &str) -> bool {
        let rest = name.strip_prefix(self.config.file_prefix.as_str()).and_then(|rest| rest.strip_prefix('-'));
        let digits = rest.and_then(|rest| rest.strip_suffix(SUFFIX)?.strip_suffix(self.mark.as_str())?.strip_suffix('-'));
        digits.is_some_and(|digits| digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit()))
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;
    use coffer_sdk::FieldData;

    /// A bucket in memory.
    #[derive(Default)]
    struct Memory(Mutex<Vec<SnapshotFile>>);

    impl ObjectStorage for Memory {
        fn put(&self, _: &Bucket, key: &str, source: &mut dyn Read) -> Result<u64, String> {
            let bytes = std::io::copy(source, &mut std::io::sink()).unwrap();
            self.0.lock().push(SnapshotFile { name: key.to_owned(), bytes });
            Ok(bytes)
        }
        fn get(&self, _: &Bucket, _: &str) -> io::Result<Box<dyn Read>> {
            Err(io::Error::other("contents are not stored"))
        }
        fn list(&self, _: &Bucket, prefix: &str) -> Result<Vec<SnapshotFile>, String> {
            Ok(self.0.lock().iter().filter(|found| found.name.starts_with(prefix)).cloned().collect())
        }
        fn delete(&self, _: &Bucket, key: &str) -> Result<(), String> {
            self.0.lock().retain(|found| found.name != key);
            Ok(())
        }
    }

    fn place(fields: serde_json::Value, name: &str, cluster: &str, objects: &Arc<Memory>) -> SnapshotDestination {
        let config = AutoConfig::of(&FieldData(fields.as_object().unwrap().clone())).unwrap();
        SnapshotDestination::new(config, name, cluster, objects.clone())
    }

    #[test]
    fn a_folder_keeps_the_newest_of_its_own_and_all_that_is_others() {
        let temp = tempfile::tempdir().unwrap();
        let fields = json!({ "interval": 1, "storage_type": "local", "path_prefix": temp.path(), "local_max_space": 100, "retain": 2 });
        let objects = Arc::new(Memory::default());
        let (ours, theirs) = (place(fields.clone(), "a", "1", &objects), place(fields, "a", "2", &objects));
        theirs.save(Timestamp(1), &mut &b"12345"[..]).unwrap();
        std::fs::write(temp.path().join("vault-snapshot-by-hand.snap"), "x").unwrap();
        let made: Vec<String> = (1..=4).map(|at| ours.save(Timestamp(at), &mut &b"12345"[..]).unwrap().0).collect();
        assert_eq!(ours.rotate().unwrap(), 10);
        let left = list_files(temp.path(), |_| true).unwrap();
        assert_eq!(left.len(), 4, "{left:?}");
        let is_left = |url: &String| left.iter().any(|file| url.ends_with(&file.name));
        assert_eq!(made.iter().map(is_left).collect::<Vec<_>>(), [false, false, true, true]);
        // 16 bytes are used, including files of others with the prefix.
        let said = ours.save(Timestamp(5), &mut &[0_u8; 85][..]).unwrap_err();
        assert!(said.contains("16 bytes of local_max_space are taken"), "{said}");
        assert_eq!(list_files(temp.path(), |_| true).unwrap(), left);
        ours.save(Timestamp(5), &mut &[0_u8; 84][..]).unwrap();
    }

    #[test]
    fn a_bucket_is_treated_alike() {
        let fields = json!({ "interval": 1, "storage_type": "aws-s3", "path_prefix": "/x/y", "aws_s3_bucket": "b", "aws_s3_region": "r" });
        let objects = Arc::new(Memory::default());
        let (ours, theirs) = (place(fields.clone(), "a", "1", &objects), place(fields, "b", "1", &objects));
        let (url, bytes) = theirs.save(Timestamp(1), &mut &b"12345"[..]).unwrap();
        assert!(url.starts_with("s3://b/x/y/vault-snapshot-0000000000001000000-") && bytes == 5, "{url}");
        assert!(is_in_bucket(&theirs.config, &url));
        for (now, earlier) in [("s3://b/", "s3://c/"), ("x/y/", "x/"), ("x/y/", "x/y/z/"), ("snapshot-", "snapshot-old-")] {
            assert!(!is_in_bucket(&theirs.config, &url.replace(now, earlier)), "{earlier}");
        }
        (2..=3).for_each(|at| drop(ours.save(Timestamp(at), &mut &b"1"[..]).unwrap()));
        assert_eq!(ours.rotate().unwrap(), 1);
        assert_eq!(objects.0.lock().len(), 2);
    }
}
