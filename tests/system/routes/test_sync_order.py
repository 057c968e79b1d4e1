"""After each write of `routes sync`, an instance gets requests only with its own restrictions."""

import json
import re
import time

import pytest

from tests.support.harness import until
from tests.system.routes.fake_apisix import FakeApisix, error
from tests.system.routes.fake_kong import FakeKong
from tests.system.routes.kong_syncer import KongSyncer
from tests.system.routes.sample_services import register
from tests.system.routes.syncer import Syncer

pytestmark = [pytest.mark.ci, pytest.mark.parallel(4)]

BLUE, GREEN, OTHER = 9001, 9002, 9003
PATHS = ("/", "/admin/x", "/admin/keys/x", "/ADMIN/x", "/billing/x", "/public/x")
OPEN, AUTH = frozenset(), frozenset(["authenticated"])
DENIED, FAILED = (None, OPEN), ((), OPEN)
ROOT, ADMIN = "/*", "/admin/* auth=required"
BILLING = "/billing/* auth=required"

# The routes of both versions by name, and the paths that may fail while the instances change.
RELEASES = {
    "added": ({"a": ROOT}, {"a": ROOT, "b": ADMIN}, ()),
    "replaced": ({"a": ROOT, "b": ADMIN}, {"a": ROOT, "c": BILLING}, ()),
    "moved": ({"a": ROOT, "b": ADMIN}, {"a": ROOT, "b": BILLING}, ()),
    "exchanged": (
        {"a": ROOT, "b": ADMIN, "c": "/billing/*"},
        {"a": ROOT, "b": "/admin/*", "c": BILLING},
        (),
    ),
    "exception": ({"a": "/* auth=required", "b": "/public/*"}, {"a": "/* auth=required"}, ()),
    "moved exception": (
        {"a": "/* auth=required", "b": "/public/*"},
        {"a": "/* auth=required", "b": "/billing/*"},
        (),
    ),
    "more scopes": ({"a": "/* scopes=x"}, {"a": "/* scopes=x,y"}, ()),
    "other scopes": (
        {"a": ROOT, "b": "/admin/* scopes=x"},
        {"a": ROOT, "b": "/admin/* scopes=y"},
        ("/admin/x", "/admin/keys/x", "/ADMIN/x"),
    ),
    "below scopes": (
        {"a": "/admin/* scopes=x"},
        {"a": "/admin/* scopes=x", "b": "/admin/keys/* auth=required"},
        ("/admin/keys/x",),
    ),
}


class Gateway:
    """Records where each path leads after every request to a fake Admin API."""

    flags = ()

    def __init__(self, sync):
        self.sync, self.states, self.refuses = sync, [], lambda _: False

    def state(self):
        """Return the ports and the restrictions of each path."""
        return {path: self.outcome(path) for path in PATHS}

    def once(self, **options):
        output = self.sync.once(*self.flags, **options)
        self.states.append(self.state())
        return output


class Apisix(Gateway):
    flags = ("-auth-by=forward-auth",)

    def __init__(self, sync):
        super().__init__(sync)
        self.stored, sync.apisix.intercept = sync.apisix.stored, self.intercept

    def intercept(self, request):
        self.states.append(self.state())
        is_refused = request.method == "PUT" and self.refuses(json.loads(request.body))
        return error(400, "refused") if is_refused else None

    def outcome(self, path):
        def matches(route):
            uri = route.get("uris", [route.get("uri")])[-1]
            return (path.startswith(uri[:-1]) if uri.endswith("*") else path == uri) and all(
                name == "uri" and re.search(value, path) for name, _, value in route.get("vars", [])
            )

        routes = [each for each in self.stored["routes"].values() if matches(each)]
        route = max(routes, key=lambda each: each["priority"], default=None)
        if route is None or "fault-injection" in route.get("plugins", {}):
            return DENIED
        upstream = route.get("upstream") or self.stored["upstreams"][route["upstream_id"]]
        plugin = route.get("plugins", {}).get("forward-auth")
        scopes = (plugin or {}).get("extra_headers", {}).get("X-Rollcall-Scopes", "")
        needs = OPEN if plugin is None else AUTH | set(re.findall(r"\w+", scopes))
        return tuple(node["port"] for node in upstream["nodes"]), needs


