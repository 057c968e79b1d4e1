"""Debian packages for the `install` marker of a page.

A page's machine has no network, so the packages are downloaded beforehand. They are never installed
on the host: systemd-resolved, for example, would replace its /etc/resolv.conf.
"""

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from tests.support.harness import ROOT

CACHE = ROOT / "build/docs-packages"


def apt_get(directory: Path, *args: str) -> str:
    result = subprocess.run(
        ["apt-get", *args],
        cwd=directory,
        env=dict(os.environ, LC_ALL="C"),
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise OSError(f"apt-get {' '.join(args)}: {result.stderr.strip()}")
    return result.stdout


def download(package: str) -> None:
    """Download the package and its dependencies, except those that the host already has."""
    directory = CACHE / package
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    plan = apt_get(directory, "install", "--simulate", "--no-install-recommends", package)
    needed = re.findall(r"^Inst (\S+) (?:\[\S+\] )?\((\S+) ", plan, re.MULTILINE)
    if needed:
        apt_get(directory, "download", *(f"{name}={version}" for name, version in needed))


def install_command(package: str) -> str:
    """Return the shell command that installs the downloaded files inside a page's machine."""
    files = sorted(str(path) for path in (CACHE / package).glob("*.deb"))
    return shlex.join(["dpkg", "--install", *files]) if files else "true"
