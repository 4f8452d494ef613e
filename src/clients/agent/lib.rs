//! `coffer agent` and `coffer proxy`: secrets for applications without a client library.
//!
//! Auto-auth keeps the agent logged in (`auth`). Templates write secrets into files (`render`) or into variables of a process (`supervisor`), and
//! a proxy forwards requests of clients (`proxy`). The configuration is that of Vault's agent (`config`).
//!
//! The agent uses the HTTP client of `cli`, and works with any server that has Vault's API. Reading order: `start`, `run`, then the parts.

mod auth;
mod config;
mod discovery;
mod file;
mod lifetime;
mod metrics;
mod persist;
mod proxy;
mod render;
mod run;
mod start;
mod supervisor;

pub use auth::CloudAccess;
pub use config::reference::STANZAS;
pub use start::main;

use serde_json::Value;

use coffer_cli::CallError;

/// Runs blocking work, such as a call, on another thread.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, so no caller needs the result.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Formats the error of a call as one line for a log.
fn describe(error: &CallError) -> String {
    let CallError::Refused { status, body, .. } = error else { return error.to_string() };
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let errors: Vec<&str> = body.get("errors").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect();
    let errors = errors.join(", ").split_whitespace().collect::<Vec<_>>().join(" ");
    if errors.is_empty() { format!("the server returns status {status}") } else { format!("{errors} ({status})") }
}
