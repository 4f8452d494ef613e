//! Renders templates, again whenever one of their secrets is due or has changed.
//!
//! A file is written, and its command run, only if the content has changed. A failure leaves the old file and is retried with exponential
//! back-off. Not here: the template engine (`coffer_template`), the supervised process (`agent::supervisor`).

mod certificate;
mod changes;
mod command;
#[cfg(test)]
mod function_tests;
mod functions;
mod reading;
mod reuse;
mod secrets;
#[cfg(test)]
mod template_tests;

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::secrets::SavedLease;

use self::changes::{Change, Subscription};
use self::reading::{ExtraFile, TemplateSources};
use self::reuse::{Reuse, Trial};
use self::secrets::{SecretQuery, Secrets};
use super::auth::{Session, TokenRejectionNotifier, TokenWatch, until};
use super::config::{Command, Config, Output, Rendering, Source, TemplateConfig};
use super::file::Owner;
use super::lifetime::with_jitter;
use super::persist::{CacheFile, SavedState};
use super::{blocking, file};
use coffer_cli::{Client, Connection};
use coffer_config_file::read_text;
use coffer_template::Template;
use coffer_types::{Backoff, Clock, SystemClock};

/// Shortest pause between two rounds after changes, so that a burst of writes runs a command once.
const CHANGE_PAUSE: Duration = Duration::from_millis(500);

/// The variables of a supervised process.
pub type Variables = BTreeMap<String, String>;

/// All templates of a configuration, parsed.
#[derive(Debug, Default)]
pub struct Plan {
    templates: Vec<ParsedTemplate>,
    rendering: Rendering,
}

#[derive(Debug)]
struct ParsedTemplate {
    template: Template,
    /// File of the template, for errors.
    origin: String,
    stanza: TemplateConfig,
}

impl Plan {
    /// Parses the templates of a configuration.
    ///
    /// # Errors
    /// The first mistake, with its location.
    pub fn read(config: &Config) -> Result<Self, String> {
        let ready = |stanza: &TemplateConfig| {
            let (text, origin) = match &stanza.source {
                Source::File(path) => {
                    let text = read_text(path).map_err(|error| format!("cannot read the template {}: {error}", path.display()))?;
                    (text, path.display().to_string())
                }
                Source::Contents(text, position) => (text.clone(), format!("{position}, contents")),
            };
            let template =
                Template::parse(&text, &stanza.delimiters, &functions::DIALECT).map_err(|parse_error| format!("{origin}:{parse_error}"))?;
            if let Some(name) = functions::first_denied(&template, &stanza.denied_functions) {
                return Err(format!("{origin}: function {name:?} is disabled by function_denylist"));
            }
            Ok::<_, String>(ParsedTemplate { template, origin, stanza: stanza.clone() })
        };
        Ok(Self { templates: config.templates.iter().map(ready).collect::<Result<_, _>>()?, rendering: config.rendering.clone() })
    }
}

/// Result of one round.
#[derive(Debug, Default)]
struct RenderPass {
    failures: Vec<String>,
    /// Commands to run, each once for all its files.
    commands: Vec<Command>,
    variables: Variables,
    due: Option<std::time::Instant>,
    was_refused: bool,
}

/// The rendering task.
pub struct Renderer {
    /// Connection to the server.
    pub connection: Connection,
    /// Templates, which a reload may change.
    pub plans: watch::Receiver<Arc<Plan>>,
    /// The agent's token.
    pub sessions: TokenWatch,
    /// Notified when the server refuses the token.
    pub doubts: TokenRejectionNotifier,
    /// Receives the variables, once all are rendered.
    pub variables: watch::Sender<Option<Variables>>,
    /// Delays after failures.
    pub backoff: Backoff,
    /// Most retries of a round.
    pub retries: u32,
    /// Whether to stop once all files are written.
    pub only_once: bool,
    /// State of the previous agent. Its leases are used if its token is still valid.
    pub restored: Option<SavedState>,
    /// Receives the token and the leases after each round.
    pub cache_file: Option<CacheFile>,
}

