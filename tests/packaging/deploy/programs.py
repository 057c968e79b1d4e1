"""Programs that Debian lacks, or builds without what is needed here: from conda-forge, where micromamba can install them."""
from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

PLACE = Path(__file__).resolve().parent.parent.parent / 'build' / 'programs'
PACKAGES = {'helm': 'kubernetes-helm', 'coredns': 'coredns', 'prometheus': 'prometheus'}


def program(name: str) -> str:
    """The one that a variable such as HELM names; else one that is installed once, below build/; else that of PATH."""
    named = os.environ.get(name.upper())
    if named:
        return named
    installed = PLACE / name / 'bin' / name
    if not installed.exists() and shutil.which('micromamba'):
        PLACE.mkdir(parents=True, exist_ok=True)
        with (PLACE / f'{name}.lock').open('w') as lock, (PLACE / f'{name}.log').open('w') as log:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not installed.exists():
                subprocess.run(['micromamba', 'create', '-y', '-p', str(installed.parent.parent), '-c', 'conda-forge', PACKAGES[name]],
                               stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=120, check=False)
    return str(installed) if installed.exists() else name
