//! Sentences about the result of a task. Pure.

use coffer_sdk::Operation;
use coffer_sdk::task_page::{List, Task};

/// Describes the result of a task in a mount of `kind`. `object` is the list and the name of the object that the task has changed.
pub(super) fn sentence(kind: &str, mount: &str, task: &Task, object: Option<(&List, &str)>) -> String {
    let Some((list, name)) = object else {
        return match (kind, task.id) {
            ("pki", "root") => "The root CA is generated.".to_owned(),
            ("pki", "intermediate") => "The intermediate CA is generated and signed.".to_owned(),
            ("pki", "import") => "The CA is imported.".to_owned(),
            ("ssh", "start") => "The signing key and the role “default” are created.".to_owned(),
            ("gcp", "rotate") => "Coffer's key is rotated.".to_owned(),
            ("azure", "rotate") => "The client secret is rotated.".to_owned(),
            _ => format!("The settings of {mount}/ are saved."),
        };
    };
    let object = format!("{} “{name}”", list.title.to_lowercase());
    match (kind, task.id) {
        _ if task.calls.last().is_some_and(|call| call.operation == Operation::Delete) => format!("The {object} is deleted."),
        ("pki", "revoke") => format!("The {object} is revoked."),
        ("pki", "default-issuer") => format!("The {object} is the default now."),
        ("database", "rotate" | "rotate-now") => format!("The password of the {object} is rotated."),
        ("userpass", "password") => format!("The password of the {object} is changed."),
        (_, "rotate") => format!("The {object} is rotated."),
        _ => format!("The {object} is saved."),
    }
}
