"""The agent next to the chart's CSI provider, and the provider's requests through its socket.

The provider itself doesn't run. The requests follow `internal/client` of vault-csi-provider 1.7. Its HMAC key is a Secret of Kubernetes, and
needs no request to Coffer.
"""

import http.client
import json
import socket

from api import create, get, wait
from kubelet import Pod
from servers import cluster


class Provider(http.client.HTTPConnection):
    """The provider's client: Go's library for Vault, on the socket of its `VAULT_ADDR`."""

    def __init__(self, path):
        super().__init__("localhost")
        self.path = str(path)

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(60)
        self.sock.connect(self.path)

    def call(self, method, path, token=None, body=None, status=200):
        headers = {"X-Vault-Request": "true", "Accept-Encoding": "gzip", **({"X-Vault-Token": token} if token else {})}
        self.request(method, f"/v1/{path}", body and json.dumps(body), headers)
        response = self.getresponse()
        content = response.read()
        assert response.status == status, (path, response.status, content)
        return json.loads(content)

    def log_in(self, jwt):
        return self.call("POST", "auth/kubernetes/login", body={"jwt": jwt, "role": "app"})["auth"]["client_token"]


def try_csi():
    release = cluster()
    create("Pod", "csi", spec=get("daemonset", "vault-csi-provider")["spec"]["template"]["spec"])
    pod = Pod("csi")
    pod.start("vault-agent")
    socket_file = pod.folder / "agent-unix-socket/agent.sock"
    wait("the agent's socket", socket_file.exists)
    provider = Provider(socket_file)

    # For each mount, the provider logs in with a token that is bound to the application's pod.
    create("Pod", "mounting", spec={"serviceAccountName": "app", "containers": [{"name": "app", "image": "app"}]})
    app = Pod("mounting")
    jwt = app.account_token("--duration=15m")
    token = provider.log_in(jwt)
    assert provider.log_in(jwt) == token, "the agent caches logins"

    # A rotation repeats the requests: key-value secrets are read again, and leases stay.
    password = lambda query="": provider.call("GET", f"secret/data/app{query}", token)["data"]["data"]["password"]
    lease = lambda: provider.call("POST", "ssh/creds/app", token, {"ip": "192.0.2.1"})["lease_id"]
    assert password() == "s3cr3t"
    first = lease()
    release.vault("kv", "put", "secret/app", "password=rotated")
    assert (password(), password("?version=1"), lease()) == ("rotated", "s3cr3t", first)
    provider.call("GET", "secret/data/other", token, status=403)

    # After a 403, the provider logs in again with a new token of the service account.
    release.vault("token", "revoke", "-self", token=token)
    provider.call("GET", "secret/data/app", token, status=403)
    token = provider.log_in(app.account_token("--duration=20m"))
    assert password() == "rotated" and lease() != first

    provider.close()
    app.delete()
    pod.delete()
