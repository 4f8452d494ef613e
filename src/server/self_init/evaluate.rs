//! Evaluates the sources of `initialize`. Errors name a source, and never contain its value.

use std::collections::BTreeMap;
use std::env::VarError;

use anyhow::{Context as _, anyhow, bail};
use serde_json::{Value, json};

use super::redact::Redactor;
use crate::server::config::{Expression, InitializeStanza, Source};
use coffer_crypto::entropy::OsEntropy;
use coffer_template::credentials::CredentialHost;
use coffer_types::{Clock as _, Secret, SystemClock};

/// Inputs, and the requests that have run.
#[derive(Default)]
pub struct Evaluator {
    /// Each file is read once, because it may be a pipe.
    files: BTreeMap<String, Secret<String>>,
    /// `requests` and `responses`, by the names of both stanzas.
    history: Value,
    /// Removes evaluated values from error messages.
    pub redactor: Redactor,
}

impl Evaluator {
    /// Reads and converts all variables and files of the requests that may run.
    pub fn with_inputs(stanzas: &[InitializeStanza]) -> anyhow::Result<Self> {
        let mut evaluator = Self::default();
        let mut has_requests = false;
        for stanza in stanzas {
            if !evaluator.may_run(&stanza.when).with_context(|| format!("{stanza:?}"))? {
                continue;
            }
            for request in &stanza.requests {
                let name = || format!("{stanza:?}, request {:?}", request.name);
                if evaluator.may_run(&request.when).with_context(name)? {
                    evaluator.check_inputs(&request.fields).with_context(name)?;
                    has_requests = true;
                }
            }
        }
        anyhow::ensure!(has_requests, "`when` skips every request, so the cluster would have no login");
        Ok(evaluator)
    }

    fn may_run(&mut self, when: &Expression) -> anyhow::Result<bool> {
        self.check_inputs(when)?;
        Ok(when.needs_history() || self.evaluate(when)? == true)
    }

    fn check_inputs(&mut self, expression: &Expression) -> anyhow::Result<()> {
        if expression.needs_history() {
            return expression.children().into_iter().try_for_each(|child| self.check_inputs(child));
        }
        self.evaluate(expression).map(drop)
    }

    /// Stores a request for later sources. A failed request has no response.
    pub fn record(&mut self, stanza: &str, name: &str, mut request: Value, response: Option<Value>) {
        // OpenBao documents `data`, but its server has the name `map`.
        request["map"] = request["data"].clone();
        self.history["requests"][stanza][name] = request;
        if let Some(response) = response {
            self.history["responses"][stanza][name] = response;
        }
    }

    /// Returns the value of an expression.
    pub fn evaluate(&mut self, expression: &Expression) -> anyhow::Result<Value> {
        match expression {
            Expression::Literal(value) => Ok(value.clone()),
            Expression::List(items) => items.iter().map(|item| self.evaluate(item)).collect(),
            Expression::Map(members) => {
                members.iter().map(|(key, member)| Ok((key.clone(), self.evaluate(member).with_context(|| key.clone())?))).collect()
            }
            Expression::Typed(value_type, inner) => value_type.convert(self.evaluate(inner)?).map_err(anyhow::Error::msg),
            Expression::Source(source) => self.read(source).inspect(|value| self.redactor.add(value)),
        }
    }

    fn read(&mut self, source: &Source) -> anyhow::Result<Value> {
        match source {
            Source::Env { name, is_required } => match std::env::var(name) {
                Ok(value) => Ok(value.into()),
                Err(VarError::NotPresent) if !is_required => Ok(json!("")),
                Err(VarError::NotPresent) => bail!("the environment variable {name} is not set"),
                Err(VarError::NotUnicode(_)) => bail!("the environment variable {name} is not UTF-8"),
            },
            Source::File(path) => {
                if !self.files.contains_key(path) {
                    let content = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
                    self.files.insert(path.clone(), Secret::new(content));
                }
                Ok(json!(self.files[path].expose()))
            }
            Source::History(selector) => {
                let field =
                    selector.iter().try_fold(&self.history, |value, key| value.get(key).or_else(|| value.get(key.parse::<usize>().ok()?)));
                field.filter(|value| !value.is_null()).cloned().with_context(|| format!("{} has no value", selector.join(".")))
            }
            Source::Template(template, data) => {
                let mut data = self.evaluate(data)?;
                for key in ["requests", "responses"] {
                    data[key] = self.history[key].clone();
                }
                let mut host = CredentialHost { now: SystemClock.now(), entropy: &OsEntropy };
                template.render_text(&mut host, &data, coffer_template::OnMissingKey::Fail).map(Value::from).map_err(|error| {
                    self.redactor.add(&data);
                    anyhow!("template: {}", self.redactor.redact(&error.to_string()))
                })
            }
        }
    }
}
