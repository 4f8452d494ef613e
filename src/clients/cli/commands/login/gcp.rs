//! `-method=gcp`: a service account, with its key file or a JWT. Sends no request to Google.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;
use crate::input::read_file;
use coffer_types::{Clock, SystemClock, Ttl, pem};

/// Environment variable with the path of a key file, as in Google's tools.
const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// Default lifetime of the JWT: the default maximum of roles.
const EXP: Ttl = Ttl(15 * 60);

/// Key file of a service account.
#[derive(Deserialize)]
struct Credentials {
    client_email: String,
    private_key_id: String,
    private_key: String,
}

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let failure = |why: String| Failure::local(format!("Error authenticating: {why}"));
    let role = attempt.text("role").ok_or_else(|| failure("role is required".to_owned()))?;
    let token = match attempt.text("jwt") {
        Some(token) => token.trim().to_owned(),
        None => {
            let credentials = match (attempt.text("credentials"), std::env::var(KEY_FILE)) {
                (Some(text), _) => text.to_owned(),
                (None, Ok(path)) => read_file(&path).map_err(|error| failure(format!("{KEY_FILE}: {path}: {error}")))?,
                _ => return Err(failure(format!("pass credentials=@key.json, set {KEY_FILE}, or pass jwt=@token.jwt"))),
            };
            let ttl = attempt.text("jwt_exp").map_or(Ok(EXP), Ttl::parse).map_err(|error| failure(format!("jwt_exp: {error}")))?;
            signed(&credentials, role, SystemClock.now().secs() + ttl.0).map_err(|why| failure(why.to_owned()))?
        }
    };
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), json!({ "role": role, "jwt": token })))
}

/// Signs a JWT that logs in with `role`.
fn signed(credentials: &str, role: &str, expiration: u64) -> Result<String, &'static str> {
    const NO_KEY: &str = "the credentials contain no valid private key";
    let credentials: Credentials =
        serde_json::from_str(credentials).map_err(|_| "the credentials are not the key file of a service account")?;
    let block = pem::first_block(credentials.private_key.as_bytes()).map_err(|_| NO_KEY)?;
    let key = RsaKeyPair::from_pkcs8(&block.der).map_err(|_| NO_KEY)?;
    let encoded = |part: Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
    let head = json!({ "alg": "RS256", "typ": "JWT", "kid": credentials.private_key_id });
    let claims = json!({ "aud": format!("http://vault/{role}"), "sub": credentials.client_email, "exp": expiration });
    let message = format!("{}.{}", encoded(head), encoded(claims));
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature).map_err(|_| NO_KEY)?;
    Ok(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
    use aws_lc_rs::rsa::KeySize;
    use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    use super::*;

    #[test]
    fn a_service_account_signs_a_jwt_for_one_role() {
        let key = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
        let der: Pkcs8V1Der<'_> = key.as_der().unwrap();
        let private_key = pem::encode("PRIVATE KEY", der.as_ref());
        let credentials = json!({ "type": "service_account", "client_email": "web@shop.iam.gserviceaccount.com", "private_key_id": "k",
            "private_key": private_key });
        let token = signed(&credentials.to_string(), "app", 99).unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap();
        UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key()).verify(message.as_bytes(), &signature).unwrap();
        let claims = BASE64_URL_SAFE_NO_PAD.decode(message.split('.').nth(1).unwrap()).unwrap();
        let expected = json!({ "aud": "http://vault/app", "sub": "web@shop.iam.gserviceaccount.com", "exp": 99 });
        assert_eq!(serde_json::from_slice::<Value>(&claims).unwrap(), expected);
        assert!(signed("{}", "app", 99).unwrap_err().contains("not the key file"));
    }
}
