"""The chart's servers: installation, and the scenarios with default values and with values.yaml."""

import functools
import json
import shutil

from api import CHART, DEPLOY, NAMESPACE, URL, WORK, get, helm, kubectl, wait
from kubelet import Pod, resolve

POLICY = """
path "secret/data/app" { capabilities = ["read"] }
path "ssh/creds/app" { capabilities = ["update"] }
"""


class Release:
    """The installed chart, initialized and unsealed."""

    def __init__(self, *options, joins_by_hand=False):
        helm("install", "vault", CHART, *options)
        self.names = [f"vault-{number}" for number in range(get("statefulset", "vault")["spec"]["replicas"])]
        wait("the pods", lambda: all(get("pod", name) for name in self.names))
        self.servers, self.token = {name: Pod(name).start("vault") for name in self.names}, ""
        keys = json.loads(wait("init", lambda: self.vault("operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json")))
        self.key, self.token = keys["unseal_keys_b64"][0], keys["root_token"]
        for name in self.names:
            if joins_by_hand and name != "vault-0":
                wait(f"{name} joins", lambda: self.vault("operator", "raft", "join", "http://vault-0.vault-internal:8200", pod=name))
            self.unseal(name)
        self.vault("secrets", "enable", "-path=secret", "kv-v2")
        self.vault("kv", "put", "secret/app", "password=s3cr3t")

    def vault(self, *arguments, pod="vault-0", token=None, text=""):
        # The shell keeps the token out of the list of processes.
        script = 'read -r VAULT_TOKEN; export VAULT_TOKEN; exec vault "$@"'
        return self.servers[pod].execute("/bin/sh", "-c", script, "sh", *arguments, input=f"{token or self.token}\n{text}")

    def unseal(self, name):
        """Waits for a cluster to unseal or to join, then for the readiness probe."""
        server = self.servers[name]
        wait(f"{name} accepts the key", lambda: self.vault("operator", "unseal", self.key, pod=name))
        wait(f"{name} is ready", lambda: server.execute(*server.spec["readinessProbe"]["exec"]["command"]))
        server.pod.report(True)
        resolve(f"vault.{NAMESPACE}.svc", server.pod.ip)

    def restart(self, name):
        """Deletes a pod, starts and unseals the one that replaces it, and reads the secret there."""
        old = self.servers[name].pod
        old.delete()
        wait(f"a new {name}", lambda: get("pod", name)["metadata"]["uid"] != old.object["metadata"]["uid"])
        self.servers[name] = Pod(name).start("vault")
        self.unseal(name)
        assert wait("a read", lambda: self.vault("kv", "get", "-field=password", "secret/app", pod=name)) == "s3cr3t"

    def admit_app(self, *namespace):
        """Lets the service account `app` read the secret, as in docs/tasks/kubernetes.md, and get one-time passwords, which have leases."""
        vault = lambda command, *arguments, **options: self.vault(*command.split(), *namespace, *arguments, **options)
        vault("auth enable", "kubernetes")
        vault("write", "auth/kubernetes/config", f"kubernetes_host={URL}")
        vault("policy write", "app", "-", text=POLICY)
        bound = ["bound_service_account_names=app", f"bound_service_account_namespaces={NAMESPACE}"]
        vault("write", "auth/kubernetes/role/app", "token_policies=app", "token_ttl=1h", *bound)
        vault("secrets enable", "ssh")
        vault("write", "ssh/roles/app", "key_type=otp", "default_user=app", "cidr_list=192.0.2.0/24")

    def uninstall(self):
        # No garbage collector runs, so the pods stay until they are deleted here.
        helm("uninstall", "vault", "--no-hooks")
        for server in self.servers.values():
            server.pod.delete()
        shutil.rmtree(WORK / "pods")


@functools.cache
def cluster():
    """Returns the release of values.yaml with CSI, which several scenarios share."""
    release = Release("-f", f"{DEPLOY}/kubernetes/values.yaml", "--set", "csi.enabled=true")
    kubectl("create", "serviceaccount", "app")
    release.admit_app()
    return release


def try_defaults():
    release = Release("--set", "server.image.repository=coffer")
    release.restart("vault-0")
    # The pod of `helm test`.
    kubectl("create", "-f", "-", input=helm("get", "hooks", "vault"))
    Pod("vault-server-test").start("vault-server-test").finish()
    release.uninstall()


def try_join():
    release = Release("--set", "server.image.repository=coffer,server.ha.enabled=true,server.ha.raft.enabled=true", joins_by_hand=True)
    restart_all(release)
    release.uninstall()


def try_cluster():
    restart_all(cluster())


def restart_all(release):
    def voters():
        servers = json.loads(release.vault("operator", "raft", "list-peers", "-format=json"))["data"]["config"]["servers"]
        return sum(server["voter"] for server in servers)

    def active():
        pods = get("pods", "-l", "vault-active=true")["items"]
        return len(pods) == 1 and pods[0]["metadata"]["name"]

    wait("three voters", lambda: voters() == 3)
    leader = wait("the label of the active pod", active)
    # Standbys first, as in an upgrade.
    for name in sorted(release.names, key=lambda name: name == leader):
        release.restart(name)
        wait("three voters", lambda: voters() == 3)
        wait("one active pod", active)
