//! Task page of `identity/`: Coffer as an OpenID Connect provider.

use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::task_page::TaskInputKind::{Choice, Duration, Line, List as Lines, NameIn, Text};
use coffer_sdk::task_page::{Block, List, Tab, Task, TaskCall, TaskInput, TaskPage, is_not};

const REDIRECT_URIS: TaskInput =
    TaskInput::new("redirect_uris", "Redirect URIs", Lines).required().help("Addresses at which the application receives its users.");
const ASSIGNMENTS: TaskInput =
    TaskInput::new("assignments", "Assignments", Lines).help("They decide who may sign in: allow_all for all entities. Default: no one.");
const ID_TOKEN_TTL: TaskInput = TaskInput::new("id_token_ttl", "Lifetime of ID tokens", Duration).rare();
const ACCESS_TOKEN_TTL: TaskInput = TaskInput::new("access_token_ttl", "Lifetime of access tokens", Duration).rare();
const CLIENT_IDS: TaskInput = TaskInput::new("allowed_client_ids", "Allowed client IDs", Lines).help("* allows all clients.");
const SCOPES: TaskInput = TaskInput::new("scopes_supported", "Scopes", Lines).help("Scopes that clients may request besides openid.");
const ROTATION: TaskInput = TaskInput::new("rotation_period", "Rotate every", Duration);
const VERIFICATION: TaskInput =
    TaskInput::new("verification_ttl", "Verification TTL", Duration).help("Time for which a public key stays published after a rotation.");
