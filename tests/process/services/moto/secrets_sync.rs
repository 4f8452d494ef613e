//! The destination `aws-sm` of secrets sync.

use serde_json::{Value, json};

use crate::support::aws::{OWN, query};
use crate::support::move_out::Api;
use crate::support::secrets_sync::{associate, check_error, check_named_destination, enable_kv, put, wait_until_idle};
use coffer_testkit::WithoutCloud;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::moto::{Moto, between};

const CLOUD: &str = "sys/sync/destinations/aws-sm/cloud";

fn fields(moto: &Moto) -> Value {
    let endpoint = format!("http://{}", moto.address);
    json!({ "access_key_id": "id", "secret_access_key": "key", "region": "eu-west-1", "endpoint": endpoint, "disable_strict_networking": true })
}

fn text_of(moto: &Moto, name: &str) -> Option<String> {
    let body = json!({ "SecretId": name }).to_string();
    let response = moto.try_call("secretsmanager", "secretsmanager.GetSecretValue", "application/x-amz-json-1.1", &body).ok()?;
    serde_json::from_str::<Value>(&response).unwrap()["SecretString"].as_str().map(str::to_owned)
}

#[test]
fn secrets_manager_keeps_the_copies_of_a_folder() {
    let (moto, folder) = (Moto::start(None), tempfile::tempdir().unwrap());
    let mut cluster = Cluster::start(folder.path(), "hq", 1);
    enable_kv(Api::of(&cluster));
    let accessor = Api::of(&cluster).get("sys/mounts/secret")["accessor"].as_str().unwrap().to_owned();
    let value_of = |name: &str| Some(serde_json::from_str::<Value>(&text_of(&moto, name)?).unwrap()["v"].as_str()?.to_owned());
    check_named_destination(folder.path(), &mut cluster, ("aws-sm", &fields(&moto)), |path| format!("vault/{accessor}/{path}"), value_of);
}

