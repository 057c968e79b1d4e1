"""A hold or a rejection withholds the routes of the affected services, and nothing else."""

import contextlib
import json

import pytest

from tests.support.harness import until
from tests.system.routes.fake_apisix import FakeApisix
from tests.system.routes.sample_services import register
from tests.system.routes.syncer import Syncer
from tests.system.routes.test_lost_permission import Grant
from tests.system.routes.test_missing_routes import ALL
from tests.system.routes.watcher import Watcher, publish, wait_state

pytestmark = pytest.mark.ci

SHARE = ("-share=30%", "-after=1h")
CHECK = "-check=! grep -q bad {}"
# The updater, its flags, and its state after a service has changed all its routes to /bad.
CASES = {
    "file-hold": ("file", SHARE, "waiting"),
    "file-rejection": ("file", (CHECK,), "refused"),
    "sync-hold": ("sync", SHARE, "waiting"),
}


class Gateway:
    """An updater with the name `edge`. text() returns the gateway's configuration."""

    def __init__(self, process, text):
        self.process, self.text = process, text

    def wait_text(self, text):
        until(f"{text} in the gateway", lambda: text in self.text())


@pytest.fixture
def node(server):
    return server(acl=True)


def gateway_factory(node, tmp_path):
    """Yield a function that starts an updater, and waits until its gateway is current."""
    with contextlib.ExitStack() as stack:

        def run(kind, *flags, token=..., target="nginx"):
            if kind == "sync":
                apisix = stack.enter_context(FakeApisix())
                sync = stack.enter_context(Syncer(node, apisix, tmp_path))
                process = sync.start("-gateway=edge", *flags, token=token)
                gateway = Gateway(process, lambda: json.dumps(sync.contents()))
            else:
                args = ["-watch", "-gateway=edge", f"-out={tmp_path / 'routes.conf'}", *flags]
                command = [node.binary, "routes", "render", *args, target]
                process = Watcher(command, tmp_path, node.cli_env(token))
                stack.enter_context(contextlib.closing(process)).start()
                gateway = Gateway(process, process.text)
            wait_state(node, "edge", "current")
            return gateway

        yield run


@pytest.fixture
def start(node, tmp_path):
    yield from gateway_factory(node, tmp_path)


@pytest.mark.parametrize(("kind", "flags", "state"), CASES.values(), ids=CASES)
def test_service_of_a_new_permission_keeps_its_routes(node, start, kind, flags, state):
    publish(node, "/orders", "orders")
    publish(node, "/billing", "billing")
    grant = Grant(node, ALL, 'service "billing" { policy = "deny" }')
    gateway = start(kind, *flags, token=grant.secret)
    grant.update("policy", Rules="")
    publish(node, "/orders", "orders", 7001)
    gateway.wait_text("/billing")
    publish(node, "/bad", "orders", 7002)
    wait_state(node, "edge", state)
    gateway.wait_text("7002")
    assert "/billing" in gateway.text() and "/bad" not in gateway.text()


@pytest.mark.parametrize(("kind", "flags", "state"), CASES.values(), ids=CASES)
def test_other_services_get_their_new_routes(node, start, kind, flags, state):
    publish(node, "/reports/*", "reports")
    publish(node, "/*", "web")
    gateway = start(kind, *flags)
    publish(node, "/bad", "reports")
    wait_state(node, "edge", state)
    publish(node, "/* ws; /second/*", "web")
    publish(node, "/third", "third")
    for path in ("/second", "/third"):
        gateway.wait_text(path)
    gateway.process.kill()
    gateway.process.start()
    publish(node, "/reports/*", "unrelated", 7003)  # it would take the withheld route's requests
    publish(node, "/third", "third", 7004)
    gateway.wait_text("7004")
    assert all(path in gateway.text() for path in ("/reports", "/second"))
    assert "/bad" not in gateway.text() and "7003" not in gateway.text()
    wait_state(node, "edge", state)


