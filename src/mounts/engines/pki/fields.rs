//! Fields of all requests, with their help texts. Where an object is stored with the same fields, the group has those that requests may change.

use coffer_sdk::FieldType::{Duration, Flag, Integer, Json, List, Text};
use coffer_sdk::managed_key::FIELDS as MANAGED_KEY;
use coffer_sdk::{Field, Fields};

const COMMON_NAME: Field = Field::new(
    "common_name",
    Text,
    "The common name of the subject: a host or an e-mail address. Required, unless the role has require_cn=false.",
);
const TTL: Field = Field::new("ttl", Duration, "How long the certificate is valid. Default: the role's ttl, else the mount's.");
const NOT_AFTER: Field = Field::new("not_after", Text, "When the certificate expires, as 2030-01-31T00:00:00Z. Takes the place of ttl.");
const NOT_BEFORE_DURATION: Field =
    Field::new("not_before_duration", Duration, "How long before the request the validity begins, for clocks that are behind.")
        .with_default("30s");
const FORMAT: Field =
    Field::new("format", Text, "The format of certificates and keys: pem, der (in base64) or pem_bundle.").with_default("pem");
const PRIVATE_KEY_FORMAT: Field =
    Field::new("private_key_format", Text, "The format of the private key: der for PKCS#1 or SEC 1, or pkcs8.").with_default("der");
const KEY_TYPE: Field =
    Field::new("key_type", Text, "The type of the key: rsa, ec or ed25519; for roles that only sign requests also any.")
        .with_default("rsa");
const KEY_BITS: Field =
    Field::new("key_bits", Integer, "The length of the key: 2048, 3072 or 4096 for rsa, 256, 384 or 521 for ec. Default: 2048 or 256.");
const SIGNATURE_BITS: Field =
    Field::new("signature_bits", Integer, "The length of the SHA-2 hash that RSA keys sign: 256, 384 or 512. Default: 256.");
const USE_PSS: Field = Field::new("use_pss", Flag, "Whether RSA keys sign with PSS instead of PKCS#1 v1.5.").with_default("false");
const CSR: Field = Field::new("csr", Text, "Required. The certificate signing request, in PEM.");
const SERIAL_NUMBER: Field =
    Field::new("serial_number", Text, "The serialNumber attribute of the subject, which is not the certificate's serial number.");
const ISSUER_REF: Field = Field::new("issuer_ref", Text, "The id or name of the issuer that signs.").with_default("default");
const KEY_NAME: Field = Field::new("key_name", Text, "A name for the key, unique in the mount.");
const ISSUER_NAME: Field = Field::new("issuer_name", Text, "A name for the issuer, unique in the mount.");

pub(super) const LIST: Fields = Fields::Typed(&[&[
    Field::new("after", Text, "Lists only entries after this one."),
    Field::new("limit", Integer, "The maximum number of entries. Default: all."),
]]);

/// Attributes of the subject that roles have.
pub(super) const OF_SUBJECT: &[Field] = &[
    Field::new("country", List, "The country (C) in the subject."),
    Field::new("locality", List, "The locality (L) in the subject."),
    Field::new("organization", List, "The organization (O) in the subject."),
    Field::new("ou", List, "The organizational unit (OU) in the subject."),
    Field::new("postal_code", List, "The postal code in the subject."),
    Field::new("province", List, "The state or province (ST) in the subject."),
    Field::new("street_address", List, "The street address in the subject."),
];

const OF_NAMES: &[Field] = &[
    COMMON_NAME,
    SERIAL_NUMBER,
    Field::new("alt_names", List, "Hosts and e-mail addresses for the subject alternative names."),
    Field::new("ip_sans", List, "IP addresses for the subject alternative names."),
    Field::new("uri_sans", List, "URIs for the subject alternative names."),
    Field::new("other_sans", List, "Other names for the subject alternative names, as OID;utf8:VALUE."),
    Field::new("user_ids", List, "User ids (UID) in the subject."),
    Field::new("exclude_cn_from_sans", Flag, "Whether the common name is left out of the subject alternative names.").with_default("false"),
];

const OF_LEAF_LIFE: &[Field] = &[TTL, NOT_AFTER];
const OF_LIFE: &[Field] = &[TTL, NOT_AFTER, NOT_BEFORE_DURATION];

