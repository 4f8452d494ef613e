//! `moto_server` on loopback: a stand-in for the services of AWS.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::{free_ports, require_programs};

/// A running server.
pub struct Moto {
    pub address: String,
    process: Child,
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Moto {
    /// Calls an action without credentials.
    pub fn call(&self, service: &str, target: &str, content_type: &str, body: &str) -> String {
        self.try_call(service, target, content_type, body).unwrap()
    }

    pub fn try_call(&self, service: &str, target: &str, content_type: &str, body: &str) -> Result<String, ureq::Error> {
        let scope = format!("AWS4-HMAC-SHA256 Credential=x/20260101/eu-west-1/{service}/aws4_request, SignedHeaders=host, Signature=0");
        let request = ureq::post(format!("http://{}/", self.address)).header("authorization", scope).header("x-amz-target", target);
        request.header("content-type", content_type).send(body)?.body_mut().read_to_string()
    }

    /// Returns the Python that has moto, and so boto3.
    pub fn python() -> Command {
        let [program] = require_programs("moto", ["moto_server"]);
        Command::new(Some(program.with_file_name("python3")).filter(|python| python.exists()).unwrap_or_else(|| "python3".into()))
    }

    /// Accepts the next `count` requests without verifying them.
    pub fn skip_verification(&self, count: u32) {
        ureq::post(format!("http://{}/moto-api/reset-auth", self.address))
            .header("content-type", "text/plain")
            .send(count.to_string())
            .unwrap();
    }

    /// Stops or continues the process: a stopped server accepts connections and doesn't respond.
    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().try_into().unwrap()), signal).unwrap();
    }

    /// Starts the server. After `unauthenticated` requests, it verifies signatures and IAM policies.
    pub fn start(unauthenticated: Option<u32>) -> Self {
        let [program] = require_programs("moto", ["moto_server"]);
        let port = free_ports();
        let mut command = Command::new(program);
        command.args(["-H", "127.0.0.1", "-p", &port.to_string()]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.envs(unauthenticated.map(|count| ("INITIAL_NO_AUTH_ACTION_COUNT", count.to_string())));
        let moto = Self { address: format!("127.0.0.1:{port}"), process: command.spawn().unwrap() };
        let deadline = Instant::now() + Duration::from_secs(60);
        while ureq::get(format!("http://{}/moto-api/data.json", moto.address)).call().is_err() {
            assert!(Instant::now() < deadline, "moto_server does not respond");
            std::thread::sleep(Duration::from_millis(50));
        }
        moto
    }
}

/// Returns the text of a response between two markers.
pub fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).unwrap_or_else(|| panic!("no {start} in {text}")).0
}