impl Renderer {
    /// Runs until the agent stops; with `only_once`, until all files are written.
    ///
    /// # Errors
    /// With `exit_on_retry_failure`: a template that fails after all retries, or a failed command.
    pub async fn run(mut self) -> Result<(), String> {
        let mut backoff = self.backoff;
        let mut failed = 0;
        let mut current: Option<(Arc<Session>, Secrets)> = None;
        let mut subscription = None;
        let connection = Connection { retries: 0, ..self.connection.clone() };
        let client = Client::at(connection).map_err(|failure| failure.text)?;
        loop {
            let plan = self.plans.borrow_and_update().clone();
            let session = self.sessions.borrow_and_update().clone();
            let Some(session) = session else {
                changed(&mut self.sessions).await;
                continue;
            };
            let client = client.clone().with_token(Some(session.token.clone()));
            let mut asking = match current.take().filter(|(before, _)| Arc::ptr_eq(before, &session)) {
                Some((_, secrets)) => secrets,
                // Leases are revoked with the token that requested them.
                None => {
                    subscription = None;
                    let mut secrets = Secrets::new(client.clone(), plan.rendering.clone());
                    if let Some(restored) = self.restored.take().filter(|state| state.token.ct_eq(session.token.expose().as_bytes())) {
                        secrets.restore(restored.leases);
                    }
                    secrets
                }
            };
            let shared = plan.clone();
            // A wrapped token belongs to the client that unwraps it.
            let saved = self.cache_file.clone().filter(|_| session.wrapped.is_none()).map(|file| (file, session.clone()));
            let (asking, round) = blocking(move || {
                let round = render_all(&shared, &mut asking);
                if let Some((file, session)) = saved {
                    file.save(&session.token, asking.leases());
                }
                (asking, round)
            })
            .await;
            let (_, secrets) = current.insert((session, asking));
            if !self.only_once && secrets.has_watched_paths() {
                subscription.get_or_insert_with(|| Subscription::start(client, self.backoff));
            }
            let due = if round.failures.is_empty() {
                backoff.reset();
                failed = 0;
                if !round.variables.is_empty() {
                    self.variables.send_if_modified(|current| {
                        let has_changed = current.as_ref() != Some(&round.variables);
                        *current = Some(round.variables);
                        has_changed
                    });
                }
                round.due.map(Instant::from_std)
            } else {
                failed += 1;
                let wait = with_jitter(backoff.next_delay());
                for reason in &round.failures {
                    tracing::error!(reason, ?wait, "failed to render a template, retrying");
                }
                if round.was_refused {
                    self.doubts.notify();
                }
                if failed > self.retries && plan.rendering.exit_on_retry_failure {
                    return Err(format!("failed to render a template after {failed} attempts: {}", round.failures.join("; ")));
                }
                Some(Instant::now() + wait)
            };
            for command in &round.commands {
                if let Err(reason) = command::run(command).await {
                    let message = format!("the command {:?} failed: {reason}", command.words);
                    if plan.rendering.exit_on_retry_failure {
                        return Err(message);
                    }
                    tracing::error!("{message}");
                }
            }
            if self.only_once && failed == 0 {
                return Ok(());
            }
            self.wait_for_round(due, secrets, &mut subscription).await;
        }
    }

    /// Waits until a secret is due or has changed, or there is another token or plan.
    async fn wait_for_round(&mut self, mut due: Option<Instant>, secrets: &mut Secrets, subscription: &mut Option<Subscription>) {
        let earliest = Instant::now() + CHANGE_PAUSE;
        loop {
            tokio::select! {
                () = until(due) => return,
                () = changed(&mut self.sessions) => return,
                Ok(()) = self.plans.changed() => return,
                Some(change) = next_change(subscription) => if secrets.invalidate(&change) {
                    due = Some(due.map_or(earliest, |due| due.min(earliest)));
                },
            }
        }
    }
}

/// Waits for a change. Returns `None` without a subscription.
async fn next_change(subscription: &mut Option<Subscription>) -> Option<Change> {
    subscription.as_mut()?.next().await
}

/// Waits for another token. Never returns once the agent stops.
async fn changed(sessions: &mut TokenWatch) {
    if sessions.changed().await.is_err() {
        std::future::pending().await
    }
}

/// Renders all templates; blocks.
fn render_all(plan: &Plan, secrets: &mut Secrets) -> RenderPass {
    let mut round = RenderPass::default();
    secrets.begin(&plan.rendering);
    let mut reuse = reusable_certificates(plan, secrets);
    for ready in &plan.templates {
        let (text, _) = render(ready, plan.rendering.threshold, secrets, &mut reuse);
        let done = text.and_then(|text| put(ready, text, &mut round).map_err(|why| format!("{}: {why}", ready.origin)));
        round.failures.extend(done.err());
    }
    round.was_refused = secrets.was_refused;
    if round.failures.is_empty() {
        let replacement = reuse.valid_for().and_then(|time| std::time::Instant::now().checked_add(time));
        round.due = secrets.end().into_iter().chain(replacement).min();
    }
    round
}

