//! Maps errors to HTTP statuses and texts.
//!
//! Three kinds of errors stay distinct: *refused* (4xx, or 503 if a retry may help), *failed* (500), and *unknown* (500 with a text that
//! the write may have happened). Internal details go to the log, not to the client.

use super::response::HttpResponse;
use coffer_core::{ForwardError, OVERLOADED, RequestError, WriteError};
use coffer_sdk::EngineError;

/// Status and texts of an error. `has_token`: whether the request had a token, which changes the text of a 403.
pub fn error_response(error: &RequestError, has_token: bool) -> HttpResponse {
    let (status, errors) = match error {
        RequestError::Denied | RequestError::Engine(EngineError::Denied) if !has_token => (403, vec!["permission denied".to_owned()]),
        _ => table(error),
    };
    // A failover isn't an internal error, and standbys would log it for every request. Failed audit devices are logged where they fail.
    if status == 500
        && !matches!(error, RequestError::NoActive | RequestError::Audit | RequestError::AuditResponse)
        && !matches!(
            error,
            RequestError::Engine(EngineError::AsFailure(_) | EngineError::Plugin { .. })
                | RequestError::External(EngineError::AsFailure(_))
        )
    {
        tracing::error!(error = %chain(error), "request failed");
    }
    // By its text, because the error may come from the primary.
    let is_overloaded = errors == [OVERLOADED];
    let response = HttpResponse::errors(status, errors);
    if is_overloaded { response.with_header("retry-after", "1".to_owned()) } else { response }
}

/// Status and texts for a request with a token.
pub fn table(error: &RequestError) -> (u16, Vec<String>) {
    match error {
        RequestError::Sealed => one(503, error),
        RequestError::NoActive => one(500, error),
        RequestError::Denied => (403, vec![listed("permission denied")]),
        RequestError::BadToken => (403, vec!["2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n".to_owned()]),
        RequestError::NoRoute(text) => (404, vec![text.clone()]),
        RequestError::Engine(error) | RequestError::External(error) => engine(error),
        RequestError::Write(error) => write(error),
        RequestError::Audit => (500, vec!["internal error".to_owned()]),
        RequestError::AuditResponse | RequestError::Unconfirmed(_) => one(500, error),
        RequestError::Upstream { status, errors } => (*status, errors.clone()),
        RequestError::UpstreamUnreachable { text, may_have_happened } => (if *may_have_happened { 500 } else { 503 }, vec![text.clone()]),
        RequestError::BehindClient | RequestError::BehindSet | RequestError::WriteLost => one(412, error),
        RequestError::TooMany(text) => (429, vec![text.clone()]),
    }
}

fn engine(error: &EngineError) -> (u16, Vec<String>) {
    match error {
        EngineError::Invalid(_) | EngineError::BadLogin { .. } => one(400, error),
        EngineError::Forbidden(_) => one(403, error),
        EngineError::Denied => (403, vec![listed("permission denied")]),
        EngineError::Unsupported => (405, vec![listed("unsupported operation")]),
        EngineError::NotFound(text) if text.is_empty() => (404, Vec::new()),
        EngineError::NotFound(text) if text == "unsupported path" => (404, vec![listed(text)]),
        EngineError::NotFound(_) => one(404, error),
        EngineError::Unavailable(_) | EngineError::RolledBack(_) | EngineError::PluginDown(_) => one(503, error),
        EngineError::Plugin { status, text, is_listed } => (*status, vec![if *is_listed { listed(text) } else { text.clone() }]),
        // Vault's clients retry 412.
        EngineError::FailedCondition(_) => one(409, error),
        EngineError::TooMany(text) => (429, vec![listed(text)]),
        EngineError::AsFailure(text) => (500, vec![listed(text)]),
        EngineError::Barrier(_) | EngineError::Internal(_) => (500, vec![listed("internal error")]),
    }
}

