"""Builds the libraries in this folder that tests preload into a server."""

import functools
import subprocess
from pathlib import Path


def compile_shim(name, directory):
    """Compile NAME.c and return the library's path. LD_PRELOAD accepts no path with a space."""
    source, library = Path(__file__).with_name(f"{name}.c"), directory / f"{name}.so"
    flags = ["-shared", "-fPIC", "-O1", "-std=c11", "-D_GNU_SOURCE"]
    subprocess.run(["gcc", *flags, "-o", library, source, "-ldl"], check=True)
    return library


@functools.cache
def is_static(program):
    result = subprocess.run(["readelf", "-l", program], capture_output=True, check=False)
    return result.returncode == 0 and b"INTERP" not in result.stdout


def skip_if_shim_is_ignored(program, env):
    """Skip the test if env preloads a library into a static program, which would ignore it."""
    if "LD_PRELOAD" in env and is_static(program):
        import pytest  # the benchmarks use the harness without pytest

        pytest.skip("a static program ignores LD_PRELOAD")
