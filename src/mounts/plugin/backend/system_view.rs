//! System view: what an instance may learn about its mount and the cluster.

use std::sync::Arc;

use async_trait::async_trait;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::storage::InstanceServices;
use super::{MountServices, nanos};
use crate::wire::pb::events_server::{Events, EventsServer};
use crate::wire::pb::observations_server::{Observations, ObservationsServer};
use crate::wire::pb::storage_server::StorageServer;
use crate::wire::pb::system_view_server::{SystemView, SystemViewServer};
use crate::wire::pb::{ClusterReply, Empty, EntityReply, EnvironmentReply, Flag, GroupsReply, Number, Text};
use coffer_sdk::EngineError;

type Reply<T> = Result<Response<T>, Status>;

impl InstanceServices {
    pub fn routes(self: &Arc<Self>) -> Routes {
        Routes::new(StorageServer::from_arc(self.clone()))
            .add_service(SystemViewServer::from_arc(self.clone()))
            .add_service(EventsServer::from_arc(self.clone()))
            .add_service(ObservationsServer::from_arc(self.clone()))
    }

    /// Returns the default without a mount.
    fn query<T: Default>(&self, query: impl FnOnce(&dyn MountServices) -> Result<T, EngineError>) -> Reply<T> {
        let reply = self.server().and_then(|server| server.map(query).transpose());
        reply.map(|reply| Response::new(reply.unwrap_or_default())).map_err(|error| Status::unknown(error.to_string()))
    }
}

#[async_trait]
impl SystemView for InstanceServices {
    async fn default_lease_ttl(&self, _: Request<Empty>) -> Reply<Number> {
        self.query(|server| Ok(Number { value: nanos(server.mount().default_ttl) }))
    }

    async fn max_lease_ttl(&self, _: Request<Empty>) -> Reply<Number> {
        self.query(|server| Ok(Number { value: nanos(server.mount().max_ttl) }))
    }

    /// Plugins call this at each write of a configuration without a schedule, and fail the write after an error.
    async fn deregister_rotation_job(&self, _: Request<Empty>) -> Reply<Empty> {
        Ok(Empty {}.into())
    }

    async fn tainted(&self, _: Request<Empty>) -> Reply<Flag> {
        Ok(Flag { value: self.closed.is_cancelled() }.into())
    }

    async fn caching_disabled(&self, _: Request<Empty>) -> Reply<Flag> {
        self.query(|server| Ok(Flag { value: server.is_caching_disabled() }))
    }

    async fn mlock_enabled(&self, _: Request<Empty>) -> Reply<Flag> {
        Ok(Flag { value: false }.into())
    }

    async fn local_mount(&self, _: Request<Empty>) -> Reply<Flag> {
        Ok(Flag { value: self.is_local }.into())
    }

    async fn replication_state(&self, _: Request<Empty>) -> Reply<Number> {
        let epoch = self.mount.as_ref().map(|(server, started)| server.epoch().unwrap_or(*started));
        Ok(Number { value: epoch.map_or(0, |epoch| epoch.replication_state) }.into())
    }

    async fn plugin_env(&self, _: Request<Empty>) -> Reply<EnvironmentReply> {
        Ok(EnvironmentReply { vault_version: Some(Text { value: coffer_types::API_VERSION.to_owned() }) }.into())
    }

    async fn generate_password_from_policy(&self, policy: Request<Text>) -> Reply<Text> {
        self.query(|server| Ok(Text { value: server.mount().passwords.generate(&policy.get_ref().value)?.expose().clone() }))
    }

    async fn entity_info(&self, id: Request<Text>) -> Reply<EntityReply> {
        self.query(|server| Ok(EntityReply { entity: server.entity(&id.get_ref().value)?.map(|(entity, _)| entity) }))
    }

    async fn groups_for_entity(&self, id: Request<Text>) -> Reply<GroupsReply> {
        self.query(|server| Ok(GroupsReply { groups: server.entity(&id.get_ref().value)?.unwrap_or_default().1 }))
    }

    async fn cluster_info(&self, _: Request<Empty>) -> Reply<ClusterReply> {
        self.query(|server| Ok(server.cluster()))
    }
}

#[async_trait]
impl Events for InstanceServices {
    async fn send_event(&self, _: Request<Empty>) -> Reply<Empty> {
        Ok(Empty {}.into())
    }
}

#[async_trait]
impl Observations for InstanceServices {
    async fn record_observation(&self, _: Request<Empty>) -> Reply<Empty> {
        Ok(Empty {}.into())
    }
}
