//! File corruption: changes the files of a stopped node, and checks what the node does after a restart.
//!
//! A file system may return other bytes than were written: a flipped bit, a block with zeros, with the content of another block, or with an
//! old content, and files may be truncated or missing. The node may reject the start or requests. It must not return anything else than it
//! acknowledged. Not here: disks that fail while a node runs (`world::faultfs`).

mod corruption;
mod target_node;

pub use corruption::{Class, FileCorruption, Kind};
pub use target_node::{Outcome, TargetNode};
