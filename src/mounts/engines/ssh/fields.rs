//! Fields of all requests, with their help texts.

use coffer_sdk::FieldType::{Duration, Flag, Integer, Json, List, Map, Text};
use coffer_sdk::managed_key;
use coffer_sdk::{Field, Fields};

const KEY_TYPE: Field = Field::new("key_type", Text, "The type of the generated key: rsa, ec or ed25519.").with_default("rsa");
const KEY_BITS: Field = Field::new("key_bits", Integer, "The length of the generated key. Default: 4096 for rsa, 256 for ec.");
const IP: Field = Field::new("ip", Text, "Required. The IP address of the server.");

pub(super) const AUTHORITY: Fields = Fields::Typed(&[
    managed_key::FIELDS,
    &[
        Field::new(
            "generate_signing_key",
            Flag,
            "Generates the key of the authority, instead of importing it. Default: true without a private_key.",
        ),
        Field::new("private_key", Text, "The private key to import, in PEM."),
        Field::new("public_key", Text, "The public key to import, in the format of OpenSSH. Required with private_key."),
        KEY_TYPE,
        KEY_BITS,
    ],
]);

pub(super) const ROLE: Fields = Fields::Typed(&[
    &[
        Field::new("key_type", Text, "Required. ca for certificates, or otp for one-time passwords."),
        Field::new("default_user", Text, "The user if a request names none. Required for otp."),
        Field::new("allowed_users", Text, "The users that requests may name, separated by commas, or * for all."),
    ],
    &[
        Field::new("cidr_list", Text, "otp: the networks of the servers, separated by commas."),
        Field::new("exclude_cidr_list", Text, "otp: networks that are excluded from cidr_list."),
        Field::new("port", Integer, "otp: the SSH port of the servers.").with_default("22"),
    ],
    &[
        Field::new("allow_user_certificates", Flag, "ca: allows certificates for users. This or allow_host_certificates is required.")
            .with_default("false"),
        Field::new("allow_host_certificates", Flag, "ca: allows certificates for hosts.").with_default("false"),
        Field::new("allowed_users_template", Flag, "ca: whether allowed_users has templates such as {{identity.entity.name}}.")
            .with_default("false"),
        Field::new("default_user_template", Flag, "ca: whether default_user has templates.").with_default("false"),
        Field::new("allowed_domains", Text, "ca: the domains of hosts, separated by commas, or * for all."),
        Field::new("allowed_domains_template", Flag, "ca: whether allowed_domains has templates.").with_default("false"),
        Field::new("allow_bare_domains", Flag, "ca: allows the domains in allowed_domains themselves.").with_default("false"),
        Field::new("allow_subdomains", Flag, "ca: allows all subdomains of allowed_domains.").with_default("false"),
        Field::new("allow_empty_principals", Flag, "ca: allows certificates that are valid for all users or hosts.").with_default("false"),
        Field::new("allowed_critical_options", Text, "ca: the critical options that requests may have, separated by commas. Default: all."),
        Field::new(
            "allowed_extensions",
            Text,
            "ca: the extensions that requests may have, separated by commas, or * for all. Default: none.",
        ),
        Field::new("default_critical_options", Map, "ca: the critical options if a request has none."),
        Field::new("default_extensions", Map, "ca: the extensions if a request has none."),
        Field::new("default_extensions_template", Flag, "ca: whether the values of default_extensions have templates.")
            .with_default("false"),
        Field::new("allow_user_key_ids", Flag, "ca: allows requests to set the key id.").with_default("false"),
        Field::new("key_id_format", Text, "ca: the key id, with {{token_display_name}}, {{role_name}} and {{public_key_hash}}."),
        Field::new(
            "allowed_user_key_lengths",
            Json,
            "ca: the allowed types of keys with their lengths, as {\"rsa\": [3072, 4096], \"ed25519\": 0}. Default: all.",
        ),
        Field::new("algorithm_signer", Text, "ca: the signature algorithm of RSA authorities: rsa-sha2-256, rsa-sha2-512 or ssh-rsa.")
            .with_default("rsa-sha2-256"),
        Field::new("not_before_duration", Duration, "ca: how long before the request the validity begins, for clocks that are behind.")
            .with_default("30s"),
        Field::new("ttl", Duration, "ca: the validity of certificates if a request has none. Default: the mount's."),
        Field::new("max_ttl", Duration, "ca: the maximum validity of certificates. Default: the mount's."),
    ],
]);

const CERTIFICATE: &[Field] = &[
    Field::new("cert_type", Text, "The type of the certificate: user or host.").with_default("user"),
    Field::new("valid_principals", List, "The users or hosts that the certificate is valid for. Default: the role's default_user."),
    Field::new("ttl", Duration, "How long the certificate is valid. Default: the role's ttl."),
    Field::new("key_id", Text, "The key id, which servers log. Requires allow_user_key_ids in the role."),
    Field::new("critical_options", Map, "Critical options, such as force-command. Default: the role's."),
    Field::new("extensions", Map, "Extensions, such as permit-pty. Default: the role's."),
];
pub(super) const SIGN: Fields =
    Fields::Typed(&[&[Field::new("public_key", Text, "Required. The public key, in the format of OpenSSH.")], CERTIFICATE]);
pub(super) const ISSUE: Fields = Fields::Typed(&[&[KEY_TYPE, KEY_BITS], CERTIFICATE]);

pub(super) const CREDS: Fields =
    Fields::Typed(&[&[IP, Field::new("username", Text, "The user on the server. Default: the role's default_user.")]]);
pub(super) const VERIFY: Fields = Fields::Typed(&[&[Field::new("otp", Text, "Required. The one-time password.")]]);
pub(super) const LOOKUP: Fields = Fields::Typed(&[&[IP]]);
pub(super) const ZERO_ADDRESS: Fields = Fields::Typed(&[&[Field::new("roles", List, "Required. The names of the roles.")]]);