/// Finds the certificates in rendered files with which the templates can be rendered again.
fn reusable_certificates(plan: &Plan, secrets: &mut Secrets) -> Reuse {
    let mut reuse = Reuse::new(plan.rendering.threshold, SystemClock.now().secs());
    loop {
        let mut trials = Vec::new();
        for ready in plan.templates.iter().filter(|ready| ready.template.functions().any(|name| name == "pkiCert")) {
            let Output::File { path, .. } = &ready.stanza.output else { continue };
            let (rendered, reused) = render(ready, plan.rendering.threshold, secrets, &mut reuse);
            let mut trial = Trial { reused, files: vec![path.clone()], is_unchanged: false };
            if let Ok((text, extra_files)) = rendered {
                let contains = |path: &Path, content: &[u8]| fs::read(path).is_ok_and(|old| old == content);
                trial.is_unchanged = contains(path, &text) && extra_files.iter().all(|(path, extra)| contains(path, &extra.content));
                trial.files.extend(extra_files.into_keys());
            }
            trials.push(trial);
        }
        if !reuse.revise(&trials) {
            return reuse;
        }
    }
}

/// Output of a template, and its additional files.
type Rendered = (Vec<u8>, BTreeMap<PathBuf, ExtraFile>);

/// Also returns the certificates that came from files.
fn render(
    ready: &ParsedTemplate,
    threshold: f64,
    secrets: &mut Secrets,
    reuse: &mut Reuse,
) -> (Result<Rendered, String>, HashSet<SecretQuery>) {
    let (rendered, sandbox) = match &ready.stanza.output {
        Output::File { path, sandbox, .. } => (Some(path.as_path()), sandbox.as_deref()),
        Output::Variable(_) => (None, None),
    };
    let mut sources =
        TemplateSources { secrets, reuse, reused: HashSet::new(), rendered, sandbox, threshold, extra_files: BTreeMap::new() };
    let text = ready.template.render(&mut sources, &Value::Null, ready.stanza.on_missing_key);
    (text.map(|text| (text, sources.extra_files)).map_err(|error| format!("{}:{error}", ready.origin)), sources.reused)
}

/// Writes changed files.
fn put(ready: &ParsedTemplate, (text, extra_files): Rendered, round: &mut RenderPass) -> Result<(), String> {
    let mut has_changed = false;
    for (path, extra) in &extra_files {
        has_changed |= write(path, &extra.content, extra.mode, &extra.owner, true, false)?;
    }
    let command = match &ready.stanza.output {
        Output::File { path, mode, owner, makes_folders, keeps_last, command, .. } => {
            has_changed |= write(path, &text, *mode, owner, *makes_folders, *keeps_last)?;
            command
        }
        Output::Variable(name) => {
            let text = String::from_utf8(text).map_err(|_| format!("{name} must be valid UTF-8"))?;
            round.variables.insert(name.clone(), text);
            &None
        }
    };
    if has_changed {
        round.commands.extend(command.iter().filter(|command| !round.commands.contains(command)).cloned().collect::<Vec<_>>());
    }
    Ok(())
}

/// Replaces a file if its content has changed. Returns whether it has.
fn write(path: &Path, content: &[u8], mode: Option<u32>, owner: &Owner, makes_folders: bool, keeps_last: bool) -> Result<bool, String> {
    let failed = |error: std::io::Error| format!("cannot write {}: {error}", path.display());
    let old = fs::read(path).ok();
    if old.as_deref() == Some(content) {
        return keep_mode(path, mode).map(|()| false).map_err(failed);
    }
    if let Some(folder) = path.parent().filter(|folder| makes_folders && !folder.as_os_str().is_empty()) {
        fs::create_dir_all(folder).map_err(failed)?;
    }
    if let Some(old) = old.filter(|_| keeps_last) {
        let mut name = path.as_os_str().to_owned();
        name.push(".bak");
        let mode = path.metadata().ok().map(|old| old.permissions().mode() & 0o777);
        file::replace(Path::new(&name), &old, mode, owner).map_err(failed)?;
    }
    file::replace(path, content, mode, owner).map_err(failed)?;
    tracing::info!(path = %path.display(), "rendered");
    Ok(true)
}

/// Corrects the mode of an unchanged file.
fn keep_mode(path: &Path, mode: Option<u32>) -> std::io::Result<()> {
    match mode {
        Some(mode) if path.metadata()?.permissions().mode() & 0o777 != mode => fs::set_permissions(path, fs::Permissions::from_mode(mode)),
        _ => Ok(()),
    }
}
