"""Running commands keep missing routes and instances when the server does not detect the loss."""

import contextlib
import json

import pytest

from tests.support.harness import until
from tests.system.routes.fake_apisix import FakeApisix
from tests.system.routes.syncer import Syncer
from tests.system.routes.test_lost_permission import Grant, deregister, populate, publish, render
from tests.system.routes.watcher import Watcher, wait_state

pytestmark = pytest.mark.ci

ALL = 'service_prefix "" { policy = "write" } node_prefix "" { policy = "read" } '
LIMITED = ALL + 'service "private" { policy = "deny" }'
WEB, SHOP, NEW = "10.0.0.1", "10.0.0.2", "10.0.0.4"


class Gateways:
    """`routes render -watch` and `routes sync`, with the same token."""

    def __init__(self, node, watcher, sync):
        self.node, self.watcher, self.sync = node, watcher, sync

    def have(self, address):
        return [address in self.watcher.text(), address in json.dumps(self.sync.contents())]

    def wait_current(self):
        for name in ("file", "admin"):
            wait_state(self.node, name, "current")

    def wait_held(self, reason):
        for command in (self.watcher, self.sync.copies[0]):
            command.wait_logged(reason)
        for name in ("file", "admin"):
            assert "restart" in wait_state(self.node, name, "refused")["Refused"]["Error"]
        assert all(self.have(SHOP))


@pytest.fixture
def start(server, binary, tmp_path):
    """Return a function that starts the gateways. They stop before the servers."""
    with contextlib.ExitStack() as stack:

        def run(node, token=...):
            args = ["-watch", "-gateway=file", f"-out={tmp_path / 'routes.conf'}", "nginx"]
            watcher = Watcher([binary, "routes", "render", *args], tmp_path, node.cli_env(token))
            stack.enter_context(contextlib.closing(watcher)).start()
            sync = stack.enter_context(Syncer(node, stack.enter_context(FakeApisix()), tmp_path))
            sync.start("-gateway=admin", token=token)
            gateways = Gateways(node, watcher, sync)
            gateways.wait_current()
            return gateways

        yield run


def deny(kind):
    return f'{kind} "shop" {{ policy = "deny" }}'


def test_restore_of_a_snapshot_from_before_the_grant(server, start):
    node = populate(server(acl=True))
    grant = Grant(node, ALL, deny("service"))
    snapshot = node.request("GET", "/v1/snapshot").body
    gateways = start(node, grant.secret)
    grant.update("policy", Rules="")
    until("the granted service", lambda: all(gateways.have(SHOP)))
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    gateways.wait_held('lost service:read for "shop"')
    for command in (gateways.watcher, gateways.sync.copies[0]):
        command.kill()
        command.start()
    until("the accepted removal", lambda: not any(gateways.have(SHOP)))


@pytest.mark.parametrize("kind", ["service", "node"])
def test_hold_outlasts_the_history(server, start, kind):
    node = populate(server(acl=True))
    grant = Grant(node, LIMITED, "")
    gateways = start(node, grant.secret)
    grant.update("policy", Rules=deny(kind))
    wait_state(node, "admin", "refused")
    for i in range(34):
        grant.update("policy", Rules=f'{deny(kind)} key "{i}" {{ policy = "read" }}')
    assert render(node, grant.secret).status == 200
    until("the reports", lambda: str(node.get("/v1/routes/gateways")).count("restart") == 2)
    gateways.wait_held(f"lost {kind}:read")
    grant.update("policy")
    gateways.wait_current()
    assert "Deleted" not in gateways.sync.copies[0].log()


def test_empty_replacement_cluster(server, start):
    node = populate(server())
    snapshot = node.request("GET", "/v1/snapshot").body
    gateways = start(node)
    node.kill()
    node.wipe()
    node.start()
    gateways.wait_held("the cluster has no routes")
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    gateways.wait_current()
    assert "Deleted" not in gateways.sync.copies[0].log()
    for name in ("private", "shop", "web"):
        deregister(node, name)
    until("the removal of the last route", lambda: not any(gateways.have(WEB)))


def test_limited_token_follows_the_removal_of_all_routes(server, start):
    node = server(acl=True)
    publish(node, "private", NEW)
    for i in range(70):  # more than one request for permissions can have
        publish(node, f"web{i}", WEB, host="web")
    gateways = start(node, node.create_token(LIMITED))
    node.put("/v1/catalog/deregister", {"Node": "web"})
    for i in range(70):
        node.delete(f"/v1/routes/claims/web{i}")
    until("the removal", lambda: not any(gateways.have(WEB)))
    assert "Error" not in gateways.watcher.log() + gateways.sync.copies[0].log()


@pytest.mark.parametrize("ending", ["removal", "restore"])
def test_new_cluster_gives_pollers_no_empty_configuration(server, ending, tmp_path):
    def statuses(query=""):
        names = ("apisix-json", "caddy", "envoy", "haproxy", "kong", "nginx", "traefik")
        return {node.request("GET", f"/v1/routes/render/{name}{query}").status for name in names}

    def envoy_statuses(version):
        body = {"version_info": version, "node": {"id": "edge"}}
        kinds = ("clusters", "endpoints", "routes")
        return {node.request("POST", f"/v3/discovery:{kind}", body).status for kind in kinds}

    node = server()
    assert envoy_statuses("") == envoy_statuses("1-another") == {200}
    node.put("/v1/agent/service/register", {"Name": "without-routes"})
    node.put("/v1/routes/policy", {"Rules": []})
    assert statuses() == envoy_statuses("7-another") == {503}
    assert statuses("?allow_empty") == {200}
    assert "map " in node.output("routes", "render", "nginx")
    existing = tmp_path / "routes.conf"
    existing.write_text("previous")
    assert node.cli("routes", "render", f"-out={existing}", "nginx").returncode == 1
    assert existing.read_text() == "previous"
    if ending == "restore":
        node.request("PUT", "/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    else:
        node.put("/v1/routes/service/web/a", {"Path": "/a"})
        node.delete("/v1/routes/service/web/a")
    assert statuses() == envoy_statuses("7-another") == {200}
