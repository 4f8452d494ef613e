//! Tests of complete pages with a mock node: names and values with HTML are escaped, and access requires a session.

use std::collections::BTreeMap;

use async_trait::async_trait;
use futures::executor::block_on;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{EngineKindInfo, Node, Peer, PolicyDecision, Request, Response, Ui, UiResponse};
use coffer_sdk::task_page::{Block, List, Start, Tab, Task, TaskCall, TaskInput, TaskInputKind, TaskPage};
use coffer_sdk::{Access, Entity, Field, FieldType, Fields, Operation, Route};
use coffer_types::Timestamp;

const HOSTILE: &str = "<script>alert(1)</script>'\"&amp;";
/// Percent-encoded form of the hostile text.
const IN_URL: &str = "%3Cscript%3Ealert(1)%3C%2Fscript%3E%27%22%26amp%3B";

const fn login(pattern: &'static str, fields: Fields) -> Route {
    Route { access: Access::Unauthenticated, fields, ..Route::new(pattern, &[Operation::Update], "Logs in.") }
}

const AUTH_URL_FIELDS: Fields = Fields::Typed(&[&[
    Field::new("role", FieldType::Text, "The role."),
    Field::new("redirect_uri", FieldType::Text, "Back to where."),
    Field::new("client_nonce", FieldType::Text, "A secret."),
]]);

const ENTITY: Fields = Fields::Typed(&[&[
    Field::new("name", FieldType::Text, "Its name."),
    Field::new("metadata", FieldType::Map, "Names with texts."),
    Field::new("mount_accessor", FieldType::Text, "The accessor."),
]]);

/// Endpoints of the engine kinds.
static ENDPOINTS: &[(&str, Route)] = &[
    ("userpass", login("login/:username", Fields::Typed(&[&[Field::new("password", FieldType::Text, "The password.")]]))),
    ("oidc", login("login", Fields::NONE)),
    ("oidc", login("oidc/auth_url", AUTH_URL_FIELDS)),
    ("tasks", Route::new("config", &[Operation::Read], "Reads the settings.")),
    ("tasks", Route::new("config", &[Operation::Update], "Changes the settings.")),
    ("tasks", Route::new("items", &[Operation::List], "Lists items.")),
    ("tasks", Route::new("items/:name", &[Operation::Read], "Reads an item.")),
    ("tasks", Route::new("backup/:name", &[Operation::Read], "Exports an item.")),
    ("identity", Route { fields: ENTITY, ..Route::new("entity/id/:id", &[Operation::Update], "Changes.") }),
];

/// Task page of the kind `tasks`.
static PAGE: TaskPage = TaskPage {
    title: "Tasks",
    about: "",
    start: None,
    tabs: &[Tab {
        title: "Items",
        about: "",
        tasks: &["change"],
        blocks: &[Block::List(List {
            columns: &[("text", "Text")],
            tasks: &["change", "run"],
            ..List::new("Item", "items", "items/{name}")
        })],
    }],
    tasks: &[
        Task {
            stored: "items/{name}",
            inputs: &[TaskInput::new("text", "Text", TaskInputKind::Line), TaskInput::new("item", "Item", TaskInputKind::NameIn("items"))],
            ..Task::new("change", "Change", "Save", &[TaskCall::new(Operation::Update, "items/{name}")])
        },
        Task { results: &[("text", "Text")], ..Task::new("run", "Run", "Run", &[TaskCall::new(Operation::Read, "items/{name}")]) },
    ],
};

/// Task page of the kind `directory`, whose mount has no settings yet.
static DIRECTORY: TaskPage = TaskPage {
    title: "Directory",
    about: "",
    start: Some(Start { path: "config", field: "base", task: "connect", others: &[], blocks: &[] }),
    tabs: &[],
    tasks: &[Task {
        stored: "config",
        inputs: &[TaskInput::new("attribute", "Attribute", TaskInputKind::Line).value("uid")],
        ..Task::new("connect", "Connect", "Save", &[TaskCall::new(Operation::Update, "config")])
    }],
};

/// Mock node: returns configured responses and records the requests.
#[derive(Default)]
struct FakeNode {
    answers: BTreeMap<String, Value>,
    /// Responses with a status other than 200, which take precedence.
    refusals: BTreeMap<String, (u16, Value)>,
    asked: Mutex<Vec<(String, String)>>,
    /// Seal status of the other node.
    peer: Option<Value>,
    peer_heard: Mutex<Vec<(String, Value)>>,
    /// Namespace of the last request to each path.
    namespaces: Mutex<BTreeMap<String, String>>,
    /// Last request to each path.
    sent: Mutex<BTreeMap<String, (String, Value)>>,
}

