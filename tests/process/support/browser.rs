//! Drives Chromium over WebDriver, and finds elements by their visible text.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::{free_ports, wait_until};

/// Timeout of a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Key of element ids in WebDriver responses.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub struct Browser {
    driver: Child,
    agent: ureq::Agent,
    /// Address of the session.
    session: String,
    _profile: tempfile::TempDir,
}

/// Returns `text` as an XPath string literal, whatever quotes it contains.
fn literal(text: &str) -> String {
    let parts: Vec<String> = text.split('"').map(|part| format!("\"{part}\"")).collect();
    format!("concat({}, '')", parts.join(", '\"', "))
}

impl Browser {
    /// Starts a browser with an empty profile.
    pub fn start() -> Self {
        coffer_testkit::require_programs("browser", ["chromium", "chromedriver"]);
        let port = free_ports();
        let driver =
            Command::new("chromedriver").arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let agent: ureq::Agent =
            ureq::Agent::config_builder().http_status_as_error(false).timeout_global(Some(Duration::from_secs(60))).build().into();
        let profile = tempfile::tempdir().unwrap();
        let mut browser = Self { driver, agent, session: format!("http://127.0.0.1:{port}"), _profile: profile };
        wait_until("the driver responds", PAGE_TIMEOUT, || browser.agent.get(format!("{}/status", browser.session)).call().is_ok());
        let folder = format!("--user-data-dir={}", browser._profile.path().display());
        let mut args = vec![
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--window-size=1200,900",
            &folder,
        ];
        // Chromium requires `--no-sandbox` to run as root. Other users keep the sandbox.
        if std::fs::metadata("/proc/self").is_ok_and(|me| me.uid() == 0) {
            args.push("--no-sandbox");
        }
        let capabilities =
            json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": { "args": args }, "unhandledPromptBehavior": "accept" } } });
        let id = browser.send("POST", "/session", &capabilities)["sessionId"].as_str().unwrap().to_owned();
        browser.session = format!("{}/session/{id}", browser.session);
        browser
    }

    fn try_send(&self, method: &str, path: &str, body: &Value) -> Result<Value, Value> {
        let request = ureq::http::Request::builder().method(method).uri(format!("{}{path}", self.session));
        let body = if method == "GET" { String::new() } else { body.to_string() };
        let mut response = self.agent.run(request.header("content-type", "application/json").body(body).unwrap()).unwrap();
        let result: Value = serde_json::from_str(&response.body_mut().read_to_string().unwrap()).unwrap();
        if response.status().is_success() { Ok(result["value"].clone()) } else { Err(result["value"].clone()) }
    }

