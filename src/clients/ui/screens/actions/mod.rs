//! Forms for the core's endpoints: engines, tokens, audit, nodes, seal, replication. `action_form` renders and sends them.

mod identity;
pub mod mounts;
mod namespaces;
mod plugins;
mod replication;
mod server;
mod set;
mod sync;

use crate::action_form::ActionForm;
use crate::input::{Input, InputKind};
use crate::page_context::{NavSection, PageContext, ScreenError, ScreenOutcome};

/// Creates a form that posts to `base`, with default settings.
pub fn post(area: NavSection, title: &str, base: &str, button: &str, back: (&str, &str), inputs: Vec<Input>) -> ActionForm {
    ActionForm {
        title: title.to_owned(),
        about: String::new(),
        outcome: String::new(),
        objection: String::new(),
        done: String::new(),
        next: String::new(),
        area,
        method: "POST",
        base: base.to_owned(),
        pattern: "".into(),
        inputs,
        button: button.to_owned(),
        is_quiet: false,
        is_danger: false,
        has_preview: false,
        confirm: None,
        then: "",
        way: vec![(back.0.to_owned(), back.1.to_owned())],
    }
}

impl ActionForm {
    pub fn about(mut self, text: &str) -> Self {
        text.clone_into(&mut self.about);
        self
    }
    pub fn outcome(mut self, text: &str) -> Self {
        text.clone_into(&mut self.outcome);
        self
    }
    pub fn done(mut self, text: &str) -> Self {
        text.clone_into(&mut self.done);
        self
    }
    pub fn next(mut self, text: &str) -> Self {
        text.clone_into(&mut self.next);
        self
    }
    pub fn at(mut self, pattern: &'static str) -> Self {
        self.pattern = pattern.into();
        self
    }
    pub fn quiet(mut self) -> Self {
        self.is_quiet = true;
        self
    }
    pub fn danger(mut self) -> Self {
        self.is_danger = true;
        self
    }
    pub fn with_dry_run(mut self) -> Self {
        self.has_preview = true;
        self
    }
    pub fn deletes(mut self, confirm: &str) -> Self {
        (self.method, self.is_danger, self.confirm) = ("DELETE", true, Some(confirm.to_owned()));
        // The form deletes the object that was confirmed.
        self.inputs =
            self.inputs.into_iter().map(|input| if input.is_in_path && !confirm.is_empty() { input.fixed() } else { input }).collect();
        self
    }
}

pub fn choices(all: &[(&str, &str)]) -> InputKind {
    InputKind::Choice(all.iter().map(|(value, text)| ((*value).to_owned().into(), (*text).to_owned().into())).collect())
}

/// Shows the form `id`, or sends its request.
///
/// # Errors
/// If the form does not exist, or the session has expired.
pub async fn run(id: &str, ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    match find(id, ctx).await {
        Some(form) => form.show(ctx).await,
        None => Err(ScreenError::NotFound),
    }
}

/// Finds a form by its id, with initial values from the query.
pub async fn find(id: &str, ctx: &PageContext<'_>) -> Option<ActionForm> {
    let mut act = match id.split_once('-') {
        Some((what, table @ ("mounts" | "auth"))) => mounts::find(what, table == "auth", ctx).await?,
        Some((what, "plugin")) => plugins::find(what, &ctx.query)?,
        Some((what, "sync")) => sync::find(what, &ctx.query)?,
        _ if id.ends_with("-namespace") => namespaces::find(id, &ctx.query)?,
        _ => match server::tool(id).or_else(|| server::access(id)).or_else(|| server::nodes(id)).or_else(|| replication::find(id)) {
            Some(act) if act.base.starts_with("sys/replication/") => replication::complete(id, act, ctx).await,
            Some(act) => act,
            None => match set::find(id, ctx).await {
                Some(act) => act,
                None => identity::find(id, ctx).await?,
            },
        },
    };
    for input in act.inputs.iter_mut().filter(|input| !input.is_stored && input.name != crate::conflict::TAG) {
        if let Some(known) = ctx.query.get(&input.name) {
            known.clone_into(&mut input.value);
        }
    }
    Some(act)
}