pub(super) const OF_ROLE: &[Field] = &[
    Field::new("allow_any_name", Flag, "Allows all names.").with_default("false"),
    Field::new("allow_bare_domains", Flag, "Allows the domains in allowed_domains themselves.").with_default("false"),
    Field::new("allow_glob_domains", Flag, "Allows names that match allowed_domains as patterns, in which * matches any text.")
        .with_default("false"),
    Field::new("allow_ip_sans", Flag, "Allows IP addresses.").with_default("true"),
    Field::new("allow_localhost", Flag, "Allows localhost.").with_default("true"),
    Field::new("allow_subdomains", Flag, "Allows all subdomains of allowed_domains.").with_default("false"),
    Field::new("allow_wildcard_certificates", Flag, "Allows wildcards such as *.example.com.").with_default("true"),
    Field::new("allowed_domains", List, "The domains that the allow_… fields refer to."),
    Field::new("allowed_domains_template", Flag, "Whether allowed_domains has templates such as {{identity.entity.name}}.")
        .with_default("false"),
    Field::new("allowed_ip_sans_cidr", List, "The networks that IP addresses must be in. Default: all."),
    Field::new("allowed_other_sans", List, "The other names that are allowed, as OID;utf8:PATTERN, or * for all. Default: none."),
    Field::new("allowed_serial_numbers", List, "Patterns for the serialNumber attribute of the subject. Default: none is allowed."),
    Field::new("allowed_uri_sans", List, "Patterns for URIs. Default: none is allowed."),
    Field::new("allowed_uri_sans_template", Flag, "Whether allowed_uri_sans has templates.").with_default("false"),
    Field::new("allowed_user_ids", List, "Patterns for user ids in the subject. Default: none is allowed."),
    Field::new("basic_constraints_valid_for_non_ca", Flag, "Adds the basic constraint CA:FALSE to certificates.").with_default("false"),
    Field::new("client_flag", Flag, "Adds the extended key usage for TLS clients.").with_default("true"),
    Field::new("cn_validations", List, "What a common name may be: email, hostname, or disabled for any text.")
        .with_default("email,hostname"),
    Field::new("code_signing_flag", Flag, "Adds the extended key usage for code signing.").with_default("false"),
    Field::new("email_protection_flag", Flag, "Adds the extended key usage for e-mail.").with_default("false"),
    Field::new("enforce_hostnames", Flag, "Requires names to be valid hosts or e-mail addresses.").with_default("true"),
    Field::new("ext_key_usage", List, "More extended key usages, as ServerAuth or TimeStamping."),
    Field::new("ext_key_usage_oids", List, "More extended key usages, as OIDs."),
    Field::new("generate_lease", Flag, "Issues certificates with a lease. Revoking the lease revokes the certificate.")
        .with_default("false"),
    ISSUER_REF,
    KEY_BITS,
    KEY_TYPE,
    Field::new("key_usage", List, "The key usages of certificates.").with_default("DigitalSignature,KeyAgreement,KeyEncipherment"),
    Field::new("max_ttl", Duration, "The maximum validity of certificates. Default: the mount's."),
    Field::new("no_store", Flag, "Doesn't store certificates: faster, but they can only be revoked with the certificate itself.")
        .with_default("false"),
    NOT_AFTER,
    Field::new("not_after_bound", Text, "Limits not_after in requests: permit, forbid, ttl-limited (to max_ttl), or the latest time.")
        .with_default("permit"),
    NOT_BEFORE_DURATION,
    Field::new("policy_identifiers", Json, "OIDs of certificate policies, or objects with oid, cps and notice.").cleared_as(List),
    Field::new("require_cn", Flag, "Requires a common name.").with_default("true"),
    Field::new(
        "serial_number_source",
        Text,
        "Source of the subject's serialNumber: json-csr, or json to ignore that of a signing request.",
    )
    .with_default("json-csr"),
    Field::new("server_flag", Flag, "Adds the extended key usage for TLS servers.").with_default("true"),
    SIGNATURE_BITS,
    Field::new("ttl", Duration, "The validity of certificates if a request has none. Default: the mount's."),
    Field::new("use_csr_common_name", Flag, "Takes the common name from the certificate signing request, if it has one.")
        .with_default("true"),
    Field::new("use_csr_sans", Flag, "Takes the subject alternative names from the certificate signing request.").with_default("true"),
    USE_PSS,
    // The fields of OF_SUBJECT.
    OF_SUBJECT[0],
    OF_SUBJECT[1],
    OF_SUBJECT[2],
    OF_SUBJECT[3],
    OF_SUBJECT[4],
    OF_SUBJECT[5],
    OF_SUBJECT[6],
];
pub(super) const ROLE: Fields =
    Fields::Typed(&[OF_ROLE, &[Field::new("backend", Text, "The mount's path, which Terraform sends. Without effect.")]]);