    #[track_caller]
    fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        self.try_send(method, path, body).unwrap_or_else(|error| panic!("{path}: {error}\n{}", self.text()))
    }

    /// Opens a URL.
    #[track_caller]
    pub fn open(&self, url: &str) {
        self.send("POST", "/url", &json!({ "url": url }));
    }

    /// Returns the path of the current page.
    pub fn path(&self) -> String {
        self.script("return location.pathname").as_str().unwrap_or_default().to_owned()
    }

    /// Runs a script on the page and returns the result.
    #[track_caller]
    pub fn script(&self, script: &str) -> Value {
        self.send("POST", "/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Returns the visible text of the page.
    pub fn text(&self) -> String {
        let script = json!({ "script": "return document.body.innerText", "args": [] });
        self.try_send("POST", "/execute/sync", &script).ok().and_then(|text| text.as_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Waits until `text` is visible.
    #[track_caller]
    pub fn sees(&self, text: &str) {
        let start = Instant::now();
        while !self.text().contains(text) {
            assert!(start.elapsed() < PAGE_TIMEOUT, "the page lacks {text:?}:\n{}", self.text());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits for a matching element that accepts the action, and performs it. The page may change while waiting, and menus hide their
    /// elements.
    #[track_caller]
    fn with(&self, xpath: &str, action: &str, body: &Value) {
        let mut last = Value::Null;
        let start = Instant::now();
        while start.elapsed() < PAGE_TIMEOUT {
            let elements = self.try_send("POST", "/elements", &json!({ "using": "xpath", "value": xpath })).unwrap_or_default();
            for element in elements.as_array().into_iter().flatten() {
                match self.try_send("POST", &format!("/element/{}/{action}", element[ELEMENT].as_str().unwrap()), body) {
                    Ok(_) => return,
                    Err(error) => last = error,
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("{xpath}: {}\n{}", last["message"], self.text());
    }

    /// Clicks the link, button or menu with this text.
    #[track_caller]
    pub fn press(&self, text: &str) {
        let text = literal(text);
        let is = |what: &str| {
            format!(
                "//{what}[normalize-space(.)={text} or starts-with(normalize-space(.), concat({text}, ' ')) or .//strong[normalize-space(.)={text}] or @aria-label={text}]"
            )
        };
        self.with(&["a", "button[not(@aria-hidden)]", "summary"].map(is).join(" | "), "click", &json!({}));
    }

    /// Clicks the element that `xpath` finds, for one without a fixed text.
    #[track_caller]
    pub fn click(&self, xpath: &str) {
        self.with(xpath, "click", &json!({}));
    }

    /// Replaces the text of the field with this label.
    #[track_caller]
    pub fn fill(&self, label: &str, text: &str) {
        let label = literal(label);
        let field = format!("//*[@id=//label[starts-with(normalize-space(.), {label})]/@for or @aria-label={label}]");
        self.with(&field, "clear", &json!({}));
        self.with(&field, "value", &json!({ "text": text }));
    }

    /// Selects `option` in the list with this label.
    #[track_caller]
    pub fn choose(&self, label: &str, option: &str) {
        let (label, option) = (literal(label), literal(option));
        let list = format!("//select[@id=//label[starts-with(normalize-space(.), {label})]/@for]");
        self.with(&format!("{list}/option[starts-with(normalize-space(.), {option})]"), "click", &json!({}));
    }

    /// Ticks the box with this label.
    #[track_caller]
    pub fn tick(&self, label: &str) {
        self.with(&format!("//label[normalize-space(.)={}]", literal(label)), "click", &json!({}));
    }

    /// Reports whether the browser would ask before it leaves the page.
    pub fn asks_before_leaving(&self) -> bool {
        let script =
            "const leaving = new Event('beforeunload', { cancelable: true }); dispatchEvent(leaving); return leaving.defaultPrevented";
        self.script(script) == true
    }

    /// Makes the page learn from its poll that an operation is complete, before it gets the response to the form that completed it.
    pub fn delay_form_response_until_a_poll_is_redirected(&self) {
        self.script(
            r#"
            const original = fetch;
            const { promise: redirected, resolve } = Promise.withResolvers();
            window.fetch = async (url, options) => {
              const response = await original(url, options);
              if (response.redirected) setTimeout(resolve, 500);
              if (options?.method === "POST") await redirected;
              return response;
            };
            "#,
        );
    }

    /// Returns a masked value without showing it.
    #[track_caller]
    pub fn hidden(&self, name: &str) -> String {
        let script = format!(
            "return document.querySelector({}).closest('[data-value]').querySelector('[data-text]').textContent",
            json!(format!("[aria-label=\"Copy {name}\"]"))
        );
        self.script(&script).as_str().unwrap().to_owned()
    }

    /// Returns accessibility errors: fields, links and buttons without a name, duplicate ids, and skipped heading levels.
    #[track_caller]
    pub fn is_accessible(&self) {
        let wrong = self.script(
            r#"
            const wrong = [];
            const seen = new Set();
            for (const element of document.querySelectorAll("[id]")) {
              if (seen.has(element.id)) wrong.push("twice: " + element.id);
              seen.add(element.id);
            }
            const text = (element) => (element.getAttribute("aria-label") ?? element.textContent).trim();
            for (const element of document.querySelectorAll("a, button, summary")) if (!text(element) && element.ariaHidden !== "true") wrong.push("no name: " + element.outerHTML);
            for (const field of document.querySelectorAll("input:not([type=hidden]), select, textarea")) {
              if (!field.labels.length && !field.ariaLabel) wrong.push("no label: " + field.outerHTML);
            }
            let level = 0;
            if (document.querySelectorAll("h1").length !== 1) wrong.push("not one h1");
            for (const heading of document.querySelectorAll("main h1, main h2, main h3")) {
              if (+heading.tagName[1] > level + 1) wrong.push("skips a level: " + heading.outerHTML);
              level = +heading.tagName[1];
            }
            for (const table of document.querySelectorAll("table")) if (!table.caption) wrong.push("no caption");
            if (document.documentElement.scrollWidth > innerWidth) wrong.push("wider than the window");
            return wrong;
            "#,
        );
        assert_eq!(wrong, json!([]), "{}", self.path());
    }

    /// Resizes the window, for example to the size of a phone.
    pub fn resize(&self, width: u32, height: u32) {
        self.send("POST", "/window/rect", &json!({ "width": width, "height": height }));
    }

    /// Saves a screenshot for people.
    pub fn picture(&self, file: &Path) {
        use base64::Engine as _;
        let picture = self.send("GET", "/screenshot", &Value::Null);
        std::fs::write(file, base64::engine::general_purpose::STANDARD.decode(picture.as_str().unwrap()).unwrap()).unwrap();
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Ends Chromium too.
        let _ = self.try_send("DELETE", "", &json!({}));
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
