//! A local socket that leads to one server, through the mount's connector.
//!
//! The driver opens its own sockets and reads keys from files. With a relay, the connector still decides on fencing, timeouts and TLS, and a
//! private key stays in memory. A relay serves only connections of this process.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{copy, split};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use super::super::plugin::{DatabaseError, broken};
use super::settings::Server;
use coffer_sdk::external::{Connector, ExternalError, TlsTrust};

/// Whether sockets have names without files, which need no writable folder.
const IS_ABSTRACT: bool = cfg!(target_os = "linux");

/// Dropping a relay closes its connections.
pub(super) struct Relay {
    pub(super) path: PathBuf,
    failure: watch::Receiver<Option<ExternalError>>,
    task: JoinHandle<()>,
}

struct Destination {
    server: Server,
    trust: Option<TlsTrust>,
    connector: Arc<dyn Connector>,
    failure: watch::Sender<Option<ExternalError>>,
}

impl Relay {
    pub(super) fn start(server: Server, trust: Option<TlsTrust>, connector: Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let name = format!("coffer-{:016x}.sock", RandomState::new().hash_one(std::process::id()));
        let path = if IS_ABSTRACT { PathBuf::from(format!("\0{name}")) } else { std::env::temp_dir().join(name) };
        let listener = UnixListener::bind(&path).map_err(|error| broken(format!("open a local socket for the driver: {error}")))?;
        let (sender, failure) = watch::channel(None);
        let task = tokio::spawn(Destination { server, trust, connector, failure: sender }.serve(listener));
        Ok(Self { path, failure, task })
    }

    /// Waits until a connection to the server has failed, and returns the reason. Cancel-safe.
    pub(super) async fn failure(&self) -> DatabaseError {
        let error = self.failure.clone().wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
        error.map_or_else(|| broken("the connection is closed"), broken)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
        if !IS_ABSTRACT {
            // A file that remains leads nowhere.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

impl Destination {
    async fn serve(self, listener: UnixListener) {
        let (destination, mut connections) = (Arc::new(self), JoinSet::new());
        loop {
            match listener.accept().await {
                Ok((local, _)) if is_of_this_process(&local) => {
                    let destination = destination.clone();
                    while connections.try_join_next().is_some() {}
                    connections.spawn(async move {
                        if let Err(error) = destination.forward(local).await {
                            destination.failure.send_replace(Some(error));
                        }
                    });
                }
                Ok(_) => {}
                Err(error) => {
                    destination.failure.send_replace(Some(ExternalError::new(error)));
                    // The name stays bound until the relay is dropped.
                    return std::future::pending().await;
                }
            }
        }
    }

    /// Copies bytes in both directions, until the driver closes its connection.
    async fn forward(&self, local: UnixStream) -> Result<(), ExternalError> {
        let (host, port) = &self.server;
        let mut remote = self.connector.connect(host, *port).await?;
        if let Some(trust) = &self.trust {
            remote = self.connector.secure(remote, host, trust).await?;
        }
        let ((mut from_driver, mut to_driver), (mut from_server, mut to_server)) = (local.into_split(), split(remote));
        tokio::select! {
            _ = copy(&mut from_driver, &mut to_server) => Ok(()),
            copied = copy(&mut from_server, &mut to_driver) => {
                let reason = copied.map_or_else(|error| error.to_string(), |_| "the server has closed the connection".to_owned());
                Err(ExternalError::new(format!("{host}:{port}: {reason}")))
            }
        }
    }
}

/// Reports whether the peer is this process. Any other could log in with Coffer's client certificate.
fn is_of_this_process(stream: &UnixStream) -> bool {
    let peer = stream.peer_cred().ok().and_then(|peer| peer.pid());
    peer.and_then(|pid| u32::try_from(pid).ok()) == Some(std::process::id())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use coffer_sdk::external::TestConnector;

    mod services {
        mod python {
            use super::super::*;

            #[tokio::test]
            async fn only_this_process_reaches_the_server() {
                let [program] = coffer_testkit::require_programs("python", ["python3"]);
                let connector = Arc::new(TestConnector::default());
                connector.listen("db.example", 1, |mut stream| async move { stream.write_all(b"hi").await.unwrap() });
                let relay = Relay::start(("db.example".to_owned(), 1), None, connector.clone()).unwrap();
                let script =
                    "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(bytes.fromhex(sys.argv[1])); print(s.recv(2))";
                let mut other = tokio::process::Command::new(program);
                let output = other.args(["-c", script, &hex::encode(relay.path.as_os_str().as_encoded_bytes())]).output().await.unwrap();
                assert_eq!((&output.stdout[..], connector.called().len()), (&b"b''\n"[..], 0));

                let mut received = String::new();
                UnixStream::connect(&relay.path).await.unwrap().read_to_string(&mut received).await.unwrap();
                assert_eq!(
                    (received.as_str(), relay.failure().await),
                    ("hi", broken("db.example:1: the server has closed the connection"))
                );
            }
        }
    }
}