const OF_ISSUING: &[Field] = &[
    FORMAT,
    PRIVATE_KEY_FORMAT,
    Field::new("remove_roots_from_chain", Flag, "Leaves the root certificate out of ca_chain.").with_default("false"),
    Field::refused("cert_metadata", Text, "Not supported: certificates are stored without metadata."),
];
const ROLE_ISSUER: Field = Field::new("issuer_ref", Text, "If set, it must be the issuer of the role.").with_default("default");
pub(super) const ISSUE: Fields = Fields::Typed(&[OF_NAMES, OF_LEAF_LIFE, OF_ISSUING, &[ROLE_ISSUER]]);
pub(super) const SIGN: Fields = Fields::Typed(&[OF_NAMES, OF_LEAF_LIFE, OF_ISSUING, &[CSR, ROLE_ISSUER]]);
pub(super) const OF_VERBATIM: &[Field] = &[
    Field::new("key_usage", List, "The key usages, if the request has none.").with_default("DigitalSignature,KeyAgreement,KeyEncipherment"),
    Field::new("ext_key_usage", List, "The extended key usages, if the request has none."),
    Field::new("ext_key_usage_oids", List, "The extended key usages as OIDs, if the request has none."),
    // With a role, only its issuer is accepted.
    ISSUER_REF,
    SIGNATURE_BITS,
    USE_PSS,
];
const OF_REQUEST: &str = "Without effect, as in Vault: the names are those of the signing request.";
pub(super) const VERBATIM_NAMES: &[Field] = &[
    Field::new("common_name", Text, OF_REQUEST),
    Field::new("serial_number", Text, OF_REQUEST),
    Field::new("alt_names", List, OF_REQUEST),
    Field::new("ip_sans", List, OF_REQUEST),
    Field::new("uri_sans", List, OF_REQUEST),
    Field::new("user_ids", List, OF_REQUEST),
    Field::new("exclude_cn_from_sans", Flag, OF_REQUEST),
    Field::refused("other_sans", List, "Not supported: put them into the signing request."),
];
pub(super) const SIGN_VERBATIM: Fields = Fields::Typed(&[OF_LEAF_LIFE, OF_ISSUING, OF_VERBATIM, VERBATIM_NAMES, &[CSR]]);

const OF_KEY: &[Field] = &[
    KEY_TYPE,
    KEY_BITS,
    KEY_NAME,
    MANAGED_KEY[0],
    MANAGED_KEY[1],
    Field::new("key_ref", Text, "The id or name of the key. Required if the path ends in existing."),
];
const OF_AUTHORITY: &[Field] = &[
    FORMAT,
    PRIVATE_KEY_FORMAT,
    SIGNATURE_BITS,
    USE_PSS,
    Field::new("key_usage", List, "The key usages: CertSign, CRLSign and DigitalSignature. A certificate always has the first two."),
];
const OF_CONSTRAINTS: &[Field] = &[
    Field::new("max_path_length", Integer, "The maximum number of authorities in a chain below this one; -1 for any.").with_default("-1"),
    Field::new("permitted_dns_domains", List, "The domains that the authority may issue certificates for. Default: all."),
    Field::new("permitted_ip_ranges", List, "The networks that IP addresses must be in. Default: all."),
    Field::new("permitted_email_addresses", List, "The e-mail addresses or their domains that are permitted. Default: all."),
    Field::new("permitted_uri_domains", List, "The domains that URIs must have. Default: all."),
    Field::new("excluded_dns_domains", List, "Domains that the authority must not issue certificates for."),
    Field::new("excluded_ip_ranges", List, "Networks that IP addresses must not be in."),
    Field::new("excluded_email_addresses", List, "E-mail addresses or their domains that are excluded."),
    Field::new("excluded_uri_domains", List, "Domains that URIs must not have."),
    Field::new("skid", Text, "The subject key identifier, in hexadecimal. Default: the SHA-1 of the key."),
];
pub(super) const ROOT: Fields = Fields::Typed(&[OF_NAMES, OF_SUBJECT, OF_LIFE, OF_KEY, OF_AUTHORITY, OF_CONSTRAINTS, &[ISSUER_NAME]]);
const NO_VALIDITY: &str = "Without effect, as in Vault: the authority that signs the request sets the validity.";
pub(super) const INTERMEDIATE: Fields = Fields::Typed(&[
    OF_NAMES,
    OF_SUBJECT,
    OF_KEY,
    OF_AUTHORITY,
    &[Field::new("add_basic_constraints", Flag, "Adds the basic constraint CA:TRUE to the request.").with_default("false")],
    &[
        Field::new("ttl", Duration, NO_VALIDITY),
        Field::new("not_after", Text, NO_VALIDITY),
        Field::new("not_before_duration", Duration, NO_VALIDITY),
        Field::refused("exported", Text, "Not supported in the body: the path selects the key.").with_default("existing"),
    ],
]);
pub(super) const SIGN_INTERMEDIATE: Fields = Fields::Typed(&[
    OF_NAMES,
    OF_SUBJECT,
    OF_LIFE,
    OF_AUTHORITY,
    OF_CONSTRAINTS,
    &[
        ISSUER_REF,
        CSR,
        Field::new("issuer_name", Text, "Without effect, as in Vault: the mount that imports the certificate names the issuer."),
        Field::new("enforce_leaf_not_after_behavior", Flag, "Applies the issuer's leaf_not_after_behavior, instead of truncating.")
            .with_default("false"),
        Field::new("use_csr_values", Flag, "Takes subject, names and extensions from the certificate signing request.")
            .with_default("false"),
    ],
]);
pub(super) const SIGN_SELF_ISSUED: Fields = Fields::Typed(&[&[
    Field::new("certificate", Text, "Required. The self-signed certificate of the other root, in PEM."),
    Field::new("require_matching_certificate_algorithms", Flag, "Requires keys of the same type.").with_default("false"),
    ISSUER_REF,
    SIGNATURE_BITS,
    USE_PSS,
]]);

