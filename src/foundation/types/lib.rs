//! The words of the system: identifiers, paths, keys, positions, time, secrets and bounds.
//!
//! Everything here is plain data: no I/O, no clock of its own, no async. All other folders may use it and it uses none of them.

mod address;
mod backoff;
mod boolean;
mod cidr;
pub mod condition;
pub mod control_group;
pub mod drill;
mod exact_numbers;
pub mod hcl;
pub mod http_proxy;
mod id;
mod json;
mod json_integers;
pub mod json_object;
mod key;
pub mod limits;
mod month;
mod namespace;
mod number;
mod path;
pub mod pem;
pub mod point_in_time;
mod position;
#[cfg(any(test, fuzzing))]
pub mod properties;
pub mod release;
mod secret;
pub mod site_headers;
pub mod sudo;
pub mod text;
mod time;
pub mod undo;
mod url_credentials;
mod version;

pub use address::{host_and_port, listening, url_of};
pub use backoff::Backoff;
pub use boolean::{parse_bool, parse_lenient_bool};
pub use cidr::{Cidr, CidrError};
pub use exact_numbers::ExactNumbers;
pub use id::{Accessor, ClusterId, MountId, NodeId, RequestId, SetId};
pub use json::{explain_json_error, fields_of, object};
pub use key::{KeyPrefix, RowKey, Scope};
pub use month::Month;
pub use namespace::{Namespace, NamespaceId, is_in_namespaces};
pub use number::to_f64;
pub use path::{ApiPath, PathError};
pub use position::{Generation, HistoryHash, Index, Position, Revision, Term, WalIndex};
pub use secret::{Erase, Secret};
pub use time::{Clock, SystemClock, Timestamp, Ttl, TtlError, go_duration};
pub use url_credentials::{split_credentials, without_credentials};
pub use version::{API_VERSION, ENTERPRISE_API_VERSION, MISSING_FEATURE, build_date, is_release, release, set_build};

/// The capabilities of policy rules, sorted.
pub const CAPABILITIES: [&str; 10] = ["create", "delete", "deny", "list", "patch", "read", "recover", "subscribe", "sudo", "update"];
