//! Task page: certificates from nothing in a few clicks.

use serde_json::{Map, Value};

use super::x509::certificate::ParsedCertificate;
use super::x509::{pem, subject};
use coffer_sdk::Operation::{Delete, Patch, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Choice, Duration, Flag, Line, List as Lines, NameIn, OtherMount, Text};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage, is_not};
use coffer_types::Timestamp;

/// Lifetime of a root: ten years.
const ROOT_TTL: &str = "87600h";

const COMMON_NAME: TaskInput = TaskInput::new("common_name", "Common name", Line).required();
const KEY_TYPE: TaskInput =
    TaskInput::new("key_type", "Key type", Choice(&[("ec", "ECDSA P-256"), ("rsa", "RSA 2048"), ("ed25519", "Ed25519")])).rare();
const ANY_NAME: TaskInput = TaskInput::new("allow_any_name", "Any name", Flag).rare().help("Allows all names, whatever the domains are.");
const DOMAINS: TaskInput = TaskInput::new("allowed_domains", "Domains", Lines)
    .help("Certificates are issued for these domains and their subdomains, for example example.com.");
const MAX_TTL: TaskInput = TaskInput::new("max_ttl", "Longest lifetime", Duration).help("Default: the limit of the mount.");

/// Allows certificates of ten years, which the default limit of mounts doesn't.
const RAISE_LIMIT: TaskCall = TaskCall { body: &[("max_lease_ttl", ROOT_TTL)], ..TaskCall::new(Update, "/sys/mounts/{mount}/tune") };
/// Returns the address of this cluster, for the URLs in certificates.
const ADDRESS: TaskCall = TaskCall::new(Read, "/sys/leader");
const URLS: TaskCall = TaskCall {
    body: &[
        ("issuing_certificates", "{leader_address}/v1/{namespace}{mount}/ca"),
        ("crl_distribution_points", "{leader_address}/v1/{namespace}{mount}/crl"),
        ("ocsp_servers", "{leader_address}/v1/{namespace}{mount}/ocsp"),
    ],
    keeps_existing: true,
    ..TaskCall::new(Update, "config/urls")
};
/// Creates a first role, so that certificates can be issued at once.
const FIRST_ROLE: TaskCall = TaskCall {
    body: &[("allowed_domains", "{allowed_domains}"), ("allow_subdomains", "true"), ("allow_bare_domains", "true"), ("max_ttl", "2160h")],
    requires: "allowed_domains",
    keeps_existing: true,
    ..TaskCall::new(Update, "roles/default")
};
const FIRST_DOMAINS: TaskInput = TaskInput::new("allowed_domains", "Domains", Lines)
    .help("Creates the role “default”, which issues certificates for these domains and their subdomains, for example example.com.");

const ISSUED: &[(&str, &str)] = &[
    ("certificate", "Certificate"),
    ("private_key", "Private key"),
    ("ca_chain", "Certificates of the authorities"),
    ("serial_number", "Serial number"),
];

/// Derives the name and the expiration from the certificate.
fn derive(object: &mut Map<String, Value>) {
    let text = object.get("certificate").and_then(Value::as_str).unwrap_or_default();
    let Some(certificate) = pem::find(pem::CERTIFICATE, text).and_then(|der| ParsedCertificate::new(der).ok()) else { return };
    let expires = Timestamp::from_secs(certificate.not_after());
    object.insert("common_name".to_owned(), subject::part(certificate.subject(), subject::COMMON_NAME).into());
    object.insert("expires".to_owned(), expires.rfc3339().into());
    let revoked = object.get("revocation_time_rfc3339").and_then(Value::as_str).unwrap_or_default().to_owned();
    object.insert("revoked".to_owned(), if revoked.is_empty() { "no".into() } else { revoked.into() });
}

fn expiry(certificate: &Map<String, Value>) -> Option<Timestamp> {
    Timestamp::parse_rfc3339(certificate.get("expires")?.as_str()?)
}

const DEFAULT_ISSUER: Block = Block::Excerpt {
    title: "Default issuer",
    list: List { columns: &[("expires", "Expires")], ..ISSUERS },
    rank: |issuer, _| if is_not(issuer, "is_default", true) { None } else { expiry(issuer) },
};
const EXPIRING: Block = Block::Excerpt {
    title: "Certificates that expire next",
    list: List { columns: &[("expires", "Expires")], ..CERTIFICATES },
    rank: |certificate, now| if is_not(certificate, "revoked", "no") { None } else { expiry(certificate).filter(|expiry| *expiry > now) },
};

