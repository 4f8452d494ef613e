"""Three sites, with the commands of the page."""

import base64
import json
import re
import time

from shell import HOME, attempt, blocks, create, eventually, fails, get, prints, run, say, wait
from writer import without_failed_writes

HOSTS = ["eu.example.com", "us.example.com", "ap.example.com"]
# The chart's default is more than nine pods can request of two cores.
SMALL = "cpu: 10m\n"
READY = "kubectl wait --for=jsonpath={.status.readyReplicas}=3 --timeout=5m statefulset/"


def prepare() -> None:
    values, secret, *_ = blocks("Install")
    (HOME / "values.yaml").write_text(values + SMALL)
    run(secret)
    # Only the presence of this type matters, because Prometheus Operator has no package.
    version = {"name": "v1", "served": True, "storage": True}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    names = {"kind": "PodMonitor", "plural": "podmonitors"}
    spec = {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": names, "versions": [version | {"schema": schema}]}
    metadata = {"name": "podmonitors.monitoring.coreos.com"}
    create({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec})


def erase(*releases: str) -> None:
    selector = f"-l 'app.kubernetes.io/instance in ({','.join(releases)})'"
    run(f"helm uninstall {' '.join(releases)} && kubectl delete pod,pvc,secret,configmap {selector}")


def delete(*releases: str) -> None:
    """Deletes releases with their data, and the operator's files."""
    erase(*releases)
    run("rm -rf .config/coffer .vault-token")


def await_healthy() -> None:
    eventually("coffer health", "any one site")


def install() -> None:
    began = time.monotonic()
    run(blocks("Install")[2])
    say(f"from `helm install` to a first secret: {time.monotonic() - began:.0f} s")
    prints("kubectl get pods -l vault-active=true -o name | wc -l", "1")
    prints("ls .config/coffer/set-keys | xargs", "admin-password key-1 key-2 key-3 key-4 key-5")
    assert "data" not in get("secret eu-keys") and sorted(get("secret eu-authority")["data"]) == [
        "authority.crt",
        "authority.key",
        "ca.crt",
    ]
    prints("coffer audit list -detailed", "/var/log/coffer/audit.log")
    prints("coffer read -field=retention sys/config/history", "259200")
    eventually("coffer backup list", ".snap")
    prints("coffer site attach eu", "You are logged in")


def check_monitor() -> None:
    """Scrapes each pod as the monitor says."""
    monitor = get("podmonitor eu")["spec"]
    [endpoint] = monitor["podMetricsEndpoints"]
    name, ca = endpoint["tlsConfig"]["serverName"], endpoint["tlsConfig"]["ca"]["configMap"]
    (HOME / "monitor.crt").write_text(get(f"configmap {ca['name']}")["data"][ca["key"]])
    pods = get("pods -l " + ",".join(map("=".join, monitor["selector"]["matchLabels"].items())))["items"]
    assert len(pods) == 3
    for pod in pods:
        [port] = [port["containerPort"] for port in pod["spec"]["containers"][0]["ports"] if port["name"] == endpoint["port"]]
        read = f"coffer read -address=https://{pod['status']['podIP']}:{port} -ca-cert=monitor.crt -tls-server-name={name} -format=raw"
        prints(f"VAULT_TOKEN=none {read} {endpoint['path'].removeprefix('/v1/')} format=prometheus", "vault_core_unsealed")
        fails(f"{read} sys/seal-status", "No value found")


def subscribe_to_events() -> None:
    """Only the active pod has events, and the service may choose another one after each redirect."""
    for _ in range(4):
        run("timeout 60 coffer events subscribe 'kv*' >events 2>&1 & echo $! >events.pid")
        eventually("coffer kv put secret/event a=b && cat events", "secret/data/event")
        run("kill $(cat events.pid)")


def read_secret_in_pod() -> None:
    commands, objects = blocks("A secret in a pod")
    run(commands)
    run("kubectl apply --filename=-", objects)
    eventually("kubectl logs app", "s3cr3t")
    run("kubectl create serviceaccount other")
    fails("coffer write auth/kubernetes/login role=app jwt=$(kubectl create token other)", "service account name not authorized")
    run("kubectl delete pod app --now")


def add_sites() -> None:
    run(blocks("Several sites")[0])
    prints("coffer read -field=durability sys/replication/config", "sync-strict")
    prints("coffer health || true", "All snapshots are lost with their machines.")
    run("coffer write sys/replication/config intended_features=audit,backups,history")
    await_healthy()
    report = json.loads(run("coffer health -format=json"))
    assert [len(site["nodes"]) for site in report["sites"]] == [3, 3, 3], report
    assert "intended" not in json.dumps(report["findings"]), report["findings"]
    for site in ("us", "ap"):
        prints(f"coffer kv get -site={site} -field=password secret/app", "s3cr3t")
        assert not get(f"service {site}")["spec"].get("publishNotReadyAddresses")
        assert "WARNING" not in run(f"kubectl logs --tail=-1 -l app.kubernetes.io/instance={site},app.kubernetes.io/component=setup")
    fails("coffer operator restart -all -dry-run", "shares its address with another node")
    prints("coffer site attach us/coffer/us", "The set is protected.")


def check_for_leaks() -> None:
    keys = [file.read_text().strip() for file in (HOME / ".config/coffer/set-keys").iterdir()]
    logs = "for pod in $(kubectl get pods -o name); do kubectl logs --all-containers $pod; done"
    public = run(f"kubectl get configmaps,pods,events -o yaml; for site in eu us ap; do helm get all $site; done; {logs}")
    seal = base64.b64encode((HOME / "key").read_bytes()).decode()
    assert not [secret for secret in [*keys, seal, "PRIVATE KEY", "coffer-invitation-"] if secret in public]
    assert not re.search(r"hvs\.\w{20}", public)
    fails("kubectl get secret us-keys --as=system:serviceaccount:coffer:us", "Forbidden")


def upgrade() -> None:
    with without_failed_writes("upgrade of three sites", HOSTS):
        run(blocks("Upgrade")[0].replace("VERSION", "next"))
    assert {pod["spec"]["containers"][0]["image"][-4:] for pod in get("pods -l app.kubernetes.io/component=server")["items"]} == {"next"}
    await_healthy()


def upgrade_to_broken_image() -> None:
    with without_failed_writes("an image that doesn't start, and the rollback", HOSTS[:1]):
        fails("helm upgrade eu deploy/chart --reuse-values --set image.tag=broken --wait --timeout=25s", "not ready")
        prints("kubectl get pods eu-0 eu-1 eu-2 -o jsonpath='{.items[*].status.containerStatuses[0].ready}'", "true true false")
        run("helm rollback eu --wait")


def evict(pod: str) -> str:
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    return f"kubectl create --raw=/api/v1/namespaces/coffer/pods/{pod}/eviction --filename=- <<<'{eviction}'"


def evict_active_pod() -> None:
    [active] = [pod["metadata"]["name"] for pod in get("pods -l app.kubernetes.io/instance=eu,vault-active=true")["items"]]
    former = get(f"pod {active}")["metadata"]["uid"]
    with without_failed_writes("eviction of the active pod", HOSTS[:1]):
        run(evict(active))
        fails(evict("eu-1" if active == "eu-0" else "eu-0"), "disruption budget")
        eventually(f"kubectl get pod {active} -o jsonpath={{.metadata.uid}} | grep -v {former}")
        run(f"kubectl wait --for=condition=Ready pod/{active} --timeout=3m")


def lose_volume() -> None:
    former = get("pvc data-us-0")["spec"]["volumeName"]
    with without_failed_writes("loss of a volume", HOSTS[1:2]):
        run(blocks("A lost volume")[0])
        run(READY + "us")
    assert get("pvc data-us-0")["spec"]["volumeName"] != former
    prints("coffer operator raft list-peers -site=us | grep -c true", "3")
    await_healthy()


def drill_and_back_up() -> None:
    run("coffer site drill -for=30s eu")
    await_healthy()
    run("coffer backup save former.snap")
    # Most of these reach a standby.
    run("coffer backup save set.snap && for _ in 1 2 3 4 5; do coffer backup verify set.snap; done")


def replace_authority() -> None:
    run("coffer site replace-authority && coffer site attach eu us ap")
    await_healthy()


def lose_site() -> None:
    primary = json.loads(run("coffer read -format=json sys/replication/topology"))["data"]["performance"]["primary"]
    if primary != "eu":
        wait(lambda: run("coffer replication switchover -to=eu"))
        await_healthy()
    deletion, replacement, _ = blocks("A lost site")
    # Without a hand-over, as in the loss of a data centre.
    attempt("helm uninstall eu && kubectl delete pod -l app.kubernetes.io/instance=eu --now")
    for pod in get("pods -l app.kubernetes.io/instance=eu")["items"]:
        attempt(f"ctr --namespace=k8s.io tasks kill --signal=KILL {pod['status']['containerStatuses'][0]['containerID'].split('/')[-1]}")
    eventually("coffer kv put -site=us secret/during a=b")
    run(deletion.replace("helm uninstall", "helm uninstall --ignore-not-found"))
    install, attach = replacement.splitlines()
    run(install)
    fails(attach.replace(" -lost", ""), "If this release replaces it, use -lost.")
    prints(attach, "The set is protected.")
    prints("coffer kv get -site=eu -field=a secret/during", "b")
    await_healthy()


def lose_all_sites() -> None:
    _, replacement, restore = blocks("A lost site")
    fails(restore, "use `backup restore`")
    erase("eu")
    run(replacement.splitlines()[0])
    fails(restore, "a node of the former set, responds")
    erase("us", "ap")
    fails(restore.replace("-restore", "-durability=sync -restore"), "applies only to a further site")
    # A password that the snapshot lacks must not lock the administrator out.
    password = ".config/coffer/set-keys/admin-password"
    run(f"mv {password} password && echo -n outdated >{password} && rm .vault-token")
    fails(restore, "The data is restored. Log in as one of its users.")
    run(f"mv password {password}")
    fails(restore.replace("set.snap", "former.snap"), "has restored another snapshot than former.snap")
    prints(restore, "It has the data of set.snap")
    prints("coffer kv get -field=password secret/app", "s3cr3t")
    run("helm install us deploy/chart -f values.yaml --set host=us.example.com,join=true,replicas=1 && coffer site attach us")
    eventually("coffer health || true", "All snapshots are lost with their machines.")
    run("coffer write sys/replication/config durability=async && coffer site remove -force us")
    fails("coffer site attach us", "If the site was removed")


def scenario() -> None:
    first = [install, check_monitor, subscribe_to_events, read_secret_in_pod, add_sites, check_for_leaks]
    for step in [
        *first,
        upgrade,
        upgrade_to_broken_image,
        evict_active_pod,
        drill_and_back_up,
        replace_authority,
        lose_volume,
        lose_site,
        lose_all_sites,
    ]:
        step()
        say(step.__name__)
    delete("eu", "us")
