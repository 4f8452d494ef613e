"""Starts the server under test and the services that some resources call. All listen on loopback."""

import json
import re
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

# The configurations contain these ports. A private network namespace keeps them free.
SERVER, MOTO, REDIS, SLAPD, CONSUL, STAND_IN = 18450, 18452, 18453, 18454, 18455, 18458
START_TIMEOUT = 120
TOKEN = "root"


@dataclass
class Services:
    folder: Path
    environment: Mapping[str, str]
    cleanup: ExitStack

    def run(self, *command: str, stdin: str = "") -> None:
        result = subprocess.run(command, cwd=self.folder, env=self.environment, input=stdin, text=True, capture_output=True, check=False)
        if result.returncode != 0:
            raise SystemExit(f"terraform: {command[0]} failed: {result.stderr}")

    def start(self, name: str, is_ready: Callable[[], object], *command: str) -> None:
        """Starts a program, and waits until `is_ready` returns a true value instead of a network error."""
        log = self.folder / f"{name}.log"
        with log.open("w") as output:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=output, stderr=output)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        deadline = time.monotonic() + START_TIMEOUT
        while process.poll() is None and time.monotonic() < deadline:
            try:
                if is_ready():
                    return
            except OSError:
                pass
            time.sleep(0.2)
        raise SystemExit(f"terraform: {name} did not start:\n{log.read_text()}")

    def create_keys(self, hosts: tuple[str, ...]) -> None:
        """Creates the files that configurations read, and the stand-in's certificate for `hosts`."""
        self.run("openssl", "genrsa", "-out", "ca-key.pem", "2048")
        self.run("openssl", "pkey", "-in", "ca-key.pem", "-pubout", "-out", "ca-public.pem")
        request = ("openssl", "req", "-new", "-key", "ca-key.pem")
        self.run(*request, "-x509", "-subj", "/CN=CA", "-addext", "keyUsage=keyCertSign,cRLSign", "-out", "ca.pem")
        self.run(*request, "-subj", "/CN=request.shop.test", "-out", "request.pem")
        names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)
        signed = ("-CA", "ca.pem", "-CAkey", "ca-key.pem", "-addext", "basicConstraints=CA:FALSE", "-addext", names)
        self.run(*request, *signed, "-subj", "/CN=Stand-in", "-out", "stand-in.pem")
        self.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "ca@shop.test", "-f", "ssh")

    def start_server(self, program: str, *, is_vault: bool) -> None:
        options = ["-dev", "-dev-no-store-token", f"-dev-root-token-id={TOKEN}", f"-dev-listen-address=127.0.0.1:{SERVER}"]
        options += [f"-dev-plugin-dir={self.folder / 'plugins'}", "-dev-plugin-init=false"]
        if is_vault:
            # Autopilot needs Raft, which Vault's dev mode does not use by default.
            (self.folder / "raft").mkdir()
            (self.folder / "vault.hcl").write_text(
                f'disable_mlock = true\ncluster_addr = "https://127.0.0.1:{SERVER + 1}"\nstorage "raft" {{ path = "raft" }}\n'
            )
        else:
            (self.folder / "vault.hcl").write_text('egress {\n  namespaces = ["*"]\n  networks = ["127.0.0.0/8"]\n}\n')
        options.append("-config=vault.hcl")
        # Vault opens its listener before it creates the token and this mount.
        self.start("server", lambda: call(SERVER, "/v1/sys/mounts/secret"), program, "server", *options)
        if is_vault:
            # Vault fails requests while its only audit device changes, and panics when it hashes some roles.
            device = {"type": "file", "options": {"file_path": "audit.log", "log_raw": "true"}}
            call(SERVER, "/v1/sys/audit/raw", json.dumps(device).encode())

    def start_moto(self) -> None:
        self.start("moto", lambda: is_listening(MOTO), "moto_server", "-H", "127.0.0.1", "-p", str(MOTO))
        authorization = "AWS4-HMAC-SHA256 Credential=id/20260101/us-east-1/iam/aws4_request, SignedHeaders=host, Signature=0"
        for action, user in (("CreateUser", "ann"), ("CreateUser", "bob"), ("CreateAccessKey", "bob")):
            response = call(MOTO, "/", f"Action={action}&UserName={user}&Version=2010-05-08".encode(), {"Authorization": authorization})
        (self.folder / "aws-key-id").write_text(re.findall("<AccessKeyId>(.*?)<", response.decode())[0])

    def start_redis(self) -> None:
        users = "".join(f"user {name} on >secret +@all ~*\n" for name in ("admin", "ann", "bob"))
        (self.folder / "redis.acl").write_text(users)
        options = ("--bind", "127.0.0.1", "--port", str(REDIS), "--aclfile", "redis.acl")
        self.start("redis", lambda: is_listening(REDIS), "redis-server", *options)

    def start_slapd(self) -> None:
        (self.folder / "directory").mkdir()
        (self.folder / "slapd.conf").write_text(
            "include /etc/ldap/schema/core.schema\nmodulepath /usr/lib/ldap\nmoduleload back_mdb\n"
            "database mdb\ndirectory directory\nsuffix dc=test\nrootdn cn=admin,dc=test\nrootpw secret\n"
        )
        entries = ["dn: dc=test\nobjectClass: dcObject\nobjectClass: organization\no: test\n"]
        entries += [f"dn: cn={name},dc=test\nobjectClass: person\nsn: {name}\n" for name in ("ann", "bob", "cat", "dan")]
        self.run("slapadd", "-f", "slapd.conf", stdin="\n".join(entries))
        self.start("slapd", lambda: is_listening(SLAPD), "slapd", "-d", "0", "-f", "slapd.conf", "-h", f"ldap://127.0.0.1:{SLAPD}")

    def start_consul(self) -> None:
        ports = (f"-http-port={CONSUL}", f"-server-port={CONSUL + 1}", f"-serf-lan-port={CONSUL + 2}", "-serf-wan-port=-1")
        options = ("-dev", "-bind=127.0.0.1", *ports, "-hcl", "disable_update_check = true", "-hcl", "acl { enabled = true }")
        log = self.folder / "consul.log"
        # Consul logs this line once its ACLs work.
        self.start("consul", lambda: "anonymous token" in log.read_text() and is_listening(CONSUL), "consul", "agent", *options)


def is_listening(port: int) -> bool:
    socket.create_connection(("127.0.0.1", port)).close()
    return True


def call(port: int, path: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, headers or {"X-Vault-Token": TOKEN})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=START_TIMEOUT) as response:
        return bytes(response.read())
