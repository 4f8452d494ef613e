//! Web interface under `/ui/`: HTML that is rendered on the server, one style sheet, two small scripts. Every page works without scripts.
//!
//! The web interface is an ordinary API client. All data comes from requests to the API ([`Node::call`]), under the user's policies and
//! with audit records. So every node serves the same pages: a standby forwards the API requests.
//!
//! | module | contents |
//! | --- | --- |
//! | `browser`, `session` | HTTP requests and responses; the session cookie |
//! | `call`, `page_context` | API calls; the context of one page request |
//! | `advice`, `conflict` | previews of removals, and warnings; conditional writes |
//! | `policy_paths` | the objects that the user's policies name |
//! | `namespace` | the namespace that a page shows |
//! | `input`, `action_form` | form fields from field schemas; forms that send one API request |
//! | `screen`, `parts`, `record_table`, `frame` | type of a screen; its components; the page layout |
//! | `screens` | one file or folder for each screen |
//!
//! Not here: authorization (the API's), sockets and bodies (`http`).

mod action_form;
mod advice;
mod assets;
mod browser;
mod call;
mod conflict;
mod frame;
mod input;
mod namespace;
mod page_context;
mod parts;
mod policy_paths;
mod record_table;
mod screen;
mod screens;
mod session;
#[cfg(test)]
mod tests;

use async_trait::async_trait;

pub use browser::{Request, Response};
use screens::replication::{History, ReplicationStatus};
use serde_json::{Map, Value};

use coffer_sdk::task_page::TaskPage;
use coffer_sdk::{Entity, Fields, Operation, Route};
use coffer_types::Timestamp;

/// Path for snapshot uploads. The body is only read after authentication, as a stream.
pub const RESTORE: &str = "/ui/cluster/restore";

/// Engine kind or auth method, as far as the web interface needs it.
#[derive(Clone, Copy, Debug)]
pub struct EngineKindInfo {
    /// Name, as in `vault secrets enable NAME`.
    pub name: &'static str,
    /// Whether the kind is an auth method.
    pub is_auth: bool,
    /// Whether users can mount the kind.
    pub is_mountable: bool,
    /// Task page of the kind.
    pub page: Option<&'static TaskPage>,
}

/// Another node of this cluster.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Name of the node.
    pub name: String,
    /// URL of the node's API.
    pub api_addr: String,
}

/// Decision of ACL policies on one operation, with the rule behind it.
#[derive(Clone, Debug, Default)]
pub struct PolicyDecision {
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// Whether the operation is also allowed on endpoints that require `sudo`.
    pub is_sudo: bool,
    /// Whether the rule also limits request fields or response wrapping, which the decision ignores.
    pub is_conditional: bool,
    /// Path of the rule that decides. Empty if no rule matches.
    pub rule: String,
    /// Capabilities of the rule.
    pub capabilities: Vec<&'static str>,
    /// Policies that contain the rule.
    pub policies: Vec<String>,
}

/// Interface of the node that serves the web interface.
#[async_trait]
pub trait Node: Send + Sync {
    /// Handles an API request like that of any client.
    async fn call(&self, request: Request) -> Response;
    /// Encrypts data for a cookie. Returns `None` while sealed. Every node of the cluster can decrypt it.
    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>>;
    /// Decrypts data from [`Self::encrypt`]. Returns `None` if the data is invalid, or while sealed.
    fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>>;
    /// Returns all engine kinds and auth methods.
    fn kinds(&self) -> Vec<EngineKindInfo>;
    /// Returns the endpoints of an engine kind, or of `identity`, with their declared fields. `version` is the mount's option of that name.
    /// A secrets engine and an auth method may have the same name.
    fn lines(&self, kind: &str, is_auth: bool, version: &str) -> Vec<(&'static Route, Fields)>;
    /// Decides whether `policies`, given as names with texts, allow `operation` on `path` for `entity`. Reads no stored data.
    ///
    /// # Errors
    /// If a policy is invalid.
    fn explain(
        &self,
        policies: &[(String, String)],
        entity: Option<&Entity>,
        operation: Operation,
        path: &str,
    ) -> Result<PolicyDecision, String>;
    /// Returns the other known nodes of this cluster.
    fn peers(&self) -> Vec<Peer>;
    /// Reports whether this cluster is a secondary of either kind, also while it is sealed.
    fn is_secondary(&self) -> bool;
    /// Sends a request about the seal to another node. Returns `None` if the node does not respond.
    async fn ask_peer(&self, name: &str, request: Request) -> Option<Response>;
    /// Sends a request to the active node. Returns `None` if this node is active, or if there is no response.
    async fn ask_active(&self, request: Request) -> Option<Response>;
    /// Returns the current time.
    fn now(&self) -> Timestamp;
}

/// Response to a browser.
#[derive(Debug)]
pub enum UiResponse {
    /// Complete response.
    Page(Response),
    /// API request whose response is streamed to the browser, because it may be large.
    OfApi(Request),
}

/// State of the web interface on one node: the replication history.
#[derive(Debug, Default)]
pub struct Ui {
    history: History,
}

impl Ui {
    /// Adds the state of the replication links to the history. `links` are members of the replication status.
    pub fn remember(&self, now: Timestamp, links: Map<String, Value>) {
        self.history.note(now, &ReplicationStatus(links));
    }

    /// Handles one request to a path that begins with `/ui`.
    pub async fn handle(&self, node: &dyn Node, request: &Request) -> UiResponse {
        frame::handle(self, node, request).await
    }
}
