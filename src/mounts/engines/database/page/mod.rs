//! Task page: connections with the fields of one product, and roles that generate credentials.

mod connections;
mod roles;
mod static_roles;

use serde_json::{Map, Value, json};

use coffer_sdk::task_page::{Block, Column, List, Start, Tab, TaskPage};

const ROTATION: &[Column] = &[
    ("rotation_period", "Every"),
    ("rotation_schedule", "Schedule"),
    ("rotation_window", "Window in seconds"),
    ("disable_automated_rotation", "Suspended"),
    ("next_vault_rotation", "Next rotation"),
    ("last_scheduled_rotation", "Last scheduled rotation"),
    ("last_rotation_error", "Error"),
    ("root_credentials_rotate_statements", "Statements"),
];

fn remove_unset_rotation(connection: &mut Map<String, Value>) {
    let unset = [json!(0), json!(""), json!(false), json!([])];
    let is_rotation = |field: &str| ROTATION.iter().any(|(name, _)| *name == field);
    connection.retain(|field, value| !is_rotation(field) || !unset.contains(value));
}

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Databases",
    about: "Database users on demand, and password rotation, for PostgreSQL, MySQL, SQL Server, Redis, MongoDB, Cassandra and Elasticsearch.",
    start: Some(Start { path: "config", field: "", task: "connect", others: &[], blocks: &[] }),
    tabs: &[
        Tab {
            title: "Roles",
            about: "A role creates a database user for each application that requests one.",
            tasks: &["role"],
            blocks: &[Block::List(List {
                columns: &[("db_name", "Connection"), ("default_ttl", "Lifetime")],
                tasks: &["credentials", "change-role", "delete-role"],
                ..List::new("Role", "roles", "roles/{name}")
            })],
        },
        Tab {
            title: "Connections",
            about: "",
            tasks: &["connect"],
            blocks: &[Block::List(List {
                columns: &[("plugin_name", "Product"), ("next_vault_rotation", "Next rotation"), ("last_rotation_error", "Rotation error")],
                sections: &[("Rotation", ROTATION)],
                derive: remove_unset_rotation,
                tasks: &["rotation", "rotate", "delete-connection"],
                ..List::new("Connection", "config", "config/{name}")
            })],
        },
        Tab {
            title: "Static roles",
            about: "A static role rotates the password of an existing user.",
            tasks: &["static-role"],
            blocks: &[Block::List(List {
                columns: &[("db_name", "Connection"), ("username", "User"), ("last_vault_rotation", "Rotated")],
                tasks: &["password", "rotate-now", "delete-static-role"],
                ..List::new("Static role", "static-roles", "static-roles/{name}")
            })],
        },
    ],
    tasks: &[
        connections::CONNECT,
        connections::POSTGRESQL,
        connections::MYSQL,
        connections::REDIS,
        connections::MONGODB,
        connections::MSSQL,
        connections::CASSANDRA,
        connections::ELASTICSEARCH,
        roles::CREATE,
        roles::POSTGRESQL,
        roles::MYSQL,
        roles::REDIS,
        roles::MONGODB,
        roles::MSSQL,
        roles::CASSANDRA,
        roles::ELASTICSEARCH,
        roles::GENERATE_CREDENTIALS,
        roles::CHANGE,
        roles::DELETE,
        connections::SCHEDULE_ROTATION,
        connections::ROTATE_PASSWORD,
        connections::DELETE,
        static_roles::CREATE,
        static_roles::SHOW_PASSWORD,
        static_roles::ROTATE_NOW,
        static_roles::DELETE,
    ],
};
