"""Builds the libraries in this folder that tests preload into a server."""

import subprocess
from pathlib import Path


def compile_shim(name, directory):
    """Compile NAME.c and return the library's path. LD_PRELOAD accepts no path with a space."""
    source, library = Path(__file__).with_name(f"{name}.c"), directory / f"{name}.so"
    flags = ["-shared", "-fPIC", "-O1", "-std=c11", "-D_GNU_SOURCE"]
    subprocess.run(["gcc", *flags, "-o", library, source, "-ldl"], check=True)
    return library
