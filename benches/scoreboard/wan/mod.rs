//! Simulated wide-area network between two clusters on one machine: a relay process with delay, bandwidth, packet loss and outages.
//!
//! The kernel's `netem` simulates packets, but requires privileges that few machines grant. The relay works on TCP streams, whose bytes
//! arrive late but complete and in order. It also reports its own delay.
//! Not here: how the secondary is made to use the relay ([`crate::cluster::pair`]).

mod control;
pub mod line;
mod pump;
mod relay;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::Context;

use control::RelayCommand;
pub use control::{Counts, run};
use line::LinkModel;

/// A running relay.
pub struct Wan {
    child: Child,
    commands: Option<ChildStdin>,
    responses: BufReader<ChildStdout>,
    /// Relay address for each target address.
    pub doors: Vec<String>,
}

impl Wan {
    /// Starts a relay to these addresses, without delay.
    ///
    /// # Errors
    /// If the relay doesn't start.
    pub fn start(far: &[String]) -> anyhow::Result<Self> {
        let mut child =
            crate::prompt::part("wan")?.args(far).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start the relay")?;
        let commands = child.stdin.take();
        let mut responses = BufReader::new(child.stdout.take().context("its standard output is piped")?);
        let mut line = String::new();
        responses.read_line(&mut line)?;
        let doors = serde_json::from_str(&line).context("the relay did not report its addresses")?;
        Ok(Self { child, commands, responses, doors })
    }

    fn ask(&mut self, ask: &RelayCommand) -> anyhow::Result<Counts> {
        let commands = self.commands.as_mut().context("the relay runs")?;
        writeln!(commands, "{}", serde_json::to_string(ask)?)?;
        let mut line = String::new();
        self.responses.read_line(&mut line)?;
        serde_json::from_str(&line).context("the relay's response")
    }

    /// Sets the one-way delay and the share of lost segments.
    ///
    /// # Errors
    /// If the relay has exited. The same holds for the following functions.
    pub fn become_like(&mut self, one_way: Duration, loss: f64) -> anyhow::Result<Counts> {
        self.ask(&RelayCommand::Line(LinkModel { delay: one_way, bytes_per_s: 0, loss }))
    }

    pub fn cut(&mut self) -> anyhow::Result<Counts> {
        self.ask(&RelayCommand::Cut)
    }

    /// Ends an outage. Connections that both sides have kept open continue.
    pub fn mend(&mut self) -> anyhow::Result<Counts> {
        self.ask(&RelayCommand::Mend)
    }

    /// Closes all connections. New ones are accepted.
    pub fn hang_up(&mut self) -> anyhow::Result<Counts> {
        self.ask(&RelayCommand::HangUp)
    }

    /// Returns the counters since the start, and the relay's own delay since the last call.
    pub fn count(&mut self) -> anyhow::Result<Counts> {
        self.ask(&RelayCommand::Count)
    }
}

impl Drop for Wan {
    fn drop(&mut self) {
        // The relay exits when its standard input is closed.
        self.commands = None;
        let _ = self.child.wait();
    }
}
