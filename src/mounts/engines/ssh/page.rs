//! Task page: signed SSH keys.

use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Duration, Line, Map, NameIn, Text};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage, is_not};

const ROLE: &[(&str, &str)] = &[
    ("key_type", "ca"),
    ("allow_user_certificates", "true"),
    ("default_user", "{default_user}"),
    ("allowed_users", "{default_user}"),
    ("ttl", "{ttl}"),
    ("default_extensions", "{default_extensions}"),
    ("allowed_extensions", "permit-pty,permit-port-forwarding,permit-agent-forwarding"),
];
const USER: TaskInput = TaskInput::new("default_user", "User", Line).required().help("User on the servers, for example ubuntu.");
const TTL: TaskInput = TaskInput::new("ttl", "Lifetime", Duration).value("30m").required();
const EXTENSIONS: TaskInput =
    TaskInput::new("default_extensions", "Extensions", Map).value("permit-pty=").rare().help("permit-pty allows a terminal.");

pub(super) static PAGE: TaskPage = TaskPage {
    title: "SSH",
    about: "Signs SSH keys for a short time, so that servers need no authorized_keys.",
    start: Some(Start { path: "config/ca", field: "", task: "start", others: &[], blocks: &[] }),
    tabs: &[Tab {
        title: "Roles",
        about: "",
        tasks: &["sign", "role"],
        blocks: &[
            Block::List(List {
                columns: &[("default_user", "User"), ("ttl", "Lifetime")],
                tasks: &["sign", "delete-role"],
                ..List::new("Role", "roles", "roles/{name}")
            }),
            Block::Address {
                title: "Public key for servers",
                about: "Save it on each server, and name the file in TrustedUserCAKeys of sshd_config.",
                url: "{address}/v1/{namespace}{mount}/public_key",
            },
        ],
    }],
    tasks: &[
        Task {
            about: "Creates the signing key and a first role.",
            inputs: &[USER, TTL, EXTENSIONS],
            ..Task::new(
                "start",
                "Sign SSH keys",
                "Set up",
                &[
                    TaskCall { body: ROLE, ..TaskCall::new(Update, "roles/default") },
                    TaskCall { body: &[("generate_signing_key", "true")], ..TaskCall::new(Update, "config/ca") },
                ],
            )
            .outcome("The signing key and the role “default” are created.")
        },
        Task {
            inputs: &[TaskInput::NAME, USER, TTL, EXTENSIONS],
            ..Task::new("role", "Create a role", "Create", &[TaskCall { body: ROLE, ..TaskCall::new(Update, "roles/{name}") }])
        },
        Task {
            about: "Save the result beside your key, as id_ed25519-cert.pub. Then ssh uses it.",
            inputs: &[
                TaskInput::new("public_key", "Your public key", Text).required().help("Content of ~/.ssh/id_ed25519.pub."),
                TaskInput::new("name", "Role", NameIn("roles")).required(),
            ],
            results: &[("signed_key", "Signed key"), ("serial_number", "Serial number")],
            ..Task::new("sign", "Sign a key", "Sign", &[TaskCall::new(Update, "sign/{name}")])
                .only_if(|role| is_not(role, "key_type", "otp"))
        },
        Task { is_danger: true, ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")]) },
    ],
};
