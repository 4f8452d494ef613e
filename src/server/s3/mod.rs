//! S3-compatible storage for automated snapshots: `rusty-s3` signs the requests. Blocks.
//!
//! A signature is part of the URL and valid for one request on one object, for some minutes. So errors and logs contain no URLs.

mod download;
mod transport;

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2, PutObject};
use rusty_s3::signing::sign;
use rusty_s3::{Bucket as Signer, Credentials, S3Action, UrlStyle};
use tokio::runtime::Handle;

use self::download::Download;
use self::transport::Transport;
use coffer_core::snapshots::auto::{Bucket, Encryption, ObjectStorage, SnapshotFile};
use coffer_sdk::external::Connector;
use coffer_sdk::external::aws::{USE_FIPS, default_endpoint};
use coffer_types::{Clock, SystemClock, parse_lenient_bool};

/// Size of a part of a large object, in bytes. A part is held in memory. With at most 10,000 parts, objects have up to 156 GiB.
const PART_BYTES: u64 = 16 * 1024 * 1024;
/// Covers the retries of a call.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

/// Creates clients for configured storages.
#[derive(Clone)]
pub struct S3(Transport);

impl S3 {
    /// The calls run on the current runtime, and must come from its blocking threads.
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self(Transport { connector, runtime: Handle::current() })
    }
}

impl ObjectStorage for S3 {
    fn put(&self, bucket: &Bucket, key: &str, source: &mut dyn Read) -> Result<u64, String> {
        Remote::of(bucket, &self.0)?.put(key, source)
    }

    fn get(&self, bucket: &Bucket, key: &str) -> io::Result<Box<dyn Read>> {
        let (remote, key) = (Remote::of(bucket, &self.0).map_err(io::Error::other)?, key.to_owned());
        let sign = move || remote.signer.get_object(Some(&remote.credentials), &key).sign(SIGNATURE_LIFETIME).into();
        Ok(Box::new(Download::start(self.0.clone(), Box::new(sign))?))
    }

    fn list(&self, bucket: &Bucket, prefix: &str) -> Result<Vec<SnapshotFile>, String> {
        Remote::of(bucket, &self.0)?.list(prefix)
    }

    fn delete(&self, bucket: &Bucket, key: &str) -> Result<(), String> {
        let remote = Remote::of(bucket, &self.0)?;
        let url = remote.signer.delete_object(Some(&remote.credentials), key).sign(SIGNATURE_LIFETIME);
        Ok(remote.transport.call(Method::DELETE, url.as_str(), &[], Bytes::new()).map(drop)?)
    }
}

/// Client for a bucket.
struct Remote {
    transport: Transport,
    signer: Signer,
    credentials: Credentials,
    /// Headers for new objects.
    encryption: Vec<(&'static str, String)>,
}

impl Remote {
    fn of(bucket: &Bucket, transport: &Transport) -> Result<Self, String> {
        let endpoint = match &bucket.endpoint {
            Some(endpoint) => endpoint.clone(),
            None => aws_endpoint(&bucket.region, &std::env::var(USE_FIPS).unwrap_or_default())?,
        };
        let url = endpoint.parse().map_err(|_| format!("{endpoint:?} is not a valid URL"))?;
        let style = url_style(bucket, &endpoint);
        let signer = Signer::new(url, style, bucket.name.clone(), bucket.region.clone())
            .map_err(|_| format!("{endpoint} cannot have the bucket {:?} as a subdomain: set aws_s3_force_path_style", bucket.name))?;
        let credentials = match (&bucket.access_key, &bucket.session_token) {
            (Some((id, secret)), Some(token)) => Credentials::new_with_token(id, secret.expose(), token.expose()),
            (Some((id, secret)), None) => Credentials::new(id, secret.expose()),
            (None, _) => return Err("missing access key".to_owned()),
        };
        let encryption = match &bucket.encryption {
            Encryption::OfBucket => Vec::new(),
            Encryption::Aes256 => vec![(ENCRYPTION, "AES256".to_owned())],
            Encryption::Kms(key) if key.is_empty() => vec![(ENCRYPTION, "aws:kms".to_owned())],
            Encryption::Kms(key) => vec![(ENCRYPTION, "aws:kms".to_owned()), (KMS_KEY, key.clone())],
        };
        Ok(Self { transport: transport.clone(), signer, credentials, encryption })
    }

