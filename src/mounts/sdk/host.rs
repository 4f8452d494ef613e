//! Files and environment of the server's machine. They belong to its operator, so engines reach them only through this module.

use std::io::{ErrorKind, Read as _};
use std::{env, fs};

use crate::Mount;
use crate::external::ExternalError;
use crate::external::aws::USE_FIPS;
use coffer_types::{Secret, parse_lenient_bool};

const FILE_BYTES_MAX: u64 = 1024 * 1024;
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The access of one namespace to the machine.
#[derive(Clone, Copy, Debug)]
pub struct Host {
    pub(crate) is_permitted: bool,
}

#[allow(clippy::missing_errors_doc, reason = "the same for all methods: the namespace has no permission, or the file is unreadable")]
impl Host {
    /// For the core, which knows the permission of a namespace.
    pub fn new(is_permitted: bool) -> Self {
        Self { is_permitted }
    }

    /// Permits the root namespace, and those that may use the server's identity.
    pub fn of(mount: &Mount) -> Self {
        let has_identity = mount.identity.0.as_ref().is_some_and(|provider| provider.server_identity().is_ok());
        Self { is_permitted: mount.namespace.is_root() || has_identity }
    }

    fn check(self) -> Result<(), ExternalError> {
        let refusal = "this namespace may not use the server's files and identities: see cloud_identity_namespaces";
        if self.is_permitted { Ok(()) } else { Err(ExternalError::new(refusal)) }
    }

    /// Reads a small text file.
    pub fn read(self, path: &str) -> Result<Secret<String>, ExternalError> {
        self.check()?;
        read(path).map(Secret::new)
    }

    /// Reports whether an environment variable has a value that the namespace may use.
    pub fn has_variable(self, name: &str) -> bool {
        self.is_permitted && env::var_os(name).is_some_and(|value| !value.is_empty())
    }

    /// Reports whether the operator demands AWS's endpoints with FIPS 140 validation, for all namespaces. An invalid value does.
    pub(crate) fn demands_fips() -> bool {
        env::var(USE_FIPS).is_ok_and(|value| !value.is_empty() && parse_lenient_bool(&value) != Some(false))
    }

    /// Returns the operator's URL for a service of AWS, such as `STS`, for all namespaces. Empty if there is none.
    pub fn aws_endpoint(service: &str) -> String {
        env::var(format!("AWS_ENDPOINT_URL_{service}")).unwrap_or_default()
    }

    /// Returns the operator's region of AWS, for all namespaces.
    pub fn aws_region() -> Option<String> {
        env::var("AWS_REGION").ok().filter(|region| !region.is_empty())
    }

    /// Reads the token of the pod's service account, which Kubernetes rotates.
    pub fn pod_token(self) -> Result<String, ExternalError> {
        Ok(self.read(&format!("{SERVICE_ACCOUNT}/token"))?.expose().trim().to_owned())
    }

    /// Reads the certificate authority of the Kubernetes API. Needs no permission, because every pod has it.
    pub fn pod_authority() -> Result<String, ExternalError> {
        read(&format!("{SERVICE_ACCOUNT}/ca.crt"))
    }
}

fn read(path: &str) -> Result<String, ExternalError> {
    let describe = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => ExternalError(format!("open {path}: no such file or directory")),
        _ => ExternalError(format!("open {path}: {error}")),
    };
    let metadata = fs::metadata(path).map_err(describe)?;
    // Opening a pipe would block.
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(ExternalError(format!("{path} must be a file of at most {FILE_BYTES_MAX} bytes")));
    }
    fs::File::open(path).and_then(|file| std::io::read_to_string(file.take(FILE_BYTES_MAX))).map_err(describe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_permitted_namespace_reads_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name).display().to_string();
        fs::write(path("token"), "a.b.c\n").unwrap();
        let (permitted, tenant) = (Host { is_permitted: true }, Host { is_permitted: false });
        assert_eq!(permitted.read(&path("token")).unwrap().expose(), "a.b.c\n");
        let missing = permitted.read(&path("ca.crt")).unwrap_err().0;
        assert!(missing.ends_with("/ca.crt: no such file or directory"), "{missing}");
        let refusal = tenant.read(&path("token")).unwrap_err().0;
        assert!(refusal.contains("cloud_identity_namespaces"), "{refusal}");
    }
}
