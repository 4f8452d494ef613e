//! Fuzzes activation tokens.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    coffer::core::set::properties::token(bytes);
});
