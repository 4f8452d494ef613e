//! Task page: login for pods.

use crate::task_parts::{END_TEST, LOGIN_RESULTS, POLICIES};
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, List as Lines, NameIn, Secret, Text};
use coffer_sdk::task_page::{Block, Column, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const SETTINGS: &[(&str, &str)] = &[
    ("kubernetes_host", "{kubernetes_host}"),
    ("kubernetes_ca_cert", "{kubernetes_ca_cert}"),
    ("token_reviewer_jwt", "{token_reviewer_jwt}"),
    ("pem_keys", "{pem_keys}"),
    ("issuer", "{issuer}"),
    ("disable_iss_validation", "{disable_iss_validation}"),
    ("disable_local_ca_jwt", "{disable_local_ca_jwt}"),
];
const ROLE_COLUMNS: &[Column] = &[
    ("bound_service_account_names", "Service accounts"),
    ("bound_service_account_namespaces", "Namespaces"),
    ("token_policies", "Policies"),
];
const ACCOUNTS: TaskInput =
    TaskInput::new("bound_service_account_names", "Service accounts", Lines).required().help("One per line. A * matches any text.");
const NAMESPACES: TaskInput =
    TaskInput::new("bound_service_account_namespaces", "Namespaces", Lines).required().help("One per line. A * matches any text.");

const AUDIENCE: TaskInput = TaskInput::new("audience", "Audience", Line)
    .help("Expected aud of the tokens, so that a token for another service can't be used here.")
    .rare();
const LOGIN: Block = Block::Address {
    title: "Login URL",
    about: "Pods send the name of their role and the token of their service account here, for example with the agent.",
    url: "{address}/v1/{namespace}auth/{mount_name}/login",
};

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Kubernetes",
    about: "Pods that log in with their service account.",
    start: Some(Start { path: "config", field: "", task: "connect", others: &[], blocks: &[] }),
    tabs: &[Tab {
        title: "Roles",
        about: "A role names the service accounts that may log in.",
        tasks: &["role", "test", "connect"],
        blocks: &[
            Block::List(List { columns: ROLE_COLUMNS, tasks: &["edit", "delete"], ..List::new("Role", "role", "role/{name}") }),
            LOGIN,
        ],
    }],
    tasks: &[
        Task {
            about: "The Kubernetes API reviews the tokens of pods. Bind Coffer's service account to the ClusterRole system:auth-delegator.",
            stored: "config",
            inputs: &[
                TaskInput::new("kubernetes_host", "Address of the Kubernetes API", Line)
                    .value("https://kubernetes.default.svc")
                    .required()
                    .help("The initial value is right if Coffer runs in the same cluster."),
                TaskInput::new("kubernetes_ca_cert", "CA certificate", Text)
                    .rare()
                    .help("In PEM. Not needed if Coffer runs in the same cluster."),
                TaskInput::new("token_reviewer_jwt", "Token for reviews", Secret)
                    .rare()
                    .help("Of a service account that may review tokens. Not needed if Coffer runs in the same cluster. Enter it again with each change."),
            ],
            // A write replaces all settings.
            ..Task::new("connect", "Connect a Kubernetes cluster", "Save", &[TaskCall { body: SETTINGS, ..TaskCall::new(Update, "config") }])
        },
        Task {
            inputs: &[TaskInput::NAME, ACCOUNTS, NAMESPACES, POLICIES, AUDIENCE],
            ..Task::new("role", "Create a role", "Create", &[TaskCall::new(Update, "role/{name}")])
        },
        Task {
            stored: "role/{name}",
            inputs: &[ACCOUNTS, NAMESPACES, POLICIES, AUDIENCE],
            ..Task::new("edit", "Edit", "Save", &[TaskCall::new(Update, "role/{name}")])
        },
        Task {
            about: "Logs in like a pod. The token is revoked immediately.",
            inputs: &[
                TaskInput::new("role", "Role", NameIn("role")).required(),
                TaskInput::new("jwt", "Token of a service account", Secret).required().help("From kubectl create token NAME."),
            ],
            results: LOGIN_RESULTS,
            ..Task::new("test", "Test a login", "Log in", &[TaskCall::new(Update, "login"), END_TEST])
        },
        Task { is_danger: true, ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "role/{name}")]) },
    ],
};
