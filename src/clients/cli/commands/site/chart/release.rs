//! The objects in which a release keeps its state. The chart creates them, so that no pod needs the right to create a Secret.

use std::collections::BTreeMap;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::setup::server::pinned_client;
use crate::commands::site::create::programs::output_of;
use crate::commands::site::items;
use crate::commands::site::names::SiteNames;
use crate::config::Connection;
use crate::failure::Failure;
use crate::input::read_file;
use coffer_authority::{Authority, NodeAddress, check_site_id};
use coffer_types::{Clock as _, Secret, SystemClock};

/// Folder in a pod with the credentials of its service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// In all objects: the certificate of the set's root.
pub const CA_CERT: &str = "ca.crt";
/// In [`Object::Keys`]: the key of that root.
pub const CA_KEY: &str = "ca.key";
/// In [`Object::Keys`]: the invitation. In [`Object::Authority`]: its id.
pub const INVITATION: &str = "invitation";
/// In [`Object::Keys`]: exists while a restore is incomplete. Contains the digest of the snapshot that was sent last.
pub const RESTORING: &str = "restoring";
/// In [`Object::Authority`]: the administrator's password until the site is set up.
pub const SETUP_PASSWORD: &str = "setup-password";
/// In [`Object::Site`]: [`DONE`], or the reason for waiting.
pub const STATUS: &str = "status";
const DONE: &str = "done";
const SETTINGS: &str = "settings.json";
const AUTHORITY_CERT: &str = "authority.crt";
const AUTHORITY_KEY: &str = "authority.key";

/// An object of a release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Object {
    /// ConfigMap with the [`Settings`] and the progress.
    Site,
    /// Secret with the authority from which pods issue their first certificates.
    Authority,
    /// Secret with what passes between the operator and the release: an invitation, or the keys of a new set. Nodes can't read it.
    Keys,
}

/// The values of the chart.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    pub site: String,
    /// Host at which operators and other sites reach the service.
    host: String,
    /// Further hosts of the certificates.
    names: Vec<String>,
    /// Name of the service in its Kubernetes cluster. Every certificate that the release has ever had is valid for it.
    service: String,
    pub first_pod: String,
    replicas: usize,
    pub joins: bool,
    pub admin: String,
    pub key_shares: u8,
    pub key_threshold: u8,
    pub applies_defaults: bool,
    pub volume_bytes: u64,
}

impl Settings {
    pub fn address(&self) -> Result<NodeAddress, Failure> {
        NodeAddress::parse(&self.host).map_err(Failure::local)
    }

    pub fn names(&self) -> Result<SiteNames, Failure> {
        SiteNames::parse(&self.site, &self.names.join(","), "the value names")
    }

    /// Reports whether the site has no host outside of its Kubernetes cluster.
    pub fn is_internal(&self) -> bool {
        self.host == self.service
    }

    /// Reports whether a certificate for `host` and `names` has all hosts of the site.
    pub fn is_covered_by(&self, host: &str, names: &[String]) -> bool {
        host == self.host && self.names.iter().all(|name| names.contains(name))
    }

    /// Checks that the certificates of `authority` have all hosts of the site.
    pub fn check_authority(&self, authority: &Authority) -> Result<(), Failure> {
        if authority.check_host(&self.host, SystemClock.now()).is_ok() && self.is_covered_by(&self.host, authority.names()) {
            return Ok(());
        }
        Err(Failure::local(format!("the site's authority is not valid for {} with -names={}", self.host, self.names.join(","))))
    }

    /// Returns a new authority for the site.
    pub fn generate_authority(&self, root: &Authority) -> Result<Authority, Failure> {
        Ok(self.names()?.issuer(root).generate_intermediate(&self.site, &[self.address()?], SystemClock.now())?)
    }

    /// Returns a client for the site's nodes at `url`.
    pub fn client(&self, url: &str, ca_pem: &str) -> Result<Client, Failure> {
        Client::at(Connection { server_name: Some(self.service.clone()), ..Connection::pinned(url, Some(ca_pem)) })
    }

    /// Checks that all pods have joined the cluster of `client`.
    pub fn check_voters(&self, client: &Client) -> Result<(), Failure> {
        let configuration =
            client.data(ApiCall::get("sys/storage/raft/configuration")).map_err(|error| error.during("Error listing the nodes"))?;
        let voters = items(&configuration["config"]["servers"]).iter().filter(|node| node["voter"] == true).count();
        if voters < self.replicas { Err(Failure::remote(format!("{voters} of {} pods have joined", self.replicas))) } else { Ok(()) }
    }

    /// Returns a client with a token of the administrator.
    pub fn log_in(&self, client: &Client, password: &str) -> Result<Client, Failure> {
        let login = ApiCall::put(format!("auth/userpass/login/{}", self.admin), json!({ "password": password }));
        let envelope = client.envelope(&login).map_err(|error| error.during("Error logging in"))?.unwrap_or_default();
        let token = envelope.get("auth").and_then(|auth| auth["client_token"].as_str());
        Ok(client.clone().with_token(token.map(|token| Secret::new(token.to_owned()))))
    }
}

