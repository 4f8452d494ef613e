"""Imports images into containerd. All have the file system that the Containerfile describes as their first layer."""

import hashlib
import json
import os
import re
from pathlib import Path
from typing import Any

from shell import PROJECT, WORK, run

REPOSITORY = "registry.example.com/coffer"
SANDBOX = "localhost/sandbox:1"
ROOT = Path(os.environ["IMAGE_ROOT"])
FOLDER = WORK / "images"


def settings() -> dict[str, Any]:
    lines = dict(re.findall(r"^(ENV|VOLUME|ENTRYPOINT|CMD) (.*)", (PROJECT / "deploy/package/Containerfile").read_text(), re.MULTILINE))
    return {
        "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", lines["ENV"]],
        "Volumes": {path: {} for path in json.loads(lines["VOLUME"])},
        "Entrypoint": json.loads(lines["ENTRYPOINT"]),
        "Cmd": json.loads(lines["CMD"]),
    }


def layer(root: Path, members: str) -> str:
    """Returns the digest, which is the name of the layer's file."""
    draft = FOLDER / "layer"
    run(f"tar -C '{root}' -cf '{draft}' {members}")
    with draft.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    draft.rename(FOLDER / digest)
    return digest


def program_layer(program: str) -> str:
    run(f"install -D '{program}' '{WORK}/layer/usr/bin/coffer'")
    return layer(WORK / "layer", "usr/bin/coffer")


def load() -> None:
    """Besides this build, there are the tags `next` with the same content, 0.3.0, and `broken`, whose program fails."""
    FOLDER.mkdir()
    base, architecture = layer(ROOT, "."), run("dpkg --print-architecture").strip()
    version = run("helm show chart deploy/chart | sed -n 's/^appVersion: //p'").strip()
    images = [
        ([f"{REPOSITORY}:{version}", f"{REPOSITORY}:next"], [base], settings()),
        ([f"{REPOSITORY}:0.3.0"], [base, program_layer(os.environ["RELEASED"])], settings()),
        ([f"{REPOSITORY}:broken"], [base, program_layer("/bin/false")], settings()),
        ([SANDBOX], [base], {"Entrypoint": ["/usr/bin/sleep", "infinity"]}),
    ]
    manifest = []
    for number, (tags, layers, config) in enumerate(images):
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in layers]}
        (FOLDER / f"{number}.json").write_text(
            json.dumps({"architecture": architecture, "os": "linux", "config": config, "rootfs": rootfs})
        )
        manifest.append({"Config": f"{number}.json", "RepoTags": tags, "Layers": layers})
    (FOLDER / "manifest.json").write_text(json.dumps(manifest))
    run(f"cd '{FOLDER}' && tar -c * | ctr --namespace=k8s.io images import - && rm *")
