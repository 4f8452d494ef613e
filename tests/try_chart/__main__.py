"""Installs HashiCorp's Helm chart on a real Kubernetes API, and runs its pods from the image's file system.

    python3 -B tests/try_chart ROOT CHART [SCENARIO...]    called by scripts/try-image.sh, in a network namespace of its own

Needs helm, kubectl, etcd, kube-apiserver, kube-controller-manager and haproxy. `kubelet.py` does the work of the scheduler and the kubelet. The
chart's injector and CSI provider don't run: `injector.py` and `csi.py` reproduce their pods and requests from their source code.
"""

import sys

import api
import csi
import injector
import servers
import sites

SCENARIOS = {
    "defaults": (servers.try_defaults, "the chart's default values with Coffer's image run a server that keeps its data over a restart"),
    "join": (servers.try_join, "the chart's own Raft configuration forms a cluster with `raft join`"),
    "sites": (sites.try_sites, "sites.yaml forms three sites with TLS, which fail over through their outer addresses"),
    "cluster": (servers.try_cluster, "values.yaml forms a cluster of three pods, which restart without SIGKILL"),
    "injector": (injector.try_injector, "the injector's containers write secrets, pass on leases, revoke their token and stop"),
    "csi": (csi.try_csi, "the agent of the CSI provider forwards and caches logins and reads"),
}


def main(names):
    if unknown := set(names) - set(SCENARIOS):
        sys.exit(f"try-chart: unknown scenarios {sorted(unknown)}: choose from {list(SCENARIOS)}")
    api.start()
    # In this order, because the last three share a release.
    for name, (scenario, result) in SCENARIOS.items():
        if name in names:
            scenario()
            print(f"try-chart: {result}", flush=True)


try:
    main(sys.argv[3:] or list(SCENARIOS))
except Exception:
    for log in [*sorted(api.WORK.glob("pods/*/*.log")), api.WORK / "apiserver.log"]:
        if log.exists():
            print(f"--- {log.relative_to(api.WORK)}", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
    raise
