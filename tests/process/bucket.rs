//! S3-compatible storage on loopback: `moto_server` if it is installed, or a minimal server in this process, which checks that requests are
//! signed.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as STANDARD;
use md5::{Digest, Md5};
use percent_encoding::percent_decode_str;

use coffer_testkit::moto::Moto;

const BUCKET: &str = "backups";

/// A publicly readable bucket.
pub struct Storage {
    pub address: String,
    pub bucket: &'static str,
    _server: Option<Moto>,
}

impl Storage {
    /// Starts `moto_server`.
    pub fn moto() -> Option<Self> {
        let server = Moto::start(None)?;
        ureq::put(format!("http://{}/{BUCKET}", server.address)).send_empty().unwrap();
        Some(Self { address: server.address.clone(), bucket: BUCKET, _server: Some(server) })
    }

    /// Starts the minimal server.
    pub fn built_in() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let objects = Arc::new(Mutex::new(Objects::default()));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let objects = objects.clone();
                std::thread::spawn(move || while serve(&stream, &objects).is_some() {});
            }
        });
        Self { address, bucket: BUCKET, _server: None }
    }

    /// Returns the sorted keys of all objects.
    pub fn keys(&self) -> Vec<String> {
        let url = format!("http://{}/{BUCKET}?list-type=2", self.address);
        let text = ureq::get(url).call().unwrap().body_mut().read_to_string().unwrap();
        text.split("<Key>").skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
    }

    /// Returns the contents of an object.
    pub fn get(&self, key: &str) -> Vec<u8> {
        let mut response = ureq::get(format!("http://{}/{BUCKET}/{}", self.address, key.replace(' ', "%20"))).call().unwrap();
        response.body_mut().with_config().limit(u64::MAX).read_to_vec().unwrap()
    }
}

#[derive(Default)]
struct Objects {
    whole: BTreeMap<String, Vec<u8>>,
    /// Parts of the current multipart upload.
    parts: BTreeMap<u32, Vec<u8>>,
}

/// Serves one request. Returns `None` at the end of the connection.
fn serve(mut stream: &TcpStream, objects: &Mutex<Objects>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let (mut first, mut length, mut is_encrypted, mut checksum) = (String::new(), 0, false, String::new());
    reader.read_line(&mut first).ok()?;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        if let Some((_, value)) = line.split_once(": ").filter(|(name, _)| name.eq_ignore_ascii_case("content-md5")) {
            checksum = value.trim_end().to_owned();
        }
        let line = line.trim_end().to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(text) = line.strip_prefix("content-length: ") {
            length = text.parse().ok()?;
        }
        is_encrypted |= line == "x-amz-server-side-encryption: aes256";
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let mut words = first.split(' ');
    let (method, target) = (words.next()?, words.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (bucket, key) = path.trim_start_matches('/').split_once('/').unwrap_or((path.trim_start_matches('/'), ""));
    let key = &*percent_decode_str(key).decode_utf8().ok()?;
    let parameter = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let is_signed = parameter("X-Amz-Signature").is_some_and(|text| text.len() == 64)
        && parameter("X-Amz-Credential")
            .is_some_and(|text| text.starts_with("AKIDTEST%2F") && text.ends_with("%2Feu-west-1%2Fs3%2Faws4_request"));
    let is_new = method == "PUT" && parameter("partNumber").is_none() || query.starts_with("uploads") || query.contains("&uploads");
    let mut objects = objects.lock().unwrap();
    let (status, etag, text) = if bucket != BUCKET {
        (404, "", b"<Error><Code>NoSuchBucket</Code><Message>The specified bucket does not exist</Message></Error>".to_vec())
    } else if method != "GET" && !is_signed || is_new && !is_encrypted {
        (403, "", b"<Error><Code>AccessDenied</Code><Message>unsigned request, or encryption not requested</Message></Error>".to_vec())
    } else if method == "PUT" && checksum != STANDARD.encode(Md5::digest(&body)) {
        // Buckets with Object Lock require this.
        (400, "", b"<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required</Message></Error>".to_vec())
    } else {
        match (method, parameter("partNumber"), parameter("uploadId")) {
            ("GET", ..) if key.is_empty() => (200, "", listed(&objects.whole, parameter("encoding-type") == Some("url"))),
            ("GET", ..) => (200, "", objects.whole.get(key)?.clone()),
            ("PUT", Some(number), _) => {
                objects.parts.insert(number.parse().ok()?, body);
                (200, "\"part\"", Vec::new())
            }
            ("PUT", ..) => {
                objects.whole.insert(key.to_owned(), body);
                (200, "\"whole\"", Vec::new())
            }
            ("POST", _, None) => {
                let text = "<InitiateMultipartUploadResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><UploadId>u</UploadId>\
                            </InitiateMultipartUploadResult>";
                (200, "", text.into())
            }
            ("POST", ..) => {
                let parts = std::mem::take(&mut objects.parts);
                assert_eq!(String::from_utf8_lossy(&body).matches("<ETag>").count(), parts.len());
                objects.whole.insert(key.to_owned(), parts.into_values().flatten().collect());
                (200, "", b"<CompleteMultipartUploadResult/>".to_vec())
            }
            _ => {
                objects.whole.remove(key);
                (204, "", Vec::new())
            }
        }
    };
    let head = format!("HTTP/1.1 {status} X\r\netag: {etag}\r\ncontent-length: {}\r\n\r\n", text.len());
    stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(&text)).ok()
}

fn listed(objects: &BTreeMap<String, Vec<u8>>, is_encoded: bool) -> Vec<u8> {
    let contents: String = objects
        .iter()
        .map(|(key, object)| {
            let key = if is_encoded { key.replace(' ', "+") } else { key.clone() };
            let (etag, modified, size) = ("&quot;e&quot;", "2026-01-01T00:00:00.000Z", object.len());
            format!("<Contents><Key>{key}</Key><LastModified>{modified}</LastModified><ETag>{etag}</ETag><Size>{size}</Size></Contents>")
        })
        .collect();
    let encoding = if is_encoded { "<EncodingType>url</EncodingType>" } else { "" };
    format!("<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>b</Name>{encoding}{contents}</ListBucketResult>")
        .into_bytes()
}
