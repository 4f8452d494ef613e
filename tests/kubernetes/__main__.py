"""Scenarios of the Helm chart. run.sh starts them in the namespaces of the node."""

import os
import sys

import node
import single
import three_sites
from shell import attempt, say

SCENARIOS = {
    "values": single.wrong_values,
    "set": three_sites.scenario,
    "changes": single.changes,
    "released": single.released,
    "machines": single.machines,
} | ({"hashicorp": single.hashicorp} if os.environ["CHART"] else {})

STATE = f"""
    set +e
    kubectl get pods -L vault-active
    kubectl get events --field-selector=type=Warning | tail -n 20
    for pod in $(kubectl get pods -o name); do kubectl logs --all-containers --prefix --tail=15 $pod; done
    kubectl get node node || tail -n 5 {node.LOGS}/*
"""


def main(names: list[str]) -> None:
    if unknown := set(names) - set(SCENARIOS):
        sys.exit(f"unknown scenarios {sorted(unknown)}: choose from {list(SCENARIOS)}")
    try:
        node.start()
        three_sites.prepare()
        say("the node is ready")
        for name in names:
            SCENARIOS[name]()
            say(f"passed: {name}")
    except Exception:
        state = attempt(STATE)
        print(state.stdout, state.stderr, file=sys.stderr)
        raise


main(sys.argv[1:] or list(SCENARIOS))
