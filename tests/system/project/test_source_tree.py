"""The source folders form layers, and keep their private headers private."""

import functools
import re
import subprocess
from collections import Counter
from pathlib import Path

from tests.support.harness import ROOT

REGISTRY = (
    "storage core gc query acl routes kv catalog/continuity catalog/write catalog txn prepared "
    "operator zones selection lookups history snapshot disk machine convert cache"
)

# The layers from the bottom up. A folder may include its own layer and the layers before it.
LAYERS = [
    ["base", "base/log"],
    ["base/intrusive"],
    ["base/text"],
    ["base/tls"],
    ["base/process"],
    ["base/net"],
    ["client"],
    ["client/registration"],
    ["registry"],
    *([f"registry/{name}"] for name in REGISTRY.split()),
    ["transport"],
    ["transport/discovery"],
    ["raft/log"],
    ["raft/net"],
    ["raft/guard"],
    ["raft/admission"],
    ["raft", "raft/membership"],
    ["cluster/certificates"],
    ["cluster"],
    ["cluster/client/dial"],
    ["cluster/federation"],
    ["cluster/server"],
    ["cluster/client"],
    ["healthcheck/probes"],
    ["healthcheck/lifecycle"],
    ["healthcheck"],
    ["dns/forward"],
    ["dns"],
    ["api/json"],
    ["api/json/filter"],
    ["api/http"],
    ["api/http/audit"],
    ["api/http/request"],
    ["api/http/conn"],
    ["api/http/read"],
    ["api/http/forward"],
    ["api/http/server"],
    ["api/xds"],
    ["api/kubernetes"],
    ["api/agent/resolver"],
    ["api/gateways/rules"],
    ["api/gateways/claims"],
    ["api/endpoints"],
    ["api/agent"],
    ["api/operator", "api/steps"],
    ["api/acl"],
    ["api/migration"],
    ["api/snapshot"],
    ["api/gateways"],
    ["api/gateways/reports"],
    ["api/gateways/formats"],
    ["api/console/health"],
    ["api/history"],
    ["api/console"],
    ["api/explain"],
    ["api"],
    ["agent/settings"],
    ["agent/config"],
    ["agent/address"],
    ["agent/reconciler"],
    ["agent/migration"],
    ["agent/import"],
    ["agent/watches"],
    ["agent"],
    ["agent/status"],
    ["agent/daemon"],
    ["cli"],
    ["cli/acl"],
    ["cli/kv"],
    ["cli/run"],
    ["cli/snapshot"],
    ["cli/follow"],
    ["cli/gateway"],
    ["cli/split"],
    ["cli/maint"],
    ["cli/sync"],
    ["cli/kubernetes"],
    ["cli/tls"],
    ["cli/setup"],
    ["cli/validate"],
    ["cli/commands"],
    ["cli/main"],
]
LAYER_OF = {folder: number for number, layer in enumerate(LAYERS) for folder in layer}
# These folders communicate through registry/.
INDEPENDENT = {"raft", "cluster", "healthcheck", "dns", "api"}

# These counts may only fall. Lower a limit when a change reduces its count.
MUTUAL_CALLS_MAX = 1
MUTUAL_INCLUDES_MAX = 1
SHARED_NAMES_MAX = 380

DEFINITION = re.compile(r"^(?!#|typedef)[a-z][^\n;={}]*?\b(\w+)\((?:[^;{}]*?)\)\n\{", re.MULTILINE)


@functools.cache
def sources():
    """Return the text of each source file, by its path."""
    tops = {folder.split("/")[0] for folder in LAYER_OF}
    paths = [path.relative_to(ROOT) for top in tops for path in (ROOT / top).rglob("*.[ch]")]
    return {path: (ROOT / path).read_text() for path in paths if "examples" not in path.parts}


def includes():
    return [
        (path, Path(name))
        for path, text in sources().items()
        for name in re.findall(r'^#include "(\w+/[^"]+)"', text, re.MULTILINE)
    ]


def folder(path):
    return str(path.parent)


def violations(is_forbidden):
    return [
        f"{path} includes {header}" for path, header in includes() if is_forbidden(path, header)
    ]


def test_no_folder_includes_a_higher_layer():
    assert not violations(lambda path, header: LAYER_OF[folder(path)] < LAYER_OF[folder(header)])


def test_independent_folders_do_not_include_each_other():
    def is_forbidden(path, header):
        return len({path.parts[0], header.parts[0]} & INDEPENDENT) == 2

    assert not violations(is_forbidden)


