//! Rules for rows that have changed since a cluster's own snapshot. A plain copy would revive revoked credentials.

/// The rule for a row.
#[derive(Clone, Copy, Debug)]
pub enum OnRestore {
    /// The row gets the state of the snapshot.
    Replaced,
    /// The row keeps its present state, also if it is new or deleted.
    Kept,
    /// A credential: it returns only if it still exists, and with its present value.
    Spendable,
    /// A revocation: it exists afterwards if either state has it.
    Final,
    /// As `Replaced`. If the row was deleted, it returns with its [`Self::Spendable`] rows, whose folder the function reads in its value.
    Owner(fn(value: &[u8]) -> Option<String>),
    /// As `Replaced`. A key that the snapshot lacks is reported as lost.
    Key,
}