class Kong(Gateway):
    def __init__(self, sync):
        super().__init__(sync)
        self.kong, sync.kong.intercept = sync.kong, self.intercept

    def intercept(self, method, _, body):
        self.states.append(self.state())
        return (400, {"message": "refused"}) if method == "PUT" and self.refuses(body) else None

    def outcome(self, path):
        def matches(route):
            operator, value = re.findall(r'path (\S+) (?:r#)?"(.*)"', route["expression"])[0]
            pattern = {"~": value, "^=": re.escape(value), "==": re.escape(value) + "$"}[operator]
            return re.match(pattern, path)

        def find(kind, **fields):
            rows = self.kong.tables[kind].values()
            return [row for row in rows if all(row[k] == v for k, v in fields.items())]

        route = max(filter(matches, find("routes")), key=lambda x: x["priority"], default=None)
        if route is None:
            return DENIED
        if route["service"] is None:
            return FAILED
        plugins = {plugin["name"] for plugin in find("plugins", service=route["service"])}
        if "request-termination" in plugins:
            return DENIED
        [upstream] = find("upstreams", name=find("services", **route["service"])[0]["host"])
        targets = find("targets", upstream={"id": upstream["id"]})
        ports = tuple(int(each["target"].split(":")[1]) for each in targets)
        return ports, AUTH if "key-auth" in plugins else OPEN


@pytest.fixture(params=["apisix", "kong"])
def gateway(request, server, tmp_path):
    node = server(config={"route_imports": True})
    if request.param == "apisix":
        with FakeApisix() as fake, Syncer(node, fake, tmp_path) as sync:
            yield Apisix(sync)
    else:
        with FakeKong() as fake, KongSyncer(node, fake, tmp_path) as sync:
            yield Kong(sync)


def assert_restricted(states, final):
    """`final` has the state in which each port runs alone with its own routes."""
    for state in states:
        for path, (ports, needs) in state.items():
            for port in ports or ():
                own_ports, own_needs = final[port][path]
                assert own_ports is None or needs >= own_needs, (path, port, state)


@pytest.mark.parametrize("release", RELEASES)
def test_release_and_rollback_keep_the_restrictions_of_both_versions(gateway, release):
    blue, green, may_fail = RELEASES[release]
    final = {}
    for port, routes in ((BLUE, blue), (GREEN, green), (BLUE, blue)):
        gateway.sync.publish("web", routes, port)
        gateway.states.clear()
        gateway.once()
        assert final.setdefault(port, gateway.state()) == gateway.state()
        if len(final) == 1:
            continue
        assert_restricted(gateway.states, final)
        for path in set(PATHS) - set(may_fail):
            served = [each[path][0] for each in gateway.states]
            if final[BLUE][path][0] and final[GREEN][path][0]:
                assert all(served), (path, served)
    assert gateway.once() == "0 created, 0 updated, 0 deleted.\n"


def test_path_stays_protected_while_it_moves_to_another_route(gateway):
    gateway.sync.publish("web", {"a": ROOT, "b": BILLING}, BLUE)
    gateway.once()
    gateway.states.clear()
    gateway.sync.publish("web", {"a": ROOT, "b": "/manage/* auth=required", "c": BILLING}, BLUE)
    gateway.once()
    assert {each["/billing/x"] for each in gateway.states} - {FAILED} == {((BLUE,), AUTH)}
    assert gateway.once() == "0 created, 0 updated, 0 deleted.\n"


def test_closed_path_stays_closed_until_its_instance_has_left(gateway):
    register(gateway.sync.node, "web", BLUE, {"route-a": ROOT, "route-b": "/admin/* roles=staff"})
    gateway.once()
    gateway.sync.publish("web", {"a": ROOT, "c": "/admin/keys/* auth=required"}, GREEN)
    gateway.once()
    assert gateway.state()["/admin/keys/x"] == ((GREEN,), AUTH)
    assert not any(BLUE in (each["/admin/keys/x"][0] or ()) for each in gateway.states)


