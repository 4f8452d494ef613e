//! Every bound, with its reason; their relations are asserted here.

use std::time::Duration;

/// Longest part of a report that an engine sends to other clusters, in bytes. The rows that it writes there are several times as large, and
/// are one batch.
pub const REPORT_BYTES_MAX: usize = BATCH_BYTES_MAX / 8;

/// Fewest voters of an automatic failover: with fewer, the loss of one leaves no majority.
pub const FAILOVER_VOTERS_MIN: usize = 3;

/// Most sites that confirm writes and vote, with the primary. Their traffic grows with the square of their number.
pub const QUORUM_SITES_MAX: usize = 7;

/// Free disk space below which a node refuses writes, in bytes. RocksDB has up to 72 MiB in memory (`storage::rocks::options`), and merges
/// files.
pub const DISK_RESERVE_BYTES: u64 = 128 * 1024 * 1024;

/// The smallest data disk that has this reserve, in bytes.
pub const DISK_BYTES_MIN: u64 = 4 * DISK_RESERVE_BYTES;

/// Longest API path, in bytes. Longer names do not fit a log line, and every name becomes part of a key.
pub const API_PATH_BYTES_MAX: usize = 4096;

/// Largest request body, in bytes: Vault's default (`max_request_size`).
pub const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bytes of a rejected body that are still read, so that the client receives the response.
pub const BODY_BYTES_DISCARDED: usize = 4 * BODY_BYTES_MAX;

/// Part of a body that doesn't count towards [`BODIES_KIB_MAX`], in bytes, so that small requests pass regardless of large ones. Also the
/// largest body of a request without a valid token.
pub const BODY_BYTES_FREE: usize = 64 * 1024;

/// Most memory for the rest of all bodies that are received or served at one time, in KiB, each counted as received and as parsed:
/// unauthenticated clients can send them.
pub const BODIES_KIB_MAX: usize = 512 * 1024;

/// Deepest nesting of a JSON body: bounds the stack that parsing needs. Vault allows 300; `serde_json` parses 128 levels, and stored values
/// are a few levels deeper than the body, so that every accepted body can be read again.
pub const JSON_DEPTH_MAX: usize = 100;

/// Longest string in a JSON body, in bytes (Vault: `max_json_string_value_length`).
pub const JSON_STRING_BYTES_MAX: usize = 1024 * 1024;

/// Most keys of one JSON object in a body.
pub const JSON_ITEMS_MAX: usize = 10_000;

/// Most elements of one JSON array in a body: enough for the members of a group, and the policies of a token.
pub const JSON_ELEMENTS_MAX: usize = 50_000;

/// Most members that one request adds to a group and removes from it: their ids are one batch.
pub const MEMBER_CHANGES_MAX: usize = 40_000;

/// Most values in a body, at all depths. Each takes about 72 bytes of memory, however short it is in the body.
pub const JSON_VALUES_MAX: usize = 200_000;

/// Largest batch, in bytes. A batch is one Raft entry, and an entry is sent whole, so it must fit one RPC message.
/// Vault's `max_entry_size` is 1 MiB for one value; a batch holds the value and what goes with it.
pub const BATCH_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Most operations of one batch: bounds the time one entry may keep the others waiting.
pub const BATCH_OPS_MAX: usize = 4096;

/// Most bytes that an entry adds to its batch.
pub const ENTRY_OVERHEAD_BYTES_MAX: usize = 64 * 1024;

/// Largest message between nodes, in bytes.
pub const RPC_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Most bytes of entries that one append message carries; a larger single entry still goes alone.
pub const APPEND_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Largest frame of replication records, in bytes, before compression; a larger single record is sent alone. Small in simulations: their
/// data are few, and tests need several frames.
pub const FRAME_BYTES_MAX: usize = if cfg!(feature = "sim") { 4096 } else { 1024 * 1024 };

/// How often a handler runs again after a conflict.
pub const CONFLICT_RETRIES_MAX: u32 = 32;

/// How long a request that has changed nothing waits for a new active node: about three elections.
pub const FAILOVER_WAIT_MAX: Duration = Duration::from_secs(6);

/// Interval of the checks for a new active node.
pub const FAILOVER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Longest token accepted in a header, in bytes.
pub const TOKEN_BYTES_MAX: usize = 8 * 1024;

/// Largest row of a token, in bytes: the creator chooses metadata and policies. Revocation writes the row once more, often with others.
pub const TOKEN_ROW_BYTES_MAX: usize = 800 * 1024;

/// The timeout that stands for "no limit", in seconds: ten years.
pub const TTL_SECS_MAX: u64 = 10 * 365 * 24 * 3600;

