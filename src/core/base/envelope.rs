//! Response envelope: field order, nulls, and the keys of `data` that old clients read at the top level.

use serde::ser::{Serialize, SerializeMap, Serializer};

use super::{AuthInfo, Response, WrapInfo};

/// Fields of every envelope. The same names in `data` are not repeated at the top level.
const FIELDS: [&str; 9] = ["request_id", "lease_id", "renewable", "lease_duration", "data", "wrap_info", "warnings", "auth", "mount_type"];

/// Fits most responses.
const CAPACITY: usize = 1024;

/// The JSON envelope of a response.
pub struct Envelope<'a> {
    response: &'a Response,
    path: &'a str,
}

impl Response {
    /// Returns the envelope for clients and wrapping tokens; `path` is the complete path of the request.
    pub fn envelope<'a>(&'a self, path: &'a str) -> Envelope<'a> {
        Envelope { response: self, path }
    }
}

impl Envelope<'_> {
    /// Serializes the envelope, with the exact numbers of the response.
    ///
    /// # Errors
    /// If the envelope has no JSON form.
    pub fn to_json(&self) -> serde_json::Result<String> {
        match &self.response.exact_numbers {
            Some(exact) => exact.clone().inside("data").render(self),
            None => {
                let mut json = Vec::with_capacity(CAPACITY);
                serde_json::to_writer(&mut json, self)?;
                String::from_utf8(json).map_err(serde::ser::Error::custom)
            }
        }
    }

    /// Returns the path without the namespaces in front of `sys/`. No namespace is called `sys`.
    fn path_in_namespace(&self) -> &str {
        let is_prefixed = self.response.mount_type == "ns_system" && !self.path.starts_with("sys/");
        is_prefixed.then(|| self.path.find("/sys/")).flatten().map_or(self.path, |slash| &self.path[slash + 1..])
    }
}

impl Serialize for Envelope<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let response = self.response;
        let is_wrapped = response.wrap_info.is_some();
        let data = response.data.as_ref().filter(|_| !is_wrapped);
        let mut out = serializer.serialize_map(None)?;
        out.serialize_entry("request_id", if is_wrapped { "" } else { &response.request_id })?;
        out.serialize_entry("lease_id", &response.lease_id)?;
        out.serialize_entry("renewable", &response.renewable)?;
        out.serialize_entry("lease_duration", &response.lease_duration)?;
        out.serialize_entry("data", &data)?;
        out.serialize_entry("wrap_info", &response.wrap_info.as_ref().map(WrapFields))?;
        out.serialize_entry("warnings", &Some(&response.warnings).filter(|warnings| !warnings.is_empty()))?;
        out.serialize_entry("auth", &response.auth.as_ref().filter(|_| !is_wrapped).map(AuthFields))?;
        out.serialize_entry("mount_type", &response.mount_type)?;
        if let Some(data) = data.filter(|_| is_mirrored(self.path_in_namespace())) {
            for (key, value) in data.iter().filter(|(key, _)| !FIELDS.contains(&key.as_str())) {
                out.serialize_entry(key, value)?;
            }
        }
        out.end()
    }
}

struct WrapFields<'a>(&'a WrapInfo);

impl Serialize for WrapFields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let wrap = self.0;
        let mut out = serializer.serialize_map(None)?;
        out.serialize_entry("token", wrap.token.expose())?;
        out.serialize_entry("accessor", &wrap.accessor)?;
        out.serialize_entry("ttl", &wrap.ttl)?;
        out.serialize_entry("creation_time", &wrap.creation_time)?;
        out.serialize_entry("creation_path", &wrap.creation_path)?;
        if !wrap.wrapped_accessor.is_empty() {
            out.serialize_entry("wrapped_accessor", &wrap.wrapped_accessor)?;
        }
        out.end()
    }
}

struct AuthFields<'a>(&'a AuthInfo);

impl Serialize for AuthFields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = serializer.serialize_map(None)?;
        out.serialize_entry("client_token", self.0.client_token.expose())?;
        for (name, value) in &self.0.fields {
            out.serialize_entry(name, value)?;
        }
        out.end()
    }
}

/// Reports whether every key of `data` is repeated at the top level.
fn is_mirrored(path: &str) -> bool {
    let Some(path) = path.strip_prefix("sys/") else { return false };
    let path = path.strip_suffix('/').unwrap_or(path);
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    match first {
        "audit" | "audit-hash" | "auth" | "mounts" | "policy" => true,
        "capabilities" | "capabilities-self" | "capabilities-accessor" | "ha-status" | "key-status" | "remount" | "rotate" => {
            rest.is_empty()
        }
        "config" => rest == "cors" || rest.starts_with("auditing/request-headers"),
        "rekey" => matches!(rest, "backup" | "recovery-key-backup"),
        "wrapping" => rest == "wrap",
        _ => false,
    }
}
