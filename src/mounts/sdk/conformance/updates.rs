//! One way to update: a field that is not sent keeps its value, `null` clears it, and a read returns what was written.
//!
//! The check covers each declared field of each endpoint that can be written and read, with `POST` and with `PATCH`. Write-only fields are
//! followed in the stored rows. External tasks run only with [`Servers`]. Required fields and exceptions are in the engine's `updates.txt`
//! ([`super::update_notes`]); an exception that is not needed is a fault too.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Map, Value, json};

use super::example_path;
use super::samples::{candidates, is_cleared, is_same};
use super::update_notes::{Case, Notes, Rule};
use crate::harness::Harness;
use crate::root_rotation::UNDELETE;
use crate::{Access, Body, EngineError, EngineKind, Field, FieldType, Operation, Route};

/// Result of [`check_updates`].
#[derive(Debug, Default)]
pub struct UpdateReport {
    /// Number of checked endpoints. `POST` and `PATCH` count separately.
    endpoints: usize,
    /// Number of fields that were written, in all endpoints.
    fields: usize,
    /// Number of violations that an exception covers.
    excepted: usize,
    /// Violations without an exception, and exceptions without a violation.
    faults: Vec<String>,
}

impl UpdateReport {
    /// Prints the numbers, and fails the test if there are faults.
    #[allow(clippy::print_stdout, reason = "the output of a test")]
    pub fn finish(&self) {
        println!("checked {} fields of {} endpoints, with {} exceptions", self.fields, self.endpoints, self.excepted);
        assert!(self.faults.is_empty(), "correct the handlers, or `updates.txt` in their folders:\n{}", self.faults.join("\n"));
    }
}

/// Starts the in-memory servers that the writes of an engine call.
pub type Servers = Option<fn(&mut Harness)>;

/// Checks the updates of an engine kind with the statements in `notes`, and adds the result to `report`.
pub async fn check_updates(kind: &EngineKind, options: &[(&str, &str)], servers: Servers, notes: &Path, report: &mut UpdateReport) {
    Checker { kind, options, servers, notes: &Notes::read(notes), report, used: BTreeSet::new() }.check_engine().await;
}

struct Checker<'c> {
    kind: &'c EngineKind,
    options: &'c [(&'c str, &'c str)],
    servers: Servers,
    notes: &'c Notes,
    report: &'c mut UpdateReport,
    /// Indexes of the exceptions that have covered a violation.
    used: BTreeSet<usize>,
}

/// Object under test, in a mount of its own.
struct Object {
    harness: Harness,
    local: &'static [&'static str],
    runs_tasks: bool,
    /// Names in responses that differ, with those of their fields.
    response_names: Vec<(String, String)>,
    path: String,
    operation: Operation,
    /// Fields that each update must contain.
    repeated: Map<String, Value>,
}

impl Object {
    async fn send(&mut self, operation: Operation, path: &str, data: Value) -> Result<(), EngineError> {
        let (txn, reply) = self.harness.run(operation, path, data).await?;
        assert!(self.harness.commit(txn), "no other request writes");
        if let Some(task) = reply.intent.filter(|_| self.runs_tasks) {
            self.harness.run_external_task(&task).await?;
        }
        Ok(())
    }

    async fn update(&mut self, field: Option<(&Field, &Value)>) -> Result<(), EngineError> {
        let (path, data) = (self.path.clone(), with_field(&self.repeated, field));
        self.send(self.operation, &path, data).await
    }

    /// Returns the data of a read by the names of the fields. A response may group fields in an object.
    async fn read(&self) -> Option<Value> {
        let Body::Data(data) = self.harness.run(Operation::Read, &self.path, Value::Null).await.ok()?.1.body else { return None };
        let grouped = data.values().filter_map(Value::as_object).flatten().chain(&data).map(|(name, value)| (name.clone(), value.clone()));
        let renamed = self.response_names.iter().filter_map(|(name, field)| Some((field.clone(), data.get(name)?.clone())));
        Some(grouped.chain(renamed).collect())
    }

