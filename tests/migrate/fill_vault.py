#!/usr/bin/env python3
"""Fills Vault with every engine and auth method that Coffer has, and writes its backup.

Usage, as root: unshare --net fill_vault.py VAULT_PROGRAM OUTPUT_PREFIX

Needs openssl, ktutil, initdb and postgres. Writes PREFIX.snap, PREFIX.keys.json and PREFIX.seen.json.
"""

import base64
import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from vault_server import Json, Vault, process, start, wait_for

ENGINES = "aws azure consul database gcp kubernetes ldap nomad pki rabbitmq ssh totp transit"
METHODS = "approle aws azure cert gcp github jwt kerberos kubernetes ldap oidc okta radius userpass"
# Address of external systems in settings. No server listens there, and no request needs one.
UNUSED = "127.0.0.1:18299"
TEXT = base64.b64encode(b"carried over").decode()
NUMBERS = '{"amount":1234567890123456.78,"serial":123456789012345678901234567890}'
GUID = "11111111-2222-3333-4444-555555555555"


def run(command: str, stdin: str = "") -> str:
    return subprocess.run(command.split(), input=stdin, capture_output=True, check=True, text=True).stdout


class Filler:
    """Writes objects, and records what the API returns for them."""

    def __init__(self, vault: Vault, folder: Path) -> None:
        self.vault, self.write, self.folder = vault, vault.write, folder
        self.paths: list[str] = []
        self.facts: Json = {}
        self.private_key = run("openssl genpkey -algorithm RSA")
        self.public_key = run("openssl pkey -pubout", self.private_key)
        self.authority = run("openssl req -x509 -new -key /dev/stdin -subj /CN=clients -days 20000", self.private_key)

    def store(self, path: str, /, **fields: object) -> None:
        self.write(path, **fields)
        self.paths.append(path)

    def core(self) -> None:
        self.store("sys/policies/acl/reader", policy='path "kv1/*" { capabilities = ["read"] }')
        self.store("sys/policies/password/letters", policy='length = 12\nrule "charset" { charset = "abcdefgh" }')
        self.store("sys/rotate/config", interval="2160h", max_operations=2_000_000_000)
        self.write("sys/rotate")
        self.write("sys/internal/counters/config", enabled="disable", retention_months=50)
        self.store("sys/quotas/config", absolute_rate_limit_exempt_paths=["kv1/b"])
        self.store("sys/config/ui/headers/X-Sample", values=["one"])
        self.store("sys/config/auditing/request-headers/X-Forwarded-For", hmac=True)
        self.write("sys/config/cors", allowed_origins=["https://ui.example.com"])
        self.write("sys/audit/file", type="file", options={"file_path": "discard"})
        self.store("auth/token/roles/ci", allowed_policies=["reader"], orphan=True)
        for kind in ENGINES.split():
            self.write(f"sys/mounts/{kind}", type=kind)
        for kind in METHODS.split():
            self.write(f"sys/auth/{kind}", type=kind)

    def secrets(self) -> None:
        self.write("sys/mounts/kv1", type="kv")
        self.write("sys/mounts/secret", type="kv", options={"version": "2"})
        self.store("kv1/a", password="first")
        self.store("sys/quotas/rate-limit/kv", path="kv1/", rate=5000)
        self.vault.call("POST", "kv1/numbers", NUMBERS.encode())
        wait_for(lambda: self.write("secret/config", max_versions=5))
        for password in ["p1", "p2", "p3"]:
            self.write("secret/data/app/db", data={"password": password})
        self.write("secret/delete/app/db", versions=[1])
        self.write("secret/destroy/app/db", versions=[2])
        self.store("secret/metadata/app/db", custom_metadata={"team": "a"})
        self.vault.call("POST", "secret/data/numbers", f'{{"data":{NUMBERS}}}'.encode())
        self.paths += ["secret/config", "secret/data/app/db"]
        self.store("cubbyhole/mine", owner="root")

    def keys(self) -> None:
        self.write("transit/keys/aes")
        self.write("transit/keys/aes/rotate")
        self.write("transit/keys/rsa", type="rsa-2048")
        self.write("transit/keys/ed25519", type="ed25519")
        self.write("transit/keys/convergent", derived=True, convergent_encryption=True)
        self.facts["ciphertexts"] = {
            "aes": self.write("transit/encrypt/aes", plaintext=TEXT)["data"]["ciphertext"],
            "rsa": self.write("transit/encrypt/rsa", plaintext=TEXT)["data"]["ciphertext"],
        }
        self.facts["convergent"] = self.write("transit/encrypt/convergent", plaintext=TEXT, context=TEXT)["data"]["ciphertext"]
        self.facts["signature"] = self.write("transit/sign/ed25519", input=TEXT)["data"]["signature"]
        self.facts["wrapping_key"] = self.vault.read("transit/wrapping_key")["public_key"]
        self.write("pki/root/generate/internal", common_name="Sample Root", issuer_name="root", ttl="600000h")
        self.store("pki/roles/web", allowed_domains=["example.com"], allow_subdomains=True)
        for name in ["valid", "revoked"]:
            serial = self.write("pki/issue/web", common_name=f"{name}.example.com", ttl="500000h")["data"]["serial_number"]
            self.paths.append(f"pki/cert/{serial}")
        self.write("pki/revoke", serial_number=serial)
        self.store("ssh/config/ca", generate_signing_key=True, key_type="ssh-ed25519")
        self.store("ssh/roles/user", key_type="ca", allow_user_certificates=True, allowed_users="*", ttl="30m")
        self.store("totp/keys/given", key="GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", issuer="sample", account_name="a@example.com")

    def database(self) -> None:
        url = "postgresql://{{username}}:{{password}}@127.0.0.1:18292/postgres?sslmode=disable"
        plugin = "postgresql-database-plugin"
        account = {"username": "postgres", "password": "sample"}
        wait_for(lambda: self.store("database/config/pg", plugin_name=plugin, connection_url=url, allowed_roles="*", **account))
        self.store("database/roles/ro", db_name="pg", creation_statements=["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}';"])
        lease = json.loads(self.vault.call("GET", "database/creds/ro"))
        self.facts["lease_id"] = lease["lease_id"]
        self.store("database/static-roles/app", db_name="pg", username=lease["data"]["username"], rotation_period="480000h")
        self.facts["static_password"] = self.vault.read("database/static-creds/app")["password"]

    def service_account(self) -> str:
        account = {"type": "service_account", "project_id": "sample", "private_key_id": "1", "private_key": self.private_key}
        return json.dumps({**account, "client_email": "vault@sample.iam.gserviceaccount.com", "token_uri": f"http://{UNUSED}/token"})

    def external_engines(self) -> None:
        url = f"http://{UNUSED}"
        self.store("aws/config/root", access_key="AKIASAMPLE", secret_key="sample", region="eu-west-1", iam_endpoint=url, sts_endpoint=url)
        self.store("aws/roles/deploy", credential_type="assumed_role", role_arns=["arn:aws:iam::123456789012:role/deploy"])
        self.store("azure/config", subscription_id=GUID, tenant_id=GUID, client_id=GUID, client_secret="sample")
        self.store("gcp/config", credentials=self.service_account(), ttl="1h")
        self.store("consul/config/access", address=UNUSED, token="sample")
        self.store("consul/roles/web", consul_policies=["web"])
        self.store("nomad/config/access", address=url, token="sample")
        self.store("nomad/role/web", policies=["web"])
        self.write("rabbitmq/config/connection", connection_uri=url, username="admin", password="sample", verify_connection=False)
        self.store("rabbitmq/roles/web", vhosts='{"/":{"write": ".*", "read": ".*"}}')
        self.store("kubernetes/config", kubernetes_host=url, service_account_jwt="sample", disable_local_ca_jwt=True)
        self.store("kubernetes/roles/dev", allowed_kubernetes_namespaces=["*"], service_account_name="dev")
        self.store("ldap/config", url=f"ldap://{UNUSED}", binddn="cn=admin", bindpass="sample", userdn="ou=people")
        user = "dn: cn={{.Username}},ou=people\n"
        self.store("ldap/role/dev", creation_ldif=f"{user}objectClass: person\n", deletion_ldif=f"{user}changetype: delete\n")

    def external_methods(self) -> None:
        url = f"http://{UNUSED}"
        self.store("auth/aws/config/client", access_key="AKIASAMPLE", secret_key="sample", endpoint=url, iam_endpoint=url, sts_endpoint=url)
        self.store("auth/aws/role/web", bound_iam_principal_arn="arn:aws:iam::123456789012:role/web", resolve_aws_unique_ids=False)
        self.store("auth/azure/config", tenant_id=GUID, resource="https://vault.example.com", client_id=GUID, client_secret="sample")
        self.store("auth/azure/role/web", bound_service_principal_ids=[GUID], token_policies="reader")
        self.store(
            "auth/gcp/config", credentials=self.service_account(), custom_endpoint=dict.fromkeys(["api", "iam", "crm", "compute"], url)
        )
        self.store("auth/gcp/role/web", type="iam", bound_service_accounts=["web@sample.iam.gserviceaccount.com"])
        self.store("auth/github/config", organization="sample", organization_id=7, base_url=f"{url}/")
        self.store("auth/github/map/teams/dev", value="reader")
        self.store("auth/kubernetes/config", kubernetes_host=url, kubernetes_ca_cert=self.authority, disable_local_ca_jwt=True)
        self.store(
            "auth/kubernetes/role/pod", bound_service_account_names="app", bound_service_account_namespaces="default", audience="vault"
        )
        self.store("auth/ldap/config", url=f"ldap://{UNUSED}", binddn="cn=reader", bindpass="sample", userdn="ou=people")
        self.store("auth/ldap/groups/dev", policies="reader")
        self.store("auth/okta/config", org_name="sample", base_url="example.com", api_token="sample")
        self.store("auth/okta/groups/dev", policies="reader")
        self.store("auth/radius/config", host="127.0.0.1", port=18299, secret="sample")
        self.store("auth/radius/users/ann", policies="reader")
        keytab = self.folder / "keytab"
        run("ktutil", f"addent -password -p HTTP/vault@EXAMPLE.COM -k 1 -e aes256-cts-hmac-sha1-96\nsample\nwkt {keytab}\n")
        self.store("auth/kerberos/config", keytab=base64.b64encode(keytab.read_bytes()).decode(), service_account="HTTP/vault")
        self.store("auth/kerberos/config/ldap", url=f"ldap://{UNUSED}", binddn="cn=reader", bindpass="sample", userdn="ou=people")
        self.store("auth/cert/certs/web", certificate=self.authority, token_policies="reader")
        for mount in ["jwt", "oidc"]:
            self.store(f"auth/{mount}/config", jwt_validation_pubkeys=[self.public_key])
            self.store(f"auth/{mount}/role/ci", role_type="jwt", user_claim="sub", bound_subject="ci", token_policies="reader")

    def jwt(self) -> str:
        def encode(data: bytes) -> str:
            return base64.urlsafe_b64encode(data).decode().rstrip("=")

        parts = [{"alg": "RS256"}, {"sub": "ci", "iat": int(time.time()), "exp": 4_000_000_000}]
        signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
        key = self.folder / "key.pem"
        key.write_text(self.private_key)
        return f"{signed}.{encode(subprocess.check_output(['openssl', 'dgst', '-sha256', '-sign', key], input=signed.encode()))}"

    def logins(self) -> None:
        self.write("sys/auth/local", type="userpass", local=True)
        self.store("auth/userpass/users/alice", password="sample-alice", token_policies="reader")
        self.store("auth/local/users/bob", password="sample-bob", token_policies="reader")
        self.store("auth/approle/role/app", token_policies="reader")
        role_id = self.vault.read("auth/approle/role/app/role-id")["role_id"]
        secret_id = self.write("auth/approle/role/app/secret-id")["data"]["secret_id"]
        logins: dict[str, Json] = {
            "auth/userpass/login/alice": {"password": "sample-alice"},
            "auth/local/login/bob": {"password": "sample-bob"},
            "auth/approle/login": {"role_id": role_id, "secret_id": secret_id},
            "auth/jwt/login": {"role": "ci", "jwt": self.jwt()},
        }
        self.facts["logins"] = {}
        for path, fields in logins.items():
            auth = self.write(path, "", **fields)["auth"]
            self.facts["logins"][path] = {"fields": fields, "token": auth["client_token"], "entity_id": auth["entity_id"]}
        self.store("identity/group/name/staff", policies=["reader"], member_entity_ids=[auth["entity_id"]])
        self.store("identity/oidc/key/sample", allowed_client_ids=["*"], rotation_period="200000h", verification_ttl="200000h")
        self.store("identity/oidc/role/service", key="sample")
        self.write("identity/mfa/method/totp", issuer="sample")
        child = self.write("auth/token/create", policies=["root"])["auth"]["client_token"]
        orphan = self.write("auth/token/create-orphan", policies=["root"])["auth"]["client_token"]
        self.facts["root_tokens"] = [child, orphan]
        self.write("cubbyhole/mine", child, owner="child")


