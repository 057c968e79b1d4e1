"""Runs a command as on Linux 4.18: `old_kernel.py ERROR COMMAND...`.

Every newer system call fails with ERROR. That is ENOSYS for an old kernel, or EPERM for an old
container runtime, which also forbids statx and rseq.
"""

import ctypes
import errno
import os
import platform
import struct
import sys

FIRST_NEWER_CALL = 424  # pidfd_send_signal, of Linux 5.1; later numbers are the same on every CPU
SECCOMP, STATX, RSEQ = {"x86_64": (317, 332, 334), "aarch64": (277, 291, 293)}[platform.machine()]
NEWER_SECCOMP_FLAGS = 0xFFFFFFF8
LOAD, IF_EQUAL, IF_AT_LEAST, IF_ANY_BIT, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
FAIL, ALLOW = 0x50000, 0x7FFF0000
NUMBER_OFFSET, SECOND_ARGUMENT_OFFSET = 0, 24
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2


def prefix(error):
    """Return the words to put before a command."""
    return [sys.executable, "-ISB", __file__, error]


def install_filter(error):
    fail = (RETURN, 0, 0, FAIL | error)
    rows = [(LOAD, 0, 0, NUMBER_OFFSET), (IF_AT_LEAST, 0, 1, FIRST_NEWER_CALL), fail]
    for number in (STATX, RSEQ) if error == errno.EPERM else ():
        rows += [(IF_EQUAL, 0, 1, number), fail]
    rows += [
        (IF_EQUAL, 0, 3, SECCOMP),
        (LOAD, 0, 0, SECOND_ARGUMENT_OFFSET),
        (IF_ANY_BIT, 0, 1, NEWER_SECCOMP_FLAGS),
        (RETURN, 0, 0, FAIL | errno.EINVAL),
        (RETURN, 0, 0, ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in rows))
    program = struct.pack("HP", len(rows), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or libc.prctl(
        PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0
    ):
        raise OSError(ctypes.get_errno(), "cannot install a seccomp filter")


if __name__ == "__main__":
    install_filter(getattr(errno, sys.argv[1]))
    os.execvp(sys.argv[2], sys.argv[2:])
