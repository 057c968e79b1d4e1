"""Other projects' programs, from the PATH or from conda-forge."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import ROOT

CONDA_PACKAGES = {
    "helm": "kubernetes-helm",
    "helm_3": "kubernetes-helm=3",
    "coredns": "coredns",
    "prometheus": "prometheus",
    "nginx_new": "nginx=1.31.1",
    "nomad": "nomad=1.11.3",
    "vault": "vault=2.0.1",
    "weed": "seaweedfs",
    "rclone": "rclone",
    "aws": "awscli",
    "consul_1_7": "consul=1.7.3",
    "kubectl": "kubernetes-client=1.34 kubernetes-node=1.34 kubernetes-server=1.34 "
    "kubernetes-helm=4 etcd",
}


def require(program: str) -> str:
    return shutil.which(program) or pytest.skip(f"not installed: {program}")


def conda_program(name: str) -> str:
    """Return the path of a program that Debian lacks or builds without a feature, or skip the test.

    A variable such as HELM takes precedence. Otherwise micromamba installs the program from
    conda-forge into build/programs. The last choice is the program in the PATH.
    """
    if named := os.environ.get(name.upper()):
        return require(named)
    prefix: Path = ROOT / "build/programs" / name
    installed = prefix / "bin" / name.partition("_")[0]  # without the version
    if shutil.which("micromamba"):
        prefix.parent.mkdir(parents=True, exist_ok=True)
        with prefix.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not installed.exists():
                command = ["micromamba", "create", "-y", "-p", str(prefix), "-c", "conda-forge"]
                command += CONDA_PACKAGES[name].split()
                subprocess.run(command, stdin=subprocess.DEVNULL, timeout=300, check=False)
    return str(installed) if installed.exists() else require(name)
