//! PingID, with a stand-in that checks the signature of each request, and signs its responses.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;

use super::*;
use coffer_sdk::Operation::Read;
use coffer_sdk::external::web::{self, RecordedRequest};

const KEY: &[u8] = b"the key";
const FILE: &str = "#Generated\r\nuse_base64_key=dGhlIGtleQ==\r\nuse_signature=true\r\ntoken=t0ken\r\nidp_url=https://ping.example/pingid\r\n\
                    org_alias=acme\r\n\r\nadmin_url=https://admin.example\r\nauthenticator_url=https://ppm.example\r\n";

fn signature(key: &[u8], input: &str) -> String {
    URL_SAFE_NO_PAD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input.as_bytes()))
}

/// The name of the user selects the response. Users are recorded in `pushes`.
fn respond(request: &RecordedRequest, pushes: &Mutex<Vec<String>>) -> (u16, Value) {
    let (input, signed) = request.body.rsplit_once('.').unwrap();
    if request.path != "/pingid/rest/4/authonline/do" || signed != signature(KEY, input) {
        return (401, json!({ "errorId": 10001 }));
    }
    let parts: Vec<Value> = input.split('.').map(|part| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()).collect();
    let (header, body) = (&parts[1]["reqHeader"], &parts[1]["reqBody"]);
    assert_eq!(parts[0], json!({ "alg": "HS256", "org_alias": "acme", "token": "t0ken" }));
    assert_eq!([&header["orgAlias"], &header["secretKey"], &body["spAlias"], &body["authType"]], ["acme", "t0ken", "web", "CONFIRM"]);
    let user = body["userName"].as_str().unwrap();
    pushes.lock().push(user.to_owned());
    let (status, error) = match user {
        "denied" => (400, 20513),
        "offline" => (200, 30003),
        _ => (200, 200),
    };
    let client_data = if user == "replayed" { &json!("earlier") } else { &body["clientData"] };
    let payload = json!({ "responseBody": { "errorId": error, "errorMsg": user, "clientData": client_data } });
    let algorithm = if user == "unsigned" { "none" } else { "HS256" };
    let protected = json!({ "alg": algorithm, "orgAlias": "acme", "token": "t0ken" });
    let input = [protected, payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    (status, format!("{input}.{}", signature(if user == "forged" { b"other" } else { KEY }, &input)).into())
}

fn serve() -> (Arc<TestConnector>, Arc<Mutex<Vec<String>>>) {
    let (connector, pushes) = (Arc::new(TestConnector::default()), Arc::new(Mutex::default()));
    let recorded = pushes.clone();
    web::serve(&connector, "ping.example", 443, move |request| respond(request, &recorded));
    (connector, pushes)
}

fn settings(file: &str) -> Value {
    json!({ "method_name": "ping", "settings_file_base64": STANDARD.encode(file) })
}

#[tokio::test]
async fn only_a_signed_approval_of_the_request_completes_a_login() {
    let (connector, pushes) = serve();
    let test = core(&connector).await;
    let (entity, method) = (add_ann(&test, "").await, add_method(&test, "", "pingid", settings(FILE)).await);
    enforce(&test, "", "all", &[&method]).await.unwrap();
    let push = async || validate(&test, "", &begin(&test, "").await, json!({ "ping": [] })).await;

    has_token(push().await);
    has_token(log_in(&test, "", &["ping"]).await);
    refused(validate(&test, "", &begin(&test, "").await, json!({ "ping": ["123456"] })).await, "takes no passcode");
    assert_eq!(*pushes.lock(), ["ann", "ann"]);
    for (name, error) in [
        ("denied", "PingID authentication failed: denied"),
        ("offline", "PingID authentication failed: offline"),
        ("replayed", "approval of another request"),
        ("forged", "status 200 without a valid signature"),
        ("unsigned", "status 200 without a valid signature"),
    ] {
        rename(&test, "", &entity, name).await;
        refused(push().await, error);
    }
    test.data(Update, &format!("identity/mfa/method/pingid/{method}"), settings(&FILE.replace("dGhl", "AAAA"))).await;
    refused(push().await, "status 401 without a valid signature");
}

#[tokio::test]
async fn the_settings_file_is_checked_and_its_secrets_are_not_returned() {
    let test = core(&Arc::default()).await;
    let method = add_method(&test, "", "pingid", settings(FILE)).await;
    let path = format!("identity/mfa/method/pingid/{method}");
    let expected = json!({
        "id": method, "name": "ping", "type": "pingid", "namespace_id": "root", "namespace_path": "", "username_format": "",
        "idp_url": "https://ping.example/pingid", "org_alias": "acme", "use_signature": true,
        "admin_url": "https://admin.example", "authenticator_url": "https://ppm.example",
    });
    assert_eq!(json!(test.data(Read, &path, Value::Null).await), expected);
    for (file, error) in [
        (String::new(), "must be a text file in base64"),
        (FILE.repeat(50), "at most 4096 bytes"),
        (FILE.replace("token=", ""), "line 4 sets none of"),
        (FILE.replace("t0ken", ""), "token is missing"),
        (FILE.replace("dGhl", "!"), "use_base64_key is not base64"),
        (FILE.replace("https://ping", "ping"), "idp_url must be a URL"),
    ] {
        refused(test.call(Update, &path, settings(&file)).await, error);
    }
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (connector, pushes) = serve();
        let vault = start_vault(connector, "pingid", settings(&FILE.replace('\r', ""))).await;
        log_in_to_vault(&vault).await.unwrap();
        assert_eq!(*pushes.lock(), ["ann"]);
    }
}
