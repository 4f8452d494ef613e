//! Decompresses values: the first byte is a marker that JSON cannot begin with.

use std::io::Read;

use flate2::read::GzDecoder;
use snap::read::FrameDecoder;

use super::row_file::ROW_BYTES_MAX;
use coffer_types::Secret;

const GZIP: u8 = b'G';
const SNAPPY: u8 = b'S';
const LZ4: u8 = b'4';
const LZW: u8 = b'L';

/// Returns `value` decompressed, or as it is if it is not compressed.
///
/// # Errors
/// With the reason.
pub fn decompress(value: Secret<Vec<u8>>) -> Result<Secret<Vec<u8>>, String> {
    let Some((marker, rest)) = value.expose().split_first() else { return Ok(value) };
    match *marker {
        GZIP => read(GzDecoder::new(rest)),
        SNAPPY => read(FrameDecoder::new(rest)),
        LZ4 | LZW => Err("the value has a compression of the first releases of Vault: save it again with a newer one".to_owned()),
        _ => Ok(value),
    }
}

fn read(source: impl Read) -> Result<Secret<Vec<u8>>, String> {
    let mut data = Vec::new();
    let read = source.take(ROW_BYTES_MAX as u64 + 1).read_to_end(&mut data);
    let data = Secret::new(data);
    match read {
        Ok(bytes) if bytes > ROW_BYTES_MAX => Err("the decompressed value is too large".to_owned()),
        Ok(_) => Ok(data),
        Err(_) => Err("the compressed value is invalid".to_owned()),
    }
}
