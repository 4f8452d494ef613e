//! Metrics of this folder.

/// Number of rejected connections, by `reason`.
pub const REFUSED: &str = "coffer_cluster_connections_refused_total";
/// Number of open connections, by `class`.
pub const OPEN: &str = "coffer_cluster_connections_open";
/// Number of failed attempts to connect to another node.
pub const DIALS_FAILED: &str = "coffer_cluster_dials_failed_total";
/// Number of forwarded requests, by `to` (`active`, `primary`) and `outcome` (`answered`, `unreachable`, `unknown`).
pub const FORWARDED: &str = "coffer_cluster_forwarded_total";
/// Bytes of snapshot files, by `direction`.
pub const SNAPSHOT_BYTES: &str = "coffer_cluster_snapshot_bytes_total";
/// Number of links that were closed because the secondary was revoked.
pub const LINKS_CUT: &str = "coffer_cluster_links_cut_total";
/// Number of renewals of this node's certificate, by `outcome`.
pub const RENEWALS: &str = "coffer_cluster_certificate_renewals_total";
/// Bytes sent to secondaries, after compression and before TLS.
pub const LINK_SENT_BYTES: &str = "coffer_cluster_link_sent_bytes_total";
/// Bytes received from secondaries, as [`LINK_SENT_BYTES`].
pub const LINK_RECEIVED_BYTES: &str = "coffer_cluster_link_received_bytes_total";
/// Bytes of messages sent to secondaries, before compression.
pub const LINK_MESSAGE_BYTES: &str = "coffer_cluster_link_message_bytes_total";
/// On a standby: duration of a forwarded request, in milliseconds.
pub const FORWARD: &str = "vault.ha.rpc.client.forward";
/// Number of forwarded requests without a response.
pub const FORWARD_ERRORS: &str = "vault.ha.rpc.client.forward.errors";
/// On a secondary: duration of a shared write on the primary, in milliseconds.
pub const FORWARD_SHARED: &str = "vault.replication.rpc.client.forward";
/// On a primary: duration of a secondary's write, in milliseconds.
pub const SERVE_SHARED: &str = "vault.replication.rpc.server.forwarding_request";
