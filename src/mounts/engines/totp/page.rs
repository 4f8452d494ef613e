//! Task page: codes like those of an authenticator app.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, Secret};
use coffer_sdk::task_page::{Block, List, Tab, Task, TaskCall, TaskInput, TaskPage};

pub(super) static PAGE: TaskPage = TaskPage {
    title: "TOTP",
    about: "Codes like those of an authenticator app, for accounts that several people share.",
    start: None,
    tabs: &[Tab {
        title: "Keys",
        about: "",
        tasks: &["import", "generate"],
        blocks: &[Block::List(List {
            columns: &[("issuer", "Service"), ("account_name", "Account")],
            tasks: &["code", "delete"],
            empty: "Add the key that a service shows when you set up its second factor.",
            ..List::new("Key", "keys", "keys/{name}")
        })],
    }],
    tasks: &[
        Task {
            about: "For an account at another service.",
            inputs: &[
                TaskInput::NAME,
                TaskInput::new("key", "Key", Secret).required().help("The service shows it beside its QR code."),
                TaskInput::new("issuer", "Service", Line),
                TaskInput::new("account_name", "Account", Line),
            ],
            ..Task::new("import", "Add a key", "Add", &[TaskCall::new(Update, "keys/{name}")])
        },
        Task {
            about: "For an account of your own service. Coffer then verifies the codes of the user's app.",
            inputs: &[
                TaskInput::NAME,
                TaskInput::new("issuer", "Service", Line).required(),
                TaskInput::new("account_name", "Account", Line).required(),
            ],
            results: &[("url", "Key for the app")],
            ..Task::new(
                "generate",
                "Generate a key",
                "Generate",
                &[TaskCall { extra: &[("generate", "true")], ..TaskCall::new(Update, "keys/{name}") }],
            )
        },
        Task { results: &[("code", "Code")], ..Task::new("code", "Show code", "Show code", &[TaskCall::new(Read, "code/{name}")]) },
        Task { is_danger: true, ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "keys/{name}")]) },
    ],
};