#[test]
fn each_field_has_a_copy_that_boto3_reads() {
    let (moto, folder) = (Moto::start(None), tempfile::tempdir().unwrap());
    let cluster = Cluster::start(folder.path(), "hq", 1);
    let hq = Api::of(&cluster);
    enable_kv(hq);
    hq.put(CLOUD, fields(&moto));
    let options = json!({ "granularity": "secret-key", "secret_name_template": "{{ .SecretPath }}/{{ .SecretKey }}", "custom_tags": { "team": "a" } });
    assert_eq!(hq.put(CLOUD, options)["data"]["options"]["granularity_level"], "secret-key");
    hq.call("POST", "secret/data/db", r#"{"data":{"user name":"zoë","price":1.10,"old":"x"}}"#);
    associate(hq, CLOUD, "db");
    let entries = hq.get(&format!("{CLOUD}/associations"))["associated_secrets"].take();
    assert_eq!(Vec::from_iter(entries.as_object().unwrap().values().map(|entry| &entry["sub_key"])), ["old", "price", "user name"]);

    hq.call("POST", "secret/data/db", r#"{"data":{"user name":"zoë","price":2.20,"empty":""}}"#);
    let refusal = wait_until_idle(hq, CLOUD)["refusals"]["secret/db"].take();
    assert_eq!(refusal, "a value in AWS must have 1 to 65536 bytes");
    let script = "import boto3, json, sys
client = boto3.client('secretsmanager', 'eu-west-1', endpoint_url=sys.argv[1], aws_access_key_id='id', aws_secret_access_key='key')
read = lambda copy: [client.get_secret_value(SecretId=copy['Name'])['SecretString'], sorted(tag['Key'] for tag in copy['Tags'])]
print(json.dumps({copy['Name']: read(copy) for copy in client.list_secrets()['SecretList']}))";
    let output = Moto::python().args(["-c", script, &format!("http://{}", moto.address)]).without_cloud().output().unwrap();
    let copies: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let tags = ["hashicorp:vault", "team"];
    assert_eq!(copies, json!({ "db/user_name": ["zoë", tags], "db/price": ["2.20", tags] }));
}

#[test]
fn the_policy_of_vaults_manual_suffices_and_a_wrong_key_is_named() {
    let (moto, folder) = (Moto::start(Some(3)), tempfile::tempdir().unwrap());
    let actions = ["secretsmanager:Create*", "secretsmanager:Update*", "secretsmanager:Delete*", "secretsmanager:TagResource"];
    let policy = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": actions, "Resource": "*" }] }).to_string();
    let iam = |action, more: &[(&str, &str)]| query(&moto, OWN, "iam", action, &[&[("UserName", "sync")], more].concat());
    iam("CreateUser", &[]);
    iam("PutUserPolicy", &[("PolicyName", "sync"), ("PolicyDocument", &policy)]);
    let (key, mut fields) = (iam("CreateAccessKey", &[]), fields(&moto));
    let cluster = Cluster::start(folder.path(), "hq", 1);
    let hq = Api::of(&cluster);
    enable_kv(hq);
    (fields["access_key_id"], fields["verify_connection"]) = (between(&key, "<AccessKeyId>", "<").into(), true.into());
    check_error(hq, CLOUD, fields.clone(), 400, "SignatureDoesNotMatch");
    fields["secret_access_key"] = between(&key, "<SecretAccessKey>", "<").into();
    fields["secret_name_template"] = "{{ .SecretPath }}".into();
    hq.put(CLOUD, fields);
    ["a", "b"].iter().for_each(|path| put(hq, path, "first"));
    associate(hq, CLOUD, "/");
    put(hq, "a", "second");
    hq.call("DELETE", "secret/metadata/b", "");
    assert_eq!(wait_until_idle(hq, CLOUD)["refused_secrets"], 0);
    moto.skip_verification(2);
    assert_eq!(["a", "b"].map(|name| text_of(&moto, name)), [Some(r#"{"v":"second"}"#.to_owned()), None]);
}

#[test]
fn fields_narrow_the_networks_of_a_namespace_and_each_error_names_its_cause() {
    let (moto, folder) = (Moto::start(None), tempfile::tempdir().unwrap());
    let cluster = Cluster::start_with(folder.path(), "hq", 1, |node| node.configure(Node::EGRESS, ""));
    let hq = Api::of(&cluster);
    let with = |more: Value| {
        let mut fields = fields(&moto);
        fields["verify_connection"] = true.into();
        fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        fields
    };
    let port = moto.address.split_once(':').unwrap().1;
    for (more, expected) in [
        (json!({ "disable_strict_networking": false }), "add it to allowed_ports"),
        (json!({ "disable_strict_networking": false, "allowed_ports": port }), "may not connect"),
        (json!({ "allowed_ipv4_addresses": "127.0.0.2" }), "may not connect"),
        (json!({ "allowed_ipv4_addresses": "10.0.0/8" }), "is not an address"),
        (json!({ "secret_access_key": "" }), "required together"),
        (json!({ "region": "eu-west-1.example/" }), "must be a region"),
        (json!({ "granularity": "key" }), "granularity must be"),
        (json!({ "granularity": "secret-key", "secret_name_template": "a" }), "must use .SecretKey"),
        (json!({ "secret_name_template": "{{ .Secret }}" }), "secret_name_template:"),
        (json!({ "identity_token_audience": "sts" }), "Not supported"),
    ] {
        check_error(hq, CLOUD, with(more), 400, expected);
    }
    let listed = with(json!({ "disable_strict_networking": false, "allowed_ports": [port], "allowed_ipv4_addresses": "127.0.0.1/32" }));
    hq.put(CLOUD, listed.clone());
    hq.fill("sys/namespaces/tenant");
    check_error(hq, &format!("tenant/{CLOUD}"), listed, 400, "may not connect");
    let keyless = with(json!({ "access_key_id": "", "secret_access_key": "" }));
    check_error(hq, &format!("tenant/{CLOUD}"), keyless, 400, "cloud_identity_namespaces");
}
