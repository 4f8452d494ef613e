//! Foundation of the core: node context, row keys, row locks, responses, and the interfaces of API areas and active node services.
//!
//! Not here: decisions about requests (`pipeline`).

mod active_node_service;
mod author;
mod byte_cache;
mod change_log;
pub mod cluster_identity;
mod combining;
mod context;
mod durability;
pub mod enterprise;
mod envelope;
mod footprint;
pub mod history_keys;
mod hold;
mod host_access;
pub mod identity_keys;
pub mod keys;
mod namespaces;
mod node_state;
pub mod outage;
mod parsed_rows;
pub mod portable;
mod portable_id;
mod proven_sync;
mod response;
mod root_key;
mod rounds;
mod row_cache;
pub mod row_locks;
mod row_value;
pub mod sync_keys;
mod wait_times;

pub use active_node_service::{ActiveNodeService, BackgroundTask, LoopService, StartError};
pub use author::author_of;
pub use byte_cache::{ByteCache, scale_byte_caches, text_bytes};
pub use change_log::ChangeLog;
pub use coffer_barrier::Placement;
pub use coffer_raft::CommitError;
pub use coffer_sdk::system::{SystemApi, SystemBackend, SystemEndpoint, SystemHandler};
pub use combining::{Combining, ProposedView};
pub use context::{
    Cause, ChangeRecorder, Commit, NodeCheck, NodeContext, RemoteCommit, SealedError, SiteSet, TaskAuditor, WriteBlockGuard, WriteError,
    put_upgraded,
};
pub use durability::{Durability, DurabilityGate};
pub use footprint::{Footprint, FootprintState, LogMark, MissingSites, ReadSet};
pub use hold::{EXPIRY_HOLD_WARNING, Hold, RESTORE_HOLD_WARNING, ROTATION_HOLD_WARNING, stored_time};
pub use host_access::{EgressRule, HostAccess, KmsLibrary};
pub use namespaces::{NamespaceRow, Namespaces, hash_unlock_key, namespace_label};
pub use node_state::NodeState;
pub use parsed_rows::ParsedRows;
pub(crate) use proven_sync::prove_sync;
pub use response::{AuthInfo, ErrorStatus, RequestError, Response, WrapInfo};
pub use root_key::{RootKey, UnsealedKeys};
pub use rounds::Rounds;
pub use row_cache::{CacheRegistry, DerivedState, RowCache, RowSet};
pub use row_value::{RowValue, RowVersion, VersionedValue};
pub use wait_times::{WaitCause, WaitTimer, WaitTimes};
