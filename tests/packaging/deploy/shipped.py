"""Access to the files in deploy/."""

import json
import subprocess

import pytest

from tests.support.harness import ROOT

DEPLOY = ROOT / "deploy"
DEFAULT_PORTS = {"http": 8500, "dns": 8600, "server": 8300}
# Removes the settings of the harness that the shipped commands must provide themselves.
BARE_CONFIG = {
    **dict.fromkeys(["server", "bootstrap_expect", "data_dir", "client_addr"]),
    "ports": {**DEFAULT_PORTS, "grpc": -1},
}


def load_yaml(text):
    """Return the documents in a YAML text, or skip the test. A duplicate key fails the test."""
    yaml = pytest.importorskip("yaml", reason="not installed: yaml")

    class StrictLoader(yaml.SafeLoader):
        def construct_mapping(self, node, deep=False):
            keys = [key.value for key, _ in node.value]
            assert len(set(keys)) == len(keys), f"duplicate key in {keys}"
            return super().construct_mapping(node, deep)

    return [document for document in yaml.load_all(text, StrictLoader) if document]


def manifests():
    return load_yaml((DEPLOY / "kubernetes/rollcall.yaml").read_text())


def default_command(image):
    """Return the default command of the image "full" or "minimal"."""
    if image == "full":
        return json.loads((DEPLOY / "container/Containerfile").read_text().split("\nCMD ")[1])
    return json.loads((DEPLOY / "dist/image.json").read_text())["config"]["Cmd"]


def by_kind(documents):
    return {document["kind"]: document for document in documents}


def run(*command, **options):
    """Run a command that must succeed, and return its output."""
    result = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert result.returncode == 0, f"{command}: {result.stdout[-3000:]}{result.stderr[-3000:]}"
    return result.stdout