impl FakeNode {
    /// Creates an unsealed node whose names all contain HTML.
    fn new() -> Self {
        let mount = json!({ "type": "kv", "description": HOSTILE, "options": { "version": "2" } });
        let versions = json!({ "1": { "created_time": HOSTILE, "deletion_time": "", "destroyed": false } });
        let link =
            json!({ "node_id": HOSTILE, "api_address": HOSTILE, "state": HOSTILE, "connection_status": "connected", "lag_seconds": 1.5 });
        let alias = json!({ "id": HOSTILE, "name": HOSTILE, "mount_path": HOSTILE });
        let person = json!({ "id": "e", "name": HOSTILE, "policies": [HOSTILE], "metadata": { HOSTILE: HOSTILE }, "aliases": [alias], "group_ids": ["g"] });
        let group =
            json!({ "id": "g", "name": HOSTILE, "type": "internal", "member_entity_ids": ["e", HOSTILE], "member_group_ids": null });
        let rule = json!({ "auth_method_types": [HOSTILE] });
        let answers = [
            ("sys/rekey/init", json!({ "started": false })),
            ("sys/generate-root/attempt", json!({ "started": true, "nonce": HOSTILE, "progress": 1, "required": 3 })),
            ("sys/leader", json!({ "is_self": false, "leader_address": HOSTILE })),
            ("identity/entity/id", json!({ "data": { "keys": ["e"], "key_info": { HOSTILE: person } } })),
            ("identity/entity/id/e", json!({ "data": person })),
            ("identity/entity/name/ann", json!({ "data": person })),
            ("identity/group/id", json!({ "data": { "keys": ["g"], "key_info": { "g": { "name": HOSTILE, "alias": alias } } } })),
            ("identity/group/id/g", json!({ "data": group })),
            ("identity/mfa/method/totp", json!({ "data": { "key_info": { HOSTILE: { "name": HOSTILE, "issuer": HOSTILE } } } })),
            ("identity/mfa/login-enforcement", json!({ "data": { "key_info": { HOSTILE: rule } } })),
            (
                "sys/seal-status",
                json!({ "initialized": true, "sealed": false, "cluster_name": HOSTILE, "cluster_id": "a-b", "t": 1, "n": 1 }),
            ),
            (
                "sys/internal/ui/mounts",
                json!({ "data": { "secret": { "kv/": mount, "tasks/": { "type": "tasks" }, "directory/": { "type": "directory" }, format!("{HOSTILE}/"): mount } } }),
            ),
            ("directory/config", json!({ "data": { "base": "", "attribute": "cn" } })),
            ("tasks/items", json!({ "data": { "keys": [HOSTILE, "a"] } })),
            ("tasks/items/a", json!({ "data": { "text": HOSTILE, HOSTILE: [HOSTILE] } })),
            ("kv/metadata", json!({ "data": { "keys": [HOSTILE, "folder/"] } })),
            ("kv/metadata/a", json!({ "data": { "versions": versions, "current_version": 1, "custom_metadata": { HOSTILE: HOSTILE } } })),
            (
                "kv/data/a",
                json!({ "data": { "data": { HOSTILE: HOSTILE, "n": 1 }, "metadata": { "version": 1, "created_time": HOSTILE } } }),
            ),
            (
                "sys/namespaces",
                json!({ "data": { "key_info": { HOSTILE: { "path": HOSTILE, "custom_metadata": { HOSTILE: HOSTILE } } } } }),
            ),
            ("sys/internal/ui/namespaces", json!({ "data": { "keys": [HOSTILE] } })),
            ("sys/policies/acl", json!({ "data": { "keys": [HOSTILE] } })),
            ("sys/policies/acl/a", json!({ "data": { "policy": format!("</textarea>{HOSTILE}") } })),
            (
                "sys/replication/performance/status",
                json!({ "data": { "mode": "primary", "state": HOSTILE, "known_secondaries": [HOSTILE], "secondaries": [link] } }),
            ),
            ("auth/token/lookup-self", json!({ "data": { "display_name": HOSTILE, "policies": [HOSTILE], "meta": { HOSTILE: HOSTILE } } })),
        ];
        Self { answers: answers.map(|(path, answer)| (path.to_owned(), answer)).into(), ..Self::default() }
    }

    fn ask(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
        let request =
            Request { method: method.to_owned(), uri: path.to_owned(), headers, body: body.to_owned().into(), remote: String::new() };
        match block_on(Ui::default().handle(self, &request)) {
            UiResponse::Page(response) => response,
            UiResponse::OfApi(_) => panic!("{path} is a page"),
        }
    }

    /// Returns the cookie of a signed-in user.
    fn signed_in(&self) -> String {
        let sent = self.ask("POST", "/ui/sign-in", &[("sec-fetch-site", "same-origin"), ("origin", "https://a")], "with=token&token=hvs.x");
        assert_eq!(sent.status, 303, "{}", text(&sent));
        let cookie = header(&sent, "set-cookie").unwrap();
        assert!(cookie.ends_with("; Path=/ui/; HttpOnly; SameSite=Strict; Secure") && !cookie.contains("hvs.x"), "{cookie}");
        cookie.split(';').next().unwrap().to_owned()
    }
}

fn header<'r>(response: &'r Response, name: &str) -> Option<&'r str> {
    response.headers.iter().find(|(key, _)| key == name).and_then(|(_, value)| std::str::from_utf8(value).ok())
}

fn text(response: &Response) -> String {
    String::from_utf8(response.body.to_vec()).unwrap()
}

