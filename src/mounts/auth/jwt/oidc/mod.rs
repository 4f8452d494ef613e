//! Logins with a browser (OpenID Connect Core 1.0, authorization code flow).
//!
//! 1. The client requests a URL (`auth_url`) and opens it in a browser.
//! 2. The provider redirects the browser to the client, or has it post a form to this server.
//! 3. The client completes the login with the callback parameters (`callback`).
//!
//! With the device flow (RFC 8628), the user logs in to the provider on any device, and the client polls (`poll`).

mod auth_url;
mod callback;
mod exchange;
mod pending;
mod redirect;
#[cfg(test)]
mod tests;

pub(super) use auth_url::auth_url;
pub(super) use callback::{CodeExchangeCache, keep, log_in, poll};
pub(super) use pending::LOCAL;
