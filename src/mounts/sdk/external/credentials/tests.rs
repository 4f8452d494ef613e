//! Sources and their cache, with in-memory services that reject what the real ones reject.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::*;
use crate::external::aws::AwsService;
use crate::external::web::{self, RecordedRequest};
use crate::external::{ConnectionStream, HttpRequest, HttpResponse, TestConnector, TlsTrust};
use coffer_types::{Secret, Timestamp, Ttl};

const ORIGIN: &str = "http://service.example";
/// 2026-01-01T00:00:00Z.
const START: Timestamp = Timestamp(1_767_225_600_000);
const EXPIRATION: &str = "2026-01-01T00:30:00Z";

struct Service(Arc<TestConnector>);

impl Service {
    fn new(respond: impl Fn(&RecordedRequest) -> (u16, Value) + Send + Sync + 'static) -> Self {
        let connector = TestConnector::default();
        web::serve(&connector, "service.example", 80, respond);
        Self(Arc::new(connector))
    }

    async fn get<S: CredentialSource>(&self, cache: &CredentialCache<S>, seconds: u64) -> Result<S::Credentials, String> {
        cache.get(&(self.0.clone() as Arc<dyn Connector>), START.plus(Ttl(seconds))).await.map_err(|error| error.0)
    }

    /// Returns the credentials, and checks that they are renewed after `seconds` and not earlier.
    async fn check_renewal<S: CredentialSource>(&self, cache: &CredentialCache<S>, seconds: u64) -> S::Credentials {
        let credentials = self.get(cache, 0).await.unwrap();
        let requests = self.0.called().len();
        self.get(cache, seconds - 1).await.unwrap();
        assert_eq!(self.0.called().len(), requests, "renewed too early");
        self.get(cache, seconds).await.unwrap();
        assert!(self.0.called().len() > requests, "not renewed");
        credentials
    }
}

fn header<'r>(request: &'r RecordedRequest, name: &str) -> &'r str {
    request.headers.get(name).map_or("", |value| value.to_str().unwrap())
}

fn form(text: &str) -> Value {
    json!(url::form_urlencoded::parse(text.as_bytes()).collect::<HashMap<_, _>>())
}

fn token_file(token: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, token).unwrap();
    file
}

fn role_credentials() -> Value {
    json!({ "AccessKeyId": "id", "SecretAccessKey": "secret", "Token": "session", "Expiration": EXPIRATION })
}

#[track_caller]
fn check_key(key: &AwsCredentials) {
    assert_eq!([&key.access_key, key.secret_key.expose(), key.session_token.as_ref().unwrap().expose()], ["id", "secret", "session"]);
}

#[tokio::test]
async fn a_web_identity_sends_the_current_token_of_its_file() {
    let sts = Service::new(|request| {
        let expected = json!({ "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": "arn:role", "RoleSessionName": "node", "WebIdentityToken": "new.jwt" });
        if request.method != "POST" || !request.authorization.is_empty() || form(&request.body) != expected {
            return (
                400,
                json!("<ErrorResponse><Error><Code>ExpiredTokenException</Code><Message>Token expired</Message></Error></ErrorResponse>"),
            );
        }
        let key = "<AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken>";
        (200, json!(format!("<Credentials>{key}<Expiration>{EXPIRATION}</Expiration></Credentials>")))
    });
    let (file, role) =
        (token_file("old.jwt"), AwsRole { arn: "arn:role".into(), session_name: "node".into(), sts: AwsService::sts("eu-west-1", ORIGIN) });
    let cache = CredentialCache::new(AwsSource::WebIdentity { role, token_file: file.path().into() });
    let expected =
        "no credentials from the web identity for arn:role: AWS refuses AssumeRoleWithWebIdentity: ExpiredTokenException: Token expired";
    assert_eq!(sts.get(&cache, 0).await.unwrap_err(), expected);
    for (content, part) in [("\n".to_owned(), "the file is empty"), ("x".repeat(64 * 1024 + 1), "more than 65536 bytes")] {
        std::fs::write(&file, content).unwrap();
        assert!(sts.get(&cache, 0).await.unwrap_err().ends_with(part));
    }
    std::fs::write(&file, "new.jwt\n").unwrap();
    check_key(&sts.check_renewal(&cache, 25 * 60).await);
}

#[tokio::test]
async fn a_container_presents_its_token_and_errors_omit_the_path() {
    let agent = Service::new(|request| match (request.path.as_str(), request.authorization.as_str()) {
        ("/v2/credentials/task", "token") => (200, role_credentials()),
        _ => (400, json!("Service account token is invalid\n")),
    });
    let cache = |token| CredentialCache::new(AwsSource::Container { url: format!("{ORIGIN}/v2/credentials/task"), token });
    let file = token_file("token");
    check_key(&agent.check_renewal(&cache(Some(ContainerToken::File(file.path().into()))), 25 * 60).await);
    check_key(&agent.get(&cache(Some(ContainerToken::Value(Secret::new("token".to_owned())))), 0).await.unwrap());
    let expected = "no credentials from the container's agent: the metadata service returned 400: Service account token is invalid";
    assert_eq!(agent.get(&cache(None), 0).await.unwrap_err(), expected);
}