#[async_trait]
impl Node for FakeNode {
    async fn call(&self, request: Request) -> Response {
        let path = request.uri.strip_prefix("/v1/").unwrap().split('?').next().unwrap().to_owned();
        self.asked.lock().push((request.method.clone(), path.clone()));
        let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        self.namespaces.lock().insert(path.clone(), request.header("x-vault-namespace").unwrap_or_default().to_owned());
        self.sent.lock().insert(path.clone(), (request.uri.clone(), body.clone()));
        if let Some((status, answer)) = self.refusals.get(&path) {
            return Response::new(*status, "", answer.to_string());
        }
        if path == "sys/capabilities-self" {
            let all = body["paths"].as_array().unwrap().iter().map(|path| (path.as_str().unwrap().to_owned(), json!(["root"]))).collect();
            return Response::new(200, "", json!({ "data": Value::Object(all) }).to_string());
        }
        match self.answers.get(&path) {
            Some(answer) => Response::new(200, "", answer.to_string()),
            None => Response::new(404, "", r#"{"errors":[]}"#),
        }
    }
    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        Some(plain.iter().map(|byte| !byte).collect())
    }
    fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        self.encrypt(encrypted)
    }
    fn kinds(&self) -> Vec<EngineKindInfo> {
        let tasks = [("tasks", &PAGE), ("directory", &DIRECTORY)];
        ["userpass", "oidc"]
            .map(|name| EngineKindInfo { name, is_auth: true, is_mountable: true, page: None })
            .into_iter()
            .chain(tasks.map(|(name, page)| EngineKindInfo { name, is_auth: false, is_mountable: true, page: Some(page) }))
            .collect()
    }
    fn lines(&self, kind: &str, _: bool, _: &str) -> Vec<(&'static Route, Fields)> {
        ENDPOINTS.iter().filter(|(of, _)| *of == kind).map(|(_, route)| (route, route.fields)).collect()
    }
    fn explain(&self, policies: &[(String, String)], _: Option<&Entity>, _: Operation, _: &str) -> Result<PolicyDecision, String> {
        let names = policies.iter().map(|(name, _)| name.clone()).collect();
        Ok(PolicyDecision { is_conditional: true, rule: HOSTILE.to_owned(), policies: names, ..PolicyDecision::default() })
    }
    fn is_secondary(&self) -> bool {
        false
    }
    fn peers(&self) -> Vec<Peer> {
        vec![Peer { name: HOSTILE.to_owned(), api_addr: HOSTILE.to_owned() }]
    }
    async fn ask_peer(&self, name: &str, request: Request) -> Option<Response> {
        assert!(name == HOSTILE && !request.headers.iter().any(|(name, _)| name == "x-vault-token"));
        let path = request.uri.strip_prefix("/v1/").unwrap().to_owned();
        self.peer_heard.lock().push((path, serde_json::from_slice(&request.body).unwrap_or_default()));
        self.peer.as_ref().map(|answer| Response::new(200, "", answer.to_string()))
    }
    async fn ask_active(&self, _: Request) -> Option<Response> {
        None
    }
    fn now(&self) -> Timestamp {
        Timestamp::from_secs(1_800_000_000)
    }
}

#[test]
fn html_in_names_and_values_is_escaped() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    for path in [
        "secrets/",
        "secrets/tasks/",
        "secrets/tasks/items/a",
        "secrets/tasks/?task=change&name=a",
        &format!("secrets/tasks/?task=change&name={IN_URL}"),
        &format!("secrets/tasks/?find={IN_URL}"),
        "search?q=a",
        "tokens/",
        "do/enable-mounts",
        "secrets/kv/",
        "secrets/kv/a",
        "secrets/kv/a?edit",
        "secrets/kv/a?versions",
        "secrets/kv/a?metadata",
        "secrets/kv/a?compare&from=1&to=1",
        "secrets/kv/a?delete",
        "secrets/kv/?new",
        &format!("secrets/kv/?prefix={IN_URL}"),
        &format!("do/disable-mounts?path={IN_URL}"),
        &format!("secrets/kv/{IN_URL}/"),
        "policies/",
        "policies/a",
        &format!("policies/?test=yes&path={IN_URL}&operation=list"),
        &format!("policies/?test=yes&of=entity&name=ann&path={IN_URL}"),
        "entities/",
        "entities/e",
        "entities/?name=nobody",
        "groups/",
        "groups/g",
        "factors/",
        "do/change-entity?id=e",
        &format!("do/delete-entity?id=e&called={IN_URL}"),
        &format!("do/reset-factor?entity_id={IN_URL}"),
        "rekey",
        "generate-root",
        "cluster",
        "cluster/restore",
        "replication",
        "replication/sites",
        "status",
        "sync",
        "do/create-sync?type=aws-sm",
        &format!("do/remove-sync?type=vault&name={IN_URL}&mount=a&secret_name={IN_URL}"),
        "do/switchover",
        "do/set-settings",
        &format!("replication/filter?id={IN_URL}"),
        "namespaces/",
        &format!("secrets/?namespace={IN_URL}"),
        "you",
        &format!("sign-in?to={IN_URL}&with={IN_URL}"),
        &format!("nowhere/{IN_URL}"),
    ] {
        let answer = node.ask("GET", &format!("/ui/{path}"), &[("cookie", &cookie)], "");
        let page = text(&answer);
        assert!(page.starts_with("<!DOCTYPE html>"), "{path}: {}", answer.status);
        assert!(answer.status == 200 || path.starts_with("nowhere"), "{path}: {} {page}", answer.status);
        assert!(!page.contains("<script>"), "{path}: {page}");
        assert!(header(&answer, "content-security-policy").is_some_and(|policy| !policy.contains("unsafe")), "{path}");
        assert!(!page.contains(" style=") && !page.contains(" onclick="), "{path}: the policy allows none");
        assert_eq!(header(&answer, "cache-control"), Some("no-store"), "{path}");
    }
}

#[test]
fn links_forms_and_requests_stay_in_the_namespace() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let page = text(&node.ask("GET", "/ui/secrets/?namespace=team%2Fdev", &[("cookie", &cookie)], ""));
    let addresses: Vec<&str> = page.split("=\"/ui/").skip(1).map(|part| part.split('"').next().unwrap()).collect();
    let inside = addresses.iter().filter(|address| address.contains("namespace=team%2Fdev")).count();
    // The menu has the way up.
    let others = ["assets/", "secrets/?namespace=root", "secrets/?namespace=team"];
    assert!(
        addresses.iter().all(|to| to.contains("namespace=team%2Fdev") || others.iter().any(|other| to.starts_with(other))),
        "{addresses:?}"
    );
    assert!(inside > 10 && page.matches("method=\"get\"").count() == page.matches("name=\"namespace\" value=\"team/dev\"").count());
    let namespaces = node.namespaces.lock().clone();
    assert_eq!(
        (namespaces["sys/internal/ui/mounts"].as_str(), namespaces["sys/replication/performance/status"].as_str()),
        ("team/dev/", "")
    );

    // Capabilities are requested in the namespace of the token, whose policies include the one of the page.
    assert_eq!(namespaces["sys/capabilities-self"], "");
    let paths = node.sent.lock()["sys/capabilities-self"].1["paths"].clone();
    assert!(paths.as_array().unwrap().contains(&json!("team/dev/sys/auth")), "{paths}");
}

