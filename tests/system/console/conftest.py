"""Fixtures of the browser tests. A failed test leaves a screenshot in $PICTURES."""

import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.support.browser import Browser, find_chromium
from tests.system.console.ui import UI_ENABLED, Console, with_sample_data


@pytest.fixture(scope="module")
def module_browser(tmp_path_factory):
    chromium = find_chromium()
    if not chromium:
        pytest.skip("Chromium is not installed")
    profile = tmp_path_factory.mktemp("browser")
    created = Browser(chromium, profile)
    yield created
    created.close()
    shutil.rmtree(profile, ignore_errors=True)


@pytest.fixture
def browser(module_browser):
    """The browser that the tests of one file share. Its page and settings are reset afterwards."""
    yield module_browser
    module_browser.open("about:blank")
    module_browser.resize(1440)
    module_browser.set_color_scheme("light")
    module_browser.errors()


@pytest.fixture(scope="module")
def sample_server(module_server):
    """A server with the sample data. The tests of one file share it, and must not change it."""
    return with_sample_data(module_server(config=UI_ENABLED))


@pytest.fixture
def shared_ui(sample_server, browser):
    """The Console of sample_server."""
    return Console(browser, sample_server)


@pytest.fixture
def ui(server, browser):
    """The Console of a server with the sample data, which the test may change."""
    return Console(browser, with_sample_data(server(config=UI_ENABLED)))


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
