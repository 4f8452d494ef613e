//! Browser login: opens a page, and receives the callback of the identity provider.
//!
//! The callback goes to a port of this machine. If the browser runs on another machine, that fails there, and the user can paste the
//! address of the page instead.
//!
//! Not here: validating and using the callback (`oidc`).

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use url::{Url, form_urlencoded};

/// Path of callbacks.
pub(super) const PATH: &str = "/oidc/callback";

/// Largest request, in bytes.
const REQUEST_BYTES_MAX: u64 = 64 * 1024;
/// Time to send a request. Some browsers connect in advance.
const REQUEST_MAX: Duration = Duration::from_secs(30);

/// Callback of an identity provider.
pub(super) struct CallbackRequest {
    /// Parameters by name.
    pub(super) parameters: HashMap<String, String>,
    /// Whether the parameters came in a form.
    pub(super) is_form: bool,
    /// Connection that expects a page as response. `None` if the user pasted the address.
    browser: Option<TcpStream>,
}

impl CallbackRequest {
    /// Sends a page with the result of the login.
    pub(super) fn respond(self, title: &str, text: &str) {
        let Some(mut browser) = self.browser else { return };
        let page =
            format!("<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title><h1>{title}</h1><p>{text}</p></html>");
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/html; charset=utf-8\r\ncache-control: no-store\r\nconnection: close";
        // The browser may have closed the page. The command line prints the result too.
        let _ = write!(browser, "{head}\r\ncontent-length: {}\r\n\r\n{page}", page.len()).and_then(|()| browser.flush());
    }
}

/// Receives callbacks at `listener`, and with `reads_addresses` also pasted addresses from standard input.
pub(super) fn listen_for_callbacks(listener: TcpListener, reads_addresses: bool) -> Receiver<CallbackRequest> {
    let (sender, receiver) = channel();
    let pasted = sender.clone();
    std::thread::spawn(move || {
        for browser in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || receive(browser, &sender));
        }
    });
    if reads_addresses {
        std::thread::spawn(move || {
            for line in std::io::stdin().lock().lines().map_while(Result::ok) {
                let Ok(address) = Url::parse(line.trim()) else { continue };
                let parameters = address.query_pairs().into_owned().collect();
                if pasted.send(CallbackRequest { parameters, is_form: false, browser: None }).is_err() {
                    return;
                }
            }
        });
    }
    receiver
}

/// Forwards the request of a browser if it is a callback. Browsers also request icons.
fn receive(browser: TcpStream, sender: &Sender<CallbackRequest>) {
    if let Some((parameters, is_form)) = read(&browser) {
        // The receiver is gone after the login.
        let _ = sender.send(CallbackRequest { parameters, is_form, browser: Some(browser) });
    } else {
        let mut browser = browser;
        let _ = browser.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    }
}

fn read(browser: &TcpStream) -> Option<(HashMap<String, String>, bool)> {
    browser.set_read_timeout(Some(REQUEST_MAX)).ok()?;
    let mut reader = BufReader::new(browser.take(REQUEST_BYTES_MAX));
    let mut first = String::new();
    reader.read_line(&mut first).ok()?;
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        if line.trim().is_empty() {
            break;
        }
        if let Some((name, value)) = line.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("content-length")) {
            length = value.trim().parse().ok().filter(|_| !name.is_empty())?;
        }
    }
    let mut words = first.split_whitespace();
    let (method, target) = (words.next()?, words.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = |text: &[u8]| form_urlencoded::parse(text).into_owned().collect();
    match method {
        _ if path != PATH => None,
        "GET" => Some((pairs(query.as_bytes()), false)),
        "POST" => {
            let mut body = Vec::new();
            reader.take(length).read_to_end(&mut body).ok()?;
            Some((pairs(&body), true))
        }
        _ => None,
    }
}

/// Opens `address` in the user's browser.
///
/// # Errors
/// If no browser can be started.
pub(super) fn open(address: &str) -> std::io::Result<()> {
    let program = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let quiet = Command::new(program).arg(address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    quiet.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send_request(request: &str) -> (Option<(HashMap<String, String>, bool)>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut browser = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let callbacks = listen_for_callbacks(listener, false);
        browser.write_all(request.as_bytes()).unwrap();
        browser.shutdown(std::net::Shutdown::Write).unwrap();
        let callback = callbacks.recv_timeout(Duration::from_millis(if request.contains(PATH) { 10_000 } else { 200 })).ok();
        let callback = callback.map(|callback| {
            let parameters = (callback.parameters.clone(), callback.is_form);
            callback.respond("Done", "Close me.");
            parameters
        });
        let mut page = String::new();
        browser.read_to_string(&mut page).unwrap();
        (callback, page)
    }

    #[test]
    fn a_callback_is_received_and_gets_a_result_page() {
        let parameters = |state: &str| HashMap::from([("state".to_owned(), state.to_owned()), ("code".to_owned(), "a b".to_owned())]);
        let (callback, page) = send_request("GET /oidc/callback?state=st_1&code=a%20b HTTP/1.1\r\nhost: localhost\r\n\r\n");
        assert_eq!(callback, Some((parameters("st_1"), false)));
        assert!(page.starts_with("HTTP/1.1 200 OK") && page.contains("<h1>Done</h1>"), "{page}");
        let (callback, _) = send_request("POST /oidc/callback HTTP/1.1\r\nContent-Length: 20\r\n\r\nstate=st_2&code=a+b&x=more");
        assert_eq!(callback, Some((parameters("st_2"), true)));
    }

    #[test]
    fn other_requests_get_status_404() {
        for request in ["GET /favicon.ico HTTP/1.1\r\n\r\n", "\r\n", "GET /\r\n\r\n"] {
            let (callback, response) = send_request(request);
            assert!(callback.is_none() && response.starts_with("HTTP/1.1 404"), "{request:?}: {response}");
        }
    }
}
