//! Task page: Azure credentials on demand.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Duration, Line, Secret, Text};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const CREATE: &[TaskCall] = &[TaskCall::new(Update, "roles/{name}")];
const TTL: TaskInput = TaskInput::new("ttl", "Lifetime", Duration).value("1h");

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Azure",
    about: "Service principals, and passwords of applications, on demand.",
    start: Some(Start { path: "config", field: "client_id", task: "connect", others: &[], blocks: &[] }),
    tabs: &[Tab {
        title: "Roles",
        about: "",
        tasks: &["role", "connect", "rotate"],
        blocks: &[Block::List(List {
            columns: &[("application_object_id", "Application"), ("ttl", "Lifetime")],
            tasks: &["credentials", "delete-role"],
            ..List::new("Role", "roles", "roles/{name}")
        })],
    }],
    tasks: &[
        Task {
            about: "Coffer creates service principals with the rights of this application.",
            inputs: &[
                TaskInput::new("subscription_id", "Subscription id", Line).required(),
                TaskInput::new("tenant_id", "Tenant id", Line).required(),
                TaskInput::new("client_id", "Client id", Line).required(),
                TaskInput::new("client_secret", "Client secret", Secret).help("Not needed with federation or the server's identity."),
                TaskInput::ROTATION_PERIOD,
                TaskInput::AUDIENCE,
            ],
            ..Task::new("connect", "Connect a tenant", "Connect", &[TaskCall::new(Update, "config")])
        },
        Task { about: "What does the role generate?", choices: &["principal", "password"], ..Task::new("role", "Create a role", "", &[]) },
        Task {
            about: "A new service principal for each request.",
            inputs: &[
                TaskInput::NAME,
                TaskInput::new("azure_roles", "Azure roles", Text)
                    .help(r#"For example [{"role_name": "Reader", "scope": "/subscriptions/ID"}]."#),
                TaskInput::new("azure_groups", "Groups", Text).help(r#"For example [{"group_name": "Developers"}]."#),
                TTL,
            ],
            ..Task::new("principal", "Service principal", "Create", CREATE)
        },
        Task {
            about: "A new password of an existing application for each request.",
            inputs: &[TaskInput::NAME, TaskInput::new("application_object_id", "Object id of the application", Line).required(), TTL],
            ..Task::new("password", "Password of an application", "Create", CREATE)
        },
        Task {
            results: &[("client_id", "Client id"), ("client_secret", "Client secret"), ("lease_expires", "Expires"), ("lease_id", "Lease")],
            ..Task::new("credentials", "Generate credentials", "Generate credentials", &[TaskCall::new(Read, "creds/{name}")])
        },
        Task {
            about: "Replaces all passwords of Coffer's application by one that only Coffer has.",
            is_danger: true,
            ..Task::new("rotate", "Rotate the client secret", "Rotate", &[TaskCall::new(Update, "rotate-root")])
                .outcome("The client secret is rotated.")
        },
        Task { is_danger: true, ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")]) },
    ],
};
