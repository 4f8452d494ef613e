"""Runs Terraform through the life of a configuration, and collects the faults of each resource."""

import json
import re
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

STEPS = ("apply", "plan", "change", "replan", "import", "destroy", "undo", "replace", "undo_replace")
# Address of faults that Terraform reports without a resource, such as a crash of the provider.
NO_RESOURCE = "terraform.run"
# Address of the changes that the undo reports as not undone.
UNDO_COMMAND = "coffer.undo"
# An undo leaves a replaced mount or namespace alone, because applications may use it by then.
CONTAINER = re.compile(r"vault_(mount|namespace|\w*backend|database_secrets_mount)\.")
# The server refuses to delete a key that a mount uses, and to create a second key of one name. The issuer is that root.
IRREPLACEABLE = {"vault_identity_oidc_key.federation", "vault_pki_secret_backend_root_cert.main", "vault_pki_secret_backend_issuer.main"}


@dataclass(frozen=True)
class Fault:
    step: str
    address: str
    # The text of an error, or the name of an attribute that a plan would change.
    subject: str
    # For an attribute: its value on the server and in the configuration.
    values: str = ""


def differences(before: Any, after: Any, unknown: Any, name: str = "") -> Iterator[tuple[str, str]]:
    """Yields the attributes that a plan changes. Attributes of blocks are named like `redis.password`."""
    if unknown is True or before == after or not (before or after):
        return
    if isinstance(before, list) and isinstance(after, list) and len(before) == len(after) == 1 and isinstance(after[0], dict):
        before, after, unknown = before[0] or {}, after[0], (unknown or [{}])[0]
    elif name:
        yield name, f"{json.dumps(before):.100} -> {json.dumps(after):.100}"
        return
    for key in sorted(before.keys() | after.keys()):
        yield from differences(before.get(key), after.get(key), (unknown or {}).get(key), f"{name}.{key}".lstrip("."))


