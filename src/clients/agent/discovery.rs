//! Keeps the list of sites current, so that an agent with one address survives the loss of that site, and avoids a stolen one.

use std::collections::BTreeSet;
use std::time::Duration;

use super::blocking;
use coffer_cli::{Client, Connection, REMOVALS_INTERVAL};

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

/// Asks the sites for notes of removals.
pub struct RemovalWatch {
    /// `None` if the certificates can't be read, which the first request reports.
    client: Option<Client>,
    /// The messages of the last round, which are not logged again.
    logged: BTreeSet<String>,
}

impl RemovalWatch {
    /// Asks once, so that no login goes to a site that is already removed.
    pub async fn start(connection: Connection) -> Self {
        let mut watch = Self { client: blocking(move || Client::at(connection).ok()).await, logged: BTreeSet::new() };
        watch.ask().await;
        watch
    }

    /// Runs until the agent stops.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(REMOVALS_INTERVAL).await;
            self.ask().await;
        }
    }

    async fn ask(&mut self) {
        let Some(client) = self.client.clone() else { return };
        let messages = BTreeSet::from_iter(blocking(move || client.learn_removals()).await);
        messages.difference(&self.logged).for_each(|message| tracing::warn!("{message}"));
        self.logged = messages;
    }
}
