//! Audit: a record of each request before it runs, and of each response before the client receives it.
//!
//! If there are devices, at least one of those that select a record must accept it, or the request is refused ([`Broker`]). Values are replaced by keyed hashes,
//! so that records can be compared without revealing them; each device has its own key.
//!
//! Not here: the table of enabled devices (`core::audit`), authorization.

mod broker;
mod device;
mod event;
mod expression;
mod file;
mod hasher;
mod json;
mod last_resort;
mod line;
mod listing_cache;
mod metrics;
mod queue;
mod record_cache;
mod retry_open;
mod rotation;
mod selection;
mod socket;
mod syslog;
mod writeback;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

pub use broker::{AuditHealth, Broker, DeviceMap, log};
pub use device::Device;
pub use event::{AuditWrapInfo, Event, IssuedToken, Phase, PolicyDecision, RequestMount, ResponseInfo, TokenInfo};
pub use expression::Filter;
pub use hasher::{Hasher, Options};
pub use last_resort::LastResort;
pub use metrics::show_devices;
pub use record_cache::RecordCache;
pub use retry_open::RetryOpen;
pub use selection::Selection;

/// A record could not be written, or a device not opened. The text is for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuditError {
    /// Invalid options.
    #[error("{0}")]
    Options(String),
    /// The file can't be opened.
    #[error("open audit file: {0}")]
    Open(String),
    /// The connection failed.
    #[error("connect to {0}")]
    Connect(String),
    /// Writing failed.
    #[error("write audit line: {0}")]
    Write(String),
    /// The device hangs: a disk that doesn't respond, or a reader that doesn't read.
    #[error("no response within the time limit")]
    Hangs,
    /// All devices have failed.
    #[error("all audit devices have failed")]
    NobodyTookIt,
}

/// The destination of records.
#[async_trait]
pub trait AuditDevice: Send + Sync + 'static {
    /// Writes one record with its line end; returns when the system has it.
    ///
    /// # Errors
    /// If it could not be written completely.
    async fn record(&self, line: Bytes) -> Result<(), AuditError>;
    /// Reopens the destination, whose file may have been moved away.
    ///
    /// # Errors
    /// If it can't be opened. Records continue to go to the old one.
    async fn reopen(&self) -> Result<(), AuditError>;
    /// Reports whether the device has deleted records early since it was last opened.
    fn is_truncated(&self) -> bool {
        false
    }
}

/// A type of device, as in `vault audit enable NAME`.
pub struct AuditDeviceKind {
    /// The name of the type.
    pub name: &'static str,
    /// Opens a device with these options.
    pub open: fn(&BTreeMap<String, String>) -> Result<Arc<dyn AuditDevice>, AuditError>,
}

/// All types of devices.
pub static ALL: &[&AuditDeviceKind] = &[&file::KIND, &socket::KIND, &syslog::KIND];

/// A boolean option.
fn flag(options: &BTreeMap<String, String>, name: &str, default: bool) -> Result<bool, AuditError> {
    match options.get(name).map(|text| text.trim().to_ascii_lowercase()) {
        None => Ok(default),
        Some(text) if ["true", "1", "t"].contains(&text.as_str()) => Ok(true),
        Some(text) if ["false", "0", "f", ""].contains(&text.as_str()) => Ok(false),
        Some(_) => Err(AuditError::Options(format!("option {name} must be true or false"))),
    }
}

/// An option, unless it is missing or blank.
fn option<'o>(options: &'o BTreeMap<String, String>, name: &str) -> Option<&'o str> {
    options.get(name).map(|text| text.trim()).filter(|text| !text.is_empty())
}
