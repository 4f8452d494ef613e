//! Sends a fixed number of requests, for metrics that count processor time.

use std::ops::Range;

use anyhow::Context;
use serde_json::Value;

use crate::cluster::Cluster;
use coffer_testkit::cluster::Client;

const CLIENTS: usize = 8;

/// A client with the root token.
pub struct Operator(pub Client, String);

impl Operator {
    pub fn call(&self, method: &str, path: &str, body: Value) -> anyhow::Result<Value> {
        self.0.must(method, path, &self.1, &body)
    }
}

pub fn operator(cluster: &dyn Cluster) -> anyhow::Result<Operator> {
    Ok(Operator(Client::new(cluster.target()?.address()), cluster.root_token().context("no root token")?))
}

pub fn concurrently(
    cluster: &dyn Cluster,
    numbers: Range<usize>,
    call: impl Fn(&Operator, usize) -> anyhow::Result<Value> + Sync,
) -> anyhow::Result<Vec<Value>> {
    let call = &call;
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for offset in 0..CLIENTS {
            let operator = operator(cluster)?;
            let own = numbers.clone().skip(offset).step_by(CLIENTS);
            threads.push(scope.spawn(move || own.map(|number| call(&operator, number)).collect::<anyhow::Result<Vec<Value>>>()));
        }
        let mut responses = Vec::new();
        for thread in threads {
            responses.extend(thread.join().ok().context("a client panicked")??);
        }
        Ok(responses)
    })
}
