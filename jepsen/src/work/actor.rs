//! A client process: one connection to one node, with one operation at a time. Each operation is recorded before it is sent.
//!
//! After an `info`, the actor continues as a new process, on a new connection.

use std::time::Duration;

use crate::client::http::{Connection, Failure, Reply, Request};
use crate::client::outcome::Outcome;
use crate::core::{Kind, Op, Process, Rng, Value};
use crate::world::node::Node;
use crate::world::proxy;

use super::Workload;
use super::context::WorkloadContext;

/// A client, on a thread in the clients' network.
pub struct Actor<'s> {
    /// Context of the run.
    pub ctx: &'s WorkloadContext,
    /// Number of the process within its workload.
    pub slot: usize,
    /// Number of steps so far.
    pub steps: u64,
    /// Random generator of this actor.
    pub rng: Rng,
    workload: &'static str,
    has_proxy: bool,
    process: u64,
    node: &'s Node,
    connection: Connection,
    counts: (u64, u64),
}

impl<'s> Actor<'s> {
    /// Creates an actor that sends requests to `node`, with a token that has all permissions in its cluster.
    pub fn new(ctx: &'s WorkloadContext, workload: &dyn Workload, slot: usize, node: &'s Node, rng: Rng) -> Self {
        let has_proxy = ctx.has_proxies() && !workload.observes_sites();
        let (process, connection) = (ctx.process(), connect(ctx, node, has_proxy));
        Self { ctx, slot, steps: 0, rng, workload: workload.name(), has_proxy, process, node, connection, counts: (0, 0) }
    }

