"""Stand-in for an OIDC provider, and for the calls to Azure and Google Cloud that configuring a role needs.

The clouds' addresses are fixed in both servers, so the stand-in is their HTTPS proxy. It forwards nothing.
"""

import base64
import json
import re
import ssl
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

HOSTS = ("*.googleapis.com", "login.microsoftonline.com", "graph.microsoft.com", "management.azure.com")
AZURE_ID = "22222222-2222-2222-2222-222222222222"


class StandIn(ThreadingHTTPServer):
    def __init__(self, port: int, folder: Path) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.folder = folder
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(folder / "stand-in.pem", folder / "ca-key.pem")
        self.policies: dict[str, Any] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def respond(self, method: str, host: str, path: str, body: Any) -> Any:
        """Returns the response's JSON, or None for an unknown request."""
        if path.endswith("/token"):
            return {"access_token": "token", "token_type": "Bearer", "expires_in": 3600}
        if path.endswith("/.well-known/openid-configuration"):
            scheme = "http" if host.startswith("127.") else "https"
            issuer = f"{scheme}://{host}{path.removesuffix('/.well-known/openid-configuration')}"
            endpoints = {"authorization_endpoint": "authorize", "token_endpoint": "token", "jwks_uri": "keys"}
            return {"issuer": issuer} | {name: f"{issuer}/{suffix}" for name, suffix in endpoints.items()}
        if path == "/keys":
            return {"keys": []}
        return self.google(method, path, body) if host.endswith(".googleapis.com") else self.azure(path)

    def azure(self, path: str) -> Any:
        if "/roleDefinitions" in path:
            role_id = f"/providers/Microsoft.Authorization/roleDefinitions/{AZURE_ID}"
            role = {"id": role_id, "name": AZURE_ID, "properties": {"roleName": "Reader"}}
            return role if path.endswith(AZURE_ID) else {"value": [role]}
        if "/groups" in path:
            group = {"id": AZURE_ID, "displayName": "Deployers"}
            return group if path.endswith(AZURE_ID) else {"value": [group]}
        return None

    def google(self, method: str, path: str, body: Any) -> Any:
        resource, _, action = path.partition(":")
        if action == "setIamPolicy":
            self.policies[resource] = body["policy"]
        if action in ("getIamPolicy", "setIamPolicy"):
            return self.policies.get(resource, {"etag": "AA==", "version": 1})
        match = re.fullmatch(r"/v1/projects/[^/]+/serviceAccounts(?:/([^/]+))?(/keys.*)?", path)
        if not match:
            return None
        if method == "DELETE":
            return {}
        email = match[1] or f"{body['accountId']}@shop.iam.gserviceaccount.com"
        name = f"projects/shop/serviceAccounts/{email}"
        if not match[2]:
            return {"name": name, "email": email, "projectId": "shop", "uniqueId": "1"}
        key_id, key = uuid.uuid4().hex, (self.folder / "ca-key.pem").read_text()
        file = {"type": "service_account", "project_id": "shop", "client_email": email, "private_key_id": key_id, "private_key": key}
        file["token_uri"] = "https://oauth2.googleapis.com/token"
        return {"name": f"{name}/keys/{key_id}", "privateKeyData": base64.b64encode(json.dumps(file).encode()).decode()}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: StandIn

    def do_CONNECT(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.close_connection = True
        try:
            with self.server.tls.wrap_socket(self.connection, server_side=True) as connection:
                Handler(connection, self.client_address, self.server)
        except OSError as error:
            self.log_message("tunnel to %s failed: %s", self.path, error)

    def do_GET(self) -> None:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = json.loads(content) if content.startswith(b"{") else None
        response = self.server.respond(self.command, self.headers["Host"], unquote(urlsplit(self.path).path), body)
        content = json.dumps(response).encode()
        self.send_response(404 if response is None else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_DELETE = do_GET

    def log_message(self, format: str, *args: Any) -> None:
        with (self.server.folder / "stand-in.log").open("a") as log:
            print(format % args, file=log)
