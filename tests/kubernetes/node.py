"""A Kubernetes of one node. Its API enforces the Pod Security Standard `restricted`, and checks the rights of service accounts.

The node has no cloud provider. So its volumes exist in advance, and a thread assigns the addresses that kube-proxy balances.
"""

import json
import os
import resource
import secrets
import subprocess
import threading
import time
from typing import Any

import images
from shell import HOME, PROJECT, WORK, attempt, create, eventually, run

ADDRESS = "10.244.0.1"
# The load balancer of each release, which has the host RELEASE.example.com.
BALANCERS = {name: f"10.97.0.{number}" for number, name in enumerate(["eu", "us", "ap", "old", "lab", "edge"], 1)}
VOLUMES = 40
LOGS = WORK / "logs"


def write(name: str, content: dict[str, Any] | str) -> str:
    file = WORK / name
    file.parent.mkdir(exist_ok=True)
    file.write_text(content if isinstance(content, str) else json.dumps(content))
    return str(file)


def daemon(program: str, flags: dict[str, object]) -> None:
    with (LOGS / f"{program}.log").open("w") as log:
        arguments = [f"--{name}={value}" for name, value in flags.items()]
        subprocess.Popen([program, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=WORK)


def start_api() -> None:
    names = f"subjectAltName=IP:{ADDRESS},IP:10.96.0.1,DNS:kubernetes.default.svc"
    run(f"cd '{WORK}' && openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=kubernetes -addext {names} -keyout api.key -out api.crt")
    run(f"openssl genrsa -out '{WORK}/accounts.key' 2048")
    token = secrets.token_hex()
    # The page has a context for each site. Here, all lead to the same cluster.
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "node", "cluster": {"server": f"https://{ADDRESS}:6443", "certificate-authority": f"{WORK}/api.crt"}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": name, "context": {"cluster": "node", "user": "admin"}} for name in ["eu", "us", "ap"]],
        "current-context": "eu",
    }
    os.environ["KUBECONFIG"] = write("kubeconfig", config)
    security = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
    plugins = [{"name": "PodSecurity", "configuration": security | {"defaults": {"enforce": "restricted"}}}]
    admission = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": plugins}
    daemon("etcd", {"data-dir": "etcd", "unsafe-no-fsync": "true"})
    flags: dict[str, object] = {
        "etcd-servers": "http://127.0.0.1:2379",
        "bind-address": ADDRESS,
        "advertise-address": ADDRESS,
        "tls-cert-file": "api.crt",
        "tls-private-key-file": "api.key",
        "token-auth-file": write("tokens.csv", f"{token},admin,admin,system:masters\n"),
        "authorization-mode": "RBAC",
        "admission-control-config-file": write("admission.json", admission),
        "service-cluster-ip-range": "10.96.0.0/16",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": "accounts.key",
        "service-account-signing-key-file": "accounts.key",
        "kubelet-preferred-address-types": "InternalIP",
    }
    daemon("kube-apiserver", flags)


def start_containerd() -> None:
    addresses = {"type": "host-local", "subnet": "10.244.0.0/24"}
    bridge = {"type": "bridge", "bridge": "pods", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    # The plugin `opt` would create a folder on the host. A caller without CAP_SYS_RESOURCE can't lower OOM scores.
    config = f"""
        version = 2
        root = "{WORK}/containerd"
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{images.SANDBOX}"
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "{os.environ["CNI"]}", conf_dir = "{WORK}/cni" }}
    """
    daemon("containerd", {"config": write("containerd.toml", config)})


def start_controllers() -> None:
    common: dict[str, object] = {"kubeconfig": "kubeconfig", "leader-elect": "false", "secure-port": 0}
    daemon("kube-scheduler", common)
    accounts = {"root-ca-file": "api.crt", "service-account-private-key-file": "accounts.key"}
    daemon("kube-controller-manager", common | accounts | {"flex-volume-plugin-dir": WORK / "plugins", "node-monitor-grace-period": "10m"})
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": ADDRESS,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "cgroupDriver": "cgroupfs",
        "failCgroupV1": False,
        "failSwapOn": False,
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # Nothing of the host may change.
        "protectKernelDefaults": True,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
        "volumePluginDir": f"{WORK}/plugins",
        "podLogsDir": f"{WORK}/pods",
        # An image can't be pulled again.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi"},
    }
    daemon(
        "kubelet", {"kubeconfig": "kubeconfig", "config": write("kubelet.json", config), "root-dir": WORK / "kubelet", "node-ip": ADDRESS}
    )


def start_network() -> None:
    proxy = {"proxy-mode": "nftables", "cluster-cidr": "10.244.0.0/24", "conntrack-max-per-core": 0, "oom-score-adj": 0}
    daemon("kube-proxy", {"kubeconfig": "kubeconfig", **proxy})
    hosts = write("hosts", "".join(f"{address} {name}.example.com\n" for name, address in BALANCERS.items()))
    zones = f"""
        . {{
            bind {ADDRESS}
            hosts {hosts} example.com
            kubernetes cluster.local {{
                kubeconfig {WORK}/kubeconfig eu
            }}
        }}
    """
    daemon("coredns", {"conf": write("Corefile", zones)})
    threading.Thread(target=assign_balancers, daemon=True).start()


def assign_balancers() -> None:
    columns = "{.metadata.namespace} {.metadata.name} {.spec.type} {.status.loadBalancer.ingress}"
    arguments = ["kubectl", "get", "services", "--all-namespaces", "--watch", f'--output=jsonpath={columns}{{"\\n"}}']
    while True:
        for line in subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True).stdout or []:
            namespace, name, *rest = line.split()
            if rest == ["LoadBalancer"]:
                status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": BALANCERS[name]}]}}})
                attempt(f"kubectl patch service {name} --namespace={namespace} --subresource=status --type=merge --patch='{status}'")
        time.sleep(1)


def volume(number: int) -> dict[str, Any]:
    folder = WORK / f"volumes/{number}"
    folder.mkdir(parents=True)
    on_node = {"key": "kubernetes.io/hostname", "operator": "Exists"}
    spec = {
        "capacity": {"storage": "10Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume-{number}"}, "spec": spec}


def start() -> None:
    for folder in (LOGS, HOME, WORK / "bin"):
        folder.mkdir()
    (HOME / "deploy").symlink_to(PROJECT / "deploy")
    (WORK / "bin/coffer").symlink_to(images.ROOT / "usr/bin/coffer")
    start_api()
    start_containerd()
    eventually("ctr version")
    images.load()
    eventually("kubectl get --raw=/readyz")
    start_controllers()
    eventually("kubectl wait --for=condition=Ready node/node")
    start_network()
    create(*map(volume, range(VOLUMES)))
    eventually("kubectl get serviceaccount default")
