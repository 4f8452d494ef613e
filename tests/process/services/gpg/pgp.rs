//! Key shares and root tokens for holders of PGP keys: `gpg` decrypts them.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as STANDARD;
use serde_json::{Value, json};

use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

/// Keyring with private keys in a temporary folder.
struct Gpg(tempfile::TempDir);

impl Drop for Gpg {
    fn drop(&mut self) {
        // `gpg` starts an agent for this folder.
        let _ = Command::new("gpgconf").arg("--homedir").arg(self.0.path()).args(["--kill", "all"]).status();
    }
}

impl Gpg {
    fn new() -> Self {
        coffer_testkit::require_programs("gpg", ["gpg"]);
        // The path of the agent's socket must be short.
        Self(tempfile::Builder::new().prefix("gpg").tempdir_in("/tmp").unwrap())
    }

    fn run(&self, args: &[&str], input: &[u8]) -> Vec<u8> {
        let mut command = Command::new("gpg");
        command.arg("--homedir").arg(self.0.path()).args(["--batch", "--quiet", "--pinentry-mode", "loopback", "--passphrase", ""]);
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    /// Creates a key, and exports the public one to a file.
    fn create(&self, name: &str, algorithm: &str, export: &[&str]) -> PathBuf {
        self.run(&["--quick-generate-key", name, algorithm], &[]);
        let file = self.0.path().join(name);
        std::fs::write(&file, self.run(&[export, &["--export", name]].concat(), &[])).unwrap();
        file
    }

    /// Adds a subkey for encryption, and exports the key to its file again.
    fn add_subkey(&self, name: &str, algorithm: &str) {
        let listing = String::from_utf8(self.run(&["--with-colons", "--list-keys", name], &[])).unwrap();
        let fingerprint = listing.lines().find_map(|line| line.strip_prefix("fpr")).unwrap().trim_matches(':');
        self.run(&["--quick-add-key", fingerprint, algorithm, "encr"], &[]);
        std::fs::write(self.0.path().join(name), self.run(&["--export", name], &[])).unwrap();
    }

    fn decrypt(&self, base64: &Value) -> String {
        let message = STANDARD.decode(base64.as_str().unwrap()).unwrap();
        String::from_utf8(self.run(&["--decrypt"], &message)).unwrap()
    }

    fn decrypt_all(&self, list: &Value) -> Vec<String> {
        list.as_array().unwrap().iter().map(|text| self.decrypt(text)).collect()
    }
}

fn run(node: &Node, token: &str, args: &[&str]) -> Value {
    let (code, output) = node.coffer(&[args, &["-format=json"]].concat(), &[("VAULT_TOKEN", token)]);
    assert_eq!(code, 0, "{args:?}: {output}");
    serde_json::from_str(&output[output.find('{').unwrap_or_default()..]).unwrap_or_else(|_| panic!("{args:?}: {output}"))
}

#[test]
fn gpg_decrypts_shares_and_root_tokens() {
    let gpg = Gpg::new();
    let ann = gpg.create("ann", "default", &["--armor"]);
    let bob = gpg.create("bob", "future-default", &[]);
    let signer = gpg.create("signer", "ed25519", &["--armor"]);
    let (ann, bob) = (ann.to_str().unwrap(), bob.to_str().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "pgp", "pgp-0", free_ports(), &[]);
    node.start();

    // A refused key changes nothing.
    let only_signs = format!("-root-token-pgp-key={}", signer.display());
    let (code, output) = node.coffer(&["operator", "init", "-n=1", "-t=1", &only_signs], &[]);
    assert!(code == 2 && output.contains("cannot encrypt: it is expired, revoked, or only for signatures"), "{output}");
    let (code, output) = node.coffer(&["operator", "init", "-pgp-keys=keybase:ann"], &[]);
    assert!(code != 0 && output.contains("keybase: is not supported"), "{output}");

    let keys = format!("-pgp-keys={ann},{bob}");
    let init = run(&node, "", &["operator", "init", "-n=2", "-t=2", &keys, &format!("-root-token-pgp-key={bob}")]);
    let shares = gpg.decrypt_all(&init["unseal_keys_b64"]);
    let root = gpg.decrypt(&init["root_token"]);
    assert_eq!(STANDARD.encode(hex::decode(init["unseal_keys_hex"][0].as_str().unwrap()).unwrap()), init["unseal_keys_b64"][0]);
    node.unseal(&shares);
    assert_eq!(node.get("auth/token/lookup-self", &root).unwrap().0, 200);

    // Encrypted keys have a backup by default.
    let started = run(&node, &root, &["operator", "rekey", "-init", "-n=2", "-t=2", &keys]);
    assert_eq!(started["pgp_fingerprints"].as_array().map(Vec::len), Some(2), "{started}");
    run(&node, &root, &["operator", "rekey", &shares[0]]);
    let done = run(&node, &root, &["operator", "rekey", &shares[1]]);
    let new = gpg.decrypt_all(&done["keys_base64"]);
    let backup = node.get("sys/rekey/backup", &root).unwrap().1["data"].clone();
    assert_eq!((&backup["nonce"], &done["backup"]), (&started["nonce"], &json!(true)), "{backup}");
    for (n, print) in done["pgp_fingerprints"].as_array().unwrap().iter().enumerate() {
        let print = print.as_str().unwrap();
        assert_eq!((&backup["keys"][print][0], &backup["keys_base64"][print][0]), (&done["keys"][n], &done["keys_base64"][n]));
    }
    let printed = run(&node, &root, &["operator", "rekey", "-backup-retrieve"]);
    assert_eq!(printed["data"], json!({"Keys": backup["keys"], "KeysB64": backup["keys_base64"], "Nonce": backup["nonce"]}));
    assert_eq!(node.coffer(&["operator", "rekey", "-backup-delete"], &[("VAULT_TOKEN", &root)]).0, 0);
    let (status, response) = node.get("sys/rekey/backup", &root).unwrap();
    assert!(status == 400 && response["errors"][0] == "no backed-up keys found", "{response}");

    // Generate another root token with the new shares.
    let started = run(&node, &root, &["operator", "generate-root", "-init", &format!("-pgp-key={ann}")]);
    assert_eq!((&started["otp"], &started["pgp_fingerprint"]), (&json!(""), &done["pgp_fingerprints"][0]));
    let nonce = format!("-nonce={}", started["nonce"].as_str().unwrap());
    run(&node, &root, &["operator", "generate-root", &nonce, &new[0]]);
    let done = run(&node, &root, &["operator", "generate-root", &nonce, &new[1]]);
    let token = gpg.decrypt(&done["encoded_root_token"]);
    assert!(token != root && node.get("auth/token/lookup-self", &token).unwrap().0 == 200);

    node.kill();
    node.start();
    node.unseal(&new);
    assert_eq!(node.health(), 200);
}

#[test]
fn init_refuses_keys_that_would_not_encrypt() {
    let gpg = Gpg::new();
    let old = gpg.create("old", "dsa1024", &[]);
    gpg.add_subkey("old", "elg1024");
    let carriage_returns = gpg.create("ann", "future-default", &["--armor"]);
    std::fs::write(&carriage_returns, std::fs::read_to_string(&carriage_returns).unwrap().replace('\n', "\r")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "pgp", "pgp-0", free_ports(), &[]);
    let seal = format!("seal \"static\" {{\ncurrent_key_id = \"a\"\ncurrent_key = \"{}\"\n}}", "ab".repeat(32));
    node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    node.start();

    let old_key = format!("-recovery-pgp-keys={}", old.display());
    let init = ["operator", "init", "-recovery-shares=1", "-recovery-threshold=1"];
    for (flag, part) in [
        (format!("-pgp-keys={}", old.display()), "-pgp-keys is not applicable to the seal of this server"),
        (format!("-root-token-pgp-key={}", carriage_returns.display()), "contains no key"),
        ("-recovery-pgp-keys=".to_owned(), "-recovery-pgp-keys names no file"),
        (format!("-recovery-pgp-keys={}", gpg.create("curve", "brainpoolP512r1", &[]).display()), "unsupported curve brainpoolP512r1"),
        (old_key.clone(), "Code: 400"),
        (old_key.clone(), "such as ElGamal or brainpoolP512r1: add a subkey"),
    ] {
        let (code, output) = node.coffer(&[&init[..], &[&flag]].concat(), &[]);
        assert!(code != 0 && output.contains(part), "{flag}: {output}");
        assert_eq!(node.get("sys/init", "").unwrap().1["initialized"], false, "{flag}");
    }

    // The supported subkey is used, although an unsupported one is newer.
    gpg.add_subkey("old", "brainpoolP256r1");
    gpg.add_subkey("old", "brainpoolP512r1");
    let created = run(&node, "", &[&init[..], &[&old_key]].concat());
    assert!(hex::decode(gpg.decrypt(&created["recovery_keys_b64"][0])).is_ok());
}
