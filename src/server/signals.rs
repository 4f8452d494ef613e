//! Handles signals of the operator: reload, graceful shutdown, immediate shutdown.

use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Request of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalAction {
    /// SIGHUP: reload certificates and the log level, and reopen audit files.
    Reload,
    /// SIGTERM: drain, then shut down gracefully.
    End,
    /// SIGINT: shut down gracefully. A person at a terminal doesn't wait for load balancers.
    Interrupt,
}

/// A signal is often sent to a process and to its process group. A second one within this time is the same request.
const SAME_SIGNAL: Duration = Duration::from_millis(200);

/// Signal handlers of this process.
#[derive(Debug)]
pub struct Signals {
    hup: Signal,
    term: Signal,
    int: Signal,
    usr2: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// If the system rejects that.
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self {
            hup: signal(SignalKind::hangup())?,
            term: signal(SignalKind::terminate())?,
            int: signal(SignalKind::interrupt())?,
            usr2: signal(SignalKind::user_defined2())?,
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) -> SignalAction {
        loop {
            tokio::select! {
                _ = self.hup.recv() => return SignalAction::Reload,
                _ = self.term.recv() => return SignalAction::End,
                _ = self.int.recv() => return SignalAction::Interrupt,
                // Vault prints stack traces on this signal. The default action would stop the process.
                _ = self.usr2.recv() => tracing::info!("ignored SIGUSR2: stack dumps are not supported"),
            }
        }
    }

    /// Waits for the next signal to shut down, and ignores others.
    pub async fn wait_for_shutdown(&mut self) {
        while self.next().await == SignalAction::Reload {}
    }

    /// Waits for a second signal to shut down.
    pub async fn wait_for_second_shutdown(&mut self) {
        let first = Instant::now();
        loop {
            self.wait_for_shutdown().await;
            if first.elapsed() > SAME_SIGNAL {
                return;
            }
        }
    }
}
