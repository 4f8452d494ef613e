//! Task page: connections with the fields of one product, and roles that generate credentials.

use coffer_engine::Operation::{Delete, Read, Update};
use coffer_engine::task_page::TaskInputKind::{Choice, Duration, Line, NameIn, Number, Secret, Statements};
use coffer_engine::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const HOST: TaskInput = TaskInput::new("host", "Host", Line).required();
const USERNAME: TaskInput = TaskInput::new("username", "Username", Line).required().help("User that may create other users.");
const PASSWORD: TaskInput = TaskInput::new("password", "Password", Secret).required();
const CONNECTION: TaskInput = TaskInput::new("db_name", "Connection", NameIn("config")).required();
const TTL: TaskInput = TaskInput::new("default_ttl", "Lifetime", Duration)
    .value("1h")
    .help("The user is removed after this time, unless its lease is renewed.");
const MAX_TTL: TaskInput = TaskInput::new("max_ttl", "Longest lifetime", Duration).value("24h").rare();
const REMOVAL: TaskInput = TaskInput::new("revocation_statements", "SQL that removes the user", Statements)
    .rare()
    .help("Default: revokes all rights and drops the user.");
const SQL_HELP: &str = "Runs for each new user. {{name}}, {{password}} and {{expiration}} are filled in.";
const CREATE_ROLE: &[TaskCall] = &[TaskCall::new(Update, "roles/{name}")];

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
                columns: &[("plugin_name", "Product")],
                tasks: &["rotate", "delete-connection"],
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
        Task {
            about: "Which database do you want to connect?",
            choices: &["postgresql", "mysql", "mssql", "redis", "mongodb", "cassandra", "elasticsearch"],
            ..Task::new("connect", "Connect a database", "", &[])
        },
        Task {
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
        },
        Task {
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
        },
        Task {
            about: "Also for Valkey.",
            inputs: &[
                TaskInput::NAME.help("Name of this connection, for example cache."),
                HOST,
                TaskInput::new("port", "Port", Number).value("6379").required(),
                USERNAME,
                PASSWORD,
                TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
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
        },
        Task {
            about: "Also for replica sets.",
            inputs: &[
                TaskInput::NAME.help("Name of this connection, for example catalog."),
                HOST.help("The servers of a replica set, separated by commas."),
                USERNAME,
                PASSWORD,
                TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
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
        },
        Task {
            about: "For logins of the server.",
            inputs: &[
                TaskInput::NAME.help("Name of this connection, for example billing."),
                HOST,
                TaskInput::new("port", "Port", Number).value("1433").required(),
                USERNAME,
                PASSWORD,
                TaskInput::new("encrypt", "TLS", Choice(&[("true", "verify the certificate"), ("disable", "off")])),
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
        },
        Task {
            about: "Coffer connects to the first node that responds.",
            inputs: &[
                TaskInput::NAME.help("Name of this connection, for example events."),
                TaskInput::new("hosts", "Nodes", Line).required().help("HOST or HOST:PORT, separated by commas."),
                USERNAME,
                PASSWORD,
                TaskInput::new("tls", "TLS", Choice(&[("true", "verify the certificate"), ("false", "off")])),
            ],
            ..Task::new(
                "cassandra",
                "Cassandra",
                "Connect",
                &[TaskCall {
                    extra: &[
                        ("plugin_name", "cassandra-database-plugin"),
                        ("allowed_roles", "*"),
                    ],
                    ..TaskCall::new(Update, "config/{name}")
                }],
            )
        },
        Task {
            about: "For users of the native realm.",
            inputs: &[
                TaskInput::NAME.help("Name of this connection, for example search."),
                TaskInput::new("url", "URL", Line).required().help("For example https://search.example.com:9200."),
                USERNAME,
                PASSWORD,
            ],
            ..Task::new(
                "elasticsearch",
                "Elasticsearch",
                "Connect",
                &[TaskCall {
                    extra: &[
                        ("plugin_name", "elasticsearch-database-plugin"),
                        ("allowed_roles", "*"),
                    ],
                    ..TaskCall::new(Update, "config/{name}")
                }],
            )
        },
        Task {
            about: "For which database is the role?",
            choices: &["postgresql-role", "mysql-role", "mssql-role", "redis-role", "mongodb-role", "cassandra-role", "elasticsearch-role"],
            ..Task::new("role", "Create a role", "", &[])
        },
        Task {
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
        },
        Task {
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
        },
        Task {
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
        },
        Task {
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
        },
        Task {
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
        },
        Task {
            about: "Users who may read all keyspaces, unless you change the CQL.",
            inputs: &[
                TaskInput::NAME,
                CONNECTION,
                TaskInput::new("creation_statements", "CQL that creates the user", Statements)
                    .required()
                    .help("Runs for each new user. {{username}} and {{password}} are filled in.")
                    .value("CREATE USER '{{username}}' WITH PASSWORD '{{password}}' NOSUPERUSER;\nGRANT SELECT ON ALL KEYSPACES TO '{{username}}';"),
                TTL,
                MAX_TTL,
            ],
            ..Task::new("cassandra-role", "Cassandra role", "Create", CREATE_ROLE)
        },
        Task {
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
        },
        Task {
            results: &[("username", "Username"), ("password", "Password"), ("lease_expires", "Expires"), ("lease_id", "Lease")],
            ..Task::new("credentials", "Generate credentials", "Generate credentials", &[TaskCall::new(Read, "creds/{name}")])
        },
        Task {
            stored: "roles/{name}",
            inputs: &[
                TaskInput::new("creation_statements", "Statements that create the user", Statements).required().help(SQL_HELP),
                TaskInput::new("default_ttl", "Lifetime", Duration),
                TaskInput::new("max_ttl", "Longest lifetime", Duration),
                TaskInput::new("revocation_statements", "Statements that remove the user", Statements).rare(),
            ],
            ..Task::new("change-role", "Edit", "Save", &[TaskCall { extra: &[("db_name", "{db_name}")], ..TaskCall::new(Update, "roles/{name}") }])
        },
        Task {
            about: "Existing users stay until their leases expire.",
            is_danger: true,
            ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")])
        },
        Task {
            about: "Changes the password that Coffer logs in with. Afterwards only Coffer has it.",
            is_danger: true,
            ..Task::new("rotate", "Rotate password", "Rotate", &[TaskCall::new(Update, "rotate-root/{name}")])
        },
        Task {
            about: "Roles of this connection stop working. Coffer can no longer remove their users.",
            is_danger: true,
            ..Task::new("delete-connection", "Delete", "Delete", &[TaskCall::new(Delete, "config/{name}")])
        },
        Task {
            about: "Changes the password of the user immediately.",
            inputs: &[
                TaskInput::NAME,
                CONNECTION,
                TaskInput::new("username", "Existing user", Line).required(),
                TaskInput::new("rotation_period", "Rotate every", Duration).value("24h").required(),
            ],
            ..Task::new("static-role", "Create a static role", "Create", &[TaskCall::new(Update, "static-roles/{name}")])
        },
        Task {
            results: &[("username", "Username"), ("password", "Password"), ("last_vault_rotation", "Rotated"), ("ttl", "Next rotation in")],
            ..Task::new("password", "Show password", "Show password", &[TaskCall::new(Read, "static-creds/{name}")])
        },
        Task::new("rotate-now", "Rotate now", "Rotate now", &[TaskCall::new(Update, "rotate-role/{name}")]),
        Task {
            about: "The user and its password stay in the database.",
            is_danger: true,
            ..Task::new("delete-static-role", "Delete", "Delete", &[TaskCall::new(Delete, "static-roles/{name}")])
        },
    ],
};
