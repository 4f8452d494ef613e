//! Flags of conditional writes.

use crate::args::Flag;
use crate::call::ApiCall;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use coffer_types::condition::{Condition, WANTS_ETAG};

pub const ETAG: Flag = Flag::switch("etag", "Print only the tag of the object, for -if-match.");
pub const IF_MATCH: Flag = Flag::text("if-match", "Fail if the object has changed since `read -etag` printed this tag.");
pub const IF_ABSENT: Flag = Flag::switch("if-absent", "Fail if the object exists.");

impl Invocation {
    /// Adds the condition of [`IF_MATCH`] or [`IF_ABSENT`] to `call`.
    pub(crate) fn conditional(&mut self, mut call: ApiCall) -> Result<ApiCall, Failure> {
        let invalid = || Failure::local("-if-match needs a tag that `read -etag` has printed");
        let condition = match (self.parsed.has("if-match"), self.is("if-absent")) {
            (false, false) => return Ok(call),
            (false, true) => Condition::Absent,
            (true, false) => self.text("if-match").and_then(Condition::of_match).ok_or_else(invalid)?,
            (true, true) => return Err(Failure::local("-if-match and -if-absent exclude each other")),
        };
        if self.explain().is_none() {
            self.check_server_has_conditions()?;
        }
        call.headers.push(condition.header());
        Ok(call)
    }

    /// Other servers ignore a condition, and would write. One that checks conditions rejects them in a read.
    fn check_server_has_conditions(&mut self) -> Result<(), Failure> {
        let mut probe = ApiCall::get("sys/internal/ui/mounts").unwrapped();
        probe.headers.push(Condition::Present.header());
        match self.client()?.with_token(None).send(&probe) {
            Err(error) if error.status() == Some(400) => Ok(()),
            Err(error) => Err(error.during("Error checking whether the server has conditional writes")),
            Ok(_) => Err(Failure::remote("This server ignores -if-match and -if-absent, so nothing was written.")),
        }
    }

    /// Prints the tag of the object that `call` reads.
    pub(crate) fn print_etag(&mut self, mut call: ApiCall) -> Outcome {
        call.headers.push((WANTS_ETAG, "true".to_owned()));
        let response = self.client()?.send(&call).map_err(|error| error.during(&format!("Error reading {}", call.path)))?;
        let tag = response.etag.ok_or_else(|| Failure::remote(format!("{} has no tag, so its writes take no condition", call.path)))?;
        self.print(&tag);
        Ok(Ending::Complete)
    }
}
