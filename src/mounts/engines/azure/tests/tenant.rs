//! Stand-in for a tenant: the token endpoint, Microsoft Graph and Azure Resource Manager, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::HeaderMap;
use http::header::RETRY_AFTER;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use coffer_sdk::external::TestConnector;
use coffer_sdk::external::web::{RecordedRequest, serve_with_headers};
use coffer_testkit::vault::entra_discovery;

pub const READER: &str = "/subscriptions/sub/providers/Microsoft.Authorization/roleDefinitions/reader";
pub const FIRST_KEY: &str = "00000000-0000-4000-8000-000000000000";
const GRAPH: &str = "graph.microsoft.com";
const MANAGEMENT: &str = "management.azure.com";
/// Ids and names.
const GROUPS: [(&str, &str); 4] = [("g-dev", "Dev's"), ("g-ops", "Ops"), ("g-1", "Twin"), ("g-2", "Twin")];

#[derive(Default)]
pub struct Tenant {
    /// By object id. Passwords have their `secretText`, and an application with a service principal has `principal`.
    pub applications: BTreeMap<String, Value>,
    /// Properties by resource id.
    pub assignments: BTreeMap<String, Value>,
    /// Group and member.
    pub members: BTreeSet<(String, String)>,
    pub recycle_bin: BTreeSet<String>,
    /// Number of requests for a service principal that fail, as on a replica that lacks the application.
    pub lag: u32,
    /// Whether Azure Resource Manager rejects changes.
    pub is_read_only: bool,
    /// Responses that replace the next regular ones.
    pub faults: Vec<Fault>,
    /// Method and path of all requests.
    pub requests: Vec<String>,
    serial: u32,
}

/// Error response to one request.
#[derive(Clone)]
pub struct Fault {
    /// Part of the method and path of the request.
    pub request: &'static str,
    pub status: u16,
    pub code: &'static str,
    /// In seconds.
    pub retry_after: Option<u32>,
}

fn error(status: u16, code: &str, message: &str) -> (u16, Value) {
    (status, json!({ "error": { "code": code, "message": message } }))
}

fn missing() -> (u16, Value) {
    error(404, "Request_ResourceNotFound", "Resource does not exist.")
}

/// Returns the text between `before` and the last quote.
fn quoted(text: &str, before: &str) -> Option<String> {
    Some(text.strip_prefix(before)?.rsplit_once('\'')?.0.replace("''", "'"))
}

impl Tenant {
    /// Serves a tenant with the applications `coffer` and `existing`.
    pub fn serve(connector: &TestConnector) -> Arc<Mutex<Self>> {
        let mut tenant = Self::default();
        for name in ["coffer", "existing"] {
            let passwords =
                [json!({ "keyId": FIRST_KEY, "displayName": null, "endDateTime": "2099-01-01T00:00:00Z", "secretText": "first" })];
            let application = json!({ "id": name, "appId": format!("{name}-client"), "principal": "p", "passwordCredentials": passwords });
            tenant.applications.insert(name.to_owned(), application);
        }
        let tenant = Arc::new(Mutex::new(tenant));
        for host in ["login.microsoftonline.com", GRAPH, MANAGEMENT] {
            let tenant = tenant.clone();
            serve_with_headers(connector, host, 443, move |request| {
                let (mut tenant, line) = (tenant.lock(), format!("{} {}", request.method, request.path));
                let position = tenant.faults.iter().position(|fault| line.contains(fault.request));
                tenant.requests.push(line);
                let Some(position) = position else { return (tenant.respond(host, request), HeaderMap::new()) };
                let Fault { status, code, retry_after, .. } = tenant.faults.remove(position);
                (error(status, code, "Try again."), retry_after.map(|seconds| (RETRY_AFTER, seconds.into())).into_iter().collect())
            });
        }
        tenant
    }

    /// Returns the application that these credentials can log in as.
    pub fn log_in(&self, client_id: &str, secret: &str) -> Option<Value> {
        let application = self.applications.values().find(|application| application["appId"] == client_id)?;
        let has_secret = application["passwordCredentials"].as_array()?.iter().any(|password| password["secretText"] == secret);
        (has_secret && application["principal"].is_string()).then(|| application.clone())
    }

