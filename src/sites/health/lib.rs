//! The health of a replication set: nodes report facts, and pure rules derive findings from the facts of all nodes.
//!
//! The command line, the web interface and the alerts show the same [`Report`]. Not here: collecting facts (`core::health`).

mod facts;
mod finding;
mod rules;
mod survival;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use facts::*;
pub use finding::{Finding, Kind, Severity};
pub use survival::{Clearance, Refusal};

/// The response of `sys/health/report`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The severity of the worst finding.
    pub severity: Severity,
    /// The failures that the set would survive now, in one sentence.
    pub survives: String,
    /// The findings, beginning with the one that explains most.
    pub findings: Vec<Finding>,
    /// The facts.
    #[serde(flatten)]
    pub set: Set,
}

impl Report {
    /// Applies all rules to `set`.
    pub fn of(set: Set) -> Self {
        let findings = rules::findings(&set);
        let severity = findings.iter().map(|finding| finding.severity).max().unwrap_or_default();
        Self { severity, survives: set.survives(), findings, set }
    }

    /// Returns the findings that need an operator.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity >= Severity::Warning)
    }
}
