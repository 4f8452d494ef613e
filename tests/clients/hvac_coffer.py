"""Enables the tests of hvac that it skips because of their setup. A pytest plugin (`-p hvac_coffer`).

Tests with a standby need Consul as storage: here the two servers form a Raft cluster. Tests of Enterprise features need `+ent` in the
version: here they run, and `clients.sh` excludes the features that Coffer lacks.
"""
import json
import tempfile
import time
import types

import hvac
from tests import utils
from tests.integration_tests.api.system_backend.test_quota import TestQuota
from tests.utils import hvac_integration_test_case
from tests.utils.server_manager import ServerManager


def wait_until(description, condition):
    """Retries errors too, because a starting server returns them."""
    for _ in range(600):
        try:
            if condition():
                return
        except (hvac.exceptions.VaultError, OSError):
            pass
        time.sleep(0.1)
    raise TimeoutError(f"timed out after a minute: {description}")


class RaftCluster(ServerManager):
    """hvac's servers. If there are several, they join the first one."""

    def start(self):
        self.folder, self.addresses = tempfile.TemporaryDirectory(), []
        self.start_vault()

    def patch_config_port(self, *args, port_getter, **kwargs):
        path = super().patch_config_port(*args, port_getter=port_getter, **kwargs)
        if not self.use_consul:
            return path
        with open(path) as file:
            config = json.load(file)
        listener, name = config["listener"]["tcp"], f"node-{len(self.addresses)}"
        listener["cluster_address"] = "%s:%d" % port_getter(address="127.0.0.1")
        authority = utils.get_config_file_path("server-cert.pem")
        joins = [{"leader_api_addr": address, "leader_ca_cert_file": authority} for address in self.addresses]
        config["storage"] = {"raft": {"path": tempfile.mkdtemp(dir=self.folder.name), "node_id": name, "retry_join": joins}}
        config.update(api_addr=f"https://{listener['address']}", cluster_addr=f"https://{listener['cluster_address']}")
        self.addresses.append(config["api_addr"])
        with open(path, "w") as file:
            json.dump(config, file)
        return path

    def unseal(self):
        if not self.use_consul:
            return super().unseal()
        for address in self.addresses:
            api = utils.create_client(url=address).sys
            serves = lambda: api.submit_unseal_keys(self.keys) and api.read_health_status().status_code in (200, 429)
            wait_until(f"{address} serves", serves)


hvac_integration_test_case.ServerManager = RaftCluster
hvac_integration_test_case.shutil = types.SimpleNamespace(which=lambda program: program)
utils.is_enterprise = lambda: True
# Skipped for all versions since 1.15, because they need Enterprise there.
TestQuota.test_list_quotas = TestQuota.test_list_quotas.__wrapped__
TestQuota.test_delete_quota = TestQuota.test_delete_quota.__wrapped__
