//! A certificate authority and its requests, for the metrics that issue certificates.

use serde_json::json;

use crate::load::plan::Work;
use coffer_testkit::cluster::Client;

/// Mounts `pki` with a root certificate.
pub(super) fn create_authority(api: &Client, root: &str) -> anyhow::Result<()> {
    api.must("POST", "sys/mounts/pki", root, &json!({"type": "pki", "config": {"max_lease_ttl": "87600h"}}))?;
    let authority = json!({"common_name": "Scoreboard Root", "key_type": "ec", "key_bits": 256, "ttl": "80000h"});
    api.must("POST", "pki/root/generate/internal", root, &authority)?;
    Ok(())
}

/// Returns the request for a certificate with a new key.
pub(super) fn issue(role: &str) -> Work {
    Work::call("POST", &format!("pki/issue/{role}"), json!({"common_name": "www.example.com"}))
}
