//! Forms for secrets sync.

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::browser::{FormData, url};
use crate::input::Input;
use crate::input::InputKind::{Flag, Line, List, Secret, Text};
use crate::page_context::NavSection;
use crate::screens::sync::{ADDRESS, DESTINATIONS};

/// Finds the form for the action `what`. `query` names the type, and an existing destination.
pub fn find(what: &str, query: &FormData) -> Option<ActionForm> {
    let (kind, name) = (query.text("type"), query.text("name"));
    let (list, own) = (("Secrets sync", ADDRESS), (name, &*url(ADDRESS, &[("type", kind), ("name", name)])));
    let form = |title: &str, button: &str, back, pattern, more: Vec<Input>| {
        let name = Input::new("name", "Name", Line).in_path();
        let inputs = [Input::new("type", "Type", Line).in_path().fixed(), if what == "create" { name } else { name.fixed() }];
        post(NavSection::Status, title, DESTINATIONS, button, back, inputs.into_iter().chain(more).collect()).at(pattern).quiet()
    };
    let (mount, secret) = (Input::new("mount", "Mount", Line).required(), Input::new("secret_name", "Secret or folder", Line).required());
    Some(match what {
        "create" => {
            let verify = Input::new("verify_connection", "Test the login", Flag).value("true");
            let inputs = inputs_of(kind)?.into_iter().chain([verify]).collect();
            form("Add a destination", "Add", list, ":type/:name", inputs).done("The destination {name} is added.")
        }
        "set" => {
            let inputs = vec![mount, secret.help("A folder ends with a slash, and includes future secrets.")];
            form("Add a secret", "Add", own, ":type/:name/associations/set", inputs).done("{secret_name} is added.")
        }
        "remove" => form("Remove a secret", "Remove", own, ":type/:name/associations/remove", vec![mount.fixed(), secret.fixed()])
            .about("Its copies are deleted at the destination.")
            .done("{secret_name} is listed until its copies are deleted.")
            .danger(),
        "check" => form("Check a destination", "Check", own, ":type/:name/check", Vec::new())
            .about("Compares all copies, and repairs those that differ.")
            .done("The check has started."),
        "delete" => {
            let purge = Input::new("purge", "Delete its copies", Flag).value("true").fixed();
            form("Delete a destination", "Delete", list, ":type/:name", vec![purge])
                .about("All copies are deleted at the destination.")
                .done("The destination {name} is listed until its copies are deleted.")
                .deletes(name)
        }
        _ => return None,
    })
}

fn inputs_of(kind: &str) -> Option<Vec<Input>> {
    let template = Input::new("secret_name_template", "Template for names", Line).rare();
    Some(match kind {
        "vault" => vec![
            Input::new("addresses", "Addresses", List).required().help("At the destination, coffer sync accept prints all these fields."),
            Input::new("mount", "Mount", Line).required(),
            Input::new("prefix", "Prefix", Line),
            Input::new("auth_mount", "Auth mount", Line),
            Input::new("role_id", "Role ID", Line).required(),
            Input::new("secret_id", "Secret ID", Secret).required(),
            Input::new("ca_cert", "CA certificate", Text).rare(),
            Input::new("tls_server_name", "TLS server name", Line).rare(),
            Input::new("namespace", "Namespace", Line).rare(),
        ],
        "aws-sm" => vec![
            Input::new("region", "Region", Line).required(),
            Input::new("access_key_id", "Access key ID", Line).help("Default: the server's identity."),
            Input::new("secret_access_key", "Secret access key", Secret),
            Input::new("granularity", "One copy for", choices(&[("secret-path", "each secret"), ("secret-key", "each field")])),
            Input::new("role_arn", "Role ARN", Line).rare(),
            Input::new("external_id", "External ID", Line).rare(),
            template,
        ],
        "kubernetes" => vec![
            Input::new("namespace", "Namespace in Kubernetes", Line).required(),
            Input::new("kubernetes_host", "API server", Line).help("Default: the cluster of the server's pod."),
            Input::new("service_account_jwt", "Token", Secret),
            Input::new("kubernetes_ca_cert", "CA certificate", Text),
            template,
        ],
        _ => return None,
    })
}
