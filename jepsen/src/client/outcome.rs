//! Outcomes: decides from a response, or from its absence, whether an operation happened.
//!
//! 2xx is `ok`, and a known rejection is `fail`. After a server error, a timeout or a broken connection, the outcome of a write is unknown
//! (`info`). A read changes nothing, so it failed.

use super::http::{Failure, Reply};

/// Outcome of an operation.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The operation happened, with this response.
    Ok(Reply),
    /// The operation did not happen, for this reason.
    Fail(String, Option<Reply>),
    /// The outcome is unknown, for this reason.
    Info(String, Option<Reply>),
}

impl Outcome {
    /// Classifies a response. `is_refusal` returns whether a response proves that the operation changed nothing.
    pub fn of(answer: Result<Reply, Failure>, is_mutation: bool, is_refusal: impl Fn(&Reply) -> bool) -> Self {
        match answer {
            Ok(reply) if (200..300).contains(&reply.status) => Self::Ok(reply),
            Ok(reply) if is_refusal(&reply) || !is_mutation => Self::Fail(explain(&reply), Some(reply)),
            Ok(reply) => Self::Info(explain(&reply), Some(reply)),
            Err(Failure::NotSent(why)) => Self::Fail(why, None),
            Err(Failure::Unknown(why)) if is_mutation => Self::Info(why, None),
            Err(Failure::Unknown(why)) => Self::Fail(why, None),
        }
    }

    /// The response, if there was one.
    pub fn reply(&self) -> Option<&Reply> {
        match self {
            Self::Ok(reply) => Some(reply),
            Self::Fail(_, reply) | Self::Info(_, reply) => reply.as_ref(),
        }
    }
}

/// Rejections that apply to all operations: malformed, forbidden, not found, precondition failed, too many requests, and the writes that a
/// primary refuses without a lease or a secondary in sync.
pub fn usual_refusal(reply: &Reply) -> bool {
    matches!(reply.status, 400 | 403 | 404 | 405 | 412 | 429) || reply.status == 503 && explain(reply).contains("the write was refused")
}

/// Formats the status and the first error message.
pub fn explain(reply: &Reply) -> String {
    let message = reply.body["errors"][0].as_str().unwrap_or_default();
    let message: String = message.split_whitespace().flat_map(|word| word.chars().chain([' '])).take(160).collect();
    format!("{} {message}", reply.status).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn kind(status: u16, is_mutation: bool) -> &'static str {
        let reply = Reply { status, headers: BTreeMap::new(), body: serde_json::Value::Null, other_body: Vec::new() };
        name(&Outcome::of(Ok(reply), is_mutation, usual_refusal))
    }

    fn name(outcome: &Outcome) -> &'static str {
        match outcome {
            Outcome::Ok(_) => "ok",
            Outcome::Fail(..) => "fail",
            Outcome::Info(..) => "info",
        }
    }

    #[test]
    fn a_mutation_is_open_unless_the_answer_says_more() {
        assert_eq!(
            [200, 204, 400, 403, 404, 412, 429, 500, 503].map(|status| kind(status, true)),
            ["ok", "ok", "fail", "fail", "fail", "fail", "fail", "info", "info"]
        );
        assert_eq!([200, 404, 500, 503].map(|status| kind(status, false)), ["ok", "fail", "fail", "fail"]);
    }

    #[test]
    fn what_was_never_sent_did_not_happen() {
        let not_sent = || Err(Failure::NotSent(String::new()));
        let unknown = || Err(Failure::Unknown(String::new()));
        assert_eq!(name(&Outcome::of(not_sent(), true, usual_refusal)), "fail");
        assert_eq!(name(&Outcome::of(unknown(), true, usual_refusal)), "info");
        assert_eq!(name(&Outcome::of(unknown(), false, usual_refusal)), "fail");
    }
}
