//! Transcripts: requests of clients, with the responses of Vault to compare this server's with. The README of `tests/transcripts` describes
//! the format.
//!
//! Not here: which parts of a response are compared (`mask`), the servers (`tests`).

mod mask;
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde_json::Value;

use self::mask::MaskContext;
use coffer_core::{RawRequest, RawResponse};
use coffer_types::Timestamp;

/// Recorded response, masked.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordedResponse {
    /// HTTP status.
    pub status: u16,
    /// Masked JSON of the body; `null` without a body.
    pub body: Value,
}

impl RecordedResponse {
    /// Parses a line of a file, such as `200 {"data": …}`.
    fn read(line: &str) -> Option<Self> {
        let (status, body) = line.split_once(' ').unwrap_or((line, "null"));
        Some(Self { status: status.parse().ok()?, body: serde_json::from_str(body).ok()? })
    }
}

impl fmt::Display for RecordedResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.body.is_null() { write!(f, "{}", self.status) } else { write!(f, "{} {}", self.status, self.body) }
    }
}

/// A request with its recorded responses.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// Token, or `root`, or "nobody" for a request without a token.
    caller: String,
    method: String,
    path: String,
    body: String,
    headers: Vec<(String, String)>,
    /// Names for parts of the response, with their JSON pointers.
    variables: Vec<(String, String)>,
    /// Response of Vault.
    pub theirs: Option<RecordedResponse>,
    /// Response of this server, if it differs on purpose.
    pub ours: Option<RecordedResponse>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.caller, self.method, self.path)?;
        if !self.body.is_empty() {
            write!(f, " {}", self.body)?;
        }
        self.headers.iter().try_for_each(|(name, value)| write!(f, "\nwith {name}: {value}"))?;
        self.variables.iter().try_for_each(|(name, part)| write!(f, "\nlet {name} = {part}"))?;
        self.theirs.iter().try_for_each(|response| write!(f, "\n{response}"))?;
        self.ours.iter().try_for_each(|response| write!(f, "\n! {response}"))
    }
}

/// Part of a file.
#[derive(Clone, Debug)]
pub enum Part {
    /// A comment or an empty line.
    Text(String),
    /// A request.
    Step(Box<Step>),
}

/// Parses a file.
///
/// # Errors
/// With the number and text of an invalid line.
pub fn read(text: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let invalid = || format!("line {}: {line}", index + 1);
        if line.is_empty() || line.starts_with('#') {
            parts.push(Part::Text(line.to_owned()));
            continue;
        }
        let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
        let is_response = first == "!" || first.parse::<u16>().is_ok();
        if !is_response && !["with", "let"].contains(&first) {
            let mut words = rest.splitn(3, ' ').map(str::to_owned);
            let (method, path) = words.next().zip(words.next()).ok_or_else(invalid)?;
            let body = words.next().unwrap_or_default();
            parts.push(Part::Step(Box::new(Step { caller: first.to_owned(), method, path, body, ..Step::default() })));
            continue;
        }
        let Some(Part::Step(step)) = parts.last_mut() else { return Err(invalid()) };
        let pair = |by| rest.split_once(by).map(|(name, value): (&str, &str)| (name.to_owned(), value.to_owned())).ok_or_else(invalid);
        match first {
            "with" => step.headers.push(pair(": ")?),
            "let" => step.variables.push(pair(" = ")?),
            "!" => step.ours = Some(RecordedResponse::read(rest).ok_or_else(invalid)?),
            _ => step.theirs = Some(RecordedResponse::read(line).ok_or_else(invalid)?),
        }
    }
    Ok(parts)
}

/// Plays one file, and stores its variables.
#[derive(Debug, Default)]
pub struct TranscriptPlayer {
    names: BTreeMap<String, String>,
}

impl TranscriptPlayer {
    /// `root` is a root token of the server, which may write below `folder`.
    pub fn new(root: &str, folder: &str) -> Self {
        Self { names: [("root".to_owned(), root.to_owned()), ("$folder".to_owned(), folder.to_owned())].into() }
    }

    fn fill(&self, text: &str) -> String {
        // Longer names first: one may begin with another.
        let names = self.names.iter().rev().filter(|(name, _)| name.starts_with('$'));
        names.fold(text.to_owned(), |text, (name, value)| text.replace(name.as_str(), value))
    }

    /// As [`Self::fill`], for JSON: values may contain line breaks, or be JSON themselves.
    fn fill_json(&self, text: &str) -> String {
        let inner = |value: &String| match serde_json::from_str(value) {
            Ok(Value::Object(_) | Value::Array(_)) => value.clone(),
            _ => serde_json::to_string(value).map(|text| text.trim_matches('"').to_owned()).unwrap_or_default(),
        };
        Self { names: self.names.iter().map(|(name, value)| (name.clone(), inner(value))).collect() }.fill(text)
    }

    /// Returns the request of a step.
    pub fn request(&self, step: &Step) -> RawRequest {
        let mut headers: Vec<(String, Vec<u8>)> = Vec::new();
        if step.caller != "nobody" {
            let token = self.names.get(&step.caller).cloned().unwrap_or_else(|| self.fill(&step.caller));
            headers.push(("x-vault-token".to_owned(), token.into_bytes()));
        }
        if step.method == "PATCH" {
            headers.push(("content-type".to_owned(), b"application/merge-patch+json".to_vec()));
        }
        headers.extend(step.headers.iter().map(|(name, value)| (name.clone(), self.fill(value).into_bytes())));
        RawRequest {
            method: step.method.clone(),
            uri: format!("/v1/{}", self.fill(&step.path)),
            headers,
            body: Bytes::from(self.fill_json(&step.body)),
            remote: "127.0.0.1:1".to_owned(),
            ..RawRequest::default()
        }
    }

    /// Stores the variables of a step and returns its masked response. `now` is the server's time.
    pub fn record(&mut self, step: &Step, response: &RawResponse, now: Timestamp) -> RecordedResponse {
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        for (name, part) in &step.variables {
            if let Some(value) = body.pointer(part) {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                self.names.insert(name.clone(), value);
            }
        }
        let mut body = mask::mask(body, &MaskContext { names: &self.names, now });
        // Some servers shuffle fields.
        body.sort_all_objects();
        RecordedResponse { status: response.status, body }
    }
}