#[tokio::test]
async fn an_instance_role_is_read_in_a_session() {
    let metadata = |document: Option<Value>| {
        Service::new(move |request| match (request.method.as_str(), request.path.as_str(), &document) {
            ("PUT", "/latest/api/token", _) if header(request, "x-aws-ec2-metadata-token-ttl-seconds").parse::<u16>().is_ok() => {
                (200, json!("s"))
            }
            _ if header(request, "x-aws-ec2-metadata-token") != "s" => (401, json!("")),
            ("GET", "/latest/meta-data/iam/security-credentials/", Some(_)) => (200, json!("nodes")),
            ("GET", "/latest/meta-data/iam/security-credentials/nodes", Some(document)) => (200, document.clone()),
            _ => (404, json!("")),
        })
    };
    let cache = CredentialCache::new(AwsSource::Instance { origin: ORIGIN.into() });
    for (document, part) in [
        (None, "are configured): cannot read the name of the role: the metadata service returned 404"),
        (Some(json!({ "Code": "AssumeRoleUnauthorizedAccess" })), "returned the code AssumeRoleUnauthorizedAccess"),
        (Some(json!({ "Code": "Success", "AccessKeyId": "id" })), "has no SecretAccessKey"),
        (Some(json!("<html>")), "is not JSON"),
    ] {
        let error = metadata(document).get(&cache, 0).await.unwrap_err();
        assert!(error.contains(part), "{error}");
    }
    check_key(&metadata(Some(role_credentials())).check_renewal(&cache, 25 * 60).await);
}

fn azure(source: AzureSource) -> CredentialCache<AzureIdentity> {
    CredentialCache::new(AzureIdentity { source, resource: "https://vault.example".into() })
}

#[tokio::test]
async fn a_workload_identity_sends_its_token_as_an_assertion() {
    let entra = Service::new(|request| {
        let expected = json!({
            "grant_type": "client_credentials", "client_id": "app", "scope": "https://vault.example/.default", "client_assertion": "new.jwt",
            "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
        });
        match form(&request.body) == expected {
            true => (200, json!({ "access_token": "t", "expires_in": 3599 })),
            false => (401, json!({ "error": "invalid_client" })),
        }
    });
    let file = token_file("old.jwt");
    let cache = azure(AzureSource::WorkloadIdentity { token_url: ORIGIN.into(), client_id: "app".into(), token_file: file.path().into() });
    assert_eq!(
        entra.get(&cache, 0).await.unwrap_err(),
        format!("no credentials from the workload identity: {ORIGIN} returned 401: invalid_client")
    );
    std::fs::write(&file, "new.jwt").unwrap();
    assert_eq!(entra.check_renewal(&cache, 3599 - 300).await.expose(), "t");
}

#[tokio::test]
async fn managed_identities_are_selected_by_their_client_id() {
    let metadata = Service::new(|request| {
        let (path, query) = request.path.split_once('?').unwrap();
        let query = form(query);
        let lifetime = match (path, query["api-version"].as_str().unwrap()) {
            _ if query["resource"] != "https://vault.example" => return (400, json!({ "error": "invalid_resource" })),
            ("/metadata/identity/oauth2/token", "2018-02-01") if header(request, "metadata") == "true" => 86_400,
            ("/msi/token", "2019-08-01") if header(request, "x-identity-header") == "h" => 900,
            _ => return (400, json!({ "error": "invalid_request" })),
        };
        let token = query["client_id"].as_str().unwrap_or("system");
        (200, json!({ "access_token": token, "expires_in": "86400", "expires_on": (START.secs() + lifetime).to_string() }))
    });
    let instance = azure(AzureSource::Instance { origin: ORIGIN.into(), client_id: None });
    assert_eq!(metadata.check_renewal(&instance, 3600).await.expose(), "system");
    let app = azure(AzureSource::AppService {
        url: format!("{ORIGIN}/msi/token"),
        header: Secret::new("h".to_owned()),
        client_id: Some("user".into()),
    });
    assert_eq!(metadata.check_renewal(&app, 600).await.expose(), "user");
}

/// Connector whose HTTP proxy is unreachable.
struct BehindProxy(Arc<TestConnector>);

#[async_trait]
impl Connector for BehindProxy {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        self.0.connect(host, port).await
    }
    async fn send_http(&self, _: HttpRequest, _: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        Err(ExternalError::new("the proxy was used"))
    }
    async fn secure(&self, stream: Box<dyn ConnectionStream>, _: &str, _: &TlsTrust) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Ok(stream)
    }
}

#[tokio::test]
async fn the_metadata_server_is_called_without_a_proxy() {
    let metadata = Service::new(|request| match (request.path.as_str(), header(request, "metadata-flavor")) {
        ("/computeMetadata/v1/instance/service-accounts/default/token", "Google") => {
            (200, json!({ "access_token": "t", "expires_in": 1000 }))
        }
        _ => (403, json!("Missing Metadata-Flavor:Google header")),
    });
    let cache = CredentialCache::new(GoogleSource::MetadataServer { origin: ORIGIN.into() });
    metadata.check_renewal(&cache, 700).await;
    cache.invalidate();
    let connector: Arc<dyn Connector> = Arc::new(BehindProxy(metadata.0.clone()));
    assert_eq!((cache.get(&connector, START).await.unwrap().expose().as_str(), metadata.0.called().len()), ("t", 3));
}