/// The data of an object, at one version.
pub struct Entries {
    object: Object,
    version: Value,
    values: BTreeMap<String, Secret<String>>,
}

impl Entries {
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.expose().as_str())
    }

    pub fn require(&self, key: &str) -> Result<&str, Failure> {
        self.get(key).ok_or_else(|| Failure::local(format!("the release has no {key} yet")))
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    pub fn is_done(&self) -> bool {
        self.get(STATUS) == Some(DONE)
    }

    pub fn settings(&self) -> Result<Settings, Failure> {
        serde_json::from_str(self.require(SETTINGS)?)
            .map_err(|error| Failure::local(format!("{SETTINGS} is of another version of the chart: {error}")))
    }

    /// Returns the site's authority, in [`Object::Authority`].
    pub fn authority(&self) -> Result<Option<Authority>, Failure> {
        self.pair(AUTHORITY_CERT, AUTHORITY_KEY)
    }

    /// Returns the set's root, in [`Object::Keys`].
    pub fn root(&self) -> Result<Option<Authority>, Failure> {
        self.pair(CA_CERT, CA_KEY)
    }

    fn pair(&self, certificate: &str, key: &str) -> Result<Option<Authority>, Failure> {
        let pair = self.get(certificate).zip(self.values.get(key));
        Ok(pair.map(|(certificate, key)| Authority::from_pem(certificate.to_owned(), key.clone())).transpose()?)
    }
}

/// A release of the chart.
pub struct Release {
    name: String,
    access: Access,
}

enum Access {
    /// The API of Kubernetes, with the service account of this pod.
    Pod { client: Box<Client>, namespace: String },
    /// `kubectl` with these flags, which supports every kind of login.
    Kubectl(Vec<String>),
}

impl Release {
    /// Returns the release `name` in the namespace of this pod.
    pub fn of_pod(name: &str) -> Result<Self, Failure> {
        let variable = |part: &str| std::env::var(format!("KUBERNETES_SERVICE_{part}")).ok();
        let outside = || Failure::local("This command runs only in the pods of the Helm chart: see docs/tasks/kubernetes.md");
        let (host, port) = variable("HOST").zip(variable("PORT")).ok_or_else(outside)?;
        let url = if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") };
        let client = Box::new(pinned_client(&url, Some(&account_file("ca.crt")?))?);
        Self::new(name, Access::Pod { client, namespace: account_file("namespace")? })
    }

    /// Parses `[[CONTEXT/]NAMESPACE/]RELEASE`. A context may have slashes.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let mut parts = text.rsplitn(3, '/');
        let name = parts.next().unwrap_or_default();
        let flags = ["namespace", "context"].into_iter().zip(parts).filter(|(_, value)| !value.is_empty());
        Self::new(name, Access::Kubectl(flags.map(|(flag, value)| format!("--{flag}={value}")).collect()))
    }

    fn new(name: &str, access: Access) -> Result<Self, Failure> {
        check_site_id(name).map_err(|_| Failure::local(format!("{name:?} is no name of a release")))?;
        Ok(Self { name: name.to_owned(), access })
    }

    /// Returns the command that attaches this release, for messages in its pods.
    pub fn attach_command(&self) -> String {
        let namespace = if let Access::Pod { namespace, .. } = &self.access { namespace } else { "NAMESPACE" };
        format!("`coffer site attach {namespace}/{}`", self.name)
    }

    pub fn read(&self, object: Object) -> Result<Entries, Failure> {
        self.call(object, None)
    }

    /// Sets entries, and removes those without a value. Fails if the object has changed since `base` was read.
    pub fn update(&self, base: &Entries, changes: &[(&str, Option<&str>)]) -> Result<Entries, Failure> {
        let encode = |text: &str| if base.object == Object::Site { text.to_owned() } else { STANDARD.encode(text) };
        let data = Map::from_iter(changes.iter().map(|(key, value)| ((*key).to_owned(), json!(value.map(encode)))));
        let patch = Secret::new(json!({ "metadata": { "resourceVersion": base.version }, "data": data }).to_string());
        self.call(base.object, Some(patch.expose()))
    }

    /// Stores the site's authority in `base`, with the certificate of its root, and the id of the invitation that it came with.
    pub fn store_authority(
        &self,
        base: &Entries,
        authority: &Authority,
        ca_pem: &str,
        invitation: Option<&str>,
    ) -> Result<Entries, Failure> {
        let (certificate, key) = (Some(authority.certificate()), Some(authority.key().expose().as_str()));
        self.update(base, &[(AUTHORITY_CERT, certificate), (AUTHORITY_KEY, key), (CA_CERT, Some(ca_pem)), (INVITATION, invitation)])
    }

    /// Records that the site is set up. Without the password, the pods can't initialize another cluster, even if all volumes are empty.
    pub fn finish(&self) -> Result<(), Failure> {
        self.publish_unready_pods(false)?;
        let authority = self.update(&self.read(Object::Authority)?, &[(SETUP_PASSWORD, None)])?;
        self.update(&self.read(Object::Keys)?, &[(INVITATION, None)])?;
        self.update(&self.read(Object::Site)?, &[(STATUS, Some(DONE)), (CA_CERT, authority.get(CA_CERT))]).map(drop)
    }

    /// Waits until all pods are ready, and have the present settings. Returns at once in a pod.
    pub fn await_pods(&self, timeout: std::time::Duration) -> Result<(), Failure> {
        let Access::Kubectl(flags) = &self.access else { return Ok(()) };
        let settings = self.read(Object::Site)?.settings()?;
        let (ready, timeout) = (format!("--for=jsonpath={{.status.readyReplicas}}={}", settings.replicas), timeout.as_secs());
        for condition in [ready.replace("readyReplicas", "updatedReplicas"), ready] {
            kubectl(flags, &["wait", &format!("statefulset/{}", self.name), &condition, &format!("--timeout={timeout}s")], "")?;
        }
        Ok(())
    }

    /// Lets the service lead to pods that are not ready, or ends that.
    pub fn publish_unready_pods(&self, is_published: bool) -> Result<(), Failure> {
        let patch = json!({ "spec": { "publishNotReadyAddresses": is_published } });
        self.request("services", &self.name, Some(&patch.to_string())).map(drop)
    }

    fn call(&self, object: Object, patch: Option<&str>) -> Result<Entries, Failure> {
        let (kind, name) = match object {
            Object::Site => ("configmaps", format!("{}-site", self.name)),
            Object::Authority => ("secrets", format!("{}-authority", self.name)),
            Object::Keys => ("secrets", format!("{}-keys", self.name)),
        };
        let response = self.request(kind, &name, patch)?;
        parse_entries(object, response.expose()).ok_or_else(|| Failure::remote(format!("{kind}/{name} has an entry that is no text")))
    }

    /// Returns an object in JSON, after applying a merge patch.
    fn request(&self, kind: &str, name: &str, patch: Option<&str>) -> Result<Secret<String>, Failure> {
        match (&self.access, patch) {
            (Access::Pod { client, namespace }, _) => call_api(client, &format!("/api/v1/namespaces/{namespace}/{kind}/{name}"), patch),
            (Access::Kubectl(flags), None) => kubectl(flags, &["get", kind, name, "--output=json"], ""),
            (Access::Kubectl(flags), Some(patch)) => {
                kubectl(flags, &["patch", kind, name, "--type=merge", "--patch-file=/dev/stdin", "--output=json"], patch)
            }
        }
    }
}

