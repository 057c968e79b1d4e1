"""A conversion of old data is atomic, and keeps the original."""

import os
import re
import shutil
import subprocess
from collections import Counter

import pytest

from tests.support.harness import until
from tests.system.storage.archived_servers import assert_whole, convert, create_servers, digests

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("network")]

RELEASE = "182f389a"
ORIGINAL = "before-conversion"
# The calls that change files, as regular expressions, because they differ between architectures.
WRITES = {
    "data": "p?write(v|64)?|copy_file_range|sendfile|ftruncate|fallocate",
    "names": "(rename|mkdir|link|unlink)(at2?)?|rmdir",
    "syncs": "f(data)?sync|syncfs",
}
NOBODY = 65534


def run_traced(node, calls, *options):
    """Convert under strace. Return the exit status and the names of the calls."""
    trace = node.directory / "trace"
    command = [node.binary, "operator", "convert", f"-data-dir={node.data_dir}", "-yes"]
    status = subprocess.run(
        ["strace", "-o", trace, "-e", f"trace=/^({calls})$", *options, *command],
        env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"},  # it cannot run under a tracer
        capture_output=True,
        check=False,
    ).returncode
    return status, re.findall(r"(?m)^(\w+)\(", trace.read_text())


def each_interruption(node, calls, fault):
    """Interrupt a conversion at each of the calls in turn. Yield the call and the exit status."""
    pristine = shutil.copytree(node.data_dir, node.directory / "pristine")
    status, names = run_traced(node, calls)
    assert status == 0 and len(names) >= 10
    for name, count in Counter(names).items():
        for number in range(1, count + 1):
            node.wipe()
            shutil.copytree(pristine, node.data_dir)
            status, _ = run_traced(node, calls, "-e", f"inject={name}:{fault}:when={number}")
            yield f"{name} {number}", status


def assert_original_is_kept(node, before, call):
    now = digests(node.data_dir)
    is_committed = (node.data_dir / ORIGINAL / "raft").exists()
    for path, digest in before.items():
        moved = now.get(f"{ORIGINAL}/{path}") if is_committed else None
        assert (moved or now.get(path)) == digest, f"{path} after {call}"


@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
@pytest.mark.parametrize("fault", ["signal=KILL", "error=ENOSPC"])
@pytest.mark.parametrize("calls", WRITES)
def test_interrupted_conversion_loses_nothing(disk_path, server, calls, fault):
    servers, _, responses = create_servers(
        server, RELEASE, "single-killed", disk_path / f"{calls}-{fault}"
    )
    node = servers[0]
    before = digests(node.data_dir)
    for call, status in each_interruption(node, WRITES[calls], fault):
        assert status != 0 or fault != "signal=KILL", call
        assert_original_is_kept(node, before, call)
        if (node.data_dir / ORIGINAL / "raft").exists():
            node.start()
            assert_whole(servers, responses)
            node.kill()
            assert_original_is_kept(node, before, call)
        else:
            assert "Unapplied" in convert(node, "-dry-run"), call
            assert digests(node.data_dir) == before, call


def test_purge_deletes_the_original(disk_path, server):
    (node,), _, _ = create_servers(server, RELEASE, "single-stopped", disk_path / "purge")
    node.start()
    node.restart()
    assert (node.data_dir / ORIGINAL).exists()
    node.output("kv", "purge", "app/private/password")
    until("the deletion", lambda: not (node.data_dir / ORIGINAL).exists())


def test_second_conversion_does_not_overwrite_the_original(disk_path, server):
    (node,), _, _ = create_servers(server, RELEASE, "single-stopped", disk_path / "second")
    convert(node, "-yes")
    for name in ("raft", "state"):
        shutil.rmtree(node.data_dir / name)
        shutil.copytree(node.data_dir / ORIGINAL / name, node.data_dir / name)
    before = digests(node.data_dir)
    assert "from before an earlier conversion" in convert(node, "-yes", status=1)
    assert digests(node.data_dir) == before


def test_incomplete_log_is_refused(disk_path, server):
    servers, _, _ = create_servers(server, RELEASE, "cluster-stopped", disk_path / "lost")
    node = servers[2]
    shutil.rmtree(node.data_dir / "state")
    shutil.copytree(servers[0].data_dir / "state", node.data_dir / "state")
    before = digests(node.data_dir)
    assert "lacks entries" in convert(node, "-yes", status=1)
    assert digests(node.data_dir) == before


@pytest.mark.parametrize("name", ["raft", "state"])
def test_linked_directory_is_refused(disk_path, server, name):
    (node,), _, _ = create_servers(server, RELEASE, "single-stopped", disk_path / name)
    (node.data_dir / name).rename(node.data_dir / "elsewhere")
    (node.data_dir / name).symlink_to("elsewhere")
    before = digests(node.data_dir)
    assert "is a link or a mount point" in convert(node, "-yes", status=1)
    assert digests(node.data_dir) == before


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_converts_for_the_owner(disk_path, server):
    (node,), _, _ = create_servers(server, "bf770c7", "single-killed", disk_path / "owner")
    subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", node.data_dir], check=True)
    convert(node, "-yes")
    assert {path.stat().st_uid for path in node.data_dir.rglob("*")} == {NOBODY}