def main() -> None:
    program, prefix = sys.argv[1:]
    with tempfile.TemporaryDirectory() as vault_folder, tempfile.TemporaryDirectory() as data, start(program, Path(vault_folder)) as vault:
        shutil.chown(data, "nobody")
        subprocess.run(["initdb", "-U", "postgres", "-A", "trust", "-N", data], user="nobody", cwd=data, check=True, capture_output=True)
        filler = Filler(vault, Path(vault_folder))
        filler.core()
        filler.secrets()
        filler.keys()
        with process(["postgres", "-D", data, "-h", "127.0.0.1", "-p", "18292", "-k", data], Path(data), "nobody"):
            filler.database()
        filler.external_engines()
        filler.external_methods()
        filler.logins()
        vault.call("GET", "sys/billing/overview?refresh_data=true")
        seen = {**filler.facts, "objects": {path: vault.read(path) for path in filler.paths}}
        keys = {"root_token": vault.root, "shares_hex": vault.shares, "threshold": 2}
        Path(f"{prefix}.snap").write_bytes(vault.call("GET", "sys/storage/raft/snapshot"))
        Path(f"{prefix}.keys.json").write_text(json.dumps(keys, indent=1) + "\n")
        Path(f"{prefix}.seen.json").write_text(json.dumps(seen, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
