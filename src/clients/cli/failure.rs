//! Outcomes of commands: complete, partial or failed, with text and exit code.
//!
//! Scripts depend on the exit codes: 1 is an error of this client (usage, files, flags), 2 an error or missing data on the server.
//! Not here: error texts of servers (`call_error`).

/// End of a command with an error, or an early end with a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Exit code.
    pub code: u8,
    /// Text without the last line end. Nothing is printed if it is empty.
    pub text: String,
    /// Whether the text is a result for standard output, and not an error.
    pub is_output: bool,
    /// HTTP status of the response that has caused it.
    pub status: Option<u16>,
}

impl Failure {
    /// Error of this client: exit code 1.
    pub fn local(text: impl Into<String>) -> Self {
        Self { code: 1, text: text.into(), is_output: false, status: None }
    }
    /// Error or missing data on the server: exit code 2.
    pub fn remote(text: impl Into<String>) -> Self {
        Self { code: 2, text: text.into(), is_output: false, status: None }
    }
    /// Ends the command with a code and no text.
    pub fn silent(code: u8) -> Self {
        Self { code, text: String::new(), is_output: false, status: None }
    }
    /// Ends the command with a text on standard output and exit code 0.
    pub fn output(text: impl Into<String>) -> Self {
        Self { code: 0, text: text.into(), is_output: true, status: None }
    }
    /// Adds the operation as a prefix: `Error reading secret/app: …`.
    #[must_use]
    pub fn during(mut self, operation: &str) -> Self {
        if !self.is_output {
            self.text = format!("{operation}: {}", self.text);
        }
        self
    }
    /// Appends a paragraph with the consequence or the remedy.
    #[must_use]
    pub fn with_advice(self, advice: &str) -> Self {
        Self { text: format!("{}\n\n{advice}", self.text), ..self }
    }
}

/// How a command has ended, unless it has failed or was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// All work is done.
    Complete,
    /// Work is left, which the text names.
    Partial(String),
    /// The command has run a check or another program, whose result is this exit code.
    Verdict(u8),
}

impl Ending {
    /// Returns the exit code, or the failure that names the remaining work.
    pub fn exit_code(self) -> Result<u8, Failure> {
        match self {
            Self::Complete => Ok(0),
            Self::Partial(left) => Err(Failure::remote(left)),
            Self::Verdict(code) => Ok(code),
        }
    }
}

/// Result of a command.
pub type Outcome = Result<Ending, Failure>;

impl From<coffer_authority::AuthorityError> for Failure {
    fn from(error: coffer_authority::AuthorityError) -> Self {
        Self::local(error.to_string())
    }
}
