//! The *marker* of a copy lists the hops that have led to it. The last hop owns the copy.

use super::error::{Failure, TransferError};

/// The name of the custom metadata or annotation.
pub const MARKER: &str = "coffer-sync";

/// The sender of a copy.
pub struct Hop<'h> {
    /// Accessor of the source's mount.
    pub accessor: &'h str,
    /// Name of the destination at the source.
    pub destination: &'h str,
    /// Generation of the source's primary: a fencing token.
    pub generation: u64,
}

impl Hop<'_> {
    /// Returns the generation in `marker`, if this sender owns the copy. Fails if this sender is a replaced primary.
    pub fn generation_in(&self, marker: Option<&str>) -> Result<Option<u64>, Failure> {
        let own = || {
            let (owner, generation) = marker?.rsplit(',').next()?.rsplit_once('/')?;
            (owner.split_once('/')? == (self.accessor, self.destination)).then(|| generation.parse().ok())?
        };
        let text = "a later primary has written the copies. If that set is gone, use a destination with another name and overwrite=true";
        if own() > Some(self.generation) { Err(Failure::denied(text)) } else { Ok(own()) }
    }

    pub fn appended_to(&self, marker: Option<&String>) -> String {
        let Self { accessor, destination, generation } = self;
        let earlier = marker.map(|marker| format!("{marker},")).unwrap_or_default();
        format!("{earlier}{accessor}/{destination}/{generation}")
    }
}

pub fn has_other_owner() -> TransferError {
    TransferError::Refused("the name has another owner at the destination: delete it there, or set overwrite".to_owned())
}
