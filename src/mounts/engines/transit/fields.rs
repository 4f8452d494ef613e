//! Fields of all requests, with their help texts.

use coffer_sdk::FieldType::{Duration, Flag, Integer, Json, Text};
use coffer_sdk::managed_key::FIELDS as MANAGED_KEY;
use coffer_sdk::{Field, Fields};

const CONTEXT: Field =
    Field::new("context", Text, "The context that a key is derived for, in base64. Required for keys with derived=true.");
const KEY_VERSION: Field = Field::new("key_version", Integer, "The version of the key; 0 for the newest.").with_default("0");
const BATCH: Field =
    Field::new("batch_input", Json, "A list of items, each an object with these fields. Takes the place of the other fields.");
const REFERENCE: Field = Field::new("reference", Text, "In an item of a batch: a text that its result repeats.");
const PARTIAL: Field =
    Field::new("partial_failure_response_code", Integer, "The HTTP status of a batch in which some items failed.").with_default("400");
const TYPE: Field =
    Field::new("type", Text, "The type of the key, such as aes256-gcm96, ed25519, ecdsa-p256, rsa-4096, hmac or managed_key.")
        .with_default("aes256-gcm96");
const CONVERGENT: Field = Field::new(
    "convergent_encryption",
    Flag,
    "Whether the same plaintext and context always result in the same ciphertext. Requires derived.",
)
.with_default("false");
const DERIVED: Field = Field::new("derived", Flag, "Whether a separate key is derived for each context.").with_default("false");
const PERIOD: Field =
    Field::new("auto_rotate_period", Duration, "The interval of automatic rotation: at least 1h, or 0 for none.").with_default("0");
const EXPORTABLE: Field = Field::new("exportable", Flag, "Allows exporting the key in plaintext. Cannot be revoked.").with_default("false");
const BACKUP: Field =
    Field::new("allow_plaintext_backup", Flag, "Allows plaintext backups of the key. Cannot be revoked.").with_default("false");
const ASSOCIATED: Field = Field::new("associated_data", Text, "Data that is authenticated but not encrypted, in base64. For AEAD keys.");
const PADDING: Field = Field::new("padding_scheme", Text, "The padding of RSA ciphertexts: oaep or pkcs1v15.").with_default("oaep");
const NONCE: Field = Field::new("nonce", Text, "Must be empty to encrypt: nonces are generated, and are part of the ciphertext.");
const NO_TYPE: &str = "Not supported: it is for a type of keys that Coffer doesn't have.";
const INPUT: Field = Field::new("input", Text, "Required, unless there is a batch_input. The input, in base64.");
const HASH: Field = Field::new("hash_algorithm", Text, "The hash algorithm: sha1, sha2- or sha3- with 224, 256, 384 or 512, or none.")
    .with_default("sha2-256");
const OLD_HASH: Field = Field::new("algorithm", Text, "The older name of hash_algorithm.");

pub(super) const LIST: Fields = Fields::Typed(&[&[
    Field::new("after", Text, "Lists only entries after this one."),
    Field::new("limit", Integer, "The maximum number of entries. Default: all."),
]]);
pub(super) const READ: Fields =
    Fields::Typed(&[&[Field::new("context", Text, "For derived keys: returns the public keys of this context, in base64.")]]);
pub(super) const CREATE: Fields = Fields::Typed(&[&[
    TYPE,
    DERIVED,
    CONVERGENT,
    EXPORTABLE,
    BACKUP,
    PERIOD,
    CONTEXT,
    Field::new("key_size", Integer, "The length of a key of type hmac, in bytes: 32 to 512. Required for this type."),
    Field::refused("parameter_set", Text, NO_TYPE),
    Field::refused("hybrid_key_type_ec", Text, NO_TYPE),
    Field::refused("hybrid_key_type_pqc", Text, NO_TYPE),
    MANAGED_KEY[0],
    MANAGED_KEY[1],
]]);
pub(super) const CONFIGURE: Fields = Fields::Typed(&[&[
    Field::new("exportable", Flag, "Allows exporting the key in plaintext. Cannot be revoked."),
    Field::new("allow_plaintext_backup", Flag, "Allows plaintext backups of the key. Cannot be revoked."),
    Field::new("auto_rotate_period", Duration, "The interval of automatic rotation: at least 1h, or 0 for none."),
    Field::new("min_decryption_version", Integer, "The oldest version that decrypts and verifies signatures."),
    Field::new("min_encryption_version", Integer, "The oldest version that may encrypt and sign; 0 for any."),
    Field::new("deletion_allowed", Flag, "Allows deleting the key."),
]]);
pub(super) const TRIM: Fields = Fields::Typed(&[&[Field::new(
    "min_available_version",
    Integer,
    "Required. The oldest version that is kept. It must not be above min_encryption_version and min_decryption_version.",
)]]);
const IMPORTED: &[Field] = &[
    Field::new("ciphertext", Text, "The key, wrapped with the wrapping key, in base64. Required, unless there is a public_key."),
    Field::new("public_key", Text, "A public key in PEM, to import a key that only encrypts or verifies."),
    Field::new("hash_function", Text, "The hash of RSA-OAEP that wrapped the key: SHA1, SHA256, SHA384 or SHA512.").with_default("SHA256"),
];
pub(super) const IMPORT: Fields = Fields::Typed(&[
    IMPORTED,
    &[TYPE, DERIVED, EXPORTABLE, BACKUP, PERIOD, CONTEXT],
    &[Field::new("allow_rotation", Flag, "Allows generating new versions of the key here.").with_default("false")],
]);
pub(super) const IMPORT_VERSION: Fields = Fields::Typed(&[
    IMPORTED,
    &[Field::new("version", Integer, "The version whose private key is imported, if only its public key is here. Default: the newest.")],
]);
pub(super) const CSR: Fields = Fields::Typed(&[&[
    Field::new("csr", Text, "A certificate signing request in PEM, whose subject and attributes are used. Default: an empty subject."),
    Field::new("version", Integer, "The version of the key that signs; 0 for the newest.").with_default("0"),
]]);
pub(super) const SET_CERTIFICATE: Fields = Fields::Typed(&[&[
    Field::new("certificate_chain", Text, "Required. The certificate of the key, followed by those of the authorities above it, in PEM."),
    Field::new("version", Integer, "The version of the key that the certificate is for; 0 for the newest.").with_default("0"),
]]);
const OF_BACKUP: &[Field] = &[
    Field::new("backup", Text, "Required. The backup that the backup endpoint returned."),
    Field::new("force", Flag, "Replaces an existing key of the same name.").with_default("false"),
];
pub(super) const RESTORE: Fields =
    Fields::Typed(&[OF_BACKUP, &[Field::new("name", Text, "The name of the restored key. Default: the one in the backup.")]]);