    fn put(&self, key: &str, source: &mut dyn Read) -> Result<u64, String> {
        let first = part(source)?;
        if (first.len() as u64) < PART_BYTES {
            let mut action = PutObject::new(&self.signer, Some(&self.credentials), key);
            self.encryption.iter().for_each(|(name, value)| action.headers_mut().insert(*name, value.as_str()));
            self.transport.call(Method::PUT, action.sign(SIGNATURE_LIFETIME).as_str(), &self.encryption, first.clone())?;
            return Ok(first.len() as u64);
        }
        let begun = self.transport.call(Method::POST, &self.url_to_begin(key)?, &self.encryption, Bytes::new())?;
        let begun = CreateMultipartUpload::parse_response(&begun.text).map_err(|error| unreadable(&error))?;
        let id = begun.upload_id();
        let sent = self.put_parts(key, id, first, source);
        if sent.is_err() {
            // Abort the upload: stored parts would remain and cost money.
            let url = self.signer.abort_multipart_upload(Some(&self.credentials), key, id).sign(SIGNATURE_LIFETIME);
            if let Err(error) = self.transport.call(Method::DELETE, url.as_str(), &[], Bytes::new()) {
                tracing::warn!(
                    error = error.text,
                    key,
                    "an incomplete snapshot upload remains in the bucket: add a lifecycle rule that aborts incomplete uploads"
                );
            }
        }
        sent
    }

    /// Returns the URL to start a multipart upload. `uploads` has no value, because some storages accept only that form.
    fn url_to_begin(&self, key: &str) -> Result<String, String> {
        let url = self.signer.object_url(key);
        let now = SystemClock.now().rfc3339().parse().map_err(|_| "the clock of this system is wrong")?;
        let (key, secret, token) = (self.credentials.key(), self.credentials.secret(), self.credentials.token());
        let (query, headers) = ([("uploads", "")].into_iter(), self.encryption.iter().map(|(name, value)| (*name, value.as_str())));
        Ok(sign(&now, rusty_s3::Method::Post, url, key, secret, token, self.signer.region(), SIGNATURE_LIFETIME.as_secs(), query, headers)
            .into())
    }

    fn put_parts(&self, key: &str, id: &str, first: Bytes, source: &mut dyn Read) -> Result<u64, String> {
        let (mut bytes, mut etags, mut next) = (0, Vec::new(), first);
        while !next.is_empty() {
            let number = u16::try_from(etags.len() + 1).map_err(|_| "the snapshot is too large for this storage")?;
            let url = self.signer.upload_part(Some(&self.credentials), key, number, id).sign(SIGNATURE_LIFETIME);
            etags.push(self.transport.call(Method::PUT, url.as_str(), &[], next.clone())?.etag);
            bytes += next.len() as u64;
            next = part(source)?;
        }
        let action = self.signer.complete_multipart_upload(Some(&self.credentials), key, id, etags.iter().map(String::as_str));
        let url = action.sign(SIGNATURE_LIFETIME);
        let body = action.body().map_err(|error| error.to_string())?;
        let is_stored = || self.list(key).is_ok_and(|objects| objects.iter().any(|object| object.name == key && object.bytes == bytes));
        match self.transport.call(Method::POST, url.as_str(), &[], body.into()) {
            Ok(_) => Ok(bytes),
            // An attempt whose response was lost has completed the upload.
            Err(error) if error.code == "NoSuchUpload" && is_stored() => Ok(bytes),
            Err(error) => Err(error.text),
        }
    }

