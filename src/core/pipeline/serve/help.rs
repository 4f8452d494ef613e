//! `?help=1`: describes a path by the endpoints that match it, or a whole mount at the mount's own path.

use serde_json::Value;

use super::Pipeline;
use crate::api;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::RoutedRequest;
use coffer_sdk::{RawBody, Request, help};

impl Pipeline {
    /// The bare JSON that `vault path-help` prints.
    ///
    /// # Errors
    /// If nothing is at the path.
    pub(super) fn help(&self, request: &Request, routed: &RoutedRequest<'_>) -> Result<Response, RequestError> {
        let is_mount = |path: &str| path.trim_end_matches('/') == request.path.as_str().trim_end_matches('/');
        if let Some(mounted) = routed.mounted.as_ref().filter(|mounted| is_mount(&mounted.mount.path)) {
            let body = help::describe_mount(&api::route_base(mounted, false), &self.preparer.endpoints.routes(&mounted.opened));
            return Ok(response(request, &mounted.row.kind, &body));
        }
        let target = routed.target()?;
        let body = help::answer(target.path, &api::route_base(&target.mounted, false), &target.siblings());
        Ok(response(request, &target.mounted.row.kind, &body))
    }
}

fn response(request: &Request, mount_type: &str, body: &Value) -> Response {
    let raw = RawBody { content_type: "application/json", bytes: format!("{body}\n").into(), is_missing: false };
    Response { request_id: request.id.to_string(), mount_type: mount_type.to_owned(), raw: Some(raw), ..Response::default() }
}
