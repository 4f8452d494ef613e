"""Runs hvac's integration tests inside a namespace. A pytest plugin (`-p hvac_namespace`)."""

from typing import Any

from hvac_coffer import RaftCluster, wait_until
from tests.utils import hvac_integration_test_case  # type: ignore[import-not-found]

NAMESPACE = "tenant"


class Tenant(RaftCluster):
    """hvac's server. Once it is unsealed, the client of the tests sends all requests to a namespace."""

    def patch_config_port(self, *args: Any, **kwargs: Any) -> str:
        """Lets the namespace reach the servers that the tests start."""
        sections = {"egress": {"namespaces": [NAMESPACE], "networks": ["127.0.0.0/8", "::1"]}}
        return str(super().patch_config_port(*args, **{**kwargs, "additional_sections": sections}))  # type: ignore[no-untyped-call]

    def unseal(self) -> None:
        super().unseal()  # type: ignore[no-untyped-call]
        if self.client.adapter.namespace is None:
            wait_until("the namespace exists", lambda: self.client.sys.create_namespace(NAMESPACE))
            self.client.adapter.namespace = NAMESPACE


hvac_integration_test_case.ServerManager = Tenant
