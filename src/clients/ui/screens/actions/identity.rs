//! Forms for entities, groups, aliases and second factors, with the fields that `identity/` declares.

use serde_json::{Map, Value};

use super::{choices, post};
use crate::action_form::{ActionForm, at, fill};
use crate::call::ApiCall;
use crate::conflict;
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext};

/// Kind of identity object that can be created, changed and deleted.
struct IdentityObject {
    /// End of the form ids, as in `create-entity`.
    name: &'static str,
    /// Singular noun with its article, for labels.
    with_article: &'static str,
    /// Path that creates an object, below `identity/`.
    create_path: &'static str,
    /// Path of an existing object.
    path: &'static str,
    /// List of these objects, or kind of the object that owns them.
    page: &'static str,
}

const OBJECTS: [IdentityObject; 9] = [
    IdentityObject { name: "entity", with_article: "an entity", create_path: "entity", path: "entity/id/:id", page: "entities" },
    IdentityObject { name: "group", with_article: "a group", create_path: "group", path: "group/id/:id", page: "groups" },
    IdentityObject { name: "alias", with_article: "an alias", create_path: "entity-alias", path: "entity-alias/id/:id", page: "entities" },
    IdentityObject {
        name: "groupalias",
        with_article: "a group alias",
        create_path: "group-alias",
        path: "group-alias/id/:id",
        page: "groups",
    },
    IdentityObject {
        name: "factor",
        with_article: "a TOTP method",
        create_path: "mfa/method/totp",
        path: "mfa/method/totp/:method_id",
        page: "factors",
    },
    IdentityObject {
        name: "duo",
        with_article: "a Duo method",
        create_path: "mfa/method/duo",
        path: "mfa/method/duo/:method_id",
        page: "factors",
    },
    IdentityObject {
        name: "okta",
        with_article: "an Okta method",
        create_path: "mfa/method/okta",
        path: "mfa/method/okta/:method_id",
        page: "factors",
    },
    IdentityObject {
        name: "pingid",
        with_article: "a PingID method",
        create_path: "mfa/method/pingid",
        path: "mfa/method/pingid/:method_id",
        page: "factors",
    },
    IdentityObject {
        name: "rule",
        with_article: "a login enforcement",
        create_path: "mfa/login-enforcement/:name",
        path: "mfa/login-enforcement/:name",
        page: "factors",
    },
];

/// Fields without an input: older names, path parameters, and fields that the screen shows elsewhere.
const HIDDEN_FIELDS: &[&str] = &["id", "entity_id", "member_entity_ids", "member_group_ids", "production"];

/// Returns the auth methods by accessor.
async fn methods(ctx: &PageContext<'_>) -> InputKind {
    let response = ctx.call_api(&ApiCall::read("sys/internal/ui/mounts")).await.unwrap_or_default();
    // The token auth method has no entity aliases.
    let all = response["data"]["auth"].as_object().into_iter().flatten().filter(|(_, mount)| mount["type"] != "token");
    let known: Vec<(&str, &str)> = all.filter_map(|(path, mount)| Some((mount["accessor"].as_str()?, path.as_str()))).collect();
    if known.is_empty() { InputKind::Line } else { choices(&known) }
}

/// Returns the ids of the second factors that `path` lists, with their labels.
async fn factors(ctx: &PageContext<'_>, path: &str) -> Vec<(String, String)> {
    let response = ctx.call_api(&ApiCall::list(path)).await.unwrap_or_default();
    let all = response["data"]["key_info"].as_object().into_iter().flatten();
    let name = |id: &str, about: &Value| about["name"].as_str().filter(|name| !name.is_empty()).unwrap_or(id).to_owned();
    all.map(|(id, about)| (id.clone(), name(id, about))).collect()
}

async fn factor(ctx: &PageContext<'_>) -> Input {
    let known = factors(ctx, "identity/mfa/method/totp").await;
    let known: Vec<(&str, &str)> = known.iter().map(|(id, name)| (id.as_str(), name.as_str())).collect();
    let kind = if known.is_empty() { InputKind::Line } else { choices(&known) };
    Input::new("method_id", "Second factor", kind).required()
}

