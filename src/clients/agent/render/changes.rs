//! Changes of key-value secrets, from the server's events, so that templates are rendered at once.
//!
//! Events only make a read earlier: polling continues, because events can be lost, and a token or a server may have none.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::blocking;
use crate::lifetime::with_jitter;
use coffer_cli::{ApiCall, Client, EventStream, SubscribeError};
use coffer_types::Backoff;

/// Changes that wait for the renderer. With more, the subscription stops reading (back-pressure).
const QUEUED_MAX: usize = 256;
/// Delay after a refusal: the policy may change, but each attempt is in the audit log.
const REFUSED_DELAY: Duration = Duration::from_secs(300);
/// Duration after which a subscription counts as a success for the back-off.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// Change of key-value secrets.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// Any secret may have changed while there was no subscription.
    Unknown,
    /// One secret, with the API paths that return it.
    Secret(Vec<String>),
}

/// API path of a key-value secret or folder that a template reads.
#[derive(Clone, Debug)]
pub struct WatchedPath {
    /// Path without slashes at its ends.
    pub path: String,
    /// Whether the template lists the path.
    pub is_folder: bool,
}

impl Change {
    fn of_event(event: &Value) -> Option<Self> {
        let data = &event["data"];
        let (path, mount) = (data["event"]["metadata"]["path"].as_str()?, data["plugin_info"]["mount_path"].as_str()?);
        let namespace = data["namespace"].as_str().unwrap_or_default();
        if !data["event_type"].as_str()?.starts_with("kv-v2/") {
            return Some(Self::Secret(vec![format!("{namespace}{path}")]));
        }
        // The path is that of the request, such as `secret/destroy/app`.
        let (_endpoint, name) = path.strip_prefix(mount)?.split_once('/')?;
        Some(Self::Secret(["data", "metadata"].map(|endpoint| format!("{namespace}{mount}{endpoint}/{name}")).into()))
    }

    /// Reports whether a read of `watched` may now return something else. Paths of events may begin with a namespace.
    pub fn affects(&self, watched: &WatchedPath) -> bool {
        let Self::Secret(paths) = self else { return true };
        paths.iter().map(|path| format!("/{path}")).any(|path| match watched.is_folder {
            true => path.contains(&format!("/{}/", watched.path)),
            false => path.ends_with(&format!("/{}", watched.path)),
        })
    }
}

/// Subscription of one token, which reconnects until it is dropped.
pub struct Subscription {
    changes: mpsc::Receiver<Change>,
    _task: AbortOnDropHandle<()>,
}

impl Subscription {
    /// Subscribes with the token of `client`.
    pub fn start(client: Client, backoff: Backoff) -> Self {
        let (sender, changes) = mpsc::channel(QUEUED_MAX);
        Self { changes, _task: AbortOnDropHandle::new(tokio::spawn(subscribe(client, backoff, sender))) }
    }

    /// Waits for a change. Cancel-safe.
    pub async fn next(&mut self) -> Option<Change> {
        self.changes.recv().await
    }
}

async fn subscribe(client: Client, mut backoff: Backoff, changes: mpsc::Sender<Change>) {
    let mut has_logged_refusal = false;
    loop {
        let (client, started) = (client.clone(), Instant::now());
        // Templates may read secrets of namespaces below that of the client.
        let call = ApiCall::get("sys/events/subscribe/kv*").with("json", "true").with("namespaces", "*");
        let opened = blocking(move || EventStream::open(&client, &call)).await;
        let ended = match opened {
            Ok((events, _close_guard)) => {
                tracing::info!("subscribed to changes of secrets");
                let changes = changes.clone();
                blocking(move || forward(events, &changes)).await
            }
            Err(error) => Err(error),
        };
        if started.elapsed() > STABLE_AFTER {
            backoff.reset();
        }
        let wait = match ended {
            Err(error @ SubscribeError::Refused { status: ..300 | 400..429 | 501, .. }) => {
                if !std::mem::replace(&mut has_logged_refusal, true) {
                    tracing::info!(reason = %error, "cannot subscribe to changes of secrets, polling only");
                }
                REFUSED_DELAY
            }
            ended => {
                let (reason, wait) = (ended.err().map(|error| error.to_string()), with_jitter(backoff.next_delay()));
                tracing::info!(reason, ?wait, "no subscription to changes of secrets, retrying");
                wait
            }
        };
        sleep(wait).await;
    }
}

/// Sends the changes of a subscription until it ends; blocks.
fn forward(mut events: EventStream, changes: &mpsc::Sender<Change>) -> Result<(), SubscribeError> {
    let mut change = Some(Change::Unknown);
    while change.is_none_or(|change| changes.blocking_send(change).is_ok()) {
        let Some(event) = events.next_event()? else { break };
        change = serde_json::from_str(&event).ok().as_ref().and_then(Change::of_event);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_affects_its_secret_and_the_folders_above() {
        for (kind, mount, path, watched, is_affected) in [
            ("kv-v2/data-write", "secret/", "secret/data/app/db", "secret/data/app/db", true),
            ("kv-v2/destroy", "secret/", "secret/destroy/app/db", "secret/data/app/db", true),
            ("kv-v2/data-write", "secret/", "secret/data/app/db", "secret/metadata/app/db", true),
            ("kv-v2/data-write", "secret/", "secret/data/app/db", "secret/metadata/", true),
            ("kv-v2/data-write", "team/secret/", "team/secret/data/app", "secret/data/app", true),
            ("kv-v2/data-write", "secret/", "secret/data/app/db", "secret/data/app", false),
            ("kv-v2/data-write", "secret/", "secret/data/apple/db", "secret/metadata/app/", false),
            ("kv-v2/data-write", "topsecret/", "topsecret/data/app", "secret/data/app", false),
            ("kv-v2/config-write", "secret/", "secret/config", "secret/data/app", false),
            ("kv-v1/write", "old/", "old/data/app", "old/data/app", true),
            ("kv-v1/delete", "old/", "old/app", "old/", true),
        ] {
            let data = json!({ "event_type": kind, "event": { "metadata": { "path": path } }, "plugin_info": { "mount_path": mount } });
            let watched = WatchedPath { path: watched.trim_end_matches('/').to_owned(), is_folder: watched.ends_with('/') };
            let change = Change::of_event(&json!({ "data": data }));
            assert_eq!(change.is_some_and(|change| change.affects(&watched)), is_affected, "{path} {watched:?}");
        }
        let data = json!({ "event_type": "kv-v1/write", "namespace": "team/", "event": { "metadata": { "path": "kv/a" } }, "plugin_info": { "mount_path": "kv/" } });
        assert_eq!(Change::of_event(&json!({ "data": data })), Some(Change::Secret(vec!["team/kv/a".to_owned()])));
        assert_eq!(Change::of_event(&json!([])), None);
    }
}
