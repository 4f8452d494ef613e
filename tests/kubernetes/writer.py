"""An application that writes through the load balancer of a site, and never retries."""

import http.client
import json
import secrets
import select
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from shell import HOME, run, say


class Writer(threading.Thread):
    def __init__(self, connection: http.client.HTTPConnection, keeps_connection: bool, checks_connection: bool) -> None:
        super().__init__(daemon=True)
        self.connection, self.keeps_connection, self.checks_connection = connection, keeps_connection, checks_connection
        self.token, self.folder = run("coffer print token").strip(), secrets.token_hex(4)
        self.acknowledged: set[str] = set()
        self.errors: list[str] = []
        self.slowest = 0.0
        self.stop = threading.Event()

    def call(self, method: str, path: str, body: str = "") -> bytes:
        if self.checks_connection and self.connection.sock and select.select([self.connection.sock], [], [], 0)[0]:
            self.connection.close()
        try:
            self.connection.request(method, f"/v1/secret/{path}", body, {"X-Vault-Token": self.token})
            response = self.connection.getresponse()
            text = response.read()
            if response.status != 200:
                raise http.client.HTTPException(f"{response.status} {text!r}")
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise
        if not self.keeps_connection:
            self.connection.close()
        return text

    def run(self) -> None:
        while not self.stop.wait(0.1):
            name, began = secrets.token_hex(8), time.monotonic()
            try:
                self.call("POST", f"data/{self.folder}/{name}", '{"data": {"a": "b"}}')
                self.acknowledged.add(name)
            except (OSError, http.client.HTTPException) as error:
                self.errors.append(f"{time.strftime('%T')} {self.connection.host}: {error!r}")
            self.slowest = max(self.slowest, time.monotonic() - began)

    def lost(self) -> set[str]:
        self.connection.close()
        return self.acknowledged - set(json.loads(self.call("LIST", f"metadata/{self.folder}"))["data"]["keys"])


def connect(host: str, has_tls: bool) -> http.client.HTTPConnection:
    if not has_tls:
        return http.client.HTTPConnection(host, 8200, timeout=60)
    return http.client.HTTPSConnection(
        host, 8200, timeout=60, context=ssl.create_default_context(cafile=HOME / ".config/coffer/set/ca.crt")
    )


@contextmanager
def without_failed_writes(action: str, hosts: list[str], has_tls: bool = True, is_released: bool = False) -> Iterator[None]:
    """Each host gets one client that keeps its connection, and one that doesn't.

    The previous release closes idle connections without a notice. Its clients notice that before a request, as those of Go and urllib3 do.
    """
    writers = [Writer(connect(host, has_tls), keeps_connection, is_released) for host in hosts for keeps_connection in (False, True)]
    for writer in writers:
        writer.start()
    try:
        yield
    finally:
        for writer in writers:
            writer.stop.set()
            writer.join()
    errors = sorted(error for writer in writers for error in writer.errors)
    count, slowest = sum(len(writer.acknowledged) for writer in writers), max(writer.slowest for writer in writers)
    say(f"{action}: {count} writes, {len(errors)} failed, the slowest took {slowest:.1f} s")
    assert not errors, "\n".join(errors[:20])
    assert all(writer.acknowledged and not writer.lost() for writer in writers)
