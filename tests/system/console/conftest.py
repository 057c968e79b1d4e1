"""Fixtures of the browser tests. A failed test leaves a screenshot in $PICTURES."""

import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.support.browser import Browser, find_chromium
from tests.system.console.modes import MODES, DegradedCluster, LeaderlessServer
from tests.system.console.ui import UI_ENABLED, Console, with_sample_data


@pytest.fixture(scope="module")
def start_browser(tmp_path_factory):
    """A function that starts a Browser. It is closed after the last test of the file."""
    chromium = find_chromium()
    if not chromium:
        pytest.skip("Chromium is not installed")
    with contextlib.ExitStack() as cleanup:

        def start():
            profile = tmp_path_factory.mktemp("browser")
            cleanup.callback(shutil.rmtree, profile, ignore_errors=True)
            return cleanup.enter_context(contextlib.closing(Browser(chromium, profile)))

        yield start


@pytest.fixture(scope="module")
def module_browser(start_browser):
    return start_browser()


@pytest.fixture(scope="module", params=MODES)
def mode(request):
    """The state of the cluster. Every test that uses the browser runs once in each mode."""
    return request.param


@pytest.fixture
def browser(request, module_browser, mode):
    """The browser that the tests of one file share. Its page and settings are reset afterwards."""
    if not {"open_console", "shared_ui"} & set(request.fixturenames):
        pytest.fail(f"the test would ignore the mode {mode}: use ui, acl_ui or shared_ui")
    yield module_browser
    module_browser.before_next_command = None
    module_browser.run("try { sessionStorage.clear(); localStorage.clear(); } catch {}")
    module_browser.open("about:blank")
    module_browser.resize(1440)
    module_browser.set_color_scheme("light")
    module_browser.errors()


@pytest.fixture(scope="module")
def sample_server(module_server):
    """A healthy server with the sample data. The tests of one file share it, and only read."""
    return with_sample_data(module_server(config=UI_ENABLED))


@pytest.fixture(scope="module")
def shared_server(request, mode, module_cluster):
    """Like sample_server, but in the current mode."""
    if mode == "healthy":
        yield request.getfixturevalue("sample_server")
        return
    cluster = DegradedCluster(module_cluster, config=UI_ENABLED)
    with_sample_data(cluster.survivor)
    if mode == "no_leader":
        cluster.lose_quorum()
    yield LeaderlessServer(cluster) if mode == "no_leader" else cluster.survivor
    cluster.stop()


@pytest.fixture
def shared_ui(shared_server, browser, mode):
    """The Console of shared_server."""
    shared_server.disconnect()  # the server may have closed an idle connection
    return Console(browser, shared_server, mode)


@pytest.fixture(scope="module")
def reusable_clusters():
    """The file's DegradedClusters by their options. Resetting one is faster than forming one."""
    return {}


@pytest.fixture
def open_console(server, module_cluster, reusable_clusters, browser, mode):
    """A function that returns the Console of a server that the test may change."""
    used = []

    def create(acl=False, sample=False, config=None):
        options = {"acl": acl, "config": {**UI_ENABLED, **(config or {})}}
        if mode == "healthy":
            target, servers = server(**options), None
        else:
            key = repr(options)
            if key in reusable_clusters:
                reusable_clusters[key].reset()
            else:
                reusable_clusters[key] = DegradedCluster(module_cluster, **options)
            cluster = reusable_clusters[key]
            used.append(cluster)
            servers = cluster.servers
            target = LeaderlessServer(cluster, browser) if mode == "no_leader" else cluster.survivor
        return Console(browser, with_sample_data(target) if sample else target, mode, servers)

    yield create
    for cluster in used:
        cluster.stop()


@pytest.fixture
def ui(open_console):
    """The Console of a server with the sample data, which the test may change."""
    return open_console(sample=True)


@pytest.fixture
def acl_ui(open_console):
    """The Console of an empty server with ACLs."""
    return open_console(acl=True)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.when != "call" or not report.failed or "browser" not in item.funcargs:
        return
    directory = Path(os.environ.get("PICTURES") or tempfile.gettempdir())
    path = directory / ("console-" + re.sub(r"\W+", "_", item.name) + ".png")
    try:
        item.funcargs["browser"].screenshot(path)
        text = f"{item.funcargs['browser'].text('main')[:600]}\nScreenshot: {path}"
    except (OSError, RuntimeError) as error:
        text = f"No screenshot: {error!r}"
    report.sections.append(("Browser page", text))