fn account_file(name: &str) -> Result<String, Failure> {
    read_file(&format!("{ACCOUNT}/{name}")).map(|text| text.trim().to_owned()).map_err(Failure::local)
}

/// Reads the token for each call, because Kubernetes renews it in its file.
fn call_api(client: &Client, path: &str, patch: Option<&str>) -> Result<Secret<String>, Failure> {
    let headers =
        [("Authorization", format!("Bearer {}", account_file("token")?)), ("Content-Type", "application/merge-patch+json".to_owned())];
    let (method, headers) = (if patch.is_some() { "PATCH" } else { "GET" }, headers.map(|(name, value)| (name.to_owned(), value)));
    let response = client.pass(method, path, headers.into(), patch.unwrap_or_default().as_bytes());
    match response.map_err(|error| error.during("Error calling Kubernetes"))? {
        response if response.status == 200 => Ok(Secret::new(String::from_utf8_lossy(&response.body).into_owned())),
        // The body of an error may quote the request.
        response => Err(Failure::remote(format!("Kubernetes responds to {method} {path} with status {}", response.status))),
    }
}

fn kubectl(flags: &[String], args: &[&str], input: &str) -> Result<Secret<String>, Failure> {
    let mut command = Command::new("kubectl");
    command.args(flags).args(args);
    output_of(command, Some(input)).map_err(|reason| Failure::remote(format!("`kubectl {}` has failed ({reason})", args[..3].join(" "))))
}

fn parse_entries(object: Object, json: &str) -> Option<Entries> {
    #[derive(Deserialize)]
    struct Stored {
        metadata: Value,
        #[serde(default)]
        data: BTreeMap<String, String>,
    }
    let Stored { mut metadata, data } = serde_json::from_str(json).ok()?;
    let decode = |text: String| if object == Object::Site { Some(text) } else { String::from_utf8(STANDARD.decode(text).ok()?).ok() };
    let values = data.into_iter().map(|(key, text)| Some((key, Secret::new(decode(text)?)))).collect::<Option<_>>()?;
    Some(Entries { object, version: metadata["resourceVersion"].take(), values })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_may_have_slashes() {
        let flags = |text| match Release::parse(text).map(|release| release.access) {
            Ok(Access::Kubectl(flags)) => Some(flags.join(" ")),
            _ => None,
        };
        assert_eq!(flags("eu").unwrap(), "");
        assert_eq!(flags("arn:aws:eks:cluster/one/coffer/eu").unwrap(), "--namespace=coffer --context=arn:aws:eks:cluster/one");
        assert_eq!(flags("one//eu").unwrap(), "--context=one");
        assert_eq!((flags("coffer/"), flags("--all")), (None, None));
    }
}
