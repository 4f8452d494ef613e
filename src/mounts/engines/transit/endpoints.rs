//! Endpoints of the engine.

use super::{Transit, backup, certificates, encrypt, export, fields, hmac, import, key_name, manage, settings, sign, transit_key};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Endpoint, WriteScope, tools};

pub(super) static ENDPOINTS: &[Endpoint<Transit>] = &[
    Endpoint::new("keys", &[List], "Lists keys.", SyncHandler(|_, call, storage| manage::list(call, storage))).fields(fields::LIST),
    Endpoint::new(
        "keys/:name",
        &[Read],
        "Returns the settings and versions of a key, with the public keys.",
        SyncHandler(|_, call, storage| manage::read(call, storage)),
    )
    .fields(fields::READ)
    .id("transit-read-key"),
    Endpoint::new("keys/:name", &[Update], "Creates a key.", AsyncHandler(|_, call, storage| Box::pin(manage::create(call, storage))))
        .fields(fields::CREATE)
        .id("transit-create-key"),
    Endpoint::new(
        "keys/:name",
        &[Delete],
        "Deletes a key with all its versions. Requires deletion_allowed.",
        SyncHandler(|_, call, storage| manage::delete(call, storage)),
    )
    .id("transit-delete-key"),
    Endpoint::new(
        "keys/:name/config",
        &[Update],
        "Updates the settings of a key.",
        SyncHandler(|_, call, storage| manage::configure(call, storage)),
    )
    .fields(fields::CONFIGURE)
    .id("transit-configure-key"),
    Endpoint::new(
        "keys/:name/rotate",
        &[Update],
        "Creates a new version of a key, which encrypts and signs from then on.",
        AsyncHandler(|_, call, storage| Box::pin(manage::rotate(call, storage))),
    )
    .fields(coffer_sdk::Fields::Typed(&[coffer_sdk::managed_key::FIELDS]))
    .id("transit-rotate-key"),
    Endpoint::new(
        "keys/:name/trim",
        &[Update],
        "Permanently deletes old versions of a key.",
        SyncHandler(|_, call, storage| manage::trim(call, storage)),
    )
    .fields(fields::TRIM)
    .id("transit-trim-key"),
    Endpoint::new(
        "keys/:name/import",
        &[Update],
        "Imports a key that is wrapped with the wrapping key, or a public key.",
        AsyncHandler(|_, call, storage| Box::pin(import::import(call, storage))),
    )
    .fields(fields::IMPORT)
    .id("transit-import-key"),
    Endpoint::new(
        "keys/:name/import_version",
        &[Update],
        "Imports a new version of an imported key.",
        AsyncHandler(|_, call, storage| Box::pin(import::import_version(call, storage))),
    )
    .fields(fields::IMPORT_VERSION)
    .id("transit-import-key-version"),
    Endpoint::new(
        "keys/:name/csr",
        &[Update],
        "Signs a certificate signing request with a key.",
        AsyncHandler(|engine, call, storage| Box::pin(certificates::sign_request(engine, call, storage))),
    )
    .fields(fields::CSR)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "keys/:name/set-certificate",
        &[Update],
        "Stores the certificate chain that an authority issued for a key.",
        SyncHandler(|_, call, storage| certificates::set_certificate(call, storage)),
    )
    .fields(fields::SET_CERTIFICATE),
    Endpoint::new(
        "wrapping_key",
        &[Read],
        "Returns the public key that wraps keys for an import.",
        AsyncHandler(|_, call, storage| Box::pin(import::wrapping_key(call, storage))),
    )
    // The first read generates the key.
    .writes(WriteScope::Dynamic),
    Endpoint::new(
        "export/:kind/:name",
        &[Read],
        "Returns all versions of a key in plaintext: encryption-key, signing-key, hmac-key, public-key or certificate-chain.",
        SyncHandler(|_, call, storage| export::export(call, storage)),
    )
    .present_only()
    .id("transit-export-key"),
    Endpoint::new(
        "export/:kind/:name/:version",
        &[Read],
        "Returns one version of a key in plaintext; the version may be latest.",
        SyncHandler(|_, call, storage| export::export(call, storage)),
    )
    .present_only()
    .id("transit-export-key-version"),
    Endpoint::new(
        "byok-export/:destination/:source",
        &[Read],
        "Returns all versions of the key source, wrapped with the key destination.",
        AsyncHandler(|_, call, storage| Box::pin(export::wrapped(call, storage))),
    )
    .present_only()
    .id("transit-byok-key"),
    Endpoint::new(
        "byok-export/:destination/:source/:version",
        &[Read],
        "Returns one version of the key source, wrapped with the key destination.",
        AsyncHandler(|_, call, storage| Box::pin(export::wrapped(call, storage))),
    )
    .present_only()
    .id("transit-byok-key-version"),
    Endpoint::new(
        "backup/:name",
        &[Read],
        "Returns a plaintext backup of a key with all its versions. Requires exportable and allow_plaintext_backup.",
        SyncHandler(|_, call, storage| backup::backup(call, storage)),
    )
    .present_only()
    .id("transit-back-up-key"),
    Endpoint::new(
        "restore",
        &[Update],
        "Restores a key from a backup.",
        AsyncHandler(|_, call, storage| Box::pin(backup::restore(call, storage))),
    )
    .fields(fields::RESTORE)
    .id("transit-restore-key"),
    Endpoint::new(
        "restore/*name",
        &[Update],
        "Restores a key from a backup, under another name.",
        AsyncHandler(|_, call, storage| Box::pin(backup::restore(call, storage))),
    )
    .fields(fields::RESTORE_AS)
    .id("transit-restore-and-rename-key"),
    Endpoint::new(
        "encrypt/:name",
        &[Update],
        "Encrypts a plaintext with a key, which is created if there is none and the policy allows it.",
        AsyncHandler(|engine, call, storage| Box::pin(encrypt::encrypt(engine, call, storage))),
    )
    .fields(fields::ENCRYPT)
    .exists(|_, call, storage| Ok(storage.exists(&transit_key::row(key_name(call)?))?))
    // Creates unknown keys.
    .writes(WriteScope::Dynamic)
    .id("transit-encrypt"),
    Endpoint::new(
        "decrypt/:name",
        &[Update],
        "Decrypts a ciphertext.",
        AsyncHandler(|engine, call, storage| Box::pin(encrypt::decrypt(engine, call, storage))),
    )
    .fields(fields::DECRYPT)
    .writes(WriteScope::Nothing)
    .id("transit-decrypt"),
    Endpoint::new(
        "rewrap/:name",
        &[Update],
        "Encrypts a ciphertext again with the newest version of its key, without returning the plaintext.",
        AsyncHandler(|engine, call, storage| Box::pin(encrypt::rewrap(engine, call, storage))),
    )
    .fields(fields::REWRAP)
    .writes(WriteScope::Nothing)
    .id("transit-rewrap"),
    Endpoint::new(
        "datakey/:plaintext/:name",
        &[Update],
        "Generates a data key and encrypts it. The path selects plaintext, to return both, or wrapped.",
        AsyncHandler(|engine, call, storage| Box::pin(encrypt::data_key(engine, call, storage))),
    )
    .fields(fields::DATA_KEY)
    .writes(WriteScope::Nothing)
    .id("transit-generate-data-key"),
    Endpoint::new(
        "sign/:name",
        &[Update],
        "Signs an input.",
        AsyncHandler(|engine, call, storage| Box::pin(sign::sign(engine, call, storage))),
    )
    .fields(fields::SIGN)
    .writes(WriteScope::Nothing)
    .id("transit-sign"),
    Endpoint::new(
        "sign/:name/:urlalgorithm",
        &[Update],
        "Signs an input with the hash algorithm in the path.",
        AsyncHandler(|engine, call, storage| Box::pin(sign::sign(engine, call, storage))),
    )
    .fields(fields::SIGN)
    .writes(WriteScope::Nothing)
    .id("transit-sign-with-algorithm"),
    Endpoint::new(
        "verify/:name",
        &[Update],
        "Verifies a signature or an HMAC.",
        AsyncHandler(|engine, call, storage| Box::pin(hmac::verify(engine, call, storage))),
    )
    .fields(fields::VERIFY)
    .writes(WriteScope::Nothing)
    .id("transit-verify"),
    Endpoint::new(
        "verify/:name/:urlalgorithm",
        &[Update],
        "Verifies a signature or an HMAC with the hash algorithm in the path.",
        AsyncHandler(|engine, call, storage| Box::pin(hmac::verify(engine, call, storage))),
    )
    .fields(fields::VERIFY)
    .writes(WriteScope::Nothing)
    .id("transit-verify-with-algorithm"),
    Endpoint::new(
        "hmac/:name",
        &[Update],
        "Generates an HMAC of an input.",
        AsyncHandler(|engine, call, storage| Box::pin(hmac::make(engine, call, storage))),
    )
    .fields(fields::HMAC)
    .writes(WriteScope::Nothing)
    .id("transit-generate-hmac"),
    Endpoint::new(
        "hmac/:name/:urlalgorithm",
        &[Update],
        "Generates an HMAC of an input with the hash algorithm in the path.",
        AsyncHandler(|engine, call, storage| Box::pin(hmac::make(engine, call, storage))),
    )
    .fields(fields::HMAC)
    .writes(WriteScope::Nothing)
    .id("transit-generate-hmac-with-algorithm"),
    Endpoint::new("hash", &[Update], "Hashes an input.", SyncHandler(|_, call, _| tools::hash(call)))
        .fields(tools::OF_HASH)
        .writes(WriteScope::Nothing)
        .id("transit-hash"),
    Endpoint::new(
        "hash/:urlalgorithm",
        &[Update],
        "Hashes an input with the algorithm in the path.",
        SyncHandler(|_, call, _| tools::hash(call)),
    )
    .fields(tools::OF_HASH)
    .writes(WriteScope::Nothing)
    .id("transit-hash-with-algorithm"),
    Endpoint::new(
        "random",
        &[Update],
        "Generates random bytes.",
        SyncHandler(|_, call, _| tools::random(call, call.mount.entropy.as_ref())),
    )
    .fields(tools::OF_RANDOM)
    .writes(WriteScope::Nothing)
    .id("transit-generate-random"),
    Endpoint::new(
        "random/:urlbytes",
        &[Update],
        "Generates as many random bytes as the path has.",
        SyncHandler(|_, call, _| tools::random(call, call.mount.entropy.as_ref())),
    )
    .fields(tools::OF_RANDOM)
    .writes(WriteScope::Nothing)
    .id("transit-generate-random-with-bytes"),
    Endpoint::new(
        "random/:source/:urlbytes",
        &[Update],
        "Generates as many random bytes as the path has, from a named source.",
        SyncHandler(|_, call, _| tools::random(call, call.mount.entropy.as_ref())),
    )
    .fields(tools::OF_RANDOM)
    .writes(WriteScope::Nothing)
    .id("transit-generate-random-with-source-and-bytes"),
    Endpoint::new(
        "cache-config",
        &[Read],
        "Returns the size of the key cache.",
        SyncHandler(|_, _, storage| settings::show_cache(storage)),
    )
    .id("transit-read-cache-configuration"),
    Endpoint::new(
        "cache-config",
        &[Update],
        "Sets the size of the key cache.",
        SyncHandler(|_, call, storage| settings::change_cache(call, storage)),
    )
    .fields(fields::CACHE)
    .id("transit-configure-cache"),
    Endpoint::new(
        "config/keys",
        &[Read],
        "Returns whether encrypt creates keys.",
        SyncHandler(|_, _, storage| settings::show_keys(storage)),
    )
    .id("transit-read-keys-configuration"),
    Endpoint::new(
        "config/keys",
        &[Update],
        "Sets whether encrypt creates keys.",
        SyncHandler(|_, call, storage| settings::change_keys(call, storage)),
    )
    .fields(fields::KEYS)
    .id("transit-configure-keys"),
];