def test_only_the_rejected_services_of_a_batch_are_withheld(node, start):
    names = [f"service{i}" for i in range(6)]
    for name in names:
        publish(node, f"/{name}/old", name)
    gateway = start("file", CHECK)
    gateway.process.kill()
    for i, name in enumerate(names):
        publish(node, f"/{name}/{'bad' if i in (0, 4) else 'new'}", name)
    gateway.process.start()
    for i in (1, 2, 3, 5):
        gateway.wait_text(f"/service{i}/new")
    assert "/service0/old" in gateway.text() and "/service4/old" in gateway.text()
    wait_state(node, "edge", "refused")


def test_route_stays_with_its_service_while_its_new_owner_is_rejected(node, start):
    publish(node, "/a; /moved", "old")
    gateway = start("file", CHECK)
    gateway.process.kill()
    publish(node, "/a", "old")
    publish(node, "/moved; /bad", "new")
    publish(node, "/last", "z")
    gateway.process.start()
    gateway.wait_text("/last")
    assert "/moved" in gateway.text()


def test_hold_can_be_released_while_another_service_is_rejected(node, start):
    publish(node, "/old", "held")
    gateway = start("file", CHECK, *SHARE)
    publish(node, "/new", "held")
    wait_state(node, "edge", "waiting")
    publish(node, "/bad", "rejected")
    assert wait_state(node, "edge", "refused")["Waiting"]["Error"] == "held loses 1 of its 1 routes"
    node.output("routes", "release", "edge")
    gateway.wait_text("/new")
    assert "/bad" not in gateway.text()


@pytest.mark.parametrize("kind", ["file", "sync"])
def test_restriction_of_a_held_service_does_not_wait(node, start, kind):
    publish(node, "/app/*; /one; /two", "web")
    gateway = start(kind, *SHARE)
    publish(node, "/app/*; /app/admin/* auth=required", "web", 7001)
    wait_state(node, "edge", "waiting")
    gateway.wait_text("7001")
    gateway.wait_text("/app/admin/")
    assert "/two" in gateway.text()


def test_rejected_restriction_closes_its_path(node, start):
    publish(node, "/app/*", "web")
    gateway = start("file", CHECK, target="traefik")
    publish(node, "/app/*; /app/bad/* auth=required", "web", 7001)
    publish(node, "/other", "other", 7002)
    gateway.wait_text("7002")
    routers = json.loads(gateway.text())["http"]["routers"]
    assert "rollcall-denied" in routers["web.x"]["middlewares"]
    wait_state(node, "edge", "refused")


@pytest.mark.parametrize("kind", ["file", "sync"])
def test_rollback_does_not_wait_for_the_routes_of_the_canary(node, start, kind):
    for port, tag, routes in ((7001, "v1", "/x"), (7002, "v2", "/x; /canary; /b; /c")):
        register(node, "web", port, {"route-x": routes}, ID=tag, Tags=[tag])
    node.output("routes", "split", "web", "v1=90", "v2=10")
    gateway = start(kind, *SHARE)
    assert "7002" in gateway.text()
    node.output("routes", "split", "-wait=30s", "web", "v1=100", "v2=0")
    assert "7001" in gateway.text() and "7002" not in gateway.text()
    assert "/canary" not in gateway.text()

    register(node, "web", 7001, {"route-x": "/moved"}, ID="v1", Tags=["v1"])
    wait_state(node, "edge", "waiting")  # the split does not excuse a later change


def test_removal_of_a_preview_is_not_held(node, start):
    register(node, "web", 7001, {"route-x": "/* host=shop.test"}, Tags=["green"])
    node.output("routes", "preview", "web", "green", "preview.test")
    gateway = start("file", *SHARE)
    assert "preview" in gateway.text()
    node.output("routes", "preview", "-delete", "web")
    until("the removal", lambda: "preview" not in gateway.text())


