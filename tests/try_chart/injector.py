"""Pods as the chart's injector changes them, and what its annotations make the agent do.

The injector itself doesn't run. Containers, commands and configurations follow `agent-inject/agent` of vault-k8s 1.7.
"""

import base64
import json

from api import NAMESPACE, WORK, create, kubectl, run, wait
from kubelet import Pod
from servers import cluster

ADDRESS = f"http://vault.{NAMESPACE}.svc:8200"
MAP = '{{ with secret "secret/data/app" }}{{ range $k, $v := .Data }}{{ $k }}: {{ $v }}\n{{ end }}{{ end }}'
JSON = '{{ with secret "secret/data/app" }}{{ .Data | toJSON }}\n{{ end }}'
PASSWORD = '{{ with secret "secret/data/app" }}{{ .Data.data.password }}{{ end }}'
LEASE = '{{ with secret "ssh/creds/app" "ip=192.0.2.1" }}{{ .LeaseID }}{{ end }}'
LISTENER = {"type": "tcp", "address": "127.0.0.1:8200", "tls_disable": True}


def template(name, contents, **options):
    return {"destination": f"/vault/secrets/{name}", "contents": contents, "left_delimiter": "{{", "right_delimiter": "}}", **options}


def config(*templates, method=None, sinks=(), **others):
    login = {"role": "app", "token_path": "/var/run/secrets/kubernetes.io/serviceaccount/token"}
    return {
        "auto_auth": {
            "method": {"type": "kubernetes", "mount_path": "auth/kubernetes", "config": login, **(method or {})},
            "sink": [{"type": "file", "config": {"path": path}} for path in ["/home/vault/.vault-token", *sinks]],
        },
        "pid_file": "/home/vault/.pid", "vault": {"address": ADDRESS}, "template": templates,
        "template_config": {"exit_on_retry_failure": True}, **others,
    }


def inject(name, agent_config, env=None, user=(100, 1000), revoke_flags=None, volumes=None):
    """Creates a pod and runs its init container. Without `agent_config`, the agents read the volume at /vault/configs."""
    volumes = {"/vault/secrets": {"emptyDir": {}}, "/vault/agent-cache": {"emptyDir": {}}, **(volumes or {})}

    def container(name, is_init):
        variables = {"VAULT_LOG_LEVEL": "info", "VAULT_LOG_FORMAT": "standard", **(env or {})}
        if agent_config:
            variables["VAULT_CONFIG"] = base64.b64encode(json.dumps({**agent_config, "exit_after_auth": is_init}).encode()).decode()
            script = "echo ${VAULT_CONFIG?} | base64 -d > /home/vault/config.json && vault agent -config=/home/vault/config.json"
        else:
            script = f"touch /home/vault/.vault-token && vault agent -config=/vault/configs/config{'-init' if is_init else ''}.hcl"
        mounts = [{"name": path.rsplit("/")[-1], "mountPath": path} for path in volumes]
        return {
            "name": name, "image": "coffer", "command": ["/bin/sh", "-ec"], "args": [script],
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "securityContext": {"runAsUser": user[0], "runAsGroup": user[1], "readOnlyRootFilesystem": True},
            "volumeMounts": [{"name": f"home-{name}", "mountPath": "/home/vault"}, *mounts],
        }

    init, sidecar = container("init", True), container("sidecar", False)
    if revoke_flags:
        hook = f"/bin/sleep 1 && /bin/vault token revoke {revoke_flags} -self"
        sidecar["lifecycle"] = {"preStop": {"exec": {"command": ["/bin/sh", "-c", hook]}}}
    named = [{"name": path.rsplit("/")[-1], **source} for path, source in volumes.items()]
    homes = [{"name": f"home-{name}", "emptyDir": {}} for name in ("init", "sidecar")]
    create("Pod", name, spec={"serviceAccountName": "app", "initContainers": [init], "containers": [sidecar], "volumes": named + homes})
    pod = Pod(name)
    pod.start("init").finish()
    return pod


def secret(pod, name):
    return (pod.folder / "secrets" / name).read_text()


