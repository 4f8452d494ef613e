//! Fuzzes backups of Vault and OpenBao.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    coffer::vault_backup::properties::backup(bytes);
});
