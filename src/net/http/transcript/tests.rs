//! Plays all transcripts on a core in memory, or records them.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

use super::*;
use crate::{Api, Options};
use coffer_core::NodeState;
use coffer_core::testing::TestCore;
use coffer_sdk::EngineKind;
use coffer_types::{Clock, SystemClock};

static KINDS: LazyLock<Vec<&'static EngineKind>> =
    LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL, &[&coffer_engines::example::KIND]].concat());

/// Variable that `make transcripts` sets to record responses instead of comparing them: the path of Vault's program to record its responses, or
/// `own` for those of this server that differ.
const WRITE: &str = "TRANSCRIPTS_WRITE";

/// First line of a transcript of an engine that Vault lacks.
const ONLY_COFFER: &str = "# Only Coffer has this engine.";

/// Beginning of a comment that exempts the next step from the comparison in a namespace.
const DIFFERS_IN_NAMESPACE: &str = "# Differs in a namespace";

/// Transcripts of the core, and those in the folders of engines and auth methods.
fn files() -> Vec<PathBuf> {
    let entries = |folder: &Path| -> Vec<PathBuf> { std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect() };
    let engines = ["../../mounts/engines", "../../mounts/auth"]
        .into_iter()
        .flat_map(|folder| entries(Path::new(folder)))
        .filter(|path| path.is_dir());
    let is_transcript = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "txt") && !path.ends_with("updates.txt");
    let mut files: Vec<PathBuf> =
        engines.chain([PathBuf::from("../../../tests/transcripts")]).flat_map(|folder| entries(&folder)).filter(is_transcript).collect();
    files.sort();
    files
}

/// Returns the last lines of an audit file, for steps with the method `AUDIT`.
fn audit_records(request: &RawRequest) -> Option<RawResponse> {
    let (file, count) = request.uri.strip_prefix("/v1/")?.split_once('?')?;
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(count.parse().ok()?)..];
    Some(RawResponse { status: 200, body: format!("[{}]", last.join(",")).into(), ..RawResponse::default() })
}

async fn serve(test: &TestCore, request: RawRequest) -> RawResponse {
    if request.method == "AUDIT" {
        return audit_records(&request).unwrap();
    }
    let api = Api::new(test.core.clone(), Options::default());
    std::sync::Arc::new(api.clone()).respond(request, crate::serve::RequestSource::Client { unauthenticated_metrics: false }, ()).await
}

/// Simulates that another node becomes active: all state that is in no row is lost.
async fn change_active_node(test: &TestCore) {
    let mut node_state = test.core.lifecycle().follow_node_state();
    for leads in [false, true] {
        test.node.raft.lead(leads);
        node_state.wait_for(|node_state| (*node_state == NodeState::Active) == leads).await.unwrap();
    }
}

/// Circumstances that must not change a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    Plain,
    ActiveNodeChanges,
    /// Only statuses are compared, because ids and paths contain the namespace.
    InNamespace,
}

/// Plays `file`, and returns the steps whose response differs from the recorded one.
async fn differences(file: &PathBuf, variant: Variant) -> Vec<String> {
    let test = TestCore::new(&KINDS).await;
    let folder = tempfile::tempdir().unwrap();
    let mut player = TranscriptPlayer::new(test.root.expose(), folder.path().to_str().unwrap());
    if variant == Variant::InNamespace {
        test.call(coffer_sdk::Operation::Update, "sys/namespaces/team", serde_json::json!({})).await.unwrap();
    }
    let (mut different, mut is_marked) = (Vec::new(), false);
    for part in read(&std::fs::read_to_string(file).unwrap()).unwrap() {
        let step = match part {
            Part::Step(step) => step,
            Part::Text(text) => {
                is_marked |= text.starts_with(DIFFERS_IN_NAMESPACE);
                continue;
            }
        };
        let is_for_namespaces = coffer_types::is_in_namespaces(&step.path);
        let is_exempt = variant == Variant::InNamespace && (std::mem::take(&mut is_marked) || !is_for_namespaces);
        let mut request = player.request(&step);
        match variant {
            Variant::ActiveNodeChanges => change_active_node(&test).await,
            Variant::InNamespace if is_for_namespaces => {
                request.headers.push(("x-vault-namespace".to_owned(), b"team".to_vec()));
            }
            _ => {}
        }
        let response = player.record(&step, &serve(&test, request).await, test.node.clock.now());
        let expected = step.ours.as_ref().or(step.theirs.as_ref());
        if !is_exempt
            && !expected
                .is_some_and(|expected| *expected == response || variant == Variant::InNamespace && expected.status == response.status)
        {
            different.push(format!("{step}\nreturned\n{response}"));
        }
    }
    different
}