    /// The node that receives the requests.
    pub fn node(&self) -> &'s Node {
        self.node
    }

    /// A token with all permissions in the node's cluster. It changes when the cluster is activated again.
    pub fn token(&self) -> String {
        self.ctx.world.cluster(&self.node.cluster).map(|cluster| cluster.token()).unwrap_or_default()
    }

    /// Returns the numbers of successful and of other operations since the last call.
    pub fn take_counts(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.counts)
    }

    /// Sends requests to another node from now on.
    pub fn move_to(&mut self, node: &'s Node) {
        if node.name != self.node.name {
            self.node = node;
            self.connection = connect(self.ctx, node, self.has_proxy);
        }
    }

    /// Records the start of an operation.
    ///
    /// # Panics
    /// If the history cannot be written, because a run without a history is useless.
    pub fn begin(&self, f: &str, value: impl Into<Value>) -> Op {
        self.begin_with(f, value, [])
    }

    /// Like [`Self::begin`], with additional fields.
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn begin_with<const N: usize>(&self, f: &str, value: impl Into<Value>, more: [(&'static str, Value); N]) -> Op {
        let op = Op::invoke(self.process, f, value).on(&self.node.name).of(&self.node.cluster).with("workload", self.workload);
        self.record(more.into_iter().fold(op, |op, (name, value)| op.with(name, value)))
    }

    /// Records an observation of the harness.
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn note(&self, f: &str, value: impl Into<Value>) {
        self.record(self.fact(f, value));
    }

    /// Creates a line with an observation, for [`Self::tell`].
    pub fn fact(&self, f: &str, value: impl Into<Value>) -> Op {
        let op = Op::new(Kind::Info, Process::Nemesis, f, value);
        op.on(&self.node.name).of(&self.node.cluster).with("workload", self.workload)
    }

    /// Records a line of [`Self::fact`].
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn tell(&self, op: Op) {
        self.record(op);
    }

    /// Nanoseconds since the start of the history.
    pub fn now(&self) -> u64 {
        u64::try_from(self.ctx.recorder.start().elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Like [`Self::ask_current`], with the actor's token.
    ///
    /// # Errors
    /// If there is no response within the deadline.
    pub fn ask(&mut self, request: Request) -> Result<Reply, Failure> {
        self.ask_current(request.with_token(&self.token()))
    }

    /// Sends a request. In a protected set, it sees all acknowledged writes at any site.
    ///
    /// # Errors
    /// If there is no response within the deadline.
    pub fn ask_current(&mut self, request: Request) -> Result<Reply, Failure> {
        self.ask_bare(&if self.ctx.is_protected { linearizable(request) } else { request })
    }

    /// Sends a request as it is.
    ///
    /// # Errors
    /// If there is no response within the deadline.
    pub fn ask_bare(&mut self, request: &Request) -> Result<Reply, Failure> {
        self.connection.call(request, self.ctx.deadline)
    }

    /// Like [`Self::ask`], with another deadline.
    ///
    /// # Errors
    /// If there is no response within `limit`.
    pub fn ask_within(&mut self, request: Request, limit: Duration) -> Result<Reply, Failure> {
        let request = request.with_token(&self.token());
        self.connection.call(&request, limit)
    }

    /// Records the end of an operation. `value` converts the response to the value of the `ok` line, or returns why the response is
    /// invalid.
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn end(&mut self, begun: &Op, outcome: &Outcome, value: impl FnOnce(&Reply) -> Result<Value, String>) -> Kind {
        self.finish(begun, outcome, |reply| value(reply).map(|value| (value, Vec::new())))
    }

    /// Like [`Self::end`], with additional fields.
    ///
    /// # Panics
    /// If the history cannot be written.
    pub fn finish(
        &mut self,
        begun: &Op,
        outcome: &Outcome,
        value: impl FnOnce(&Reply) -> Result<(Value, Vec<(&'static str, Value)>), String>,
    ) -> Kind {
        let op = match outcome {
            Outcome::Ok(reply) => match value(reply) {
                Ok((value, more)) => more.into_iter().fold(begun.complete(Kind::Ok, value), |op, (name, value)| op.with(name, value)),
                // After an invalid response, the outcome is unknown.
                Err(why) => begun.complete(Kind::Info, begun.value.clone()).because(why),
            },
            Outcome::Fail(why, _) => begun.complete(Kind::Fail, begun.value.clone()).because(why),
            Outcome::Info(why, _) => begun.complete(Kind::Info, begun.value.clone()).because(why),
        };
        let kind = op.kind;
        let (good, bad) = self.counts;
        self.counts = if kind == Kind::Ok { (good + 1, bad) } else { (good, bad + 1) };
        self.record(with_headers(op, outcome.reply()));
        if kind == Kind::Info {
            self.process = self.ctx.process();
            self.connection = connect(self.ctx, self.node, self.has_proxy);
        }
        kind
    }

    fn record(&self, op: Op) -> Op {
        self.ctx.recorder.record(op).expect("the disk takes the history")
    }
}

fn connect(ctx: &WorkloadContext, node: &Node, has_proxy: bool) -> Connection {
    Connection::new(if has_proxy { proxy::address(&ctx.world, &node.cluster) } else { node.address })
}

/// Makes a secondary confirm a read with its primary.
pub fn linearizable(request: Request) -> Request {
    request.with_header("X-Coffer-Consistency", "primary")
}

/// Returns the token or the wrapping token that a response has issued.
///
/// # Errors
/// If there is none, or if it was meant to be portable and works at one site only.
pub fn issued_token(reply: &Reply) -> Result<String, String> {
    if reply.body["warnings"].to_string().contains("local to this site") {
        return Err("the token is local to its site".to_owned());
    }
    let token = reply.body["wrap_info"]["token"].as_str().or(reply.body["auth"]["client_token"].as_str());
    token.map(str::to_owned).ok_or_else(|| "no token".to_owned())
}

/// Adds the index headers and the request id of a response.
fn with_headers(mut op: Op, reply: Option<&Reply>) -> Op {
    let Some(reply) = reply else { return op };
    // Position of the write in the replicated history.
    if let Some(position) = reply.headers.get("x-coffer-wal").and_then(|text| text.parse::<i64>().ok()) {
        op = op.with("position", position);
    }
    if let Some(text) = reply.headers.get("x-vault-index") {
        op = op.with("index-hdr", text.as_str());
    }
    match reply.body["request_id"].as_str() {
        Some(id) => op.with("request-id", id),
        None => op,
    }
}