const CERTIFICATES: List = List {
    name: "common_name",
    columns: &[("expires", "Expires"), ("revoked", "Revoked")],
    derive,
    tasks: &["revoke"],
    empty: "No certificate has been issued yet.",
    ..List::new("Certificate", "certs", "cert/{name}")
};
const ROLES: List = List {
    columns: &[("allowed_domains", "Domains"), ("max_ttl", "Longest lifetime")],
    tasks: &["issue", "change-role", "delete-role"],
    empty: "Create a role first: it decides which names a certificate may have.",
    ..List::new("Role", "roles", "roles/{name}")
};
const ISSUERS: List = List {
    name: "common_name",
    columns: &[("issuer_name", "Name"), ("expires", "Expires"), ("is_default", "Default")],
    derive,
    tasks: &["default-issuer", "delete-issuer"],
    ..List::new("Issuer", "issuers", "issuer/{name}")
};

pub(super) static PAGE: TaskPage = TaskPage {
    title: "PKI certificates",
    about: "A certificate authority: issues TLS certificates for servers and clients.",
    start: Some(Start { path: "issuers", field: "", task: "root", others: &["intermediate", "import"], blocks: &[] }),
    tabs: &[
        Tab {
            title: "Overview",
            about: "",
            tasks: &["issue", "sign"],
            blocks: &[
                DEFAULT_ISSUER,
                EXPIRING,
                Block::Address {
                    title: "CA certificate",
                    about: "Clients that trust this certificate trust all certificates of this engine.",
                    url: "{address}/v1/{namespace}{mount}/ca/pem",
                },
                Block::Address {
                    title: "ACME directory",
                    about: "For certbot, cert-manager, Caddy and other ACME clients. Enable ACME under Settings first.",
                    url: "{address}/v1/{namespace}{mount}/acme/directory",
                },
            ],
        },
        Tab { title: "Certificates", about: "", tasks: &["issue", "sign"], blocks: &[Block::List(CERTIFICATES)] },
        Tab {
            title: "Roles",
            about: "A role decides which names and lifetimes a certificate may have.",
            tasks: &["role"],
            blocks: &[Block::List(ROLES)],
        },
        Tab { title: "Issuers", about: "", tasks: &["root", "intermediate", "import"], blocks: &[Block::List(ISSUERS)] },
        Tab {
            title: "Settings",
            about: "",
            tasks: &[],
            blocks: &[
                Block::Settings {
                    title: "ACME",
                    path: "config/acme",
                    fields: &[("enabled", "Enabled"), ("allowed_roles", "Roles"), ("eab_policy", "Account binding")],
                    task: "acme",
                },
                Block::Settings {
                    title: "Revocation lists",
                    path: "config/crl",
                    fields: &[("expiry", "Valid for"), ("auto_rebuild", "Rebuilt automatically"), ("ocsp_disable", "OCSP disabled")],
                    task: "revocation-lists",
                },
            ],
        },
    ],
    tasks: &[
        Task {
            about: "Creates a certificate authority that is valid for ten years. Its private key never leaves Coffer.",
            inputs: &[COMMON_NAME.help("Name of the authority, for example Example Root CA."), FIRST_DOMAINS, KEY_TYPE],
            ..Task::new(
                "root",
                "Generate root CA",
                "Generate root CA",
                &[
                    RAISE_LIMIT,
                    ADDRESS,
                    URLS,
                    FIRST_ROLE,
                    TaskCall {
                        body: &[("common_name", "{common_name}"), ("key_type", "{key_type}"), ("ttl", ROOT_TTL)],
                        ..TaskCall::new(Update, "root/generate/internal")
                    },
                ],
            )
            .outcome("The root CA is generated.")
        },
        Task {
            about: "Creates an authority whose certificate is signed by the root in another PKI engine of this server. It is valid for five years.",
            inputs: &[
                COMMON_NAME.help("Name of the authority, for example Example Issuing CA."),
                TaskInput::new("root", "Engine with the root", OtherMount).required(),
                FIRST_DOMAINS,
                KEY_TYPE,
            ],
            ..Task::new(
                "intermediate",
                "Generate intermediate CA",
                "Generate intermediate CA",
                &[
                    RAISE_LIMIT,
                    ADDRESS,
                    URLS,
                    FIRST_ROLE,
                    TaskCall {
                        body: &[("common_name", "{common_name}"), ("key_type", "{key_type}")],
                        ..TaskCall::new(Update, "intermediate/generate/internal")
                    },
                    TaskCall {
                        body: &[("csr", "{csr}"), ("common_name", "{common_name}"), ("ttl", "43800h"), ("format", "pem_bundle")],
                        ..TaskCall::new(Update, "/{root}/root/sign-intermediate")
                    },
                    TaskCall { body: &[("certificate", "{certificate}")], ..TaskCall::new(Update, "intermediate/set-signed") },
                ],
            )
            .outcome("The intermediate CA is generated and signed.")
        },
        Task {
            about: "Imports an existing authority with its private key.",
            inputs: &[TaskInput::new("pem_bundle", "Certificate and private key", Text).required().help("In PEM, one after the other.")],
            ..Task::new("import", "Import a CA", "Import", &[TaskCall::new(Update, "issuers/import/bundle")]).outcome("The CA is imported.")
        },
        Task {
            inputs: &[
                COMMON_NAME.help("Host that the certificate is for, for example www.example.com."),
                TaskInput::new("name", "Role", NameIn("roles")).required(),
                TaskInput::new("ttl", "Lifetime", Duration).value("720h"),
                TaskInput::new("alt_names", "Other names", Lines).rare().help("More hosts or e-mail addresses."),
                TaskInput::new("ip_sans", "IP addresses", Lines).rare(),
            ],
            results: ISSUED,
            ..Task::new("issue", "Issue certificate", "Issue", &[TaskCall::new(Update, "issue/{name}")])
        },
        Task {
            about: "For a private key that was generated elsewhere.",
            inputs: &[
                TaskInput::new("csr", "Certificate signing request", Text).required().help("In PEM."),
                TaskInput::new("name", "Role", NameIn("roles")).required(),
                TaskInput::new("ttl", "Lifetime", Duration).value("720h"),
            ],
            results: ISSUED,
            ..Task::new("sign", "Sign a request", "Sign", &[TaskCall::new(Update, "sign/{name}")])
        },
        Task {
            about: "Clients that check the revocation list or OCSP reject the certificate from now on. This cannot be undone.",
            is_danger: true,
            ..Task::new(
                "revoke",
                "Revoke",
                "Revoke",
                &[TaskCall { body: &[("serial_number", "{name}")], ..TaskCall::new(Update, "revoke") }],
            )
            .only_if(|certificate| certificate.get("revocation_time").is_none_or(|time| time == 0))
            .outcome("The {object} is revoked.")
        },
        Task {
            inputs: &[
                TaskInput::NAME,
                DOMAINS,
                TaskInput::new("allow_subdomains", "Subdomains", Flag).value("yes"),
                TaskInput::new("allow_bare_domains", "The domains themselves", Flag).value("yes"),
                MAX_TTL.value("2160h"),
                ANY_NAME,
            ],
            ..Task::new("role", "Create a role", "Create", &[TaskCall::new(Update, "roles/{name}")])
        },
        Task {
            stored: "roles/{name}",
            inputs: &[
                TaskInput::NAME,
                DOMAINS,
                TaskInput::new("allow_subdomains", "Subdomains", Flag),
                TaskInput::new("allow_bare_domains", "The domains themselves", Flag),
                MAX_TTL,
                ANY_NAME,
            ],
            ..Task::new("change-role", "Edit", "Save", &[TaskCall::new(Patch, "roles/{name}")])
        },
        Task {
            about: "Issued certificates stay valid.",
            is_danger: true,
            ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")])
        },
        Task::new(
            "default-issuer",
            "Make default",
            "Make default",
            &[TaskCall { body: &[("default", "{name}")], ..TaskCall::new(Update, "config/issuers") }],
        )
        .only_if(|issuer| is_not(issuer, "key_id", "") && is_not(issuer, "is_default", true))
        .outcome("The {object} is the default now."),
        Task {
            about: "The issuer can no longer issue certificates. Issued ones stay valid until they expire, but cannot be renewed.",
            is_danger: true,
            ..Task::new("delete-issuer", "Delete", "Delete", &[TaskCall::new(Delete, "issuer/{name}")])
        },
        Task {
            about: "ACME clients request and renew certificates by themselves. They use the API address of this cluster.",
            stored: "config/acme",
            inputs: &[
                TaskInput::new("enabled", "Enabled", Flag),
                TaskInput::new("allowed_roles", "Roles", Lines).help("Roles that ACME clients may use, or * for all."),
                TaskInput::new(
                    "eab_policy",
                    "Account binding",
                    Choice(&[
                        ("not-required", "not required"),
                        ("new-account-required", "required for new accounts"),
                        ("always-required", "always required"),
                    ]),
                ),
            ],
            ..Task::new(
                "acme",
                "Set up ACME",
                "Save",
                &[
                    ADDRESS,
                    TaskCall { body: &[("path", "{leader_address}/v1/{namespace}{mount}")], ..TaskCall::new(Update, "config/cluster") },
                    TaskCall {
                        body: &[("enabled", "{enabled}"), ("allowed_roles", "{allowed_roles}"), ("eab_policy", "{eab_policy}")],
                        ..TaskCall::new(Update, "config/acme")
                    },
                ],
            )
        },
        Task {
            stored: "config/crl",
            inputs: &[
                TaskInput::new("expiry", "Valid for", Duration),
                TaskInput::new("auto_rebuild", "Rebuild automatically", Flag)
                    .help("Builds new lists before the old ones expire, instead of after each revocation."),
                TaskInput::new("ocsp_disable", "Disable OCSP", Flag),
            ],
            ..Task::new("revocation-lists", "Edit", "Save", &[TaskCall::new(Update, "config/crl")])
        },
    ],
};
