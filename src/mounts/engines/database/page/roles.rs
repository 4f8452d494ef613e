//! Tasks for roles: one form for each product, with statements that work unchanged.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Duration, Line, NameIn, Statements};
use coffer_sdk::task_page::{Task, TaskCall, TaskInput};

pub(super) const CONNECTION: TaskInput = TaskInput::new("db_name", "Connection", NameIn("config")).required();
const TTL: TaskInput = TaskInput::new("default_ttl", "Lifetime", Duration)
    .value("1h")
    .help("The user is removed after this time, unless its lease is renewed.");
const MAX_TTL: TaskInput = TaskInput::new("max_ttl", "Longest lifetime", Duration).value("24h").rare();
const REMOVAL: TaskInput = TaskInput::new("revocation_statements", "SQL that removes the user", Statements)
    .rare()
    .help("Default: revokes all rights and drops the user.");
const SQL_HELP: &str = "Runs for each new user. {{name}}, {{password}} and {{expiration}} are filled in.";
const CREATE_ROLE: &[TaskCall] = &[TaskCall::new(Update, "roles/{name}")];

pub(super) const CREATE: Task = Task {
    about: "For which database is the role?",
    choices: &["postgresql-role", "mysql-role", "mssql-role", "redis-role", "mongodb-role", "cassandra-role", "elasticsearch-role"],
    ..Task::new("role", "Create a role", "", &[])
};

pub(super) const POSTGRESQL: Task = Task {
    about: "Users who may read all tables, unless you change the SQL.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "SQL that creates the user", Statements)
            .required()
            .help(SQL_HELP)
            .value("CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';\nGRANT SELECT ON ALL TABLES IN SCHEMA public TO \"{{name}}\";"),
        TTL,
        MAX_TTL,
        REMOVAL,
    ],
    ..Task::new("postgresql-role", "PostgreSQL role", "Create", CREATE_ROLE)
};

pub(super) const MYSQL: Task = Task {
    about: "Users who may read all databases, unless you change the SQL.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "SQL that creates the user", Statements)
            .required()
            .help(SQL_HELP)
            .value("CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}';\nGRANT SELECT ON *.* TO '{{name}}'@'%';"),
        TTL,
        MAX_TTL,
        REMOVAL,
    ],
    ..Task::new("mysql-role", "MySQL role", "Create", CREATE_ROLE)
};

pub(super) const REDIS: Task = Task {
    about: "Users who may read all keys, unless you change the rules.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "ACL rules", Line)
            .required()
            .help("JSON list of rules, as in ACL SETUSER.")
            .value("[\"~*\", \"+@read\"]"),
        TTL,
        MAX_TTL,
    ],
    ..Task::new("redis-role", "Redis role", "Create", CREATE_ROLE)
};

pub(super) const MONGODB: Task = Task {
    about: "Users who may read all databases, unless you change the roles.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "Roles", Statements)
            .required()
            .help("JSON with the roles of new users.")
            .value("{\"db\": \"admin\", \"roles\": [{\"role\": \"readAnyDatabase\"}]}"),
        TTL,
        MAX_TTL,
    ],
    ..Task::new("mongodb-role", "MongoDB role", "Create", CREATE_ROLE)
};

pub(super) const MSSQL: Task = Task {
    about: "Users who may read the default database, unless you change the SQL.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "SQL that creates the user", Statements)
            .required()
            .help(SQL_HELP)
            .value("CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}';\nCREATE USER [{{name}}] FOR LOGIN [{{name}}];\nGRANT SELECT ON SCHEMA::dbo TO [{{name}}];"),
        TTL,
        MAX_TTL,
    ],
    ..Task::new("mssql-role", "SQL Server role", "Create", CREATE_ROLE)
};

pub(super) const CASSANDRA: Task = Task {
    about: "Users who may read all keyspaces, unless you change the CQL.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "CQL that creates the user", Statements)
            .required()
            .help("Runs for each new user. {{username}} and {{password}} are filled in.")
            .value(
                "CREATE USER '{{username}}' WITH PASSWORD '{{password}}' NOSUPERUSER;\nGRANT SELECT ON ALL KEYSPACES TO '{{username}}';",
            ),
        TTL,
        MAX_TTL,
    ],
    ..Task::new("cassandra-role", "Cassandra role", "Create", CREATE_ROLE)
};

pub(super) const ELASTICSEARCH: Task = Task {
    about: "Users who may read all indices, unless you change the roles.",
    inputs: &[
        TaskInput::NAME,
        CONNECTION,
        TaskInput::new("creation_statements", "Roles", Statements)
            .required()
            .help("JSON with elasticsearch_roles, or with an elasticsearch_role_definition.")
            .value("{\"elasticsearch_roles\": [\"viewer\"]}"),
        TTL,
        MAX_TTL,
    ],
    ..Task::new("elasticsearch-role", "Elasticsearch role", "Create", CREATE_ROLE)
};

pub(super) const GENERATE_CREDENTIALS: Task = Task {
    results: &[("username", "Username"), ("password", "Password"), ("lease_expires", "Expires"), ("lease_id", "Lease")],
    ..Task::new("credentials", "Generate credentials", "Generate credentials", &[TaskCall::new(Read, "creds/{name}")])
};

pub(super) const CHANGE: Task = Task {
    stored: "roles/{name}",
    inputs: &[
        TaskInput::new("creation_statements", "Statements that create the user", Statements).required().help(SQL_HELP),
        TaskInput::new("default_ttl", "Lifetime", Duration),
        TaskInput::new("max_ttl", "Longest lifetime", Duration),
        TaskInput::new("revocation_statements", "Statements that remove the user", Statements).rare(),
    ],
    ..Task::new("change-role", "Edit", "Save", &[TaskCall { extra: &[("db_name", "{db_name}")], ..TaskCall::new(Update, "roles/{name}") }])
};

pub(super) const DELETE: Task = Task {
    about: "Existing users stay until their leases expire.",
    is_danger: true,
    ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")])
};
