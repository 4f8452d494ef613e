#!/usr/bin/env python3
"""Records the rows that Vault stores for each engine and auth method, and its responses: record.py VAULT MOTO_SERVER

Requires a network namespace with only the loopback interface, openssl, slapd, and Python's `cryptography`. See README.md.
"""

import base64
import contextlib
import hashlib
import hmac
import http.server
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from cryptography import x509  # type: ignore[import-not-found]
from cryptography.hazmat.primitives import hashes, serialization  # type: ignore[import-not-found]
from cryptography.hazmat.primitives.asymmetric import ec, utils  # type: ignore[import-not-found]

VAULT, MOTO = sys.argv[1:]
HERE, FOLDER = os.path.dirname(os.path.abspath(__file__)), tempfile.mkdtemp()
ADDRESS, LOCAL, AWS, LDAP = "http://127.0.0.1:8200", "https://127.0.0.1:9", "http://127.0.0.1:5000", "ldap://127.0.0.1:3890"
LONG, LONG_MARK = b"x" * 1_400_000, b"<long>"
session = {"token": ""}
mounts: dict[str, "Mount"] = {}
assert [name for _, name in socket.if_nameindex()] == ["lo"], "run this in an empty network namespace"


class Refused(Exception):
    pass


def send(method: str, url: str, body: Any = None, headers: dict[str, str] | None = None) -> tuple[bytes, Any]:
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, headers or {}, method=method), timeout=90) as response:
            return response.read(), response.headers
    except urllib.error.HTTPError as error:
        raise Refused(f"{method} {url}: {error.code} {error.read().decode()}") from error


def call(method: str, path: str, body: Any = None) -> Any:
    response = json.loads(send(method, f"{ADDRESS}/v1/{path}", body, {"X-Vault-Token": session["token"]})[0] or "{}")
    return response.get("auth") or response.get("data") or response


def wait(action: Callable[[], Any]) -> Any:
    for _ in range(300):
        try:
            return action()
        except (OSError, Refused):
            time.sleep(0.2)
    return action()


def openssl(*arguments: str) -> str:
    return subprocess.run(["openssl", *arguments], capture_output=True, check=True, text=True, cwd=FOLDER).stdout


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def url_encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


KEY = openssl("genpkey", "-algorithm", "RSA")
Path(f"{FOLDER}/key").write_text(KEY)
CERT, PUBLIC = openssl("req", "-x509", "-key", "key", "-subj", "/CN=sample", "-days", "30000"), openssl("pkey", "-in", "key", "-pubout")
GOOGLE = json.dumps(
    {
        "type": "service_account",
        "client_email": "a@p.iam.gserviceaccount.com",
        "client_id": "1",
        "private_key_id": "k",
        "private_key": KEY,
        "project_id": "p",
        "token_uri": LOCAL,
    }
)
KEYTAB = encode(b"\5\2\0\0\0\x39\0\1\0\1R\0\1s\0\0\0\1\0\0\0\0\1\0\x12\0\x20" + b"k" * 32 + b"\0\0\0\1")
LDIF = "dn: cn={{.Username}},dc=example\nchangetype: delete\n"

