"""Mounts that other processes cannot see, and that disappear when the test's process exits."""

import contextlib
import ctypes
import subprocess

CLONE_NEWNS = 0x20000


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
