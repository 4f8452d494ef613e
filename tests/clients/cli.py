#!/usr/bin/env python3
"""Runs the command lines of cli_commands.txt with `coffer` and with OpenBao's `bao`, each against a new server of this build, and compares
exit codes, output and errors.

    cli.py COFFER BAO [PART OF A COMMAND LINE]

Needs OpenBao: scripts/peers.sh
"""
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# Differences on purpose: these parts of the output are removed or replaced before the comparison.
DIFFERENCES = [
    # `status` shows which unseal keys a node accepts, and its release.
    (r'^Keys Created .*\n|^ *"keys_created": .*\n', ""),
    (r'^Coffer Release .*\n|^ *"coffer_release": .*\n', ""),
    # OpenBao renamed Vault's build date.
    (r'^Build Date .*\n|^ *"(build|commit)_date": .*\n', ""),
    # The time of installation is not stored.
    (r"(?s)^Version +Installation Time.*", "VERSIONS"),
    # OpenBao removed these fields of Vault.
    (r'^Disable Upgrade Migration .*\n|^ *"(disable_upgrade_migration|redundancy_zone|\w+_ms)": .*\n', ""),
    (r"(?s)(Host Name.*?Upgrade Version).*", r"\1"),
    # OpenBao added fields to the state of autopilot.
    (r'^ *"(Upgrade|UpgradeVersion)": .*\n|^ *"ID": 0,?\n', ""),
    # OpenBao renamed these texts of Vault.
    (r"Rekey Progress   ", "Progress         "),
    (r"rekey backed up keys", "rekey stored keys"),
    (r"Deleted backed up keys", "Delete stored keys"),
    (r"not present in map", "not present in secret"),
    # The findings of `pki health-check` are in each program's own words.
    (r"(?s)^ca_validity_period\n.*", "FINDINGS"),
    # Explanations after a login are in each program's own words, and OpenBao's are wrong with `-no-store`.
    (r"(?s)^Success! You are now authenticated\..*?\n\n", ""),
    # URLs are quoted only where a shell requires it, and headers may have another order.
    (r"^curl .*", lambda line: " ".join(sorted(line[0].replace('"', "").split(" -")))),
    # Fields with default values are not sent.
    (r'-d \{ttl:1h0m0s,.*?\}', "BODY"),
    # The policy for a path that needs `sudo` contains it.
    (r'"update", "sudo"', '"update"'),
]

# Values that differ between two runs of the same command.
RANDOM = [
    (r"hv[sbr]\.[\w.-]+", "TOKEN"),
    (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "UUID"),
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( \+0000 UTC|Z)", "TIME"),
    (r"vault:v1:[\w+/=]+", "CIPHERTEXT"),
    (r"([0-9a-f]{2}:){15,}[0-9a-f]{2}", "SERIAL"),
    (r"[_-][0-9a-f]{8}\b", "_ID"),
    (r'((?:Last Index:|Encryption Count|Index)\s+|"(?:encryptions|LastIndex|raft_\w+_index)": )\d+', r"\1NUMBER"),
    (r"127\.0\.0\.1:\d+", "ADDRESS"),
    (r"\b1[6-9]\d{8}\b", "SECONDS"),
    (r"\b[0-9A-Za-z]{24,28}\b", "ID"),
    (r'("ttl": )\d+', r"\1SECONDS"),
    (r"\b(\d+h)?\d+m\d+s\b", "DURATION"),
    (r"/tmp/\w+", "FOLDER"),
    (r"\b(coffer|bao|vault)\b", "PROGRAM"),
    (r"\b(OpenBao|Vault|Coffer)\b", "Product"),
    (r"BAO_|VAULT_", "PREFIX_"),
    (r" +\n", "\n"),
]


def masked(text):
    try:
        text = json.dumps(json.loads(text), indent=2, sort_keys=True) + "\n"
    except ValueError:
        pass
    for pattern, name in DIFFERENCES + RANDOM:
        text = re.sub(pattern, name, text, flags=re.MULTILINE)
    # Each program describes its commands in its own words.
    text = re.sub(r"\AUsage: .*", "Usage", text, flags=re.DOTALL)
    # Removed lines leave the indentation of the next one.
    return re.sub(r"^ +", "", text, flags=re.MULTILINE).strip("\n")


class Side:
    """A program, its server, and the values that it has printed."""

    def __init__(self, program, server):
        self.program = program
        self.folder = tempfile.TemporaryDirectory()
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{free.getsockname()[1]}"
        self.env = {"HOME": self.folder.name, "PATH": os.environ["PATH"]}
        for prefix in ("VAULT", "BAO"):
            self.env |= {f"{prefix}_ADDR": f"http://{address}", f"{prefix}_TOKEN": "root"}
        log = Path(self.folder.name) / "server.log"
        args = [server, "server", "-dev", "-dev-root-token-id=root", f"-dev-listen-address={address}", "-dev-no-store-token"]
        with open(log, "w") as output:
            self.server = subprocess.Popen(
                args, env=self.env, cwd=self.folder.name, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        while not (key := re.search(r"Unseal Key: (\S+)", log.read_text())):
            assert self.server.poll() is None, log.read_text()
            time.sleep(0.05)
        self.values = {"KEY": key[1]}

    def run(self, line):
        """Returns exit code, output and errors. Explanations of successful commands are not compared, only the server's warnings."""
        name, _, command = line.rpartition(" := ")
        command, _, text = command.partition(" <<< ")
        for value in self.values:
            command = re.sub(rf"\${value}\b", self.values[value], command)
        args = [self.program, *shlex.split(command.replace("'", "\\'"))]
        done = subprocess.run(args, env=self.env, cwd=self.folder.name, input=text, capture_output=True, text=True, timeout=60)
        if name:
            self.values[name] = done.stdout.strip()
        has_errors = done.returncode != 0 or "warnings were returned" in done.stderr
        errors = " ".join(masked(done.stderr).split()) if has_errors else ""
        return done.returncode, masked(done.stdout), errors

    def stop(self):
        self.server.kill()
        self.server.wait()
        self.folder.cleanup()


def main(coffer, bao, part=""):
    sys.stdout.reconfigure(line_buffering=True)
    lines = (Path(__file__).parent / "cli_commands.txt").read_text().splitlines()
    lines = [line.strip() for line in lines if line.strip() and not line.startswith("#")]
    sides = [Side(coffer, coffer), Side(bao, coffer)]
    count = 0
    try:
        for line in lines:
            with ThreadPoolExecutor() as pool:
                ours, theirs = pool.map(lambda side: side.run(line), sides)
            if ours == theirs or part not in line:
                continue
            count += 1
            print(f"=== {line}")
            for name, one, other in zip(("exit code", "output", "errors"), ours, theirs):
                if one != other:
                    print(f"--- {name} of coffer\n{one}\n--- {name} of bao\n{other}")
    finally:
        for side in sides:
            side.stop()
    print(f"{len(lines)} commands, {count} differences")
    return count > 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
