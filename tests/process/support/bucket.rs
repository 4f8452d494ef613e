//! A bucket with Object Lock on loopback. MinIO verifies signatures and writes blanks in lists as `+`. `moto_server` requires the checksum
//! that AWS requires for locked objects.

use std::any::Any;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as STANDARD;
use md5::{Digest, Md5};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use coffer_testkit::minio::{ACCESS_KEY, Minio, REGION, SECRET_KEY};
use coffer_testkit::moto::Moto;

pub const BUCKET: &str = "backups";
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(600);
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
                    <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

/// A server with the bucket [`BUCKET`].
pub struct Storage {
    pub address: String,
    bucket: Bucket,
    credentials: Credentials,
    _server: Box<dyn Any>,
}

impl Storage {
    /// Starts `moto_server`.
    pub fn moto() -> Self {
        let server = Moto::start(None);
        Self::with_bucket(server.address.clone(), Box::new(server))
    }

    /// Starts MinIO.
    pub fn minio() -> Self {
        let server = Minio::start();
        Self::with_bucket(format!("127.0.0.1:{}", server.port), Box::new(server))
    }

    fn with_bucket(address: String, server: Box<dyn Any>) -> Self {
        let bucket = Bucket::new(format!("http://{address}").parse().unwrap(), UrlStyle::Path, BUCKET, REGION).unwrap();
        let credentials = Credentials::new(ACCESS_KEY, SECRET_KEY);
        let mut create = bucket.create_bucket(&credentials);
        create.headers_mut().insert("x-amz-bucket-object-lock-enabled", "true");
        let location = format!("<CreateBucketConfiguration><LocationConstraint>{REGION}</LocationConstraint></CreateBucketConfiguration>");
        ureq::put(create.sign(SIGNATURE_LIFETIME).as_str()).header("x-amz-bucket-object-lock-enabled", "true").send(location).unwrap();
        // The same method and path, with a query.
        let mut lock = bucket.create_bucket(&credentials);
        lock.query_mut().insert("object-lock", "");
        ureq::put(lock.sign(SIGNATURE_LIFETIME).as_str()).header("content-md5", STANDARD.encode(Md5::digest(LOCK))).send(LOCK).unwrap();
        Self { address, bucket, credentials, _server: server }
    }

    /// Returns the sorted keys of all objects, as the server encodes them.
    pub fn keys(&self) -> Vec<String> {
        let url = self.bucket.list_objects_v2(Some(&self.credentials)).sign(SIGNATURE_LIFETIME);
        let text = ureq::get(url.as_str()).call().unwrap().body_mut().read_to_string().unwrap();
        text.split("<Key>").skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
    }

    pub fn delete(&self, key: &str) {
        ureq::delete(self.bucket.delete_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME).as_str()).call().unwrap();
    }

    /// Returns the contents of an object, and checks that it is encrypted.
    pub fn get_encrypted(&self, key: &str) -> Vec<u8> {
        let url = self.bucket.get_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME);
        let mut response = ureq::get(url.as_str()).call().unwrap();
        assert!(response.headers().get("x-amz-server-side-encryption").is_some_and(|kind| kind == "AES256"), "{response:?}");
        response.body_mut().with_config().limit(u64::MAX).read_to_vec().unwrap()
    }
}
