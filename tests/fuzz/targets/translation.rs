//! Fuzzes the translation of rows of Vault and OpenBao.
#![no_main]

use std::sync::LazyLock;

use coffer::sdk::EngineKind;

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer::engines::ALL, coffer::auth::ALL].concat());

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    coffer::core::migrate::properties::translation(bytes, &KINDS);
});
