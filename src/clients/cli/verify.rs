//! Interface to verify a snapshot without a server. The command line doesn't depend on the barrier: the program passes in the function.

use coffer_types::Secret;
use serde_json::Value;

use super::named_file::InputFile;

/// Returns that number of unseal keys.
pub type ShareSource<'a> = &'a dyn Fn(u8) -> Result<Vec<Secret<String>>, String>;

/// Decrypts every row of a snapshot, and returns its properties.
pub type VerifySnapshot = fn(&InputFile, ShareSource<'_>) -> Result<Value, String>;
