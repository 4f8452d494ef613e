//! Endpoints of the engine.
//!
//! Certificates, revocation lists and OCSP are unauthenticated: every client must be able to check a certificate. So is ACME, whose requests are
//! signed.

use super::{
    Pki, acme, authority, certs, crl, fetch, fields, import, intermediate, issue, issuers, keys, ocsp, revocation_queue, revoke, role,
    tidy, unified, urls,
};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Patch, Read, Update};
use coffer_sdk::{Access, Endpoint, WriteScope};

/// Publishing a new complete list stores its number, which stays in the cluster.
const fn revocation_list(pattern: &'static str, help: &'static str) -> Endpoint<Pki> {
    Endpoint::new(pattern, &[Read], help, AsyncHandler(|engine, call, storage| Box::pin(fetch::revocation_list(engine, call, storage))))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Local)
        .falls_back_to_confirmed()
}

pub(super) static ENDPOINTS: &[Endpoint<Pki>] = &[
    Endpoint::new("ca", &[Read], "Returns the certificate of the default issuer, in DER.", SyncHandler(fetch::authority))
        .access(Access::Unauthenticated),
    Endpoint::new("ca/pem", &[Read], "Returns the certificate of the default issuer, in PEM.", SyncHandler(fetch::authority))
        .access(Access::Unauthenticated),
    Endpoint::new("ca_chain", &[Read], "Returns the certificates of the default issuer and the authorities above it, in PEM.", SyncHandler(fetch::authority))
        .access(Access::Unauthenticated),
    revocation_list("crl", "Returns the certificate revocation list (CRL) of the default issuer, in DER."),
    revocation_list("crl/pem", "Returns the certificate revocation list (CRL) of the default issuer, in PEM."),
    revocation_list("crl/delta", "Returns the delta list of the default issuer: revocations since the last complete list, in DER."),
    revocation_list("crl/delta/pem", "Returns the delta list of the default issuer: revocations since the last complete list, in PEM."),
    revocation_list("unified-crl", "Returns the revocation list of the default issuer with the revocations of all clusters, in DER."),
    revocation_list("unified-crl/pem", "Returns the revocation list of the default issuer with the revocations of all clusters, in PEM."),
    revocation_list("unified-crl/delta", "Returns the delta list of the default issuer with the revocations of all clusters, in DER."),
    revocation_list("unified-crl/delta/pem", "Returns the delta list of the default issuer with the revocations of all clusters, in PEM."),
    Endpoint::new("crl/rotate", &[Read], "Has all revocation lists of this cluster rebuilt.", SyncHandler(|_, call, storage| crl::rotate(call, storage)))
        .writes(WriteScope::Local),
    Endpoint::new(
        "crl/rotate-delta",
        &[Read],
        "Has all delta revocation lists of this cluster rebuilt.",
        SyncHandler(|_, call, storage| crl::rotate(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "cert/:serial",
        &[Read],
        "Returns a certificate by its serial number; also ca, ca_chain, crl, delta-crl, unified-crl and unified-delta-crl.",
        AsyncHandler(|engine, call, storage| Box::pin(fetch::certificate(engine, call, storage))),
    )
    .access(Access::Unauthenticated)
    .falls_back_to_confirmed()
    .writes(WriteScope::Local),
    Endpoint::new("cert/:serial/raw", &[Read], "Returns a certificate by its serial number, in DER.", AsyncHandler(|engine, call, storage| Box::pin(fetch::raw_certificate(engine, call, storage))))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Local),
    Endpoint::new("cert/:serial/raw/pem", &[Read], "Returns a certificate by its serial number, in PEM.", AsyncHandler(|engine, call, storage| Box::pin(fetch::raw_certificate(engine, call, storage))))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Local),
    Endpoint::new(
        "certs",
        &[List],
        "Lists the serial numbers of issued certificates.",
        SyncHandler(|_, call, storage| certs::list(call, storage)),
    )
    .fields(fields::LIST),
    Endpoint::new(
        "certs/revoked",
        &[List],
        "Lists the serial numbers of revoked certificates.",
        SyncHandler(|_, call, storage| revoke::list(call, storage)),
    )
    .fields(fields::LIST),
    Endpoint::new(
        "certs/revocation-queue",
        &[List],
        "Lists revocation requests to other clusters, with their times.",
        SyncHandler(|_, _, storage| revocation_queue::list(storage)),
    ),
    Endpoint::new(
        "certs/unified-revoked",
        &[List],
        "Lists the serial numbers of certificates that any cluster has revoked, with the clusters.",
        SyncHandler(|_, call, storage| unified::list(call, storage)),
    )
    .fields(fields::LIST),
    Endpoint::new(
        "ocsp",
        &[Update],
        "Returns the revocation status of certificates (OCSP).",
        AsyncHandler(|engine, call, storage| Box::pin(ocsp::answer(engine, call, storage))),
    )
    .falls_back_to_confirmed()
    .fields(fields::OCSP)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "ocsp/:request",
        &[Read],
        "Returns the revocation status of certificates (OCSP). The path has the request in base64.",
        AsyncHandler(|engine, call, storage| Box::pin(ocsp::answer(engine, call, storage))),
    )
    .falls_back_to_confirmed()
    .access(Access::Unauthenticated),
    Endpoint::new(
        "unified-ocsp",
        &[Update],
        "Returns the revocation status of certificates in all clusters (OCSP).",
        AsyncHandler(|engine, call, storage| Box::pin(ocsp::answer(engine, call, storage))),
    )
    .falls_back_to_confirmed()
    .fields(fields::OCSP)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "unified-ocsp/:request",
        &[Read],
        "Returns the revocation status of certificates in all clusters (OCSP). The path has the request in base64.",
        AsyncHandler(|engine, call, storage| Box::pin(ocsp::answer(engine, call, storage))),
    )
    .falls_back_to_confirmed()
    .access(Access::Unauthenticated),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(|_, call, storage| role::list(call, storage))).fields(fields::LIST),
    Endpoint::new("roles/:name", &[Read], "Returns a role.", SyncHandler(|_, call, storage| role::read(call, storage))),
    Endpoint::new("roles/:name", &[Update], "Creates or replaces a role. Fields that are left out get their defaults.", SyncHandler(|_, call, storage| role::write(call, storage)))
        .fields(fields::ROLE),
    Endpoint::new("roles/:name", &[Patch], "Updates a role. Fields that are left out stay the same.", SyncHandler(|_, call, storage| role::patch(call, storage)))
        .fields(fields::ROLE),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(|_, call, storage| role::delete(call, storage))),
    Endpoint::new(
        "issue/:role",
        &[Update],
        "Issues a certificate with a new key, as the role allows.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::issue(engine, call, storage))),
    )
    .fields(fields::ISSUE)
    .writes(WriteScope::Local),
    Endpoint::new(
        "sign/:role",
        &[Update],
        "Issues a certificate for a certificate signing request, as the role allows.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign(engine, call, storage))),
    )
    .fields(fields::SIGN)
    .writes(WriteScope::Local),
    Endpoint::new(
        "sign-verbatim",
        &[Update],
        "Issues a certificate with all names and extensions of a certificate signing request, whatever they are.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign_verbatim(engine, call, storage))),
    )
    .fields(fields::SIGN_VERBATIM)
    .writes(WriteScope::Local),
    Endpoint::new(
        "sign-verbatim/:role",
        &[Update],
        "Issues a certificate with all names and extensions of a certificate signing request. The role limits its validity.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign_verbatim(engine, call, storage))),
    )
    .fields(fields::SIGN_VERBATIM)
    .writes(WriteScope::Local),
    Endpoint::new(
        "root/sign-intermediate",
        &[Update],
        "Issues a certificate for another authority.",
        AsyncHandler(|engine, call, storage| Box::pin(intermediate::sign_intermediate(engine, call, storage))),
    )
    .fields(fields::SIGN_INTERMEDIATE)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/issue/:role",
        &[Update],
        "Issues a certificate with a new key, signed by this issuer.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::issue(engine, call, storage))),
    )
    .fields(fields::ISSUE)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/sign/:role",
        &[Update],
        "Issues a certificate for a certificate signing request, signed by this issuer.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign(engine, call, storage))),
    )
    .fields(fields::SIGN)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/sign-verbatim",
        &[Update],
        "Issues a certificate with all names and extensions of a certificate signing request, signed by this issuer.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign_verbatim(engine, call, storage))),
    )
    .fields(fields::SIGN_VERBATIM)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/sign-verbatim/:role",
        &[Update],
        "Issues a certificate with all names and extensions of a certificate signing request, signed by this issuer. The role limits its validity.",
        AsyncHandler(|engine, call, storage| Box::pin(issue::sign_verbatim(engine, call, storage))),
    )
    .fields(fields::SIGN_VERBATIM)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/sign-intermediate",
        &[Update],
        "Issues a certificate for another authority, signed by this issuer.",
        AsyncHandler(|engine, call, storage| Box::pin(intermediate::sign_intermediate(engine, call, storage))),
    )
    .fields(fields::SIGN_INTERMEDIATE)
    .writes(WriteScope::Local),
    Endpoint::new(
        "root/sign-self-issued",
        &[Update],
        "Cross-signs the self-signed certificate of another root, so that clients which trust this root trust the other one.",
        AsyncHandler(|engine, call, storage| Box::pin(intermediate::sign_self_issued(engine, call, storage))),
    )
    .fields(fields::SIGN_SELF_ISSUED)
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/sign-self-issued",
        &[Update],
        "Cross-signs the self-signed certificate of another root by this issuer.",
        AsyncHandler(|engine, call, storage| Box::pin(intermediate::sign_self_issued(engine, call, storage))),
    )
    .fields(fields::SIGN_SELF_ISSUED)
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new("revoke", &[Update], "Revokes a certificate by its serial number or the certificate itself.", SyncHandler(|_, call, storage| revoke::revoke(call, storage)))
        .fields(fields::REVOKE)
        .critical()
        .writes(WriteScope::Dynamic),
    Endpoint::new(
        "revoke-with-key",
        &[Update],
        "Revokes a certificate for a caller who proves to have its private key.",
        SyncHandler(|_, call, storage| revoke::revoke_with_key(call, storage)),
    )
    .fields(fields::REVOKE_WITH_KEY)
    .critical()
    .writes(WriteScope::Local),
    Endpoint::new(
        "root/generate/:exported",
        &[Update],
        "Generates a root with a key that is internal, exported or existing.",
        AsyncHandler(|_, call, storage| Box::pin(authority::generate_root(call, storage))),
    )
    .fields(fields::ROOT),
    Endpoint::new(
        "root/rotate/:exported",
        &[Update],
        "Generates another root with a key that is internal, exported or existing.",
        AsyncHandler(|_, call, storage| Box::pin(authority::generate_root(call, storage))),
    )
    .fields(fields::ROOT),
    Endpoint::new(
        "issuers/generate/root/:exported",
        &[Update],
        "Generates a root with a key that is internal, exported or existing.",
        AsyncHandler(|_, call, storage| Box::pin(authority::generate_root(call, storage))),
    )
    .fields(fields::ROOT),
    Endpoint::new(
        "intermediate/generate/:exported",
        &[Update],
        "Generates a certificate signing request for an intermediate authority, with a key that is internal, exported or existing.",
        AsyncHandler(|_, call, storage| Box::pin(intermediate::generate_intermediate(call, storage))),
    )
    .fields(fields::INTERMEDIATE),
    Endpoint::new(
        "intermediate/cross-sign",
        &[Update],
        "Generates a certificate signing request for an existing key, to have the authority cross-signed by another one.",
        AsyncHandler(|_, call, storage| Box::pin(intermediate::generate_intermediate(call, storage))),
    )
    .fields(fields::INTERMEDIATE),
    Endpoint::new(
        "issuers/generate/intermediate/:exported",
        &[Update],
        "Generates a certificate signing request for an intermediate authority, with a key that is internal, exported or existing.",
        AsyncHandler(|_, call, storage| Box::pin(intermediate::generate_intermediate(call, storage))),
    )
    .fields(fields::INTERMEDIATE),
    Endpoint::new(
        "root/replace",
        &[Update],
        "Sets the default issuer. Without the field default, it is the issuer called next.",
        SyncHandler(|_, call, storage| issuers::write_default(call, storage)),
    )
    .fields(fields::DEFAULT_ISSUER),
    Endpoint::new("root", &[Delete], "Deletes all issuers and keys.", SyncHandler(|_, _, storage| issuers::delete_all(storage)))
        .access(Access::Sudo),
    Endpoint::new(
        "intermediate/set-signed",
        &[Update],
        "Imports the certificate that was issued for a generated certificate signing request.",
        SyncHandler(|_, call, storage| import::import(call, storage)),
    )
    .fields(fields::IMPORT),
    Endpoint::new(
        "issuers/import/cert",
        &[Update],
        "Imports certificates of authorities.",
        SyncHandler(|_, call, storage| import::import(call, storage)),
    )
    .fields(fields::IMPORT),
    Endpoint::new(
        "issuers/import/bundle",
        &[Update],
        "Imports certificates of authorities with their keys.",
        SyncHandler(|_, call, storage| import::import(call, storage)),
    )
    .fields(fields::IMPORT),
    Endpoint::new(
        "config/ca",
        &[Update],
        "Imports certificates of authorities with their keys.",
        SyncHandler(|_, call, storage| import::import(call, storage)),
    )
    .fields(fields::IMPORT),
    Endpoint::new("issuers", &[List], "Lists issuers.", SyncHandler(|_, _, storage| issuers::list(storage)))
        .fields(fields::LIST)
        .access(Access::Unauthenticated),
    Endpoint::new("issuer/:ref", &[Read], "Returns an issuer.", SyncHandler(|_, call, storage| issuers::read(call, storage))),
    Endpoint::new(
        "issuer/:ref",
        &[Update],
        "Sets the name, usage and URLs of an issuer. Fields that are left out get their defaults.",
        SyncHandler(|_, call, storage| issuers::write(call, storage)),
    )
    .fields(fields::ISSUER),
    Endpoint::new(
        "issuer/:ref",
        &[Patch],
        "Updates an issuer. Fields that are left out stay the same.",
        SyncHandler(|_, call, storage| issuers::patch(call, storage)),
    )
    .fields(fields::ISSUER),
    Endpoint::new(
        "issuer/:ref",
        &[Delete],
        "Deletes an issuer. Its key is kept.",
        SyncHandler(|_, call, storage| issuers::delete(call, storage)),
    ),
    Endpoint::new(
        "issuer/:ref/revoke",
        &[Update],
        "Revokes an issuer, which can no longer issue certificates.",
        SyncHandler(|_, call, storage| revoke::revoke_issuer(call, storage)),
    ),
    Endpoint::new(
        "issuer/:ref/resign-crls",
        &[Update],
        "Combines revocation lists of an issuer, usually of separate clusters, into one list.",
        AsyncHandler(|engine, call, storage| Box::pin(crl::resign(engine, call, storage))),
    )
    .fields(fields::RESIGN_CRLS)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "issuer/:ref/sign-revocation-list",
        &[Update],
        "Signs a revocation list with the entries of the request.",
        AsyncHandler(|engine, call, storage| Box::pin(crl::sign_entries(engine, call, storage))),
    )
    .fields(fields::SIGN_REVOCATION_LIST)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "issuer/:ref/json",
        &[Read],
        "Returns the certificates of an issuer and the authorities above it.",
        SyncHandler(|_, call, storage| issuers::read_public(call, storage)),
    )
    .access(Access::Unauthenticated),
    Endpoint::new(
        "issuer/:ref/der",
        &[Read],
        "Returns the certificate of an issuer, in DER.",
        SyncHandler(|_, call, storage| fetch::issuer(call, storage)),
    )
    .access(Access::Unauthenticated),
    Endpoint::new(
        "issuer/:ref/pem",
        &[Read],
        "Returns the certificate of an issuer, in PEM.",
        SyncHandler(|_, call, storage| fetch::issuer(call, storage)),
    )
    .access(Access::Unauthenticated),
    revocation_list("issuer/:ref/crl", "Returns the revocation list of an issuer, as PEM in JSON."),
    revocation_list("issuer/:ref/crl/der", "Returns the revocation list of an issuer, in DER."),
    revocation_list("issuer/:ref/crl/pem", "Returns the revocation list of an issuer, in PEM."),
    revocation_list("issuer/:ref/crl/delta", "Returns the delta revocation list of an issuer, as PEM in JSON."),
    revocation_list("issuer/:ref/crl/delta/der", "Returns the delta revocation list of an issuer, in DER."),
    revocation_list("issuer/:ref/crl/delta/pem", "Returns the delta revocation list of an issuer, in PEM."),
    revocation_list("issuer/:ref/unified-crl", "Returns the revocation list of an issuer with the revocations of all clusters, as PEM in JSON."),
    revocation_list("issuer/:ref/unified-crl/der", "Returns the revocation list of an issuer with the revocations of all clusters, in DER."),
    revocation_list("issuer/:ref/unified-crl/pem", "Returns the revocation list of an issuer with the revocations of all clusters, in PEM."),
    revocation_list("issuer/:ref/unified-crl/delta", "Returns the delta revocation list of an issuer with the revocations of all clusters, as PEM in JSON."),
    revocation_list("issuer/:ref/unified-crl/delta/der", "Returns the delta revocation list of an issuer with the revocations of all clusters, in DER."),
    revocation_list("issuer/:ref/unified-crl/delta/pem", "Returns the delta revocation list of an issuer with the revocations of all clusters, in PEM."),
    Endpoint::new("keys", &[List], "Lists the keys of issuers.", SyncHandler(|_, _, storage| keys::list(storage))).fields(fields::LIST),
    Endpoint::new(
        "keys/generate/:exported",
        &[Update],
        "Generates a key that is internal or exported.",
        AsyncHandler(|_, call, storage| Box::pin(keys::generate(call, storage))),
    )
    .fields(fields::KEY_GENERATE),
    Endpoint::new(
        "keys/import",
        &[Update],
        "Imports a private key.",
        SyncHandler(|_, call, storage| keys::import(call, storage)),
    )
    .fields(fields::KEY_IMPORT),
    Endpoint::new(
        "key/:ref",
        &[Read],
        "Returns the name and type of a key.",
        SyncHandler(|_, call, storage| keys::read(call, storage)),
    ),
    Endpoint::new("key/:ref", &[Update], "Renames a key.", SyncHandler(|_, call, storage| keys::update(call, storage))).fields(fields::KEY),
    Endpoint::new("key/:ref", &[Delete], "Deletes a key that no issuer uses.", SyncHandler(|_, call, storage| keys::delete(call, storage))),
    Endpoint::new(
        "config/issuers",
        &[Read],
        "Returns the default issuer.",
        SyncHandler(|_, _, storage| issuers::read_default(storage)),
    ),
    Endpoint::new(
        "config/issuers",
        &[Update],
        "Sets the default issuer.",
        SyncHandler(|_, call, storage| issuers::write_default(call, storage)),
    )
    .fields(fields::DEFAULT_ISSUER),
    Endpoint::new("config/keys", &[Read], "Returns the default key.", SyncHandler(|_, _, storage| keys::read_default(storage))),
    Endpoint::new(
        "config/keys",
        &[Update],
        "Sets the default key.",
        SyncHandler(|_, call, storage| keys::write_default(call, storage)),
    )
    .fields(fields::DEFAULT),
    Endpoint::new(
        "config/urls",
        &[Read],
        "Returns the URLs that certificates contain.",
        SyncHandler(|_, _, storage| urls::read(storage)),
    ),
    Endpoint::new(
        "config/urls",
        &[Update],
        "Updates the URLs that certificates contain.",
        SyncHandler(|_, call, storage| urls::write(call, storage)),
    )
    .fields(fields::URLS),
    Endpoint::new(
        "config/cluster",
        &[Read],
        "Returns the URLs of this mount on this cluster.",
        SyncHandler(|_, _, storage| urls::read_cluster(storage)),
    ),
    Endpoint::new(
        "config/cluster",
        &[Update],
        "Sets the URLs of this mount on this cluster.",
        SyncHandler(|_, call, storage| urls::write_cluster(call, storage)),
    )
    .fields(fields::CLUSTER)
    .writes(WriteScope::Local),
    Endpoint::new("config/crl", &[Read], "Returns the configuration of revocation lists and OCSP.", SyncHandler(|_, _, storage| crl::read_config(storage))),
    Endpoint::new(
        "config/crl",
        &[Update],
        "Updates the configuration of revocation lists and OCSP.",
        SyncHandler(|_, call, storage| crl::write_config(call, storage)),
    )
    .fields(fields::CRL),
    Endpoint::new(
        "config/auto-tidy",
        &[Read],
        "Returns the configuration of automatic tidying.",
        SyncHandler(|_, _, storage| tidy::read_config(storage)),
    ),
    Endpoint::new(
        "config/auto-tidy",
        &[Update],
        "Updates the configuration of automatic tidying.",
        SyncHandler(|_, call, storage| tidy::write_config(call, storage)),
    )
    .fields(fields::AUTO_TIDY),
    Endpoint::new("tidy", &[Update], "Starts to delete expired certificates, issuers and revocations, as the fields select.", SyncHandler(|_, call, storage| tidy::start(call, storage)))
        .fields(fields::TIDY)
        .writes(WriteScope::Local),
    Endpoint::new("tidy-cancel", &[Update], "Stops a tidy operation.", SyncHandler(|_, call, storage| tidy::cancel(call, storage)))
        .writes(WriteScope::Local),
    Endpoint::new("tidy-status", &[Read], "Returns the progress of the current or last tidy operation.", SyncHandler(|_, _, storage| tidy::status(storage))),
    Endpoint::new("config/acme", &[Read], "Returns the configuration of ACME.", SyncHandler(|_, _, storage| acme::config::read(storage))),
    Endpoint::new(
        "config/acme",
        &[Update],
        "Updates the configuration of ACME.",
        SyncHandler(|_, call, storage| acme::config::write(call, storage)),
    )
    .fields(fields::ACME),
    Endpoint::new(
        "eab",
        &[List],
        "Lists unused external account bindings for ACME.",
        SyncHandler(|_, call, storage| acme::eab::list(call, storage)),
    )
    .fields(fields::LIST),
    Endpoint::new(
        "eab/:key_id",
        &[Delete],
        "Deletes an unused external account binding.",
        SyncHandler(|_, call, storage| acme::eab::delete(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "acme/mgmt/account/keyid",
        &[List],
        "Lists ACME accounts.",
        SyncHandler(|_, call, storage| acme::account::list(call, storage)),
    )
    .fields(fields::LIST),
    Endpoint::new(
        "acme/mgmt/account/keyid/:keyid",
        &[Read],
        "Returns an ACME account with its orders.",
        SyncHandler(|_, call, storage| acme::account::show(call, storage)),
    ),
    Endpoint::new(
        "acme/mgmt/account/keyid/:keyid",
        &[Update],
        "Stops an ACME account from ordering certificates, or allows it again.",
        SyncHandler(|_, call, storage| acme::account::manage(call, storage)),
    )
    .fields(fields::ACME_ACCOUNT)
    .writes(WriteScope::Local),
    Endpoint::new(
        "acme/new-eab",
        &[Update],
        "Creates an external account binding for the ACME directory of this mount.",
        SyncHandler(|_, call, storage| acme::eab::create(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new("acme/*request", &[Read], "ACME directory of this mount: returns the directory and nonces.", SyncHandler(acme::read))
        .access(Access::Unauthenticated)
        // The active node has the nonces in memory.
        .writes(WriteScope::Local),
    Endpoint::new(
        "acme/*request",
        &[Update],
        "ACME directory of this mount: signed requests of ACME clients (RFC 8555).",
        AsyncHandler(|engine, call, storage| Box::pin(acme::write(engine, call, storage))),
    )
    .fields(fields::ACME_REQUEST)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "roles/:role/acme/new-eab",
        &[Update],
        "Creates an external account binding for the ACME directory of this role.",
        SyncHandler(|_, call, storage| acme::eab::create(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "roles/:role/acme/*request",
        &[Read],
        "ACME directory of this role: returns the directory and nonces.",
        SyncHandler(acme::read),
    )
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "roles/:role/acme/*request",
        &[Update],
        "ACME directory of this role: signed requests of ACME clients (RFC 8555).",
        AsyncHandler(|engine, call, storage| Box::pin(acme::write(engine, call, storage))),
    )
    .fields(fields::ACME_REQUEST)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/acme/new-eab",
        &[Update],
        "Creates an external account binding for the ACME directory of this issuer.",
        SyncHandler(|_, call, storage| acme::eab::create(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/acme/*request",
        &[Read],
        "ACME directory of this issuer: returns the directory and nonces.",
        SyncHandler(acme::read),
    )
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/acme/*request",
        &[Update],
        "ACME directory of this issuer: signed requests of ACME clients (RFC 8555).",
        AsyncHandler(|engine, call, storage| Box::pin(acme::write(engine, call, storage))),
    )
    .fields(fields::ACME_REQUEST)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/roles/:role/acme/new-eab",
        &[Update],
        "Creates an external account binding for the ACME directory of this issuer and role.",
        SyncHandler(|_, call, storage| acme::eab::create(call, storage)),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/roles/:role/acme/*request",
        &[Read],
        "ACME directory of this issuer and role: returns the directory and nonces.",
        SyncHandler(acme::read),
    )
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "issuer/:ref/roles/:role/acme/*request",
        &[Update],
        "ACME directory of this issuer and role: signed requests of ACME clients (RFC 8555).",
        AsyncHandler(|engine, call, storage| Box::pin(acme::write(engine, call, storage))),
    )
    .fields(fields::ACME_REQUEST)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
];