pub(super) const IMPORT: Fields = Fields::Typed(&[&[
    Field::new("pem_bundle", Text, "Certificates of authorities in PEM, and where the endpoint accepts them also their keys."),
    Field::new("certificate", Text, "The same as pem_bundle. One of the two fields is required."),
]]);
pub(super) const KEY_IMPORT: Fields = Fields::Typed(&[&[Field::new("pem_bundle", Text, "Required. The private key, in PEM."), KEY_NAME]]);
pub(super) const KEY_GENERATE: Fields = Fields::Typed(&[&[KEY_TYPE, KEY_BITS, KEY_NAME], MANAGED_KEY]);
pub(super) const KEY: Fields = Fields::Typed(&[&[KEY_NAME]]);

pub(super) const OF_URLS: &[Field] = &[
    Field::new("issuing_certificates", List, "URLs of the issuer's certificate."),
    Field::new("crl_distribution_points", List, "URLs of the revocation list."),
    Field::new("delta_crl_distribution_points", List, "URLs of the delta revocation list."),
    Field::new("ocsp_servers", List, "URLs of OCSP servers."),
    Field::new(
        "enable_templating",
        Flag,
        "Fills in {{issuer_id}}, {{cluster_path}} and {{cluster_aia_path}} in the URLs. Initially false.",
    ),
];
pub(super) const URLS: Fields = Fields::Typed(&[OF_URLS]);
pub(super) const OF_CLUSTER: &[Field] = &[
    Field::new("path", Text, "The URL of this mount on this cluster, as https://HOST:8200/v1/pki. Required for ACME."),
    Field::new("aia_path", Text, "The URL of this mount for clients that fetch certificates and revocation lists. It may be plain HTTP."),
];
pub(super) const CLUSTER: Fields = Fields::Typed(&[OF_CLUSTER]);

pub(super) const ISSUER: Fields = Fields::Typed(&[&[
    ISSUER_NAME,
    Field::new(
        "leaf_not_after_behavior",
        Text,
        "What happens to certificates that would expire after the issuer: err, truncate, permit, or always_enforce_err, which is err for authorities and ACME too.",
    )
    .with_default("err"),
    Field::new("manual_chain", List, "The issuer and the authorities above it, if the chain isn't found automatically."),
    Field::new("usage", List, "What the issuer may be used for.").with_default("read-only,issuing-certificates,crl-signing,ocsp-signing"),
    Field::new(
        "revocation_signature_algorithm",
        Text,
        "The signature algorithm of revocation lists, as SHA256WithRSA. Default: by the type of the key.",
    ),
    OF_URLS[0],
    OF_URLS[1],
    OF_URLS[2],
    OF_URLS[3],
    Field::new("enable_aia_url_templating", Flag, "Fills in templates in the issuer's own URLs.").with_default("false"),
]]);
pub(super) const DEFAULT: Fields = Fields::Typed(&[&[Field::new("default", Text, "Required. The id or name of the default key.")]]);
pub(super) const DEFAULT_ISSUER: Fields = Fields::Typed(&[&[
    Field::new("default", Text, "The id or name of the default issuer. Required, except for root/replace, where it is next."),
    Field::new("default_follows_latest_issuer", Flag, "Makes each new issuer with a key the default.").with_default("false"),
]]);

