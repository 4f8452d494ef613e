//! S3-compatible storage for automated snapshots: `rusty-s3` signs requests, `ureq` sends them. Blocks.
//!
//! A signature is part of the URL and valid for one request on one object, for some minutes. So errors and logs contain no URLs.

use std::io::Read;
use std::thread::sleep;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as STANDARD;
use md5::{Digest, Md5};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2, PutObject};
use rusty_s3::signing::sign;
use rusty_s3::{Bucket as Signer, Credentials, Method, S3Action, UrlStyle};
use ureq::Agent;
use ureq::http::Response;
use ureq::unversioned::resolver::DefaultResolver;

use super::join_client::trusted_by_system;
use coffer_core::snapshots::auto::{Bucket, Encryption, ObjectStorage, SnapshotFile};
use coffer_sdk::external::aws::{USE_FIPS, default_endpoint};
use coffer_sdk::external::{RetryAfter, RetryPolicy};
use coffer_tls as tls;
use coffer_types::{Clock, SystemClock, parse_lenient_bool};

/// Size of a part of a large object, in bytes. A part is held in memory. With at most 10,000 parts, objects have up to 156 GiB.
const PART_BYTES: u64 = 16 * 1024 * 1024;
/// Timeout of one call, and lifetime of its signature.
const CALL_MAX: Duration = Duration::from_secs(300);
const DOWNLOAD_MAX: Duration = Duration::from_secs(3600);
const CONNECT_MAX: Duration = Duration::from_secs(10);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(600);
const RETRIES: u32 = 4;
/// Maximum size of a response, in bytes: a list of a thousand objects.
const RESPONSE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Maximum length of an error text, in characters.
const TEXT_MAX: usize = 300;

/// Creates clients for configured storages. Keeps no connections, because snapshots are rare.
#[derive(Clone, Copy, Debug, Default)]
pub struct S3;

impl ObjectStorage for S3 {
    fn put(&self, bucket: &Bucket, key: &str, source: &mut dyn Read) -> Result<u64, String> {
        Remote::of(bucket)?.put(key, source)
    }
    fn get(&self, bucket: &Bucket, key: &str) -> Result<Box<dyn Read>, String> {
        Remote::of(bucket)?.get(key)
    }

    fn list(&self, bucket: &Bucket, prefix: &str) -> Result<Vec<SnapshotFile>, String> {
        Remote::of(bucket)?.list(prefix)
    }
    fn delete(&self, bucket: &Bucket, key: &str) -> Result<(), String> {
        let remote = Remote::of(bucket)?;
        let url = remote.signer.delete_object(Some(&remote.credentials), key).sign(SIGNATURE_LIFETIME);
        remote.call("DELETE", url.as_str(), &[], &[]).map(drop)
    }
}

/// Client for a bucket.
struct Remote {
    agent: Agent,
    signer: Signer,
    credentials: Credentials,
    /// Headers for new objects.
    encryption: Vec<(&'static str, String)>,
}

/// A successful response.
struct S3Response {
    text: String,
    etag: String,
}

impl Remote {
    fn of(bucket: &Bucket) -> Result<Self, String> {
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
        let is_local = url_host(&endpoint).is_some_and(|host| host == "localhost" || host.starts_with("127.") || host == "[::1]");
        let mut config = Agent::config_builder()
            .timeout_global(Some(CALL_MAX))
            .timeout_connect(Some(CONNECT_MAX))
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .user_agent(concat!("coffer/", env!("CARGO_PKG_VERSION")));
        if is_local {
            config = config.proxy(None);
        }
        let is_tls = endpoint.starts_with("https://");
        let tls = is_tls.then(|| tls::client_config(trusted_by_system()?, None, rustls::DEFAULT_VERSIONS)).transpose()?;
        Ok(Self { agent: tls::agent(config.build(), tls, DefaultResolver::default()), signer, credentials, encryption })
    }

    fn put(&self, key: &str, source: &mut dyn Read) -> Result<u64, String> {
        let first = part(source)?;
        if (first.len() as u64) < PART_BYTES {
            let mut action = PutObject::new(&self.signer, Some(&self.credentials), key);
            self.encryption.iter().for_each(|(name, value)| action.headers_mut().insert(*name, value.as_str()));
            self.call("PUT", action.sign(SIGNATURE_LIFETIME).as_str(), &self.encryption, &first)?;
            return Ok(first.len() as u64);
        }
        let begun = self.call("POST", &self.url_to_begin(key)?, &self.encryption, &[])?;
        let begun = CreateMultipartUpload::parse_response(&begun.text).map_err(|error| unreadable(&error))?;
        let id = begun.upload_id();
        let sent = self.put_parts(key, id, first, source);
        if sent.is_err() {
            // Abort the upload: stored parts would remain and cost money.
            let url = self.signer.abort_multipart_upload(Some(&self.credentials), key, id).sign(SIGNATURE_LIFETIME);
            if let Err(error) = self.call("DELETE", url.as_str(), &[], &[]) {
                tracing::warn!(
                    error,
                    key,
                    "an incomplete snapshot upload remains in the bucket: add a lifecycle rule that aborts incomplete uploads"
                );
            }
        }
        sent
    }