def test_refused_route_is_blocked_before_its_instance_arrives(gateway):
    gateway.sync.publish("web", {"a": ROOT}, BLUE)
    gateway.once()
    gateway.refuses = lambda body: "forward-auth" in str(body) or body.get("name") == "key-auth"
    gateway.sync.publish("web", {"a": ROOT, "b": ADMIN}, GREEN)
    gateway.once(status=1)
    assert (gateway.state()["/"], gateway.state()["/admin/x"]) == (((GREEN,), OPEN), FAILED)
    assert not any(GREEN in (each["/admin/x"][0] or ()) for each in gateway.states)


def test_instance_waits_while_the_gateway_refuses_the_route_and_its_blocker(gateway):
    for port in (BLUE, OTHER):
        gateway.sync.publish("web", {"a": ROOT, "c": BILLING}, port, ID=str(port))
    gateway.once()
    gateway.refuses = lambda body: "/admin" in str(body)
    gateway.sync.node.put(f"/v1/agent/service/deregister/{OTHER}")
    gateway.sync.publish("web", {"a": ROOT, "b": ADMIN}, GREEN, ID=str(BLUE))
    assert "upstreams/web: it waits until the gateway accepts" in gateway.once(status=1)
    assert sorted(gateway.state()["/"][0]) == [BLUE, OTHER]
    assert gateway.state()["/billing/x"][1] == AUTH
    running = gateway.sync.start(*gateway.flags)
    running.wait_logged("upstreams/web: it waits")
    gateway.sync.publish("new", {"a": "/public/*"}, 9004)
    until("another service", lambda: gateway.states[-1]["/public/x"][0] == (9004,))
    assert not any(GREEN in (each["/admin/x"][0] or ()) for each in gateway.states)
    gateway.refuses = lambda _: False
    until("the release", lambda: gateway.states[-1]["/billing/x"] == ((GREEN,), OPEN))
    assert gateway.states[-1]["/admin/x"] == ((GREEN,), AUTH)


def test_instance_of_a_shared_route_waits_for_the_protection_of_its_own_service(gateway):
    gateway.sync.publish("a", {}, BLUE, Tags=["urlprefix-/"])
    gateway.once()
    gateway.sync.publish("b", {}, GREEN, Tags=["urlprefix-/", "urlprefix-/admin/ auth=staff"])
    gateway.once()
    assert sorted(gateway.state()["/"][0]) == [BLUE, GREEN]
    assert all(s["/admin/x"][1] or GREEN not in (s["/admin/x"][0] or ()) for s in gateway.states)


@pytest.mark.parametrize("gateway", ["apisix"], indirect=True)
def test_instance_waits_for_a_worker_that_reconnects_late(gateway):
    def intercept(request):
        if time.monotonic() > reconnects_at:
            gateway.stored["routes"] = apisix.stored["routes"]
        return gateway.intercept(request)

    apisix, pause_s = gateway.sync.apisix, 5  # the default of resync_delay
    gateway.sync.publish("web", {"a": ROOT}, BLUE)
    gateway.once()
    apisix.intercept = lambda _: error(503, "has no healthy etcd endpoint available")
    running = gateway.sync.start(*gateway.flags)
    running.wait_logged("Error updating the gateway")
    gateway.sync.publish("web", {"a": ROOT, "b": ADMIN}, GREEN)
    # The worker follows the upstreams at once, but keeps its routes during its pause.
    gateway.stored = {**apisix.stored, "routes": apisix.objects("routes")}
    reconnects_at = time.monotonic() + pause_s
    apisix.intercept = intercept
    until("the release", lambda: gateway.states[-1]["/admin/x"] == ((GREEN,), AUTH))
    assert ((GREEN,), OPEN) not in [each["/admin/x"] for each in gateway.states]