const REVOKED: &[Field] = &[
    Field::new("serial_number", Text, "The serial number of the certificate, with colons or hyphens."),
    Field::new("certificate", Text, "The certificate in PEM, instead of its serial number."),
];
pub(super) const REVOKE: Fields = Fields::Typed(&[REVOKED]);
pub(super) const REVOKE_WITH_KEY: Fields =
    Fields::Typed(&[REVOKED, &[Field::new("private_key", Text, "Required. The private key of the certificate, in PEM.")]]);

const OF_SIGNED_LIST: &[Field] = &[
    Field::new("crl_number", Integer, "The CRL number of the new list.").with_default("0"),
    Field::new("delta_crl_base_number", Integer, "The number of the complete list that the new one adds to; -1 for a complete list.")
        .with_default("-1"),
    Field::new("next_update", Duration, "How long the new list is valid.").with_default("72h"),
    Field::new("format", Text, "The format of the new list: pem, or der for DER in base64.").with_default("pem"),
];
pub(super) const RESIGN_CRLS: Fields =
    Fields::Typed(&[&[Field::new("crls", List, "The revocation lists to combine, each in PEM and signed by the issuer.")], OF_SIGNED_LIST]);
pub(super) const SIGN_REVOCATION_LIST: Fields = Fields::Typed(&[
    &[
        Field::new(
            "revoked_certs",
            Json,
            "The entries: objects with serial_number, revocation_time (RFC 3339 or Unix time), and optionally extensions.",
        ),
        Field::new("extensions", Json, "More extensions of the list: objects with id (an OID), critical, and value (DER in base64)."),
    ],
    OF_SIGNED_LIST,
]);

pub(super) const OF_CRL: &[Field] = &[
    Field::new("expiry", Text, "How long revocation lists are valid. Initially 72h."),
    Field::new("disable", Flag, "Makes all revocation lists empty. Initially false."),
    Field::new("max_crl_entries", Integer, "Revocations fail once an issuer has this many; -1 for no limit. Initially -1."),
    Field::new("ocsp_disable", Flag, "Turns OCSP off. Initially false."),
    Field::new("ocsp_expiry", Text, "How long OCSP responses are valid; 0 omits their next update. Initially 12h."),
    Field::new("auto_rebuild", Flag, "Rebuilds revocation lists before they expire, instead of after each revocation. Initially false."),
    Field::new("auto_rebuild_grace_period", Text, "How long before a list expires the next one is built. Initially 12h."),
    Field::new("enable_delta", Flag, "Offers delta lists. Requires auto_rebuild. Initially false."),
    Field::new("delta_rebuild_interval", Text, "How often delta lists are rebuilt. Initially 15m."),
    Field::new(
        "cross_cluster_revocation",
        Flag,
        "Lets each cluster request the revocation of certificates that other clusters issued. Initially false.",
    ),
    Field::new(
        "unified_crl",
        Flag,
        "Offers revocation lists and OCSP with the revocations of all clusters. Requires auto_rebuild. Initially false.",
    ),
    Field::new(
        "unified_crl_on_existing_paths",
        Flag,
        "Includes the revocations of all clusters at crl and ocsp as well. Requires unified_crl. Initially false.",
    ),
];
pub(super) const CRL: Fields = Fields::Typed(&[OF_CRL]);

