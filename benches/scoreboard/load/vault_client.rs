//! Vault API client with prepared requests: only digits change between writes.

use serde_json::Value;

use super::clients::{Failure, StoredSecret};
use super::http_client::{HttpClient, HttpResponse};
use super::plan::{Plan, Tls, Work};
use super::tls::Dialer;
use crate::cluster::vault::MOUNT;

/// A client.
pub struct VaultClient {
    http: HttpClient,
    write: Template,
    read: Template,
    call: Vec<u8>,
}

/// Request with placeholders for the numbers of key and attempt.
struct Template {
    bytes: Vec<u8>,
    key_at: usize,
    attempt_at: usize,
}

/// Number of digits for a key, and for an attempt.
pub const KEY_DIGITS: usize = 8;
pub const ATTEMPT_DIGITS: usize = 12;

const REASON_BYTES_MAX: usize = 120;
const KEY_PLACEHOLDER: &str = "KKKKKKKK";
const ATTEMPT_PLACEHOLDER: &str = "AAAAAAAAAAAA";

impl VaultClient {
    pub async fn connect(address: &str, token: &str, tls: Option<&Tls>, plan: &Plan) -> anyhow::Result<Self> {
        let request = |method: &str, path: &str, body: &str| {
            let length = body.len();
            format!(
                "{method} /v1/{path} HTTP/1.1\r\nHost: {address}\r\nX-Vault-Token: {token}\r\nContent-Type: application/json\r\n\
                 Content-Length: {length}\r\n\r\n{body}"
            )
        };
        let folder = if let Work::FillFolder(folder) = &plan.work { folder } else { "" };
        let path = format!("{MOUNT}/data/{folder}bench-{KEY_PLACEHOLDER}");
        let filler = "x".repeat(plan.value_bytes.saturating_sub(ATTEMPT_DIGITS));
        let body = format!("{{\"data\":{{\"value\":\"{ATTEMPT_PLACEHOLDER}{filler}\"}}}}");
        let call = if let Work::Call { method, path, body } = &plan.work { request(method, path, body) } else { String::new() };
        Ok(Self {
            http: HttpClient::connect(address, tls.map(Dialer::new).transpose()?).await?,
            write: Template::new(&request("PUT", &path, &body)),
            read: Template::new(&request("GET", &path, "")),
            call: call.into_bytes(),
        })
    }

    pub async fn reconnect(&mut self) -> anyhow::Result<()> {
        self.http.reconnect().await
    }

    pub async fn write(&mut self, key: u32, attempt: u64) -> Result<(), Failure> {
        self.write.key(key);
        self.write.attempt(attempt);
        check_status(&self.http.exchange(&self.write.bytes).await?)
    }

    /// Reads a key. Checks only that the response is long enough to contain the value.
    pub async fn touch(&mut self, key: u32, value_bytes: usize) -> Result<(), Failure> {
        self.read.key(key);
        let response = self.http.exchange(&self.read.bytes).await?;
        check_status(&response)?;
        if response.body.len() < value_bytes { Err(Failure::Answer("short answer".into())) } else { Ok(()) }
    }

    pub async fn read(&mut self, key: u32) -> Result<Option<StoredSecret>, Failure> {
        self.read.key(key);
        let response = self.http.exchange(&self.read.bytes).await?;
        if response.status == 404 {
            return Ok(None);
        }
        check_status(&response)?;
        let body: Value = serde_json::from_slice(response.body).map_err(|_| Failure::Answer("no JSON".into()))?;
        let value = body["data"]["data"]["value"].as_str().unwrap_or_default();
        let attempt = value.get(..ATTEMPT_DIGITS).and_then(|digits| digits.parse().ok());
        let versions = body["data"]["metadata"]["version"].as_u64();
        let secret = attempt.zip(versions).map(|(attempt, versions)| StoredSecret { attempt, versions });
        secret.map(Some).ok_or_else(|| Failure::Answer("another secret".into()))
    }

    /// Sends the request of the plan.
    pub async fn call(&mut self) -> Result<(), Failure> {
        check_status(&self.http.exchange(&self.call).await?)
    }
}

fn check_status(HttpResponse { status, body }: &HttpResponse<'_>) -> Result<(), Failure> {
    if (200..300).contains(status) {
        return Ok(());
    }
    // Failures are counted by their text, so it ends before ids and keys.
    let start = String::from_utf8_lossy(&body[..body.len().min(REASON_BYTES_MAX)]);
    Err(Failure::Answer(format!("status {status}: {start}")))
}

impl Template {
    fn new(text: &str) -> Self {
        let at = |place: &str| text.find(place).unwrap_or_default();
        Self { key_at: at(KEY_PLACEHOLDER), attempt_at: at(ATTEMPT_PLACEHOLDER), bytes: text.as_bytes().to_vec() }
    }
    fn key(&mut self, key: u32) {
        digits(&mut self.bytes[self.key_at..self.key_at + KEY_DIGITS], u64::from(key));
    }
    fn attempt(&mut self, attempt: u64) {
        digits(&mut self.bytes[self.attempt_at..self.attempt_at + ATTEMPT_DIGITS], attempt);
    }
}

/// Writes `number` into `digits`, right-aligned, with leading zeros.
pub fn digits(buffer: &mut [u8], mut number: u64) {
    for digit in buffer.iter_mut().rev() {
        *digit = b'0' + u8::try_from(number % 10).expect("a digit");
        number /= 10;
    }
}