#[test]
fn a_user_of_a_namespace_arrives_there() {
    let mut node = FakeNode::new();
    node.answers.insert("auth/token/lookup-self".to_owned(), json!({ "data": { "namespace_path": "team/" } }));
    let sign_in = |form: &str| node.ask("POST", "/ui/sign-in", SAME_ORIGIN, &format!("with=token&token=t&{form}"));
    for (form, expected) in [
        ("", "/ui/?namespace=team"),
        ("namespace=team%2Fdev%2F", "/ui/?namespace=team%2Fdev"),
        ("namespace=other&to=%2Fui%2Fyou", "/ui/you?namespace=team"),
    ] {
        assert_eq!(header(&sign_in(form), "location"), Some(expected), "{form}");
    }
    let response = sign_in("");
    let cookie = header(&response, "set-cookie").unwrap().split(';').next().unwrap();
    node.ask("GET", "/ui/secrets/", &[("cookie", cookie)], "");
    assert_eq!(node.namespaces.lock()["sys/internal/ui/mounts"], "team/");
}

#[test]
fn listed_auth_methods_come_first_on_the_sign_in_page() {
    let mut node = FakeNode::new();
    let listed = json!({ "corp/": { "type": "userpass", "description": HOSTILE }, "unknown/": { "type": "other" } });
    node.answers.insert("sys/internal/ui/mounts".to_owned(), json!({ "data": { "auth": listed } }));
    node.answers.insert("auth/corp/login/ann".to_owned(), json!({ "auth": { "client_token": "hvs.x" } }));
    let page = text(&node.ask("GET", "/ui/sign-in", &[], ""));
    assert!(
        page.contains("<option value=\"corp/\" selected>") && page.contains("name=\"username\"") && !page.contains("<script>"),
        "{page}"
    );
    assert!(!page.contains("unknown/"), "{page}");
    let done = node.ask("POST", "/ui/sign-in", SAME_ORIGIN, "with=corp%2F&username=ann&password=p");
    assert_eq!(done.status, 303, "{}", text(&done));
    let other = text(&node.ask("POST", "/ui/sign-in", SAME_ORIGIN, "with=gone%2F&username=ann&password=p"));
    assert!(other.contains("choose another one"), "{other}");
}

#[test]
fn forms_of_other_sites_are_rejected() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let before = node.asked.lock().len();
    for headers in [&[][..], &[("sec-fetch-site", "cross-site")], &[("origin", "https://evil"), ("host", "a")]] {
        let headers: Vec<_> = headers.iter().copied().chain([("cookie", cookie.as_str())]).collect();
        assert_eq!(node.ask("POST", "/ui/do/seal", &headers, "").status, 403);
    }
    assert_eq!(node.asked.lock().len(), before, "nothing was asked of the API");
    assert_eq!(
        node.ask("POST", "/ui/do/seal", &[("sec-fetch-site", "same-origin"), ("cookie", &cookie)], "").status,
        422,
        "the API has none here"
    );
    assert!(node.asked.lock().contains(&("POST".to_owned(), "sys/seal".to_owned())));
}

#[test]
fn tasks_call_the_api_with_the_fields_of_their_form() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let headers = [SAME_ORIGIN[0], SAME_ORIGIN[1], ("cookie", cookie.as_str())];
    let saved = node.ask("POST", "/ui/secrets/tasks/?task=change&name=a", &headers, "text=new&was~text=old&item=a");
    assert_eq!((saved.status, header(&saved, "location")), (303, Some("/ui/secrets/tasks/")));
    assert_eq!(node.sent.lock()["tasks/items/a"].1, json!({ "text": "new", "item": "a" }));
    // Scripts get the address in a response that is not a redirect.
    let scripted: Vec<_> = headers.iter().copied().chain([("x-coffer-script", "yes")]).collect();
    let saved = node.ask("POST", "/ui/secrets/tasks/?task=change&name=a", &scripted, "text=new&item=a");
    assert_eq!((saved.status, header(&saved, "location")), (204, Some("/ui/secrets/tasks/")));
    let escaping = node.ask("POST", "/ui/secrets/tasks/?task=run&name=..%2F..%2Fsys%2Fseal", &headers, "");
    assert!(escaping.status == 422 && text(&escaping).contains("not valid in a path"), "{}", text(&escaping));
}

#[test]
fn users_without_a_session_sign_in_and_return_to_their_page() {
    let node = FakeNode::new();
    let asked = node.ask("GET", "/ui/secrets/kv/a?versions", &[], "");
    assert_eq!((asked.status, header(&asked, "location")), (303, Some("/ui/sign-in?to=%2Fui%2Fsecrets%2Fkv%2Fa%3Fversions")));
    let headers = [("sec-fetch-site", "same-origin")];
    let back = |to: &str| {
        header(&node.ask("POST", "/ui/sign-in", &headers, &format!("with=token&token=t&to={to}")), "location").unwrap().to_owned()
    };
    assert_eq!(back("%2Fui%2Fsecrets%2Fkv%2Fa"), "/ui/secrets/kv/a");
    assert_eq!(back("https%3A%2F%2Fevil"), "/ui/");
    assert_eq!(back("%2F%2Fevil"), "/ui/");
    // A link on another site sends no cookie: the page redirects to itself, and the browser then sends the cookie.
    let arrived = node.ask("GET", "/ui/secrets/", &[("sec-fetch-site", "cross-site")], "");
    assert!(text(&arrived).contains("http-equiv=\"refresh\""));
}

