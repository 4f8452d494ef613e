//! A stand-in for the HTTP services that auth methods call: an OIDC provider, and a source of revocation lists and OCSP responses.
//!
//! It has no state, so both servers of a walk get the same responses.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, SigningKey as _};
use serde_json::{Value, json};

/// Returns a JWT. The times in `claims` are seconds from now.
pub fn sign(key: &KeyPair, mut claims: Value) -> String {
    for name in ["exp", "iat", "nbf"] {
        if let Some(offset) = claims[name].as_i64() {
            claims[name] = json!(jiff::Timestamp::now().as_second() + offset);
        }
    }
    let message =
        [json!({"alg": "EdDSA", "kid": "1", "typ": "JWT"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(key.sign(message.as_bytes()).unwrap()))
}

/// Stops when it is dropped.
pub struct Provider {
    pub port: u16,
    is_stopped: Arc<AtomicBool>,
}

impl Provider {
    pub fn start(key: Arc<KeyPair>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let provider = Self { port, is_stopped: Arc::clone(&is_stopped) };
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !is_stopped.load(Ordering::SeqCst)) {
                let key = Arc::clone(&key);
                thread::spawn(move || serve(&stream, &key, &format!("http://127.0.0.1:{port}")));
            }
        });
        provider
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn serve(mut stream: &TcpStream, key: &KeyPair, issuer: &str) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| {
        let found = head.iter().filter_map(|line| line.split_once(": ")).find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value)
    };
    let mut form = vec![0_u8; header("content-length").parse::<usize>().unwrap_or(0)];
    reader.read_exact(&mut form)?;
    let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    let (media_type, body) = match path.strip_prefix("/decode/") {
        // An OCSP client may append its request to the path.
        Some(rest) => ("application/octet-stream", URL_SAFE_NO_PAD.decode(rest.split('/').next().unwrap_or_default()).unwrap_or_default()),
        None => ("application/json", document(key, issuer, path, header("authorization"), &form).to_string().into_bytes()),
    };
    write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: {media_type}\r\nContent-Length: {}\r\n\r\n", body.len())?;
    stream.write_all(&body)
}

/// Returns the response of an OIDC endpoint. An authorization code is `SUBJECT.AUDIENCE.NONCE`, and an access token is the subject.
fn document(key: &KeyPair, issuer: &str, path: &str, authorization: &str, form: &[u8]) -> Value {
    match path {
        "/.well-known/openid-configuration" => json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "jwks_uri": format!("{issuer}/keys"),
            "id_token_signing_alg_values_supported": ["EdDSA"],
        }),
        "/keys" => json!({"keys": [{"kid": "1", "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key_raw())}]}),
        "/token" => {
            let code = url::form_urlencoded::parse(form).find(|(name, _)| name == "code").map(|(_, code)| code).unwrap_or_default();
            let mut parts = code.splitn(3, '.');
            let [subject, audience, nonce] = [(); 3].map(|()| parts.next().unwrap_or_default());
            let claims = json!({"iss": issuer, "sub": subject, "aud": audience, "nonce": nonce, "iat": 0, "exp": 3600, "team": "x", "groups": ["g1"]});
            json!({"token_type": "Bearer", "access_token": subject, "id_token": sign(key, claims)})
        }
        "/userinfo" => json!({"sub": authorization.trim_start_matches("Bearer "), "team": "y"}),
        _ => json!({}),
    }
}
