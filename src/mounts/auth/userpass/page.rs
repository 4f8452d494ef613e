//! Task page: users with their policies.

use crate::task_parts::{POLICIES, POLICY_COLUMNS};
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, Secret};
use coffer_sdk::task_page::{Block, List, Tab, Task, TaskCall, TaskInput, TaskPage};

const PASSWORD: TaskInput = TaskInput::new("password", "Password", Secret).required();

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Username and password",
    about: "Users who are managed here.",
    start: None,
    tabs: &[Tab {
        title: "Users",
        about: "",
        tasks: &["create"],
        blocks: &[Block::List(List {
            columns: POLICY_COLUMNS,
            tasks: &["edit", "password", "delete"],
            ..List::new("User", "users", "users/{name}")
        })],
    }],
    tasks: &[
        Task {
            inputs: &[TaskInput::new("name", "Username", Line).required(), PASSWORD, POLICIES],
            ..Task::new("create", "Create a user", "Create", &[TaskCall::new(Update, "users/{name}")])
        },
        Task { stored: "users/{name}", inputs: &[POLICIES], ..Task::new("edit", "Edit", "Save", &[TaskCall::new(Update, "users/{name}")]) },
        Task {
            inputs: &[PASSWORD],
            ..Task::new("password", "Change password", "Save", &[TaskCall::new(Update, "users/{name}/password")])
                .outcome("The password of the {object} is changed.")
        },
        Task {
            about: "The user can no longer log in. Existing tokens stay valid until they expire.",
            is_danger: true,
            ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "users/{name}")])
        },
    ],
};
