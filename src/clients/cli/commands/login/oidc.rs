//! `-method=oidc`: login at an identity provider, with a browser on this or another machine, or with the device flow if the role uses that.

use std::net::{TcpListener, ToSocketAddrs};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};
use url::Url;

use super::Attempt;
use super::browser::{self, CallbackRequest};
use crate::call::ApiCall;
use crate::failure::Failure;
use crate::prompt::is_terminal;
use coffer_types::parse_bool;

/// Timeout of the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(300);

const WAITING_MESSAGE: &str = "Waiting for OIDC authentication to complete...";
const TIMED_OUT: &str = "Timed out waiting for response from provider";

/// Parameters of the browser login.
struct Settings {
    listen_address: String,
    port: u16,
    callback_method: String,
    callback_host: String,
    callback_port: Option<u16>,
    skips_browser: bool,
    aborts_on_error: bool,
}

impl Settings {
    fn read(attempt: &Attempt<'_>) -> Result<Self, Failure> {
        let text = |name: &str, default: &str| attempt.text(name).unwrap_or(default).to_owned();
        let invalid = |name: &str, what: &str| Failure::local(format!("Error authenticating: {name} must be {what}"));
        let port = |name: &str| {
            let input = attempt.text(name).map(|port| port.parse::<u16>().map_err(|_| invalid(name, "a port")));
            input.transpose()
        };
        let flag = |name: &str| parse_bool(attempt.text(name).unwrap_or("false")).ok_or_else(|| invalid(name, "true or false"));
        Ok(Self {
            listen_address: text("listenaddress", "localhost"),
            port: port("port")?.unwrap_or(8250),
            callback_method: text("callbackmethod", "http"),
            callback_host: text("callbackhost", "localhost"),
            callback_port: port("callbackport")?,
            skips_browser: flag("skip_browser")?,
            aborts_on_error: flag("abort_on_error")?,
        })
    }

    /// Opens the callback port. Returns the listener and the redirect URI for the provider.
    fn listen(&self) -> Result<(TcpListener, String), Failure> {
        let address = format!("{}:{}", self.listen_address, self.port);
        let failed = |error: std::io::Error| {
            Failure::local(format!("Error authenticating: cannot listen at {address}: {error}. Use port=0 for any free port."))
        };
        let mut addresses: Vec<_> = (self.listen_address.as_str(), self.port).to_socket_addrs().map_err(failed)?.collect();
        // Prefer IPv4: some browsers support only that.
        addresses.sort_by_key(|address| !address.is_ipv4());
        let listener = TcpListener::bind(addresses.as_slice()).map_err(failed)?;
        let port = self.callback_port.unwrap_or(listener.local_addr().map_err(failed)?.port());
        let uri = format!("{}://{}:{port}{}", self.callback_method, self.callback_host, browser::PATH);
        Ok((listener, uri))
    }
}

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let settings = Settings::read(attempt)?;
    let mount = attempt.text("mount").unwrap_or(&attempt.mount);
    let (listener, redirect_uri) = settings.listen()?;
    let mut random = [0; 20];
    getrandom::fill(&mut random).map_err(|error| Failure::local(format!("Error authenticating: no random bytes: {error}")))?;
    let (role, nonce) = (attempt.text("role").unwrap_or_default(), hex::encode(random));
    let begin = json!({ "role": role, "redirect_uri": redirect_uri, "client_nonce": nonce });
    let begin = ApiCall::put(format!("auth/{mount}/oidc/auth_url"), begin);
    if attempt.client.explains() {
        attempt.client.send(&begin)?;
    }
    let started = attempt.authenticate(&begin.unwrapped())?;
    let url = started.get("data").and_then(|data| data.get("auth_url")).and_then(Value::as_str).unwrap_or_default();
    let rejected = || {
        let reason =
            format!("Unable to authorize role {role:?} with redirect_uri {redirect_uri:?}. Check Vault logs for more information.");
        Failure::remote(format!("Error authenticating: {reason}"))
    };
    // Open web pages only, whatever the server returns.
    let address = Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme())).ok_or_else(rejected)?;
    if let Some(device) = Device::read(&started) {
        return device.log_in(attempt, &settings, mount, (url, &nonce));
    }
    let state = address.query_pairs().find(|(name, _)| name == "state").map(|(_, state)| state.into_owned()).ok_or_else(rejected)?;
    let reads_addresses = attempt.run.may_ask() && (settings.skips_browser || is_terminal());
    let callbacks = browser::listen_for_callbacks(listener, reads_addresses);
    send_browser(attempt, &settings, url)?;
    if reads_addresses {
        attempt.run.warn("If the browser runs on another machine, the last page will not load there: paste its address here.");
    }
    attempt.run.warn(WAITING_MESSAGE);
    let callback = wait(&callbacks, &state)?;
    finish(attempt, mount, &nonce, callback)
}