    fn id(&mut self, prefix: &str) -> String {
        self.serial += 1;
        format!("{prefix}-{}", self.serial)
    }

    fn respond(&mut self, host: &str, request: &RecordedRequest) -> (u16, Value) {
        if request.path == "/tenant/oauth2/v2.0/token" {
            let form: BTreeMap<String, String> = url::form_urlencoded::parse(request.body.as_bytes()).into_owned().collect();
            let scope = form["scope"].split(' ').next().unwrap().replace("management.core.windows.net/", MANAGEMENT);
            return match self.log_in(&form["client_id"], &form["client_secret"]) {
                Some(_) => (200, json!({ "access_token": format!("for-{scope}"), "expires_in": 3599 })),
                None => (401, json!({ "error": "invalid_client", "error_description": "AADSTS7000215: Invalid client secret provided." })),
            };
        }
        if request.authorization != format!("Bearer for-https://{host}/.default") {
            return entra_discovery(&request.path).unwrap_or_else(|| error(401, "InvalidAuthenticationToken", "Invalid audience."));
        }
        let path = request.path.replace('+', " ");
        let (path, body) = (percent_decode_str(&path).decode_utf8_lossy(), serde_json::from_str(&request.body).unwrap_or_default());
        match host {
            GRAPH => self.graph(request, path.strip_prefix("/v1.0/").unwrap(), body),
            _ => self.management(&request.method, path.strip_suffix("api-version=2022-04-01").unwrap().trim_end_matches(['?', '&']), body),
        }
    }

    fn management(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let reader = json!({ "id": READER, "properties": { "roleName": "Reader" } });
        let search = quoted(path, "/subscriptions/sub/providers/Microsoft.Authorization/roleDefinitions?$filter=roleName eq '");
        match (method, search) {
            ("GET", Some(name)) => (200, json!({ "value": Vec::from_iter((name == "Reader").then_some(reader)) })),
            ("GET", None) if path == READER => (200, reader),
            ("GET", None) => error(404, "RoleDefinitionDoesNotExist", "The role definition does not exist."),
            _ if self.is_read_only => error(403, "AuthorizationFailed", "The client does not have authorization."),
            ("PUT", _) => {
                let properties = &body["properties"];
                assert!(path.contains("/providers/Microsoft.Authorization/roleAssignments/") && properties["roleDefinitionId"] == READER);
                assert!(self.applications.values().any(|application| application["principal"] == properties["principalId"]));
                self.assignments.insert(path.to_owned(), properties.clone());
                (201, json!({ "id": path }))
            }
            _ => self.assignments.remove(path).map_or((204, json!("")), |properties| (200, json!({ "properties": properties }))),
        }
    }

    fn find(&self, field: &str, value: &str) -> Option<String> {
        self.applications.iter().find(|(_, application)| application[field] == value).map(|(id, _)| id.clone())
    }

