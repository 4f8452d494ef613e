//! Transit keys: the old server encrypts and signs, and the new one decrypts and verifies.

use serde_json::{Value, json};

use super::servers::Servers;
use crate::call::ApiCall;
use crate::failure::Failure;

/// Text that is encrypted and signed, in base64.
const INPUT: &str = "Y29mZmVyIG9wZXJhdG9yIG1pZ3JhdGU=";
/// Context of derived keys, in base64.
const CONTEXT: &str = "bWlncmF0ZQ==";

pub(super) fn compare_mount(servers: &Servers, mount: &str) -> Result<(), Failure> {
    for name in servers.list(&format!("{mount}keys"))? {
        let path = format!("{mount}keys/{name}");
        servers.compare(&path)?;
        let Ok(Some(key)) = servers.read(&servers.old, &ApiCall::get(&path))? else { continue };
        let is = |field: &str| key.get(field) == Some(&Value::Bool(true));
        let context = if is("derived") { json!(CONTEXT) } else { Value::Null };
        if is("supports_encryption") {
            let encrypt =
                |is_old| call(servers, is_old, &format!("{mount}encrypt/{name}"), json!({ "plaintext": INPUT, "context": context }));
            let encrypted = encrypt(true)?;
            let ciphertext = json!({ "ciphertext": encrypted.get("ciphertext"), "context": context });
            let decrypted = call(servers, false, &format!("{mount}decrypt/{name}"), ciphertext)?;
            if !encrypted.is_null() && decrypted.get("plaintext").and_then(Value::as_str) != Some(INPUT) {
                servers.differ(&path, "the new server doesn't decrypt ciphertexts of the old one");
            } else if !encrypted.is_null() && is("convergent_encryption") && encrypt(false)?["ciphertext"] != encrypted["ciphertext"] {
                servers.differ(&path, "the new server returns other convergent ciphertexts than the old one");
            }
        }
        if is("supports_signing") {
            let signed = call(servers, true, &format!("{mount}sign/{name}"), json!({ "input": INPUT, "context": context }))?;
            let signature = json!({ "input": INPUT, "signature": signed.get("signature"), "context": context });
            let verified = call(servers, false, &format!("{mount}verify/{name}"), signature)?;
            if !signed.is_null() && verified.get("valid") != Some(&Value::Bool(true)) {
                servers.differ(&path, "the new server doesn't accept signatures of the old one");
            }
        }
    }
    Ok(())
}

/// Returns the data of a response. `null` if the server rejects the request.
fn call(servers: &Servers, is_old: bool, path: &str, mut body: Value) -> Result<Value, Failure> {
    if let Value::Object(fields) = &mut body {
        fields.retain(|_, value| !value.is_null());
    }
    let client = if is_old { &servers.old } else { &servers.new };
    let response = servers.read(client, &ApiCall::put(path, body))?;
    servers.count();
    Ok(response.ok().flatten().unwrap_or_default())
}
