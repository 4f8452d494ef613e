"""A Vault server with integrated storage on loopback, for the script that writes a test backup."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]
ADDRESS = "http://127.0.0.1:18290"
CONFIG = """
storage "raft" {
  path    = "."
  node_id = "one"
}
listener "tcp" {
  address     = "127.0.0.1:18290"
  tls_disable = true
}
api_addr          = "http://127.0.0.1:18290"
cluster_addr      = "http://127.0.0.1:18291"
disable_mlock     = true
default_lease_ttl = "700000h"
max_lease_ttl     = "800000h"
"""


class Vault:
    """Client with the root token."""

    def __init__(self) -> None:
        self.root = ""
        self.shares: list[str] = []

    def call(self, method: str, path: str, body: bytes | None = None, token: str | None = None) -> bytes:
        headers = {"X-Vault-Token": self.root if token is None else token}
        request = urllib.request.Request(f"{ADDRESS}/v1/{path}", body, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=120) as response:
                return bytes(response.read())
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.code} {error.read().decode()}") from error

    def write(self, path: str, caller: str | None = None, /, **fields: object) -> Json:
        return dict(json.loads(self.call("POST", path, json.dumps(fields).encode(), caller) or b"{}"))

    def read(self, path: str) -> Json:
        return dict(json.loads(self.call("GET", path))["data"])


def wait_for(attempt: Callable[[], object]) -> None:
    """Repeats an attempt while a server starts."""
    for _ in range(600):
        with contextlib.suppress(OSError):
            attempt()
            return
        time.sleep(0.2)
    attempt()


@contextlib.contextmanager
def process(command: list[str], folder: Path, user: str | None = None) -> Iterator[None]:
    """Runs a server until the block ends."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "CHECKPOINT_DISABLE": "1", "AWS_EC2_METADATA_DISABLED": "true"}
    with (folder / "log").open("w") as log:
        server = subprocess.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log, user=user)
        try:
            yield
        finally:
            # PostgreSQL waits for its clients after SIGTERM.
            server.send_signal(signal.SIGINT)
            server.wait()


@contextlib.contextmanager
def start(program: str, folder: Path) -> Iterator[Vault]:
    """Starts, initializes and unseals a server."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        raise SystemExit("plugins must reach no other host: run this script with unshare --net")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    (folder / "vault.hcl").write_text(CONFIG)
    with process([program, "server", "-config=vault.hcl"], folder):
        vault = Vault()
        wait_for(lambda: vault.call("GET", "sys/seal-status"))
        keys = vault.write("sys/init", secret_shares=3, secret_threshold=2)
        vault.root, vault.shares = keys["root_token"], keys["keys"]
        for share in vault.shares[:2]:
            vault.write("sys/unseal", key=share)
        wait_for(lambda: vault.call("GET", "sys/health"))
        yield vault
