"""Applies, changes, imports and destroys resources with Terraform's Vault provider, and undoes that. Start it with scripts/clients.sh."""

import argparse
import fnmatch
import os
import re
import shutil
import sys
import tempfile
import tomllib
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lifecycle import NO_RESOURCE, STEPS, UNDO_COMMAND, Fault, Lifecycle
from services import MOTO, SERVER, STAND_IN, TOKEN, Services, call
from stand_in import HOSTS, StandIn

HERE = Path(__file__).resolve().parent
GROUPS = {path.stem: path for path in sorted((HERE / "groups").glob("*.tf"))}
# The service that a group needs, and its program.
SERVICES = {
    "aws": (Services.start_moto, "moto_server"),
    "consul": (Services.start_consul, "consul"),
    "databases": (Services.start_redis, "redis-server"),
    "ldap": (Services.start_slapd, "slapd"),
    "secrets_sync": (Services.start_moto, "moto_server"),
}
NAMESPACE = "team"


@dataclass(frozen=True)
class ExpectedFault:
    step: str
    address: str
    subject: str
    # True for a fault of Coffer, false for a difference that the provider causes or that is intended.
    is_known_fault: bool

    def matches(self, fault: Fault) -> bool:
        is_same_subject = self.subject == fault.subject if fault.values else self.subject in fault.subject
        return (self.step, self.address) == (fault.step, fault.address) and is_same_subject


def addresses_in(groups: list[str]) -> set[str]:
    text = "".join(GROUPS[group].read_text() for group in groups)
    return {f"{kind}.{name}" for kind, name in re.findall(r'^resource "(\w+)" "(\w+)"', text, re.MULTILINE)}


def type_of(address: str) -> str:
    return address.partition(".")[0]


def faults_in(entry: dict[str, Any], not_run: set[str], *, is_known_fault: bool) -> list[ExpectedFault]:
    faults = [
        ExpectedFault(step, f"{kind}.{name}", subject, is_known_fault)
        for step in STEPS
        for kind, names in entry.get(step, {}).items()
        for name, subjects in names.items()
        for subject in subjects
    ]
    # What the undo reports concerns the resources of the same table.
    left_out = not_run | {UNDO_COMMAND} if any(fault.address in not_run for fault in faults) else not_run
    return [fault for fault in faults if fault.address not in left_out]


def expected_faults(tables: dict[str, Any], modes: set[str], addresses: set[str]) -> list[ExpectedFault]:
    # Entries for resources that no group has stay in the list, and are reported as obsolete.
    not_run = addresses_in(list(GROUPS)) - addresses
    return [
        fault
        for table in ("difference", "known_fault")
        for entry in tables.get(table, [])
        if entry.get("only", "coffer" if table == "known_fault" else "all") in modes | {"all"}
        for fault in faults_in(entry, not_run, is_known_fault=table == "known_fault")
    ]


def coverage_errors(schema: set[str], entries: list[dict[str, Any]]) -> list[str]:
    """Checks that each resource type of the provider is either in a group or listed as not served."""
    covered = {type_of(address) for address in addresses_in(list(GROUPS))}
    listed = {pattern: set(fnmatch.filter(schema, pattern)) for entry in entries for pattern in entry["types"]}
    errors = [f"{kind} is in no group, and not listed as not served" for kind in sorted(schema.difference(covered, *listed.values()))]
    return errors + [
        f"{pattern} is listed as not served, but is covered or unknown" for pattern, kinds in listed.items() if not kinds or kinds & covered
    ]


def report(lifecycle: Lifecycle, expected: list[ExpectedFault], *, has_all_groups: bool) -> bool:
    """Prints a line for each resource type, followed by its faults. Returns whether all is as expected."""
    totals = {"ok": 0, "known": 0, "FAILED": 0}
    addresses = lifecycle.addresses | {fault.address for fault in lifecycle.faults} | {entry.address for entry in expected}
    for kind in sorted(set(map(type_of, addresses))):
        faults = [fault for fault in lifecycle.faults if type_of(fault.address) == kind]
        entries = [entry for entry in expected if type_of(entry.address) == kind]
        steps = [step for step in STEPS if kind in map(type_of, lifecycle.reached[step])]
        errors = [
            f"{fault.step} {fault.address}: {fault.subject} {fault.values}"
            for fault in faults
            if not any(entry.matches(fault) for entry in entries)
        ]
        errors += [
            f"{entry.step} {entry.address}: expected fault did not occur: {entry.subject}"
            for entry in entries
            # The later steps leave out a resource that is broken.
            if not any(map(entry.matches, faults)) and (entry.is_known_fault or entry.address not in lifecycle.broken)
        ]
        # A single group can use a type, such as a mount, that only another group changes.
        if has_all_groups and "change" not in steps and kind not in map(type_of, {NO_RESOURCE, UNDO_COMMAND, *lifecycle.broken}):
            errors.append("change: no resource of this type changed")
        known = [f"known: {entry.step} {entry.address}: {entry.subject}" for entry in entries if entry.is_known_fault]
        result = "FAILED" if errors else "known" if known else "ok"
        totals[result] += 1
        print(f"{result:6} {kind:52} {' '.join(steps)}", *errors, *known, sep="\n         ")
    print(f"terraform: {totals['ok']} resource types ok, {totals['known']} with known faults, {totals['FAILED']} failed")
    return not totals["FAILED"]