@dataclass
class Lifecycle:
    folder: Path
    environment: Mapping[str, str]
    addresses: set[str]
    faults: list[Fault] = field(default_factory=list)
    # The resources on which each step acted.
    reached: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    # Resources whose apply or change failed. Later plans differ for that reason alone.
    broken: set[str] = field(default_factory=set)

    def output(self, *arguments: str) -> str:
        return subprocess.check_output(["terraform", *arguments], cwd=self.folder, env=self.environment, text=True)

    def resource_types(self) -> set[str]:
        """Installs the provider, and returns the resource types of its schema."""
        self.output("init", "-input=false")
        (provider,) = json.loads(self.output("providers", "schema", "-json"))["provider_schemas"].values()
        return set(provider["resource_schemas"])

    def run(self, import_ids: Mapping[str, str], coffer: str | None, *, replaces: bool) -> None:
        """`coffer` is the program that undoes the destruction or replacement; None for a server without a history."""
        self.apply("apply", changed=False)
        self.fail_unreached("apply", self.addresses)
        self.plan("plan", changed=False)
        self.apply("change", changed=True)
        self.plan("replan", changed=True)
        self.import_all(import_ids)
        shutil.copy(self.folder / "terraform.tfstate", self.folder / "former.tfstate")
        start = datetime.now(UTC)
        if replaces:
            replaced = sorted(address for address in self.addresses - self.broken - IRREPLACEABLE if not CONTAINER.match(address))
            self.apply("replace", *(f"-replace={address}" for address in replaced), changed=True)
        else:
            self.apply("destroy", "-destroy", changed=True)
        if coffer:
            self.undo("undo_replace" if replaces else "undo", coffer, start)

    def undo(self, step: str, coffer: str, start: datetime) -> None:
        """Undoes all changes since `start`, and plans with the state of that time."""
        command = [coffer, "undo", f"-from={start.isoformat(timespec='milliseconds')}", "-format=json"]
        result = subprocess.run(command, env=self.environment, text=True, capture_output=True, check=False)
        (self.folder / "coffer-undo.log").write_text(result.stdout + result.stderr)
        if not result.stdout:
            self.faults.append(Fault(step, NO_RESOURCE, result.stderr))
            return
        report = json.loads(result.stdout)
        left = [f"{entry['action']} {entry['path']}: {'; '.join(entry['notes'])}" for entry in report["objects"] if not entry["complete"]]
        self.faults += [Fault(step, UNDO_COMMAND, text) for text in left + report["gaps"]]
        self.plan(step, "-state=former.tfstate", changed=True)

    def terraform(self, step: str, *arguments: str, changed: bool) -> list[dict[str, Any]]:
        """Runs one command, records its errors as faults, and returns its events."""
        command = ["terraform", *arguments, "-json", "-input=false", f"-var=changed={str(changed).lower()}"]
        result = subprocess.run(command, cwd=self.folder, env=self.environment, text=True, capture_output=True, check=False)
        (self.folder / f"{step}.log").write_text(result.stdout + result.stderr)
        events = [json.loads(line) for line in result.stdout.splitlines() if line.startswith("{")]
        errors = [event["diagnostic"] for event in events if event["type"] == "diagnostic" and event["@level"] == "error"]
        for error in errors:
            text = " ".join(f"{error['summary']} {error['detail']}".split())
            address = error.get("address", NO_RESOURCE)
            if address not in self.broken:
                self.faults.append(Fault(step, address, text))
        if result.returncode != 0 and (not errors or "panic:" in result.stderr):
            self.faults.append(Fault(step, NO_RESOURCE, f"exit code {result.returncode}: {result.stderr:.1000}"))
        return events

    def apply(self, step: str, *options: str, changed: bool) -> None:
        # Without a refresh, one unreadable resource does not stop the others. The plans refresh.
        events = self.terraform(step, "apply", "-auto-approve", "-refresh=false", *options, changed=changed)
        self.reached[step] = {event["hook"]["resource"]["addr"] for event in events if event["type"] == "apply_complete"}
        self.fail_unreached(step, {event["change"]["resource"]["addr"] for event in events if event["type"] == "planned_change"})

    def fail_unreached(self, step: str, expected: set[str]) -> None:
        self.broken |= {fault.address for fault in self.faults if fault.step == step} & self.addresses
        for address in sorted(expected - self.reached[step] - self.broken):
            self.faults.append(Fault(step, address, "not reached after another error"))
            self.broken.add(address)

    def plan(self, step: str, *options: str, changed: bool, only: set[str] | None = None) -> None:
        self.terraform(step, "plan", f"-out={step}.plan", *options, changed=changed)
        saved = (self.folder / f"{step}.plan").exists()
        resources = json.loads(self.output("show", "-json", f"{step}.plan")).get("resource_changes", []) if saved else []
        expected = (self.addresses if only is None else only) - self.broken
        changes = {resource["address"]: resource["change"] for resource in resources if resource["address"] in expected}
        self.reached[step] = set(changes)
        failed = {fault.address for fault in self.faults if fault.step == step}
        self.faults += [Fault(step, address, "not reached after another error") for address in sorted(expected - set(changes) - failed)]
        for address, change in changes.items():
            if change["actions"] != ["no-op"]:
                attributes = list(differences(change["before"], change["after"], change["after_unknown"])) if change["before"] else []
                self.faults += [Fault(step, address, *found) for found in attributes or [("+".join(change["actions"]), "planned")]]

    def import_all(self, import_ids: Mapping[str, str]) -> None:
        """Plans imports into a state that has only the resources that the provider cannot import."""
        state = json.loads((self.folder / "terraform.tfstate").read_text())
        ids, retained = {}, []
        for resource in state["resources"]:
            address, template = f"{resource['type']}.{resource['name']}", import_ids.get(resource["type"], "{id}")
            template = import_ids.get(address, template)
            if template and resource["instances"] and address not in self.broken:
                ids[address] = template.format_map(resource["instances"][0]["attributes"])
            else:
                retained.append(resource)
        (self.folder / "import.tfstate").write_text(json.dumps(state | {"resources": retained}))
        blocks = self.folder / "imports.tf.json"
        blocks.write_text(json.dumps({"import": [{"to": address, "id": value} for address, value in ids.items()]}, indent=1))
        self.plan("import", "-state=import.tfstate", changed=True, only=set(ids))
        blocks.unlink()
