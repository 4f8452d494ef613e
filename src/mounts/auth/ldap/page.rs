//! Task page: login with a directory.

use crate::task_parts::{END_TEST, LOGIN_RESULTS};
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, List as Lines, Secret};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const POLICIES: TaskInput = TaskInput::new("policies", "Policies", Lines).help("Names of policies, one per line.");
const DIRECTORY: &[TaskInput] = &[
    TaskInput::new("url", "Address", Line).required().help("For example ldaps://ldap.example.com."),
    TaskInput::new("userdn", "Where the users are", Line).required().help("Base DN, for example ou=people,dc=example,dc=com."),
    TaskInput::new("userattr", "Attribute with the username", Line)
        .value("uid")
        .required()
        .help("uid, or sAMAccountName for Active Directory."),
    TaskInput::new("groupdn", "Where the groups are", Line).help("Base DN, for example ou=groups,dc=example,dc=com."),
    TaskInput::new("binddn", "Account for searches", Line).help("DN of an account that may search. Empty: anonymous."),
    TaskInput::new("bindpass", "Password of that account", Secret),
];

pub(super) static PAGE: TaskPage = TaskPage {
    title: "LDAP",
    about: "Users of Active Directory and other directories.",
    start: Some(Start { path: "config", field: "userdn", task: "connect", others: &[], blocks: &[] }),
    tabs: &[Tab {
        title: "Groups",
        about: "A group of the directory gives its members policies.",
        tasks: &["group", "test", "connect"],
        blocks: &[Block::List(List {
            columns: &[("policies", "Policies")],
            tasks: &["edit", "delete"],
            ..List::new("Group", "groups", "groups/{name}")
        })],
    }],
    tasks: &[
        Task {
            stored: "config",
            inputs: DIRECTORY,
            ..Task::new("connect", "Connect a directory", "Save", &[TaskCall::new(Update, "config")])
        },
        Task {
            about: "Looks up the user in the directory. The token is revoked immediately.",
            inputs: &[TaskInput::new("name", "Username", Line).required(), TaskInput::new("password", "Password", Secret).required()],
            results: LOGIN_RESULTS,
            ..Task::new("test", "Test a login", "Log in", &[TaskCall::new(Update, "login/{name}"), END_TEST])
        },
        Task {
            inputs: &[TaskInput::NAME.help("Name of the group in the directory."), POLICIES],
            ..Task::new("group", "Add a group", "Add", &[TaskCall::new(Update, "groups/{name}")])
        },
        Task {
            stored: "groups/{name}",
            inputs: &[POLICIES],
            ..Task::new("edit", "Edit", "Save", &[TaskCall::new(Update, "groups/{name}")])
        },
        Task { is_danger: true, ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "groups/{name}")]) },
    ],
};
