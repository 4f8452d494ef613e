//! The connection to a destination of any type.

use std::sync::Arc;

use tokio::time::Instant;

use super::error::Failure;
use super::named::{AwsStore, KubernetesStore, NamedSession};
use super::remote_kv;
use super::rows::Destination;
use super::settings::Settings;
use crate::base::NodeContext;
use coffer_types::Timestamp;

pub enum Connection {
    RemoteKv(remote_kv::Connection),
    Named(Arc<NamedSession>),
}

/// A destination that has accepted its credentials.
pub enum Session {
    RemoteKv(Arc<remote_kv::Session>),
    Named(Arc<NamedSession>),
}

impl Connection {
    /// Opens no connection.
    pub fn new(ctx: &Arc<NodeContext>, destination: &Destination) -> Self {
        let namespace = destination.namespace();
        match destination.settings.clone() {
            Settings::AwsSm(settings) => Self::Named(NamedSession::new(AwsStore::new(ctx, &namespace, settings))),
            Settings::Kubernetes(settings) => Self::Named(NamedSession::new(KubernetesStore::new(ctx, &namespace, settings))),
            Settings::Vault(settings) => Self::RemoteKv(remote_kv::Connection::new(settings, ctx.connector_for(&namespace))),
        }
    }

    /// Returns the current session, unless it needs [`Self::open`].
    pub fn session(&self) -> Option<Session> {
        match self {
            Self::RemoteKv(connection) => connection.session().map(Session::RemoteKv),
            Self::Named(session) => session.is_open().then(|| Session::Named(session.clone())),
        }
    }

    /// Makes a call that changes no copy.
    pub async fn open(&mut self, now: Timestamp) -> Result<Session, Failure> {
        match self {
            Self::RemoteKv(connection) => connection.open(now).await.map(Session::RemoteKv),
            Self::Named(session) => session.open().await.map(|()| Session::Named(session.clone())),
        }
    }
}

impl Session {
    /// Returns the time for a new login or a renewal.
    pub fn renew_at(&self) -> Option<Instant> {
        if let Self::RemoteKv(session) = self { session.renew_at } else { None }
    }

    /// Returns the end of a configured token that can't be extended.
    pub fn expires(&self) -> Option<Timestamp> {
        match self {
            Self::RemoteKv(session) => session.expires,
            Self::Named(session) => session.expires(),
        }
    }
}