# Values of fields whose type doesn't determine a valid one. `None`: the field is not written.
VALUES: dict[str, Any] = {
    **dict.fromkeys(["certificate", "ca_cert", "client_cert", "client_tls_cert", "kubernetes_ca_cert", "ocsp_ca_certificates"], CERT),
    **dict.fromkeys(["client_key", "client_tls_key"], KEY),
    **dict.fromkeys(["endpoint", "iam_endpoint", "sts_endpoint", "path", "aia_path"], LOCAL),
    **{
        key: [LOCAL + "/a"]
        for key in [
            "sts_fallback_endpoints",
            "ocsp_servers_override",
            "ocsp_servers",
            "issuing_certificates",
            "crl_distribution_points",
            "delta_crl_distribution_points",
            "allowed_redirect_uris",
        ]
    },
    **{key: ["10.0.0.0/8"] for key in ["token_bound_cidrs", "secret_id_bound_cidrs", "challenge_permitted_ip_ranges"]},
    **dict.fromkeys(
        [
            "jwks_url",
            "jwks_ca_pem",
            "jwks_pairs",
            "oidc_discovery_url",
            "oidc_discovery_ca_pem",
            "provider_config",
            "password_hash",
            "plugin_version",
            "backend",
            "url",
            "generate",
            "manual_chain",
            "not_after",
            "identity_token_audience",
            "identity_token_ttl",
            "role_arn",
            "service_account_email",
            "password_policy",
            "managed_key_id",
            "managed_key_name",
            "disable_automated_rotation",
            "rotation_period",
            "rotation_schedule",
            "rotation_window",
            "rotation_policy",
            "rotation_url",
            "bound_instance_group",
            "bound_region",
            "bound_zone",
            "project_id",
            "service_accounts",
            "custom_endpoint",
            "credential_config",
            "local_secret_ids",
        ]
    ),
    **dict.fromkeys(["request_timeout", "connection_timeout", "dial_timeout", "read_timeout", "max_token_name_length"], 20),
    "bound_iam_role_arn": ["arn:aws:iam::111111111111:role/a"],
    "bound_iam_instance_profile_arn": ["arn:aws:iam::111111111111:instance-profile/a"],
    "token_type": "service",
    "challenge_excluded_ip_ranges": ["10.1.0.0/16"],
    "pem_keys": [PUBLIC],
    "sts_region": "eu-west-1",
    "region": "eu-west-1",
    "sts_fallback_regions": ["eu-west-2"],
    "tls_min_version": "tls12",
    "tls_max_version": "tls13",
    "schema": "ad",
    "max_jwt_exp": 600,
    "dereference_aliases": "always",
    "userfilter": "(uid={{.Username}})",
    "groupfilter": "(member={{.UserDN}})",
    "bound_labels": ["a:b"],
    "username_template": "u{{random 8}}",
    "name_template": "u{{random 8 | lowercase}}",
    "jwt_supported_algs": ["RS256"],
    "bound_claims_type": "glob",
    "alias_name_source": "serviceaccount_name",
    "required_extensions": ["1.2.3:a"],
    "user_path": "/a/",
    "allowed_metadata_extensions": ["1.2.3"],
    "iam_alias": "unique_id",
    "gce_alias": "instance_id",
    "ec2_alias": "instance_id",
    "iam_metadata": ["role"],
    "gce_metadata": ["zone"],
    "ec2_metadata": ["region"],
    "environment": "AzureUSGovernmentCloud",
    "policy_arns": ["arn:aws:iam::aws:policy/a"],
    "policy_document": '{"Version":"2012-10-17"}',
    "node_identities": ["a:dc1"],
    "permissions_boundary_arn": "arn:aws:iam::aws:policy/b",
    "key_usage": ["DigitalSignature"],
    "ext_key_usage": ["TimeStamping"],
    "ext_key_usage_oids": ["1.2.3"],
    "policy_identifiers": ["1.2.4"],
    "allowed_other_sans": ["1.2.5;UTF8:*"],
    "signature_bits": 384,
    "cn_validations": ["email"],
    "serial_number_source": "json",
    "key_bits": 3072,
    "issuer_ref": "root",
    "algorithm": "SHA256",
    "digits": 8,
    "skew": 0,
    "algorithm_signer": "rsa-sha2-512",
    "allowed_user_key_lengths": {"rsa": [2048]},
    "exclude_cidr_list": "10.1.0.0/16",
    "revocation_signature_algorithm": "SHA512WithRSAPSS",
    "leaf_not_after_behavior": "truncate",
    "usage": ["crl-signing", "issuing-certificates"],
    "pause_duration": "1s",
    "expiry": "48h",
    "ocsp_expiry": "2h",
    "auto_rebuild_grace_period": "3h",
    "delta_rebuild_interval": "20m",
    "dns_resolver": "127.0.0.1:53",
    "allowed_issuers": ["root"],
    "allowed_roles": ["r"],
    "eab_policy": "always-required",
    "default_directory_policy": "forbid",
    "vhosts": '{"/":{"configure":".*","write":"a","read":"b"}}',
    "rollback_ldif": LDIF,
    "vhost_topics": '{"/":{"t":{"write":"a","read":"b"}}}',
    "kubernetes_role_type": "ClusterRole",
    "scheme": "https",
    "bound_service_account_namespace_selector": '{"matchLabels":{"a":"b"}}',
    "allowed_kubernetes_namespace_selector": '{"matchLabels":{"a":"b"}}',
    "oidc_response_mode": "form_post",
    "oidc_response_types": ["code"],
    "credential_type": "phrase",
    "max_crl_entries": 500,
}


