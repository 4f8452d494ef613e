//! Managed keys in the KMS of moto.

use serde_json::json;

use crate::support::managed_keys::check_authority;
use crate::support::move_out::Api;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::moto::Moto;

#[test]
fn all_nodes_sign_with_a_key_in_aws_kms() {
    let moto = Moto::start(None);
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "managed-aws", 3);
    let (api, endpoint) = (Api::of(&cluster), format!("http://{}", moto.address));
    let entry = json!({
        "kms_key": "alias/ca", "key_type": "ECDSA", "curve": "P256", "allow_generate_key": true,
        "access_key": "id", "secret_key": "secret", "endpoint": endpoint,
    });
    api.put("sys/managed-keys/awskms/ca", entry);
    let tested = api.put("sys/managed-keys/awskms/ca/test/sign", json!({}));
    assert_eq!(tested["data"]["nodes"].as_object().unwrap().values().collect::<Vec<_>>(), ["ok"; 3]);
    check_authority(api, folder.path(), "ca");
}
