"""Fixtures and options of all pytest suites. tests/system/README.md describes them."""

import contextlib
import os
import random
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import ROOT, Cluster, Server, client_options
from tests.support.kubernetes import ControlPlane, kubernetes_programs
from tests.support.mounts import make_root_a_mount_point
from tests.support.network import Network, enter_network_namespace, enter_user_namespace
from tests.support.ports import free_subnet
from tests.support.runner.suites import (
    BUILDS,
    FIXED_SEED,
    LEVELS,
    level_of,
    required_builds,
    tree_variables,
)

VARIABLES = tree_variables()

# The environment passes the seed to pytest-xdist's workers and to programs that the tests start.
os.environ["SEED"] = os.environ.get("SEED") or FIXED_SEED
SEED = int(os.environ["SEED"])
# Tests preload libraries, which then come before the sanitizer's.
os.environ["ASAN_OPTIONS"] = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"


def pytest_addoption(parser):
    parser.addoption("--rollcall", help="the sanitized program; without it, pytest runs make first")
    parser.addoption("--release", help="the program without sanitizers")
    parser.addoption("--level", choices=LEVELS, help="run only the tests of this level")


def pytest_configure(config):
    make_root_a_mount_point()
    # Like Ctrl-C, a time limit must let the fixtures clean up.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A shell's background job ignores SIGINT. The programs of the tests must not inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.environ["PROGRAM_UNDER_TEST"] = config.option.rollcall or ""  # for support/shims.py


def markers_of(node):
    return {marker.name for marker in node.iter_markers()}


def builds_for(item):
    markers = markers_of(item)
    return required_builds(level_of(markers), markers, item.fixturenames)


def pytest_collection_modifyitems(config, items):
    if config.option.level:
        items[:] = [item for item in items if level_of(markers_of(item)) == config.option.level]


def pytest_collection_finish(session):
    options = session.config.option
    if options.collectonly or not session.items:
        return
    if not options.rollcall:
        builds = sorted({name for item in session.items for name in builds_for(item)})
        targets = " ".join(BUILDS[name] for name in builds).format(**VARIABLES).split()
        make = ["flock", "Makefile", "make", "-s", f"-j{os.cpu_count()}", *targets]
        if subprocess.run(make, cwd=ROOT, check=False).returncode != 0:
            pytest.exit("the build failed", 1)
    if any("network" in item.fixturenames for item in session.items):
        enter_user_namespace()


def pytest_unconfigure(config):
    """Print the results in the format that tests/run reads."""
    stats = getattr(config.pluginmanager.get_plugin("terminalreporter"), "stats", None)
    if not stats or config.option.collectonly or hasattr(config, "workerinput"):
        return
    failed = stats.get("failed", []) + stats.get("error", [])
    for report in stats.get("skipped", []):
        name = report.nodeid.rpartition("::")[2]
        print(f"skip {name}: {report.longrepr[2].removeprefix('Skipped: ')}")
    for report in failed:
        crash = getattr(report.longrepr, "reprcrash", None)
        message = crash.message.partition("\n")[0] if crash else "error"
        print(f"FAIL {report.nodeid.rpartition('::')[2]} ({report.when}): {message}")
    print(f"{len(stats.get('passed', []))} passed, {len(failed)} failed")


@pytest.fixture(scope="session")
def release_binary(request):
    """The program without sanitizers. It is optimized, except in `make test`."""
    return Path(request.config.getoption("--release") or ROOT / VARIABLES["bin"]).resolve()


@pytest.fixture(scope="module")
def binary(request, release_binary):
    """The sanitized program, or release_binary if the module has the marker `release`."""
    if request.node.get_closest_marker("release"):
        return release_binary
    default = ROOT / VARIABLES["tree"] / "rollcall"
    return Path(request.config.getoption("--rollcall") or default).resolve()


@pytest.fixture(scope="session")
def tsan_binary():
    """The program built with the thread sanitizer."""
    return ROOT / "build/tsan/rollcall"


