//! Fuzzes backups of Vault and OpenBao.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    coffer::migrate::properties::backup(bytes);
});
