//! `-method=okta`: username and password. Prints the number that Okta Verify may request.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::{Attempt, password};
use crate::call::ApiCall;
use crate::failure::Failure;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let mut random = [0; 20];
    getrandom::fill(&mut random).map_err(|error| Failure::local(format!("Error authenticating: no random bytes: {error}")))?;
    let mut data = attempt.data.clone();
    let nonce = data.entry("nonce").or_insert_with(|| json!(hex::encode(random))).as_str().unwrap_or_default().to_owned();
    let (client, number) = (attempt.client.clone(), ApiCall::get(format!("auth/{}/verify/{nonce}", attempt.mount)));
    // The thread ends with the program, after the login.
    thread::spawn(move || {
        loop {
            thread::sleep(POLL_INTERVAL);
            if let Ok(Some(response)) = client.envelope(&number)
                && let Some(number) = response.get("data").and_then(|data| data.get("correct_answer"))
            {
                // Standard error may be closed.
                let _ = writeln!(io::stderr(), "In Okta Verify, select the number {number}");
                return;
            }
        }
    });
    password::log_in(&Attempt { data, mount: attempt.mount.clone(), ..*attempt })
}
