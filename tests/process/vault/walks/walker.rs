//! Runs one walk on new servers.

use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use regex::{Captures, Regex};
use serde_json::{Value, json};

use super::facts::Facts;
use super::grammar::{Grammar, Request, Step};
use super::intended::IntendedDifferences;
use super::services::Services;
use super::timeline::Timeline;
use super::tls_listener::TlsListener;
use crate::support::vault_server::Vault;
use coffer_testkit::cluster::{ApiResponse, Client, Cluster, Node};
use coffer_testkit::{free_ports, wait_for};

static VARIABLE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$\w+").unwrap());

pub struct Difference {
    /// Index of the step.
    pub step: usize,
    /// The rule, and the field that differs.
    pub kind: String,
    text: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[derive(Default)]
pub struct Walk {
    /// Excludes the intended differences.
    pub differences: Vec<Difference>,
    /// In the format of `tests/transcripts`.
    pub transcript: String,
    /// Number of requests that both servers have received, without the set-up.
    pub requests: usize,
    pub successes: usize,
    /// The requests that both servers have accepted, with the set-up.
    pub accepted: Vec<Request>,
}

impl Walk {
    fn record(&mut self, request: &Request) {
        writeln!(self.transcript, "{request}").unwrap();
        request.headers.iter().for_each(|(name, value)| writeln!(self.transcript, "with {name}: {value}").unwrap());
        request.certificate.iter().chain(&request.principal).for_each(|client| writeln!(self.transcript, "# as {client}").unwrap());
        request.bindings.iter().for_each(|(name, pointer)| writeln!(self.transcript, "let {name} = {pointer}").unwrap());
    }
}

/// A server, with the ids that it has generated.
#[derive(Clone)]
struct Session {
    client: Client,
    tls: TlsListener,
    root: String,
    variables: BTreeMap<String, String>,
    /// For each id, the variable and the step that had it first.
    names: BTreeMap<String, String>,
}

impl Session {
    fn new(port: u16, tls: TlsListener, root: &str, services: &Services) -> Self {
        Self {
            client: Client::new(&format!("127.0.0.1:{port}")),
            tls,
            root: root.to_owned(),
            variables: services.variables.clone(),
            names: BTreeMap::new(),
        }
    }

    fn has_variables_of(&self, request: &Request) -> bool {
        let text = format!("{request} {:?} {}", request.headers, request.certificate.as_deref().unwrap_or_default());
        VARIABLE.find_iter(&text).all(|name| self.variables.contains_key(name.as_str()))
    }

    fn substitute(&self, text: &str) -> String {
        VARIABLE.replace_all(text, |name: &Captures<'_>| self.variables[&name[0]].escape_default().to_string()).into_owned()
    }

    fn send(&self, request: &Request, services: &Services) -> ApiResponse {
        let token = match request.token.as_str() {
            "root" => self.root.clone(),
            "nobody" => String::new(),
            variable => self.substitute(variable),
        };
        let content_type = if request.method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let further: Vec<(&String, String)> = request.headers.iter().map(|(name, value)| (name, self.substitute(value))).collect();
        let mut headers = vec![("X-Vault-Token", token.as_str()), ("Content-Type", content_type)];
        headers.extend(further.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let ticket = request.principal.as_ref().map(|principal| services.negotiate(principal));
        headers.extend(ticket.as_deref().map(|ticket| ("Authorization", ticket)));
        let mut body: Value = serde_json::from_str(&self.substitute(&json!(request.body).to_string())).unwrap();
        for name in ["id_token", "jwt"] {
            if let Some(claims) = body.get_mut(name).filter(|claims| claims.is_object()) {
                *claims = services.sign(claims.take()).into();
            }
        }
        let path = self.substitute(&request.path);
        let response = match &request.certificate {
            Some(variable) => self.tls.post(&self.variables[variable], &path, &token, &body),
            None => self.client.call_with(&request.method, &path, &headers, request.method.starts_with('P').then_some(&body)),
        };
        response.unwrap_or_else(|| (500, json!({"errors": ["no response"]})))
    }

    fn bind(&mut self, request: &Request, response: &Value, step: usize) {
        for (name, pointer) in &request.bindings {
            if let Some(value) = select(response, pointer).filter(|value| !value.is_empty()) {
                self.variables.insert(name.clone(), value.to_owned());
                self.names.entry(value.to_owned()).or_insert_with(|| format!("{name}@{step}"));
            }
        }
    }

    /// Repeats a request until it succeeds: Vault prepares new mounts in the background, and a service may still be starting.
    fn set_up(&mut self, request: &Request, services: &Services) {
        let attempt = || Some(self.send(request, services)).filter(|(status, _)| *status < 300);
        let response = wait_for("the set-up", Duration::from_secs(180), attempt);
        let (_, response) = response.unwrap_or_else(|_| panic!("{request}: {:?}", self.send(request, services)));
        self.bind(request, &response, 0);
    }
}

/// Returns the text at a JSON pointer, or with `POINTER?NAME` a parameter of the URL there.
fn select<'r>(response: &'r Value, pointer: &str) -> Option<&'r str> {
    match pointer.split_once('?') {
        Some((pointer, name)) => select(response, pointer)?.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')),
        None => response.pointer(pointer)?.as_str(),
    }
}

fn error_of((status, response): &ApiResponse) -> String {
    format!("{status} {}", response["errors"][0].as_str().unwrap_or_default().replace(['\n', '\t'], " "))
}

/// Returns a node with the data of `vault`, or the output of the command that has failed.
fn move_in(vault: &Vault, folder: &Path, tls: &TlsListener) -> Result<Node, String> {
    let mut node = Node::new(folder, "moved", "moved", free_ports(), &[]);
    tls.add_to(&node);
    node.start();
    let migrate = |args: &[&str]| match node.coffer(&[&["operator", "migrate"], args].concat(), &[("VAULT_TOKEN", &vault.root)]) {
        (0, _) => Ok(()),
        (_, output) => Err(output),
    };
    let keys = folder.join("keys.txt");
    std::fs::write(&keys, &vault.key).unwrap();
    migrate(&[&format!("-keys-file={}", keys.display()), vault.storage.to_str().unwrap()])?;
    node.unseal(std::slice::from_ref(&vault.key));
    migrate(&["-go-live", "-source-stopped"])?;
    Ok(node)
}

pub struct Walker<'a> {
    pub grammar: &'a Grammar,
    pub intended: &'a IntendedDifferences,
    pub services: &'a Services,
}