def test_held_removals_do_not_expose_a_new_instance(node, start):
    publish(node, "/admin/users/*; /one; /two", "web")
    gateway = start("sync", *SHARE)
    gateway.process.kill()
    register(node, "web", 7001, {"route-y": "/admin/* auth=required"})
    gateway.process.start()
    wait_state(node, "edge", "waiting")
    gateway.wait_text("7001")
    assert "/admin/users/" not in gateway.text() and "/two" in gateway.text()


def publish_many(node, n_services, options=""):
    """Register services with 1,000 routes each, and return their names."""
    names = [f"large{i}" for i in range(n_services)]
    for name in names:
        register(node, name, 7000, {}, Routes=[f"/{name}/{k}{options}" for k in range(1000)])
    return names


def test_hold_of_thousands_of_routes_gets_instance_updates(node, start):
    names = publish_many(node, 6)
    gateway = start("file", *SHARE, target="traefik")
    for name in names:
        publish(node, f"/{name}/new", name, 7001)
    publish(node, "/last", "last", 7002)
    gateway.wait_text(":7002")
    assert all(f"/{name}/999" in gateway.text() for name in names)
    assert ":7001" in gateway.text() and "/new" not in gateway.text()


def test_hold_that_exceeds_the_request_limit_can_be_released(node, start):
    names = publish_many(node, 2, "".join(f" label.l{i}=x" for i in range(15)))
    gateway = start("file", *SHARE, target="traefik")
    gateway.process.kill()
    for name in names:
        publish(node, f"/{name}/new", name, 7001)
    gateway.process.start()
    assert "previous routes" in wait_state(node, "edge", "refused")["Refused"]["Error"]
    node.output("routes", "release", "edge")
    gateway.wait_text("/large1/new")
    wait_state(node, "edge", "current")


def test_hold_keeps_the_options_of_the_previous_routes(node, start):
    routes = [
        "/plain",
        "GET /a/* host=a.test auth=required scopes=s prio=3 strip=/a rewrite=/b timeout=3s ws",
        "/b/{id} auth=optional scheme=https verify=none label.k=v",
        "~/c/[0-9]+ scheme=grpc subset=v1",
        "/off enabled=false",
    ]
    register(node, "web", 7001, {}, Routes=routes, Tags=["v1"])
    gateway = start("file", *SHARE, target="traefik")
    before = gateway.text()
    register(node, "web", 7002, {}, Routes=["/new"], Tags=["v1"])
    gateway.wait_text("7002")
    assert gateway.text() == before.replace("7001", "7002")


def test_release_does_not_cover_the_next_change(node, start, tmp_path):
    publish(node, "/first", "web")
    gate = tmp_path / "gate"
    check = f"-check=while [ -e {gate} ]; do echo {{}} > {gate}.seen; sleep 0.05; done"
    gateway = start("file", *SHARE, check)
    publish(node, "/second", "web")
    wait_state(node, "edge", "waiting")
    gate.touch()
    node.output("routes", "release", "edge")
    until("the check of the released routes", gate.with_suffix(".seen").exists)
    publish(node, "/third", "web", 7003)
    gate.unlink()
    gateway.wait_text("7003")
    assert "/second" in gateway.text() and "/third" not in gateway.text()


def test_change_during_a_check_does_not_bypass_the_selection(node, start, tmp_path):
    """The server renders the previous routes together with the other services' newest ones."""
    rejecting, go, accepted = (tmp_path / name for name in ("rejecting", "go", "accepted"))
    reject = f"touch {rejecting}; until [ -e {go} ]; do sleep 0.05; done; false"
    check = f"-check=if grep -q bad {{}}; then {reject}; else cat {{}} >> {accepted}; fi"
    publish(node, "/reports/*", "reports")
    gateway = start("file", check)
    publish(node, "/bad", "reports")
    until("the check", rejecting.exists)
    publish(node, "/reports/*", "unrelated", 7003)  # it would take the withheld route's requests
    publish(node, "/third", "third", 7004)
    go.touch()
    gateway.wait_text("7004")
    assert ":7003" not in accepted.read_text()
