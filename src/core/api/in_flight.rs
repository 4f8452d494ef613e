//! `sys/in-flight-req`: requests in progress on this node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Map, json};

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_sdk::{Operation, Reply, Request};
use coffer_types::{ApiPath, RequestId, Timestamp};

/// Request in progress.
struct InFlightRequest {
    start: Timestamp,
    remote: String,
    path: ApiPath,
    method: &'static str,
}

/// Requests in progress, and their API.
#[derive(Clone, Default)]
pub struct InFlightApi(Arc<Mutex<BTreeMap<RequestId, InFlightRequest>>>);

/// Removes the request from the list when it is dropped.
pub struct InFlightGuard(InFlightApi, RequestId);

impl InFlightApi {
    fn requests(&self) -> MutexGuard<'_, BTreeMap<RequestId, InFlightRequest>> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Adds `request` to the list until the guard is dropped.
    pub fn register(&self, request: &Request, start: Timestamp) -> InFlightGuard {
        let entry = InFlightRequest {
            start,
            remote: request.connection.remote.map(|remote| remote.to_string()).unwrap_or_default(),
            path: request.path.clone(),
            method: request.operation.name(),
        };
        self.requests().insert(request.id.clone(), entry);
        InFlightGuard(self.clone(), request.id.clone())
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.requests().remove(&self.1);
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
        let entries = requests.iter().map(|(id, request)| {
            let info = json!({
                "start_time": request.start.rfc3339(),
                "client_remote_address": request.remote,
                "request_path": request.path.as_str(),
                "request_method": request.method,
                "client_id": "",
            });
            (id.to_string(), info)
        });
        Reply::data(entries.collect::<Map<_, _>>())
    }
}