pub(super) const OF_TIDY: &[Field] = &[
    Field::new("tidy_cert_store", Flag, "Deletes expired certificates.").with_default("false"),
    Field::new("tidy_revoked_certs", Flag, "Deletes expired certificates that were revoked, also from revocation lists.")
        .with_default("false"),
    Field::new("tidy_expired_issuers", Flag, "Deletes expired issuers, except for the default one.").with_default("false"),
    Field::new("tidy_revocation_queue", Flag, "Deletes old revocation requests to other clusters.").with_default("false"),
    Field::new("tidy_cross_cluster_revoked_certs", Flag, "Deletes expired certificates from the revocations of all clusters.")
        .with_default("false"),
    Field::new("revocation_queue_safety_buffer", Duration, "How long revocation requests are kept.").with_default("48h"),
    Field::new("safety_buffer", Duration, "How long certificates are kept after they expire.").with_default("72h"),
    Field::new("issuer_safety_buffer", Duration, "How long issuers are kept after they expire.").with_default("8760h"),
    Field::new("tidy_revoked_cert_issuer_associations", Flag, "Needs no work: revocations always follow an issuer that is imported again.")
        .with_default("false"),
    Field::new("tidy_move_legacy_ca_bundle", Flag, "Needs no work: a mount has no legacy bundle.").with_default("false"),
    Field::refused("tidy_cert_metadata", Flag, "Not supported: certificates are stored without metadata."),
    Field::refused("tidy_cmpv2_nonce_store", Flag, "Not supported: Coffer has no CMPv2."),
    Field::new("tidy_acme", Flag, "Deletes ACME accounts without recent orders.").with_default("false"),
    Field::new("acme_account_safety_buffer", Duration, "How long ACME accounts are kept after their last order.").with_default("720h"),
    Field::new("pause_duration", Text, "Pause for each deleted certificate or account. Pauses add up, and follow each batch of deletions.")
        .with_default("0s"),
];
const OLDER: &[Field] = &[Field::new("tidy_revocation_list", Flag, "The older name of tidy_revoked_certs.").with_default("false")];
pub(super) const TIDY: Fields = Fields::Typed(&[OF_TIDY, OLDER]);
pub(super) const OF_AUTO_TIDY: &[Field] = &[
    Field::new("enabled", Flag, "Tidies the mount at intervals. Initially false."),
    Field::new("interval_duration", Duration, "The interval between two runs. Initially 12h."),
    Field::new("min_startup_backoff_duration", Duration, "No run begins this soon after a node has become active. Initially 0."),
    Field::new("max_startup_backoff_duration", Duration, "If longer, that delay is random, up to this limit. Initially 0."),
    Field::refused("maintain_stored_certificate_counts", Flag, "Not supported: certificates are not counted."),
    Field::refused("publish_stored_certificate_count_metrics", Flag, "Not supported: certificates are not counted."),
];
pub(super) const AUTO_TIDY: Fields = Fields::Typed(&[OF_TIDY, OLDER, OF_AUTO_TIDY]);
pub(super) const OF_ACME: &[Field] = &[
    Field::new("enabled", Flag, "Offers ACME. Requires the path in config/cluster. Initially false."),
    Field::new("allowed_issuers", List, "The issuers that ACME clients may use, or * for all. Initially *."),
    Field::new("allowed_roles", List, "The roles that ACME clients may use, or * for all. Initially *."),
    Field::new(
        "allow_role_ext_key_usage",
        Flag,
        "Issues certificates with the extended key usages of the role, instead of for TLS servers only. Initially false.",
    ),
    Field::new(
        "default_directory_policy",
        Text,
        "The policy for directories without a role: sign-verbatim, role:NAME or forbid. Initially sign-verbatim.",
    ),
    Field::new(
        "eab_policy",
        Text,
        "Whether accounts need an external account binding: not-required, new-account-required or always-required. Initially not-required.",
    ),
    Field::new("dns_resolver", Text, "The DNS resolver for challenges, as IP:PORT. Default: the resolvers of the system."),
    Field::new(
        "challenge_permitted_ip_ranges",
        List,
        "The networks in which challenges are validated. Default: all but loopback and link-local addresses.",
    ),
    Field::new("challenge_excluded_ip_ranges", List, "Networks in which challenges are not validated. Default: none."),
    Field::new("max_ttl", Duration, "The maximum validity of certificates. Initially 2160h."),
];
pub(super) const ACME: Fields = Fields::Typed(&[OF_ACME]);
pub(super) const ACME_ACCOUNT: Fields =
    Fields::Typed(&[&[Field::new("status", Text, "Required. revoked stops the account, valid allows it again.")]]);
pub(super) const ACME_REQUEST: Fields = Fields::Typed(&[&[
    Field::new("protected", Text, "Required. The protected header of the JWS, in URL-safe base64."),
    Field::new("payload", Text, "The payload of the JWS, in URL-safe base64."),
    Field::new("signature", Text, "Required. The signature of the JWS, in URL-safe base64."),
]]);
pub(super) const OCSP: Fields = Fields::Typed(&[&[Field::new("request", Text, "Required. The OCSP request, in base64.")]]);
