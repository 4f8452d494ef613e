//! The mount for the test writes of `coffer site drill`. It exists only while that command runs.

/// Path of the mount.
pub const MOUNT: &str = "coffer-drill";
/// Tells the mount from an operator's at the same path.
pub const MOUNT_DESCRIPTION: &str = "Test writes of coffer site drill";