    fn list(&self, prefix: &str) -> Result<Vec<SnapshotFile>, String> {
        let (mut objects, mut more) = (Vec::new(), None::<String>);
        loop {
            let mut action = ListObjectsV2::new(&self.signer, Some(&self.credentials));
            action.with_prefix(prefix);
            if let Some(more) = &more {
                action.with_continuation_token(more.as_str());
            }
            let url = action.sign(SIGNATURE_LIFETIME);
            let response = self.transport.call(Method::GET, url.as_str(), &[], Bytes::new())?;
            let page = ListObjectsV2::parse_response(&response.text).map_err(|error| unreadable(&error))?;
            for object in page.contents {
                let bytes = object.size.ok_or_else(|| format!("the storage lists {:?} without its size", object.key))?;
                objects.push(SnapshotFile { name: object.key, bytes });
            }
            more = page.next_continuation_token.filter(|token| !token.is_empty());
            if more.is_none() {
                return Ok(objects);
            }
        }
    }
}

/// Returns the endpoint of a region. `use_fips` is the value of [`USE_FIPS`], which is empty if the variable is not set.
fn aws_endpoint(region: &str, use_fips: &str) -> Result<String, String> {
    let is_fips = !use_fips.is_empty() && parse_lenient_bool(use_fips).ok_or_else(|| format!("{USE_FIPS} must be true or false"))?;
    Ok(default_endpoint("s3", region, is_fips))
}

/// A wildcard certificate covers one label, so a name with dots can't be a part of the host over HTTPS.
fn url_style(bucket: &Bucket, endpoint: &str) -> UrlStyle {
    let has_dots = bucket.name.contains('.') && endpoint.starts_with("https://");
    if bucket.is_path_style || has_dots { UrlStyle::Path } else { UrlStyle::VirtualHost }
}

const ENCRYPTION: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// Reads the next part. Shorter than [`PART_BYTES`] only at the end.
fn part(source: &mut dyn Read) -> Result<Bytes, String> {
    let mut part = Vec::new();
    source.take(PART_BYTES).read_to_end(&mut part).map_err(|error| error.to_string())?;
    Ok(part.into())
}

fn unreadable(error: &dyn std::fmt::Display) -> String {
    format!("failed to parse the storage's response, which may not be compatible with S3: {error}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_core::snapshots::auto::{AutoConfig, StorageTarget};
    use coffer_sdk::FieldData;

    #[track_caller]
    fn check(name: &str, region: &str, expected: &str) {
        let fields = json!({
            "interval": 1, "storage_type": "aws-s3", "aws_s3_bucket": name, "aws_s3_region": region,
            "aws_access_key_id": "id", "aws_secret_access_key": "secret",
        });
        let config = AutoConfig::of(&FieldData(fields.as_object().unwrap().clone())).unwrap();
        let StorageTarget::S3(bucket) = config.storage else { panic!("the target is S3") };
        let endpoint = aws_endpoint(&bucket.region, "").unwrap();
        let style = url_style(&bucket, &endpoint);
        let signer = Signer::new(endpoint.parse().unwrap(), style, bucket.name, bucket.region).unwrap();
        assert_eq!(signer.base_url().as_str(), expected);
    }

    #[test]
    fn the_certificate_of_the_storage_is_valid_for_the_host_of_the_bucket() {
        check("b", "eu-west-1", "https://b.s3.eu-west-1.amazonaws.com/");
        check("my.bucket", "eu-west-1", "https://s3.eu-west-1.amazonaws.com/my.bucket/");
        check("b", "cn-north-1", "https://b.s3.cn-north-1.amazonaws.com.cn/");
        check("b", "eusc-de-east-1", "https://b.s3.eusc-de-east-1.amazonaws.eu/");
    }

    #[test]
    fn keys_in_lists_are_decoded() {
        let listing = |encoding: &str, key: &str| {
            let text = format!(
                "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{encoding}<NextContinuationToken>a+b</NextContinuationToken>\
                 <Contents><Key>{key}</Key><ETag>e</ETag><Size>1</Size></Contents></ListBucketResult>"
            );
            let page = ListObjectsV2::parse_response(&text).unwrap();
            (page.contents[0].key.clone(), page.next_continuation_token)
        };
        let token = Some("a+b".to_owned());
        assert_eq!(listing("<EncodingType>url</EncodingType>", "my+backups/a%2Bb"), ("my backups/a+b".to_owned(), token.clone()));
        assert_eq!(listing("", "a+b"), ("a+b".to_owned(), token));
    }

    #[test]
    fn the_environment_selects_the_fips_endpoint() {
        assert_eq!(aws_endpoint("us-east-1", "true").unwrap(), "https://s3-fips.us-east-1.amazonaws.com");
        assert_eq!(aws_endpoint("us-east-1", "false").unwrap(), "https://s3.us-east-1.amazonaws.com");
        assert_eq!(aws_endpoint("us-east-1", "maybe").unwrap_err(), "AWS_USE_FIPS_ENDPOINT must be true or false");
    }
}
