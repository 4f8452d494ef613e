//! Batches: a request has one item, or several in `batch_input`, each with its own result or error.

use std::borrow::Cow;

use serde_json::{Map, Value, json};

use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{Body, EngineError, FieldData, Reply, base64};
use coffer_types::Secret;

/// Batches with more items run on the CPU pool.
const QUICK_ITEMS_MAX: usize = 64;
const QUICK_BYTES_MAX: usize = 128 * 1024;

/// The fields of one item.
#[derive(Clone, Copy)]
pub(super) struct Item<'i>(&'i Map<String, Value>);

impl<'i> Item<'i> {
    /// Returns the fields of the request, for a single item.
    pub(super) fn all(data: &'i FieldData) -> Self {
        Self(&data.0)
    }

    pub(super) fn has(self, field: &str) -> bool {
        self.0.get(field).is_some_and(|value| !value.is_null())
    }

    pub(super) fn text(self, field: &str) -> Result<Option<Cow<'i, str>>, EngineError> {
        match self.0.get(field) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(Cow::Borrowed(text))),
            Some(value @ (Value::Number(_) | Value::Bool(_))) => Ok(Some(Cow::Owned(value.to_string()))),
            Some(_) => Err(EngineError::invalid(format!("'{field}' must be a string"))),
        }
    }

    /// Decodes a field from base64.
    pub(super) fn bytes(self, field: &str) -> Result<Option<Secret<Vec<u8>>>, EngineError> {
        let Some(text) = self.text(field)? else { return Ok(None) };
        base64::decode(&text).map(|bytes| Some(Secret::new(bytes))).map_err(|error| EngineError::invalid(error.to_string()))
    }

    /// `key_version` of the item, else that of the request: signatures and HMACs of a batch share a version.
    pub(super) fn key_version_in(self, request: &FieldData) -> Result<i64, EngineError> {
        match self.key_version()? {
            0 => Item::all(request).key_version(),
            version => Ok(version),
        }
    }

    /// `key_version`; zero if it is left out.
    pub(super) fn key_version(self) -> Result<i64, EngineError> {
        let failure = || EngineError::invalid("'key_version' must be a number");
        match self.0.get("key_version") {
            None | Some(Value::Null) => Ok(0),
            Some(Value::String(text)) if text.is_empty() => Ok(0),
            Some(Value::String(text)) => text.parse().map_err(|_| failure()),
            Some(value) => value.as_i64().ok_or_else(failure),
        }
    }
}

/// The items of a request.
pub(super) struct Batch<'b> {
    pub(super) items: Vec<Item<'b>>,
    pub(super) is_single: bool,
    partial_status: Option<i64>,
}

/// The HTTP status of a batch with failed items.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PartialFailureMode {
    /// 400, or `partial_failure_response_code`.
    Tell,
    /// 200: clients check each item.
    Keep,
}

