//! `sys/in-flight-req`: requests in progress on this node.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, json};
use slab::Slab;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_sdk::{Operation, Reply, Request};
use coffer_types::{ApiPath, RequestId, Timestamp};

/// Request in progress.
struct InFlightRequest {
    id: RequestId,
    start: Timestamp,
    remote: Option<SocketAddr>,
    path: ApiPath,
    method: &'static str,
}

/// Requests in progress, and their API.
#[derive(Clone, Default)]
pub struct InFlightApi(Arc<Mutex<Slab<InFlightRequest>>>);

/// Removes the request from the list when it is dropped.
pub struct InFlightGuard<'a>(&'a InFlightApi, usize);

impl InFlightApi {
    fn requests(&self) -> MutexGuard<'_, Slab<InFlightRequest>> {
        self.0.lock()
    }

    /// Adds `request` to the list until the guard is dropped.
    pub fn register(&self, request: &Request, start: Timestamp) -> InFlightGuard<'_> {
        let entry = InFlightRequest {
            id: request.id.clone(),
            start,
            remote: request.connection.remote,
            path: request.path.clone(),
            method: request.operation.name(),
        };
        InFlightGuard(self, self.requests().insert(entry))
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.requests().remove(self.1);
    }
}

type Endpoint = SystemEndpoint<InFlightApi>;

static ENDPOINTS: &[Endpoint] = &[Endpoint::new(
    "in-flight-req",
    &[Operation::Read],
    "Returns the requests in progress on this node, by request id.",
    SyncHandler(|api, _, _| Ok(api.list())),
)
.id("collect-in-flight-request-information")];

impl SystemApi for InFlightApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl InFlightApi {
    fn list(&self) -> Reply {
        let requests = self.requests();
        let entries = requests.iter().map(|(_, request)| {
            let info = json!({
                "start_time": request.start.rfc3339(),
                "client_remote_address": request.remote.map(|remote| remote.to_string()).unwrap_or_default(),
                "request_path": request.path.as_str(),
                "request_method": request.method,
                "client_id": "",
            });
            (request.id.to_string(), info)
        });
        Reply::data(entries.collect::<Map<_, _>>())
    }
}