#[test]
fn a_sealed_node_shows_the_unseal_page() {
    let mut node = FakeNode::new();
    node.answers.insert("sys/seal-status".to_owned(), json!({ "initialized": true, "sealed": true, "t": 3, "n": 5, "progress": 1 }));
    assert_eq!(header(&node.ask("GET", "/ui/secrets/", &[], ""), "location"), Some("/ui/unseal"));
    let page = text(&node.ask("GET", "/ui/unseal", &[], ""));
    assert!(page.contains("1/3 keys provided") && !page.contains("<script>"), "{page}");
    node.answers.insert("sys/seal-status".to_owned(), json!({ "initialized": false, "sealed": true, "t": 0 }));
    assert_eq!(header(&node.ask("GET", "/ui/", &[], ""), "location"), Some("/ui/init"));
}

const SAME_ORIGIN: &[(&str, &str)] = &[("sec-fetch-site", "same-origin"), ("origin", "https://a")];

#[test]
fn a_login_with_a_second_factor_completes_with_the_code() {
    let mut node = FakeNode::new();
    let any = json!({ "any": [{ "id": "m-1", "name": HOSTILE, "type": "totp", "uses_passcode": true }] });
    let wanted = json!({ "mfa_request_id": "r-1", "mfa_constraints": { HOSTILE: any } });
    node.answers.insert("auth/userpass/login/ann".to_owned(), json!({ "auth": { "client_token": "", "mfa_requirement": wanted } }));
    node.answers.insert("sys/mfa/validate".to_owned(), json!({ "auth": { "client_token": "hvs.x", "mfa_requirement": null } }));
    let asked = node.ask("POST", "/ui/sign-in", SAME_ORIGIN, "with=userpass&username=ann&password=p&to=%2Fui%2Fyou");
    let page = text(&asked);
    assert!(asked.status == 200 && page.contains("Passcode of") && !page.contains("<script>"), "{page}");
    assert!(!asked.headers.iter().any(|(_, value)| value.starts_with(b"coffer-a=")), "nobody is signed in yet");

    let form = |code: &str| {
        let wanted = super::browser::in_query(&wanted.to_string());
        format!("wanted={wanted}&to=%2Fui%2Fyou&code~m-1={code}")
    };
    let nothing = node.ask("POST", "/ui/sign-in/code", SAME_ORIGIN, &form(""));
    assert!(nothing.status == 403 && text(&nothing).contains("the passcode is missing"));
    let done = node.ask("POST", "/ui/sign-in/code", SAME_ORIGIN, &form("123+456"));
    assert_eq!((done.status, header(&done, "location")), (303, Some("/ui/you")));
    assert!(header(&done, "set-cookie").is_some_and(|cookie| cookie.starts_with("coffer-a=")));
    let sent = node.sent.lock()["sys/mfa/validate"].clone();
    assert_eq!(sent.1, json!({ "mfa_request_id": "r-1", "mfa_payload": { "m-1": ["123456"] } }));

    node.refusals.insert("sys/mfa/validate".to_owned(), (403, json!({ "errors": [HOSTILE] })));
    let wrong = node.ask("POST", "/ui/sign-in/code", SAME_ORIGIN, &form("1"));
    assert!(wrong.status == 403 && text(&wrong).contains("Passcode of") && !text(&wrong).contains("<script>"));
    assert_eq!(header(&node.ask("GET", "/ui/sign-in/code", &[], ""), "location"), Some("/ui/sign-in"));
}

#[test]
fn only_the_browser_that_started_an_oidc_login_can_complete_it() {
    let mut node = FakeNode::new();
    let page = text(&node.ask("GET", "/ui/sign-in?with=oidc", &[], ""));
    assert!(page.contains("name=\"role\"") && !page.contains("client_nonce") && page.contains("with the provider"), "{page}");
    node.answers.insert("auth/o/oidc/auth_url".to_owned(), json!({ "data": { "auth_url": "https://login.example/a?x=1&state=s" } }));
    let form = "with=oidc&mount=o&role=r&to=%2Fui%2Fyou";
    let sent = node.ask("POST", "/ui/sign-in", SAME_ORIGIN, form);
    // The content security policy blocks redirects after forms.
    assert!(sent.status == 200 && text(&sent).contains("0;url=https://login.example/a?x=1&amp;state=s"), "{}", text(&sent));
    let asked = node.sent.lock()["auth/o/oidc/auth_url"].1.clone();
    assert_eq!((&asked["role"], &asked["redirect_uri"]), (&json!("r"), &json!("https://a/ui/vault/auth/o/oidc/callback")));
    let kept = header(&sent, "set-cookie").unwrap().to_owned();
    let nonce = asked["client_nonce"].as_str().unwrap();
    assert!(nonce.len() == 32 && kept.contains(nonce) && kept.contains("HttpOnly; SameSite=Strict; Secure"), "{kept}");

    node.answers.insert("auth/o/oidc/callback".to_owned(), json!({ "auth": { "client_token": "hvs.x" } }));
    let back = "/ui/vault/auth/o/oidc/callback?state=s&code=c%26d";
    let arrived = node.ask("GET", back, &[("sec-fetch-site", "cross-site")], "");
    assert!(text(&arrived).contains("http-equiv=\"refresh\""), "the cookie comes along with the second request");
    let plain = text(&node.ask("GET", back, &[], ""));
    assert!(plain.contains(&format!("0;url={}&amp;coffer-here", back.replace('&', "&amp;"))), "{plain}");
    let cookie = kept.split(';').next().unwrap();
    let done = node.ask("GET", back, &[("cookie", cookie), ("referer", "https://a/ui/"), ("host", "a")], "");
    assert_eq!((done.status, header(&done, "location")), (303, Some("/ui/you")));
    assert!(header(&done, "set-cookie").is_some_and(|cookie| cookie.starts_with("coffer-a=") && cookie.ends_with("Secure")));
    let asked = node.sent.lock()["auth/o/oidc/callback"].0.clone();
    assert_eq!(asked, format!("/v1/auth/o/oidc/callback?client_nonce={nonce}&state=s&code=c%26d"));

    // Some providers use `form_post`, which sends no cookies: the response is stored, without signing anyone in.
    let posted = node.ask("POST", "/ui/vault/auth/o/oidc/callback", &[("sec-fetch-site", "cross-site")], "state=s%26t&id_token=i&role=x");
    assert!(text(&posted).contains("0;url=/ui/vault/auth/o/oidc/callback?state=s%26t&amp;code=no_code\""), "{}", text(&posted));
    assert_eq!(header(&posted, "set-cookie"), None);
    assert_eq!(node.sent.lock()["auth/o/oidc/callback"].1, json!({ "state": "s&t", "id_token": "i" }));

    // A form from an attacker who started the login.
    let before = node.asked.lock().iter().filter(|(_, path)| path == "auth/o/oidc/callback").count();
    let strange = node.ask("GET", &format!("{back}&coffer-here"), &[], "");
    assert!(strange.status == 403 && text(&strange).contains("no login in progress in this browser"));
    assert_eq!(node.asked.lock().iter().filter(|(_, path)| path == "auth/o/oidc/callback").count(), before);

    for (message, expected) in
        [("", "add https://a/ui/vault/auth/o/oidc/callback to its allowed_redirect_uris"), ("javascript:alert(1)", "no valid address")]
    {
        node.answers.insert("auth/o/oidc/auth_url".to_owned(), json!({ "data": { "auth_url": message } }));
        let refused = node.ask("POST", "/ui/sign-in", SAME_ORIGIN, form);
        assert!(refused.status == 403 && text(&refused).contains(expected), "{}", text(&refused));
    }
}