@pytest.fixture(scope="module")
def replay_programs(binary):
    """The directory of the programs that pass files to the fuzz targets."""
    return binary.parent / "tests/fuzz"


@pytest.fixture(scope="session")
def previous_binary():
    """The program of the previous release, or the one that ROLLCALL_OTHER names."""
    if other := os.environ.get("ROLLCALL_OTHER"):
        return Path(other).resolve()
    if not (ROOT / ".git").exists():
        pytest.skip("the previous release needs the git history")
    return ROOT / "build/releases/previous"


@pytest.fixture(scope="session")
def seed():
    """The seed of this run. SEED=N in the environment repeats a run."""
    return SEED


def pytest_runtest_setup(item):
    """Seed the module random, from which tests take their payloads."""
    random.seed(f"{SEED} {item.nodeid}")


def pytest_terminal_summary(terminalreporter):
    terminalreporter.write_line(f"SEED={SEED}")


def default_config(node):
    """Lengthen the election timeout, so that a busy machine causes no unexpected election."""
    if markers_of(node) & {"elections", "long", "extra"}:
        return {}
    return {"performance": {"raft_multiplier": 3}}


def server_factory(binary, directory, base_config):
    """Yield a function that creates servers. Then close them, and fail if one had a fault."""
    servers = []

    def create(start=True, **options):
        defaults = {"binary": binary, "directory": directory, "name": f"node{len(servers) + 1}"}
        options["config"] = {**base_config, **(options.get("config") or {})}
        created = Server(**{**defaults, **options})
        servers.append(created)
        if start:
            created.start()
        return created

    yield create
    faults = [fault for fault in map(Server.close, servers) if fault]
    for each in servers:
        if each.log_path.exists():
            print(f"--- log of {each.name}\n{each.log()[-3000:]}")
    shutil.rmtree(directory, ignore_errors=True)
    assert not faults, "\n".join(faults)


def cluster_factory(create_server):
    def create(size=3, start=True, own_addresses=False, **options):
        subnet = free_subnet() if own_addresses else None
        hosts = [{"host": f"{subnet}{n + 1}"} if subnet else {} for n in range(size)]
        created = Cluster(create_server(start=False, **host, **options) for host in hosts)
        if start:
            created.start()
        return created

    return create


@pytest.fixture
def server(request, binary, tmp_path):
    """A function that creates and starts a Server. It accepts Server's options and start=False.

    The test fails if a server exits unexpectedly or writes a sanitizer report.
    """
    yield from server_factory(binary, tmp_path, default_config(request.node))


@pytest.fixture
def cluster(server):
    """A function that creates and starts a Cluster. It accepts the options of `server`, and size.

    With own_addresses=True, each server has its own loopback address.
    """
    return cluster_factory(server)


@pytest.fixture
def client_agent(server):
    """A function that starts a client agent of the given servers, with the options of `server`."""
    return lambda servers, **options: server(**client_options(servers, **options))


@pytest.fixture(scope="module")
def module_server(request, binary, tmp_path_factory):
    """Like `server`, for servers that the tests of one file share."""
    directory = tmp_path_factory.mktemp("shared")
    yield from server_factory(binary, directory, default_config(request.node))


@pytest.fixture(scope="module")
def module_cluster(module_server):
    """Like `cluster`, for clusters that the tests of one file share."""
    return cluster_factory(module_server)


@pytest.fixture
def network(server):
    """A Network whose links can be cut. Later tests of the process stay in its namespace."""
    if not enter_network_namespace():
        pytest.skip("cannot create a network namespace")
    created = Network(server)
    yield created
    created.close()


@pytest.fixture(scope="session")
def kubernetes_bin():
    """The directory of the Kubernetes programs. They are downloaded before `network` is set up."""
    return kubernetes_programs()


@pytest.fixture
def control_plane(kubernetes_bin, network, tmp_path):
    """A function that starts the test's only ControlPlane, with its options, on `network`."""
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(
            ControlPlane(kubernetes_bin, tmp_path / "control-plane", **options)
        )
