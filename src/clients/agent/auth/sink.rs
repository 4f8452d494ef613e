//! Sinks: writes each new token to its files, with retries.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Session, TokenWatch};
use crate::config::Sink;
use crate::lifetime::with_jitter;
use crate::{blocking, describe, file};
use coffer_cli::{ApiCall, Client, Connection};
use coffer_types::{Backoff, Ttl};

/// Runs until the agent stops; with `only_once`, until one token is in all files.
pub async fn run(sinks: Vec<Sink>, connection: Connection, mut sessions: TokenWatch, only_once: bool) {
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
    loop {
        let session = sessions.borrow_and_update().clone();
        let mut is_written = false;
        if let Some(session) = session {
            let (sinks, connection) = (sinks.clone(), connection.clone());
            is_written = blocking(move || sinks.iter().filter(|sink| !wrote(sink, &session, &connection)).count() == 0).await;
            if is_written && only_once {
                return;
            }
            if is_written {
                backoff.reset();
            }
        }
        let has_failed = !is_written && sessions.borrow().is_some();
        let retry =
            async { if has_failed { tokio::time::sleep(with_jitter(backoff.next_delay())).await } else { std::future::pending().await } };
        tokio::select! {
            () = retry => {}
            Ok(()) = sessions.changed() => {}
        }
    }
}

fn wrote(sink: &Sink, session: &Session, connection: &Connection) -> bool {
    let written = content(sink, session, connection)
        .and_then(|content| file::replace(&sink.path, content.as_bytes(), Some(sink.mode), &sink.owner).map_err(|error| error.to_string()));
    match &written {
        Ok(()) => tracing::info!(path = %sink.path.display(), "wrote the token"),
        Err(reason) => tracing::error!(reason, path = %sink.path.display(), "failed to write the token, retrying"),
    }
    written.is_ok()
}

/// Returns the token, or the JSON of its `wrap_info`.
fn content(sink: &Sink, session: &Session, connection: &Connection) -> Result<String, String> {
    match (&session.wrapped, sink.wrap_ttl) {
        (Some(wrapped), _) => Ok(wrapped.to_string()),
        (None, Some(ttl)) => Ok(wrapped(session, connection, ttl)?.to_string()),
        (None, None) => Ok(session.token.expose().clone()),
    }
}

fn wrapped(session: &Session, connection: &Connection, ttl: Ttl) -> Result<Value, String> {
    let connection = Connection { wrap_ttl: Some(format!("{}s", ttl.0)), ..connection.clone() };
    let client = Client::at(connection).map_err(|failure| failure.text)?.with_token(Some(session.token.clone()));
    let call = ApiCall::post("sys/wrapping/wrap", json!({ "token": session.token.expose() }));
    let response = client.envelope(&call).map_err(|error| describe(&error))?.unwrap_or_default();
    response.get("wrap_info").filter(|wrapped| wrapped.is_object()).cloned().ok_or_else(|| "the server did not wrap the token".to_owned())
}
