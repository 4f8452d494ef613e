//! Times, durations and numbered names as Vault and OpenBao store them.

use prost::Message;

use coffer_types::Timestamp;

/// Names of `token_type` by their number.
const TOKEN_TYPES: [&str; 5] = ["default", "service", "batch", "default-service", "default-batch"];

/// Returns the name of a `token_type`.
pub fn token_type(number: u64) -> Option<&'static str> {
    TOKEN_TYPES.get(usize::try_from(number).ok()?).copied()
}

/// Converts a duration of a JSON row, which is in nanoseconds, to seconds.
pub const fn seconds(nanoseconds: u64) -> u64 {
    nanoseconds / 1_000_000_000
}

/// Parses a time of a JSON row. Returns `None` for the zero time, which stands for no time.
pub fn timestamp(text: &str) -> Option<Timestamp> {
    Timestamp::parse_rfc3339(text).filter(|time| time.0 > 0)
}

/// Time or duration of a protobuf row.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ProtoTime {
    /// Whole seconds, of a time since 1970.
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    /// The rest.
    #[prost(int32, tag = "2")]
    pub nanoseconds: i32,
}

impl ProtoTime {
    /// Returns the time of a field; 1970 if the field is missing.
    pub fn timestamp(field: Option<Self>) -> Timestamp {
        let Self { seconds, nanoseconds } = field.unwrap_or_default();
        let milliseconds = seconds.saturating_mul(1000).saturating_add(i64::from(nanoseconds) / 1_000_000);
        Timestamp(u64::try_from(milliseconds).unwrap_or_default())
    }
}