async fn check(variant: Variant, files: impl Iterator<Item = PathBuf>) {
    let mut different = Vec::new();
    for file in files {
        different.extend(differences(&file, variant).await.into_iter().map(|text| format!("{}: {text}", file.display())));
    }
    assert!(different.is_empty(), "{} responses differ:\n\n{}", different.len(), different.join("\n\n"));
}

#[tokio::test]
async fn responses_are_those_of_another_server() {
    match std::env::var(WRITE) {
        Ok(server) => record(Some(server).filter(|server| server != "own")).await,
        Err(_) => check(Variant::Plain, files().into_iter()).await,
    }
}

#[tokio::test]
async fn responses_are_the_same_after_each_change_of_the_active_node() {
    // Operations with key shares are cancelled by a change of the active node.
    check(Variant::ActiveNodeChanges, files().into_iter().filter(|file| !file.ends_with("shares.txt"))).await;
}

#[tokio::test]
async fn statuses_are_the_same_in_a_namespace() {
    // These need root tokens, or tokens with chosen ids, throughout.
    let is_of_root = |file: &PathBuf| file.ends_with("audit.txt") || file.ends_with("tokens.txt");
    check(Variant::InNamespace, files().into_iter().filter(|file| !is_of_root(file))).await;
}

/// A running Vault, stopped on drop.
struct Peer {
    process: std::process::Child,
    folder: tempfile::TempDir,
    address: String,
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Peer {
    /// Starts `program` with the root token `root`.
    async fn start(program: &str) -> Self {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let address = format!("127.0.0.1:{port}");
        let folder = tempfile::tempdir().unwrap();
        let process = std::process::Command::new(program)
            .args(["server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token", &format!("-dev-listen-address={address}")])
            .env("CHECKPOINT_DISABLE", "1")
            .stdout(std::process::Stdio::null())
            .stderr(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let mut peer = Self { process, folder, address };
        // The mount `secret/` is the last part of the server's set-up.
        let (uri, headers) = ("/v1/secret/config", vec![("x-vault-token".to_owned(), b"root".to_vec())]);
        let probe = RawRequest { method: "GET".to_owned(), uri: uri.to_owned(), headers, ..RawRequest::default() };
        while peer.send(probe.clone()).await.is_none_or(|response| response.status != 200) {
            assert!(peer.process.try_wait().unwrap().is_none(), "{program} stopped");
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        peer
    }

    async fn send(&self, request: RawRequest) -> Option<RawResponse> {
        if request.method == "AUDIT" {
            return audit_records(&request);
        }
        let client = Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>();
        let mut builder = ::http::Request::builder().method(request.method.as_str()).uri(format!("http://{}{}", self.address, request.uri));
        for (name, value) in &request.headers {
            builder = builder.header(name, value.as_slice());
        }
        let response = client.request(builder.body(Full::new(request.body)).unwrap()).await.ok()?;
        let status = response.status().as_u16();
        Some(RawResponse { status, body: response.into_body().collect().await.ok()?.to_bytes(), ..RawResponse::default() })
    }
}

async fn record(program: Option<String>) {
    for file in files() {
        let is_only_ours = std::fs::read_to_string(&file).unwrap().starts_with(ONLY_COFFER);
        let peer = match &program {
            Some(_) if is_only_ours => continue,
            Some(program) => Some(Peer::start(program).await),
            None => None,
        };
        let test = TestCore::new(&KINDS).await;
        let own = tempfile::tempdir().unwrap();
        let folder = peer.as_ref().map_or(&own, |peer| &peer.folder).path().to_str().unwrap();
        let mut player = TranscriptPlayer::new(if peer.is_some() { "root" } else { test.root.expose() }, folder);
        let mut written = String::new();
        for part in read(&std::fs::read_to_string(&file).unwrap()).unwrap() {
            written += &match part {
                Part::Text(text) => text,
                Part::Step(mut step) => {
                    let request = player.request(&step);
                    match &peer {
                        Some(peer) => {
                            // Vault closes the connection if a handler panics.
                            let response = peer.send(request).await.unwrap_or(RawResponse { status: 500, ..RawResponse::default() });
                            step.theirs = Some(player.record(&step, &response, SystemClock.now()));
                        }
                        None => {
                            let response = player.record(&step, &serve(&test, request).await, test.node.clock.now());
                            step.ours = Some(response).filter(|response| step.theirs.as_ref() != Some(response));
                        }
                    }
                    step.to_string()
                }
            };
            written.push('\n');
        }
        std::fs::write(file, written).unwrap();
    }
}
