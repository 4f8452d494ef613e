"""The work of the scheduler and the kubelet: runs the containers, probes and hooks of pods as they are in the API.

Each pod has its own network, and each container its own processes and mounts. All containers run the one image.
"""

import base64
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import time
from pathlib import Path
from typing import Any

from api import CERTIFICATE, DEPLOY, HOST, NAMESPACE, ROOT, WORK, daemon, get, kubectl, run, wait

IMAGE_ENV = dict(re.findall(r"^ENV (\w+)=(.*)$", (DEPLOY / "package/Containerfile").read_text(), re.MULTILINE))
HOSTS, ADDRESSES, NUMBERS = WORK / "hosts", {}, itertools.count(1)


def resolve(name: str, ip: str, hosts: Path = HOSTS) -> None:
    """Makes `name` resolve to `ip` in all pods with the file `hosts`, instead of the cluster's DNS and services."""
    addresses = ADDRESSES.setdefault(hosts, {"localhost": "127.0.0.1"})
    addresses[name] = ip
    hosts.write_text("".join(f"{ip} {name}\n" for name, ip in addresses.items()))


class Pod:
    """A pod of the API with its network and volumes. Containers start with `start`."""

    def __init__(self, name: str, hosts: Path = HOSTS) -> None:
        number, self.hosts = next(NUMBERS), hosts
        self.name, self.ip, self.folder, self.containers = name, f"10.244.1.{number}", WORK / "pods" / name, []
        # Without a node, the API would delete the pod without a grace period.
        binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"kind": "Node", "name": "here"}}
        kubectl("create", "--raw", f"/api/v1/namespaces/{NAMESPACE}/pods/{name}/binding", "-f", "-", input=json.dumps(binding))
        self.report(False)
        self.object = get("pod", name)
        self.spec = self.object["spec"]
        self.folder.mkdir(parents=True, exist_ok=True)
        for volume in self.spec["volumes"]:
            self.create_volume(volume)
        self.net = daemon(os.devnull, "unshare", "--net", "sleep", "infinity")
        wait("a network namespace", lambda: os.readlink(f"/proc/{self.net.pid}/ns/net") != os.readlink("/proc/self/ns/net"))
        run("ip", "link", "add", f"veth{number}", "type", "veth", "peer", "name", "eth0", "netns", str(self.net.pid))
        run("ip", "link", "set", f"veth{number}", "master", "br0", "up")
        for change in (["addr", "add", f"{self.ip}/16", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            run("nsenter", "-t", str(self.net.pid), "--net", "ip", *change)
        resolve(f"{name}.{self.spec['subdomain']}" if "subdomain" in self.spec else name, self.ip, hosts)

    def report(self, is_ready: bool) -> None:
        conditions = [{"type": "Ready", "status": str(is_ready)}]
        status = {"phase": "Running", "podIP": self.ip, "podIPs": [{"ip": self.ip}], "hostIP": HOST, "conditions": conditions}
        kubectl("patch", "pod", self.name, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))

    def create_volume(self, volume):
        folder, files = self.folder / volume["name"], {}
        if "persistentVolumeClaim" not in volume:
            shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"].get("fsGroup", 0))
        folder.chmod(0o777 if "emptyDir" in volume else 0o2775)
        if "configMap" in volume:
            files = get("configmap", volume["configMap"]["name"])["data"]
        elif "secret" in volume:
            files = {name: base64.b64decode(data) for name, data in get("secret", volume["secret"]["secretName"])["data"].items()}
        elif "projected" in volume:
            files = {"token": self.account_token(), "ca.crt": CERTIFICATE.read_text(), "namespace": NAMESPACE}
        for name, content in files.items():
            (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())

    def account_token(self, *options):
        account = self.spec["serviceAccountName"]
        return kubectl("create", "token", account, "--bound-object-kind=Pod", f"--bound-object-name={self.name}", *options).strip()

    def start(self, name: str) -> "Container":
        spec = next(spec for spec in self.spec.get("initContainers", []) + self.spec["containers"] if spec["name"] == name)
        self.containers.append(Container(self, spec))
        return self.containers[-1]

    def delete(self) -> None:
        """Deletes the pod. Each running container must end with code 0 within the grace period."""
        kubectl("delete", "pod", self.name, "--wait=false")
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        for container in self.containers:
            container.stop(deadline)
        self.net.kill()
        kubectl("delete", "pod", self.name, "--force", "--grace-period=0", "--ignore-not-found", "--wait=false")


class Container:
    """A running container."""

    def __init__(self, pod: Pod, spec: Any) -> None:
        self.pod, self.spec, self.log = pod, spec, pod.folder / f"{spec['name']}.log"
        self.security = {**pod.spec["securityContext"], **spec.get("securityContext", {})}
        steps = [["mount", "--bind", ROOT, ROOT], ["mount", "-t", "proc", "proc", ROOT / "proc"]]
        for source, path, is_read_only in self.mounts():
            # In the image, /var/run is a link to /run.
            target = ROOT / path.replace("/var/run/", "/run/").lstrip("/")
            (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
            steps.append(["mount", "--bind", "-o", "ro" if is_read_only else "rw", source, target])
        if self.security.get("readOnlyRootFilesystem"):
            steps.append(["mount", "-o", "remount,bind,ro", ROOT])
        else:
            steps.append(["mount", "-t", "tmpfs", "-o", "mode=1777", "tmp", ROOT / "tmp"])
        setup = "".join(f"{shlex.join(map(str, step))}; " for step in steps) + 'exec "$@"'
        self.process = daemon(
            self.log, "nsenter", "-t", str(pod.net.pid), "--net", "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", setup,
            "sh", *self.inside(spec["command"] + spec.get("args", [])),
        )

    def mounts(self):
        yield self.pod.hosts, "/etc/hosts", False
        for mount in self.spec["volumeMounts"]:
            yield self.pod.folder / mount["name"] / mount.get("subPath", ""), mount["mountPath"], mount.get("readOnly", False)

    def inside(self, command):
        """Returns the command as the container's user, with the variables of the image and the pod."""
        values = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": "6443", "PATH": "/usr/local/bin:/usr/bin:/bin", **IMAGE_ENV}
        for variable in self.spec.get("env", []):
            value = variable.get("value", "")
            if "valueFrom" in variable:
                value = self.pod.object
                for part in variable["valueFrom"]["fieldRef"]["fieldPath"].split("."):
                    value = value[part]
            for name, known in values.items():
                value = value.replace(f"$({name})", known)
            values[variable["name"]] = value
        user = f"{self.security.get('runAsUser', 0)}:{self.security.get('runAsGroup', 0)}"
        environment = [f"{name}={value}" for name, value in values.items()]
        return ["setpriv", "--no-new-privs", "chroot", f"--userspec={user}", "--groups=", str(ROOT), "env", "-i", *environment, *command]

    def pid(self):
        """Returns the id of the container's first process, outside of the container."""
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()[0])

    def execute(self, *command: str, **options: Any) -> str:
        """`kubectl exec`."""
        return run("nsenter", "-t", str(self.pid()), "--mount", "--pid", "--net", *self.inside(list(command)), **options)

    def finish(self, seconds=60):
        """Waits for the container to end with code 0."""
        code = self.process.wait(seconds)
        assert code == 0, f"{self.spec['name']} of {self.pod.name} ended with {code}"

    def stop(self, deadline):
        """Runs the preStop hook, then sends SIGTERM to the first process."""
        if self.process.poll() is not None:
            return self.finish()
        pid = self.pid()
        if hook := self.spec.get("lifecycle", {}).get("preStop"):
            self.execute(*hook["exec"]["command"])
        try:
            os.kill(pid, signal.SIGTERM)
        except ProcessLookupError:
            pass
        self.finish(deadline - time.monotonic())
