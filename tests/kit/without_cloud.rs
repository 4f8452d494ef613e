//! Keeps the programs that tests start away from the cloud identity of the machine.

use std::process::Command;

/// Addresses of the services that issue credentials. Nothing can listen on port 0.
const ADDRESSES: [(&str, &str); 6] = [
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:0"),
    ("AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:0"),
    ("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:0"),
    ("AZURE_AUTHORITY_HOST", "http://127.0.0.1:0"),
    ("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://127.0.0.1:0"),
    ("GCE_METADATA_HOST", "127.0.0.1:0"),
];
/// Prefixes of the variables with credentials or further addresses.
const PREFIXES: [&str; 4] = ["AWS_", "AZURE_", "GOOGLE_", "IDENTITY_"];

pub trait WithoutCloud {
    /// Removes inherited credentials, and replaces the default addresses. Call it after `env_clear`, and before setting a test's variables.
    fn without_cloud(&mut self) -> &mut Self;
}

impl WithoutCloud for Command {
    fn without_cloud(&mut self) -> &mut Self {
        for (name, _) in std::env::vars_os() {
            if PREFIXES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                self.env_remove(name);
            }
        }
        self.envs(ADDRESSES)
    }
}