#[test]
fn applications_receive_users_only_at_allowed_addresses() {
    let mut node = FakeNode::new();
    let page = "/ui/vault/identity/oidc/provider/main/authorize";
    let asked = format!("{page}?client_id={IN_URL}&redirect_uri=https%3A%2F%2Fwiki%2Fcb%3Fa%3D1&scope=openid&state=s%26t&list=true");
    let to_sign_in = node.ask("GET", &asked, &[], "");
    assert_eq!(header(&to_sign_in, "location"), Some(super::browser::url("/ui/sign-in", &[("to", &asked)]).as_str()));
    let cookie = node.signed_in();
    let api = "identity/oidc/provider/main/authorize".to_owned();
    node.answers.insert(api.clone(), json!({ "code": "c", "state": "s&t" }));
    let sent = text(&node.ask("GET", &asked, &[("cookie", &cookie)], ""));
    assert!(sent.contains("0;url=https://wiki/cb?a=1&amp;code=c&amp;state=s%26t\""), "{sent}");
    let uri = node.sent.lock()[&api].0.clone();
    assert!(uri.contains("scope=openid") && !uri.contains("list="), "only what a program may ask: {uri}");

    for (error, goes) in [
        ("access_denied", true),
        ("invalid_redirect_uri", false),
        ("invalid_client_id", false),
        // The API returns these errors before it validates the address.
        ("invalid_request", false),
        ("unsupported_response_type", false),
    ] {
        node.refusals.insert(api.clone(), (400, json!({ "error": error, "error_description": HOSTILE })));
        let shown = text(&node.ask("GET", &asked, &[("cookie", &cookie)], ""));
        assert_eq!(shown.contains("http-equiv=\"refresh\""), goes, "{error}: {shown}");
        assert!(!shown.contains("<script>") && shown.contains(&format!("error={error}")) == goes, "{shown}");
    }
    node.refusals.insert(api, (400, json!({ "error": "max_age_violation", "error_description": "x" })));
    let again = node.ask("GET", &asked, &[("cookie", &cookie)], "");
    assert!(header(&again, "location").is_some_and(|to| to.starts_with("/ui/sign-in?to=%2Fui%2Fvault%2F")));
}

#[test]
fn the_address_of_a_provider_names_its_namespace() {
    let mut node = FakeNode::new();
    let api = "identity/oidc/provider/main/authorize";
    let page = format!("/ui/vault/team/dev/{api}?redirect_uri=https%3A%2F%2Fwiki%2Fcb");
    let to_sign_in = node.ask("GET", &page, &[], "");
    assert!(header(&to_sign_in, "location").is_some_and(|to| to.starts_with("/ui/sign-in?") && to.ends_with("&namespace=team%2Fdev")));
    let cookie = node.signed_in();
    node.answers.insert(api.to_owned(), json!({ "code": "c" }));
    assert!(text(&node.ask("GET", &page, &[("cookie", &cookie)], "")).contains("0;url=https://wiki/cb?code=c"));
    assert_eq!(node.namespaces.lock()[api], "team/dev/");
}

#[test]
fn the_first_form_of_a_mount_ignores_defaults_of_the_api() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let page = |path: &str| text(&node.ask("GET", path, &[("cookie", &cookie)], ""));
    assert!(page("/ui/secrets/directory/").contains("value=\"uid\""));
    assert!(page("/ui/secrets/directory/?task=connect").contains("value=\"cn\""));
}

