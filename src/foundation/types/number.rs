//! Conversions of numbers.

/// Converts a count for a gauge or a report.
#[expect(clippy::cast_precision_loss, reason = "counts above 2^52 may be rounded")]
pub fn to_f64(value: u64) -> f64 {
    value as f64
}