class Mount:
    def __init__(self, name: str, kind: str, **options: str) -> None:
        self.path = name
        self.reads: dict[str, Any] = {}
        self.facts: dict[str, Any] = {}
        self.table = f"sys/{name}" if name.startswith("auth/") else f"sys/mounts/{name}"
        call("POST", self.table, {"type": kind, "options": options, "config": {"max_lease_ttl": "800000h"}})
        self.kind, self.options, mounts[name] = kind, options, self

    def write(self, path: str, /, **body: Any) -> Any:
        return call("POST", f"{self.path}/{path}", body)

    def read(self, path: str) -> Any:
        return call("GET", f"{self.path}/{path}")

    def put(self, path: str, /, **body: Any) -> None:
        """Writes and records an object. In a mount `…-full`, it has a value for each field that Vault accepts with the others."""
        self.write(path, **body)
        for name, field in self.fields(path).items() if self.path.endswith("-full") else []:
            kind = field.get("format") or field["type"]
            value = {
                "boolean": not field.get("default"),
                "duration": 7200 if "max" in name else 3600,
                "integer": 7,
                "array": ["a"],
                "kvpairs": {"a": "b"},
                "map": {"a": "b"},
            }.get(kind, "a")
            value = VALUES.get(name, value)
            if name not in body and value is not None and not field.get("deprecated"):
                try:
                    self.write(path, **body, **{name: value})
                    body[name] = value
                except Refused:
                    pass
        self.write(path, **body)
        with contextlib.suppress(Refused):
            self.reads[path] = self.read(path)

    def fields(self, path: str) -> dict[str, Any]:
        api = call("GET", f"{self.path}/{path}?help=1")["openapi"]
        schemas = [schema for name, schema in api["components"]["schemas"].items() if name.endswith("Request")]
        return {name: field for schema in schemas for name, field in sorted(schema["properties"].items())}

    def rows(self, folder: str) -> Iterator[tuple[str, Any]]:
        try:
            names = call("LIST", f"sys/raw/{folder}")["keys"]
        except Refused:
            return
        for row in [folder + name for name in names]:
            if row.endswith("/"):
                yield from self.rows(row)
                continue
            value = base64.b64decode(call("GET", f"sys/raw/{row}?encoding=base64&compressed=false")["value"] or "").replace(LONG, LONG_MARK)
            try:
                yield row, value.decode()
            except UnicodeDecodeError:
                yield row, {"base64": encode(value)}

    def record(self) -> dict[str, Any]:
        folder = f"{'auth' if self.path.startswith('auth/') else 'logical'}/{call('GET', self.table)['uuid']}/"
        rows = {row[len(folder) :]: value for row, value in self.rows(folder)}
        return {
            "type": self.kind,
            "options": self.options,
            "rows": rows,
            "reads": self.reads,
            "facts": self.facts,
            "time": int(time.time()),
        }


