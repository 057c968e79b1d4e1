"""What the disk pays for a write, by the size of the state. BENCH_STATE_MB sets the larger one.

As root each server has a file system of its own, so that other programs do not count; else bytes
are those of the whole disk. Random keys lie all over the state."""

import contextlib
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from typing import Any, Self

from tests.bench.cases import VALUE, case
from tests.bench.kit import (
    MIB,
    STATE_MB,
    Bench,
    Row,
    Wrong,
    memory_of,
    micro,
    timed_start,
)
from tests.support.harness import Server

SMALL_MB = 10
FIRST_LOG_MB = 60
NOT_LATER = "lazy_itable_init=0,lazy_journal_init=0"  # else the kernel goes on writing
WRITES = 110_000  # of 256 bytes: two checkpoints or more


class Disk:
    """A file system on a loop device; without the right to make one, the folder itself."""

    def __init__(self, folder: str, size_mb: int) -> None:
        self.image, self.path = os.path.join(folder, "disk.img"), os.path.join(folder, "disk")
        os.makedirs(self.path)
        with open(self.image, "wb") as f:
            f.truncate(size_mb * MIB)
        self.own = (
            subprocess.run(
                ["mkfs.ext4", "-q", "-F", "-E", NOT_LATER, self.image],
                check=False,
                capture_output=True,
            ).returncode
            == 0
            and self.mount()
        )

    def mount(self) -> bool:
        return (
            subprocess.run(
                ["mount", "-o", "loop", self.image, self.path], check=False, capture_output=True
            ).returncode
            == 0
        )

    def umount(self) -> None:
        if self.own:
            subprocess.run(["umount", self.path], check=True)

    def forget(self) -> None:
        """Nothing of it is in memory afterwards, nor of the file that it lies in."""
        self.umount()
        with open(self.image, "rb") as f:
            os.fsync(f.fileno())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.own = self.own and self.mount()

    def sync(self) -> int:
        """Bytes at the disk so far, all that was written included."""
        subprocess.run(["sync", "-f", self.path], check=True)
        return self.written()

    def written(self) -> int:
        """Bytes that reached the disk so far."""
        at = os.stat(self.path).st_dev
        with open("/proc/diskstats") as f:
            for line in f:
                fields = line.split()
                if (int(fields[0]), int(fields[1])) == (os.major(at), os.minor(at)):
                    return int(fields[9]) * 512
        raise Wrong(f"{self.path} lies on no disk that is counted")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.umount()
        os.unlink(self.image)
        shutil.rmtree(self.path)


class Meter(threading.Thread):
    """A context manager: notes at each checkpoint how much of the state had changed since the one
    before, and what had reached the disk."""

    def __init__(self, server: Server, disk: Disk) -> None:
        super().__init__(daemon=True)
        self.server, self.disk, self.seen = server, disk, list[tuple[int, int]]()
        self.over = threading.Event()

    def run(self) -> None:
        while not self.over.wait(0.02):
            stats: dict[str, Any] = self.server.get("/v1/agent/self")["Stats"]["rollcall"]
            changed = int(stats["state_changed_bytes"])
            if not self.seen or self.seen[-1][0] != changed:
                self.seen.append((changed, self.disk.written()))

    def ratio(self) -> float | None:
        """From the first checkpoint to the last. What was there at the beginning is none."""
        if len(self.seen) < 3:
            return None
        (old, before), (new, after) = self.seen[1], self.seen[-1]
        return (after - before) / (new - old)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.join()


def put(
    bench: Bench, server: Server, disk: Disk, count: int, key: str
) -> tuple[float, dict[str, Any]]:
    """Bytes at the disk for each new one, and what the generator says."""
    count = count // 100 if bench.quick else count
    before = disk.sync()
    done: dict[str, Any] = bench.seed(server, count, key, VALUE, "true")
    return (disk.sync() - before) / (count * 256), done


def ascending(bench: Bench, server: Server, disk: Disk, name: str) -> tuple[Row, float]:
    cost, done = put(bench, server, disk, WRITES, "/v1/kv/new/{n}")
    return Row(
        name,
        "≤ 5",
        value=cost,
        figure=f"{cost:.1f} bytes for each",
        p50=micro(done["p50_us"]),
        p99=micro(done["p99_us"]),
        rss=memory_of(server),
    ), done["p99_us"]


def anywhere(bench: Bench, server: Server, disk: Disk, name: str) -> Row:
    with Meter(server, disk) as meter:
        cost, done = put(bench, server, disk, 2 * WRITES, "/v1/kv/old/{n%9973}/x{n}")
    ratio = meter.ratio()
    figure = f"{cost:.1f} bytes for each" + (
        f", {ratio:.2f} for one of a changed page" if ratio else ""
    )
    return Row(
        name,
        "≤ 2",
        value=ratio,
        figure=figure,
        p50=micro(done["p50_us"]),
        p99=micro(done["p99_us"]),
        rss=memory_of(server),
    )


@contextlib.contextmanager
def before_others() -> Iterator[None]:
    """What is started here does not wait for other programs, if we may ask for that: a start is
    over soon."""
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
    try:
        yield
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def restart(server: Server, disk: Disk, name: str, target: str, cold: bool) -> Row:
    server.kill()
    if cold:
        disk.forget()
    with before_others():
        took = timed_start(server) / 1e3
    return Row(name, target, value=took, figure=f"{took:.2f} s")


def rows_of(bench: Bench, name: str, size_mb: int) -> tuple[list[Row], float]:
    """And the p99 of a PUT."""
    label = f"{name} {size_mb:,} MB: "
    config = {"limits": {"state_max_size": 12 << 30}}
    with (
        Disk(bench.folder, 2 * size_mb + 3000) as disk,
        bench.server(config, under=disk.path) as server,
    ):
        for _ in range(
            max(1, FIRST_LOG_MB // size_mb)
        ):  # the same keys: the log's files have been written once then
            bench.fill(server, size_mb)
        first, p99 = ascending(bench, server, disk, label + "ascending keys")
        return [
            first,
            anywhere(bench, server, disk, label + "random keys"),
            restart(server, disk, label + "after kill -9", "≤ 1", False),
            restart(server, disk, label + "and nothing in memory", "≤ 10", True),
        ], p99


@case("disk", "see the rows")
def disk(bench: Bench, name: str, _: str) -> list[Row]:
    small, before = rows_of(bench, name, SMALL_MB)
    large, after = rows_of(bench, name, STATE_MB)
    ratio = after / before
    return (
        small
        + large
        + [
            Row(
                f"{name}: p99 of a PUT with {STATE_MB:,} MB",
                "≤ 2",
                value=ratio,
                figure=f"{ratio:.1f} times that with {SMALL_MB} MB",
            )
        ]
    )
