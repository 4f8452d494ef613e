//! Verifies the signatures of managed keys with OpenSSL.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::move_out::Api;

pub fn shell(folder: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-c", script]).current_dir(folder).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Mounts an authority at `name`, with the managed key of that name.
pub fn check_authority(api: Api<'_>, folder: &Path, name: &str) {
    let put = |path: &str, body| api.put(&format!("{name}/{path}"), body)["data"].take();
    let save = |file: &str, data: &Value| fs::write(folder.join(file), data["certificate"].as_str().unwrap()).unwrap();
    api.put(&format!("sys/mounts/{name}"), json!({ "type": "pki", "config": { "allowed_managed_keys": [name] } }));
    save("ca.pem", &put("root/generate/kms", json!({ "common_name": "root", "managed_key_name": name })));
    put("roles/any", json!({ "allow_any_name": true, "key_type": "ec", "ttl": "1h" }));
    let leaf = put("issue/any", json!({ "common_name": "leaf" }));
    save("leaf.pem", &leaf);
    for (by_list, by_ocsp) in [("leaf.pem: OK", "leaf.pem: good"), ("certificate revoked", "leaf.pem: revoked")] {
        save("crl.pem", &api.get(&format!("{name}/cert/crl")));
        let ocsp = format!("openssl ocsp -CAfile ca.pem -issuer ca.pem -cert leaf.pem -url http://127.0.0.1:{}/v1/{name}/ocsp", api.port);
        let output =
            shell(folder, &format!("openssl verify -crl_check -CAfile ca.pem -CRLfile crl.pem leaf.pem; no_proxy=127.0.0.1 {ocsp}"));
        assert!([by_list, by_ocsp, "Response verify OK"].iter().all(|text| output.contains(text)), "{name}: {output}");
        put("revoke", json!({ "serial_number": leaf["serial_number"] }));
    }
}
