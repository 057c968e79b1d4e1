"""A gateway keeps the routes and instances that its token can no longer read."""

import contextlib
import json
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.routes.fake_apisix import FakeApisix
from tests.system.routes.fake_kong import FakeKong
from tests.system.routes.kong_syncer import KongSyncer
from tests.system.routes.syncer import Syncer
from tests.system.routes.watcher import Watcher, wait_state

RENDER = "/v1/routes/render/"
FORMATS = ["apisix-json", "caddy", "envoy", "haproxy", "kong", "nginx", "prometheus-sd", "traefik"]
REPORTS = 'service "edge" { policy = "write" } node "web" { policy = "read" } '
WEB = REPORTS + 'service_prefix "web" { policy = "read" } '
SHOP = {kind: f'{kind} "shop" {{ policy = "read" }} ' for kind in ("service", "node")}


def publish(node, name, address, host=None):
    service = {"Service": name, "Address": address, "Port": 80, "Meta": {"route-x": f"/{name}"}}
    node.put("/v1/catalog/register", {"Node": host or name, "Address": address, "Service": service})


def deregister(node, name, host=None):
    node.put("/v1/catalog/deregister", {"Node": host or name, "ServiceID": name})
    node.delete(f"/v1/routes/claims/{name}")


def populate(node):
    publish(node, "web", "10.0.0.1")
    publish(node, "shop", "10.0.0.2")
    publish(node, "private", "10.0.0.3")
    return node


class Grant:
    """A token with the rules `kept` in a policy, and the rules `extra` in a role."""

    def __init__(self, node, kept, extra):
        self.node, self.kept, self.extra = node, kept, extra
        self.objects = {}
        self.create("policy", Rules=extra)
        self.create("role", Policies=[{"ID": self.objects["policy"]["ID"]}])
        own = node.put("/v1/acl/policy", {"Name": str(uuid.uuid4()), "Rules": kept})
        links = {"Policies": [{"ID": own["ID"]}], "Roles": [{"ID": self.objects["role"]["ID"]}]}
        self.objects["token"] = node.put("/v1/acl/token", links)
        self.secret = self.objects["token"]["SecretID"]

    def create(self, kind, **fields):
        self.objects[kind] = self.node.put(f"/v1/acl/{kind}", {"Name": str(uuid.uuid4()), **fields})

    def path(self, kind):
        return f"/v1/acl/{kind}/{self.objects[kind]['AccessorID' if kind == 'token' else 'ID']}"

    def update(self, kind, **fields):
        """Write the original object with these changes."""
        self.node.put(self.path(kind), {**self.objects[kind], **fields})

    def clone(self):
        return self.node.put(self.path("token") + "/clone", {})["SecretID"]


def shop_grant(node, kind):
    """Return a grant that reads web and shop. Its role has the permission `kind` for shop."""
    return Grant(node, WEB + SHOP["node" if kind == "service" else "service"], SHOP[kind])


def render(node, token, target="traefik"):
    return node.request("GET", RENDER + target, token=token)


@pytest.fixture
def node(server):
    return populate(server(acl=True))


LOSSES = {
    "policy deleted": lambda grant: grant.node.delete(grant.path("policy")),
    "policy emptied": lambda grant: grant.update("policy", Rules=""),
    "policy denies": lambda grant: grant.update(
        "policy", Rules=grant.extra.replace("read", "deny")
    ),
    "policy moved": lambda grant: grant.update("policy", Datacenters=["other"]),
    "role deleted": lambda grant: grant.node.delete(grant.path("role")),
    "role emptied": lambda grant: grant.update("role", Policies=[]),
    "role unlinked": lambda grant: grant.update("token", Roles=[]),
}


@pytest.mark.parametrize("kind", SHOP)
def test_polling_gateway_gets_an_error(node, kind):
    for name, lose in LOSSES.items():
        grant = shop_grant(node, kind)
        assert "10.0.0.2" in render(node, grant.secret).text
        lose(grant)
        accepted = render(node, node.create_token(grant.kept)).text  # must not be shared
        assert "10.0.0.1" in accepted and "10.0.0.2" not in accepted
        responses = [render(node, grant.secret, target) for target in FORMATS]
        for path in ("/v3/discovery:clusters", "/v3/discovery:endpoints", RENDER + "nginx"):
            responses.append(
                node.request("POST", path, {} if ":" in path else [], token=grant.secret)
            )
        for response in responses:
            assert response.status == 403, name
            assert f"lost {kind}:read" in response.text and "shop" not in response.text
        assert render(node, grant.secret, "traefik?service=web").status == 200
        assert render(node, grant.clone()).text == accepted


