//! Toolkit: code that several secrets engines need. Objects that are stored as rows, password rotation, names of new users, and slow
//! computations.

mod api_access;
mod cpu_pool;
pub mod der;
pub mod marked_text;
mod name;
mod name_template;
mod password_rotation;
mod revision_cache;
mod rotation_locks;
mod rotation_queue;
mod schedule;
mod stored_fields;
mod stored_object;
pub mod username_template;

pub use api_access::ApiAccess;
pub use cpu_pool::run_cpu_bound;
pub use name::{name_in_path, roles_api_path};
pub use name_template::NameTemplate;
pub use password_rotation::{PasswordRotation, RotationTrigger};
pub use revision_cache::RevisionCache;
pub use rotation_locks::RotationLocks;
pub use schedule::Schedule;
pub use stored_fields::{parse_fields, with_fields};
pub use stored_object::{FromRequest, StoredObject};