pub(super) const RESTORE_AS: Fields = Fields::Typed(&[OF_BACKUP]);
pub(super) const ENCRYPT: Fields = Fields::Typed(&[&[
    Field::new("plaintext", Text, "Required, unless there is a batch_input. The plaintext, in base64."),
    CONTEXT,
    ASSOCIATED,
    KEY_VERSION,
    Field::new("type", Text, "The type of a key that is created by this request.").with_default("aes256-gcm96"),
    CONVERGENT,
    PADDING,
    NONCE,
    Field::refused("iv", Text, NO_TYPE),
    BATCH,
    PARTIAL,
    REFERENCE,
]]);
const CIPHERTEXT: Field = Field::new("ciphertext", Text, "Required, unless there is a batch_input. The ciphertext, as vault:v1:….");
pub(super) const DECRYPT: Fields = Fields::Typed(&[&[CIPHERTEXT, CONTEXT, ASSOCIATED, PADDING, NONCE, BATCH, PARTIAL, REFERENCE]]);
pub(super) const REWRAP: Fields = Fields::Typed(&[
    &[CIPHERTEXT, CONTEXT, ASSOCIATED, KEY_VERSION, NONCE, BATCH, REFERENCE],
    &[
        Field::new("decrypt_padding_scheme", Text, "The padding of the RSA ciphertext: oaep or pkcs1v15.").with_default("oaep"),
        Field::new("encrypt_padding_scheme", Text, "The padding of the new RSA ciphertext: oaep or pkcs1v15.").with_default("oaep"),
    ],
]);
pub(super) const DATA_KEY: Fields = Fields::Typed(&[&[
    Field::new("bits", Integer, "The length of the data key: 128, 256 or 512.").with_default("256"),
    CONTEXT,
    ASSOCIATED,
    KEY_VERSION,
    PADDING,
    NONCE,
]]);
const SCHEME: &[Field] = &[
    INPUT,
    HASH,
    OLD_HASH,
    CONTEXT,
    BATCH,
    REFERENCE,
    Field::refused("signature_context", Text, "Not supported: Ed25519 signatures are pure."),
    Field::new("prehashed", Flag, "Whether the input is a hash already.").with_default("false"),
    Field::new("signature_algorithm", Text, "The padding of RSA signatures: pss or pkcs1v15.").with_default("pss"),
    Field::new("marshaling_algorithm", Text, "The encoding of ECDSA signatures: asn1 or jws.").with_default("asn1"),
    Field::new("salt_length", Text, "The length of the PSS salt: auto, hash or a number of bytes.").with_default("auto"),
];
pub(super) const SIGN: Fields = Fields::Typed(&[SCHEME, &[KEY_VERSION]]);
pub(super) const VERIFY: Fields = Fields::Typed(&[
    SCHEME,
    &[
        Field::new("signature", Text, "The signature to verify, as vault:v1:…."),
        Field::refused("cmac", Text, NO_TYPE),
        Field::refused("mac_length", Integer, NO_TYPE),
        Field::new("hmac", Text, "The HMAC to verify, as vault:v1:…. One of signature and hmac is required."),
    ],
]);
pub(super) const HMAC: Fields = Fields::Typed(&[&[INPUT, HASH, OLD_HASH, KEY_VERSION, BATCH, REFERENCE]]);
pub(super) const CACHE: Fields =
    Fields::Typed(&[&[
        Field::new("size", Integer, "The maximum number of keys in the cache: at least 10, or 0 for the built-in limit.").with_default("0")
    ]]);
pub(super) const KEYS: Fields =
    Fields::Typed(&[&[
        Field::new("disable_upsert", Flag, "Whether encrypt fails for unknown keys instead of creating them.").with_default("false")
    ]]);