@pytest.mark.parametrize("kind", SHOP)
def test_running_envoy_keeps_lost_clusters_and_updates_the_rest(node, kind):
    def poll(version=""):
        body = {"version_info": version}
        return node.request("POST", "/v3/discovery:clusters", body, token=grant.secret)

    def placeholders():
        response = poll(running)
        clusters = response.json()["resources"]
        assert len(clusters) == len({cluster["name"] for cluster in clusters})
        assert "10.0.0.4" in response.text
        assert "10.0.0.2" not in response.text and "private" not in response.text
        names = {cluster["name"] for cluster in clusters if "cluster_type" in cluster}
        members = {name for name in names if name.endswith("/all")}  # of a possible aggregate
        assert members == {f"{name}/all" for name in names - members}
        return names - members

    grant = shop_grant(node, kind)
    running = poll().json()["version_info"]
    grant.update("policy", Rules="")
    publish(node, "web", "10.0.0.4")
    deregister(node, "private")
    assert placeholders() == {"shop@rollcall"}
    service = {"Service": "shop", "Port": 80, "Meta": {"route-x": "/shop subset=secret"}}
    node.put("/v1/catalog/register", {"Node": "shop", "Address": "10.0.0.2", "Service": service})
    readable = {"shop..secret@rollcall"} if kind == "node" else set()
    assert placeholders() == {"shop@rollcall"} | readable
    late = {"version_info": "2-waiting-1"}
    routes = node.request("POST", "/v3/discovery:routes", late, token=grant.secret)
    assert "validate_clusters" in routes.text if kind == "node" else routes.status == 403
    grant.update("policy")
    assert "cluster_type" not in poll(running).text


def test_loss_lasts_until_the_routes_are_removed(node):
    grant = shop_grant(node, "service")
    node.delete(grant.path("policy"))
    grant.update("token", Description="a later change")
    node.restart()
    assert render(node, grant.secret).status == 403
    deregister(node, "shop")
    assert render(node, grant.secret).status == 200
    publish(node, "shop", "10.0.0.2")  # the gateway never had this route
    assert render(node, grant.secret).status == 200


def test_stricter_default_policy_is_a_loss(server):
    node = populate(server(acl=True, config={"acl": {"default_policy": "allow"}}))
    token = node.create_token(WEB)
    node.config["acl"]["default_policy"] = "deny"
    node.restart()
    until("the denial", lambda: render(node, token).status == 403)


def test_blocking_queries_of_tokens_with_equal_rights_are_separate(node):
    grant = shop_grant(node, "service")
    grant.update("policy", Rules="")
    clone = grant.clone()
    target = f"kong?layout=admin&partial&index={render(node, clone).headers['X-Consul-Index']}"
    with ThreadPoolExecutor(2) as pool:
        queries = [pool.submit(render, node, token, target) for token in (clone, grant.secret)]
        render(node, clone, target + "&wait=200ms")
        publish(node, "web", "10.0.0.4")
        assert ["partial" in query.result().json() for query in queries] == [False, True]


@pytest.mark.parametrize("history", [{}, {"max_size": 0}])
def test_limited_token_follows_real_removals(server, history):
    node = populate(server(acl=True, config={"history": history}))
    grant = Grant(node, WEB, 'key_prefix "" { policy = "read" }')
    node.put("/v1/routes/policy", {"Rules": [{"APISIX": {"Plugins": {"cors": {}}}}]})
    node.delete(grant.path("policy"))
    assert "cors" in render(node, grant.secret, "apisix-json").text
    deregister(node, "web")
    for token in (grant.secret, node.create_token(REPORTS + 'service "new" { policy = "read" }')):
        assert render(node, token, "apisix-json?gateway=edge").json() == {"routes": []}


def test_total_loss_is_refused_without_history(server):
    node = populate(server(acl=True, config={"history": {"max_size": 0}}))
    for kind, other in (("service", "node"), ("node", "service")):
        grant = Grant(node, REPORTS + SHOP[other], SHOP[kind])
        node.delete(grant.path("policy"))
        assert f"lacks {kind}:read" in render(node, grant.secret).text
    assert render(node, node.create_token(REPORTS), "nginx?gateway=edge").status == 403