const ENTITY_IDS: TaskInput = TaskInput::new("entity_ids", "Entity IDs", Lines);
const GROUP_IDS: TaskInput = TaskInput::new("group_ids", "Group IDs", Lines);
const DESCRIPTION: TaskInput = TaskInput::new("description", "Description", Line);
const TEMPLATE: TaskInput =
    TaskInput::new("template", "Claims", Text).help(r#"JSON object with placeholders, for example {"name": {{identity.entity.name}}}."#);

const CLIENT: &str = "oidc/client/{name}";
const PROVIDER: &str = "oidc/provider/{name}";
const KEY: &str = "oidc/key/{name}";
const ASSIGNMENT: &str = "oidc/assignment/{name}";
const SCOPE: &str = "oidc/scope/{name}";

const fn create(id: &'static str, title: &'static str, inputs: &'static [TaskInput], calls: &'static [TaskCall]) -> Task {
    Task { inputs, ..Task::new(id, title, "Create", calls) }
}

const fn edit(id: &'static str, inputs: &'static [TaskInput], calls: &'static [TaskCall]) -> Task {
    Task { inputs, stored: calls[0].path, ..Task::new(id, "Edit", "Save", calls) }
}

const fn delete(id: &'static str, about: &'static str, calls: &'static [TaskCall]) -> Task {
    Task { about, is_danger: true, ..Task::new(id, "Delete", "Delete", calls) }
}

pub static PAGE: TaskPage = TaskPage {
    title: "OIDC provider",
    about: "Applications sign their users in with Coffer.",
    start: None,
    tabs: &[
        Tab {
            title: "Clients",
            about: "A client is an application whose users sign in with Coffer.",
            tasks: &["client"],
            blocks: &[Block::List(List {
                columns: &[("client_id", "Client ID"), ("redirect_uris", "Redirect URIs"), ("assignments", "Assignments")],
                tasks: &["credentials", "edit-client", "delete-client"],
                ..List::new("Client", "oidc/client", CLIENT)
            })],
        },
        Tab {
            title: "Providers",
            about: "Applications need the issuer URL of a provider. They discover its endpoints and keys from there.",
            tasks: &["provider"],
            blocks: &[Block::List(List {
                columns: &[("issuer", "Issuer URL"), ("allowed_client_ids", "Allowed client IDs"), ("scopes_supported", "Scopes")],
                tasks: &["edit-provider", "delete-provider"],
                ..List::new("Provider", "oidc/provider", PROVIDER)
            })],
        },
        Tab {
            title: "Keys",
            about: "A key signs ID tokens.",
            tasks: &["key"],
            blocks: &[Block::List(List {
                columns: &[("algorithm", "Algorithm"), ("rotation_period", "Rotated every"), ("allowed_client_ids", "Allowed client IDs")],
                tasks: &["edit-key", "rotate", "delete-key"],
                ..List::new("Key", "oidc/key", KEY)
            })],
        },
        Tab {
            title: "Assignments",
            about: "An assignment lists the entities and groups that may sign in to a client.",
            tasks: &["assignment"],
            blocks: &[Block::List(List {
                columns: &[("entity_ids", "Entity IDs"), ("group_ids", "Group IDs")],
                tasks: &["edit-assignment", "delete-assignment"],
                ..List::new("Assignment", "oidc/assignment", ASSIGNMENT)
            })],
        },
        Tab {
            title: "Scopes",
            about: "A scope adds claims about the user to ID tokens.",
            tasks: &["scope"],
            blocks: &[Block::List(List {
                columns: &[("description", "Description")],
                tasks: &["edit-scope", "delete-scope"],
                ..List::new("Scope", "oidc/scope", SCOPE)
            })],
        },
    ],
    tasks: &[
        create(
            "client",
            "Create a client",
            &[
                TaskInput::NAME,
                REDIRECT_URIS,
                ASSIGNMENTS,
                TaskInput::new(
                    "client_type",
                    "Type",
                    Choice(&[("confidential", "confidential: has a secret"), ("public", "public: uses PKCE")]),
                ),
                TaskInput::new("key", "Key", NameIn("oidc/key")).value("default").rare(),
                ID_TOKEN_TTL,
                ACCESS_TOKEN_TTL,
            ],
            &[TaskCall::new(Update, CLIENT)],
        ),
        Task {
            results: &[("client_id", "Client ID"), ("client_secret", "Client secret")],
            ..Task::new("credentials", "Show credentials", "Show credentials", &[TaskCall::new(Read, CLIENT)])
        },
        edit("edit-client", &[REDIRECT_URIS, ASSIGNMENTS, ID_TOKEN_TTL, ACCESS_TOKEN_TTL], &[TaskCall::new(Update, CLIENT)]),
        delete("delete-client", "Users can no longer sign in to the application.", &[TaskCall::new(Delete, CLIENT)]),
        create(
            "provider",
            "Create a provider",
            &[
                TaskInput::NAME,
                CLIENT_IDS.value("*"),
                SCOPES,
                TaskInput::new("issuer", "Address of Coffer", Line).rare().help("Start of the issuer URL. Default: the API address."),
            ],
            &[TaskCall::new(Update, PROVIDER)],
        ),
        edit("edit-provider", &[CLIENT_IDS, SCOPES], &[TaskCall::new(Update, PROVIDER)]),
        delete("delete-provider", "Users can no longer sign in with this provider.", &[TaskCall::new(Delete, PROVIDER)])
            .only_if(|provider| is_not(provider, "name", "default")),
        create(
            "key",
            "Create a key",
            &[
                TaskInput::NAME,
                TaskInput::new("algorithm", "Algorithm", Choice(&[("RS256", "RS256"), ("ES256", "ES256"), ("EdDSA", "EdDSA")])),
                CLIENT_IDS.value("*"),
                ROTATION.value("24h"),
                VERIFICATION.value("24h"),
            ],
            &[TaskCall::new(Update, KEY)],
        ),
        edit("edit-key", &[CLIENT_IDS, ROTATION, VERIFICATION], &[TaskCall::new(Update, KEY)]),
        Task::new("rotate", "Rotate", "Rotate", &[TaskCall::new(Update, "oidc/key/{name}/rotate")]).outcome("The {object} is rotated."),
        delete("delete-key", "Tokens that the key has signed can no longer be verified.", &[TaskCall::new(Delete, KEY)])
            .only_if(|key| is_not(key, "name", "default")),
        create("assignment", "Create an assignment", &[TaskInput::NAME, ENTITY_IDS, GROUP_IDS], &[TaskCall::new(Update, ASSIGNMENT)]),
        edit("edit-assignment", &[ENTITY_IDS, GROUP_IDS], &[TaskCall::new(Update, ASSIGNMENT)])
            .only_if(|assignment| is_not(assignment, "name", "allow_all")),
        delete("delete-assignment", "", &[TaskCall::new(Delete, ASSIGNMENT)]).only_if(|assignment| is_not(assignment, "name", "allow_all")),
        create("scope", "Create a scope", &[TaskInput::NAME, DESCRIPTION, TEMPLATE], &[TaskCall::new(Update, SCOPE)]),
        edit("edit-scope", &[DESCRIPTION, TEMPLATE], &[TaskCall::new(Update, SCOPE)]),
        delete("delete-scope", "", &[TaskCall::new(Delete, SCOPE)]),
    ],
};
