//! Task page: login with an OpenID Connect provider.

use crate::task_parts::{POLICIES, POLICY_COLUMNS};
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::task_page::TaskInputKind::{Line, List as Lines, NameIn, Secret};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskPage};

const REDIRECT: Block = Block::Address {
    title: "Redirect URL",
    about: "Register this URL for Coffer at the provider.",
    url: "{address}/ui/vault/auth/{mount_name}/oidc/callback",
};
/// The page in the browser, and the command line client.
const ALLOWED: (&str, &str) =
    ("allowed_redirect_uris", "{origin}/ui/vault/auth/{mount_name}/oidc/callback,http://localhost:8250/oidc/callback");
const USER_CLAIM: TaskInput = TaskInput::new("user_claim", "Claim with the username", Line).value("sub").required().rare();
const SCOPES: TaskInput = TaskInput::new("oidc_scopes", "Scopes", Lines)
    .help("One per line, for example email. They decide which claims the provider sends.")
    .rare();
const GROUPS_CLAIM: TaskInput = TaskInput::new("groups_claim", "Claim with the groups", Line).rare();

pub(super) static PAGE: TaskPage = TaskPage {
    title: "OpenID Connect",
    about: "Users of Okta, Entra ID, Google, Keycloak and other providers.",
    start: Some(Start { path: "config", field: "", task: "connect", others: &[], blocks: &[REDIRECT] }),
    tabs: &[Tab {
        title: "Roles",
        about: "",
        tasks: &["role", "test", "connect"],
        blocks: &[
            Block::List(List { columns: POLICY_COLUMNS, tasks: &["edit", "delete"], ..List::new("Role", "role", "role/{name}") }),
            REDIRECT,
            Block::Address { title: "Sign-in page", about: "Share this link with the users.", url: "{address}{sign_in}" },
        ],
    }],
    tasks: &[
        Task {
            about: "Connects the provider and creates the role “default”. The provider shows the client ID and the secret when you register Coffer there.",
            inputs: &[
                TaskInput::new("oidc_discovery_url", "Address of the provider", Line)
                    .required()
                    .help("Issuer URL, for example https://login.example.com."),
                TaskInput::new("oidc_client_id", "Client ID", Line).required(),
                TaskInput::new("oidc_client_secret", "Client secret", Secret).required(),
                POLICIES,
                USER_CLAIM,
                GROUPS_CLAIM,
                SCOPES,
            ],
            ..Task::new(
                "connect",
                "Connect a provider",
                "Connect",
                &[
                    TaskCall {
                        body: &[
                            ("oidc_discovery_url", "{oidc_discovery_url}"),
                            ("oidc_client_id", "{oidc_client_id}"),
                            ("oidc_client_secret", "{oidc_client_secret}"),
                            ("default_role", "default"),
                        ],
                        ..TaskCall::new(Update, "config")
                    },
                    TaskCall {
                        body: &[
                            ("user_claim", "{user_claim}"),
                            ("groups_claim", "{groups_claim}"),
                            ("oidc_scopes", "{oidc_scopes}"),
                            ("token_policies", "{token_policies}"),
                            ALLOWED,
                        ],
                        ..TaskCall::new(Update, "role/default")
                    },
                ],
            )
        },
        Task {
            inputs: &[TaskInput::NAME, POLICIES, USER_CLAIM, GROUPS_CLAIM, SCOPES],
            ..Task::new("role", "Create a role", "Create", &[TaskCall { extra: &[ALLOWED], ..TaskCall::new(Update, "role/{name}") }])
        },
        Task {
            stored: "role/{name}",
            inputs: &[POLICIES, GROUPS_CLAIM, SCOPES],
            ..Task::new(
                "edit",
                "Edit",
                "Save",
                &[TaskCall { extra: &[("user_claim", "{user_claim}")], ..TaskCall::new(Update, "role/{name}") }],
            )
        },
        Task {
            about: "Signs you in at the provider, and returns here. You stay signed in to Coffer, and the token of the test is revoked.",
            inputs: &[TaskInput::new("role", "Role", NameIn("role")).required()],
            tests_provider: true,
            ..Task::new("test", "Test a login", "Log in with the provider", &[])
        },
        Task { is_danger: true, ..Task::new("delete", "Delete", "Delete", &[TaskCall::new(Delete, "role/{name}")]) },
    ],
};
