#!/usr/bin/python3
"""Compare how two builds read a configuration: configuration.py OLD NEW

Each case is a list of flags. Both builds run it with print-config, which prints the value of every
setting, and with `rollcall validate`, which prints the warnings and notes. The cases are:

- the files and the literal configurations in tests/, deploy/ and docs/, and random files
- each limit and its neighbors, in a file and as a flag
- each name with values of every type, and with a typing error

The limits are the numbers in the messages of either build for extreme values, so the script has
no list of them. It needs root for a network namespace, in which names of recursors do not resolve.
"""

import ast
import contextlib
import json
import random
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from state_machine import ROOT, WORK, link

sys.path.insert(0, str(ROOT))
from tests.support.network import enter_network_namespace
from tests.system.config.random_files import write_configuration

PAGE = (ROOT / "docs/reference/configuration.md").read_text()
NAME_LISTS = "".join(re.findall(r"<!-- keys: \w+ -->(.*?)<!-- end -->", PAGE, re.DOTALL))
NAMES = sorted(set(re.findall(r"`([a-z][a-z0-9_.]+)`", NAME_LISTS)))
TOP_LEVEL_NAMES = {name.split(".")[0] for name in NAMES}
FLAGS = {name: flag for flag, name in re.findall(r"\| `(-\S+)` \| `(\S+)` \|", PAGE)}
NUMERIC_TYPES = {
    name: kind
    for names, kind in re.findall(r"^\| (`.*?`) \| (int|duration|seconds|number)\b", PAGE, re.M)
    for name in re.findall(r"`(.*?)`", names)
}
INT64_MAX = 2**63 - 1
EXTREMES = [-INT64_MAX, -2, -1, 0, 1, INT64_MAX]
# These limits appear in messages only with a unit or a fraction.
WORDED_LIMITS = {"duration": [5 * 10**9, 3600 * 10**9], "number": [0.0009, 0.001, 10**9]}
SAMPLES = [True, False, "", "other", "Deny", "random", "1s", 7, ["127.0.0.9"], {"a": "1s"}]
RANDOM_CASES = 300
BASE = ["-default=data_dir=/nowhere", "-default=bind_addr=127.0.0.1", "-default=node_name=n1"]
SERVER = [*BASE, "-default=server=true"]


class Build:
    def __init__(self, name, program):
        self.program = Path(program).resolve()
        tree = next(path for path in self.program.parents if (path / "Makefile").exists())
        directories = (self.program.parent, self.program.parent / "obj")
        objects = next(path for path in directories if (path / "libserver.a").exists())
        inputs = [ROOT / "tests/system/config/print_config.c", objects / "cli/main/main.o"]
        inputs.append(objects / "libserver.a")
        self.printer = link(WORK / f"print-config-{name}", tree, inputs, ["process_run"])

    def values(self, flags):
        return run([self.printer, "agent", *flags])

    def messages(self, flags):
        return run([self.program, "validate", *flags])


def run(command):
    result = subprocess.run(command, capture_output=True, timeout=60, check=False)
    text = (result.stdout + result.stderr).decode(errors="backslashreplace")
    return f"{text}\nstatus {result.returncode}"


def file_flag(text):
    descriptor, path = tempfile.mkstemp(suffix=".hcl", dir=WORK / "configurations")
    with open(descriptor, "wb") as file:
        file.write(text if isinstance(text, bytes) else text.encode(errors="replace"))
    return f"-config-file={path}"


def setting_flag(name, value):
    for key in reversed(name.split(".")):
        value = {key: value}
    return file_flag(json.dumps(value))


def literal_part(node):
    """Return the value of a syntax tree, without the dictionary entries that are computed."""
    if not isinstance(node, ast.Dict):
        return ast.literal_eval(node)
    result = {}
    for key, value in zip(node.keys, node.values, strict=True):
        with contextlib.suppress(ValueError, TypeError):
            result[ast.literal_eval(key)] = literal_part(value)
    return result


