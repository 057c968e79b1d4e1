"""Fixtures and options of all pytest suites. tests/README.md describes them."""

import os
import random
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import ROOT, Cluster, Server, client_options
from tests.support.network import Network, enter_network_namespace, enter_user_namespace
from tests.support.ports import free_subnet
from tests.support.runner.suites import BUILDS, VARIABLES

# The environment passes the seed to pytest-xdist's workers and to programs that the tests start.
os.environ["SEED"] = os.environ.get("SEED") or str(random.randrange(1, 2**30))
SEED = int(os.environ["SEED"])


def pytest_addoption(parser):
    parser.addoption("--rollcall", help="the sanitized program; without it, pytest runs make first")
    parser.addoption("--release", help="the optimized program")


def pytest_configure(config):
    # Like Ctrl-C, a time limit must let the fixtures clean up.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def build_for(item):
    """Return the key of BUILDS that a test needs in addition to the optimized program."""
    if "tsan_binary" in item.fixturenames:
        return "tsan"
    sanitized = "binary" in item.fixturenames and not item.get_closest_marker("release")
    return "sanitized" if sanitized else "program"


def pytest_collection_finish(session):
    options = session.config.option
    if options.collectonly or not session.items:
        return
    if not options.rollcall:
        builds = sorted({"program", *map(build_for, session.items)})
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
    """The optimized program."""
    return Path(request.config.getoption("--release") or ROOT / VARIABLES["bin"]).resolve()


@pytest.fixture(scope="module")
def binary(request, release_binary):
    """The sanitized program, or the optimized one if the module has the marker `release`."""
    if request.node.get_closest_marker("release"):
        return release_binary
    default = ROOT / VARIABLES["tree"] / "rollcall"
    return Path(request.config.getoption("--rollcall") or default).resolve()


@pytest.fixture(scope="session")
def tsan_binary():
    """The program built with the thread sanitizer."""
    return ROOT / "build/tsan/rollcall"


@pytest.fixture(scope="session")
def seed():
    """The seed of this run. SEED=N in the environment repeats a run."""
    return SEED


def pytest_terminal_summary(terminalreporter):
    terminalreporter.write_line(f"SEED={SEED}")


def server_factory(binary, directory):
    """Yield a function that creates servers. Then close them, and fail if one had a fault."""
    servers = []

    def create(start=True, **options):
        defaults = {"binary": binary, "directory": directory, "name": f"node{len(servers) + 1}"}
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
def server(binary, tmp_path):
    """A function that creates and starts a Server. It accepts Server's options and start=False.

    The test fails if a server exits unexpectedly or writes a sanitizer report.
    """
    yield from server_factory(binary, tmp_path)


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
def module_server(binary, tmp_path_factory):
    """Like `server`, for servers that the tests of one file share."""
    yield from server_factory(binary, tmp_path_factory.mktemp("shared"))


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
