//! Task page: AWS credentials on demand.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, List as Lines, Secret, Text};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const CREATE: TaskCall = TaskCall::new(Update, "roles/{name}");
const ACCOUNT: &[TaskInput] = &[
    TaskInput::new("access_key", "Access key", Line).help("Not needed with federation or the server's identity."),
    TaskInput::new("secret_key", "Secret key", Secret),
    TaskInput::new("region", "Region", Line).help("For example eu-west-1."),
    TaskInput::ROTATION_PERIOD,
    TaskInput::AUDIENCE,
    TaskInput::new("role_arn", "IAM role for federation", Line).rare(),
];

pub(super) static PAGE: TaskPage = TaskPage {
    title: "AWS",
    about: "AWS credentials on demand, for IAM users and assumed roles.",
    start: Some(Start { path: "config/root", field: "", task: "connect", others: &[], blocks: &[] }),
    tabs: &[Tab {
        title: "Roles",
        about: "",
        tasks: &["role", "connect"],
        blocks: &[Block::List(List {
            columns: &[("credential_type", "Credentials")],
            tasks: &["credentials", "delete-role"],
            ..List::new("Role", "roles", "roles/{name}")
        })],
    }],
    tasks: &[
        Task {
            about: "Coffer creates users and sessions with the rights of this IAM user.",
            inputs: ACCOUNT,
            ..Task::new("connect", "Connect an AWS account", "Connect", &[TaskCall::new(Update, "config/root")])
        },
        Task {
            about: "What does the role generate?",
            choices: &["assumed-role", "iam-user"],
            ..Task::new("role", "Create a role", "", &[])
        },
        Task {
            about: "Temporary credentials of an existing AWS role.",
            inputs: &[TaskInput::NAME, TaskInput::new("role_arns", "ARN of the AWS role", Lines).required()],
            ..Task::new("assumed-role", "Assumed role", "Create", &[TaskCall { extra: &[("credential_type", "assumed_role")], ..CREATE }])
        },
        Task {
            about: "A new IAM user for each request.",
            inputs: &[
                TaskInput::NAME,
                TaskInput::new("policy_arns", "Managed policies", Lines).help("ARNs, one per line."),
                TaskInput::new("policy_document", "Own policy", Text).help("IAM policy as JSON."),
            ],
            ..Task::new("iam-user", "IAM user", "Create", &[TaskCall { extra: &[("credential_type", "iam_user")], ..CREATE }])
        },
        Task {
            results: &[
                ("access_key", "Access key"),
                ("secret_key", "Secret key"),
                ("security_token", "Session token"),
                ("lease_expires", "Expires"),
                ("lease_id", "Lease"),
            ],
            ..Task::new("credentials", "Generate credentials", "Generate credentials", &[TaskCall::new(Read, "creds/{name}")])
        },
        Task { is_danger: true, ..Task::new("delete-role", "Delete", "Delete", &[TaskCall::new(Delete, "roles/{name}")]) },
    ],
};
