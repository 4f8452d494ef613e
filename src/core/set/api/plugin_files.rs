//! Checks which nodes and sites have the binaries of plugins. The catalog is replicated, the files are not.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::mounts::catalog;
use crate::set::Replication;
use crate::set::protocol::{CheckPlugins, FileReport, FileReports};
use crate::set::record::members;
use coffer_plugin::{PluginEntry, PluginFile};
use coffer_sdk::{EngineError, Reply};

/// Shorter than the time limit of a member's response.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

fn files_of(entries: &[PluginEntry]) -> Vec<PluginFile> {
    entries.iter().map(|entry| entry.file.clone()).collect()
}

/// Adds a warning for each node that may lack the binary of one of `entries`.
pub fn warn_of_missing(reply: Reply, entries: &[PluginEntry], reports: &FileReports) -> Reply {
    let pairs = entries.iter().enumerate().flat_map(|entry| reports.iter().map(move |report| (entry, report)));
    let warnings =
        pairs.filter_map(|((index, entry), (node, report))| Some(format!("Plugin {entry} on {node}: {}", report.problem(index)?)));
    warnings.fold(reply, Reply::warn)
}

impl Replication {
    /// Queries the nodes of this cluster.
    pub(in crate::set) async fn check_nodes(&self, files: &[PluginFile]) -> FileReports {
        let raft = self.ctx.raft.status().borrow().clone();
        let reports = raft.peers.into_iter().map(async |peer| {
            let report = match peer.id == raft.id {
                true => Ok(FileReport::Problems(self.mounts.plugins().host.check_files(files.to_vec()).await)),
                false => timeout(NODE_TIMEOUT, self.upstream.check_plugins(&peer.member, files)).await,
            };
            (format!("node {}", peer.member.name), report.unwrap_or_else(|_| FileReport::Unknown("no response in time".to_owned())))
        });
        join_all(reports).await.into_iter().collect()
    }

    /// Queries the nodes of this cluster, of the other members of its set, and of its DR secondaries.
    pub(crate) async fn check_plugin_files(&self, entries: &[PluginEntry]) -> Result<FileReports, EngineError> {
        let files = &files_of(entries);
        let dr = self.dr();
        let mut sites = Vec::new();
        for (controller, kind) in [(&self.controller, "site")].into_iter().chain(dr.map(|dr| (dr, "DR site"))) {
            for (id, member) in members(&mut self.site.begin()?, controller.log)? {
                sites.push(async move {
                    match controller.peers.call(&member.site, CheckPlugins(files.clone())).await {
                        Ok(nodes) => nodes.into_iter().map(|(node, report)| (format!("{kind} {id}, {node}"), report)).collect(),
                        Err(error) => vec![(format!("{kind} {id}"), FileReport::Unknown(error.reason()))],
                    }
                });
            }
        }
        let (mut reports, sites) = tokio::join!(self.check_nodes(files), join_all(sites));
        reports.extend(sites.into_iter().flatten());
        Ok(reports)
    }

    /// Completes the dry run of a promotion. A DR secondary uses no managed key before its promotion.
    pub(super) async fn warn_of_missing_resources(&self, reply: Reply) -> Result<Reply, EngineError> {
        let key_errors =
            if self.ctx.store.capabilities().serves_clients { self.mounts.managed_keys.test_used().await? } else { Vec::new() };
        let reply = key_errors.into_iter().fold(reply, Reply::warn);
        let entries = catalog::entries(&mut self.site.begin()?)?;
        if entries.is_empty() {
            return Ok(reply);
        }
        Ok(warn_of_missing(reply, &entries, &self.check_nodes(&files_of(&entries)).await))
    }
}
