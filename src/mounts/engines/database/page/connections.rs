//! Tasks for connections: one form for each product, with only its fields.

use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Choice, Duration, Flag, Line, Number, Secret};
use coffer_sdk::task_page::{Task, TaskCall, TaskInput};

const HOST: TaskInput = TaskInput::new("host", "Host", Line).required();
const USERNAME: TaskInput = TaskInput::new("username", "Username", Line).required().help("User that may create other users.");
const PASSWORD: TaskInput = TaskInput::new("password", "Password", Secret).required();

pub(super) const CONNECT: Task = Task {
    about: "Which database do you want to connect?",
    choices: &["postgresql", "mysql", "mssql", "redis", "mongodb", "cassandra", "elasticsearch"],
    ..Task::new("connect", "Connect a database", "", &[])
};

pub(super) const POSTGRESQL: Task = Task {
    about: "Also for compatible databases.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example orders."),
        HOST,
        TaskInput::new("port", "Port", Number).value("5432").required(),
        TaskInput::new("database", "Database", Line).value("postgres").required(),
        USERNAME,
        PASSWORD,
        TaskInput::new(
            "sslmode",
            "TLS",
            Choice(&[("verify-full", "verify the certificate"), ("prefer", "if the server supports it"), ("disable", "off")]),
        ),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "postgresql",
        "PostgreSQL",
        "Connect",
        &[TaskCall {
            extra: &[
                ("plugin_name", "postgresql-database-plugin"),
                ("connection_url", "postgresql://{{username}}:{{password}}@{host}:{port}/{database}?sslmode={sslmode}"),
                ("allowed_roles", "*"),
            ],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const MYSQL: Task = Task {
    about: "Also for MariaDB.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example shop."),
        HOST,
        TaskInput::new("port", "Port", Number).value("3306").required(),
        USERNAME,
        PASSWORD,
        TaskInput::new(
            "tls",
            "TLS",
            Choice(&[("true", "verify the certificate"), ("preferred", "if the server supports it"), ("false", "off")]),
        ),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "mysql",
        "MySQL",
        "Connect",
        &[TaskCall {
            extra: &[
                ("plugin_name", "mysql-database-plugin"),
                ("connection_url", "{{username}}:{{password}}@tcp({host}:{port})/?tls={tls}"),
                ("allowed_roles", "*"),
            ],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const REDIS: Task = Task {
    about: "Also for Valkey.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example cache."),
        HOST,
        TaskInput::new("port", "Port", Number).value("6379").required(),
        USERNAME,
        PASSWORD,
        TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "redis",
        "Redis",
        "Connect",
        &[TaskCall {
            extra: &[("plugin_name", "redis-database-plugin"), ("allowed_roles", "*"), ("tls", "{tls}")],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const MONGODB: Task = Task {
    about: "Also for replica sets.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example catalog."),
        HOST.help("The servers of a replica set, separated by commas."),
        USERNAME,
        PASSWORD,
        TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "mongodb",
        "MongoDB",
        "Connect",
        &[TaskCall {
            extra: &[
                ("plugin_name", "mongodb-database-plugin"),
                ("connection_url", "mongodb://{{username}}:{{password}}@{host}/?tls={tls}"),
                ("allowed_roles", "*"),
            ],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const MSSQL: Task = Task {
    about: "For logins of the server.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example billing."),
        HOST,
        TaskInput::new("port", "Port", Number).value("1433").required(),
        USERNAME,
        PASSWORD,
        TaskInput::new("encrypt", "TLS", Choice(&[("true", "verify the certificate"), ("disable", "off")])),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "mssql",
        "SQL Server",
        "Connect",
        &[TaskCall {
            extra: &[
                ("plugin_name", "mssql-database-plugin"),
                ("connection_url", "sqlserver://{{username}}:{{password}}@{host}:{port}?encrypt={encrypt}"),
                ("allowed_roles", "*"),
            ],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const CASSANDRA: Task = Task {
    about: "Coffer connects to the first node that responds.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example events."),
        TaskInput::new("hosts", "Nodes", Line).required().help("HOST or HOST:PORT, separated by commas."),
        USERNAME,
        PASSWORD,
        TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "cassandra",
        "Cassandra",
        "Connect",
        &[TaskCall {
            extra: &[("plugin_name", "cassandra-database-plugin"), ("allowed_roles", "*")],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const ELASTICSEARCH: Task = Task {
    about: "For users of the native realm.",
    inputs: &[
        TaskInput::NAME.help("Name of this connection, for example search."),
        TaskInput::new("url", "URL", Line).required().help("For example https://search.example.com:9200."),
        USERNAME,
        PASSWORD,
        TaskInput::ROTATION_PERIOD,
    ],
    ..Task::new(
        "elasticsearch",
        "Elasticsearch",
        "Connect",
        &[TaskCall {
            extra: &[("plugin_name", "elasticsearch-database-plugin"), ("allowed_roles", "*")],
            ..TaskCall::new(Update, "config/{name}")
        }],
    )
};

pub(super) const SCHEDULE_ROTATION: Task = Task {
    about: "Changes the password that Coffer logs in with, at an interval or on a schedule. Afterwards only Coffer has it.",
    stored: "config/{name}",
    inputs: &[
        TaskInput::new("rotation_period", "Every", Duration).help("0 for no interval."),
        TaskInput::new("rotation_schedule", "Schedule", Line).help("Cron expression in UTC, instead of an interval: 0 3 * * SAT."),
        TaskInput::new("rotation_window", "Window", Duration).help("How long after its scheduled time a rotation may be tried."),
        TaskInput::new("disable_automated_rotation", "Suspended", Flag),
    ],
    ..Task::new("rotation", "Edit rotation", "Save", &[TaskCall::new(Update, "config/{name}")])
};

pub(super) const ROTATE_PASSWORD: Task = Task {
    about: "Changes the password that Coffer logs in with. Afterwards only Coffer has it.",
    is_danger: true,
    ..Task::new("rotate", "Rotate password", "Rotate", &[TaskCall::new(Update, "rotate-root/{name}")])
        .outcome("The password of the {object} is rotated.")
};

pub(super) const DELETE: Task = Task {
    about: "Roles of this connection stop working. Coffer can no longer remove their users.",
    is_danger: true,
    ..Task::new("delete-connection", "Delete", "Delete", &[TaskCall::new(Delete, "config/{name}")])
};
