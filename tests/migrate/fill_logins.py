#!/usr/bin/env python3
"""Fills a Vault server with the auth methods aws, kerberos and radius, and writes its backup: fill_logins.py VAULT_BINARY OUTPUT_PREFIX

Needs moto_server, boto3, openssl and ktutil. Run it in a network namespace with only loopback: `unshare --net --map-root-user`.
"""
import base64, json, os, subprocess, sys, tempfile, time, urllib.error, urllib.request
import boto3

VAULT, OUT = sys.argv[1], os.path.abspath(sys.argv[2])
ADDRESS, AWS, ACCOUNT = "127.0.0.1:18290", "http://127.0.0.1:18292", "123456789012"
os.environ.update(AWS_ACCESS_KEY_ID="sample", AWS_SECRET_ACCESS_KEY="sample", AWS_REGION="eu-west-1", AWS_EC2_METADATA_DISABLED="true")
os.chdir(tempfile.mkdtemp(prefix="vault-"))
root = ""

def call(method, path, body=None):
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(f"http://{ADDRESS}/v1/{path}", data, {"X-Vault-Token": root}, method=method)) as response:
        return response.read()

def write(path, /, **body):
    try: return json.loads(call("POST", path, body) or b"{}")
    except urllib.error.HTTPError as error: raise SystemExit(f"{path}: {error.code} {error.read().decode()}")

def retry(attempt):
    for _ in range(300):
        try: return attempt()
        except urllib.error.URLError: time.sleep(0.2)
    raise SystemExit("a server does not start")

run = lambda command, stdin=None: subprocess.run(command.split(), input=stdin, capture_output=True, check=True).stdout
encoded = lambda data: base64.b64encode(data).decode()

with open("vault.hcl", "w") as config:
    config.write(f'''storage "raft" {{ path = "." node_id = "one" }}
listener "tcp" {{ address = "{ADDRESS}" tls_disable = true }}
api_addr = "http://{ADDRESS}"
cluster_addr = "http://127.0.0.1:18291"
disable_mlock = true
max_lease_ttl = "800000h"
''')
log = open("log", "w")
servers = [subprocess.Popen(command, stdout=log, stderr=log) for command in [[VAULT, "server", "-config=vault.hcl"], ["moto_server", "-H", "127.0.0.1", "-p", "18292"]]]
try:
    retry(lambda: call("GET", "sys/seal-status"))
    keys = write("sys/init", secret_shares=3, secret_threshold=2)
    for share in keys["keys"][:2]: write("sys/unseal", key=share)
    root = keys["root_token"]
    retry(lambda: call("GET", "sys/health"))
    retry(lambda: urllib.request.urlopen(f"{AWS}/moto-api/data.json"))
    for kind in ["aws", "kerberos", "radius"]: write(f"sys/auth/{kind}", type=kind)

    client = lambda service: boto3.client(service, endpoint_url=AWS, region_name="eu-west-1")
    client("iam").create_role(RoleName="web", Path="/team/", AssumeRolePolicyDocument="{}")
    instance = client("ec2").run_instances(ImageId="ami-12c6146b", MinCount=1, MaxCount=1)["Instances"][0]["InstanceId"]
    run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=aws -keyout key -out certificate")
    write("auth/aws/config/client", access_key="AKIASAMPLE", secret_key="sample", endpoint=AWS, iam_endpoint=AWS, sts_endpoint=AWS, sts_region="eu-west-1", max_retries=2)
    write("auth/aws/config/identity", ec2_alias="instance_id", ec2_metadata=["region"])
    write("auth/aws/config/certificate/sample", aws_public_cert=encoded(open("certificate", "rb").read()), type="identity")
    write("auth/aws/config/sts/210987654321", sts_role="arn:aws:iam::210987654321:role/lookups", external_id="sample")
    write("auth/aws/config/tidy/identity-accesslist", safety_buffer="24h")
    write("auth/aws/role/servers", auth_type="ec2", bound_account_id=ACCOUNT, bound_region="eu-west-1", bound_ami_id="ami-12c6146b", allow_instance_migration=True, token_policies="web", token_ttl="700000h")
    write("auth/aws/role/web", bound_iam_principal_arn=[f"arn:aws:iam::{ACCOUNT}:role/team/web", f"arn:aws:iam::{ACCOUNT}:role/jobs/*"], inferred_entity_type="ec2_instance", inferred_aws_region="eu-west-1", bound_vpc_id="vpc-1")
    write("auth/aws/role/tagged", auth_type="ec2", bound_account_id=ACCOUNT, role_tag="VaultRole")
    document = json.dumps({"accountId": ACCOUNT, "imageId": "ami-12c6146b", "instanceId": instance, "region": "eu-west-1", "pendingTime": "2026-01-01T00:00:00Z"}).encode()
    login = {"role": "servers", "identity": encoded(document), "signature": encoded(run("openssl dgst -sha256 -sign key", document))}
    auth = write("auth/aws/login", **login)["auth"]

    run("ktutil", b"addent -password -p HTTP/vault.example.com@EXAMPLE.COM -k 1 -e aes256-cts-hmac-sha1-96\nsample\nwkt keytab\n")
    write("auth/kerberos/config", keytab=encoded(open("keytab", "rb").read()), service_account="HTTP/vault.example.com", add_group_aliases=True)
    write("auth/kerberos/config/ldap", url="ldaps://ldap.example.com", binddn="cn=reader", bindpass="sample", userdn="ou=people", userattr="uid", groupdn="ou=groups", upndomain="EXAMPLE.COM", token_policies="all", token_ttl="8h")
    write("auth/kerberos/groups/Devs", policies="dev,ops")

    write("auth/radius/config", host="radius.example.com", secret="sample", port=1645, unregistered_user_policies="guest", nas_identifier="vault", token_ttl="8h")
    write("auth/radius/users/ann", policies="ops")

    seen = {"login": login, "token": auth["client_token"], "nonce": auth["metadata"]["nonce"]}
    for path in f"""aws/config/client aws/config/identity aws/config/certificate/sample aws/config/sts/210987654321 aws/config/tidy/identity-accesslist aws/role/servers
            aws/role/web aws/identity-accesslist/{instance} kerberos/config kerberos/config/ldap kerberos/groups/Devs radius/config radius/users/ann""".split():
        seen[f"auth/{path}"] = json.loads(call("GET", f"auth/{path}"))["data"]
    with open(f"{OUT}.snap", "wb") as file: file.write(call("GET", "sys/storage/raft/snapshot"))
    with open(f"{OUT}.keys.json", "w") as file: json.dump({"root_token": root, "shares_hex": keys["keys"], "threshold": 2}, file, indent=1)
    with open(f"{OUT}.seen.json", "w") as file: json.dump(seen, file, indent=1, sort_keys=True)
finally:
    for server in servers:
        server.terminate()
        server.wait()