#[test]
fn links_of_all_api_calls_lead_to_no_error_page() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let get = |path: &str| node.ask("GET", path, &[("cookie", &cookie)], "");
    let settings = text(&get("/ui/secrets/tasks/config"));
    assert!(settings.contains("Nothing is configured here yet.") && settings.contains("Change the settings"), "{settings}");
    let item = text(&get("/ui/secrets/tasks/items/a?api"));
    assert!(item.contains("?do=backup") && !item.contains("tasks/backup/a"), "{item}");
    assert_eq!(get("/ui/secrets/tasks/items/missing?api").status, 404);
}

#[test]
fn a_long_list_has_its_columns_and_buttons() {
    let mut node = FakeNode::new();
    let names: Vec<String> = (0..300).map(|at| format!("n{at}")).collect();
    node.answers.insert("tasks/items".to_owned(), json!({ "data": { "keys": names } }));
    node.answers.insert("tasks/items/n299".to_owned(), json!({ "data": { "text": "the last item" } }));
    let page = text(&node.ask("GET", "/ui/secrets/tasks/?page=5", &[("cookie", &node.signed_in())], ""));
    assert!(["the last item", "Change n299", "251–300 of 300"].iter().all(|text| page.contains(text)), "{page}");
    assert_eq!(node.asked.lock().iter().filter(|(_, path)| path.starts_with("tasks/items/")).count(), 50);
}

#[test]
fn only_the_sign_in_form_takes_the_password_of_the_user() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    for (path, expected) in [("sign-in?with=userpass", "current-password"), ("do/activate-secondary", "new-password")] {
        let page = text(&node.ask("GET", &format!("/ui/{path}"), &[("cookie", &cookie)], ""));
        assert!(page.contains(&format!("autocomplete=\"{expected}\"")), "{page}");
    }
}

#[test]
fn entities_can_be_disabled_and_added_to_groups() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    let headers = [SAME_ORIGIN[0], SAME_ORIGIN[1], ("cookie", cookie.as_str())];
    let sent = |path: &str| node.sent.lock()[path].1.clone();
    assert_eq!(node.ask("POST", "/ui/entities/e", &headers, "disabled=yes").status, 303);
    assert_eq!(sent("identity/entity/id/e"), json!({ "disabled": true }));
    assert_eq!(header(&node.ask("GET", "/ui/entities/?name=ann", &headers, ""), "location"), Some("/ui/entities/e"));

    assert_eq!(node.ask("POST", "/ui/groups/g", &headers, "what=member_entity_ids&name=ann").status, 303);
    assert_eq!(sent("identity/group/id/g"), json!({ "member_entity_ids": ["e", HOSTILE, "e"] }));
    assert_eq!(node.ask("POST", "/ui/groups/g", &headers, "what=member_entity_ids&remove=e").status, 303);
    assert_eq!(sent("identity/group/id/g"), json!({ "member_entity_ids": [HOSTILE] }));
    let nobody = text(&node.ask("POST", "/ui/groups/g", &headers, "what=member_group_ids&name=nobody"));
    assert!(nobody.contains("no group has the name nobody"), "{nobody}");

    // Unchanged fields are not sent.
    let form = "id=e&name=new&was~name=old&metadata=a%3Db&was~metadata=a%3Db";
    assert_eq!(header(&node.ask("POST", "/ui/do/change-entity?id=e", &headers, form), "location"), Some("/ui/entities/e"));
    assert_eq!(sent("identity/entity/id/e"), json!({ "name": "new" }));
}

#[test]
fn replication_has_the_words_of_the_page_and_names_its_kind() {
    let mut node = FakeNode::new();
    let cookie = node.signed_in();
    let headers = [SAME_ORIGIN[0], SAME_ORIGIN[1], ("cookie", cookie.as_str())];
    let warnings = ["This cluster is being enabled. Vault will be unavailable for a brief period.", "Another warning."];
    let response = json!({ "warnings": warnings, "data": { "check_version": "ok: both are 2.0.1" } });
    node.answers.insert("sys/replication/dr/primary/enable".to_owned(), response);
    let preview = text(&node.ask("GET", "/ui/do/dr-enable-primary", &headers, ""));
    assert!(preview.contains("Another warning.") && !preview.contains("unavailable"), "{preview}");
    assert!(preview.contains(concat!("API version 2.0.1; this node runs Coffer ", env!("CARGO_PKG_VERSION"))), "{preview}");
    node.answers.insert("sys/replication/dr/primary/enable".to_owned(), json!({ "warnings": warnings }));
    let done = node.ask("POST", "/ui/do/dr-enable-primary", &headers, "~sure=yes");
    let message = super::browser::in_query("This site is a DR primary now.\nAnother warning.");
    assert!(
        header(&done, "set-cookie").is_some_and(|cookie| cookie.contains(&format!("={message};"))),
        "{:?}",
        header(&done, "set-cookie")
    );

    for (performance, dr, expected) in [
        (
            "secondary",
            "disabled",
            [
                "<h1>Performance Secondary",
                "<strong>Disaster recovery",
                "\"button\" href=\"/ui/do/dr-enable-primary\">Make this site a DR primary",
            ],
        ),
        ("disabled", "secondary", ["<h1>DR Secondary", "<strong>DR Secondary", "Promote this DR secondary"]),
        ("disabled", "disabled", ["<h1>Replication", "Become a performance secondary", "Become a DR secondary"]),
    ] {
        for (kind, mode) in [("performance", performance), ("dr", dr)] {
            node.answers.insert(format!("sys/replication/{kind}/status"), json!({ "data": { "mode": mode } }));
        }
        let page = text(&node.ask("GET", "/ui/replication", &headers, ""));
        assert!(expected.iter().all(|text| page.contains(text)), "{performance} {dr}: {page}");
    }
}

