//! Activation: how a cluster becomes a secondary, from the primary's token to the adoption of its keys.

mod adopt;
mod bootstrap;
pub mod bundle;
pub mod claim;
mod follow_keys;
mod preflight;
pub mod public_key;
mod unwrap;

use std::sync::{Arc, OnceLock};

pub use bundle::ActivationBundle;

use crate::base::NodeContext;
use crate::node::seal::{InitRows, Seal};
use crate::set::divergence::Divergence;
use crate::set::protocol::MemberClient;
use crate::set::site::LocalSite;
use crate::snapshots::Snapshots;
use coffer_state_machine::WalLog;
use coffer_types::Secret;

/// Both sides of an activation, in one type of replication.
pub struct Activation {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub site: Arc<LocalSite>,
    pub divergence: Arc<Divergence>,
    pub snapshots: Arc<Snapshots>,
    pub member_client: Arc<dyn MemberClient>,
    pub seal: Arc<Seal>,
    pub first_rows: Arc<dyn InitRows>,
    pub dev_root_token: OnceLock<Secret<String>>,
}
