//! Metrics of replication. Names are Vault's where Vault has the metric.

/// Whether this cluster is a performance primary: 0 or 1.
pub const IS_PRIMARY: &str = "vault.core.replication.performance.primary";
/// Whether this cluster is a replaced primary, which rejects shared writes: 0 or 1.
pub const IS_FENCED: &str = "coffer_replication_fenced";
/// Whether this cluster is a performance secondary: 0 or 1.
pub const IS_SECONDARY: &str = "vault.core.replication.performance.secondary";
/// Number of the last entry with shared or local writes.
pub const LAST_WAL: &str = "vault.replication.wal.last_wal";
/// Number of the last record.
pub const LAST_PERFORMANCE_WAL: &str = "vault.replication.wal.last_performance_wal";
/// Number of the last entry in the log that a DR secondary would follow.
pub const LAST_DR_WAL: &str = "vault.replication.wal.last_dr_wal";
/// On a secondary: number of the last record applied from the primary.
pub const LAST_REMOTE_WAL: &str = "vault.replication.fsm.last_remote_wal";
/// Number of records that are kept for disconnected secondaries.
pub const BUFFER_LENGTH: &str = "vault.logshipper.buffer.length";
/// Size of the records that are kept for disconnected secondaries, in bytes.
pub const BUFFER_SIZE: &str = "vault.logshipper.buffer.size";
/// Maximum size of kept records, in bytes.
pub const BUFFER_MAX_SIZE: &str = "vault.logshipper.buffer.max_size";
/// Number of records removed because of size or age.
pub const WAL_DELETED: &str = "vault.wal.gc.deleted";
/// Number of streams that began with records, because the secondary's position was found.
pub const GUARD_FOUND: &str = "vault.logshipper.streamWALs.guard_found";
/// Number of streams that began with a comparison, because the position was not found.
pub const MISSING_GUARD: &str = "vault.logshipper.streamWALs.missing_guard";
/// Duration of a comparison of pages, in milliseconds.
pub const MERKLE_DIFF: &str = "vault.replication.merkleDiff";
/// Number of anti-entropy requests: one for all page hashes, and one for each window of pages that differ.
pub const COMPARISON_ROUNDS: &str = "coffer_replication_comparison_rounds_total";
/// Replication lag of a secondary, in seconds. Asks: would a failover now lose shared writes? Labels: `secondary`, bounded by
/// `SECONDARIES_MAX`; without that label on a secondary itself; and `type`, which is `performance` or `dr`.
pub const LAG_SECONDS: &str = "vault.replication.lag_seconds";
/// Replication lag of a secondary, in records. Labels as [`LAG_SECONDS`].
pub const LAG_RECORDS: &str = "vault.replication.lag_records";
/// On a primary's active node: number of secondaries with a working link. Asks: is a secondary disconnected?
pub const CONNECTED: &str = "coffer_replication_connected_secondaries";
/// On a primary's active node: number of failing audit devices of a connected secondary. Asks: is a site about to reject its clients?
/// Labels as [`LAG_SECONDS`].
pub const AUDIT_FAILING: &str = "coffer_replication_audit_devices_failing";
/// Number of writes that a secondary has and its primary lacks, and that wait for an operator. Asks: would writes be lost without an
/// operator? Labels as [`LAG_SECONDS`].
pub const DIVERGED_WRITES: &str = "coffer_replication_diverged_writes";
/// On a primary: difference between its clock and that of a secondary.
pub const CLOCK_SKEW: &str = "coffer_replication_clock_skew_seconds";
/// Number of records sent to secondaries.
pub const RECORDS_SENT: &str = "coffer_replication_records_sent_total";
/// Whether this cluster is a DR primary: 0 or 1.
pub const IS_DR_PRIMARY: &str = "vault.core.replication.dr.primary";
/// Whether this cluster is a DR secondary: 0 or 1.
pub const IS_DR_SECONDARY: &str = "vault.core.replication.dr.secondary";
/// Number of the last record that the trees cover. It equals the last record, as page hashes are stored with their rows.
pub const COMMIT_INDEX: &str = "vault.replication.merkle.commit_index";
/// Duration of the search for expired records, in milliseconds.
pub const WAL_GC: &str = "vault.replication.wal.gc";
/// Number of records on disk.
pub const WAL_TOTAL: &str = "vault.wal.gc.total";
/// On a primary: round-trip time of a heartbeat to a secondary, in milliseconds.
pub const ECHO: &str = "vault.replication.rpc.server.echo";
/// On a secondary's active node: 1 for the current state, 0 for the others. Label: `state`.
pub const STATE: &str = "vault.replication.state";
