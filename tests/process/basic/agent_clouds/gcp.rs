//! Method `gcp`, with stand-ins for the metadata server and Google's APIs.

use serde_json::{Value, json};

use crate::support::agent_clouds::{Fixture, Issuer, path_and_query, with};
use coffer_sdk::external::web;
use coffer_sdk::openssl::OpenSsl;

const WEB: &str = "web@shop.iam.gserviceaccount.com";
const JOBS: &str = "jobs@shop.iam.gserviceaccount.com";

/// Serves an instance with the account `WEB`, which may also sign as `JOBS`. Returns the host of the metadata server.
fn serve(fixture: &Fixture) -> String {
    let issuer = Issuer::new();
    let (keys, signer) = (issuer.key_set(), issuer.clone());
    let access_token = || (200, json!({ "access_token": "hunter2", "expires_in": 3599 }));
    web::serve(&fixture.apis, "www.googleapis.com", 443, move |_| (200, keys.clone()));
    web::serve(&fixture.apis, "oauth2.googleapis.com", 443, move |_| access_token());
    web::serve(&fixture.apis, "iamcredentials.googleapis.com", 443, move |request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let claims: Value = serde_json::from_str(body["payload"].as_str().unwrap()).unwrap();
        let account = claims["sub"].as_str().unwrap();
        assert_eq!(request.path, format!("/v1/projects/-/serviceAccounts/{account}:signJwt"));
        if request.authorization != "Bearer hunter2" || ![WEB, JOBS].contains(&account) {
            return (403, json!({ "error": { "status": "PERMISSION_DENIED" } }));
        }
        (200, json!({ "keyId": "k", "signedJwt": signer.sign(claims) }))
    });
    let url = fixture.serve_metadata(move |request| {
        assert_eq!(request.headers["metadata-flavor"], "Google");
        let (path, query) = path_and_query(request);
        match path.trim_start_matches("/computeMetadata/v1/instance/service-accounts/").split_once('/') {
            Some(("default", "email")) => (200, json!(WEB)),
            Some(("default", "token")) => access_token(),
            Some(("default" | WEB, "identity")) if query["format"] == "full" => {
                let instance = json!({ "project_id": "shop", "zone": "europe-west1-b", "instance_id": "7", "instance_name": "web-1" });
                let claims = json!({ "iss": "https://accounts.google.com", "aud": query["audience"], "sub": "1", "email": WEB,
                    "email_verified": true, "google": { "compute_engine": instance } });
                (200, issuer.sign(claims))
            }
            _ => (404, Value::Null),
        }
    });
    url.replace("http://", "")
}

#[test]
fn instances_and_service_accounts_log_in() {
    let fixture = Fixture::start("gcp");
    let host = serve(&fixture);
    let env = [("GCE_METADATA_HOST", host.as_str())];
    fixture.write("role/servers", json!({ "type": "gce", "bound_projects": "shop" }));
    fixture.write("role/app", json!({ "type": "iam", "bound_service_accounts": [WEB, JOBS] }));

    let gce = json!({ "type": "gce", "role": "servers" });
    assert_eq!(fixture.log_in(&gce, &env)["instance_name"], "web-1");
    fixture.log_in(&with(&gce, json!({ "service_account": WEB })), &env);
    fixture.check_failure(&with(&gce, json!({ "service_account": JOBS })), &env, "the metadata service returned 404");
    fixture.check_failure(&gce, &[], "cannot read the identity token of the instance: 127.0.0.1:0");

    let iam = json!({ "type": "iam", "role": "app" });
    let account = |changes: Value, env: &[(&str, &str)]| fixture.log_in(&with(&iam, changes), env)["service_account_email"].clone();
    assert_eq!(account(json!({}), &env), WEB);
    assert_eq!(account(json!({ "service_account": JOBS }), &env), JOBS);
    fixture.check_failure(&with(&iam, json!({ "service_account": "2" })), &env, "PERMISSION_DENIED");
    fixture.check_failure(&with(&iam, json!({ "jwt_exp": "30" })), &env, "expire within 900 seconds");

    let openssl = OpenSsl::new();
    openssl.run("genpkey -algorithm RSA -out key");
    let key = json!({ "client_email": JOBS, "private_key": openssl.read("key"), "token_uri": "https://oauth2.googleapis.com/token" });
    assert_eq!(account(json!({ "credentials": key.to_string() }), &[]), JOBS);
    assert_eq!(account(json!({}), &[("GOOGLE_APPLICATION_CREDENTIALS", &fixture.file("key.json", &key.to_string()))]), JOBS);
}