def auth_methods(suffix: str) -> None:
    def method(kind: str) -> Mount:
        return Mount(f"auth/{kind}{suffix}", kind)

    method("userpass").put("users/u", password="p")
    m = method("approle")
    m.put("role/r", role_id="id", bind_secret_id=True)
    m.write("role/r/secret-id")
    m = method("jwt")
    m.put("config", jwt_validation_pubkeys=[PUBLIC])
    m.put("role/r", role_type="jwt", user_claim="sub", bound_subject="s")
    m = method("kubernetes")
    m.put("config", kubernetes_host=LOCAL, kubernetes_ca_cert=CERT)
    m.put("role/r", bound_service_account_names=["a"], bound_service_account_namespaces=["b"])
    m = method("cert")
    m.put("config")
    m.put("certs/r", certificate=CERT)
    m = method("ldap")
    m.put("config", url=LDAP, **{"client_tls_cert": CERT, "client_tls_key": KEY} if suffix else {})
    m.put("groups/g", policies=["p"])
    m.put("users/u", groups=["g"])
    m = method("github")
    m.put("config", organization="o", organization_id=1, base_url=LOCAL + "/")
    m.put("map/teams/t", value="p")
    m = method("okta")
    m.put("config", org_name="o", base_url="okta.invalid")
    m.put("groups/g", policies=["p"])
    m.put("users/u", groups=["g"])
    m = method("radius")
    m.put("config", host="127.0.0.1", secret="s")
    m.put("users/u", policies=["p"])
    m = method("kerberos")
    m.put("config", keytab=KEYTAB, service_account="s")
    m.put("config/ldap", url=LDAP)
    m.put("groups/g", policies=["p"])
    m = method("aws")
    m.put("config/client", access_key="a", secret_key="s", endpoint=AWS, iam_endpoint=AWS, sts_endpoint=AWS, sts_region="us-east-1")
    m.put("config/identity")
    m.put("config/sts/111111111111", sts_role="arn:aws:iam::111111111111:role/a")
    m.put("config/certificate/c", aws_public_cert=CERT, type="pkcs7")
    m.put("config/tidy/identity-accesslist")
    m.put("config/tidy/roletag-denylist")
    m.put("role/iam", auth_type="iam", bound_iam_principal_arn=["arn:aws:iam::111111111111:role/a"], resolve_aws_unique_ids=False)
    m.put("role/ec2", auth_type="ec2", bound_ami_id=["ami-1"], resolve_aws_unique_ids=False, role_tag="tag")
    m.facts["denied_tag"] = m.write("role/ec2/tag")["tag_value"]
    m.write("roletag-denylist/" + encode(m.facts["denied_tag"].encode()))
    m = method("azure")
    m.put("config", tenant_id="t", resource=LOCAL)
    m.put("role/r", bound_group_ids=["g"])
    m = method("gcp")
    m.put("config", credentials=GOOGLE, custom_endpoint=dict.fromkeys(["api", "iam", "crm", "compute"], LOCAL))
    m.put("role/iam", type="iam", bound_service_accounts=["a@p.iam.gserviceaccount.com"])
    m.put("role/gce", type="gce", bound_projects=["p"])