fn write(error: &WriteError) -> (u16, Vec<String>) {
    use coffer_core::CommitError;
    match error {
        WriteError::Sealed(_) => one(503, error),
        WriteError::Conflict => one(503, error),
        WriteError::Refused(_) => one(503, error),
        WriteError::Commit(CommitError::NotLeader { .. }) => one(503, error),
        WriteError::Commit(CommitError::TooLarge { .. }) => one(413, error),
        WriteError::Commit(CommitError::DiskFull) => one(503, error),
        WriteError::Commit(CommitError::Unknown) => one(500, error),
        WriteError::Barrier(_) => (500, vec![listed("internal error")]),
        WriteError::Engine(error) => engine(error),
    }
}

/// The response of a standby that could not forward a request; `None` if the client can be redirected to the active node.
pub fn forward(error: &ForwardError) -> Option<HttpResponse> {
    match error {
        ForwardError::NoActive => Some(HttpResponse::error(500, error.to_string())),
        ForwardError::Unreachable(_) | ForwardError::Refused(_) => None,
        ForwardError::Unknown(detail) => {
            tracing::warn!(%detail, "the outcome of a forwarded request is not known");
            Some(HttpResponse::error(
                500,
                "the connection to the active node broke: the outcome of the request is not known, it may or may not have happened",
            ))
        }
    }
}

fn one(status: u16, error: &impl ToString) -> (u16, Vec<String>) {
    (status, vec![error.to_string()])
}

/// Some clients expect these texts as a list with one item.
fn listed(text: &str) -> String {
    format!("1 error occurred:\n\t* {text}\n\n")
}

fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_core::CommitError;

    #[track_caller]
    fn check(error: RequestError, status: u16, part: &str) {
        let (result, errors) = table(&error);
        assert_eq!(result, status, "{error:?}");
        assert!(errors.concat().contains(part), "{errors:?}");
    }

    #[test]
    fn each_error_has_its_status() {
        check(RequestError::Sealed, 503, "Vault is sealed");
        check(RequestError::NoActive, 500, "local node not active but active cluster node not found");
        check(RequestError::Denied, 403, "1 error occurred:\n\t* permission denied\n\n");
        check(RequestError::NoRoute("no handler for route \"x\"".into()), 404, "no handler");
        check(EngineError::Invalid("bad ttl".into()).into(), 400, "bad ttl");
        check(EngineError::BadLogin { is_known: true, refusal: "invalid username" }.into(), 400, "invalid username");
        check(EngineError::AsFailure("no token found".to_owned()).into(), 500, "1 error occurred:\n\t* no token found\n\n");
        check(EngineError::Unsupported.into(), 405, "1 error occurred:\n\t* unsupported operation\n\n");
        check(EngineError::NotFound("unsupported path".into()).into(), 404, "1 error occurred:\n\t* unsupported path\n\n");
        check(EngineError::NotFound(String::new()).into(), 404, "");
        check(WriteError::Commit(CommitError::NotLeader { leader: None }).into(), 503, "leader");
        check(WriteError::Commit(CommitError::TooLarge { bytes: 9 }).into(), 413, "9 bytes");
        check(RequestError::Audit, 500, "internal error");
        check(RequestError::TooMany("slow down".into()), 429, "slow down");
        check(EngineError::TooMany("no room".into()).into(), 429, "1 error occurred:\n\t* no room\n\n");
        check(RequestError::Upstream { status: 418, errors: vec!["tea".into()] }, 418, "tea");
    }

    #[test]
    fn an_unknown_outcome_is_reported() {
        check(WriteError::Commit(CommitError::Unknown).into(), 500, "may or may not happen");
        check(RequestError::UpstreamUnreachable { text: "not known".into(), may_have_happened: true }, 500, "not known");
        check(RequestError::UpstreamUnreachable { text: "no way".into(), may_have_happened: false }, 503, "no way");
    }

    #[test]
    fn internal_details_are_not_returned() {
        let (_, errors) = table(&EngineError::Internal("sys/token/id/abc is broken".into()).into());
        assert!(!errors.concat().contains("abc"), "{errors:?}");
    }
}
