"""A real Kubernetes API with the controllers that create the chart's pods, and the commands that use it."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
ROOT, CHART = Path(sys.argv[1]).resolve(), sys.argv[2]
WORK = Path(tempfile.mkdtemp(dir=ROOT.parent))
HOST, TOKEN, NAMESPACE = "10.244.0.1", "of-the-admin", "secrets"
URL, CERTIFICATE, KUBECONFIG = f"https://{HOST}:6443", WORK / "apiserver.crt", WORK / "kubeconfig"


def run(*command: str, **options: Any) -> str:
    """Runs a command and returns its output. Fails with the output."""
    result = subprocess.run(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options)
    if result.returncode != 0:
        raise RuntimeError(f"{command[0]} … {command[-6:]} failed with {result.returncode}:\n{(result.stdout + result.stderr)[-3000:]}")
    return result.stdout


def daemon(log: Path | str, *command: str) -> subprocess.Popen[bytes]:
    with open(log, "w") as output:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)


def wait(what: str, ready: Callable[[], Any], seconds: int = 60) -> Any:
    """Waits until `ready` returns a true value, and returns that value."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if value := ready():
                return value
        except (RuntimeError, IndexError, OSError) as error:
            last = error
        time.sleep(0.5)
    raise RuntimeError(f"timed out: {what}: {last}")


def kubectl(*arguments: str, **options: Any) -> str:
    return run("kubectl", f"--kubeconfig={KUBECONFIG}", f"--cache-dir={WORK}/cache", "-n", NAMESPACE, *arguments, **options)


def helm(*arguments: str) -> str:
    return run("helm", f"--kubeconfig={KUBECONFIG}", "-n", NAMESPACE, *arguments)


def get(kind: str, *arguments: str) -> Any:
    return json.loads(kubectl("get", kind, *arguments, "-o", "json"))


def create(kind, name, **fields):
    kubectl("create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}))


def start():
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "br0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "addr", "add", f"{HOST}/16", "dev", "br0")
    run("ip", "link", "set", "br0", "up")
    run("openssl", "genrsa", "-out", f"{WORK}/sa.key", "2048")
    (WORK / "tokens.csv").write_text(f"{TOKEN},admin,1,system:masters\n")
    config = {
        "apiVersion": "v1", "kind": "Config", "current-context": "admin",
        "clusters": [{"name": "it", "cluster": {"server": URL, "certificate-authority": str(CERTIFICATE)}}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
        "contexts": [{"name": "admin", "context": {"cluster": "it", "user": "admin"}}],
    }
    KUBECONFIG.write_text(json.dumps(config))
    daemon(WORK / "etcd.log", "etcd", "--data-dir", f"{WORK}/etcd", "--unsafe-no-fsync")
    daemon(
        WORK / "apiserver.log", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={HOST}", f"--cert-dir={WORK}",
        f"--token-auth-file={WORK}/tokens.csv", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16",
        "--service-account-issuer=https://kubernetes.default.svc", f"--service-account-key-file={WORK}/sa.key",
        f"--service-account-signing-key-file={WORK}/sa.key",
    )
    wait("the Kubernetes API", lambda: kubectl("get", "--raw", "/readyz"), 120)
    daemon(
        WORK / "controllers.log", "kube-controller-manager", f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0",
        "--controllers=statefulset,serviceaccount",
    )
    kubectl("create", "namespace", NAMESPACE)
