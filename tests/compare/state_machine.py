#!/usr/bin/python3
"""Compare the state machines of two builds: state_machine.py OLD NEW

The unit tests of registry/ and some system tests supply the logs, including those that they
generate from SEED. The logs are kept in build/compare/logs until you delete them. Each build
applies the logs at FEATURE_FLOOR, the only feature version that two releases have in common.
replay_log.c lists what is compared after each entry.
"""

import itertools
import math
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "build/compare"
LIBS = re.search(r"^LIBS := (.*\\\n.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]
FLOOR = int(re.search(r"FEATURE_FLOOR = (\d+)", (ROOT / "registry/feature.h").read_text())[1])
# These add the commands that the unit tests do not apply.
SYSTEM_TESTS = [
    "tests/system/acl/test_reused_ids.py",
    "tests/system/health/test_stale_entries.py",
]
LOGS_OF_EACH_TEST, ENTRIES_OF_EACH_LOG = 30, 5000


def link(output, tree, inputs, wrapped):
    flags = ["-std=c11", "-D_GNU_SOURCE", f"-I{tree}", "-fuse-ld=lld", "-o", output]
    flags += [f"-Wl,--wrap={name}" for name in wrapped]
    libraries = [*LIBS.replace("\\", "").split(), "-lcmocka"]
    subprocess.run(["gcc", *flags, *inputs, *libraries], check=True)
    return output


def record(logs):
    tests = sorted(ROOT.glob("tests/unit/registry/**/test_*.c"))
    objects = [Path("build/debug") / test.relative_to(ROOT).with_suffix(".o") for test in tests]
    objects.append(Path("build/debug/cli/main/main.o"))
    archives = [f"build/debug/lib{name}.a" for name in ("support", "rollcall", "server")]
    subprocess.run(["make", "-s", f"-j{os.cpu_count()}", *objects, *archives], check=True)
    partial = Path(tempfile.mkdtemp(dir=WORK))
    environment = {**os.environ, "RECORDED_LOGS": str(partial)}
    for main_object in objects:
        inputs = ["tests/compare/record_log.c", main_object, *archives]
        program = link(WORK / main_object.stem, ROOT, inputs, ["reg_apply"])
        pytest = ["/usr/bin/pytest", "-m", "not long", f"--rollcall={program}", *SYSTEM_TESTS]
        command = pytest if program.name == "main" else [program]
        subprocess.run(command, env=environment, capture_output=True, check=True)
        program.unlink()
    partial.rename(logs)


def tree_and_archive(program):
    tree = next(folder for folder in program.parents if (folder / "Makefile").exists())
    archive = next(filter(Path.exists, (program.parent / d / "libserver.a" for d in (".", "obj"))))
    return tree, archive


def build_replayer(name, program):
    tree, archive = tree_and_archive(program)
    inputs = ["tests/compare/replay_log.c", archive]
    return link(WORK / name, tree, inputs, ["mdb_put", "mdb_del", "reg_watch_fire"])


def runs():
    """Yield the log, the number of entries and the feature version of each run."""
    all_logs = sorted((WORK / "logs").iterdir())
    for _, group in itertools.groupby(all_logs, lambda log: log.name.split("-")[0]):
        logs = sorted(group, key=lambda log: -log.stat().st_size)
        for log in logs[:: math.ceil(len(logs) / LOGS_OF_EACH_TEST)]:
            yield str(log), str(ENTRIES_OF_EACH_LOG), str(FLOOR)


def replay(replayer, run):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        command = [replayer, directory, *run]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    return [*result.stdout.splitlines(), f"exit status {result.returncode}"]


def main():
    old, new = (Path(argument).resolve() for argument in sys.argv[1:3])
    os.chdir(ROOT)
    WORK.mkdir(parents=True, exist_ok=True)
    if not (WORK / "logs").exists():
        record(WORK / "logs")
    replayers = [build_replayer("replay-old", old), build_replayer("replay-new", new)]

    def compare(run):
        before, after = (replay(replayer, run) for replayer in replayers)
        if before != after:
            first = next(pair for pair in zip(before, after, strict=False) if pair[0] != pair[1])
            print(" ".join(run), *first, sep="\n    ", flush=True)
        return len(before) - 1, before != after

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        counts = list(pool.map(compare, runs()))
    compared, differ = (sum(column) for column in zip(*counts, strict=True))
    print(f"{compared} compared, {differ} differ")
    return differ > 0 or compared == 0


if __name__ == "__main__":
    sys.exit(main())
