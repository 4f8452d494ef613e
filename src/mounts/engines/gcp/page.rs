//! Task page: access tokens and keys of Google Cloud.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Choice, Line, List as Lines, Text};
use coffer_sdk::task_page::{Block, Column, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage, is_not};

const EMAIL: TaskInput = TaskInput::new("service_account_email", "Email address of the service account", Line).required();
const SECRET_TYPE: TaskInput =
    TaskInput::new("secret_type", "Generates", Choice(&[("access_token", "access tokens"), ("service_account_key", "keys")]));
const BINDINGS: TaskInput =
    TaskInput::new("bindings", "Bindings", Text).help(r#"For example resource "projects/PROJECT" { roles = ["roles/viewer"] }."#);
const SCOPES: TaskInput =
    TaskInput::new("token_scopes", "Scopes of access tokens", Lines).value("https://www.googleapis.com/auth/cloud-platform");
const ACCOUNT: &[Column] = &[("service_account_email", "Service account"), ("secret_type", "Generates")];

const fn token(id: &'static str, calls: &'static [TaskCall]) -> Task {
    Task { results: &[("token", "Access token"), ("token_ttl", "Lifetime")], ..Task::new(id, "Generate token", "Generate token", calls) }
        .only_if(|account| is_not(account, "secret_type", "service_account_key"))
}

const fn key(id: &'static str, calls: &'static [TaskCall]) -> Task {
    let results = &[("base64:private_key_data", "Key file"), ("lease_expires", "Expires"), ("lease_id", "Lease")];
    Task { results, ..Task::new(id, "Generate key", "Generate key", calls) }
        .only_if(|account| is_not(account, "secret_type", "access_token"))
}

const fn delete(id: &'static str, about: &'static str, calls: &'static [TaskCall]) -> Task {
    Task { about, is_danger: true, ..Task::new(id, "Delete", "Delete", calls) }
}

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Google Cloud",
    about: "Access tokens and keys of service accounts, on demand.",
    start: Some(Start { path: "config", field: "client_email", task: "connect", others: &[], blocks: &[] }),
    tabs: &[
        Tab {
            title: "Rolesets",
            about: "Coffer creates a service account for each roleset.",
            tasks: &["roleset", "connect", "rotate"],
            blocks: &[Block::List(List {
                columns: ACCOUNT,
                tasks: &["roleset-token", "roleset-key", "delete-roleset"],
                ..List::new("Roleset", "rolesets", "roleset/{name}")
            })],
        },
        Tab {
            title: "Static accounts",
            about: "Tokens or keys of existing service accounts.",
            tasks: &["static"],
            blocks: &[Block::List(List {
                columns: ACCOUNT,
                tasks: &["static-token", "static-key", "delete-static"],
                ..List::new("Static account", "static-accounts", "static-account/{name}")
            })],
        },
        Tab {
            title: "Impersonated accounts",
            about: "Tokens of existing service accounts, without a key.",
            tasks: &["impersonated"],
            blocks: &[Block::List(List {
                columns: &[("service_account_email", "Service account")],
                tasks: &["impersonated-token", "delete-impersonated"],
                ..List::new("Impersonated account", "impersonated-accounts", "impersonated-account/{name}")
            })],
        },
    ],
    tasks: &[
        Task {
            about: "Coffer creates service accounts and keys with the rights of this service account.",
            inputs: &[
                TaskInput::new("credentials", "Key file", Text)
                    .help("Content of the JSON file. Not needed with federation or the server's identity."),
                TaskInput::ROTATION_PERIOD,
                TaskInput::AUDIENCE,
                TaskInput::new("service_account_email", "Service account for federation", Line).rare(),
            ],
            ..Task::new("connect", "Connect Google Cloud", "Connect", &[TaskCall::new(Update, "config")])
        },
        Task {
            about: "Replaces the key that Coffer logs in with. Afterwards only Coffer has it.",
            is_danger: true,
            ..Task::new("rotate", "Rotate Coffer's key", "Rotate", &[TaskCall::new(Update, "config/rotate-root")])
                .outcome("Coffer's key is rotated.")
        },
        Task {
            inputs: &[TaskInput::NAME, TaskInput::new("project", "Project id", Line).required(), SECRET_TYPE, BINDINGS.required(), SCOPES],
            ..Task::new("roleset", "Create a roleset", "Create", &[TaskCall::new(Update, "roleset/{name}")])
        },
        Task {
            inputs: &[TaskInput::NAME, EMAIL, SECRET_TYPE, BINDINGS, SCOPES],
            ..Task::new("static", "Add a static account", "Add", &[TaskCall::new(Update, "static-account/{name}")])
        },
        Task {
            inputs: &[TaskInput::NAME, EMAIL, SCOPES],
            ..Task::new("impersonated", "Add an impersonated account", "Add", &[TaskCall::new(Update, "impersonated-account/{name}")])
        },
        token("roleset-token", &[TaskCall::new(Read, "roleset/{name}/token")]),
        token("static-token", &[TaskCall::new(Read, "static-account/{name}/token")]),
        token("impersonated-token", &[TaskCall::new(Read, "impersonated-account/{name}/token")]),
        key("roleset-key", &[TaskCall::new(Read, "roleset/{name}/key")]),
        key("static-key", &[TaskCall::new(Read, "static-account/{name}/key")]),
        delete("delete-roleset", "Deletes the service account too, with all its keys.", &[TaskCall::new(Delete, "roleset/{name}")]),
        delete("delete-static", "The service account stays, without these bindings.", &[TaskCall::new(Delete, "static-account/{name}")]),
        delete("delete-impersonated", "The service account stays.", &[TaskCall::new(Delete, "impersonated-account/{name}")]),
    ],
};
