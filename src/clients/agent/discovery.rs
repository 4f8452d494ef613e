//! Keeps the list of sites current, so that an agent with one address survives the loss of that site.

use std::time::Duration;

use super::blocking;
use coffer_cli::{Client, Connection};

const INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
pub async fn run(connection: Connection) {
    let mut had_choice = false;
    loop {
        let connection = connection.clone();
        let client = blocking(move || Client::at(connection).ok().filter(Client::discover_sites)).await;
        if client.as_ref().is_some_and(Client::fails_over) && !std::mem::replace(&mut had_choice, true) {
            tracing::info!("requests move to another site if theirs fails");
        }
        tokio::time::sleep(if client.is_some() { INTERVAL } else { RETRY_DELAY }).await;
    }
}