    fn graph(&mut self, request: &RecordedRequest, path: &str, mut body: Value) -> (u16, Value) {
        let (method, group) = (request.method.as_str(), |(id, name): &(&str, &str)| json!({ "id": id, "displayName": name }));
        if let Some(name) = quoted(path, "groups?$filter=displayName eq '") {
            return (200, json!({ "value": GROUPS.iter().filter(|(_, other)| *other == name).map(group).collect::<Vec<_>>() }));
        }
        if let Some(client_id) = quoted(path, "servicePrincipals(appId='") {
            let principal = self.find("appId", &client_id).map(|id| self.applications[&id]["principal"].clone());
            return principal.filter(Value::is_string).map_or_else(missing, |id| (200, json!({ "id": id })));
        }
        if let Some(client_id) = quoted(path, "applications(appId='") {
            return self.find("appId", &client_id).map_or_else(missing, |id| self.application(method, &id, "", body));
        }
        if let Some(name) = quoted(path, "applications(uniqueName='") {
            if let Some(id) = self.find("uniqueName", &name) {
                return self.application(method, &id, "", body);
            }
            if method != "PATCH" || request.headers.get("prefer").is_none_or(|value| value != "create-if-missing") {
                return missing();
            }
            body["uniqueName"] = json!(name);
            return self.create_application(body);
        }
        let removed = |was_there: bool| if was_there { (204, json!("")) } else { missing() };
        match (method, &path.split('/').collect::<Vec<_>>()[..]) {
            ("POST", ["applications"]) => self.create_application(body),
            ("POST", ["servicePrincipals", id, action]) => self.application(method, &self.find("principal", id).unwrap(), action, body),
            // Takes effect with the deletion of the application.
            ("DELETE", ["servicePrincipals", id]) => removed(self.find("principal", id).is_some()),
            (_, ["applications", id, action @ ..]) => self.application(method, id, &action.concat(), body),
            ("POST", ["servicePrincipals"]) if self.lag > 0 => {
                self.lag -= 1;
                error(400, "Request_BadRequest", "The appId does not reference a valid application object.")
            }
            ("POST", ["servicePrincipals"]) => {
                let (id, principal) = (self.find("appId", body["appId"].as_str().unwrap()).unwrap(), self.id("principal"));
                let application = self.applications.get_mut(&id).unwrap();
                assert!(application["principal"].is_null(), "an application has one service principal");
                application["principal"] = json!(principal);
                (201, json!({ "id": principal }))
            }
            ("GET", ["groups", id]) => GROUPS.iter().find(|(other, _)| other == id).map_or_else(missing, |found| (200, group(found))),
            ("POST", ["groups", id, "members", "$ref"]) => {
                let member = body["@odata.id"].as_str().unwrap().strip_prefix("https://graph.microsoft.com/v1.0/directoryObjects/");
                match self.members.insert(((*id).to_owned(), member.unwrap().to_owned())) {
                    true => (204, json!("")),
                    false => error(400, "Request_BadRequest", "One or more added object references already exist."),
                }
            }
            ("DELETE", ["groups", id, "members", member, "$ref"]) => {
                removed(self.members.remove(&((*id).to_owned(), (*member).to_owned())))
            }
            ("DELETE", ["directory", "deletedItems", id]) => removed(self.recycle_bin.remove(*id)),
            _ => panic!("unexpected request {method} {path}"),
        }
    }

    fn create_application(&mut self, mut body: Value) -> (u16, Value) {
        let id = self.id("object");
        assert!(body["displayName"].is_string());
        (body["id"], body["appId"], body["passwordCredentials"]) = (json!(id), json!(self.id("client")), json!([]));
        self.applications.insert(id, body.clone());
        (201, body)
    }

    fn application(&mut self, method: &str, id: &str, action: &str, body: Value) -> (u16, Value) {
        let (key_id, secret) = (format!("00000000-0000-4000-8000-{:012}", self.serial + 1), self.id("secret"));
        let Some(application) = self.applications.get_mut(id) else { return missing() };
        let passwords = application["passwordCredentials"].as_array_mut().unwrap();
        match (method, action) {
            ("GET", "") => {
                let mut response = application.clone();
                response["passwordCredentials"]
                    .as_array_mut()
                    .unwrap()
                    .iter_mut()
                    .for_each(|password| password["secretText"] = Value::Null);
                return (200, response);
            }
            ("POST", "addPassword") => {
                let mut password = body["passwordCredential"].clone();
                (password["keyId"], password["secretText"]) = (json!(key_id), json!(secret));
                passwords.push(password.clone());
                return (200, password);
            }
            ("POST", "removePassword") => match passwords.iter().position(|password| password["keyId"] == body["keyId"]) {
                Some(position) => drop(passwords.remove(position)),
                None => return error(400, "InvalidKeyId", "No password credential found with keyId."),
            },
            ("PATCH", "") => application.as_object_mut().unwrap().extend(coffer_types::object(body)),
            ("DELETE", "") => {
                let principal = application["principal"].as_str().unwrap_or_default().to_owned();
                self.members.retain(|(_, member)| *member != principal);
                self.recycle_bin.extend([id.to_owned(), principal]);
                self.applications.remove(id);
            }
            _ => panic!("unexpected request {method} {action}"),
        }
        (204, json!(""))
    }
}
