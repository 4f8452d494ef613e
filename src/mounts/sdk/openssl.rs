//! The program `openssl`, in a temporary folder.

use std::process::Command;

use tempfile::TempDir;

/// A folder in which `openssl` runs.
pub struct OpenSsl(TempDir);

#[allow(clippy::new_without_default, reason = "a test asks for it by name")]
impl OpenSsl {
    /// Creates an empty folder.
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }
    /// Writes a file.
    pub fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(file), content).unwrap();
    }
    /// Reads a text file.
    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.0.path().join(file)).unwrap()
    }
    /// Reads a file.
    pub fn read_bytes(&self, file: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(file)).unwrap()
    }

    /// Returns the output, as `Err` if the program fails.
    pub fn try_run(&self, args: &str) -> Result<String, String> {
        let output = Command::new("openssl").args(args.split_whitespace()).current_dir(&self.0).output();
        let output = output.expect("these tests need the program `openssl`");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let said = text(&output.stdout);
        if output.status.success() { Ok(said) } else { Err(format!("openssl {args}\n{said}{}", text(&output.stderr))) }
    }

    /// Returns the output. Panics if the program fails.
    #[track_caller]
    pub fn run(&self, args: &str) -> String {
        self.try_run(args).unwrap_or_else(|error| panic!("{error}"))
    }
}
