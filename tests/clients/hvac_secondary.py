"""Runs hvac's integration tests against a performance secondary instead of a standalone cluster.

A pytest plugin (`-p hvac_secondary`). It replaces the initialization of hvac's server.
"""
import subprocess

import hvac
from hvac_coffer import wait_until
from tests.utils import PortGetter, decode_generated_root_token, hvac_integration_test_case
from tests.utils.server_manager import ServerManager

PRIMARY = """
storage "inmem" {{}}
listener "tcp" {{
  address     = "127.0.0.1:{port}"
  tls_disable = true
}}
"""


def is_active(client):
    return not client.read("sys/health")["standby"]


class Secondary(ServerManager):
    """hvac's server, which becomes a secondary when it is initialized, and then has the primary's unseal keys."""

    primary = None

    def patch_config_port(self, *args, **kwargs):
        # Tokens aren't replicated, so the first one is generated with the primary's unseal keys.
        sections = {"enable_unauthenticated_access": ["generate-root"]}
        return super().patch_config_port(*args, **{**kwargs, "additional_sections": sections})

    def initialize(self):
        super().initialize()
        self.unseal()
        self.client.write("sys/replication/performance/secondary/enable", token=self.start_primary())
        wait_until("the server is a secondary", lambda: self.client.read("sys/health")["replication_performance_mode"] == "secondary")
        self.root_token = self.client.token = self.generate_root()

    def start_primary(self):
        """Starts a primary, stores its unseal keys, and returns an activation token."""
        with PortGetter() as ports:
            _, port = ports.get_port(address="127.0.0.1")
        config = f"{self.active_config_paths[0]}.primary.hcl"
        with open(config, "w") as file:
            file.write(PRIMARY.format(port=port))
        devnull = subprocess.DEVNULL
        self.primary = subprocess.Popen(["vault", "server", f"-config={config}"], stdout=devnull, stderr=devnull)
        client = hvac.Client(url=f"http://127.0.0.1:{port}")
        wait_until("the primary responds", lambda: not client.sys.is_initialized())
        response = client.sys.initialize(secret_shares=5, secret_threshold=3)
        self.keys, client.token = response["keys"], response["root_token"]
        client.sys.submit_unseal_keys(self.keys)
        wait_until("the primary is active", lambda: is_active(client))
        client.write("sys/replication/performance/primary/enable")
        wait_until("the primary is active again", lambda: is_active(client))
        return client.write("sys/replication/performance/primary/secondary-token", id="hvac")["wrap_info"]["token"]

    def generate_root(self):
        attempt = self.client.sys.start_root_token_generation()
        for key in self.keys[:3]:
            progress = self.client.sys.generate_root(key, attempt["nonce"])
        return decode_generated_root_token(progress["encoded_token"], attempt["otp"], self.client.url)

    def stop(self):
        super().stop()
        if self.primary:
            self.primary.kill()
            self.primary.wait()


hvac_integration_test_case.ServerManager = Secondary
