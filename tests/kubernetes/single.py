"""Single sites: wrong values, changes after the installation, the previous release, and sets with machines."""

import os
import re

import node
from images import REPOSITORY
from shell import HOME, blocks, eventually, fails, get, prints, run, say
from three_sites import READY, delete
from writer import without_failed_writes

INSTALL = "helm install {} deploy/chart -f values.yaml"
CHANGE = "helm upgrade lab deploy/chart --reuse-values"


def machine(name: str, port: int) -> str:
    """Returns the flags of `coffer setup` for a server beside the pods."""
    folder = HOME / name
    start = f"coffer server -config={folder}/coffer.hcl >{folder}/log 2>&1 & echo $! >{folder}/pid"
    return f"-address={node.ADDRESS}:{port} -config={folder}/coffer.hcl -data={folder}/data -exec='{start}'"


def wrong_values() -> None:
    for values, reason in [
        ("replicas=4", "replicas must be 1, 3, 5 or 7"),
        ("seal.secret=", "a seal is required"),
        ("seal.type=shamir", "/seal/type"),
        ("seal.secret=none", "has no Secret none"),
        ("seal.type=transit,seal.config.token=hvs.abc", "seal.config.token would be stored in a ConfigMap"),
        ("env[0].name=VAULT_TOKEN,env[0].value=hvs.abc", "take VAULT_TOKEN from a Secret"),
        ("memory=255Mi", "memory must be at least 256Mi"),
        ("memory=2G", "/memory"),
        ("storage.size=100Mi", "storage.size must be at least 1Gi"),
        ("image.repository=", "image.repository is required"),
        ("image.tag=0.3.0", "set setup.image to a later image"),
        ("host=https://eu.example.com", "/host"),
        ("setup.keyShares=2", "setup.keyThreshold must be between"),
        ("service.sourceRanges={10.0.0.0/8}", "needs a load balancer"),
        ("replica=3", "'replica' not allowed"),
    ]:
        fails(f"{INSTALL.format('lab')} --set '{values}'", reason)
    assert not get("statefulsets,configmaps -l app.kubernetes.io/instance=lab")["items"]
    run("helm lint --strict deploy/chart -f values.yaml")


def changes() -> None:
    # The job is killed again and again, and the site has no host.
    run(INSTALL.format("lab"))
    for _ in range(6):
        run("sleep 2; kubectl delete pod -l app.kubernetes.io/component=setup --wait=false")
    run(f"{READY}lab && kubectl wait --for=jsonpath={{.data.status}}=done configmap/lab-site --timeout=3m")
    prints("coffer site attach lab", "you are not logged in")
    in_pod = "kubectl exec -i lab-0 -- coffer"
    run(f"{in_pod} login -method=userpass username=admin password=- <.config/coffer/set-keys/admin-password")
    run(f"{in_pod} secrets enable -path=secret kv-v2 && {in_pod} kv put secret/app password=s3cr3t")
    say("a site without a host")

    fails(f"{CHANGE} --set join=true", "can't change")
    run(f"{CHANGE} --set host=lab.example.com")
    prints("coffer site attach lab", "You are logged in")
    prints("coffer site nodes", "https://lab.example.com:8200")
    say("a host for a running site")

    # The next lab-0 finds no machine.
    run("kubectl cordon node && kubectl delete pod lab-0")
    fails(f"{CHANGE} --set image.tag=next", "an update would end the quorum")
    run("kubectl exec lab-2 -- sh -c 'kill -KILL $(pidof coffer)' || true")
    eventually("kubectl get pod lab-2 -o jsonpath='{.status.containerStatuses[0].restartCount}'", "1")
    eventually("coffer kv put secret/during a=b")
    [standby] = [pod["metadata"]["name"] for pod in get("pods -l vault-active=false")["items"]]
    is_ready = (
        f"kubectl exec {standby} -- coffer read -address=https://127.0.0.1:8200 -tls-server-name=lab.coffer.svc sys/ready rollout=true"
    )
    if standby == "lab-2":
        fails(is_ready, "can't spare a node")
    else:
        run(is_ready)
    run(f"kubectl uncordon node && {READY}lab")
    say("a site without a spare pod")

    run(f"{CHANGE} --set replicas=5 --wait")
    prints("coffer operator raft list-peers | grep -c true", "5")
    fails(f"{CHANGE} --set replicas=3", "lab-3 is a voter")
    run("coffer operator raft remove-peer lab-4 && coffer operator raft remove-peer lab-3")
    eventually(f"{CHANGE} --set replicas=3 --wait")
    say("five pods, and three again")

    run("helm uninstall lab && kubectl wait --for=delete pod -l app.kubernetes.io/instance=lab --timeout=2m")
    run(f"{INSTALL.format('lab')} --set host=lab.example.com --wait")
    prints("coffer kv get -field=password secret/app", "s3cr3t")
    say("a new release with the data of the former one")

    run(f"coffer site invite shop {node.ADDRESS}:18300 | coffer setup -join=- {machine('shop', 18300)}")
    eventually("coffer health || true", "shop    streaming")
    run("kill $(cat shop/pid)")
    delete("lab")


