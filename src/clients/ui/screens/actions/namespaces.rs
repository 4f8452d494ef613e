//! Forms for namespaces.

use super::post;
use crate::action_form::ActionForm;
use crate::browser::FormData;
use crate::input::Input;
use crate::input::InputKind::{Flag, Line, Map, Secret};
use crate::page_context::NavSection;

/// Finds a form by its id. `query` names the namespace.
pub fn find(id: &str, query: &FormData) -> Option<ActionForm> {
    let path = || Input::new("path", "Name", Line).in_path();
    let name = query.text("path");
    let form = |title: &str, base: &str, button: &str, inputs: Vec<Input>| {
        let title = if name.is_empty() { title.to_owned() } else { format!("{title}: {name}") };
        post(NavSection::Access, &title, base, button, ("Namespaces", "/ui/namespaces/"), inputs).at(":path")
    };
    Some(match id {
        "create-namespace" => form(
            "Create a namespace",
            "sys/namespaces/",
            "Create",
            vec![
                path().help("For example the name of a team."),
                Input::new("custom_metadata", "Metadata", Map).rare().help("For people, such as owner=ann."),
            ],
        )
        .done("The namespace {path} is created.")
        .quiet(),
        "delete-namespace" => {
            let recursive = Input::new("recursive", "Delete the namespaces below too", Flag).rare();
            form("Delete a namespace", "sys/namespaces/", "Delete", vec![path(), recursive])
                .done("The namespace {path} is being deleted.")
                .deletes(name)
                .quiet()
        }
        "protect-namespace" => {
            let protection = Input::new("deletion_protection", "Deletion protection", Flag).required().value("yes");
            let form = form("Protect a namespace", "sys/namespaces/", "Save", vec![path(), protection])
                .about("A protected namespace can't be deleted. Turning the protection off needs sudo.")
                .done("The deletion protection of {path} is saved.")
                .quiet();
            ActionForm { method: "PATCH", ..form }
        }
        "lock-namespace" => form("Lock a namespace", "sys/namespaces/api-lock/lock/", "Lock", vec![path()])
            .about("Rejects all requests to the namespace and to those below until it is unlocked.")
            .next("The key unlocks the namespace again.")
            .danger(),
        "unlock-namespace" => {
            let key =
                Input::new("unlock_key", "Unlock key", Secret).help("From the response that locked the namespace. Not needed with sudo.");
            form("Unlock a namespace", "sys/namespaces/api-lock/unlock/", "Unlock", vec![path(), key])
                .done("The namespace {path} is unlocked.")
        }
        _ => return None,
    })
}