/// Returns inputs for the fields that `pattern` declares.
async fn declared(ctx: &PageContext<'_>, pattern: &str, stored: &Map<String, Value>) -> Vec<Input> {
    let lines = ctx.node.lines("identity", false, "");
    let fields = lines.into_iter().find(|(route, fields)| route.pattern == pattern && fields.declared().next().is_some());
    let mut inputs = Vec::new();
    for mut input in fields.map(|(_, fields)| input::of_fields(fields)).unwrap_or_default() {
        match input.name.as_ref() {
            name if HIDDEN_FIELDS.contains(&name) => continue,
            // The type cannot be changed.
            "type" if !stored.is_empty() => continue,
            "type" => {
                input.kind = choices(&[
                    ("internal", "internal: members are managed here"),
                    ("external", "external: an auth method manages the members"),
                ])
            }
            "secret_key" | "api_token" => (input.kind, input.is_required) = (InputKind::Secret, true),
            "canonical_id" => input.kind = InputKind::Hidden,
            "mount_accessor" => (input.label, input.help, input.kind) = ("Auth method".into(), "".into(), methods(ctx).await),
            "auth_method_accessors" => input.help = "Require a second factor for logins at these auth methods.".into(),
            "auth_method_types" => {
                input.help = "Require a second factor for logins at auth methods of these types, such as userpass.".into()
            }
            "identity_group_ids" => input.help = "Require a second factor for members of these groups.".into(),
            "identity_entity_ids" => input.help = "Require a second factor for these entities.".into(),
            "mfa_method_ids" if stored.is_empty() => {
                let mut ids = Vec::new();
                for kind in ["totp", "duo", "okta", "pingid"] {
                    ids.extend(factors(ctx, &format!("identity/mfa/method/{kind}")).await.into_iter().map(|(id, _)| id));
                }
                input.value = ids.join("\n");
            }
            _ => {}
        }
        // The list returns `name` for the field `method_name`.
        let has = stored.get(input.name.as_ref()).or_else(|| stored.get("name").filter(|_| input.name == "method_name"));
        if let Some(has) = has.filter(|has| !has.is_null()) {
            let text = Input::text_of(&input.kind, has);
            // A write replaces all settings of a provider, so the form sends unchanged ones too.
            let is_replaced = pattern.starts_with("mfa/method/") && !pattern.starts_with("mfa/method/totp");
            input = if is_replaced { input.value(text) } else { input.stored(text) };
        }
        inputs.push(input);
    }
    inputs
}

/// Finds a form by its id.
pub async fn find(id: &str, ctx: &PageContext<'_>) -> Option<ActionForm> {
    let (what, name) = id.split_once('-')?;
    let of_factors = |title, path: &str, button, back, inputs| post(NavSection::Access, title, path, button, back, inputs);
    match id {
        "own-factor" => {
            let back = ("Second factors", "/ui/factors/");
            let act = of_factors(
                "Set up an authenticator app",
                "identity/mfa/method/totp/generate",
                "Generate my key",
                back,
                vec![factor(ctx).await],
            );
            return Some(act.about("Add the key to an authenticator app. Logins then require its codes. The key is shown only once."));
        }
        "reset-factor" => {
            let back = at(&format!("entities/{}", ctx.query.text("entity_id")));
            let inputs = vec![factor(ctx).await, Input::new("entity_id", "Entity", InputKind::Hidden).required()];
            let act = of_factors("Remove a second factor", "identity/mfa/method/totp/admin-destroy", "Remove", ("Entity", &back), inputs);
            return Some(
                act.about("For users who have lost their phone. They can then set up a new key.")
                    .done("The entity's key for the second factor is removed.")
                    .danger(),
            );
        }
        _ => {}
    }
    let object = OBJECTS.iter().find(|object| object.name == name)?;
    let captured = || object.path.split('/').filter_map(|part| part.strip_prefix(':'));
    let known: Vec<(String, String)> = captured().map(|name| (name.to_owned(), ctx.query.text(name).to_owned())).collect();
    let hidden = captured().map(|name| Input::new(name, input::label(name), InputKind::Hidden).in_path());
    // Return to the owner after a change of an alias, but not to a deleted object.
    let owner = ctx.query.get("canonical_id").or_else(|| ctx.query.get("id").filter(|_| what == "change" && object.page != "factors"));
    let back = at(&format!("{}/{}", object.page, owner.unwrap_or_default()));
    let page = if object.page == "factors" { "Second factors".to_owned() } else { input::label(object.page) };
    let form = |title: &str, button, inputs| post(NavSection::Access, title, "identity/", button, (&page, &back), inputs);
    let act = match what {
        "create" => {
            // Only a path with the name can check that the name is free.
            let by_name = ["entity", "group"].contains(&object.name).then(|| format!("{}/name/:name", object.name));
            let pattern = by_name.unwrap_or_else(|| object.create_path.to_owned());
            let mut inputs = declared(ctx, object.create_path, &Map::new()).await;
            if pattern.contains(':') {
                inputs.retain(|input| input.name != "name");
                inputs.splice(..0, [Input::new("name", "Name", InputKind::Line).in_path(), conflict::input(conflict::ABSENT)]);
            }
            ActionForm { pattern: pattern.into(), ..form(&format!("Create {}", object.with_article), "Create", inputs) }
        }
        "change" => {
            let stored = ctx.tagged(&ApiCall::read(format!("identity/{}", fill(object.path, &known)?))).await;
            let tag = stored.input();
            let inputs = hidden.chain([tag]).chain(declared(ctx, object.path, &stored.data.unwrap_or_default()).await).collect();
            form(&format!("Change {}", object.with_article), "Save", inputs).at(object.path)
        }
        "delete" => {
            let called = ctx.query.get("called").unwrap_or("delete");
            form(&format!("Delete {called}"), "Delete", hidden.collect()).at(object.path).deletes(called)
        }
        _ => return None,
    };
    let noun = object.with_article.split_once(' ').map_or("", |(_, noun)| noun);
    Some(act.quiet().done(&format!("The {noun} is {what}d.")))
}
