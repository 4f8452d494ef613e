"""Runs commands, and the code blocks of the page on Kubernetes."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

WORK = Path(os.environ["WORK"])
HOME = Path.home()
PROJECT = Path(__file__).resolve().parents[2]
BEGAN = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", flush=True)


def attempt(commands: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    arguments = ["bash", "-e", "-o", "pipefail", "-c", commands]
    return subprocess.run(arguments, input=stdin, capture_output=True, text=True, cwd=HOME, timeout=900, check=False)


def run(commands: str, stdin: str = "") -> str:
    result = attempt(commands, stdin)
    assert result.returncode == 0, f"{commands}\n{result.stdout}{result.stderr}"
    return result.stdout


def prints(commands: str, expected: str) -> None:
    output = run(commands)
    assert expected in output, f"{commands}\nexpected: {expected}\n{output}"


def fails(commands: str, expected: str) -> None:
    result = attempt(commands)
    output = result.stdout + result.stderr
    assert result.returncode != 0 and expected in output, f"{commands}\nexpected: {expected}\n{output}"


def wait(check: Callable[[], T], seconds: int = 180) -> T:
    """Repeats `check` until none of its assertions fails."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def eventually(commands: str, expected: str = "") -> None:
    wait(lambda: prints(commands, expected))


def get(arguments: str) -> Any:
    return json.loads(run(f"kubectl get {arguments} --output=json"))


def create(*objects: dict[str, Any]) -> None:
    run("kubectl create --filename=-", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def blocks(heading: str) -> list[str]:
    """Returns the code blocks below a heading of the page."""
    page = (PROJECT / "docs/tasks/kubernetes.md").read_text()
    section = re.split(r"\n##+ ", re.split(rf"\n##+ {heading}\n", page)[1])[0]
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