def start_sidecar(pod):
    """Returns the sidecar and its token."""
    sidecar = pod.start("sidecar")
    return sidecar, wait("the sidecar's token", (pod.folder / "home-sidecar/.vault-token").read_text)


def is_valid(token):
    try:
        return bool(cluster().vault("token", "lookup", token=token))
    except RuntimeError as error:
        assert "403" in str(error), error
        return False


def try_default_templates_and_revocation():
    pod = inject("plain", config(template("map", MAP), template("json", JSON)), revoke_flags=f"-address={ADDRESS}")
    assert secret(pod, "map").startswith("data: map[password:s3cr3t]\nmetadata: map[created_time:"), secret(pod, "map")
    assert json.loads(secret(pod, "json"))["data"] == {"password": "s3cr3t"}
    _, token = start_sidecar(pod)
    assert is_valid(token)
    pod.delete()
    assert not is_valid(token)


def try_options():
    """All annotations for templates, logs and connections, as another user and in a namespace."""
    release = cluster()
    release.vault("namespace", "create", "team")
    release.vault("secrets", "enable", "-namespace=team", "-path=secret", "kv-v2")
    release.vault("kv", "put", "-namespace=team", "secret/app", "password=first")
    release.admit_app("-namespace=team")
    # A tenant may not use the token of the server's pod, so the client's own token reviews the login.
    kubectl("create", "clusterrolebinding", "app-reviews", "--clusterrole=system:auth-delegator", f"--serviceaccount={NAMESPACE}:app")
    create("Secret", "extra", stringData={"app.tpl": PASSWORD})
    brackets = PASSWORD.replace("{{", "[[").replace("}}", "]]")
    options = {"perms": "0400", "command": "/bin/sh -c 'echo >> /vault/secrets/renders'", "error_on_missing_key": True}
    rendering = {"static_secret_render_interval": "1s", "max_connections_per_host": 10, "lease_renewal_threshold": 0.75}
    agent_config = config(
        template("etc/password", brackets, left_delimiter="[[", right_delimiter="]]", **options),
        {"destination": "/vault/secrets/from-file", "source": "/vault/custom/app.tpl"},
        method={"namespace": "team", "min_backoff": "2s", "max_backoff": "10s", "exit_on_err": True}, sinks=["/vault/secrets/token"],
        template_config={"exit_on_retry_failure": False, **rendering}, telemetry={"prometheus_retention_time": "1m", "disable_hostname": True},
        disable_idle_connections=["auto-auth", "caching", "templating"], disable_keep_alives=["auto-auth", "caching", "templating"],
    )
    env = {"VAULT_LOG_LEVEL": "debug", "VAULT_LOG_FORMAT": "json", "VAULT_CLIENT_TIMEOUT": "30s", "VAULT_MAX_RETRIES": "3", "GOMAXPROCS": "1"}
    volumes = {"/vault/custom": {"secret": {"secretName": "extra"}}}
    pod = inject("options", agent_config, env, user=(4321, 4321), revoke_flags=f"-address={ADDRESS}", volumes=volumes)
    file = (pod.folder / "secrets/etc/password").stat()
    assert (secret(pod, "etc/password"), secret(pod, "from-file"), file.st_uid, file.st_mode & 0o777) == ("first", "first", 4321, 0o400)
    sidecar, token = start_sidecar(pod)
    release.vault("kv", "put", "-namespace=team", "secret/app", "password=second")
    wait("the new password", lambda: (secret(pod, "etc/password"), secret(pod, "renders"), secret(pod, "token")) == ("second", "\n\n", token))
    pod.delete()
    assert not is_valid(token)
    records = [json.loads(line) for line in sidecar.log.read_text().splitlines() if line and not line.startswith("==>")]
    assert records and "warn" not in json.dumps(records).lower(), records


