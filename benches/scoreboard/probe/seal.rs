//! Cost of encryption: 256 bytes with Coffer's method.

use coffer::crypto::OsEntropy;
use coffer::crypto::aead::AeadKey;

use super::thread_cpu_us;

/// Returns the CPU time of one encryption in microseconds.
pub fn probe(count: u32) -> anyhow::Result<f64> {
    let key = AeadKey::new(&[7; 32])?;
    let plaintext = [b'x'; 256];
    let mut out = Vec::with_capacity(512);
    let before = thread_cpu_us();
    for _ in 0..count {
        out.clear();
        key.encrypt_into(&OsEntropy, b"a key's path", &plaintext, &mut out);
    }
    Ok((thread_cpu_us() - before) / f64::from(count))
}
