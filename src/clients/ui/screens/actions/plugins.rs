//! Forms for external plugins.

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::browser::FormData;
use crate::input::Input;
use crate::input::InputKind::{Line, List};
use crate::page_context::NavSection;

/// Finds the form for the action `what`. `query` names the plugin.
pub fn find(what: &str, query: &FormData) -> Option<ActionForm> {
    let types = choices(&[("secret", "Secrets engine"), ("auth", "Auth method"), ("database", "Database")]);
    let version = Input::new("version", "Version", Line);
    let form = |button: &str, folder: &str, more: Vec<Input>| {
        let inputs = [Input::new("type", "Type", types).in_path(), Input::new("name", "Name", Line).in_path()];
        let (title, base) = (format!("{button} a plugin"), format!("sys/plugins/{folder}/"));
        let back = ("Plugins", "/ui/plugins");
        post(NavSection::Status, &title, &base, button, back, inputs.into_iter().chain(more).collect()).at(":type/:name").quiet()
    };
    Some(match what {
        "register" => {
            let inputs = vec![
                Input::new("command", "File", Line).required().help("Name of the binary in plugin_directory of each node."),
                Input::new("sha256", "SHA-256", Line).required().help("As published with the binary."),
                version.help("Default: the version that the plugin reports."),
                Input::new("args", "Arguments", List).rare(),
                Input::new("env", "Environment", List).rare().help("As NAME=value."),
            ];
            form("Register", "catalog", inputs).done("The plugin {name} is registered.")
        }
        "deregister" => form("Deregister", "catalog", vec![version])
            .about("Mounts of this version fail after their next reload or failover.")
            .done("The plugin {name} is deregistered.")
            .deletes(query.text("name")),
        "pin" => form("Pin", "pins", vec![version.required()]).done("The version is pinned. Reload {name} to run it."),
        "unpin" => ActionForm { method: "DELETE", ..form("Unpin", "pins", Vec::new()).done("The plugin {name} is no longer pinned.") },
        "reload" => form("Reload", "reload", vec![Input::new("scope", "Sites", choices(&[("", "this one"), ("global", "all")]))])
            .about("Restarts the plugin for all of its mounts.")
            .done("The plugin {name} is reloaded."),
        _ => return None,
    })
}
