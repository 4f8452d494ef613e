//! An example plugin, which Coffer and Vault both run: a secrets engine, with the argument `auth` an auth method, and a database plugin.
//!
//! Further arguments: `single` disables multiplexing, and one such as `v1.0.0` is the version that it reports.
//! This file has what Vault's SDK does for a plugin in Go: the handshake, and the services of the process.

mod backend;
mod database;
mod handlers;
mod probes;

use std::collections::HashMap;
use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use async_trait::async_trait;
use coffer_plugin::tls::{MutualTls, generate_identity};
use coffer_plugin::wire::database::database_server::DatabaseServer;
use coffer_plugin::wire::multiplexing::plugin_multiplexing_server::{PluginMultiplexing, PluginMultiplexingServer};
use coffer_plugin::wire::pb::backend_server::BackendServer;
use coffer_plugin::wire::process::grpc_broker_server::{GrpcBroker, GrpcBrokerServer};
use coffer_plugin::wire::process::grpc_controller_server::{GrpcController, GrpcControllerServer};
use coffer_plugin::wire::version::plugin_version_server::{PluginVersion, PluginVersionServer};
use coffer_plugin::wire::{multiplexing, process, version};
use tokio::net::UnixListener;
use tokio::sync::{Notify, watch};
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

type Reply<T> = Result<Response<T>, Status>;

struct Process {
    tls: MutualTls,
    /// The host's sockets, by broker id.
    sockets: watch::Sender<HashMap<u32, PathBuf>>,
    shutdown: Notify,
}

fn has_argument(name: &str) -> bool {
    env::args().skip(1).any(|argument| argument == name)
}

/// Names the mount or database connection that a call belongs to.
fn instance_id<T>(request: &Request<T>) -> String {
    let id = request.metadata().get("multiplex_id").filter(|_| !has_argument("single"));
    id.and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let host = pem::parse(env::var("PLUGIN_CLIENT_CERT").context("this is a plugin: register it with a server")?)?;
    let identity = generate_identity()?;
    let tls = MutualTls::new(&identity, host.into_contents().into())?;
    let process = Arc::new(Process { tls: tls.clone(), sockets: watch::Sender::default(), shutdown: Notify::new() });
    let routes = Routes::new(GrpcBrokerServer::from_arc(process.clone()))
        .add_service(GrpcControllerServer::from_arc(process.clone()))
        .add_service(PluginMultiplexingServer::from_arc(process.clone()))
        .add_service(PluginVersionServer::from_arc(process.clone()));
    let (protocol, routes) = match env::var_os("VAULT_DATABASE_PLUGIN") {
        Some(_) => (6, routes.add_service(DatabaseServer::new(database::Postgres::default()))),
        None => (5, routes.add_service(BackendServer::new(backend::Mounts::new(process.clone())))),
    };
    let folder = tempfile::tempdir_in(env::var_os("PLUGIN_UNIX_SOCKET_DIR").map_or_else(env::temp_dir, PathBuf::from))?;
    let socket = folder.path().join("socket");
    tokio::spawn(tls.serve(UnixListener::bind(&socket)?, routes));
    let certificate = coffer_sdk::base64::encode(identity.cert.der());
    println!("1|{protocol}|unix|{}|grpc|{}", socket.display(), certificate.trim_end_matches('='));
    process.shutdown.notified().await;
    Ok(())
}

impl Process {
    /// Connects to the host's services for one mount.
    async fn dial(&self, broker_id: u32) -> Channel {
        let mut sockets = self.sockets.subscribe();
        let sockets = sockets.wait_for(|sockets| sockets.contains_key(&broker_id)).await.expect("the process has the sender");
        self.tls.channel(sockets[&broker_id].clone())
    }
}

#[async_trait]
impl GrpcBroker for Process {
    type StartStreamStream = tokio_stream::Pending<Result<process::ConnInfo, Status>>;

    async fn start_stream(&self, request: Request<Streaming<process::ConnInfo>>) -> Reply<Self::StartStreamStream> {
        let (mut stream, sockets) = (request.into_inner(), self.sockets.clone());
        tokio::spawn(async move {
            while let Ok(Some(info)) = stream.message().await {
                sockets.send_modify(|sockets| drop(sockets.insert(info.service_id, info.address.into())));
            }
        });
        Ok(tokio_stream::pending().into())
    }
}

#[async_trait]
impl GrpcController for Process {
    async fn shutdown(&self, _: Request<process::Empty>) -> Reply<process::Empty> {
        self.shutdown.notify_one();
        Ok(process::Empty {}.into())
    }
}

#[async_trait]
impl PluginMultiplexing for Process {
    async fn multiplexing_support(&self, _: Request<multiplexing::Empty>) -> Reply<multiplexing::Support> {
        Ok(multiplexing::Support { supported: !has_argument("single") }.into())
    }
}

#[async_trait]
impl PluginVersion for Process {
    async fn version(&self, _: Request<version::Empty>) -> Reply<version::VersionReply> {
        Ok(version::VersionReply { version: env::args().skip(1).find(|argument| argument.starts_with('v')).unwrap_or_default() }.into())
    }
}
