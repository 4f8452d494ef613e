//! Export of a key for authenticator apps: a URL, and a QR code with it.

use std::io::Write;

use data_encoding::BASE32_NOPAD;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use qrcode::{Color, QrCode};

use super::TotpKey;
use crate::EngineError;

/// Maximum width of a picture, in pixels.
pub const SIZE_MAX: usize = 2048;
/// Width of the white margin, in modules (ISO/IEC 18004).
const MARGIN: usize = 4;

/// Characters that are percent-encoded.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

/// `otpauth://totp/ISSUER:ACCOUNT?…`, with the key.
pub fn url(key: &TotpKey) -> String {
    let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
    let issuer = escaped(&key.issuer);
    format!(
        "otpauth://totp/{issuer}:{}?algorithm={}&digits={}&issuer={issuer}&period={}&secret={}",
        escaped(&key.account_name),
        key.algorithm.name(),
        key.digits,
        key.period,
        BASE32_NOPAD.encode(key.key.expose())
    )
}

/// `text` as a QR code, in a PNG picture that is `size` pixels wide and high.
///
/// # Errors
/// With a text for the client, if it does not fit.
pub fn png(text: &str, size: usize) -> Result<Vec<u8>, EngineError> {
    let too_long = |_| EngineError::invalid("this is too long for a QR code: shorten issuer or account_name, or set qr_size to 0");
    let code = QrCode::new(text).map_err(too_long)?;
    let (width, colors) = (code.width(), code.to_colors());
    let scale = size / (width + 2 * MARGIN);
    if scale == 0 {
        return Err(EngineError::Invalid(format!("the qr_size value must be 0 or at least {}", width + 2 * MARGIN)));
    }
    let margin = (size - width * scale) / 2;
    let module = |pixel: usize| pixel.checked_sub(margin).map(|pixel| pixel / scale).filter(|at| *at < width);
    let is_dark = |x, y| module(x).zip(module(y)).is_some_and(|(x, y)| colors[y * width + x] == Color::Dark);
    Ok(encode(size, is_dark))
}

/// Returns a PNG (ISO/IEC 15948) in black and white, of one bit a pixel.
fn encode(size: usize, is_dark: impl Fn(usize, usize) -> bool) -> Vec<u8> {
    let mut rows = ZlibEncoder::new(Vec::new(), Compression::default());
    for y in 0..size {
        let mut row = vec![0; 1 + size.div_ceil(8)];
        (0..size).filter(|x| !is_dark(*x, y)).for_each(|x| row[1 + x / 8] |= 0x80 >> (x % 8));
        rows.write_all(&row).expect("memory can be written");
    }
    let side = u32::try_from(size).unwrap_or(u32::MAX).to_be_bytes();
    let mut out = b"\x89PNG\r\n\x1a\n".to_vec();
    chunk(&mut out, *b"IHDR", &[&side[..], &side, &[1, 0, 0, 0, 0]].concat());
    chunk(&mut out, *b"IDAT", &rows.finish().expect("memory can be written"));
    chunk(&mut out, *b"IEND", &[]);
    out
}

fn chunk(out: &mut Vec<u8>, kind: [u8; 4], data: &[u8]) {
    let named = [&kind, data].concat();
    out.extend(u32::try_from(data.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend(&named);
    out.extend(crc32fast::hash(&named).to_be_bytes());
}