    /// Returns the field's value in a read. For a field that reads don't return: whether a stored row contains the text `sample`.
    async fn observe(&self, field: &Field, sample: &Value) -> (Value, bool) {
        let value = self.read().await.unwrap_or_default()[field.name].clone();
        let (mut txn, mount) = (self.harness.begin(), &self.harness.mount);
        let (mut storage, mut names) = (txn.storage(&mount.id, mount.scope, self.local), vec![String::new()]);
        while let Some(name) = names.pop().filter(|_| value.is_null() && sample.is_string()) {
            if name.is_empty() || name.ends_with('/') {
                names.extend(storage.list_all(&name).unwrap().iter().map(|child| [name.as_str(), child].concat()));
            } else if storage.get(&name).unwrap().is_some_and(|row| String::from_utf8_lossy(row.expose()).contains(&sample.to_string())) {
                return (value, true);
            }
        }
        (value, false)
    }
}

fn with_field(fields: &Map<String, Value>, field: Option<(&Field, &Value)>) -> Value {
    fields.clone().into_iter().chain(field.map(|(field, value)| (field.name.to_owned(), value.clone()))).collect()
}

impl Checker<'_> {
    async fn check_engine(mut self) {
        let (engine, notes, fields_before) = (Harness::new(self.kind, self.options).engine, self.notes, self.report.fields);
        let mut patterns = BTreeSet::new();
        for route in engine.routes().into_iter().filter(|route| matches!(route.access, Access::Policy | Access::Sudo)) {
            let read = engine.find(Operation::Read, &example_path(route.pattern)).map(|(read, _)| read.pattern);
            if read != Ok(route.pattern) || route.fields.declared().all(|field| field.is_refused) {
                continue;
            }
            for operation in [Operation::Update, Operation::Patch].into_iter().filter(|operation| route.supports(*operation)) {
                patterns.insert(route.pattern);
                self.check_endpoint(route, operation).await;
            }
        }
        if self.report.fields == fields_before {
            self.violation(Rule::Fields, "", "*", "no field was checked");
        }
        let unknown = notes.cases.iter().filter(|case| !patterns.contains(case.pattern.as_str()));
        self.report.faults.extend(unknown.map(|case| format!("{} {}: no such endpoint to check", self.kind.name, case.pattern)));
        for (_, stale) in notes.exceptions.iter().enumerate().filter(|(index, _)| !self.used.contains(index)) {
            let pattern = stale.pattern.as_deref().unwrap_or_default();
            self.report.faults.push(format!("{} {pattern}: stale exception {:?} {}", self.kind.name, stale.content, stale.field));
        }
    }

    /// Records a violation. An exception for `*` covers all fields of its endpoint.
    fn violation(&mut self, rule: Rule, pattern: &str, field: &str, text: &str) {
        let find = |field| self.notes.exceptions.iter().position(|note| note.content == rule && note.applies_to(pattern, field));
        if let Some(index) = find(field).or_else(|| find("*")) {
            self.used.insert(index);
            self.report.excepted += 1;
        } else {
            self.report.faults.push(format!("{} {pattern}: {rule:?} {field}: {text:.200}", self.kind.name));
        }
    }

    /// Creates the object of `case`, with a further field if there is one.
    async fn create(&self, case: &Case, operation: Operation, field: Option<(&Field, &Value)>) -> Result<Object, EngineError> {
        let path = case.path.clone().unwrap_or_else(|| example_path(&case.pattern));
        let mut harness = Harness::new(self.kind, self.options);
        harness.repeats_tasks = false;
        let runs_tasks = self.servers.map(|start| start(&mut harness)).is_some();
        let response_names = self.notes.response_names.iter().filter(|note| note.applies_to(&case.pattern, &note.field));
        let response_names = response_names.map(|note| (note.content.clone(), note.field.clone())).collect();
        let mut object =
            Object { harness, local: self.kind.local, runs_tasks, response_names, path: path.clone(), operation, repeated: Map::new() };
        for (path, data) in &self.notes.setups[..case.setups] {
            object
                .send(Operation::Update, path, data.clone())
                .await
                .unwrap_or_else(|error| panic!("{} setup {path}: {error}", self.kind.name));
        }
        object.send(Operation::Update, &path, with_field(&case.required, field)).await?;
        Ok(object)
    }

    /// Checks each field with the first object that accepts it, and again with each object that requires it.
    async fn check_endpoint(&mut self, route: &Route, operation: Operation) {
        let pattern = route.pattern;
        let mut cases: Vec<Case> = self.notes.cases.iter().filter(|case| case.pattern == pattern).cloned().collect();
        if cases.is_empty() {
            cases.push(Case { pattern: pattern.to_owned(), setups: self.notes.setups.len(), ..Case::default() });
        }
        let is_in_path = |name| pattern.split('/').any(|part| part.strip_prefix([':', '*']) == Some(name));
        let fields: Vec<&Field> =
            route.fields.declared().filter(|field| !field.is_refused && !is_in_path(field.name) && field.name != UNDELETE.name).collect();
        let (mut written, mut initial) = (BTreeSet::new(), Vec::new());
        for case in &cases {
            let mut object = match self.create(case, operation, None).await {
                Ok(object) => object,
                Err(error) => return self.violation(Rule::Create, pattern, "*", &error.to_string()),
            };
            let Some(created) = object.read().await else { return self.violation(Rule::Create, pattern, "*", "a read returns no data") };
            let mut repeated = Map::new();
            if let Err(error) = object.update(None).await {
                self.violation(Rule::Partial, pattern, "*", &error.to_string());
                repeated.clone_from(&case.required);
            }
            initial.push((case, created.clone()));
            for field in &fields {
                if written.contains(field.name) && !case.required.contains_key(field.name) {
                    continue;
                }
                let Some((object, sample)) = self.write(case, operation, &repeated, field, &created[field.name]).await else { continue };
                written.insert(field.name);
                let defaults = initial.iter().filter(|(case, _)| !case.required.contains_key(field.name));
                let defaults: Vec<&Value> = defaults.map(|(_, created)| &created[field.name]).collect();
                self.check_field(pattern, object, field, &sample, &defaults).await;
            }
        }
        for field in fields.iter().filter(|field| !written.contains(field.name)) {
            self.violation(Rule::Write, pattern, field.name, "no sample value is accepted");
        }
        self.report.endpoints += 1;
        self.report.fields += written.len();
    }

    /// Returns an object with a sample value in `field`: from an update, or else from its creation.
    async fn write(
        &self,
        case: &Case,
        operation: Operation,
        repeated: &Map<String, Value>,
        field: &Field,
        current: &Value,
    ) -> Option<(Object, Value)> {
        let declared = self.notes.samples.iter().filter(|note| note.applies_to(&case.pattern, field.name));
        let mut samples: Vec<Value> = declared.map(|note| note.content.clone()).collect();
        if samples.is_empty() {
            samples = candidates(field, current, &self.notes.certificate);
        }
        let mut object = Object { repeated: repeated.clone(), ..self.create(case, operation, None).await.ok()? };
        for sample in &samples {
            if object.update(Some((field, sample))).await.is_ok() {
                return Some((object, sample.clone()));
            }
        }
        if let Some(sample) = case.required.get(field.name) {
            return Some((object, sample.clone()));
        }
        for sample in samples {
            if let Ok(object) = self.create(case, operation, Some((field, &sample))).await {
                return Some((Object { repeated: repeated.clone(), ..object }, sample));
            }
        }
        None
    }

    /// `defaults`: the values of objects that were created without the field.
    async fn check_field(&mut self, pattern: &str, mut object: Object, field: &Field, sample: &Value, defaults: &[&Value]) {
        let (operation, written) = (object.operation, object.observe(field, sample).await);
        if !is_same(field, sample, &written.0) {
            self.violation(Rule::Read, pattern, field.name, &format!("{operation:?} wrote {:.40}, read {}", sample.to_string(), written.0));
        }
        if !object.repeated.contains_key(field.name) && object.update(None).await.is_ok() {
            let updated = object.observe(field, sample).await;
            if updated != written {
                self.violation(Rule::Keep, pattern, field.name, &format!("{operation:?} changed {written:?} to {updated:?}"));
            }
        }
        // After a violation above, the value is gone. Fields that cannot be changed reject this write.
        let _ = object.update(Some((field, sample))).await;
        let null = if field.field_type == FieldType::Duration { json!(0) } else { Value::Null };
        match object.update(Some((field, &null))).await {
            Ok(()) => {
                let (value, is_stored) = object.observe(field, sample).await;
                if is_stored || !is_cleared(field, &value) && !defaults.contains(&&value) {
                    self.violation(
                        Rule::Clear,
                        pattern,
                        field.name,
                        &format!("{operation:?} with {null} left {value} (stored: {is_stored})"),
                    );
                }
            }
            Err(EngineError::Invalid(_) | EngineError::AsFailure(_)) => {}
            Err(error) => self.violation(Rule::Clear, pattern, field.name, &error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FieldType::Text;
    use crate::Handler::SyncHandler;
    use crate::{Call, Endpoint, Engine, Fields, MountClass, Reply, Storage, open};

    struct Faulty;
    impl Engine for Faulty {}

    const FIELDS: &[Field] = &[
        Field::new("correct", Text, ""),
        Field::new("dropped", Text, ""),
        Field::new("reset", Text, ""),
        Field::new("sticky", Text, ""),
        Field::new("secret", Text, ""),
    ];
    static ENDPOINTS: &[Endpoint<Faulty>] = &[
        Endpoint::new("config", &[Operation::Read], "", SyncHandler(read)),
        Endpoint::new("config", &[Operation::Update], "", SyncHandler(write)).fields(Fields::Typed(&[FIELDS])),
    ];

    fn read(_: &Faulty, _: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let mut stored: Map<String, Value> = storage.get_json("config")?.unwrap_or_default();
        stored.remove("secret");
        Ok(Reply::data(stored))
    }

    fn write(_: &Faulty, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let mut stored: Map<String, Value> = storage.get_json("config")?.unwrap_or_default();
        stored.retain(|name, _| name != "reset" && name != "secret");
        stored.extend(call.data().0.clone().into_iter().filter(|(name, value)| name != "dropped" && (name != "sticky" || value != "")));
        storage.put_json("config", &stored);
        Ok(Reply::empty())
    }

    async fn faults(kind: &EngineKind, notes: &str) -> Vec<String> {
        let mut report = UpdateReport::default();
        Checker { kind, options: &[], servers: None, notes: &Notes::parse(notes), report: &mut report, used: BTreeSet::new() }
            .check_engine()
            .await;
        report.faults.iter().map(|fault| fault.split(": ").nth(1).unwrap().to_owned()).collect()
    }

    #[tokio::test]
    async fn violations_and_stale_exceptions_are_faults() {
        let kind = EngineKind::new("faulty", MountClass::Secret, |_| open(Faulty, ENDPOINTS));
        let expected = ["Read dropped", "Keep reset", "Clear sticky", "Keep secret", "stale exception Read correct"];
        assert_eq!(faults(&kind, "except read secret,correct: Write-only.").await, expected);
        let empty = EngineKind::new("empty", MountClass::Secret, |_| open(Faulty, &ENDPOINTS[..1]));
        assert_eq!(faults(&empty, "").await, ["Fields *"]);
    }
}
