"""Mounts that other processes cannot see, and that disappear when the test's process exits."""

import contextlib
import ctypes
import os
import subprocess
from pathlib import Path

CLONE_NEWNS = 0x20000
MS_BIND, MS_REC, MS_PRIVATE = 0x1000, 0x4000, 0x40000


def make_root_a_mount_point():
    """In a plain chroot, move this process to a private copy of its root. Call it before threads.

    `unshare --mount` makes the root private, which fails unless the root is a mount point. Without
    that step, any mount could propagate to the host, even a bind mount of the root onto itself.
    /proc is a mount point and can be made private, so the copy is attached there. The copy has the
    original /proc. The function has no effect without the privilege to mount.
    """
    mounts = Path("/proc/self/mountinfo").read_bytes().splitlines()
    libc, directory = ctypes.CDLL(None), os.getcwd()
    if any(line.split()[4] == b"/" for line in mounts) or libc.unshare(CLONE_NEWNS) != 0:
        return
    for source, flag in [(None, MS_PRIVATE), (b"/", MS_BIND), (None, MS_PRIVATE)]:
        if libc.mount(source, b"/proc", None, ctypes.c_ulong(flag | MS_REC), None) != 0:
            return
    os.chroot("/proc")
    os.chdir(directory)


def enter_mount_namespace():
    """Move this thread, and what it starts later, to a new namespace. Return whether it worked.

    An ordinary user must be in a user namespace, as tests with the `network` fixture are.
    """
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        return False
    return subprocess.run(["mount", "--make-rprivate", "/"], check=False).returncode == 0


@contextlib.contextmanager
def mounted(source, target, *options):
    """Mount source at target for the duration of the block. options are arguments of mount(8)."""
    command = ["mount", *options, source, target]
    subprocess.run(command, check=True, capture_output=True, text=True)
    try:
        yield target
    finally:
        # A server may still have files open, and the kernel releases loop devices asynchronously.
        subprocess.run(["umount", "--lazy", target], check=True)


def tmpfs(target, size_mib):
    """Return a context manager that mounts an empty file system of this size."""
    target.mkdir(exist_ok=True)
    return mounted("none", target, "-t", "tmpfs", "-o", f"size={size_mib}m,mode=755")