impl<'b> Batch<'b> {
    pub(super) fn of(data: &'b FieldData) -> Result<Self, EngineError> {
        let unread = |why: String| EngineError::invalid_as_failure(format!("failed to parse batch input: {why}"));
        let partial_status = data.integer("partial_failure_response_code")?;
        let items = match data.get("batch_input") {
            None => return Ok(Self { items: vec![Item::all(data)], is_single: true, partial_status }),
            Some(Value::Array(items)) if items.is_empty() => return Err(EngineError::invalid("missing batch input to process")),
            Some(Value::Array(items)) => items,
            Some(_) => return Err(unread("source data must be an array or slice".to_owned())),
        };
        let item = |(at, item): (usize, &'b Value)| item.as_object().map(Item).ok_or_else(|| unread(format!("[{at}] expected a map")));
        Ok(Self { items: items.iter().enumerate().map(item).collect::<Result<_, _>>()?, is_single: false, partial_status })
    }

    /// Runs `work` for each job, and keeps the order. `is_slow`: a single job needs the CPU pool.
    pub(super) async fn run<J: Send + 'static, D: Send + 'static>(
        &self,
        is_slow: bool,
        jobs: Vec<Result<J, EngineError>>,
        work: fn(J) -> Result<D, EngineError>,
    ) -> Result<Vec<Result<D, EngineError>>, EngineError> {
        let bytes = || self.items.iter().flat_map(|item| item.0.values()).filter_map(Value::as_str).map(str::len).sum::<usize>();
        let is_slow = is_slow || jobs.len() > QUICK_ITEMS_MAX || bytes() > QUICK_BYTES_MAX;
        run_cpu_bound(is_slow, move || jobs.into_iter().map(|job| job.and_then(work)).collect()).await
    }

    /// Builds the response with the result of each item. `blank`: the fields beside an error.
    pub(super) fn reply(
        &self,
        done: Vec<Result<Map<String, Value>, EngineError>>,
        blank: &Value,
        failures: PartialFailureMode,
    ) -> Result<Reply, EngineError> {
        if self.is_single {
            let only = done.into_iter().next().unwrap_or_else(|| Err(EngineError::Internal("nothing was done".to_owned())));
            return only.map(Reply::data);
        }
        let (mut succeeded, mut refused, mut failed) = (false, false, false);
        let mut results = Vec::with_capacity(done.len());
        for (item, done) in self.items.iter().zip(done) {
            let mut result = match done {
                Ok(result) => {
                    succeeded = true;
                    result
                }
                Err(error @ (EngineError::Invalid(_) | EngineError::AsFailure(_))) => {
                    refused |= matches!(error, EngineError::Invalid(_));
                    failed = true;
                    let mut result = blank.as_object().cloned().unwrap_or_default();
                    result.insert("error".to_owned(), error.to_string().into());
                    result
                }
                // Internal errors are only logged.
                Err(error) => return Err(error),
            };
            result.insert("reference".to_owned(), item.text("reference")?.unwrap_or_default().into());
            results.push(Value::Object(result));
        }
        let data = Map::from_iter([("batch_results".to_owned(), Value::Array(results))]);
        if !failed || failures == PartialFailureMode::Keep {
            return Ok(Reply::data(data));
        }
        let usual = if refused { 400 } else { 500 };
        Ok(match self.partial_status.filter(|_| succeeded) {
            None => Body::Partial { data, status: usual }.into(),
            Some(requested) => match u16::try_from(requested).ok().filter(|status| (200..600).contains(status)) {
                Some(status) => Body::Partial { data, status }.into(),
                None => Reply::from(Body::Partial { data, status: usual })
                    .warn("invalid HTTP response code override from partial_failure_response_code, reverting to 400"),
            },
        })
    }
}

/// Returns the result of an item, with capacity for its reference.
pub(super) fn result_of<const N: usize>(fields: [(&str, Value); N]) -> Map<String, Value> {
    let mut result = Map::with_capacity(N + 1);
    result.extend(fields.map(|(name, value)| (name.to_owned(), value)));
    result
}

/// No fields beside an error.
pub(super) fn no_fields() -> Value {
    json!({})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(failures: PartialFailureMode, partial: Option<i64>, done: Vec<Result<i32, EngineError>>, expected: Result<u16, &str>) {
        let items: Vec<_> = done.iter().map(|_| json!({ "reference": "r" })).collect();
        let Value::Object(map) = json!({ "batch_input": items, "partial_failure_response_code": partial }) else { unreachable!() };
        let data = FieldData(map);
        let done = done.into_iter().map(|done| done.map(|number| Map::from_iter([("n".to_owned(), number.into())]))).collect();
        let reply = Batch::of(&data).unwrap().reply(done, &json!({ "n": 0 }), failures).map_err(|error| error.to_string());
        let status = reply.map(|reply| match reply.body {
            Body::Data(_) => 200,
            Body::Partial { status, .. } => status,
            other => panic!("{other:?}"),
        });
        assert_eq!(status, expected.map_err(str::to_owned));
    }

    #[test]
    fn partial_failures_determine_the_status() {
        let (failure, failed) = (|| Err(EngineError::invalid("wrong")), || Err(EngineError::invalid_as_failure("failed")));
        check(PartialFailureMode::Tell, None, vec![Ok(1), Ok(2)], Ok(200));
        check(PartialFailureMode::Tell, None, vec![Ok(1), failure()], Ok(400));
        check(PartialFailureMode::Tell, None, vec![failed(), failure()], Ok(400));
        check(PartialFailureMode::Tell, None, vec![Ok(1), failed()], Ok(500));
        check(PartialFailureMode::Tell, Some(207), vec![Ok(1), failed()], Ok(207));
        check(PartialFailureMode::Tell, Some(207), vec![failure()], Ok(400));
        check(PartialFailureMode::Tell, Some(50), vec![Ok(1), failure()], Ok(400));
        check(PartialFailureMode::Keep, None, vec![Ok(1), failure()], Ok(200));
        check(PartialFailureMode::Tell, None, vec![Ok(1), Err(EngineError::Internal("ours".to_owned()))], Err("ours"));
    }

    #[test]
    fn a_batch_is_a_list_of_objects() {
        for (input, expected) in [
            (json!([]), "missing batch input to process"),
            (json!("x"), "failed to parse batch input: source data must be an array or slice"),
            (json!([{}, 5]), "failed to parse batch input: [1] expected a map"),
        ] {
            let data = FieldData(Map::from_iter([("batch_input".to_owned(), input)]));
            assert_eq!(Batch::of(&data).map(drop).unwrap_err().to_string(), expected);
        }
    }
}
