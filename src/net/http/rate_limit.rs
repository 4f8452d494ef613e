//! Rate limit headers, under Vault's names.

use super::response::HttpResponse;
use coffer_core::RateLimitResult;

/// Adds the headers to `response`.
pub fn add_headers(response: HttpResponse, state: Option<RateLimitResult>) -> HttpResponse {
    let Some(RateLimitResult { limit, remaining, reset_secs, retry_secs }) = state else { return response };
    let response = response
        .with_header("x-ratelimit-limit", limit.to_string())
        .with_header("x-ratelimit-remaining", remaining.to_string())
        .with_header("x-ratelimit-reset", reset_secs.to_string());
    match retry_secs {
        Some(secs) => response.with_header("retry-after", secs.to_string()),
        None => response,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Api, Options};
    use coffer_core::testing::TestCore;
    use coffer_core::{RawRequest, RequestServer as _};
    use coffer_sdk::Operation;

    #[tokio::test]
    async fn whoever_asks_too_often_is_told_when_to_try_again() {
        let test = TestCore::new(&[]).await;
        test.call(Operation::Update, "sys/quotas/rate-limit/all", json!({ "rate": 2, "interval": 60 })).await.unwrap();
        test.call(Operation::Update, "sys/quotas/config", json!({ "enable_rate_limit_response_headers": true })).await.unwrap();
        let api = Api::new(test.core.clone(), Options::default());
        // The second request has no valid JSON, and counts too.
        for (body, status, expected) in [
            ("", 403, [("x-ratelimit-remaining", Some("1")), ("retry-after", None)]),
            ("{", 400, [("x-ratelimit-remaining", Some("0")), ("retry-after", None)]),
            ("{}", 429, [("x-ratelimit-remaining", Some("0")), ("retry-after", Some("60"))]),
        ] {
            let raw = RawRequest {
                method: "POST".to_owned(),
                uri: "/v1/sys/mounts/a".to_owned(),
                body: body.into(),
                remote: "10.0.0.1:1".to_owned(),
                ..RawRequest::default()
            };
            let response = api.serve(raw).await.unwrap();
            assert_eq!(response.status, status, "{body}");
            for (name, value) in expected {
                let sent = response.headers.iter().find(|(header, _)| header == name).map(|(_, value)| value.as_slice());
                assert_eq!(sent, value.map(str::as_bytes), "{body} {name}");
            }
        }
    }
}
