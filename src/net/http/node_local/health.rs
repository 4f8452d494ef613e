//! `sys/health`: HTTP statuses for the states of a node, and the parameters that change them.

use crate::parse::RequestHead;
use crate::response::HttpResponse;
use coffer_core::node::health::{Health, HealthKind};
use coffer_types::parse_bool;

/// Returns the response to a probe. Responses to HEAD requests have no body.
pub fn response(health: &Health, serves_reads: bool, head: &RequestHead) -> HttpResponse {
    match status(health.kind, serves_reads, |name| head.query(name)) {
        Ok(status) => HttpResponse::json(status, health),
        Err(HealthQueryError::Flag(name)) => HttpResponse::error(400, format!("bad value for {name} parameter")),
        Err(HealthQueryError::Code) => HttpResponse::errors(400, Vec::new()),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum HealthQueryError {
    Flag(&'static str),
    Code,
}

/// Returns the parameter that changes the status of a state, and the default status.
fn default_of(kind: HealthKind) -> (&'static str, u16) {
    match kind {
        HealthKind::Uninitialized => ("uninitcode", 501),
        HealthKind::Removed => ("removedcode", 530),
        HealthKind::Sealed => ("sealedcode", 503),
        // A cluster that refuses requests because of audit can't serve clients, like one without an active node.
        HealthKind::Unhealthy | HealthKind::Unaudited | HealthKind::Draining => ("haunhealthycode", 474),
        // Vault's code for a cluster that follows a primary and doesn't serve: load balancers exclude such a node, even if they use
        // standbys.
        HealthKind::Closed => ("drsecondarycode", 472),
        HealthKind::Standby => ("standbycode", 429),
        HealthKind::Active => ("activecode", 200),
    }
}

const CODES: &[&str] = &[
    "uninitcode",
    "removedcode",
    "sealedcode",
    "haunhealthycode",
    "drsecondarycode",
    "performancestandbycode",
    "standbycode",
    "activecode",
];

/// A standby that `serves_reads` is Vault's performance standby, but has the status of other standbys by default.
fn status<'q>(kind: HealthKind, serves_reads: bool, query: impl Fn(&str) -> Option<&'q str>) -> Result<u16, HealthQueryError> {
    let flag = |name: &'static str| match query(name) {
        None | Some("") => Ok(false),
        Some(text) => parse_bool(text).ok_or(HealthQueryError::Flag(name)),
    };
    let is_standby_ok = flag("standbyok")? | (flag("perfstandbyok")? && serves_reads);
    let code = |name: &str| match query(name) {
        None | Some("") => Ok(None),
        // Statuses below 200 aren't final.
        Some(text) => text.parse::<u16>().ok().filter(|code| (200..1000).contains(code)).map(Some).ok_or(HealthQueryError::Code),
    };
    for name in CODES {
        code(name)?;
    }
    let kind = if kind == HealthKind::Standby && is_standby_ok { HealthKind::Active } else { kind };
    let (name, default) = default_of(kind);
    let of_performance_standby = code("performancestandbycode")?.filter(|_| kind == HealthKind::Standby && serves_reads);
    Ok(code(name)?.or(of_performance_standby).unwrap_or(default))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(kind: HealthKind, query: &[(&str, &'static str)], expected: Result<u16, HealthQueryError>) {
        let result = status(kind, true, |name| query.iter().find(|(key, _)| *key == name).map(|(_, value)| *value));
        assert_eq!(result, expected, "{kind:?} {query:?}");
    }

    #[test]
    fn probes_choose_their_codes() {
        check(HealthKind::Active, &[], Ok(200));
        check(HealthKind::Standby, &[], Ok(429));
        check(HealthKind::Sealed, &[], Ok(503));
        check(HealthKind::Uninitialized, &[], Ok(501));
        check(HealthKind::Standby, &[("standbyok", "true")], Ok(200));
        check(HealthKind::Standby, &[("standbyok", "true"), ("activecode", "204")], Ok(204));
        check(HealthKind::Standby, &[("perfstandbyok", "true")], Ok(200));
        check(HealthKind::Standby, &[("performancestandbycode", "473")], Ok(473));
        assert_eq!(status(HealthKind::Standby, false, |name| (name == "perfstandbyok").then_some("true")), Ok(429));
        check(HealthKind::Standby, &[("standbyok", "")], Ok(429));
        check(HealthKind::Unhealthy, &[("standbyok", "true")], Ok(474));
        check(HealthKind::Unaudited, &[("standbyok", "true"), ("activecode", "204")], Ok(474));
        check(HealthKind::Unaudited, &[("haunhealthycode", "299")], Ok(299));
        check(HealthKind::Closed, &[("standbyok", "true"), ("perfstandbyok", "true"), ("activecode", "204")], Ok(472));
        check(HealthKind::Closed, &[("drsecondarycode", "299")], Ok(299));
        check(HealthKind::Sealed, &[("sealedcode", "299"), ("standbycode", "298")], Ok(299));
        check(HealthKind::Active, &[("standbyok", "maybe")], Err(HealthQueryError::Flag("standbyok")));
        check(HealthKind::Active, &[("sealedcode", "x")], Err(HealthQueryError::Code));
        check(HealthKind::Active, &[("activecode", "9")], Err(HealthQueryError::Code));
        check(HealthKind::Active, &[("activecode", "101")], Err(HealthQueryError::Code));
    }
}
