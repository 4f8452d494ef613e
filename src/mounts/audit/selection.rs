//! The options `filter` and `fallback`: which records a device gets. Pure.

use std::collections::BTreeMap;

use super::{AuditError, Event, Filter, option};

/// Fields of a record that a filter can test.
pub(super) const FIELDS: [&str; 5] = ["mount_point", "mount_type", "namespace", "operation", "path"];

/// Records that a device gets.
#[derive(Debug, Default)]
pub enum Selection {
    /// Every record.
    #[default]
    All,
    /// Records that match.
    Filter(Filter<5>),
    /// Records that no other device has written.
    Fallback,
}

impl Selection {
    /// Reads the options of a device.
    ///
    /// # Errors
    /// If the filter is invalid, or the device is also the fallback.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self, AuditError> {
        match (option(options, "filter"), super::flag(options, "fallback", false)?) {
            (None, false) => Ok(Self::All),
            (None, true) => Ok(Self::Fallback),
            (Some(text), false) => {
                Filter::parse(text, &FIELDS).map(Self::Filter).map_err(|error| AuditError::Options(format!("option filter: {error}")))
            }
            (Some(_), true) => Err(AuditError::Options("a fallback device cannot have a filter".to_owned())),
        }
    }

    /// Reports whether the device gets the record of `event`, whatever other devices do.
    pub(super) fn includes(&self, event: &Event<'_>) -> bool {
        match self {
            Self::All => true,
            Self::Fallback => false,
            Self::Filter(filter) => {
                let (mount_point, mount_type) = event.place.map_or(("", ""), |mount| (mount.mount_point, mount.mount_type));
                let (namespace, path) = (event.namespace.map_or("", |namespace| &namespace.path), event.request.path.as_str());
                filter.matches([mount_point, mount_type, namespace, event.operation.name(), path.strip_prefix(namespace).unwrap_or(path)])
            }
        }
    }
}
