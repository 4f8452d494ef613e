//! Service registration in Consul. The test uses a minimal server with the behavior of Consul's HTTP API, and nodes work without it.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{activate, start_primary};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN: &str = "of-the-agent";

/// Registered service, and the time of its last health update.
type Services = BTreeMap<String, (Value, Instant)>;

/// Services by id.
#[derive(Clone, Default)]
struct Agent(Arc<Mutex<Services>>);

impl Agent {
    /// Serves on a free port and returns it.
    fn start(&self) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, agent) = (listener.local_addr().unwrap().port(), self.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let agent = agent.clone();
                // A killed node may leave an incomplete request.
                std::thread::spawn(move || agent.serve(stream));
            }
        });
        port
    }

    fn serve(&self, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).ok()? == 0 {
                return None;
            }
        }
        let header = |name: &str| {
            head.lines()
                .find_map(|line| line.split_once(": ").filter(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_owned()))
        };
        let mut body = vec![0; header("content-length")?.parse().ok()?];
        stream.read_exact(&mut body).ok()?;
        let path = head.split(' ').nth(1)?.replace("%3A", ":").replace("%2E", ".").replace("%2D", "-");
        let (code, text) = match header("x-consul-token").as_deref() {
            Some(TOKEN) => self.respond(&path, &serde_json::from_slice(&body).unwrap_or(Value::Null)),
            _ => (403, "Permission denied"),
        };
        write!(stream.get_mut(), "HTTP/1.1 {code} x\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{text}", text.len()).ok()
    }

    fn respond(&self, path: &str, body: &Value) -> (u16, &'static str) {
        let mut services = self.0.lock().unwrap();
        if path.starts_with("/v1/agent/service/register") {
            let Some(id) = body["ID"].as_str().filter(|_| body["Name"].is_string()) else { return (400, "Missing service name") };
            services.insert(id.to_owned(), (body.clone(), Instant::now()));
        } else if let Some(check) = path.strip_prefix("/v1/agent/check/update/") {
            let Some((service, at)) = services.values_mut().find(|(service, _)| service["Check"]["CheckID"] == check) else {
                return (404, "Unknown check ID");
            };
            service["Check"]["Status"] = body["Status"].clone();
            *at = Instant::now();
        } else if let Some(id) = path.strip_prefix("/v1/agent/service/deregister/") {
            if services.remove(id).is_none() {
                return (404, "Unknown service ID");
            }
        } else {
            return (404, "");
        }
        (200, "")
    }

    /// Returns the ports of healthy services with a tag, like the DNS name `TAG.vault.service.consul`.
    fn find(&self, tag: &str) -> Vec<u16> {
        let services = self.0.lock().unwrap();
        let is_heard = |service: &Value, at: &Instant| {
            let ttl: u64 = service["Check"]["TTL"].as_str().unwrap().trim_end_matches('s').parse().unwrap();
            at.elapsed() < Duration::from_secs(ttl)
        };
        let healthy = services.values().filter(|(service, at)| service["Check"]["Status"] == "passing" && is_heard(service, at));
        let tagged = healthy.filter(|(service, _)| service["Name"] == "vault" && service["Tags"].as_array().unwrap().contains(&json!(tag)));
        tagged.map(|(service, _)| u16::try_from(service["Port"].as_u64().unwrap()).unwrap()).collect()
    }
}

#[test]
fn consul_returns_the_active_node_and_no_sealed_nodes() {
    let (folder, agent) = (tempfile::tempdir().unwrap(), Agent::default());
    let port = agent.start();
    let stanza = format!(
        "service_registration \"consul\" {{ address = \"127.0.0.1:{port}\" token = \"{TOKEN}\" service_tags = \"eu\" check_timeout = \"2s\" }}\n\
         disable_mlock"
    );
    let mut cluster = Cluster::start_with(folder.path(), "found", 3, |node| node.configure("disable_mlock", &stanza));
    // On a busy machine, another node may become active at any time.
    let are_all_registered = |cluster: &Cluster| {
        agent.find("active") == [cluster.nodes[cluster.active_index()].port]
            && agent.find("standby").len() == 2
            && agent.find("eu").len() == 3
    };
    wait_until("all nodes are registered", TIMEOUT, || are_all_registered(&cluster));
    assert_eq!(cluster.nodes[cluster.active_index()].metric("coffer_service_registration_up_to_date"), Some(1.0));

    // A stopped node is deregistered, and a sealed node is not returned.
    let standby = (cluster.active_index() + 1) % 3;
    let port = cluster.nodes[standby].port;
    let status = || agent.0.lock().unwrap().values().find(|(of, _)| of["Port"] == port).map(|(of, _)| of["Check"]["Status"].clone());
    cluster.nodes[standby].terminate();
    assert_eq!(status(), None);
    cluster.nodes[standby].start();
    wait_until("the sealed node is registered", TIMEOUT, || status() == Some(json!("critical")));
    let ports = [agent.find("active"), agent.find("standby")];
    assert!(ports.iter().all(|ports| ports.len() == 1 && ports[0] != port), "{ports:?}, and {port} is sealed");

    // The agent may lose all registrations.
    agent.0.lock().unwrap().clear();
    cluster.nodes[standby].unseal(&cluster.keys);
    wait_until("all nodes are registered again", TIMEOUT, || are_all_registered(&cluster));
    let active = cluster.active_index();
    let at = cluster.nodes[active].port;
    cluster.nodes[active].terminate();
    wait_until("another node is registered as active", TIMEOUT, || matches!(agent.find("active")[..], [next] if next != at));
}

/// The node stays active, and no probe reaches it.
#[test]
fn a_secondary_that_becomes_stale_is_reported_long_before_the_next_refresh() {
    let (folder, agent) = (tempfile::tempdir().unwrap(), Agent::default());
    let address = format!("127.0.0.1:{}", agent.start());
    let stanza =
        format!("service_registration \"consul\" {{ address = {address:?} token = {TOKEN:?} check_timeout = \"1h\" }}\ndisable_mlock");
    let secondary = Cluster::start_with(folder.path(), "second", 1, |node| node.configure("disable_mlock", &stanza));
    let mut primary = start_primary(folder.path());
    primary.active().put_ok("sys/replication/config", &primary.root, &json!({"max_staleness": "10s"}));
    activate(primary.active(), &primary.root, &secondary, "second");
    wait_until("the secondary is registered", TIMEOUT, || agent.find("active").len() == 1);
    primary.nodes[0].kill();
    wait_until("the stale secondary is not returned", TIMEOUT, || agent.find("active").is_empty());
}
