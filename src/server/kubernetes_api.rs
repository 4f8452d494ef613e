//! Client for the API of the Kubernetes cluster in which this node runs, with the credentials of the pod's service account.

use std::net::IpAddr;
use std::path::PathBuf;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::registration::RegistryClient;
use coffer_core::node::seal::join::AutoJoin;
use coffer_types::Secret;

/// Folder in a pod with the credentials of the service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Maximum number of pods that a discovery returns. Clusters have a few nodes.
const PODS_MAX: usize = 100;

/// Address and credentials of the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesApi {
    /// URL of the API server.
    pub server: String,
    /// Folder with `token` and `ca.crt`.
    pub account: PathBuf,
}

/// The parts of a `PodList` that discovery uses.
#[derive(Deserialize)]
struct PodList {
    items: Vec<Pod>,
}

#[derive(Deserialize)]
struct Pod {
    #[serde(default)]
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStatus {
    phase: String,
    #[serde(rename = "podIP")]
    pod_ip: String,
    #[serde(rename = "hostIP")]
    host_ip: String,
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

impl PodStatus {
    /// Reports whether the pod can serve requests. An unready pod is a sealed node, which can't lead.
    fn is_ready(&self) -> bool {
        self.phase == "Running" && self.conditions.iter().all(|condition| condition.kind != "Ready" || condition.status == "True")
    }
}

impl KubernetesApi {
    /// Returns the API that the environment of a pod names, or `None` outside of a pod.
    pub fn of_pod(env: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let (host, port) = (env("KUBERNETES_SERVICE_HOST")?, env("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Some(Self { server: format!("https://{host}:{port}"), account: ACCOUNT.into() })
    }

    /// Sends a request and returns the response. Reads the token for each call, because it is short-lived and renewed in its file.
    ///
    /// # Errors
    /// With a text for the operator, if the API server rejects the request or cannot be reached.
    pub async fn call(&self, method: &str, path: &str, content_type: &str, body: String) -> Result<String, String> {
        let file = self.account.join("token");
        let token = std::fs::read_to_string(&file).map(Secret::new).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let authorization = Secret::new(format!("Bearer {}", token.expose().trim()));
        let server = RegistryClient { url: self.server.clone(), ca_file: Some(self.account.join("ca.crt")), ..RegistryClient::default() };
        let headers = [("Authorization", authorization.expose().as_str()), ("Content-Type", content_type)];
        server.send(method, path, &headers, body).await
    }

    /// Returns the API addresses of all ready pods that `discovery` selects.
    ///
    /// # Errors
    /// With a text for the operator, also if no pod is ready.
    pub async fn discover(&self, discovery: &AutoJoin) -> Result<Vec<String>, String> {
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let path = format!(
            "/api/v1/namespaces/{}/pods?limit={PODS_MAX}&labelSelector={}&fieldSelector={}",
            discovery.namespace,
            encoded(&discovery.label_selector),
            encoded(&discovery.field_selector)
        );
        let list = self.call("GET", &path, "application/json", String::new()).await?;
        let list: PodList = serde_json::from_str(&list).map_err(|error| format!("{} returned no list of pods: {error}", self.server))?;
        let ready = list.items.iter().map(|pod| &pod.status).filter(|status| status.is_ready());
        let ips = ready.map(|status| if discovery.uses_host_network { &status.host_ip } else { &status.pod_ip });
        let addrs: Vec<String> = ips.filter(|ip| ip.parse::<IpAddr>().is_ok()).map(|ip| discovery.api_addr(ip)).collect();
        if addrs.is_empty() {
            return Err(format!("none of {} selected pods in namespace {} is ready", list.items.len(), discovery.namespace));
        }
        Ok(addrs)
    }
}

#[cfg(test)]
pub mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::path::Path;
    use std::sync::Arc;
    use std::thread::JoinHandle;

    use serde_json::json;

    use super::*;

    /// Starts an API server on loopback that accepts one request. Returns the head and body of the request.
    pub fn api_server(account: &Path, status: &'static str, response: String) -> (KubernetesApi, JoinHandle<(String, String)>) {
        let params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = params.self_signed(&key).unwrap();
        std::fs::write(account.join("ca.crt"), cert.pem()).unwrap();
        std::fs::write(account.join("token"), "of the pod\n").unwrap();
        let private = rustls_pki_types::PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_no_client_auth().with_single_cert(vec![cert.der().clone()], private).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("https://{}", listener.local_addr().unwrap());
        let serving = std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let mut stream = BufReader::new(rustls::StreamOwned::new(rustls::ServerConnection::new(config).unwrap(), stream));
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                // A client that doesn't trust the certificate sends no request.
                let Ok(1..) = stream.read_line(&mut head) else { return Default::default() };
            }
            let length = head.to_lowercase().split("content-length: ").nth(1).and_then(|rest| rest.lines().next()?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut body).unwrap();
            write!(stream.get_mut(), "HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{response}", response.len())
                .unwrap();
            (head, String::from_utf8(body).unwrap())
        });
        (KubernetesApi { server, account: account.to_owned() }, serving)
    }

    fn pod(ip: &str, phase: &str, ready: &str) -> serde_json::Value {
        json!({ "status": { "podIP": ip, "hostIP": "10.9.9.9", "phase": phase, "conditions": [{ "type": "Ready", "status": ready }] } })
    }

    #[tokio::test]
    async fn discovery_returns_the_ready_pods() {
        let account = tempfile::tempdir().unwrap();
        let discovery = AutoJoin::parse("provider=k8s namespace=ns label_selector=\"a=b,c\"", "http", 0).unwrap();
        let pods = [pod("10.0.0.1", "Running", "True"), pod("10.0.0.2", "Running", "False"), pod("", "Pending", "False"), json!({})];
        let (api, serving) = api_server(account.path(), "200 OK", json!({ "items": pods }).to_string());
        assert_eq!(api.discover(&discovery).await, Ok(vec!["http://10.0.0.1:8200".to_owned()]));
        let (head, _) = serving.join().unwrap();
        assert!(head.starts_with("GET /api/v1/namespaces/ns/pods?limit=100&labelSelector=a%3Db%2Cc&fieldSelector= HTTP/1.1\r\n"), "{head}");
        assert!(head.to_lowercase().contains("authorization: bearer of the pod\r\n"), "{head}");

        let (api, _serving) = api_server(account.path(), "200 OK", json!({ "items": [pod("10.0.0.2", "Running", "False")] }).to_string());
        assert_eq!(api.discover(&discovery).await.unwrap_err(), "none of 1 selected pods in namespace ns is ready");
    }

    #[test]
    fn the_environment_of_a_pod_names_the_api_server() {
        let env = |name: &str| Some(if name.ends_with("HOST") { "fd00::1" } else { "443" }.to_owned());
        assert_eq!(KubernetesApi::of_pod(&env).unwrap().server, "https://[fd00::1]:443");
        assert_eq!(KubernetesApi::of_pod(&|_| None), None);
    }
}