def engines(suffix: str) -> None:
    def engine(kind: str) -> Mount:
        return Mount(kind + suffix, kind)

    m = engine("pki")
    m.put("config/cluster", path=LOCAL)
    m.write("root/generate/internal", common_name="Root", issuer_name="root", ttl="700000h")
    m.put("roles/r", allow_any_name=True, key_type="rsa", no_store=False)
    m.write("roles/leaf", allow_any_name=True, key_type="ec")
    m.write("revoke", serial_number=m.write("issue/leaf", common_name="a.example", ttl="600000h")["serial_number"])
    m.put("issuer/root", issuer_name="root")
    for path in ["config/urls", "config/crl", "config/auto-tidy", "config/acme"]:
        m.put(path)
    m.put("config/issuers", default="root")
    m.write("tidy", tidy_cert_store=True, tidy_revoked_certs=True, tidy_acme=True)
    m = engine("ssh")
    m.write("config/ca", key_type="ed25519")
    m.put("roles/ca", key_type="ca", allow_user_certificates=True)
    m.put("roles/otp", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
    m.put("config/zeroaddress", roles=["otp"])
    engine("totp").put("keys/k", key="JBSWY3DPEHPK3PXP")
    m = engine("transit")
    m.write("keys/k")
    m.put("keys/k/config")
    m.put("config/keys")
    m.put("cache-config", size=500 if suffix else 0)
    m.reads["keys/k"] = m.read("keys/k")
    m = engine("database")
    url = "postgresql://{{username}}:{{password}}@127.0.0.1:9/a"
    m.put("config/c", plugin_name="postgresql-database-plugin", connection_url=url, username="u", password="p", verify_connection=False)
    m.put("roles/r", db_name="c", creation_statements=["SELECT 1"])
    m = engine("rabbitmq")
    m.put("config/connection", connection_uri=LOCAL, username="u", password="p", verify_connection=False)
    m.put("config/lease")
    m.put("roles/r", tags="a")
    m = engine("kubernetes")
    m.put("config", kubernetes_host=LOCAL)
    m.put("roles/r", allowed_kubernetes_namespaces=["a"], kubernetes_role_name="a")
    m = engine("aws")
    fallback = {"sts_fallback_endpoints": [AWS], "sts_fallback_regions": ["eu-west-2"]} if suffix else {}
    m.put(
        "config/root",
        access_key="a",
        secret_key="s",
        iam_endpoint=AWS,
        sts_endpoint=AWS,
        region="us-east-1",
        sts_region="us-east-1",
        **fallback,
    )
    m.put("config/lease", lease="1h", lease_max="2h")
    m.put("roles/user", credential_type="iam_user", iam_groups=["g"], mfa_serial_number="")
    m.put("roles/role", credential_type="assumed_role", role_arns=["arn:aws:iam::111111111111:role/a"], mfa_serial_number="")
    m.put("roles/session", credential_type="session_token")
    send(
        "POST",
        AWS,
        f"Action=CreateUser&Version=2010-05-08&UserName=u{suffix}".encode(),
        {"Authorization": "AWS4-HMAC-SHA256 Credential=a/20260101/us-east-1/iam/aws4_request"},
    )
    m.write("static-roles/s", username="u" + suffix, rotation_period="1h")
    m.reads.update({path: m.read(path) for path in ["static-roles/s", "static-creds/s"]})
    engine("azure").put("config", subscription_id="s", tenant_id="t", client_id="c", client_secret="s")
    engine("gcp").put("config", credentials=GOOGLE)
    m = engine("consul")
    m.put("config/access", address="127.0.0.1:9", token="t")
    m.put("roles/r", consul_policies=["p"])
    m = engine("nomad")
    m.put("config/access", address=LOCAL, token="t")
    m.put("config/lease")
    m.put("role/r", policies=["p"])
    m = engine("ldap")
    access = {"url": LDAP, "binddn": "cn=admin,dc=example", "bindpass": "p", "userdn": "dc=example"}
    m.write("config", **access)
    m.put("role/r", creation_ldif=LDIF, deletion_ldif=LDIF)
    m.write("static-role/s", username="static", dn="cn=static,dc=example", rotation_period="1h")
    m.put("library/l", service_account_names=["lent"])
    m.reads["static-role/s"] = m.read("static-role/s")
    m.put("config", **access, schema="racf" if suffix else "openldap")


def kv() -> None:
    secret = b'{"amount":1234567890123456.78,"id":123456789012345678901234567890,"nested":{"list":[1.10,2,"3.10"]}}'
    _one, two = Mount("kv-1", "kv"), Mount("kv-2", "kv", version="2")
    call("POST", "sys/policy/kv", {"policy": 'path "kv-2/*" { capabilities = ["create", "update", "patch", "delete"] }'})
    call("POST", "sys/auth/people", {"type": "userpass"})
    call("POST", "auth/people/users/ann", {"password": "p", "token_policies": "kv"})
    wait(lambda: two.put("config", max_versions=5))
    for name, body in [("numbers", secret), ("long", b'{"text":"%s"}' % LONG)]:
        call("POST", f"kv-1/{name}", body)
        call("POST", f"kv-2/data/{name}", b'{"data":%s}' % body)
    two.write("data/app", data={"a": "1"})
    two.write("metadata/app", custom_metadata={"team": "a"}, max_versions=3)
    root, session["token"] = session["token"], call("POST", "auth/people/login/ann", {"password": "p"})["client_token"]
    two.write("data/app", data={"a": "2"})
    two.write("delete/app", versions=[1])
    session["token"] = root
    two.reads["metadata/app"] = two.read("metadata/app")


def transit() -> None:
    m, text = Mount("transit-keys", "transit"), {"plaintext": encode(b"text"), "context": encode(b"context")}
    m.reads["wrapping_key"] = m.read("wrapping_key")
    m.write("keys/rsa", type="rsa-2048")
    m.facts["rsa"] = m.write("encrypt/rsa", plaintext=text["plaintext"], padding_scheme="pkcs1v15")["ciphertext"]
    m.write("keys/v3", derived=True, convergent_encryption=True, exportable=True, allow_plaintext_backup=True)
    # Only old servers create keys of the first two versions.
    backup = json.loads(base64.b64decode(m.read("backup/v3")["backup"]))
    for entry in [*backup["policy"]["keys"].values(), *backup["archived_keys"]["keys"]]:
        entry["convergent_version"] = 0
    for version in [1, 2]:
        backup["policy"]["convergent_version"] = version
        m.write(f"restore/v{version}", backup=encode(json.dumps(backup).encode()))
    m.write("keys/v2/rotate")
    m.facts["convergent"] = [
        [name, version, m.write(f"encrypt/{name}", key_version=version, **text)["ciphertext"]]
        for name, version in [("v2", 1), ("v2", 2), ("v3", 1)]
    ]


def revoked_client() -> None:
    ca, m = Mount("clients", "pki"), Mount("auth/cert-revoked", "cert")
    root = ca.write("root/generate/internal", common_name="Clients", key_type="ec", ttl="700000h")["certificate"]
    ca.write("roles/r", allow_any_name=True, key_type="ec")
    good, bad = [ca.write("issue/r", common_name=name, ttl="600000h") for name in ["good", "bad"]]
    ca.write("revoke", serial_number=bad["serial_number"])
    m.write("certs/r", certificate=root)
    m.put("crls/uploaded", crl=ca.read("cert/crl")["certificate"])
    m.put("crls/fetched", url=f"{ADDRESS}/v1/clients/crl")
    m.facts.update(good=good["certificate"], bad=bad["certificate"], crl=ca.read("cert/crl")["certificate"])
    del mounts["clients"]


def p224() -> None:
    m = Mount("pki-p224", "pki")
    m.write("root/generate/internal", common_name="Small", issuer_name="small", key_type="ec", key_bits=224, ttl="700000h")
    m.write("roles/r", allow_any_name=True, key_type="ec")
    m.write("roles/small", allow_any_name=True, key_type="ec", key_bits=224)


def acme() -> None:
    m, key = Mount("pki-acme", "pki"), ec.generate_private_key(ec.SECP256R1())
    base, point = f"{ADDRESS}/v1/pki-acme/acme", key.public_key().public_numbers()
    call("POST", "sys/mounts/pki-acme/tune", {"allowed_response_headers": ["Replay-Nonce", "Link", "Location"]})
    m.write("root/generate/internal", common_name="Root", key_type="ec", ttl="700000h")
    m.write("config/cluster", path=f"{ADDRESS}/v1/pki-acme")
    m.write("config/acme", enabled=True, eab_policy="always-required", challenge_permitted_ip_ranges=["127.0.0.1/32"])
    jwk = {"crv": "P-256", "kty": "EC", "x": url_encode(point.x.to_bytes(32, "big")), "y": url_encode(point.y.to_bytes(32, "big"))}

    def signed(header: Any, payload: Any, sign: Callable[[bytes], bytes]) -> dict[str, str]:
        parts = [url_encode(json.dumps(part).encode()) if part is not None else "" for part in (header, payload)]
        return {"protected": parts[0], "payload": parts[1], "signature": url_encode(sign(".".join(parts).encode()))}

    def post(url: str, payload: Any, **signer: Any) -> tuple[Any, str]:
        header = {"alg": "ES256", "url": url, "nonce": send("HEAD", f"{base}/new-nonce")[1]["Replay-Nonce"], **(signer or {"kid": account})}

        def sign(text: bytes) -> bytes:
            return b"".join(n.to_bytes(32, "big") for n in utils.decode_dss_signature(key.sign(text, ec.ECDSA(hashes.SHA256()))))

        body, headers = send("POST", url, signed(header, payload, sign), {"Content-Type": "application/jose+json"})
        return json.loads(body) if body.startswith(b"{") else body.decode(), headers["Location"]

    used, unused = m.write("acme/new-eab"), m.write("acme/new-eab")

    def mac(text: bytes) -> bytes:
        return hmac.digest(base64.urlsafe_b64decode(used["key"] + "=="), text, "sha256")

    binding = signed({"alg": "HS256", "kid": used["id"], "url": f"{base}/new-account"}, jwk, mac)
    _, account = post(
        f"{base}/new-account",
        {"termsOfServiceAgreed": True, "contact": ["mailto:a@example.com"], "externalAccountBinding": binding},
        jwk=jwk,
    )
    order, _order_url = post(f"{base}/new-order", {"identifiers": [{"type": "ip", "value": "127.0.0.1"}]})
    challenge = post(order["authorizations"][0], None)[0]["challenges"][0]
    proof = challenge["token"] + "." + url_encode(hashlib.sha256(json.dumps(jwk, separators=(",", ":")).encode()).digest())

    class Proof(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(proof.encode())

    threading.Thread(target=http.server.HTTPServer(("127.0.0.1", 80), Proof).serve_forever, daemon=True).start()
    post(challenge["url"], {})
    openssl("req", "-new", "-key", "key", "-subj", "/", "-addext", "subjectAltName=IP:127.0.0.1", "-outform", "DER", "-out", "csr")
    order = wait(lambda: post(order["finalize"], {"csr": url_encode(Path(f"{FOLDER}/csr").read_bytes())})[0])
    leaf = x509.load_pem_x509_certificate(post(order["certificate"], None)[0].encode())
    private = key.private_bytes(serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    m.facts.update(
        account=account, key=encode(private), unused=unused, certificate=url_encode(leaf.public_bytes(serialization.Encoding.DER))
    )


Path(f"{FOLDER}/vault.hcl").write_text("""storage "inmem" {}
listener "tcp" { address = "127.0.0.1:8200" tls_disable = true max_json_string_value_length = 4000000 }
raw_storage_endpoint = true
disable_mlock = true""")
Path(
    f"{FOLDER}/slapd.conf"
).write_text(f"""include /etc/ldap/schema/core.schema\nmodulepath /usr/lib/ldap\nmoduleload back_mdb\ndatabase mdb
suffix dc=example\nrootdn cn=admin,dc=example\nrootpw p\ndirectory {FOLDER}\n""")
people = "".join(f"\ndn: cn={name},dc=example\nobjectClass: person\ncn: {name}\nsn: s\n" for name in ["static", "lent"])
subprocess.run(
    ["slapadd", "-f", f"{FOLDER}/slapd.conf"],
    input="dn: dc=example\nobjectClass: organization\nobjectClass: dcObject\no: o\ndc: example\n" + people,
    text=True,
    check=True,
)
environment = {"PATH": os.environ["PATH"], "HOME": FOLDER, "CHECKPOINT_DISABLE": "1", "AWS_EC2_METADATA_DISABLED": "true"}
commands = [
    [VAULT, "server", f"-config={FOLDER}/vault.hcl"],
    [MOTO, "-H", "127.0.0.1"],
    ["slapd", "-d0", "-f", f"{FOLDER}/slapd.conf", "-h", LDAP],
]
servers = [subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for command in commands]
try:
    keys = wait(lambda: call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}))
    call("PUT", "sys/unseal", {"key": keys["keys"][0]})
    session["token"] = keys["root_token"]
    wait(lambda: call("GET", "sys/mounts"))
    wait(lambda: send("GET", f"{AWS}/moto-api/"))
    for suffix in ["", "-full"]:
        auth_methods(suffix)
        engines(suffix)
    kv()
    transit()
    revoked_client()
    p224()
    acme()
    # Periodic functions write rows too.
    time.sleep(65)
    for file, is_auth in [("auth", True), ("engines", False)]:
        records = {name.removeprefix("auth/"): mount.record() for name, mount in mounts.items() if name.startswith("auth/") == is_auth}
        Path(f"{HERE}/{file}.json").write_text(
            "{\n" + ",\n".join(f"{json.dumps(name)}: {json.dumps(record)}" for name, record in records.items()) + "\n}\n"
        )
finally:
    for server in servers:
        server.terminate()
