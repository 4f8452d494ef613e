//! The generated messages and services of `proto/`.

#![allow(missing_docs, clippy::all, clippy::unwrap_used, reason = "generated; the documentation is in proto/")]

pub mod raft {
    include!("../../../proto/generated/coffer.raft.v1.rs");
}

pub mod cluster {
    include!("../../../proto/generated/coffer.cluster.v1.rs");
}

pub mod replication {
    include!("../../../proto/generated/coffer.replication.v1.rs");
}
