//! The type of replication that an instance of [`Replication`] serves: its role, its rows, and its commands.

use super::{Replication, cannot};
use coffer_sdk::EngineError;
use coffer_state_machine::{Batch, Command, DrCommand, ReplicationRole, WalLog};

impl Replication {
    /// The role of this cluster in this type of replication.
    pub fn role(&self) -> ReplicationRole {
        self.ctx.store.role_in(self.log)
    }

    /// Name of the type in texts.
    pub(super) fn name(&self) -> &'static str {
        match self.log {
            WalLog::Performance => "performance",
            WalLog::Dr => "DR",
        }
    }

    /// Prefix of the API paths of the type.
    pub(super) fn api_path(&self) -> &'static str {
        match self.log {
            WalLog::Performance => "sys/replication/performance",
            WalLog::Dr => "sys/replication/dr",
        }
    }

    pub(super) fn is_dr(&self) -> bool {
        self.log == WalLog::Dr
    }

    /// An error for a call that does not apply to the current role. `text` is worded for performance replication, and names calls of the
    /// same type by their last parts.
    pub(super) fn wrong_role(&self, text: &str) -> EngineError {
        if !self.is_dr() {
            return cannot(text);
        }
        let text = text.replace("performance", self.name());
        let complete = |text: String, call: &str| text.replace(&format!(" {call}/"), &format!(" {}/{call}/", self.api_path()));
        cannot(&complete(complete(text, "primary"), "secondary"))
    }

    /// The command that changes the role. `performance` is the new role in performance replication, if DR replication changes that too.
    pub(super) fn role_command(&self, role: ReplicationRole, performance: Option<ReplicationRole>, batch: Batch) -> Command {
        match self.log {
            WalLog::Performance => Command::SetRole { role, batch },
            WalLog::Dr => Command::Dr(DrCommand::SetRole { role, performance, batch }),
        }
    }
}
