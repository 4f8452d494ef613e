//! Task page: logins for programs.

use crate::task_parts::{END_TEST, LOGIN_RESULTS, POLICIES, POLICY_COLUMNS};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Duration, Line, Number, Secret};
use coffer_sdk::task_page::{Block, List, Tab, Task, TaskCall, TaskInput, TaskPage};

const TTL: TaskInput = TaskInput::new("token_ttl", "Lifetime of tokens", Duration);
const SECRET_ID_TTL: TaskInput = TaskInput::new("secret_id_ttl", "Lifetime of secret IDs", Duration).help("Default: unlimited.").rare();
const USES: TaskInput = TaskInput::new("secret_id_num_uses", "Logins for each secret ID", Number).help("0: unlimited.").rare();

pub(super) static PAGE: TaskPage = TaskPage {
    title: "AppRole",
    about: "Programs that log in with a role ID and a secret ID.",
    start: None,
    tabs: &[Tab {
        title: "Roles",
        about: "",
        tasks: &["role", "test"],
        blocks: &[Block::List(List {
            columns: POLICY_COLUMNS,
            tasks: &["credentials", "edit", "delete"],
            empty: "Create a role for each program.",
            ..List::new("Role", "role", "role/{name}")
        })],
    }],
    tasks: &[
        Task {
            inputs: &[TaskInput::NAME.help("For example the name of the program."), POLICIES, TTL.value("1h"), SECRET_ID_TTL, USES],
            ..Task::new("role", "Create a role", "Create", &[TaskCall::new(Update, "role/{name}")])
        },
        Task {
            stored: "role/{name}",
            inputs: &[POLICIES, TTL, SECRET_ID_TTL, USES],
            ..Task::new("edit", "Edit", "Save", &[TaskCall::new(Update, "role/{name}")])
        },
        Task {
            results: &[("role_id", "Role ID"), ("secret_id", "Secret ID"), ("secret_id_accessor", "Accessor of the secret ID")],
            ..Task::new(
                "credentials",
                "Generate credentials",
                "Generate credentials",
                &[TaskCall::new(Read, "role/{name}/role-id"), TaskCall::new(Update, "role/{name}/secret-id")],
            )
        },
        Task {
            about: "Logs in like a program. The token is revoked immediately.",
            inputs: &[TaskInput::new("role_id", "Role ID", Line).required(), TaskInput::new("secret_id", "Secret ID", Secret).required()],
            results: LOGIN_RESULTS,
            ..Task::new("test", "Test a login", "Log in", &[TaskCall::new(Update, "login"), END_TEST])
        },
        Task {
            about: "Programs with this role can no longer log in.",
            is_danger: true,
            ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "role/{name}")])
        },
    ],
};
