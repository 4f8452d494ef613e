//! Tasks for static roles, which rotate the password of an existing user.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Duration, Line};
use coffer_sdk::task_page::{Task, TaskCall, TaskInput};

use super::roles::CONNECTION;

pub(super) const CREATE: Task = Task {
    about: "Changes the password of the user immediately.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("username", "Existing user", Line).required(),
        TaskInput::new("rotation_period", "Rotate every", Duration).value("24h").required(),
    ],
    ..Task::new("static-role", "Create a static role", "Create", &[TaskCall::new(Update, "static-roles/{name}")])
};

pub(super) const SHOW_PASSWORD: Task = Task {
    results: &[("username", "Username"), ("password", "Password"), ("last_vault_rotation", "Rotated"), ("ttl", "Next rotation in")],
    ..Task::new("password", "Show password", "Show password", &[TaskCall::new(Read, "static-creds/{name}")])
};

pub(super) const ROTATE_NOW: Task = Task::new("rotate-now", "Rotate now", "Rotate now", &[TaskCall::new(Update, "rotate-role/{name}")])
    .outcome("The password of the {object} is rotated.");

pub(super) const DELETE: Task = Task {
    about: "The user and its password stay in the database.",
    is_danger: true,
    ..Task::new("delete-static-role", "Delete", "Delete", &[TaskCall::new(Delete, "static-roles/{name}")])
};
