//! Mounts without stored cloud keys. `moto_server` issues the credentials, and Vault verifies the identity tokens.

use serde_json::json;

use crate::support::mount_identity::{ROLE, bound_role, mount, start_aws};
use crate::support::move_out::Api;
use crate::support::pair::start_pair;
use crate::support::plugins::check_error;
use crate::support::vault_server::Vault;

#[test]
fn a_tenant_federates_on_a_secondary_with_tokens_that_vault_accepts() {
    let folder = tempfile::tempdir().unwrap();
    let ((moto, relay, endpoints), vault) = (start_aws(), Vault::start(folder.path()));
    let pair = start_pair(1);
    let (primary, secondary) = (Api::of(&pair.primary), Api { token: &pair.tester, ..Api::of(&pair.secondary) });
    let (id, address) = (primary.put("sys/namespaces/team", json!({}))["data"]["id"].take(), format!("http://127.0.0.1:{}", primary.port));
    primary.put("team/identity/oidc/config", json!({ "issuer": address }));
    mount(primary, "team/", &endpoints);
    // Returns once all earlier writes are replicated.
    secondary.put("sys/policies/acl/replicated", json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" }));
    let federation = json!({ "identity_token_audience": "sts.example", "role_arn": ROLE });
    check_error(secondary, "PUT team/aws/config/root", json!({ "role_arn": ROLE }), 400, "must be set together");
    secondary.put("team/aws/config/root", federation.clone());
    // Moto would require a signature for the exchange. Only one request is exempt, so the credentials must be cached.
    moto.skip_verification(1);
    secondary.fill("team/aws/creds/app\nteam/aws/creds/app");

    let exchange = String::from_utf8(relay.recordings().remove(0)).unwrap();
    let (issuer, accessor) = (format!("{address}/v1/team/identity/oidc/plugins"), primary.get("team/sys/mounts/aws")["accessor"].take());
    vault.api().put("sys/auth/jwt", json!({ "type": "jwt" }));
    vault.api().put("auth/jwt/config", json!({ "oidc_discovery_url": issuer, "bound_issuer": issuer }));
    let role = json!({ "role_type": "jwt", "user_claim": "sub", "bound_audiences": "sts.example", "bound_claims": { "/vaultproject.io/path": "aws/" },
        "bound_subject": format!("plugin-identity:{}:secret:{}", id.as_str().unwrap(), accessor.as_str().unwrap()) });
    vault.api().put("auth/jwt/role/mount", role);
    vault.api().put("auth/jwt/login", json!({ "role": "mount", "jwt": exchange.split_once("WebIdentityToken=").unwrap().1 }));

    let own_key = json!({ "identity_token_key": "cloud" });
    check_error(primary, "PUT team/sys/auth/aws/tune", own_key.clone(), 400, "does not exist");
    primary.fill("team/identity/oidc/key/cloud");
    primary.put("team/sys/auth/aws/tune", own_key);
    check_error(primary, "DELETE team/identity/oidc/key/cloud", json!({}), 400, "auth/aws/");
    check_error(primary, "PUT team/auth/aws/config/client", federation.clone(), 400, "allowed_client_ids");
    primary.put("team/identity/oidc/key/cloud", json!({ "allowed_client_ids": "sts.example" }));
    primary.put("team/auth/aws/config/client", federation);
    moto.skip_verification(1);
    primary.put("team/auth/aws/role/app", bound_role());
}
