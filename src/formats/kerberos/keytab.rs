//! Parses keytab files of version 2, as MIT Kerberos documents them and as Heimdal and Windows write them. Pure.

use picky_krb::crypto::CipherSuite;

use coffer_types::Secret;

const VERSION: [u8; 2] = [5, 2];

/// Long-term key of a user or a service.
#[derive(Debug)]
pub struct KeytabEntry {
    /// Components of the name, joined by slashes.
    pub principal: String,
    /// Realm of the principal.
    pub realm: String,
    /// Grows with each change of the principal's keys.
    pub version: u32,
    /// Encryption type.
    pub encryption_type: EncryptionType,
    /// The key.
    pub key: Secret<Vec<u8>>,
}

/// Supported encryption type. RC4 and triple DES are deprecated (RFC 8429).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EncryptionType {
    /// `aes128-cts-hmac-sha1-96` or `aes256-cts-hmac-sha1-96` (RFC 3962).
    AesSha1(CipherSuite),
    /// `aes128-cts-hmac-sha256-128` (RFC 8009).
    Aes128Sha256,
    /// `aes256-cts-hmac-sha384-192` (RFC 8009).
    Aes256Sha384,
}

impl EncryptionType {
    /// Returns the type with this number.
    pub fn from_number(number: usize) -> Option<Self> {
        match number {
            17 => Some(Self::AesSha1(CipherSuite::Aes128CtsHmacSha196)),
            18 => Some(Self::AesSha1(CipherSuite::Aes256CtsHmacSha196)),
            19 => Some(Self::Aes128Sha256),
            20 => Some(Self::Aes256Sha384),
            _ => None,
        }
    }

    /// Returns the number of the type in messages.
    pub fn number(&self) -> u8 {
        match self {
            Self::AesSha1(suite) => suite.into(),
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }
}

/// Reads big-endian fields.
struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn bytes(&mut self, count: usize) -> Option<&'b [u8]> {
        self.0.split_off(..count)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<usize> {
        self.array().map(u16::from_be_bytes).map(usize::from)
    }

    fn counted_bytes(&mut self) -> Option<&'b [u8]> {
        let count = self.number()?;
        self.bytes(count)
    }

    fn text(&mut self) -> Option<String> {
        self.counted_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    }
}

/// Returns the keys of supported types, or `None` if the file is damaged.
pub fn parse(file: &[u8]) -> Option<Vec<KeytabEntry>> {
    let (mut file, mut keys) = (Reader(file.strip_prefix(&VERSION)?), Vec::new());
    while !file.0.is_empty() {
        let length = i32::from_be_bytes(file.array()?);
        let mut record = Reader(file.bytes(usize::try_from(length.unsigned_abs()).ok()?)?);
        match length {
            0 => break,
            // A deleted entry.
            ..0 => continue,
            1.. => {}
        }
        let (components, realm) = (record.number()?, record.text()?);
        let principal = (0..components).map(|_| record.text()).collect::<Option<Vec<_>>>()?.join("/");
        // Name type and time.
        record.bytes(4 + 4)?;
        let [short_version] = record.array()?;
        let (encryption_type, key) = (EncryptionType::from_number(record.number()?), record.counted_bytes()?);
        let version = record.array().map(u32::from_be_bytes).filter(|version| *version != 0).unwrap_or(short_version.into());
        keys.extend(encryption_type.map(|encryption_type| KeytabEntry {
            principal,
            realm,
            version,
            encryption_type,
            key: Secret::new(key.to_vec()),
        }));
    }
    Some(keys)
}