def try_cache_and_quit():
    cache = {"use_auto_auth_token": "true", "persist": {"type": "kubernetes", "path": "/vault/agent-cache", "exit_on_err": True}}
    listener = {**LISTENER, "agent_api": {"enable_quit": True}}
    pod = inject("cached", config(template("lease", LEASE), cache=cache, listener=[listener]))
    lease = secret(pod, "lease")
    (pod.folder / "secrets/lease").unlink()
    sidecar, token = start_sidecar(pod)
    assert (token, wait("the lease", lambda: secret(pod, "lease"))) == ((pod.folder / "home-init/.vault-token").read_text(), lease)
    call = lambda path, *options: sidecar.execute("busybox", "wget", "-qO-", *options, f"http://127.0.0.1:8200/{path}")
    assert "s3cr3t" in call("v1/secret/data/app")
    try:
        call("agent/v1/quit", "--post-data={}")
    except RuntimeError:
        # The end of the container may kill the client.
        pass
    sidecar.finish()
    pod.delete()


def try_config_map():
    text = f"""
        vault {{ address = "{ADDRESS}" }}
        auto_auth {{
          method "kubernetes" {{ config = {{ role = "app" }} }}
          sink "file" {{ config = {{ path = "/home/vault/.vault-token" }} }}
        }}
        template {{
          destination = "/vault/secrets/password"
          contents = {json.dumps(PASSWORD)}
        }}
    """
    create("ConfigMap", "agent", data={"config.hcl": text, "config-init.hcl": f"exit_after_auth = true\n{text}"})
    env = {"VAULT_ADDR": ADDRESS, "VAULT_SKIP_VERIFY": "false"}
    pod = inject("own-config", None, env, volumes={"/vault/configs": {"configMap": {"name": "agent"}}})
    assert secret(pod, "password") == "s3cr3t"
    start_sidecar(pod)
    pod.delete()


def try_tls():
    """The annotations for TLS, with a proxy in front of the servers that requires a client certificate."""
    extensions = ["-addext", "subjectAltName=DNS:tls", "-addext", "basicConstraints=CA:FALSE"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=tls", *extensions, "-keyout", "key", "-out", "cert", cwd=WORK)
    files = {"tls_cert_file": "/vault/tls/cert", "tls_key_file": "/vault/tls/key", "tls_client_ca_file": "/vault/tls/cert"}
    listener = {"type": "tcp", "address": "0.0.0.0:8200", "tls_require_and_verify_client_cert": True, **files}
    (WORK / "proxy.json").write_text(json.dumps({"vault": {"address": ADDRESS}, "api_proxy": {}, "listener": [listener]}))
    kubectl("create", "secret", "generic", "tls", *(f"--from-file={WORK}/{name}" for name in ("key", "cert", "proxy.json")))
    volume = {"secret": {"secretName": "tls"}}
    container = {
        "name": "proxy", "image": "coffer", "command": ["vault", "proxy", "-config=/vault/tls/proxy.json"],
        "volumeMounts": [{"name": "tls", "mountPath": "/vault/tls"}],
    }
    create("Pod", "tls", spec={"containers": [container], "volumes": [{"name": "tls", **volume}]})
    proxy = Pod("tls")
    proxy.start("proxy")

    client = {"client_cert": "/vault/tls/cert", "client_key": "/vault/tls/key"}
    by_name = {"address": "https://tls:8200", "ca_cert": "/vault/tls/cert", **client}
    flags = "-address=https://tls:8200 -ca-cert=/vault/tls/cert -client-cert=/vault/tls/cert -client-key=/vault/tls/key"
    by_address = {"address": f"https://{proxy.ip}:8200", "tls_server_name": "tls", **client}
    for name, server, options in [
        ("ca-file", by_name, {"revoke_flags": flags}),
        ("ca-bytes", by_address, {"env": {"VAULT_CACERT_BYTES": (WORK / "cert").read_text()}}),
    ]:
        pod = inject(name, config(template("password", PASSWORD), vault=server), volumes={"/vault/tls": volume}, **options)
        assert secret(pod, "password") == "s3cr3t"
        _, token = start_sidecar(pod)
        pod.delete()
        assert is_valid(token) == ("revoke_flags" not in options)
    proxy.delete()


def try_injector():
    cluster()
    try_default_templates_and_revocation()
    try_options()
    try_cache_and_quit()
    try_config_map()
    try_tls()