/// Vault's default lease TTL: 32 days.
pub const DEFAULT_LEASE_TTL_SECS: u64 = 768 * 3600;

/// Most secondaries of one primary: bounds metrics' labels and the streams of an active node.
pub const SECONDARIES_MAX: usize = 128;

/// Most connections of one API listener. Beyond that, an idle or slow connection is closed. Below the usual limit of open files.
pub const API_CONNECTIONS_MAX: usize = 4096;

/// Join challenges that are pending at one time: bounds the memory that unauthenticated clients can occupy (CVE-2024-8185).
pub const JOIN_CHALLENGES_MAX: usize = 32;

/// How long a join challenge is valid.
pub const JOIN_CHALLENGE_TTL: Duration = Duration::from_secs(120);

/// Longest name of a joining node, in bytes: it becomes part of a certificate and of every list of peers.
pub const JOIN_NAME_BYTES_MAX: usize = 256;

/// Interval of the attempts to join a cluster: Vault's.
pub const JOIN_RETRY: Duration = Duration::from_secs(2);

/// How long a node waits for the cluster's state after a successful challenge, before it starts again.
pub const JOIN_STATE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a node that joins under a voter's name waits until that voter is removed.
pub const JOIN_REMOVE_MAX: Duration = Duration::from_secs(10);

/// How long a leader retries to add a node while other membership changes are running.
pub const JOIN_ADD_MAX: Duration = Duration::from_secs(120);

/// Wall clocks that differ by more disagree. Far above the delay of any probe.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(300);

/// A step of the wall clock of this size or more is a jump.
pub const CLOCK_JUMP_MIN: Duration = Duration::from_secs(10);

/// How long nothing expires after a jump of the wall clock, unless the clock returns.
pub const CLOCK_JUMP_HOLD: Duration = Duration::from_secs(300);

/// How long a service of the active node may take to start or stop, so that one that hangs doesn't block the cluster.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a node that stepped down stays out of leadership: Vault's.
pub const STEP_DOWN_COOLDOWN: Duration = Duration::from_secs(10);

/// How long one request may wait for Raft before its outcome is reported as unknown.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a performance secondary waits for its own forwarded write to be replicated, unless configured: Vault's default.
pub const WAL_WAIT_DEFAULT: Duration = Duration::from_secs(2);

/// Most bytes of records that are retained for disconnected secondaries.
pub const WAL_KEEP_BYTES_DEFAULT: u64 = 1024 * 1024 * 1024;

/// Longest that records are retained for disconnected secondaries.
pub const WAL_KEEP_DEFAULT: Duration = Duration::from_secs(72 * 3600);

/// Most user names of one cluster whose failed logins are counted although no user has the name: unauthenticated clients can invent them.
/// Ten thousand such names are a few megabytes, and counting them takes a few milliseconds.
pub const LOCKOUT_NAMES_MAX: usize = 10_000;

/// Most quotas of one type: every node has all of them in memory.
pub const QUOTAS_MAX: usize = 20_000;

/// Most clients whose requests are counted for rate limits, by one node. They take some ten megabytes.
pub const RATE_LIMITED_CLIENTS_MAX: usize = 100_000;

/// Longest user name at a login, in bytes: it becomes part of rows that unauthenticated clients can create.
pub const LOGIN_NAME_BYTES_MAX: usize = 256;

/// Most password hashes that wait for a processor at one time. Further requests are rejected with a retryable error.
pub const PASSWORD_HASHES_WAITING_MAX: usize = 512;

/// Most mounts in the description of the API: each takes tens of kilobytes.
pub const DESCRIBED_MOUNTS_MAX: usize = 200;

/// Most names that one page of an internal listing holds.
pub const PAGE_NAMES_MAX: usize = 1000;

const _: () = assert!(BATCH_BYTES_MAX + ENTRY_OVERHEAD_BYTES_MAX <= RPC_MESSAGE_BYTES_MAX);
const _: () = assert!(APPEND_BYTES_MAX + BATCH_BYTES_MAX + ENTRY_OVERHEAD_BYTES_MAX <= RPC_MESSAGE_BYTES_MAX);
const _: () = assert!(FRAME_BYTES_MAX + BATCH_BYTES_MAX + ENTRY_OVERHEAD_BYTES_MAX <= RPC_MESSAGE_BYTES_MAX);
const _: () = assert!(TOKEN_ROW_BYTES_MAX < BATCH_BYTES_MAX / 2);
const _: () = assert!(2 * BODY_BYTES_MAX / 1024 <= BODIES_KIB_MAX);
const _: () = assert!(JSON_STRING_BYTES_MAX < BATCH_BYTES_MAX);
const _: () = assert!(JSON_DEPTH_MAX + 20 <= 128);
