"""Builds the libraries in this folder that tests preload into a server."""

import os
import subprocess
from pathlib import Path

import pytest


def is_static(program):
    result = subprocess.run(["readelf", "-l", program], capture_output=True, check=False)
    return result.returncode == 0 and b"INTERP" not in result.stdout


def compile_shim(name, directory):
    """Compile NAME.c and return the library's path. LD_PRELOAD accepts no path with a space.

    The test is skipped if the program under test, which conftest.py names, is static.
    """
    if is_static(os.environ.get("PROGRAM_UNDER_TEST", "")):
        pytest.skip("a static program ignores LD_PRELOAD")
    source, library = Path(__file__).with_name(f"{name}.c"), directory / f"{name}.so"
    flags = ["-shared", "-fPIC", "-O1", "-std=c11", "-D_GNU_SOURCE"]
    subprocess.run(["gcc", *flags, "-o", library, source, "-ldl"], check=True)
    return library