def test_endpoints_include_only_the_public_headers_of_the_http_engine():
    def is_forbidden(path, header):
        is_endpoint = LAYER_OF["api/http/server"] < LAYER_OF[folder(path)] < LAYER_OF["api"]
        is_public = header.name in ("endpoint.h", "grpc.h")
        return is_endpoint and header.is_relative_to("api/http") and not is_public

    assert not violations(is_forbidden)


def test_a_private_header_is_included_only_by_c_files_of_its_folder():
    def is_forbidden(path, header):
        is_owner = path.suffix == ".c" and path.parent == header.parent
        return header.name.endswith("_private.h") and not is_owner

    assert any(header.name.endswith("_private.h") for _, header in includes())
    assert not violations(is_forbidden)


def test_the_inside_of_the_store_is_hidden_from_other_folders():
    reaching, size = {Path("registry/core/state.h")}, 0
    while len(reaching) > size:
        size = len(reaching)
        reaching |= {path for path, header in includes() if header in reaching}
    assert not [path for path in reaching if path.parts[0] != "registry"]


def test_few_folders_include_each_other():
    edges = {(folder(path), folder(header)) for path, header in includes()}
    pairs = sorted((a, b) for a, b in edges if a < b and (b, a) in edges)
    assert len(pairs) <= MUTUAL_INCLUDES_MAX, pairs


def object_tree(binary):
    trees = (binary.parent, ROOT / "build/obj", ROOT / "build/debug")
    return next(tree for tree in trees if (tree / "libserver.a").exists())


def calls(binary):
    """Return the symbols that each folder uses of each other folder, from the object files."""
    tree = object_tree(binary)
    programs = [path for path in sources() if path.suffix == ".c" and folder(path) != "client"]
    objects = [path.with_suffix(".o") for path in programs]
    listing = subprocess.check_output(["nm", "-APg", *objects], cwd=tree, text=True)
    rows = [line.split()[:3] for line in listing.splitlines()]
    homes = {name: folder(Path(path)) for path, name, kind in rows if kind != "U"}
    edges = {}
    for path, name, _ in rows:
        caller = folder(Path(path))
        if homes.get(name, caller) != caller:
            edges.setdefault((caller, homes[name]), set()).add(name)
    return edges


def test_folders_call_lower_layers_and_few_call_each_other(binary):
    """A header can declare the functions of another folder, so includes can hide a cycle."""
    edges = calls(binary)
    mutual = {(a, b) for a, b in edges if (b, a) in edges}
    assert ("registry/machine", "registry/catalog") in edges
    assert not {(a, b): edges[a, b] for a, b in edges.keys() - mutual if LAYER_OF[a] < LAYER_OF[b]}
    assert len(mutual) // 2 <= MUTUAL_CALLS_MAX, sorted(mutual)


def test_no_symbol_collides_with_a_static_library(binary):
    """`make dist` links statically, which exposes the internal symbols of the libraries."""

    def defined(*archives):
        listing = subprocess.run(["nm", "-Pg", *archives], capture_output=True, check=True).stdout
        return set(re.findall(rb"^(\w+) [BDRT] ", listing, re.MULTILINE))

    libraries = re.search(r"^LIBS :=((?:.*\\\n)*.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    names = set(re.findall(r" -l([\w-]+)", libraries[1])) - {"m"}  # libm.a is a linker script
    theirs = defined(*(path for name in names for path in Path("/usr/lib").glob(f"*/lib{name}.a")))
    assert b"json_loads" in theirs
    assert not defined(object_tree(binary) / "libserver.a") & theirs


def test_threads_start_in_one_place():
    creators = [str(path) for path, text in sources().items() if "pthread_create(" in text]
    assert creators == ["base/thread.c"]


def test_each_folder_has_a_readme():
    assert not [name for name in LAYER_OF if not (ROOT / name / "README.md").exists()]


def test_few_functions_share_a_name():
    """Start the name of a static function with its module's name, so that a search finds it."""
    counts = Counter(
        name
        for path, text in sources().items()
        if path.suffix == ".c" and path.parts[0] != "client"
        for name in DEFINITION.findall(text)
        if not name.startswith("on_")
    )
    shared = {name: count for name, count in counts.most_common() if count > 1}
    assert sum(shared.values()) <= SHARED_NAMES_MAX, shared


def test_each_unit_test_is_in_the_folder_of_its_code():
    unit = ROOT / "tests/unit"
    paths = [path.relative_to(unit) for path in unit.rglob("test_*.c")]
    assert not [path for path in paths if folder(path) not in LAYER_OF]