def released() -> None:
    former = f"image.tag=0.3.0,setup.image={REPOSITORY}:next,setup.defaults=false"
    run(f"{INSTALL.format('old')} --set host=old.example.com,{former} --wait && coffer site attach old")
    run(f"{INSTALL.format('us')} --set host=us.example.com,join=true,{former} && coffer site attach -durability=async us")
    run("coffer secrets enable -path=secret kv-v2 && coffer write sys/replication/config durability=sync portable=true")
    run("coffer login -method=userpass username=admin password=@.config/coffer/set-keys/admin-password")
    prints("kubectl exec old-0 -- coffer version", "v0.3.0")
    # Only at the primary: a secondary of 0.3.0 that hands over may leave the outcome of a synchronous write unknown.
    with without_failed_writes("upgrade of two sites from 0.3.0", ["old.example.com"], is_released=True):
        for site in ("us", "old"):
            run(f"helm upgrade {site} deploy/chart --reuse-values --set image.tag=next --wait")
    run("coffer operator finish-upgrade -non-interactive")
    delete("old", "us")


def machines() -> None:
    """A pod joins the set of a machine with an invitation by hand, and replaces it as the primary."""
    run(f"coffer setup -site=dc -admin=admin -key-shares=1 {machine('dc', 18200)} >keys")
    run("sed -n 's/^Password of admin: //p' keys | coffer login -method=userpass username=admin")
    run("coffer secrets enable -path=secret kv-v2 && coffer kv put secret/app password=s3cr3t")
    run(f"{INSTALL.format('edge')} --set host=edge.example.com,join=true,replicas=1")
    eventually("kubectl logs edge-0 --container=setup", "run `coffer site attach coffer/edge`")
    by_hand = re.sub(r"(?<!context=)\bus\b", "edge", blocks("Several sites")[1])
    run(by_hand.replace(",edge.coffer.svc.cluster.local", ""))
    eventually("kubectl get configmap edge-site -o jsonpath={.data.status}", "Invite the site again")
    run(by_hand)
    run("kubectl wait --for=condition=Ready pod/edge-0 --timeout=3m")
    eventually("coffer health", "edge-0")
    run("coffer replication switchover -to=edge")
    run("sed -n 's/^Password of admin: //p' keys | coffer login -site=edge -method=userpass username=admin")
    prints("coffer kv get -site=edge -field=password secret/app", "s3cr3t")
    run("kill $(cat dc/pid)")
    delete("edge")


def hashicorp() -> None:
    """HashiCorp's chart is upgraded from 0.3.0, with the values of the page."""
    run("kubectl create namespace vault && kubectl config set-context --current --namespace=vault")
    run("kubectl label namespace vault pod-security.kubernetes.io/enforce=baseline")
    run("kubectl create secret generic coffer-seal --from-file=key && kubectl create secret generic coffer-admin --from-literal=password=p")
    values = "-f deploy/kubernetes/values.yaml -f deploy/kubernetes/self-init.yaml"
    run(f"helm install vault {os.environ['CHART']} {values} --set server.image.tag=0.3.0,server.affinity=,injector.enabled=false")
    run(READY + "vault")
    host = get("service vault")["spec"]["clusterIP"]
    os.environ["VAULT_ADDR"] = f"http://{host}:8200"
    eventually("coffer login -method=userpass username=admin password=p")
    run("coffer secrets enable -path=secret kv-v2 && coffer write sys/rotate/recovery/init secret_shares=1 secret_threshold=1")
    with without_failed_writes("upgrade from 0.3.0 with HashiCorp's chart", [host], has_tls=False, is_released=True):
        run(blocks("HashiCorp's chart")[1].replace("hashicorp/vault", os.environ["CHART"]).replace("VERSION", "next"))
    prints("kubectl get pods -o jsonpath='{.items[*].spec.containers[0].image}' | grep -o :next | wc -l", "3")
    del os.environ["VAULT_ADDR"]
    run("helm uninstall vault && kubectl config set-context --current --namespace=coffer")
