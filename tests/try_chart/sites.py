"""Three sites from sites.yaml, as in docs/tasks/kubernetes.md.

Each site is a release whose inner names resolve only in its own pods. HAProxy stands in for the load balancer of its service.
"""

import json
import os
import shutil
from functools import partial
from typing import Any

from api import CHART, DEPLOY, NAMESPACE, WORK, daemon, get, helm, kubectl, run, wait
from kubelet import Container, Pod, resolve

PASSWORD = "Xq7vTn2kLp9w"
CA_FILE = "/vault/userconfig/coffer-tls/ca.crt"
BALANCERS = {"eu": "10.244.2.1", "us": "10.244.2.2", "ap": "10.244.2.3"}
NEW_CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"]
SECONDS = 180


def replace_secret(name: str, *sources: str) -> None:
    kubectl("delete", "secret", name, "--ignore-not-found")
    kubectl("create", "secret", "generic", name, *sources)


def report_when_ready(server: Container) -> None:
    wait(f"{server.pod.name} is ready", partial(server.execute, *server.spec["readinessProbe"]["exec"]["command"]), SECONDS)
    server.pod.report(True)


class Site:
    """A release of three running pods. Pods read secrets when they start, so all sites can use the same names of secrets."""

    def __init__(self, name: str, *values: str) -> None:
        self.name, self.host, self.release, self.token = name, f"{name}.example.com", f"vault-{name}", ""
        self.create_secrets()
        files = [f"--values={DEPLOY}/kubernetes/{file}.yaml" for file in ("values", "sites", *values)]
        helm("install", self.release, CHART, *files, f"--set=site.name={name},site.host={self.host}")
        hosts = WORK / f"hosts-{name}"
        for site, ip in BALANCERS.items():
            resolve(f"{site}.example.com", ip, hosts)
        names = [f"{self.release}-{number}" for number in range(3)]
        wait("the pods", lambda: all(get("pod", pod) for pod in names))
        self.servers = [Pod(pod, hosts).start("vault") for pod in names]

    def create_secrets(self) -> None:
        names = f"subjectAltName=DNS:{self.host},DNS:{self.release}.{NAMESPACE}.svc,IP:127.0.0.1"
        extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", names]
        files = ["-CA", "ca.crt", "-CAkey", "ca.key", "-keyout", "tls.key", "-out", "tls.crt"]
        run(*NEW_CERTIFICATE, "-subj", f"/CN={self.name}", *extensions, *files, cwd=WORK)
        (WORK / "key").write_bytes(os.urandom(32))
        replace_secret("coffer-tls", *(f"--from-file={WORK}/{file}" for file in ("tls.crt", "tls.key", "ca.crt")))
        replace_secret("coffer-seal", f"--from-file={WORK}/key")
        replace_secret("coffer-admin", f"--from-literal=password={PASSWORD}")

    def vault(self, *arguments: str, server: Container | None = None) -> str:
        return (server or self.servers[0]).execute("env", f"VAULT_TOKEN={self.token}", "vault", *arguments)

    def read(self, path: str) -> Any:
        return json.loads(self.vault("read", "-format=json", path))["data"]

    def log_in(self) -> None:
        login = partial(self.vault, "write", "-field=token", "auth/userpass/login/admin", f"password={PASSWORD}")
        self.token = wait(f"a login at {self.name}", login, SECONDS)

    def initialize(self) -> None:
        keys = json.loads(wait("init", partial(self.vault, "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json")))
        self.token = keys["root_token"]
        for server in self.servers:
            wait(f"{server.pod.name} accepts the key", partial(self.vault, "operator", "unseal", keys["unseal_keys_b64"][0], server=server))
            # auto_join finds only ready pods.
            report_when_ready(server)

    def publish(self) -> None:
        """Waits for three voters, and starts the load balancer with the ports and the ready pods of the chart's service."""
        for server in self.servers:
            report_when_ready(server)
        wait("three voters", lambda: sum(node["voter"] for node in self.read("sys/storage/raft/configuration")["config"]["servers"]) == 3)
        services = get("services", "-l", f"app.kubernetes.io/instance={self.release}")["items"]
        [service] = [service["spec"] for service in services if service["spec"]["type"] == "LoadBalancer"]
        pods = get("pods", "-l", ",".join(f"{label}={value}" for label, value in service["selector"].items()))["items"]
        lines = ["defaults", "mode tcp", "timeout connect 2s", "timeout client 5m", "timeout server 5m"]
        for port in service["ports"]:
            lines += [f"listen {port['name']}", f"bind {BALANCERS[self.name]}:{port['port']}"]
            lines += [f"server {pod['metadata']['name']} {pod['status']['podIP']}:{port['targetPort']}" for pod in pods]
        config = WORK / f"haproxy-{self.name}.cfg"
        config.write_text("\n".join(lines) + "\n")
        run("ip", "addr", "add", f"{BALANCERS[self.name]}/16", "dev", "br0")
        self.balancer = daemon(config.with_suffix(".log"), "haproxy", "-db", "-n", "500", "-f", str(config))

    def is_primary(self) -> bool:
        return bool(self.read("sys/replication/performance/status")["mode"] == "primary")

    def uninstall(self) -> None:
        self.balancer.kill()
        helm("uninstall", self.release, "--no-hooks")
        for server in self.servers:
            server.pod.delete()


def try_sites() -> None:
    run(*NEW_CERTIFICATE, "-subj", "/CN=Coffer CA", "-keyout", "ca.key", "-out", "ca.crt", cwd=WORK)
    eu, us, ap = Site("eu", "self-init"), Site("us", "self-init"), Site("ap")
    eu.log_in()
    us.log_in()
    ap.initialize()
    for site in (eu, us, ap):
        site.publish()

    eu.vault("write", "sys/rotate/recovery/init", "secret_shares=1", "secret_threshold=1")
    eu.vault("secrets", "enable", "-path=secret", "kv-v2")
    eu.vault("write", "-f", "sys/replication/performance/primary/enable")
    create_token = partial(eu.vault, "write", "-field=wrapping_token", "sys/replication/performance/primary/secondary-token")
    for site in (us, ap):
        token = wait("an activation token", partial(create_token, f"id={site.name}"))
        site.vault("write", "sys/replication/performance/secondary/enable", f"token={token}", f"ca_file={CA_FILE}")
        site.log_in()
    settings = ["durability=sync-strict", "auto_failover=true", "failover_priority=us", "portable=true"]
    wait("the settings of the set", partial(eu.vault, "write", "sys/replication/config", *settings))
    wait("automatic failover", lambda: "Automatic failover: ready" in eu.vault("replication", "topology"), SECONDS)

    # A portable token writes at a secondary, through that site's outer address.
    eu.log_in()
    us.token = ap.token = eu.token
    wait("a write at ap", partial(us.vault, "kv", "put", f"-address=https://{ap.host}:8200", "secret/app", "password=s3cr3t"))

    assert eu.is_primary(), "the set has failed over without a failure"
    eu.uninstall()
    wait("a new primary", lambda: us.is_primary() or ap.is_primary(), SECONDS)
    for site in (us, ap):
        assert wait("a read", partial(site.vault, "kv", "get", "-field=password", "secret/app")) == "s3cr3t"
        wait("a write without eu", partial(site.vault, "kv", "put", f"secret/{site.name}", "password=new"))
    us.uninstall()
    ap.uninstall()
    shutil.rmtree(WORK / "pods")