#[test]
fn only_a_current_report_without_problems_makes_the_light_green() {
    let mut node = FakeNode::new();
    let cookie = node.signed_in();
    for kind in ["performance", "dr"] {
        node.answers.insert(format!("sys/replication/{kind}/status"), json!({ "data": { "mode": "disabled" } }));
    }
    let now_ms = node.now().0;
    let report = |severity: &str, now_ms: u64| {
        let finding =
            json!({ "name": "a", "severity": severity, "message": HOSTILE, "advice": format!("`{HOSTILE}`"), "runbook": HOSTILE });
        let site = json!({ "id": HOSTILE, "state": "primary", "api_address": "javascript:1", "nodes": [{ "name": HOSTILE }] });
        json!({ "data": { "severity": severity, "survives": HOSTILE, "findings": [finding], "now_ms": now_ms, "sites": [site] } })
    };
    for (response, light) in [
        (report("notice", now_ms), "good"),
        (report("warning", now_ms), "busy"),
        (report("critical", now_ms), "bad"),
        (report("notice", now_ms - 600_000), "plain"),
        (report("unknown severity", now_ms), "plain"),
        (json!({}), "plain"),
    ] {
        node.answers.insert("sys/health/report".to_owned(), response);
        for path in ["/ui/secrets/", "/ui/status", "/ui/replication/sites"] {
            let page = text(&node.ask("GET", path, &[("cookie", &cookie)], ""));
            assert!(page.contains(&format!("<summary><span class=\"light {light}\">")), "{path} {light}: {page}");
            assert_eq!(page.matches("role=\"alert\"").count(), usize::from(light == "bad"), "{path}: {page}");
            assert!(!page.contains("<script>") && !page.contains("javascript:"), "{path}: {page}");
        }
    }
}

#[test]
fn a_key_share_is_sent_to_all_nodes() {
    let mut node = FakeNode::new();
    let sealed = json!({ "initialized": true, "sealed": true, "t": 3, "n": 5, "progress": 1 });
    node.answers.insert("sys/seal-status".to_owned(), sealed.clone());
    node.answers.insert("sys/unseal".to_owned(), json!({ "sealed": false }));
    node.peer = Some(sealed);
    let page = text(&node.ask("POST", "/ui/unseal", SAME_ORIGIN, "key=abc"));
    assert!(page.contains("Others are still sealed") && page.contains("1/3 keys provided") && !page.contains("<script>"), "{page}");
    assert!(node.peer_heard.lock().contains(&("sys/unseal".to_owned(), json!({ "key": "abc" }))));
    node.peer = Some(json!({ "sealed": false }));
    assert_eq!(header(&node.ask("POST", "/ui/unseal", SAME_ORIGIN, "key=abc"), "location"), Some("/ui/"));
}

#[test]
fn key_holders_can_rekey() {
    let mut node = FakeNode::new();
    let cookie = node.signed_in();
    let headers = [SAME_ORIGIN[0], SAME_ORIGIN[1], ("cookie", cookie.as_str())];
    let begun = node.ask("POST", "/ui/rekey", &headers, "begin=yes&secret_shares=2&secret_threshold=x");
    assert!(begun.status == 422 && text(&begun).contains("must be an integer"));
    node.answers.insert("sys/rekey/init".to_owned(), json!({ "started": true, "nonce": "n", "progress": 1, "required": 3 }));
    assert!(text(&node.ask("GET", "/ui/rekey", &headers, "")).contains("1/3 keys provided"));
    let made = json!({ "complete": true, "keys_base64": ["c2hhcmU="], "verification_required": true, "verification_nonce": "v" });
    node.answers.insert("sys/rekey/update".to_owned(), made);
    let page = text(&node.ask("POST", "/ui/rekey", &headers, "key=abc&nonce=n"));
    assert!(page.contains("c2hhcmU=") && page.contains("Verify the new shares") && !page.contains("Root token"), "{page}");
    assert_eq!(node.sent.lock()["sys/rekey/update"].1, json!({ "key": "abc", "nonce": "n" }));

    let status = json!({ "started": true, "nonce": "n", "progress": 3, "required": 3, "verification_nonce": "v" });
    node.answers.insert("sys/rekey/init".to_owned(), status);
    node.answers.insert("sys/rekey/verify".to_owned(), json!({ "started": true, "t": 2, "progress": 1, "complete": true }));
    let page = text(&node.ask("GET", "/ui/rekey", &headers, ""));
    assert!(page.contains("1/2 keys provided") && page.contains("value=\"v\""), "{page}");
    assert_eq!(header(&node.ask("POST", "/ui/rekey", &headers, "key=abc&nonce=v"), "location"), Some("/ui/cluster"));

    node.answers.insert("sys/generate-root/update".to_owned(), json!({ "complete": true, "encoded_token": "enc" }));
    node.answers.insert("sys/decode-token".to_owned(), json!({ "data": { "token": "hvs.root" } }));
    assert!(text(&node.ask("POST", "/ui/generate-root", &headers, "key=abc&nonce=n")).contains("value=\"enc\""));
    assert!(text(&node.ask("POST", "/ui/generate-root", &headers, "encoded=enc&otp=o")).contains("hvs.root"));
}

#[test]
fn a_snapshot_upload_is_forwarded_without_parsing() {
    let node = FakeNode::new();
    let cookie = node.signed_in();
    for (headers, expected) in
        [(SAME_ORIGIN, None), (&[("cookie", cookie.as_str()), SAME_ORIGIN[0]][..], Some("/v1/sys/storage/raft/snapshot-force"))]
    {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
        let request = Request { method: "POST".to_owned(), uri: format!("{}?force", super::RESTORE), headers, ..Request::default() };
        let given = match block_on(Ui::default().handle(&node, &request)) {
            UiResponse::OfApi(request) => Some(request.uri),
            UiResponse::Page(_) => None,
        };
        assert_eq!(given.as_deref(), expected);
    }
}
