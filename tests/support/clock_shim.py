"""Controls the clocks of processes that preload clock_shim.c.

The monotonic clock is not shifted. A server treats its jump as a stall and extends its timers.
"""

import os
import struct

from tests.support.shims import compile_shim


class Clocks:
    """Add self.env to the environment of a process, and call shift() while it runs."""

    def __init__(self, directory):
        library, self.control = compile_shim("clock_shim", directory), directory / "clocks"
        self.control.write_bytes(bytes(16))
        self.env = {
            "LD_PRELOAD": str(library),
            "SHIM_CLOCKS": str(self.control),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
        }

    def shift(self, wall_s=0, suspended_s=0):
        with self.control.open("r+b") as control:
            control.write(struct.pack("=qq", wall_s, suspended_s))
