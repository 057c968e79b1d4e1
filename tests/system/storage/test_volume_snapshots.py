"""An atomic snapshot of a running server's volume has every write that was acknowledged before it.

The volume is an ext4 image on XFS, which copies the image atomically, as a cloud provider does.
This needs root, loop devices and xfsprogs. CRASH_SNAPSHOTS sets the number of snapshots.
"""

import contextlib
import os
import random
import subprocess

import pytest

from tests.support.mounts import enter_mount_namespace, mounted
from tests.system.storage.write_load import (
    FREQUENT_CHECKPOINTS,
    assert_has_counters,
    incrementing_counters,
    wait_for_writes,
)

pytestmark = pytest.mark.ci


def create_image(path, size_mib, *mkfs):
    path.touch()
    os.truncate(path, size_mib << 20)
    subprocess.run([*mkfs, path], check=True, capture_output=True, text=True)
    return path


def mounted_image(image):
    target = image.with_suffix("")
    target.mkdir(exist_ok=True)
    return mounted(image, target, "-o", "loop")


@pytest.fixture(scope="module")
def volume(disk_path):
    """The mount point of the volume. Its image has the same path with the suffix .img."""
    # Another test's mount namespace would copy shared mounts, and keep the file systems busy.
    if not enter_mount_namespace():
        pytest.skip("cannot create a volume: it needs a mount namespace")
    with contextlib.ExitStack() as mounts:
        try:
            image = create_image(disk_path / "xfs.img", 4096, "mkfs.xfs", "-q")
            xfs = mounts.enter_context(mounted_image(image))
            image = create_image(xfs / "volume.img", 1024, "mkfs.ext4", "-q", "-F")
            mount_point = mounts.enter_context(mounted_image(image))
        except (OSError, subprocess.CalledProcessError) as error:
            reason = " ".join(str(getattr(error, "stderr", "") or error).split())
            pytest.skip(f"cannot create a volume: {reason}")
        yield mount_point


def test_volume_snapshot_has_every_acknowledged_write(volume, server, seed):
    generator, snapshots = random.Random(seed), int(os.environ.get("CRASH_SNAPSHOTS", "5"))
    source = server(config={**FREQUENT_CHECKPOINTS, "data_dir": str(volume / "data")})
    image, snapshot = volume.with_suffix(".img"), volume.with_name("snapshot.img")
    with incrementing_counters(source) as acknowledged:
        for number in range(snapshots):
            wait_for_writes(acknowledged, generator.randrange(50, 500))
            before_snapshot = acknowledged.copy()
            subprocess.run(["cp", "--reflink=always", image, snapshot], check=True)
            with mounted_image(snapshot) as mount_point:
                directory = source.directory / f"snapshot-{number}"
                directory.mkdir()
                config = {"data_dir": str(mount_point / "data")}
                copy = server(name=source.name, directory=directory, config=config)
                assert_has_counters(copy, before_snapshot)
                copy.stop()
            snapshot.unlink()
    print(f"{snapshots} snapshots during {sum(acknowledged.values())} writes")
