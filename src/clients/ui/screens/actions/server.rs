//! Forms for tools, tokens, leases, audit devices and cluster nodes.

use super::{choices, post};
use crate::action_form::{ActionForm, WRAP};
use crate::input::InputKind::{Duration, Flag, Json, Line, List, Map, Number, Secret, Text};
use crate::input::{ANY, Input};
use crate::page_context::NavSection;

/// Finds a form of the section `Tools`.
pub fn tool(id: &str) -> Option<ActionForm> {
    let form = |title, path: &str, button, inputs| post(NavSection::Tools, title, path, button, ("Tools", "/ui/tools/"), inputs);
    let token = || Input::new("token", "Wrapping token", Secret).required();
    Some(match id {
        "wrap" => form(
            "Wrap",
            "sys/wrapping/wrap",
            "Wrap",
            vec![
                Input::new(ANY, "Data", Json).required().value("{\n  \"name\": \"value\"\n}").help("A JSON object."),
                Input::new(WRAP, "Lifetime of the wrapping token", Duration).required().value("30m"),
            ],
        ),
        "unwrap" => form("Unwrap", "sys/wrapping/unwrap", "Unwrap", vec![token()])
            .about("A wrapping token can be used once. If it is invalid, someone else may have used it: ask the sender."),
        "look-up-wrapped" => form("Look up", "sys/wrapping/lookup", "Look up", vec![token()]),
        "rewrap" => form("Rewrap", "sys/wrapping/rewrap", "Rewrap", vec![token()]),
        "random" => form(
            "Random bytes",
            "sys/tools/random",
            "Generate",
            vec![
                Input::new("bytes", "Number of bytes", Number).value("32"),
                Input::new("format", "Format", choices(&[("base64", "base64"), ("hex", "hex")])).value("base64"),
            ],
        ),
        "hash" => {
            let algorithms = ["sha2-256", "sha2-224", "sha2-384", "sha2-512", "sha3-256", "sha3-224", "sha3-384", "sha3-512"];
            let mut text = Input::new("input", "Text", Text).required();
            text.is_encoded = true;
            form(
                "Hash",
                "sys/tools/hash",
                "Hash",
                vec![
                    text,
                    Input::new("algorithm", "Algorithm", choices(&algorithms.map(|name| (name, name)))).value(algorithms[0]),
                    Input::new("format", "Format", choices(&[("hex", "hex"), ("base64", "base64")])).value("hex"),
                ],
            )
        }
        "capabilities" => form(
            "Capabilities of a token",
            "sys/capabilities-self",
            "Show capabilities",
            vec![Input::new("paths", "Paths", List).required().help("API paths, such as secret/data/NAME for a secret of KV version 2.")],
        ),
        _ => return None,
    })
}

/// Finds a form of the section `Access`.
pub fn access(id: &str) -> Option<ActionForm> {
    Some(match id {
        "create-token" => post(
            NavSection::Access,
            "Create a token",
            "auth/token/create",
            "Create",
            ("Tokens", "/ui/tokens/"),
            vec![
                Input::new("policies", "Policies", List).help("Defaults to the policies of your own token."),
                Input::new("ttl", "Lifetime", Duration),
                Input::new("display_name", "Name", Line).help("Shown in the audit log."),
                Input::new("num_uses", "Uses", Number).rare().help("0: without limit."),
                Input::new("period", "Period", Duration).rare().help("The token can be renewed indefinitely, each time for this duration."),
                Input::new("explicit_max_ttl", "Maximum TTL", Duration).rare(),
                Input::new("no_parent", "Stays valid after your own token expires", Flag).rare(),
                Input::new("type", "Type", choices(&[("", "service"), ("batch", "batch")])).rare(),
            ],
        ),
        "revoke-prefix" => {
            let prefix = Input::new("prefix", "Path prefix", Line).in_path().fixed();
            post(NavSection::Access, "Revoke leases", "sys/leases/revoke-prefix/", "Revoke", ("Leases", "/ui/leases/"), vec![prefix])
                .at("*prefix")
                .about("Revokes all leases below this path immediately.")
                .done("The leases below {prefix}/ are revoked.")
                .danger()
        }
        _ => return None,
    })
}

/// Finds a form for the cluster itself.
pub fn nodes(id: &str) -> Option<ActionForm> {
    let cluster = ("Server", "/ui/cluster");
    let form = |title, path: &str, button, inputs| post(NavSection::Status, title, path, button, cluster, inputs);
    Some(match id {
        "rotate" => form("Rotate the encryption key", "sys/rotate/keyring", "Rotate", Vec::new()).about("Encrypts new data with a new key. Existing data stays readable.")
            .done("The encryption key is rotated."),
        "step-down" => form("Step down", "sys/step-down", "Step down", Vec::new()).about("The active node steps down and another node takes over. Requests are delayed briefly, and no data is lost.")
            .done("The active node is stepping down."),
        "seal" => form("Seal the active node", "sys/seal", "Seal", Vec::new())
            .about("Clears the node's keys. Another unsealed node takes over. Without one, the cluster is unavailable until it is unsealed with key shares.")
            .done("The node is sealed.")
            .danger(),
        "remove-peer" => form("Remove a node", "sys/storage/raft/remove-peer", "Remove", vec![Input::new("server_id", "Node", Line).required()])
            .about("Removes the node from the cluster. To join again, it needs an empty data folder.")
            .done("The node {server_id} is removed.")
            .danger(),
        "enable-audit" => post(NavSection::Status, "Enable an audit device", "sys/audit/", "Enable", ("Audit devices", "/ui/audit"), vec![
            Input::new("path", "Path", Line).in_path().value("file"),
            Input::new("type", "Type", choices(&[("file", "file"), ("socket", "socket"), ("syslog", "syslog")])).value("file"),
            Input::new("options", "Options", Map)
                .value("file_path=/var/log/coffer/audit.log")
                .help("One per line. file: file_path, on every node, or stdout. socket: address=10.0.0.5:9090. syslog: tag, facility."),
            Input::new("description", "Description", Line),
            Input::new("local", "Local to this site", Flag).rare().help("The audit device is not replicated to secondaries."),
        ])
        .at(":path")
        .about("Records each request and response, with secrets hashed. Requests are refused if no device accepts the record.")
            .done("The audit device {path}/ is enabled."),
        "disable-audit" => post(NavSection::Status, "Disable an audit device", "sys/audit/", "Disable", ("Audit devices", "/ui/audit"), vec![Input::new("path", "Path", Line).in_path()])
            .at(":path")
            .about("Stops writing to the device. Existing records are kept, but their hashes can no longer be compared with values.")
            .done("The audit device {path}/ is disabled.")
            .deletes("disable"),
        _ => return None,
    })
}
