//! Headers and texts of control groups that the server and its clients share.

/// Header with the requester's reason, for approvers and the audit log.
pub const REASON_HEADER: &str = "x-vault-reason";
/// Header of clients that can't wait for an approval: a controlled request is denied instead of deferred.
pub const NO_DEFER_HEADER: &str = "x-coffer-no-defer";
/// Start of the warning of a deferred request, and of the error if it can't be deferred.
pub const NEEDS_APPROVAL: &str = "the request has not run: it needs the approval of ";
