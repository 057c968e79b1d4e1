"""Tests can mount in a plain chroot, and their mounts stay invisible outside."""

import subprocess
import sys

import pytest

from tests.support.harness import ROOT, TIMEOUT_S
from tests.support.runner.verdict import holds

# This namespace represents the host. Its mounts are shared, as they are under systemd.
HOST = """
mount -t tmpfs none "$0"; cd "$0"; mkdir root root/proc root/mnt
for name in usr bin sbin lib lib64; do
    if [ -e /$name ]; then mkdir root/$name; mount --rbind /$name root/$name; fi
done
mount --rbind /proc root/proc; mount --make-rshared "$0"
before=$(cat /proc/self/mountinfo)
/usr/sbin/chroot root "$@"
[ "$before" = "$(cat /proc/self/mountinfo)" ] || echo "a mount has leaked"
"""
INSIDE = """
os.chdir("/usr")
make_root_a_mount_point()
subprocess.run("unshare --mount mount -t tmpfs none /mnt".split(), check=True)
subprocess.run("mount -t tmpfs none /mnt".split(), check=True)
print(os.getcwd(), enter_mount_namespace())
"""


def test_mounts_work_in_a_chroot_and_do_not_leak(tmp_path):
    if holds("unprivileged"):
        pytest.skip("cannot create a mount namespace")
    program = (ROOT / "tests/support/mounts.py").read_text() + INSIDE
    command = ["unshare", "--mount", "sh", "-ec", HOST, tmp_path, sys.executable, "-Bc", program]
    assert subprocess.check_output(command, text=True, timeout=TIMEOUT_S) == "/usr True\n"
