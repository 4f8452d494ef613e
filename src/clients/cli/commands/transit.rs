//! `transit`: imports keys that were created elsewhere.
//!
//! The key is encrypted with a new AES key (AES-KWP, RFC 5649), and that with the mount's RSA wrapping key (RSA-OAEP). So neither the network
//! nor an audit log contains it.

use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded};
use aws_lc_rs::rsa::{OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey};
use data_encoding::BASE64;
use serde_json::Value;

use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::{Invocation, members_of};
use coffer_types::{Secret, pem};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "transit import",
        summary: "Import a key that was created elsewhere",
        arguments: "PATH KEY [K=V...]",
        examples: &[
            "transit import transit/keys/orders @key.b64 type=aes256-gcm96",
            "transit import transit/keys/tls @key.pem type=rsa-2048",
        ],
        flags: &[],
        prints: OutputKind::Text,
        run: |run| import(run, "import"),
    },
    Command {
        name: "transit import-version",
        summary: "Import a new version of an imported key",
        arguments: "PATH KEY [K=V...]",
        examples: &["transit import-version transit/keys/orders @key.b64"],
        flags: &[],
        prints: OutputKind::Text,
        run: |run| import(run, "import_version"),
    },
];

/// AES-KWP adds up to 15 bytes.
const PADDING_BYTES_MAX: usize = 15;

fn import(run: &mut Invocation, endpoint: &str) -> Outcome {
    run.expect_args(2, usize::MAX)?;
    let path = run.path(0);
    let (mount, name) = path
        .rsplit_once("/keys/")
        .filter(|(mount, name)| !mount.is_empty() && !name.is_empty() && !name.contains('/'))
        .ok_or_else(|| Failure::local("expected transit path and key name in the form :path:/keys/:name:"))?;
    let key = source_key(run.arg(1))?;
    let mut data = run.data_after(2)?;
    run.print_message("Retrieving wrapping key.");
    let response = run.run_call(&ApiCall::get(format!("{mount}/wrapping_key")).unwrapped(), "failed to fetch the wrapping key")?;
    let wrapping_key = members_of(&response.unwrap_or_default()).get("public_key").and_then(Value::as_str).map(str::to_owned);
    let wrapping_key = wrapping_key.ok_or_else(|| Failure::remote("the server returned no wrapping key"))?;
    run.print_message("Wrapping source key with ephemeral key.");
    let ciphertext = wrap(&key, &wrapping_key).map_err(Failure::remote)?;
    data.insert("ciphertext".to_owned(), BASE64.encode(&ciphertext).into());
    data.entry("hash_function").or_insert_with(|| "SHA256".into());
    run.print_message("Submitting wrapped key.");
    run.run_action(&ApiCall::put(format!("{mount}/keys/{name}/{endpoint}"), Value::Object(data)), "failed to import the key")?;
    run.print_message("Success!");
    Ok(Ending::Complete)
}

/// The key in `argument`, or in the file after an `@`: base64, or a private key in PEM.
fn source_key(argument: &str) -> Result<Secret<Vec<u8>>, Failure> {
    let text = match argument.strip_prefix('@') {
        Some(path) => Secret::new(input::read_file(path).map_err(|error| Failure::local(format!("error reading the key: {error}")))?),
        None => Secret::new(argument.to_owned()),
    };
    if text.expose().contains("-----BEGIN") {
        let block =
            pem::first_block(text.expose().as_bytes()).map_err(|error| Failure::local(format!("error reading the key: {error}")))?;
        if block.label != "PRIVATE KEY" {
            let text = format!("the key must be PKCS #8, not {}: convert it with `openssl pkcs8 -topk8 -nocrypt`", block.label);
            return Err(Failure::local(text));
        }
        return Ok(Secret::new(block.der));
    }
    let compact: String = text.expose().split_whitespace().collect();
    let key = BASE64.decode(compact.as_bytes()).map_err(|_| Failure::local("error decoding the key: it must be base64 or PEM"))?;
    Ok(Secret::new(key))
}

/// Encrypts `key` for the owner of `wrapping_key`.
fn wrap(key: &Secret<Vec<u8>>, wrapping_key: &str) -> Result<Vec<u8>, String> {
    let block = pem::first_block(wrapping_key.as_bytes()).map_err(|error| format!("invalid wrapping key: {error}"))?;
    let public = PublicEncryptingKey::from_der(&block.der).ok().and_then(|key| OaepPublicEncryptingKey::new(key).ok());
    let public = public.ok_or("invalid wrapping key: not an RSA public key")?;
    let mut ephemeral = vec![0; 32];
    aws_lc_rs::rand::fill(&mut ephemeral).map_err(|_| "no random numbers available".to_owned())?;
    let ephemeral = Secret::new(ephemeral);
    let mut wrapped = vec![0; public.ciphertext_size()];
    let len = public
        .encrypt(&OAEP_SHA256_MGF1SHA256, ephemeral.expose(), &mut wrapped, None)
        .map_err(|_| "encrypting the ephemeral key failed".to_owned())?
        .len();
    wrapped.truncate(len);
    let mut out = vec![0; key.expose().len() + PADDING_BYTES_MAX];
    let encrypted = AesKek::new(&AES_256, ephemeral.expose())
        .and_then(|kek| kek.wrap_with_padding(key.expose(), &mut out).map(|out| out.len()))
        .map_err(|_| "failure wrapping source key: it is empty or too long".to_owned())?;
    wrapped.extend_from_slice(&out[..encrypted]);
    Ok(wrapped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_from_base64_and_pem() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        let argument = format!("@{}", file.display());
        let check = |text: &str, expected: Result<&[u8], &str>| {
            std::fs::write(&file, text).unwrap();
            match (source_key(&argument), expected) {
                (Ok(key), Ok(expected)) => assert_eq!(key.expose(), expected),
                (Err(failure), Err(expected)) => assert!(failure.text.contains(expected), "{}", failure.text),
                (result, _) => panic!("{text}: {}", result.is_ok()),
            }
        };
        check("AAEC\r\nAwQF\n", Ok(&[0, 1, 2, 3, 4, 5]));
        check("-----BEGIN PRIVATE KEY-----\nAAEC\n-----END PRIVATE KEY-----\n", Ok(&[0, 1, 2]));
        check("-----BEGIN RSA PRIVATE KEY-----\nAAEC\n-----END RSA PRIVATE KEY-----\n", Err("pkcs8 -topk8"));
        check("hunter2!", Err("must be base64 or PEM"));
        assert!(!source_key("hunter2!").unwrap_err().text.contains("hunter2"));
    }
}
