"""`routes render -watch` applies an isolated change at once, and batches frequent changes."""

import itertools
import time

import pytest

from tests.interop.gateways.scenario_services import Handler, HttpService
from tests.support.harness import until
from tests.system.routes.sample_services import register
from tests.system.routes.watcher import publish, watcher_factory

pytestmark = pytest.mark.ci


class ProxyHandler(Handler):
    """Forwards a request to the node. on_rendering() sees a configuration before the command.

    If on_request() returns a status, the request fails with it.
    """

    def read_body(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        return len(self.body)

    def respond(self, request):
        if self.command == "PUT":
            self.reply(200, {}, b"true")  # a status report
            return
        if status := self.server.on_request(self.path):
            self.reply(status, {}, b"failed by the test")
            return
        response = self.server.node.request(self.command, self.path, self.body, timeout_s=120)
        if self.path.startswith("/v1/routes/render/nginx"):
            self.server.on_rendering(response.text)
        headers = {name: value for name, value in response.headers.items() if name[:2] == "X-"}
        self.reply(response.status, headers, response.body)

    do_PUT = do_POST = Handler.serve


@pytest.fixture
def node(server):
    return server()


@pytest.fixture
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


@pytest.fixture
def proxy(node):
    created = HttpService("proxy", ProxyHandler)
    created.node, created.flag = node, f"-http-addr=127.0.0.1:{created.port}"
    created.on_request = created.on_rendering = lambda _text: None
    yield created
    created.stop()


def register_with_check(node, name, port):
    check = {"CheckID": name, "TTL": "10m"}
    register(node, name, port, {"route-x": f"/{name}"}, Check=check)


class Gateway:
    """A watcher whose reload command records each configuration."""

    def __init__(self, watch, directory, *flags):
        self.record = directory / "reloads"
        script = f"(cat {directory}/edge/routes.conf; echo RELOADED) >>{self.record}"
        command = ("sh", "-c", script)
        watch("edge", "-check=none", *flags, target="nginx", service=None, command=command)
        until("the first reload", self.reloads)

    def reloads(self):
        return self.record.read_text().split("RELOADED")[:-1]

    def wait_loaded(self, text):
        until(f"a reload with {text}", lambda: text in self.reloads()[-1])


def test_registration_and_its_first_status_cause_one_reload(node, watch, proxy, tmp_path):
    def pass_after_the_registration(text):
        if "/fresh" in text:
            node.put("/v1/agent/check/pass/fresh")

    proxy.on_rendering = pass_after_the_registration
    publish(node, "/kept")
    gateway = Gateway(watch, tmp_path, proxy.flag)
    register_with_check(node, "fresh", 7001)
    gateway.wait_loaded(":7001")
    assert ["/fresh" in text for text in gateway.reloads()] == [False, True]


def test_routes_that_keep_changing_are_applied(node, watch, proxy, tmp_path):
    numbers = itertools.count()
    proxy.on_rendering = lambda _text: publish(node, f"/path-{next(numbers)}")
    gateway = Gateway(watch, tmp_path, proxy.flag)
    gateway.wait_loaded("/path-")


def test_flapping_instance_causes_at_most_one_reload_per_second(node, watch, tmp_path):
    register_with_check(node, "flapping", 7001)
    begin = time.monotonic()
    gateway = Gateway(watch, tmp_path)

    def flap():
        status = "fail" if ":7001" in gateway.reloads()[-1] else "pass"
        node.put(f"/v1/agent/check/{status}/flapping")
        return len(gateway.reloads()) >= 4

    until("four reloads", flap)
    assert len(gateway.reloads()) <= 1 + time.monotonic() - begin  # a slow machine has fewer
    publish(node, "/last")
    gateway.wait_loaded("/last")


def test_response_without_a_change_does_not_start_the_pause_of_a_reload(node, watch, proxy):
    """Each response is followed by another change, which affects only the second watcher."""
    ports, responses = itertools.count(7001), {"unaffected": 0, "affected": 0}

    def count_and_change(text):
        name = "affected" if "/moving" in text else "unaffected"
        responses[name] += 1
        if name == "affected":
            publish(node, "/moving", "moving", next(ports))
        else:
            register_with_check(node, "critical", next(ports))

    proxy.on_rendering = count_and_change
    register_with_check(node, "critical", 7000)
    publish(node, "/moving", "moving", 7000)
    watch("unaffected", proxy.flag, target="nginx", service="critical")
    watch("affected", proxy.flag, target="nginx", service="moving")
    until(
        "more requests from the unaffected watcher",
        lambda: responses["affected"] >= 3 and responses["unaffected"] > 3 * responses["affected"],
    )


def test_route_that_arrives_after_a_configuration_is_not_taken_as_applied(node, watch, proxy):
    """Otherwise its rejection would leave no previous routes, and stop the updates of instances."""

    def publish_before_the_list(text):
        is_repeated = proxy.renderings > 0 and not text  # the server omits an equal configuration
        if is_repeated or (":7001" in text and "/bad" not in text):
            proxy.renderings += 1
            if proxy.renderings == 2:  # the request after the pause for new routes
                publish(node, "/bad", "other")

    proxy.renderings, proxy.on_rendering = 0, publish_before_the_list
    publish(node, "/kept")
    watcher = watch("edge", proxy.flag, "-check=! grep -q bad {}", target="nginx", service=None)
    watcher.wait_text("/kept")
    publish(node, "/kept; /more", port=7001)
    watcher.wait_logged("The new routes failed the check")
    publish(node, "/kept; /more", port=7002)
    watcher.wait_text(":7002")


def test_split_ends_the_pause_after_an_update(node, watch, proxy):
    """The split changes while the command waits for splits, which it does only in that pause."""

    def change_split(path):
        if "/splits?index" in path and not proxy.is_split:
            proxy.is_split = True
            node.output("routes", "split", "web", "v1=100", "v2=0")

    for port, tag in ((7001, "v1"), (7002, "v2")):
        register(node, "web", port, {"route-x": "/web"}, ID=tag, Tags=[tag])
    proxy.is_split, proxy.on_request = False, change_split
    watcher = watch("edge", proxy.flag, target="nginx", service=None)
    watcher.wait_text(":7001")
    until("the split", lambda: ":7002" not in watcher.text())
    paths = [request["path"] for request in proxy.requests]
    after = paths[next(i for i, path in enumerate(paths) if "/splits?index" in path) + 1]
    assert "/render/nginx" in after and "wait=" not in after