@pytest.mark.ci
def test_render_keeps_its_file(node, tmp_path):
    grant = shop_grant(node, "service")
    args = ["routes", "render", "-gateway=edge", f"-out={tmp_path / 'routes.conf'}"]
    watcher = Watcher([node.binary, *args, "-watch", "nginx"], tmp_path, node.cli_env(grant.secret))
    with contextlib.closing(watcher):
        watcher.start()
        wait_state(node, "edge", "current")
        before = watcher.text()
        grant.update("policy", Rules="")
        assert "lost service:read" in wait_state(node, "edge", "refused")["Refused"]["Error"]
        assert "lost service:read" in node.output(*args, "nginx", token=grant.secret, status=1)
        assert watcher.text() == before
        grant.update("policy")
        wait_state(node, "edge", "current")


@pytest.mark.ci
def test_watch_applies_the_second_of_two_permission_changes(node, tmp_path):
    """The second change falls into the pause after the response to the first."""
    grant = Grant(node, WEB + SHOP["node"], "")
    args = ["routes", "render", "-watch", f"-out={tmp_path / 'routes.conf'}", "nginx"]
    watcher = Watcher([node.binary, *args], tmp_path, node.cli_env(grant.secret))
    with contextlib.closing(watcher):
        watcher.start()
        until("the file", watcher.file.exists)
        time.sleep(3)  # the first queries have short waits, which would hide the fault
        grant.update("policy", Rules='service "absent" { policy = "read" }')
        grant.update("policy", Rules=SHOP["service"])
        until("shop, before a wait of 60 s ends", lambda: "10.0.0.2" in watcher.text(), 30)


def check_sync_keeps_lost_objects(sync, kind):
    def has(address):
        return address in json.dumps(sync.contents())

    node = sync.node
    publish(node, "web-old", "10.0.0.5", host="web")
    grant = shop_grant(node, kind)
    first = sync.start("-gateway=edge", token=grant.secret)
    wait_state(node, "edge", "current")
    before = sync.contents()
    grant.update("policy", Rules="")
    assert f"lost {kind}:read" in wait_state(node, "edge", "refused")["Refused"]["Error"]
    first.kill()
    assert f"lost {kind}:read" in sync.once("-gateway=edge", token=grant.secret, status=1)
    assert sync.contents() == before

    second = sync.start("-gateway=edge", token=grant.secret)
    publish(node, "web", "10.0.0.4")
    until("the update of a readable service", lambda: has("10.0.0.4"))
    deregister(node, "web-old", host="web")
    second.wait_logged("Deleted upstreams/web-old")
    assert has("10.0.0.2")
    grant.update("policy")
    wait_state(node, "edge", "current")
    second.kill()

    grant.update("policy", Rules="")
    sync.once("-gateway=edge", token=grant.clone())
    assert not has("10.0.0.2")


@pytest.mark.ci
@pytest.mark.parametrize("kind", SHOP)
@pytest.mark.parametrize(("gateway", "syncer"), [(FakeApisix, Syncer), (FakeKong, KongSyncer)])
def test_sync_keeps_lost_objects_and_updates_the_rest(node, tmp_path, gateway, syncer, kind):
    with gateway() as fake, syncer(node, fake, tmp_path) as sync:
        check_sync_keeps_lost_objects(sync, kind)


@pytest.mark.ci
@pytest.mark.parametrize("rules", ['node_prefix "" { policy = "read" }', SHOP["service"]])
def test_sync_with_share_reports_the_loss_and_recovers(node, tmp_path, rules):
    kept = 'service "edge" { policy = "write" } ' + SHOP["service" if "node" in rules else "node"]
    grant = Grant(node, kept, rules)
    with FakeApisix() as fake, Syncer(node, fake, tmp_path) as sync:
        running = sync.start("-gateway=edge", "-share=30%", token=grant.secret)
        wait_state(node, "edge", "current")
        before = fake.revision()
        grant.update("policy", Rules="")
        publish(node, "other", "10.0.0.6")
        running.wait_logged("Permission denied")
        wait_state(node, "edge", "refused")
        grant.update("policy")
        wait_state(node, "edge", "current")
        assert fake.revision() == before