impl Walker<'_> {
    /// Runs `steps` until the servers have different state.
    pub fn run(&self, steps: &[Step]) -> Walk {
        let folder = tempfile::tempdir().unwrap();
        let [vault_tls, coffer_tls] = [(); 2].map(|()| TlsListener::new(folder.path()));
        let vault = Vault::start_with(folder.path(), &vault_tls.config());
        let mut cluster = Cluster::start_with(folder.path(), "coffer", 1, |node| coffer_tls.add_to(node));
        let mut run = Run {
            walker: self,
            vault: Session::new(vault.api().port, vault_tls, &vault.root, self.services),
            coffer: Session::new(cluster.nodes[0].port, coffer_tls, &cluster.root, self.services),
            timeline: Timeline::default(),
            walk: Walk::default(),
        };
        for request in self.grammar.setup() {
            run.walk.record(&request);
            run.vault.set_up(&request, self.services);
            run.coffer.set_up(&request, self.services);
            run.walk.accepted.push(request);
        }
        let _ = steps.iter().enumerate().try_for_each(|(at, step)| match step {
            Step::Send(request) => run.send(request, at),
            Step::MoveIn => run.move_from(&vault, folder.path(), at).map_continue(|node| cluster.nodes[0] = node),
        });
        run.walk
    }
}

struct Run<'a> {
    walker: &'a Walker<'a>,
    vault: Session,
    coffer: Session,
    timeline: Timeline,
    walk: Walk,
}

impl Run<'_> {
    fn move_from(&mut self, vault: &Vault, folder: &Path, step: usize) -> ControlFlow<(), Node> {
        self.walk.transcript.push_str("# operator migrate\n");
        let tls = TlsListener::new(folder);
        match move_in(vault, folder, &tls) {
            Ok(node) => {
                // A move carries no batch tokens, and Vault has authorization codes only in memory.
                self.vault.variables.retain(|name, value| !value.starts_with("hvb.") && !name.starts_with("$oidc_code"));
                self.coffer = Session { client: Client::new(&node.address), tls, ..self.vault.clone() };
                ControlFlow::Continue(node)
            }
            Err(output) => {
                self.walk.differences.push(Difference { step, kind: "move".to_owned(), text: format!("operator migrate => {output}") });
                ControlFlow::Break(())
            }
        }
    }

    fn send(&mut self, request: &Request, step: usize) -> ControlFlow<()> {
        if !self.vault.has_variables_of(request) || !self.coffer.has_variables_of(request) {
            return ControlFlow::Continue(());
        }
        self.timeline.begin_request();
        let actual = self.coffer.send(request, self.walker.services);
        let refusal = format!("refused: {}", error_of(&actual));
        // Vault doesn't receive what Coffer refuses on purpose, so both keep the same state.
        if actual.0 >= 400 && self.walker.intended.find(request, &refusal).is_some_and(|intended| !intended.ends_walk) {
            return ControlFlow::Continue(());
        }
        let expected = self.vault.send(request, self.walker.services);
        self.vault.variables.retain(|name, _| !request.spent.contains(name));
        self.walk.requests += 1;
        self.walk.record(request);
        writeln!(self.walk.transcript, "{} {}", expected.0, expected.1).unwrap();
        let differences = match (expected.0, actual.0) {
            (..400, ..400) => self.compare(request, &expected.1, &actual.1, step),
            (..400, _) => vec![refusal],
            (_, ..400) => vec![format!("accepted: {}", error_of(&expected))],
            (..500, 500..) => vec![format!("failed: {}", error_of(&actual))],
            _ => Vec::new(),
        };
        if !differences.is_empty() {
            writeln!(self.walk.transcript, "! {} {}", actual.0, actual.1).unwrap();
        }
        let has_diverged = (expected.0 < 400) != (actual.0 < 400) && !matches!(request.method.as_str(), "GET" | "LIST");
        let intended = |difference: &String| self.walker.intended.find(request, difference);
        if differences.iter().filter_map(intended).any(|intended| intended.ends_walk) {
            return ControlFlow::Break(());
        }
        for difference in differences.iter().filter(|difference| intended(difference).is_none()) {
            let kind = format!("{} {}", request.rule, difference.split([',', '[', '"', '@']).next().unwrap());
            self.walk.differences.push(Difference { step, kind, text: format!("{request} => {difference}") });
            if has_diverged {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    fn compare(&mut self, request: &Request, expected: &Value, actual: &Value, step: usize) -> Vec<String> {
        self.walk.successes += 1;
        self.walk.accepted.push(request.clone());
        // A variable must name the same object on both servers.
        if expected.is_null() == actual.is_null() {
            self.vault.bind(request, expected, step);
            self.coffer.bind(request, actual, step);
        }
        let facts = |response, names| Facts::new(response, names, &self.walker.grammar.random, &self.timeline);
        Facts::compare(&facts(expected, &self.vault.names), &facts(actual, &self.coffer.names))
    }
}