/// Device flow: the user logs in on another device, and this program polls the server.
struct Device {
    state: String,
    user_code: String,
    interval: u64,
}

impl Device {
    fn read(begun: &Map<String, Value>) -> Option<Self> {
        let data = begun.get("data")?;
        let text = |name: &str| data.get(name).and_then(Value::as_str).map(str::to_owned);
        let (state, interval) = (text("state")?, text("poll_interval")?.parse().ok()?);
        Some(Self { state, user_code: text("user_code").unwrap_or_default(), interval })
    }

    /// Polls until the user has logged in.
    fn log_in(
        self,
        attempt: &Attempt<'_>,
        settings: &Settings,
        mount: &str,
        (url, nonce): (&str, &str),
    ) -> Result<Map<String, Value>, Failure> {
        send_browser(attempt, settings, url)?;
        if !self.user_code.is_empty() {
            attempt.run.warn(&format!("When prompted, enter code {}\n", self.user_code));
        }
        attempt.run.warn(WAITING_MESSAGE);
        let poll = ApiCall::put(format!("auth/{mount}/oidc/poll"), json!({ "state": self.state, "client_nonce": nonce }));
        let (deadline, mut pause) = (Instant::now() + LOGIN_TIMEOUT, Duration::from_secs(self.interval.clamp(1, 60)));
        while Instant::now() < deadline {
            std::thread::sleep(pause);
            match attempt.authenticate(&poll) {
                Err(error) if error.text.contains("slow_down") => pause = pause.saturating_mul(2),
                Err(error) if error.text.contains("authorization_pending") => {}
                other => return other,
            }
        }
        Err(Failure::local(TIMED_OUT))
    }
}

fn send_browser(attempt: &Attempt<'_>, settings: &Settings, url: &str) -> Result<(), Failure> {
    let how = if settings.skips_browser { "Open the following link in your browser" } else { "Launching browser to" };
    attempt.run.warn(&format!("Complete the login via your OIDC provider. {how}:\n\n    {url}\n\n"));
    if !settings.skips_browser
        && let Err(error) = browser::open(url)
    {
        let text = format!("Error attempting to automatically open browser: '{error}'.");
        if settings.aborts_on_error {
            return Err(Failure::local(text));
        }
        attempt.run.warn(&format!("{text}\nPlease visit the authorization URL manually."));
    }
    Ok(())
}

/// Returns the callback of the login `state`. Any page can send a browser to this port.
fn wait(callbacks: &Receiver<CallbackRequest>, state: &str) -> Result<CallbackRequest, Failure> {
    let deadline = Instant::now() + LOGIN_TIMEOUT;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let callback = callbacks.recv_timeout(remaining).map_err(|_| Failure::local(TIMED_OUT))?;
        if callback.parameters.get("state").is_some_and(|value| value == state) {
            return Ok(callback);
        }
        callback.respond("Not logged in", "This page belongs to another login.");
    }
}

fn finish(attempt: &Attempt<'_>, mount: &str, nonce: &str, callback: CallbackRequest) -> Result<Map<String, Value>, Failure> {
    let path = format!("auth/{mount}/oidc/callback");
    let parameter = |name: &str| callback.parameters.get(name).map(String::as_str);
    if callback.is_form {
        let mut form = json!({ "client_nonce": nonce });
        for name in ["state", "code", "id_token", "error", "error_description"] {
            form[name] = parameter(name).into();
        }
        // The response is a page for browsers. The next call returns the result.
        let _ = attempt.client.send(&ApiCall::post(&path, form).unwrapped());
    }
    let mut call = ApiCall::get(&path).with("client_nonce", nonce);
    for name in ["state", "code", "error", "error_description"] {
        call = call.with_some(name, parameter(name));
    }
    let envelope = attempt.authenticate(&call);
    match &envelope {
        Ok(_) => callback.respond("Signed in", "You can close this page and return to the command line."),
        Err(_) => callback.respond("Not logged in", "The command line shows the reason."),
    }
    envelope
}
