//! Random bytes and hashes, for `sys/tools` and engines.

use serde_json::json;

use super::base64;
use super::{Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_crypto::Entropy;
use coffer_crypto::hash::Hash;

/// Maximum number of random bytes in one response.
const BYTES_MAX: i64 = 131_072;

const FORMAT: Field = Field::new("format", FieldType::Text, "hex or base64.");
/// Fields of [`random`].
pub const OF_RANDOM: Fields = Fields::Typed(&[&[
    Field::new("bytes", FieldType::Integer, "How many bytes; 32 if it is left out."),
    FORMAT,
    Field::new("source", FieldType::Text, "platform, seal or all: they are one here."),
    Field::refused("drbg", FieldType::Text, "Not supported: random bytes come from the operating system.").with_default("auto"),
]]);
/// Fields of [`hash`].
pub const OF_HASH: Fields = Fields::Typed(&[&[
    Field::new("input", FieldType::Text, "What is hashed, in base64."),
    Field::new("algorithm", FieldType::Text, "sha2-256 if it is left out; sha2- and sha3- with 224, 256, 384 and 512."),
    FORMAT,
]]);

/// Handles `random`, `random/:urlbytes` and `random/:source/:urlbytes`.
///
/// # Errors
/// If the number, the source or the format is invalid.
pub fn random(call: &Call<'_>, entropy: &dyn Entropy) -> Result<Reply, EngineError> {
    let data = call.data();
    let (in_path, mut source) = (call.captures.get("urlbytes"), call.captures.get("source").to_owned());
    let is_source = ["platform", "seal", "all"].contains(&in_path);
    if is_source {
        in_path.clone_into(&mut source);
    } else if source.is_empty() {
        source = data.text("source")?.unwrap_or_default();
    }
    if !["", "platform", "seal", "all"].contains(&source.as_str()) {
        let text = format!("unsupported entropy source \"{source}\"; must be \"platform\" or \"seal\", or \"all\"");
        return Err(EngineError::invalid(text));
    }
    let wanted = match in_path {
        "" => data.integer("bytes")?.unwrap_or(32),
        _ if is_source => data.integer("bytes")?.unwrap_or(32),
        text => text.parse().map_err(|_| EngineError::invalid(format!("error parsing url-set byte count: {text}")))?,
    };
    if wanted < 1 {
        return Err(EngineError::invalid("\"bytes\" cannot be less than 1"));
    }
    if wanted > BYTES_MAX {
        return Err(EngineError::invalid("\"bytes\" should be less than 131072"));
    }
    let format = data.text("format")?.unwrap_or_else(|| "base64".to_owned());
    if !is_format(&format) {
        return Err(EngineError::invalid(format!("unsupported encoding format \"{format}\"; must be \"hex\" or \"base64\"")));
    }
    let mut bytes = vec![0; usize::try_from(wanted).unwrap_or(0)];
    entropy.fill(&mut bytes);
    Ok(Reply::json(json!({ "random_bytes": encode(&format, &bytes) })))
}

/// Handles `hash` and `hash/:urlalgorithm`.
///
/// # Errors
/// If the input, the algorithm or the format is invalid.
pub fn hash(call: &Call<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let input = data.text("input")?.ok_or_else(|| EngineError::invalid("input missing"))?;
    let input = base64::decode(&input).map_err(|error| EngineError::invalid(format!("unable to decode input as base64: {error}")))?;
    let format = data.text("format")?.unwrap_or_else(|| "hex".to_owned());
    if !is_format(&format) {
        return Err(EngineError::invalid(format!("unsupported encoding format {format}; must be \"hex\" or \"base64\"")));
    }
    let named = call.captures.get("urlalgorithm");
    let named = if named.is_empty() { data.text("algorithm")?.unwrap_or_default() } else { named.to_owned() };
    let algorithm = match named.as_str() {
        "" => Some(Hash::Sha2_256),
        // SHA-1 is not supported: it is too weak.
        "sha1" => None,
        name => Hash::parse(name),
    };
    let algorithm = algorithm.ok_or_else(|| EngineError::invalid(format!("unsupported algorithm {named}")))?;
    Ok(Reply::json(json!({ "sum": encode(&format, &algorithm.digest(&input)) })))
}

fn is_format(name: &str) -> bool {
    ["hex", "base64"].contains(&name)
}

fn encode(format: &str, bytes: &[u8]) -> String {
    if format == "hex" { hex::encode(bytes) } else { base64::encode(bytes) }
}
