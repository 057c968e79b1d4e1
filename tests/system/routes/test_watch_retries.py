"""`routes render -watch` after a failed list of routes, and while every check fails."""

from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest

from tests.interop.gateways.scenario_services import HttpService
from tests.support.harness import until
from tests.system.routes.test_watch_batching import ProxyHandler
from tests.system.routes.watcher import publish, watcher_factory

pytestmark = pytest.mark.ci

CHECK = "-check=! grep -q bad {}"


@pytest.fixture
def node(server):
    return server()


@pytest.fixture
def proxy(node):
    created = HttpService("proxy", ProxyHandler)
    created.node, created.on_request, created.on_rendering = node, lambda _: None, lambda _: None
    yield created
    created.stop()


@pytest.fixture
def watch(node, proxy, tmp_path):
    flag = f"-http-addr=127.0.0.1:{proxy.port}"
    for start in watcher_factory(node, tmp_path):
        yield lambda check, start=start: start("edge", flag, check, target="nginx")


def wait_ms(path):
    """Return the limit of a blocking query for the configuration, or 0 for another request."""
    url = urlsplit(path)
    wait = parse_qs(url.query).get("wait") if url.path.endswith("/render/nginx") else None
    return int(wait[0].removesuffix("ms")) if wait else 0


def is_list(path):
    return urlsplit(path).path == "/v1/routes"


def test_previous_routes_survive_a_failed_list(node, proxy, watch):
    """The list fails for one accepted update, and the next update is rejected.

    The check of permissions can request the list first. Its failure repeats the update, and then
    the second list fails.
    """
    state = SimpleNamespace(attempts=0, lists=0, is_done=False)

    def count_attempt(text):
        state.attempts += ":7002" in text
        state.lists = 0

    def fail_one_list(path):
        if not state.is_done and ":7002" in watcher.text():
            state.is_done = True
            publish(node, "/bad", port=7003)
        state.lists += is_list(path)
        fails = is_list(path) and state.lists == state.attempts and not state.is_done
        return 500 if fails else None

    publish(node, "/good", port=7001)
    watcher = watch(CHECK)
    watcher.wait_text(":7001")
    proxy.on_rendering, proxy.on_request = count_attempt, fail_one_list
    publish(node, "/good", port=7002)
    watcher.wait_text(":7003")
    assert "/good" in watcher.text() and "/bad" not in watcher.text()


def test_failed_list_is_read_again_without_a_change(node, proxy, watch):
    def fail_lists(path):
        paths.append(path)
        has_permissions = any("prometheus-sd" in each for each in paths)
        return 500 if is_list(path) and has_permissions else None

    paths = []
    proxy.on_request = fail_lists
    publish(node, "/good")
    watch(CHECK)
    assert until("a blocking query", lambda: next(filter(None, map(wait_ms, paths)), 0)) <= 8000


def test_check_that_rejects_everything_is_repeated_with_growing_pauses(
    node, proxy, watch, tmp_path
):
    broken = tmp_path / "broken"
    publish(node, "/app/*", port=7001)
    watcher = watch(f"-check=! grep -q bad {{}} && [ ! -e {broken} ]")
    watcher.wait_text(":7001")
    broken.touch()
    publish(node, "/app/*; /app/bad/* auth=required", port=7002)
    watcher.wait_logged("failed the check")

    waits = []
    proxy.on_request = lambda path: waits.append(wait_ms(path))
    until("a longer pause", lambda: max(waits, default=0) >= 2000)
    broken.unlink()
    watcher.wait_text(":7002")
