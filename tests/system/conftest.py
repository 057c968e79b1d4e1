"""Fixtures of the system tests: a server, a cluster, a network and a seed."""

import os
import random
import shutil
from pathlib import Path

import pytest

from harness import Cluster, Server
from network import Network, enter_network_namespace, enter_user_namespace

ROOT = Path(__file__).resolve().parents[2]
SEED = int(os.environ.get("SEED") or random.randrange(1, 2**31))


def pytest_addoption(parser):
    parser.addoption("--rollcall", default=ROOT / "build/asan/rollcall", help="the program to test")
    parser.addoption(
        "--release",
        default=ROOT / "build/rollcall",
        help="the program without sanitizers, for tests that measure or limit memory",
    )


def pytest_collection_finish(session):
    if any("network" in item.fixturenames for item in session.items):
        enter_user_namespace()


def pytest_unconfigure(config):
    """Print the results in the format that tests/run reads."""
    stats = getattr(config.pluginmanager.get_plugin("terminalreporter"), "stats", None)
    if not stats or config.option.collectonly:
        return
    failed = stats.get("failed", []) + stats.get("error", [])
    for report in stats.get("skipped", []):
        print(f"skip {report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}")
    for report in failed:
        crash = getattr(report.longrepr, "reprcrash", None)
        message = crash.message.partition("\n")[0] if crash else "error"
        print(f"FAIL {report.nodeid} ({report.when}): {message}")
    print(f"{len(stats.get('passed', []))} passed, {len(failed)} failed")


@pytest.fixture(scope="session")
def binary(request):
    return Path(request.config.getoption("--rollcall")).resolve()


@pytest.fixture(scope="session")
def release_binary(request):
    return Path(request.config.getoption("--release")).resolve()


@pytest.fixture
def seed():
    """The seed of this run. SEED=N in the environment repeats a run."""
    print(f"SEED={SEED}")
    return SEED


@pytest.fixture
def server(binary, tmp_path):
    """A function that creates and starts a Server. It accepts Server's options and start=False.

    The test fails if a server exits unexpectedly or writes a sanitizer report.
    """
    servers = []

    def create(start=True, **options):
        defaults = {"binary": binary, "directory": tmp_path, "name": f"node{len(servers) + 1}"}
        created = Server(**{**defaults, **options})
        servers.append(created)
        if start:
            created.start()
        return created

    yield create
    faults = [fault for fault in map(Server.close, servers) if fault]
    for each in servers:
        print(f"--- log of {each.name}\n{each.log()[-3000:]}")
    shutil.rmtree(tmp_path, ignore_errors=True)
    assert not faults, "\n".join(faults)


@pytest.fixture
def cluster(server):
    """A function that creates and starts a Cluster. It accepts Server's options and start=False."""

    def create(size=3, start=True, **options):
        created = Cluster(server(start=False, **options) for _ in range(size))
        if start:
            created.start()
        return created

    return create


@pytest.fixture
def network(server):
    """A Network whose links can be cut. Later tests of the process stay in its namespace."""
    if not enter_network_namespace():
        pytest.skip("cannot create a network namespace")
    created = Network(server)
    yield created
    created.close()