def prepare(folder: Path, groups: list[str], plugins: Path) -> dict[str, str]:
    """Copies the configurations, and returns an environment without the user's credentials, proxies and settings."""
    for file in (HERE / "main.tf", *(GROUPS[group] for group in groups)):
        shutil.copy(file, folder)
    (folder / "terraformrc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{plugins}" }}\n}}\n')
    # Nothing can listen on port 0.
    no_metadata = "127.0.0.1:0"
    return {name: value for name, value in os.environ.items() if name == "PATH" or name.startswith(("TF_LOG", "TERRAFORM_VAULT_LOG"))} | {
        "HOME": str(folder),
        "CHECKPOINT_DISABLE": "1",
        "TF_CLI_CONFIG_FILE": str(folder / "terraformrc"),
        "HTTPS_PROXY": f"http://127.0.0.1:{STAND_IN}",
        "NO_PROXY": "127.0.0.1",
        "SSL_CERT_FILE": str(folder / "ca.pem"),
        "AWS_ENDPOINT_URL_SECRETS_MANAGER": f"http://127.0.0.1:{MOTO}",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://{no_metadata}",
        "AZURE_POD_IDENTITY_AUTHORITY_HOST": f"http://{no_metadata}",
        "GCE_METADATA_HOST": no_metadata,
    }


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/clients.sh terraform", description=__doc__)
    parser.add_argument("groups", nargs="*", metavar="GROUP", help=f"{', '.join(GROUPS)}; default: all")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--vault", action="store_true", help="run against Vault instead of Coffer, without Enterprise features")
    mode.add_argument("--namespace", action="store_true", help="run inside a namespace, without root, enterprise and secrets_sync")
    mode.add_argument("--replace", action="store_true", help="replace all but mounts and namespaces, instead of destroying them")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="new folder that retains the state and the logs")
    parser.add_argument("--coffer", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--plugins", required=True, type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_intermixed_args()
    is_limited = arguments.vault or arguments.namespace
    excluded = ["enterprise", "secrets_sync", "root_credentials" if arguments.vault else "root"] if is_limited else []
    available = [group for group in GROUPS if group not in excluded]
    if invalid := set(arguments.groups) - set(available):
        parser.error(f"cannot run {', '.join(sorted(invalid))}; use: {', '.join(available)}")
    arguments.groups = sorted(set(arguments.groups)) or available
    arguments.has_all_groups = set(arguments.groups) == set(available)
    if arguments.keep and arguments.keep.exists():
        parser.error(f"{arguments.keep} exists")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    needed = dict.fromkeys(SERVICES[group] for group in arguments.groups if group in SERVICES)
    server = "vault" if arguments.vault else arguments.coffer
    programs = ("terraform", "openssl", "ssh-keygen", server, *(program for _, program in needed))
    if missing := [program for program in programs if not shutil.which(program)]:
        sys.exit(f"terraform: missing {', '.join(missing)}: scripts/servers.sh installs the servers")
    expected = tomllib.loads((HERE / "expected.toml").read_text())
    addresses = addresses_in(arguments.groups)

    with ExitStack() as cleanup:
        folder = (arguments.keep or Path(cleanup.enter_context(tempfile.TemporaryDirectory()))).resolve()
        folder.mkdir(parents=True, exist_ok=True)
        environment = prepare(folder, arguments.groups, arguments.plugins)
        (folder / "plugins").mkdir()
        shutil.copy(Path(arguments.coffer).parent / "examples/example-plugin", folder / "plugins/example")
        services = Services(folder, environment, cleanup)
        services.create_keys(HOSTS)
        StandIn(STAND_IN, folder)
        for start, _ in needed:
            start(services)
        services.start_server(server, is_vault=arguments.vault)

        client = {"VAULT_ADDR": f"http://127.0.0.1:{SERVER}", "VAULT_TOKEN": TOKEN}
        if not arguments.vault:
            call(SERVER, "/v1/sys/config/history", b'{"retention": "72h"}')
        if arguments.namespace:
            call(SERVER, f"/v1/sys/namespaces/{NAMESPACE}", b"{}")
            # A child token that the root token creates in a namespace has only the policy "default".
            client |= {"VAULT_NAMESPACE": NAMESPACE, "TERRAFORM_VAULT_SKIP_CHILD_TOKEN": "true"}
        lifecycle = Lifecycle(folder, environment | client, addresses)
        errors = coverage_errors(lifecycle.resource_types(), expected["not_served"])
        lifecycle.run(expected["import_ids"], None if arguments.vault else arguments.coffer, replaces=arguments.replace)

    modes = {"vault"} if arguments.vault else {"coffer", "namespace"} if arguments.namespace else {"coffer"}
    omitted_steps = ("destroy", "undo") if arguments.replace else ("replace", "undo_replace")
    faults = [fault for fault in expected_faults(expected, modes, addresses) if fault.step not in omitted_steps]
    is_clean = report(lifecycle, faults, has_all_groups=arguments.has_all_groups)
    for error in errors:
        print(f"terraform: {error}")
    return 0 if is_clean and not errors else 1


if __name__ == "__main__":
    sys.exit(main())
