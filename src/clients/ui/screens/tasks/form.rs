//! Form of a task: renders it, and makes its API calls.

use maud::{Html, html};
use serde_json::{Value, json};

use super::list::label_of;
use super::offers::lists_of;
use super::{TaskScreen, Values, facts, outcome, template};
use crate::advice;
use crate::browser::{FormData, url};
use crate::call::{ApiCall, ApiError};
use crate::conflict;
use crate::input::{self, Input, InputKind};
use crate::page_context::{Screen, ScreenOutcome, data_of, texts};
use crate::parts::{self, StatusStyle};
use crate::policy_paths::PolicyNames;
use crate::screens::{mounts, sign_in};
use coffer_sdk::Operation;
use coffer_sdk::task_page::{List, Task, TaskCall, TaskInput, TaskInputKind};
use coffer_types::condition::Condition;

/// Outcome of a task's API calls.
struct TaskResult {
    values: Values,
    warnings: Vec<String>,
    /// The last call, to be shown as a command.
    call: ApiCall,
}

fn selection(names: Vec<String>) -> InputKind {
    if names.is_empty() {
        InputKind::Line
    } else {
        InputKind::Choice(names.into_iter().map(|name| (name.clone().into(), name.into())).collect())
    }
}

impl TaskScreen<'_> {
    /// Returns the stored values of the fields and their tag, if the page's address names an object.
    async fn stored(&self, task: &Task) -> (Option<Values>, String) {
        let Some(path) = template::path(task.stored, &self.mount.path, &self.known()).filter(|_| !task.stored.is_empty()) else {
            return (None, String::new());
        };
        let conflict::Tagged { data, tag } = self.ctx.tagged(&ApiCall::read(path)).await;
        (data.ok(), tag)
    }

    /// Reports whether `call` creates an object of a list, under a name that the user types.
    fn creates(&self, task: &Task, call: &TaskCall) -> bool {
        let has_new_name = task.inputs.iter().any(|input| input.name == "name" && matches!(input.kind, TaskInputKind::Line));
        let is_edit = !task.stored.is_empty() && self.ctx.query.get("name").is_some();
        let is_item = self.page.tabs.iter().flat_map(lists_of).any(|list| list.item == call.path);
        has_new_name && !is_edit && is_item && call.operation == Operation::Update
    }

    fn condition(&self, task: &Task, call: &TaskCall) -> Option<Condition> {
        if call.keeps_existing || self.creates(task, call) {
            return Some(Condition::Absent);
        }
        conflict::condition(&self.ctx.form).filter(|_| call.path == task.stored && call.operation.is_write())
    }

    /// Returns the names in the user's policies for which the task is allowed; none if a wildcard allows others too.
    async fn allowed_names(&self, task: &Task) -> Vec<String> {
        let (PolicyNames { complete, examples }, rights) = (self.policy_names(&[task.id]), self.rights(&[task.id], &[""]).await);
        let is_allowed = |name: &String| self.is_allowed(task, name, &rights);
        if examples.iter().any(is_allowed) { Vec::new() } else { complete.into_iter().filter(is_allowed).collect() }
    }

    /// Returns the list and the label of the object that a task is about.
    async fn subject(&self, task: &Task) -> Option<(&'static List, String)> {
        let name = self.ctx.form.get("name").or_else(|| self.ctx.query.get("name"))?;
        let is_about = |list: &&List| list.tasks.contains(&task.id) || task.calls.iter().any(|call| call.path == list.item);
        let list = self.page.tabs.iter().flat_map(lists_of).find(is_about)?;
        Some((list, if list.name.is_empty() { name.to_owned() } else { label_of(list, name, &self.object(list, name, None).await) }))
    }

    async fn kind(&self, task: &Task, declared: &TaskInput) -> InputKind {
        match declared.kind {
            TaskInputKind::Line => InputKind::Line,
            TaskInputKind::Secret => InputKind::Secret,
            TaskInputKind::Text | TaskInputKind::Statements | TaskInputKind::Encoded => InputKind::Text,
            TaskInputKind::Number => InputKind::Number,
            TaskInputKind::Flag => InputKind::Flag,
            TaskInputKind::Duration => InputKind::Duration,
            TaskInputKind::List => InputKind::List,
            TaskInputKind::Map => InputKind::Map,
            TaskInputKind::NameIn(path) => {
                let allowed = if declared.name == "name" { self.allowed_names(task).await } else { Vec::new() };
                if !allowed.is_empty() {
                    return selection(allowed);
                }
                selection(self.ctx.names(&ApiCall::list(format!("{}{path}", self.mount.path))).await.unwrap_or_default())
            }
            TaskInputKind::OtherMount => {
                let all = mounts::all(self.ctx, self.mount.is_auth).await.unwrap_or_default();
                let others = all.into_iter().filter(|mount| mount.kind == self.mount.kind && mount.path != self.mount.path);
                selection(others.map(|mount| mount.name().to_owned()).collect())
            }
            TaskInputKind::Choice(choices) => {
                InputKind::Choice(choices.iter().map(|(value, label)| ((*value).into(), (*label).into())).collect())
            }
        }
    }

    /// Returns the fields with their values. The first form of a mount has no stored values: those are only defaults of the API.
    async fn inputs(&self, task: &Task, is_first: bool) -> Vec<Input> {
        let (stored, tag) = if is_first { Default::default() } else { self.stored(task).await };
        let mut inputs = Vec::from_iter((!tag.is_empty()).then(|| conflict::input(&tag)));
        for declared in task.inputs {
            let given = self.ctx.query.get(declared.name);
            // The name of an existing object cannot be changed.
            if stored.is_some() && given.is_some() {
                continue;
            }
            let mut input = Input::new(declared.name, declared.label, self.kind(task, declared).await).help(declared.help);
            input.value = given.unwrap_or(declared.value).to_owned();
            input.is_encoded = matches!(declared.kind, TaskInputKind::Encoded);
            (input.is_required, input.is_rare) = (declared.is_required, declared.is_rare);
            if let Some(value) = stored.as_ref().and_then(|stored| stored.get(declared.name)).filter(|value| !value.is_null()) {
                let text = match (declared.kind, value) {
                    (TaskInputKind::Statements, value) => texts(value).join("\n"),
                    _ => Input::text_of(&input.kind, value),
                };
                input = input.stored(text);
            }
            inputs.push(input);
        }
        inputs
    }

    /// Creates an API call. `data` has the fields of the form, `values` all values.
    fn call(&self, task_call: &TaskCall, data: &Values, values: &Values) -> Option<ApiCall> {
        let path = template::path(task_call.path, &self.mount.path, values)?;
        let fill = |fields: &[(&str, &str)]| -> Values {
            fields.iter().filter_map(|(name, text)| Some(((*name).to_owned(), template::value(text, values)?))).collect()
        };
        let body = if task_call.body.is_empty() {
            let templates = task_call.extra.iter().map(|(_, text)| *text).chain([task_call.path]);
            let used: Vec<&str> = templates.flat_map(template::placeholders).collect();
            let mut body: Values =
                data.iter().filter(|(name, _)| !used.contains(&name.as_str())).map(|(k, v)| (k.clone(), v.clone())).collect();
            body.extend(fill(task_call.extra));
            body
        } else {
            fill(task_call.body)
        };
        Some(match task_call.operation {
            Operation::Read => ApiCall::read(path),
            Operation::List => ApiCall::list(path),
            Operation::Delete => ApiCall::delete(path),
            Operation::Patch => ApiCall { method: "PATCH", ..ApiCall::write(path, Value::Object(body)) },
            _ => ApiCall::write(path, Value::Object(body)),
        })
    }

    async fn run(&self, task: &Task, data: &Values) -> Result<TaskResult, ApiError> {
        let mut result = TaskResult { values: self.known(), warnings: Vec::new(), call: ApiCall::default() };
        result.values.extend(self.stored(task).await.0.unwrap_or_default());
        result.values.extend(data.clone());
        let secret: Vec<String> =
            task.inputs.iter().filter(|input| matches!(input.kind, TaskInputKind::Secret)).map(|input| input.name.to_owned()).collect();
        for (at, task_call) in task.calls.iter().enumerate() {
            if !task_call.requires.is_empty() && !data.contains_key(task_call.requires) {
                continue;
            }
            let call = self.call(task_call, data, &result.values);
            let call = call.ok_or_else(|| ApiError::because("a value is missing, or not valid in a path"))?;
            let call = call.hiding(secret.clone()).only_if(self.condition(task, task_call));
            let response = match self.ctx.submit(&call).await {
                Ok(response) => response,
                Err(error) if error.is_conflict() && task_call.keeps_existing => {
                    result.warnings.push(format!("{} already exists, and is unchanged.", call.path));
                    continue;
                }
                Err(error) if at == 0 => return Err(error),
                Err(error) => {
                    return Err(ApiError::because(format!("{} (at step {} of {}: {})", error.text(), at + 1, task.calls.len(), call.path)));
                }
            };
            result.warnings.extend(texts(&response["warnings"]));
            if response["lease_duration"].as_u64().is_some_and(|seconds| seconds > 0) {
                let seconds = response["lease_duration"].as_u64().unwrap_or(0);
                let expires = coffer_types::Timestamp(self.ctx.node.now().0.saturating_add(seconds.saturating_mul(1000)));
                result.values.insert("lease_expires".to_owned(), expires.rfc3339().into());
                result.values.insert("lease_duration".to_owned(), seconds.into());
                result.values.insert("lease_id".to_owned(), response["lease_id"].clone());
            }
            if let Value::Object(auth) = &response["auth"] {
                result.values.extend(auth.clone());
            }
            // Some system endpoints have their fields outside of `data`.
            if let Some(address) = response["leader_address"].as_str() {
                result.values.insert("leader_address".to_owned(), address.into());
            }
            result.values.extend(data_of(response));
            result.call = call;
        }
        Ok(result)
    }

    /// Shows a task, or runs it.
    pub(super) async fn form(&self, task: &'static Task) -> ScreenOutcome {
        let inputs = self.inputs(task, false).await;
        // The task may delete the object that has the label.
        let subject = self.subject(task).await;
        let title = self.title(task, subject.as_ref().map(|(_, label)| label.as_str()));
        let (mut errors, mut form) = (Vec::new(), self.ctx.form.clone());
        if self.ctx.is_sent() && task.choices.is_empty() {
            match input::read(&inputs, &self.ctx.form) {
                Err(wrong) => errors = wrong,
                Ok((_, mut data)) => {
                    data.remove(conflict::TAG);
                    for declared in task.inputs.iter().filter(|declared| matches!(declared.kind, TaskInputKind::Statements)) {
                        if let Some(text) = data.get_mut(declared.name) {
                            *text = if text == "" { json!([]) } else { json!([text]) };
                        }
                    }
                    if task.tests_provider {
                        return sign_in::test(self.ctx, self.mount.name(), data, &self.home_of(task)).await;
                    }
                    match self.run(task, &data).await {
                        Ok(result) => return self.done(task, title, subject, result),
                        Err(error) if error.is_conflict() && form.get(conflict::TAG).is_none() => errors.push(conflict::EXISTS.to_owned()),
                        Err(error) if error.is_conflict() => (errors, form) = conflict::resolve(&inputs, &form),
                        Err(error) => errors.push(error.text_with_path()),
                    }
                }
            }
        }
        let removal = task.calls.iter().find(|call| task.is_danger && call.operation == Operation::Delete);
        let preview = match removal.and_then(|call| self.call(call, &Values::new(), &self.known())) {
            Some(call) => self.ctx.removal_preview(&call.path).await,
            None => html! {},
        };
        let body = html! { (preview) (self.body(task, &inputs, &form, &errors, false)) };
        let mut screen = self.breadcrumbs(Screen::new(self.area(), title, body)).breadcrumb(self.mount.name(), self.home_of(task));
        screen.status = if errors.is_empty() { 200 } else { 422 };
        screen.into()
    }

    fn title(&self, task: &Task, label: Option<&str>) -> String {
        match self.ctx.query.get("name").map(|name| label.unwrap_or(name)) {
            Some(name) if task.inputs.iter().all(|input| input.name != "name") || !task.stored.is_empty() => {
                format!("{}: {name}", task.title)
            }
            _ => task.title.to_owned(),
        }
    }

    /// Renders a task for a new mount.
    pub(super) async fn first_form(&self, task: &'static Task) -> Html {
        html! { h2 { (task.title) } (self.body(task, &self.inputs(task, true).await, &self.ctx.form, &[], true)) }
    }

    fn body(&self, task: &Task, inputs: &[Input], form: &FormData, errors: &[String], is_first: bool) -> Html {
        if !task.choices.is_empty() {
            let choices = task.choices.iter().filter_map(|id| self.task(id));
            return html! {
                @if !task.about.is_empty() { p.lead { (task.about) } }
                ul.tiles { @for choice in choices { li { a href=(url(&self.base(), &[("task", choice.id)])) { strong { (choice.title) } span { (choice.about) } } } } }
            };
        }
        let name = self.ctx.query.text("name");
        html! {
            section.card.form {
                @if !task.about.is_empty() { p.lead { (task.about) } }
                @if !errors.is_empty() { (parts::notice(StatusStyle::Bad, html! { strong { "The request failed" } ul { @for error in errors { li { (error) } } } })) }
                form method="post" action=(url(&self.base(), &[("task", task.id), ("name", name)])) data-focus data-leaves[task.tests_provider] {
                    (input::show_all(inputs, self.ctx.is_sent().then_some(form)))
                    div.actions {
                        button.button.(if task.is_danger { "danger" } else { "main" }) type="submit" { (task.button) }
                        @if !is_first { a.button href=(self.home_of(task)) { "Cancel" } }
                    }
                }
            }
        }
    }

    fn done(&self, task: &Task, title: String, subject: Option<(&List, String)>, result: TaskResult) -> ScreenOutcome {
        let home = self.home_of(task);
        if task.results.is_empty() {
            let object = subject.as_ref().map(|(list, label)| (*list, label.as_str()));
            let sentence = outcome::sentence(self.mount.name(), task, object);
            let message = advice::message(sentence, result.warnings);
            return ScreenOutcome::Redirect { to: home, message, cookies: Vec::new() };
        }
        let fields = task.results.iter().map(|(field, _)| field.strip_prefix("base64:").unwrap_or(field));
        let shown: Values = fields.filter_map(|field| Some((field.to_owned(), result.values.get(field)?.clone()))).collect();
        // Tasks that show a stored secret can be repeated.
        let is_once = parts::has_secret(&Value::Object(shown)) && !task.button.starts_with("Show ");
        let has_lease = result.values.get("lease_id").and_then(Value::as_str).is_some_and(|id| !id.is_empty());
        let ends_with_session = self.ctx.session.as_ref().is_some_and(|session| session.is_own);
        let body = html! {
            @if !result.warnings.is_empty() { (parts::notice(StatusStyle::Busy, html! { @for text in &result.warnings { p { (text) } } })) }
            @if is_once { (parts::notice(StatusStyle::Plain, html! { "This is shown once. Copy what you need before you leave." })) }
            section.card data-once[is_once] { (facts(task.results, &result.values, parts::copyable)) }
            @if has_lease {
                p.help { "The credentials are revoked earlier if " a href="/ui/you" { "your token" } " expires or is revoked." @if ends_with_session { " " strong { "Signing out revokes them." } } }
            }
            div.actions { (parts::done(&home)) }
        };
        let screen = self.breadcrumbs(Screen::new(self.area(), title, body)).breadcrumb(self.mount.name(), home);
        screen.call(result.call).into()
    }
}