def python_literals(text):
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Dict | ast.Constant):
            value = literal_part(node)
            with contextlib.suppress(TypeError):
                yield value if isinstance(value, str) else json.dumps(value)


def c_literals(text):
    for literal in re.findall(r'(?:"(?:[^"\\\n]|\\.)*"\s*)+', text):
        with contextlib.suppress(SyntaxError, ValueError):
            yield ast.literal_eval(f"({literal})")


def starts_with_setting(text):
    first = re.match(r'[\s{"]*(\w+)"?\s*[:={]', text)
    return first and first[1] in TOP_LEVEL_NAMES


def repository_texts():
    readers = {
        ".py": python_literals,
        ".c": c_literals,
        ".md": lambda text: re.findall(r"```(?:json|hcl)\n(.*?)```", text, re.DOTALL),
        ".json": lambda text: [text],
        ".hcl": lambda text: [text],
    }
    paths = [path for top in ("tests", "deploy", "docs") for path in (ROOT / top).rglob("*")]
    texts = {
        text
        for path in paths
        if path.suffix in readers and path.is_file()
        for text in readers[path.suffix](path.read_text(errors="replace"))
    }
    yield from sorted(filter(starts_with_setting, texts))
    yield from (path.read_bytes() for path in ROOT.glob("deploy/examples/*.json"))
    with tarfile.open(ROOT / "tests/fuzz/corpus/config.tar.xz") as corpus:
        yield from (corpus.extractfile(member).read() for member in corpus if member.isfile())


def repository_cases():
    for flag in map(file_flag, repository_texts()):
        yield from ([*BASE, flag], [*SERVER, flag], ["-dev", flag])
    for seed in range(RANDOM_CASES):
        directory = WORK / f"configurations/random-{seed}"
        yield [*SERVER, *write_configuration(random.Random(seed), directory)]


def limit_cases(builds):
    for name, kind in NUMERIC_TYPES.items():
        spell = (lambda number: f"{number}ns") if kind == "duration" else (lambda number: number)
        probes = [[*SERVER, setting_flag(name, spell(number))] for number in EXTREMES]
        messages = "".join(build.messages(flags) for build in builds for flags in probes)
        limits = {int(number) for number in re.findall(r" (-?\d+)\b", messages)}
        limits.update(EXTREMES, WORDED_LIMITS.get(kind, []))
        for number in sorted({limit + step for limit in limits for step in (-1, 0, 1)}):
            yield [*SERVER, setting_flag(name, spell(number))]
            yield [*SERVER, f"{FLAGS.get(name, '-default=' + name)}={spell(number)}"]


def name_cases():
    for name in NAMES:
        yield from ([*SERVER, setting_flag(name, value)] for value in SAMPLES)
        yield [*BASE, setting_flag(name.upper(), "other")]
        yield [*SERVER, setting_flag(name[:-1], "other")]


def main(old_program, new_program):
    if not enter_network_namespace():
        sys.exit("cannot create a network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    shutil.rmtree(WORK / "configurations", ignore_errors=True)
    (WORK / "configurations").mkdir(parents=True)
    old, new = Build("old", old_program), Build("new", new_program)
    groups = {"files": repository_cases(), "limits": limit_cases([old, new]), "names": name_cases()}
    total = 0
    for group, cases in groups.items():
        counts = {"cases": 0, "valid": 0, "different": 0}
        for flags in cases:
            values = old.values(flags), new.values(flags)
            is_valid = values[0].endswith("status 0")
            notes = (old.messages(flags), new.messages(flags)) if is_valid else ("", "")
            before, after = ((a + b).splitlines() for a, b in zip(values, notes, strict=True))
            counts["cases"] += 1
            counts["valid"] += is_valid
            if before != after:
                counts["different"] += 1
                print(*flags)
                print("  old:", [line for line in before if line not in after])
                print("  new:", [line for line in after if line not in before])
        print(group, counts, flush=True)
        total += counts["different"]
    return 1 if total else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
