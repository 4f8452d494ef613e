//! Functions of sprig for encodings and checksums.

use data_encoding::BASE32;
use serde_json::Value;

use crate::Host;
use crate::bytes::text_of;
use crate::functions::data::json_of;
use crate::functions::strings::{base64_decode, base64_encode};
use crate::functions::{Function, bytes, text};
use coffer_crypto::hash::Hash;

/// Functions for encodings and checksums.
pub const TABLE: &[Function] = &[
    Function { name: "b64enc", takes: (1, 1), run: base64_encode },
    Function { name: "b64dec", takes: (1, 1), run: base64_decode },
    Function { name: "b32enc", takes: (1, 1), run: |_, args| Ok(BASE32.encode(&bytes(&args[0])?).into()) },
    Function {
        name: "b32dec",
        takes: (1, 1),
        run: |_, args| Ok(text_of(&BASE32.decode(bytes(&args[0])?.trim_ascii()).map_err(|_| "illegal base32 data")?).into()),
    },
    Function { name: "sha1sum", takes: (1, 1), run: |_, args| checksum(Hash::Sha1, &args[0]) },
    Function { name: "sha256sum", takes: (1, 1), run: |_, args| checksum(Hash::Sha2_256, &args[0]) },
    Function { name: "sha512sum", takes: (1, 1), run: |_, args| checksum(Hash::Sha2_512, &args[0]) },
    Function { name: "adler32sum", takes: (1, 1), run: adler32 },
    Function { name: "fromJson", takes: (1, 1), run: |_, args| Ok(json_of(&text(&args[0])?).unwrap_or_default()) },
    Function { name: "mustFromJson", takes: (1, 1), run: |_, args| json_of(&text(&args[0])?) },
];

fn checksum(hash: Hash, value: &Value) -> Result<Value, String> {
    Ok(hex::encode(hash.digest(&bytes(value)?)).into())
}

/// RFC 1950, section 8.2.
fn adler32(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    const MODULUS: u32 = 65_521;
    let (mut low, mut high) = (1, 0);
    for byte in bytes(&args[0])? {
        low = (low + u32::from(byte)) % MODULUS;
        high = (high + low) % MODULUS;
    }
    Ok(((high << 16) | low).to_string().into())
}
