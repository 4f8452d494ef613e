#!/usr/bin/env python3
"""Fills an OpenBao server on loopback and writes its backup: fill.py BAO_BINARY POSTGRES_URL OUTPUT_PREFIX

Writes PREFIX.snap, PREFIX.keys.json and PREFIX.seen.json (what the API returns for the same content).
"""
import json, subprocess, sys, tempfile, time, urllib.error, urllib.request

BAO, PG, OUT = sys.argv[1:]
PORT = 18290
PASSWORD_POLICY = 'length = 12\nrule "charset" { charset = "abcdefgh" }'
DAY = 86400

def call(method, path, body=None, token=None, raw=False):
    request = urllib.request.Request(f"http://127.0.0.1:{PORT}/v1/{path}", method=method, data=None if body is None else json.dumps(body).encode())
    if token: request.add_header("X-Vault-Token", token)
    try:
        with urllib.request.urlopen(request, timeout=30) as response: data = response.read()
    except urllib.error.HTTPError as error:
        raise SystemExit(f"{method} {path}: {error.code} {error.read().decode()}")
    return data if raw else json.loads(data or b"{}")

def openssl(*args, stdin=None):
    return subprocess.run(["openssl", *args], input=stdin, capture_output=True, check=True, text=True).stdout

folder = tempfile.mkdtemp(prefix="bao-")
with open(f"{folder}/bao.hcl", "w") as config:
    config.write(f'''storage "raft" {{ path = "{folder}" node_id = "one" }}
listener "tcp" {{ address = "127.0.0.1:{PORT}" tls_disable = true }}
api_addr = "http://127.0.0.1:{PORT}"
cluster_addr = "http://127.0.0.1:{PORT + 1}"
default_lease_ttl = "768h"
max_lease_ttl = "800000h"
audit "file" "declared" {{ options {{ file_path = "/dev/null" }} }}
''')
server = subprocess.Popen([BAO, "server", f"-config={folder}/bao.hcl"], stdout=open(f"{folder}/log", "w"), stderr=subprocess.STDOUT)
try:
    for _ in range(100):
        try: call("GET", "sys/seal-status"); break
        except (urllib.error.URLError, SystemExit): time.sleep(0.1)
    keys = call("PUT", "sys/init", {"secret_shares": 3, "secret_threshold": 2})
    for share in keys["keys"][:2]: call("PUT", "sys/unseal", {"key": share})
    root = keys["root_token"]
    for _ in range(100):
        if not call("GET", "sys/seal-status")["sealed"] and subprocess.run(["curl", "-sf", f"http://127.0.0.1:{PORT}/v1/sys/health"], capture_output=True).returncode == 0: break
        time.sleep(0.2)
    write = lambda path, /, **body: call("POST", path, body, root)
    read = lambda path: call("GET", path, token=root)
    seen = {}

    write("sys/policies/acl/reader", policy='path "kv/*" { capabilities = ["read"] }')
    write("sys/policies/password/letters", policy=PASSWORD_POLICY)
    for kind in ["pki", "ssh", "totp", "database", "rabbitmq", "kubernetes"]: write(f"sys/mounts/{kind}", type=kind)
    for kind in ["jwt", "kubernetes", "cert", "userpass"]: write(f"sys/auth/{kind}", type=kind)

    write("pki/config/cluster", path="https://pki.example.com/v1/pki", aia_path="https://pki.example.com/v1/pki")
    write("pki/root/generate/internal", common_name="Sample Root", key_type="ec", issuer_name="root", ttl=f"{600000}h")
    write("pki/roles/web", allowed_domains=["example.com"], allow_subdomains=True, key_type="ec", max_ttl="72h", organization=["Sample"], key_usage=[], not_before_duration="45s")
    write("pki/config/acme", enabled=True, allowed_roles=["web"], default_directory_policy="role:web", eab_policy="new-account-required")
    write("pki/config/auto-tidy", enabled=True, tidy_cert_store=True, interval_duration="24h", safety_buffer="48h")
    write("pki/config/crl", expiry="48h", auto_rebuild=True)
    eab = write("pki/acme/new-eab")["data"]
    eab_by_role = write("pki/roles/web/acme/new-eab")["data"]

    write("ssh/config/ca", generate_signing_key=True, key_type="ssh-ed25519")
    write("ssh/roles/user", key_type="ca", allow_user_certificates=True, allowed_users="*", default_user="ops", ttl="30m", max_ttl="2h", allowed_user_key_lengths={"rsa": [2048, 4096], "ed25519": 0}, default_extensions={"permit-pty": ""}, allowed_extensions="permit-pty")
    write("ssh/roles/otp", key_type="otp", default_user="ops", cidr_list="10.0.0.0/8", port=2222)
    write("ssh/config/zeroaddress", roles=["otp"])
    write("ssh/creds/otp", ip="10.0.0.5")

    write("totp/keys/given", key="GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", issuer="sample", account_name="b@example.com", digits=8, algorithm="SHA256", period="60s", skew=0)
    write("totp/keys/made", generate=True, issuer="sample", account_name="a@example.com", exported=False)

    write("database/config/pg", plugin_name="postgresql-database-plugin", connection_url="postgresql://{{username}}:{{password}}@" + PG, username="postgres", password="sample-pw", allowed_roles=["ro", "app"], password_policy="letters", max_open_connections=3, root_rotation_statements=["ALTER ROLE x"])
    write("database/roles/ro", db_name="pg", creation_statements=["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';"], revocation_statements=["DROP ROLE \"{{name}}\";"], default_ttl="1h", max_ttl="700000h")
    write("database/static-roles/app", db_name="pg", username="app", rotation_period=f"{20000 * DAY}s", rotation_statements=["ALTER ROLE \"{{name}}\" WITH PASSWORD '{{password}}';"])
    lease = read("database/creds/ro")
    lease = {**lease, "renewed": write("sys/leases/renew", lease_id=lease["lease_id"], increment=f"{600000 * 3600}")}

    write("rabbitmq/config/connection", connection_uri="http://mq.example.com:15672", username="admin", password="sample-pw", verify_connection=False, password_policy="letters")
    write("rabbitmq/config/lease", ttl="30m", max_ttl="1h")
    write("rabbitmq/roles/web", vhosts='{"/":{"write": ".*", "read": ".*"}}', vhost_topics='{"/":{"amq.topic":{"write":".*","read":"a"}}}', tags="monitoring")

    private = openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout")
    public = openssl("ec", "-pubout", stdin=private)
    with open(f"{folder}/key.pem", "w") as file: file.write(private)
    authority = openssl("req", "-x509", "-new", "-key", f"{folder}/key.pem", "-subj", "/CN=Sample client CA", "-days", "20000")
    write("kubernetes/config", kubernetes_host="https://k8s.example.com", service_account_jwt="sample", kubernetes_ca_cert=authority, disable_local_ca_jwt=True)
    write("kubernetes/roles/dev", allowed_kubernetes_namespaces=["*"], service_account_name="dev", token_default_ttl="10m", token_default_audiences=["k8s"])

    write("auth/jwt/config", jwt_validation_pubkeys=[public], bound_issuer="https://id.example.com", default_role="ci")
    write("auth/jwt/role/ci", role_type="jwt", user_claim="sub", bound_audiences=["ci"], bound_claims={"repo": ["a", "b"]}, claim_mappings={"team": "team"}, token_policies=["reader"], token_ttl="10m", token_max_ttl="1h", clock_skew_leeway="2m", expiration_leeway=-1, groups_claim="groups")
    write("auth/jwt/role/old", role_type="jwt", user_claim="sub", bound_subject="x", policies=["reader"], ttl="5m")
    write("auth/kubernetes/config", kubernetes_host="https://k8s.example.com", kubernetes_ca_cert=authority, disable_local_ca_jwt=True, pem_keys=[public])
    write("auth/kubernetes/role/pod", bound_service_account_names=["app"], bound_service_account_namespaces=["default"], audience="bao", token_policies=["reader"], alias_name_source="serviceaccount_name")
    write("auth/cert/config", disable_binding=True)
    write("auth/cert/certs/web", certificate=authority, allowed_common_names=["*.example.com"], required_extensions=["1.2.3.4:a*"], token_policies=["reader"], token_period="1h", display_name="web client")

    # MFA for one user of userpass, identity OIDC, and a group.
    write("auth/userpass/users/carol", password="sample-carol", token_policies="reader")
    accessor = read("sys/auth")["data"]["userpass/"]["accessor"]
    entity = write("identity/entity", name="carol", policies=["reader"])["data"]["id"]
    write("identity/entity-alias", name="carol", canonical_id=entity, mount_accessor=accessor)
    group = write("identity/group", name="staff", member_entity_ids=[entity])["data"]["id"]
    method = write("identity/mfa/method/totp", issuer="sample", method_name="phone", algorithm="SHA256", digits=6, period="30s", max_validation_attempts=7)["data"]["method_id"]
    totp = write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)["data"]["url"]
    write("identity/mfa/login-enforcement/staff", mfa_method_ids=[method], identity_group_ids=[group])
    write("identity/oidc/config", issuer="https://vault.example.com")
    write("identity/oidc/key/sample", allowed_client_ids=["*"], rotation_period="200000h", verification_ttl="200000h", algorithm="ES256")
    write("identity/oidc/role/svc", key="sample", ttl="150000h", template='{"who": {{identity.entity.name}}}')
    write("identity/oidc/assignment/staff", group_ids=[group])
    write("identity/oidc/scope/groups", template='{"groups": {{identity.entity.groups.names}}}', description="Groups of the user")
    write("identity/oidc/client/app", key="sample", redirect_uris=["https://app.example.com/cb"], assignments=["staff"], id_token_ttl="1h", access_token_ttl="2h")
    write("identity/oidc/client/spa", key="default", redirect_uris=["https://spa.example.com/cb"], assignments=["allow_all"], client_type="public")
    client = read("identity/oidc/client/app")["data"]
    write("identity/oidc/provider/main", allowed_client_ids=[client["client_id"]], scopes_supported=["groups"], issuer="https://vault.example.com")
    write("auth/userpass/users/dave", password="sample-dave")
    write("sys/policies/acl/token", policy='path "identity/oidc/token/*" { capabilities = ["read"] }')
    write("auth/userpass/users/dave", token_policies="token")
    dave = write("auth/userpass/login/dave", password="sample-dave")["auth"]["client_token"]
    id_token = call("GET", "identity/oidc/token/svc", token=dave)["data"]["token"]

    write("sys/quotas/rate-limit/all", rate=5000)
    write("sys/quotas/rate-limit/login", rate=4000, path="auth/userpass/login/*", interval="2s", block_interval="10s")
    write("sys/quotas/config", rate_limit_exempt_paths=["sys/health", "sys/metrics"], enable_rate_limit_response_headers=True)
    write("sys/config/cors", allowed_origins=["https://ui.example.com"], allowed_headers=["X-Custom"])
    write("sys/config/ui/headers/X-Sample", values=["one", "two"])
    write("sys/config/auditing/request-headers/X-Forwarded-For", hmac=True)
    for path in """pki/config/acme pki/config/auto-tidy pki/config/crl pki/config/cluster pki/roles/web pki/issuer/root ssh/config/ca ssh/roles/user ssh/roles/otp ssh/config/zeroaddress
            totp/keys/given totp/keys/made database/config/pg database/roles/ro database/static-roles/app database/static-creds/app rabbitmq/config/lease rabbitmq/roles/web
            kubernetes/config kubernetes/roles/dev auth/jwt/config auth/jwt/role/ci auth/jwt/role/old auth/kubernetes/config auth/kubernetes/role/pod auth/cert/config auth/cert/certs/web
            identity/mfa/login-enforcement/staff identity/oidc/config identity/oidc/key/sample identity/oidc/role/svc identity/oidc/assignment/staff identity/oidc/scope/groups
            identity/oidc/client/app identity/oidc/client/spa identity/oidc/provider/main sys/quotas/rate-limit/all sys/quotas/rate-limit/login sys/quotas/config sys/config/cors
            sys/config/ui/headers/X-Sample sys/config/auditing/request-headers/X-Forwarded-For sys/audit""".split() + [f"identity/mfa/method/totp/{method}", f"identity/entity/id/{entity}"]:
        seen[path] = read(path)["data"]
    seen["audit hash"] = write("sys/audit-hash/declared", input="carried over")["data"]["hash"]
    seen["eab"] = [eab, eab_by_role]
    seen["lease"] = {"lease_id": lease["lease_id"], "username": lease["data"]["username"], "lookup": write("sys/leases/lookup", lease_id=lease["lease_id"])["data"]}
    seen["mfa"] = {"entity": entity, "method": method, "url": totp}
    seen["oidc"] = {"token": id_token, "keys": read("identity/oidc/.well-known/keys")["keys"]}
    with open(f"{OUT}.snap", "wb") as file: file.write(call("GET", "sys/storage/raft/snapshot", token=root, raw=True))
    with open(f"{OUT}.keys.json", "w") as file: json.dump({"root_token": root, "shares_hex": keys["keys"], "threshold": 2}, file, indent=1)
    with open(f"{OUT}.seen.json", "w") as file: json.dump(seen, file, indent=1, sort_keys=True)
finally:
    server.terminate()
    server.wait()
