//! Runs a request in a slot of the core's admission control, with the parsing of its body and the rendering of its response.

use std::borrow::Cow;

use tokio::time::Instant;

use super::parse::{self, RequestHead};
use super::status;
use coffer_core::{Arrival, Core, RawRequest, RawResponse, WaitTimes};

/// Runs `work`, whose result may contain a `response`.
///
/// # Errors
/// The response of an overloaded node. `work` has not started then.
pub(super) async fn run<F: Future + Unpin>(
    core: &Core,
    head: &RequestHead,
    raw: &RawRequest,
    work: F,
    response: fn(&F::Output) -> Option<&RawResponse>,
) -> Result<F::Output, Box<RawResponse>> {
    // `work` rejects an invalid header.
    let namespace = parse::namespace(raw).unwrap_or_default();
    let path = if namespace.is_empty() { Cow::Borrowed(head.path.as_str()) } else { Cow::Owned(namespace + head.path.as_str()) };
    let arrival = Arrival { operation: head.operation, path: &path, query: &head.query, body_bytes: raw.body.len(), remote: &raw.remote };
    let arrived = Instant::now();
    let slot = core.acquire_slot(&arrival, || parse::token(raw).ok()?).await;
    let slot = slot.map_err(|error| status::error_response(&error, true).into_raw())?;
    let output = WaitTimes::scope(arrived.elapsed(), slot.run(work)).await;
    if let Some(response) = response(&output).filter(|response| response.status == 200) {
        core.record_response_size(&arrival, response.body.len());
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use serde_json::json;

    use super::*;
    use crate::{Api, Options};
    use coffer_core::RequestServer;
    use coffer_core::testing::TestCore;
    use coffer_sdk::Operation;

    fn request(namespace: &str, token: &str, method: &str, path: &str) -> RawRequest {
        let headers = [("x-vault-token", token), ("x-vault-namespace", namespace)].map(|(name, value)| (name.into(), value.into())).into();
        RawRequest { method: method.into(), uri: format!("/v1/{path}"), headers, body: r#"{"a": 1}"#.into(), ..RawRequest::default() }
    }

    #[tokio::test]
    async fn a_flood_is_shed_without_effect_while_others_are_served() {
        let test = TestCore::new(coffer_engines::ALL).await;
        let (api, root) = (Api::new(test.core.clone(), Options::default()), test.root.expose());
        test.data(Operation::Update, "sys/namespaces/quiet", json!({})).await;
        let status = async |namespace, path| api.serve(request(namespace, root, "GET", path)).await.unwrap().status;
        assert_eq!(status("quiet", "sys/mounts").await, 200);

        let arrival = Arrival { operation: Operation::Read, path: "cubbyhole/a", query: &[], body_bytes: 0, remote: "" };
        let mut slots: Vec<_> = std::iter::from_fn(|| test.core.acquire_slot(&arrival, || None).now_or_never()).collect();
        let mut flood = Vec::new();
        for n in 0..64 {
            let invented_token = move || Some(format!("hvs.{n}").into());
            flood.push(Box::pin(test.core.acquire_slot(&arrival, invented_token)));
            assert!(futures::poll!(&mut flood[n]).is_pending());
        }
        assert_eq!(status("quiet", "sys/mounts").await, 200, "another namespace");
        assert_eq!(status("", "sys/quotas/config").await, 200, "an operator");

        let shed = api.serve(request("", root, "PUT", "cubbyhole/a")).await.unwrap();
        assert_eq!(shed.status, 429);
        assert!(shed.headers.iter().any(|(name, _)| name == "retry-after"));

        // The flood is one caller, so the second free slot goes to the next one.
        let mut other_caller = Box::pin(status("", "cubbyhole/a"));
        assert!(futures::poll!(&mut other_caller).is_pending());
        slots.truncate(slots.len() - 2);
        assert_eq!(other_caller.await, 404, "the shed write has not run");
    }
}