    fn get(&self, key: &str) -> Result<Box<dyn Read>, String> {
        let url = self.signer.get_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME);
        let request = self.agent.get(url.as_str()).config().timeout_global(Some(DOWNLOAD_MAX)).build();
        let response = request.call().map_err(|error| fault(&error))?;
        if response.status().is_success() {
            return Ok(Box::new(response.into_body().into_reader()));
        }
        Err(read(response).err().map(|(_, text)| text).unwrap_or_default())
    }

    /// Returns the URL to start a multipart upload. `uploads` has no value, because some storages accept only that form.
    fn url_to_begin(&self, key: &str) -> Result<String, String> {
        let url = self.signer.object_url(key);
        let now = SystemClock.now().rfc3339().parse().map_err(|_| "the clock of this system is wrong")?;
        let (key, secret, token) = (self.credentials.key(), self.credentials.secret(), self.credentials.token());
        let (query, headers) = ([("uploads", "")].into_iter(), self.encryption.iter().map(|(name, value)| (*name, value.as_str())));
        Ok(sign(&now, Method::Post, url, key, secret, token, self.signer.region(), SIGNATURE_LIFETIME.as_secs(), query, headers).into())
    }

    fn put_parts(&self, key: &str, id: &str, first: Vec<u8>, source: &mut dyn Read) -> Result<u64, String> {
        let (mut bytes, mut etags, mut next) = (0, Vec::new(), first);
        while !next.is_empty() {
            let number = u16::try_from(etags.len() + 1).map_err(|_| "the snapshot is too large for this storage")?;
            let url = self.signer.upload_part(Some(&self.credentials), key, number, id).sign(SIGNATURE_LIFETIME);
            etags.push(self.call("PUT", url.as_str(), &[], &next)?.etag);
            bytes += next.len() as u64;
            next = part(source)?;
        }
        let action = self.signer.complete_multipart_upload(Some(&self.credentials), key, id, etags.iter().map(String::as_str));
        let url = action.sign(SIGNATURE_LIFETIME);
        let body = action.body().map_err(|error| error.to_string())?;
        let response = self.call("POST", url.as_str(), &[], body.as_bytes())?;
        // This call may return status 200 and still contain an error.
        if response.text.contains("<Error>") { Err(error_text(200, &response.text)) } else { Ok(bytes) }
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
            let response = self.call("GET", url.as_str(), &[], &[])?;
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

    /// Sends a request, and retries it if the storage is overloaded.
    fn call(&self, method: &str, url: &str, headers: &[(&'static str, String)], body: &[u8]) -> Result<S3Response, String> {
        let mut next_delay = RetryPolicy::new(RETRIES).delays(2 * CALL_MAX);
        loop {
            let mut request = ureq::http::Request::builder().method(method).uri(url);
            for (name, value) in headers {
                request = request.header(*name, value);
            }
            if method == "PUT" {
                // Required for buckets with Object Lock, and verified by all storages.
                request = request.header("content-md5", STANDARD.encode(Md5::digest(body)));
            }
            let sent = match method {
                "GET" | "DELETE" => request.body(()).map(|request| self.agent.run(request)),
                _ => request.body(body).map(|request| self.agent.run(request)),
            };
            let (retry_after, result) = match sent.map_err(|_| "invalid storage settings")? {
                Ok(response) => (response.headers().retry_after(), read(response)),
                Err(error) => (None, Err((true, fault(&error)))),
            };
            match result {
                Err((true, text)) => sleep(next_delay(retry_after).ok_or(text)?),
                result => return result.map_err(|(_, text)| text),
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
fn part(source: &mut dyn Read) -> Result<Vec<u8>, String> {
    let mut part = Vec::new();
    source.take(PART_BYTES).read_to_end(&mut part).map_err(|error| error.to_string())?;
    Ok(part)
}

/// Returns errors with the information whether a retry may succeed.
fn read(mut response: Response<ureq::Body>) -> Result<S3Response, (bool, String)> {
    let status = response.status().as_u16();
    let etag = response.headers().get("etag").and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let text = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_string().map_err(|error| (true, fault(&error)))?;
    if (200..300).contains(&status) {
        Ok(S3Response { text, etag })
    } else {
        Err((status >= 500 || status == 429, error_text(status, &text)))
    }
}

/// Returns the error text of the storage, if there is one.
fn error_text(status: u16, text: &str) -> String {
    let of = |tag: &str| text.split_once(&format!("<{tag}>")).and_then(|(_, rest)| rest.split_once("</")).map_or("", |(inner, _)| inner);
    let words: String = format!("{} {}", of("Code"), of("Message")).trim().chars().filter(|c| !c.is_control()).take(TEXT_MAX).collect();
    format!("the storage returned status {status}: {}", if words.is_empty() { "nothing more" } else { &words })
}

/// Formats a connection error without the URL.
fn fault(error: &ureq::Error) -> String {
    match error {
        ureq::Error::BadUri(_) => "invalid address of the storage".to_owned(),
        error => format!("failed to connect to the storage: {error}"),
    }
}

fn unreadable(error: &dyn std::fmt::Display) -> String {
    format!("failed to parse the storage's response, which may not be compatible with S3: {error}")
}

fn url_host(url: &str) -> Option<String> {
    url.parse::<http::Uri>().ok()?.host().map(str::to_owned)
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
