"""`rollcall routes sync kong` with a fake Admin API.

tests/interop/gateways/test_sync_kong.py runs the class Scenarios with the real Kong.
"""

import json

import pytest

from tests.interop.gateways.gateway import snippet
from tests.support.harness import until
from tests.system.routes.fake_kong import FakeKong
from tests.system.routes.kong_syncer import KongSyncer

pytestmark = [pytest.mark.ci, pytest.mark.parallel(4)]

UNCHANGED = "0 created, 0 updated, 0 deleted.\n"
WEB = {"open": "/web/*", "admin": "/web/admin/* auth=required"}
SPELLINGS = "web.admin.-1e56c54633b9f4ef"  # the route for other spellings of the protected path
FOUR = {name: f"/{name}/*" for name in "abcd"}
CORS = {"Kong": {"Plugins": {"cors": {}}}}


def documented_own_file(port=9002):
    text = snippet("kong", '{"_format_version": "3.0", "services"')
    return json.loads(text.replace("9002", str(port)))


def reference(entity):
    return {"id": entity["id"]}


class Scenarios:
    """Tests for any Admin API. They need the fixture `sync`."""

    def test_dry_run_prints_the_changes_that_once_makes(self, sync):
        sync.publish("old", {"x": "/old"})
        sync.publish("web", {"open": "/web/*"})
        sync.once()
        sync.remove("old")
        sync.publish("web", WEB, port=10)
        before = sync.contents(times=True)
        planned = sync.once("-dry-run").splitlines()
        assert sync.contents(times=True) == before
        made = sync.once().splitlines()
        made[1:3] = sorted(made[1:3])  # each protected route waits for its plugin by itself
        assert planned[-1] == "Dry run: 3 to create, 2 to update, 3 to delete."
        assert [line.split()[2:] for line in planned[:-1]] == [x.split()[1:] for x in made[:-1]]
        assert made[0].startswith("Created services/web..p")
        # The open route no longer matches the encoded forms of the protected path.
        assert made[3] in ("Updated routes/web.open: expression", "Updated routes/web.open: paths")
        assert [*made[1:3], *made[4:]] == [
            "Created routes/web.admin",
            f"Created routes/{SPELLINGS}",
            "Updated upstreams/web: targets",
            "Deleted routes/old.x",
            "Deleted services/old",
            "Deleted upstreams/old",
            "3 created, 2 updated, 3 deleted.",
        ]
        assert sync.once() == UNCHANGED

    def test_only_differences_are_written(self, sync):
        sync.policy(CORS)
        sync.publish("web", WEB)
        sync.once()
        before = sync.contents(times=True)
        sync.publish("web", WEB, ID="second", Address="::1")
        sync.publish("other", {"x": "GET /other/* host=other.test"})
        assert sync.once().endswith("3 created, 1 updated, 0 deleted.\n")
        assert before.items() <= sync.contents(times=True).items()
        assert "[0000:0000:0000:0000:0000:0000:0000:0001]:9" in sync.targets("web")
        assert sync.once() == UNCHANGED

    def test_drift_is_repaired(self, sync):
        sync.policy(CORS)
        sync.publish("web", {**WEB, "gone": "/gone"})
        sync.once()
        wanted = sync.contents()
        auth = f"/plugins/{sync.service_plugins('web.admin')['key-auth']['id']}"
        [cors] = sync.kong.entities("/routes/web.open/plugins")
        target = f"/upstreams/web/targets/{sync.targets('web')['127.0.0.1:9']['id']}"
        open_service = reference(sync.call("GET", "/services/web"))
        for changes in (
            [
                ("PATCH", auth, {"config": {"anonymous": "guest"}}),
                ("PATCH", f"/plugins/{cors['id']}", {"enabled": False}),
                ("PATCH", "/services/web", {"path": "/added"}),
                ("PATCH", target, {"weight": 0}),
                ("PATCH", "/routes/web.gone", {"name": "renamed"}),
            ],
            [
                ("PATCH", auth, {"enabled": False, "tags": []}),
                ("PATCH", "/routes/web.admin", {"service": open_service}),
                ("PATCH", "/upstreams/web", {"slots": 10}),
                ("DELETE", f"/plugins/{cors['id']}"),
                ("POST", "/services", {"host": "copy.test", "tags": ["rollcall_owner:kong"]}),
            ],
            [("DELETE", auth), ("DELETE", target)],
        ):
            for change in changes:
                sync.call(*change)
            sync.once()
            assert sync.contents() == wanted

    def test_foreign_children_are_never_deleted(self, sync):
        sync.publish("web", {"open": "/web/*"})
        sync.publish("api", {"open": "/api/*"})
        sync.once()
        api = reference(sync.call("GET", "/services/api"))
        foreign = {
            "/plugins": sync.call("POST", "/routes/web.open/plugins", {"name": "cors"}),
            "/routes": sync.call("POST", "/routes", {"paths": ["/own"], "service": api}),
            "/upstreams/web/targets": sync.call(
                "POST", "/upstreams/web/targets", {"target": "127.0.0.1:7"}
            ),
        }
        assert sync.once() == UNCHANGED
        sync.remove("web")
        sync.remove("api")
        output = sync.once(status=1)
        for children in ("plugins", "routes", "targets"):
            assert f"it has {children} that kong does not own" in output
        after = sync.contents(times=True)
        assert [after[each["id"]] for each in foreign.values()] == list(foreign.values())
        assert sync.service_plugins("web.open") is None
        assert (list(sync.targets("web")), list(sync.targets("api"))) == (["127.0.0.1:7"], [])
        for path, entity in foreign.items():
            sync.call("DELETE", f"{path}/{entity['id']}")
        sync.once()
        assert sync.contents() == {}

    def test_copy_of_a_route_does_not_bypass_a_foreign_plugin(self, sync):
        def plugins():
            attached = {each["name"] for each in sync.kong.entities(f"/routes/{copy}/plugins")}
            return attached | set(sync.service_plugins(copy) or ())

        copy = "pay.r..methods"
        sync.publish("pay", {"r": "/shop/pay/*"})
        sync.once()
        plugin = sync.call("POST", "/routes/pay.r/plugins", {"name": "key-auth"})
        sync.publish("shop", {"r": "GET /shop/*"})
        sync.once()
        if sync.call("GET", "/routes/pay.r").get("expression"):  # this router needs no copies
            assert sync.names("routes") == {"pay.r", "shop.r"}
            return
        assert plugins() == {"key-auth"}
        assert "rollcall_auth:required" in sync.call("GET", f"/routes/{copy}")["tags"]
        assert sync.once() == UNCHANGED

        running = sync.start("-scan-interval=1s")
        sync.call("DELETE", f"/plugins/{plugin['id']}")
        until("the removal from the copy", lambda: plugins() == set())
        limit = {"name": "rate-limiting", "config": {"minute": 5}}
        for route, body in (
            (copy, {"name": "cors"}),
            ("pay.r", {"name": "cors"}),
            ("pay.r", {"name": "request-termination", "enabled": False}),
            ("pay.r", {"name": "key-auth", "config": {"key_names": ["own"]}}),
            ("pay.r", limit),
        ):
            sync.call("POST", f"/routes/{route}/plugins", body)
        until("the copy's plugins", lambda: plugins() == {"cors", "key-auth", "rate-limiting"})
        assert sync.service_plugins(copy)["key-auth"]["config"]["key_names"] == ["own"]
        assert "Error" not in running.log()

    def test_foreign_objects_with_our_names_are_reported(self, sync):
        sync.call("POST", "/upstreams", {"name": "a"})
        sync.call("POST", "/services", {"name": "b", "host": "own.test"})
        sync.call("POST", "/routes", {"name": "web.admin", "paths": ["/own"]})
        before = sync.contents(times=True)
        for name in "ab":
            sync.publish(name, {"x": f"/{name}"})
        sync.publish("web", WEB)
        output = sync.once(status=1)
        for key in ("upstreams/a", "services/b", "routes/web.admin"):
            assert f"{key}: delete or rename the conflicting object" in output
        assert before.items() <= sync.contents(times=True).items()
        routes = {route["name"]: route for route in sync.kong.entities("/routes")}
        assert routes.keys() == {"web.admin", SPELLINGS, "web.open", None}
        assert routes[None]["service"] is None  # it blocks the protected path

    @pytest.mark.parametrize("plugin", ["key-auth", "cors", "no-such-plugin"])
    def test_rejected_plugin_closes_only_its_route(self, sync, plugin):
        sync.publish("web", {"open": "/web/*", "admin": "/web/admin/*"})
        sync.publish("kept", {"x": "/kept auth=required"})
        sync.once()
        sync.policy({"Auth": "required", "Kong": {"Plugins": {plugin: {"wrong": 1}}}})
        sync.publish("web", {**WEB, "new": "/new"}, port=10)
        assert f"plugins/{plugin}: the Admin API returned 400" in sync.once(status=1)
        assert sync.service_plugins("web.admin") is None
        assert sync.service_plugins("web.new") == {}
        assert "key-auth" in sync.service_plugins("kept.x")
        assert list(sync.targets("web")) == ["127.0.0.1:10"]
        sync.policy()
        sync.once()
        assert "key-auth" in sync.service_plugins("web.admin")

    def test_open_route_stays_until_its_replacement_is_accepted(self, sync):
        sync.publish("web", {"old": "/web/*", "gone": "/gone"})
        sync.once()
        sync.policy({"Kong": {"Plugins": {"cors": {"wrong": 1}}}})
        sync.publish("web", {"new": "/web/*"})
        assert "it stays until the gateway accepts routes/web.new" in sync.once(status=1)
        sync.wait_routes("web.old")
        sync.policy()
        sync.once()
        sync.wait_routes("web.new")

    def test_upstream_with_rejected_settings_gets_its_instances(self, sync):
        sync.policy({"Kong": {"Upstream": {"wrong": 1}}})
        for port in (9, 10):
            sync.publish("web", {"x": "/x"}, port)
            assert "wrong: unknown field" in sync.once(status=1)
            assert list(sync.targets("web")) == [f"127.0.0.1:{port}"]

    def test_own_file_is_maintained(self, sync):
        own = documented_own_file()
        own["upstreams"] = [{"name": "pool", "targets": [{"target": "127.0.0.1"}]}]
        sync.publish("web", {"open": "/web/*"})
        sync.once(sync.own_file(own))
        assert sync.once(sync.own_file(own)) == UNCHANGED
        assert "key-auth" in sync.service_plugins("invoices")
        assert list(sync.targets("pool")) == ["127.0.0.1:8000"]
        [service] = own["services"]
        service["plugins"] = service["routes"][0].pop("plugins")
        assert sync.once(sync.own_file(own)) == UNCHANGED  # the route has the same plugins
        service["plugins"][0]["instance_name"] = "login"  # its copies on variants would conflict
        assert sync.once(sync.own_file(own)) == UNCHANGED
        sync.once(sync.own_file({}))
        assert sync.names("routes") == {"web.open"}
        assert sync.names("services") == sync.names("upstreams") == {"web"}

    def test_setting_that_kong_rewrites_is_written_once(self, sync):
        sync.policy({"Kong": {"Plugins": {"rate-limiting": {"minute": 9, "redis_host": "r.test"}}}})
        sync.publish("web", {"x": "/x"})
        copy = sync.start()
        copy.wait_logged("Created routes/web.x")
        for _ in range(2):
            body = {"host": "copy.test", "tags": ["rollcall_owner:kong"]}
            copy.wait_logged(f"Deleted services/#{sync.call('POST', '/services', body)['id']}")
        assert "Updated" not in copy.log()

    def test_share_holds_back_a_large_removal(self, sync):
        sync.publish("web", FOUR)
        sync.once()
        sync.publish("web", {"a": FOUR["a"]})
        assert "web loses 3 of its 4 routes" in sync.once("-share=30%", status=1)
        sync.start("-share=30%").wait_logged("Holding back a change")
        assert len(sync.names("routes")) == 4
        until("the report", lambda: sync.node.cli("routes", "release", "kong").returncode == 0)
        sync.wait_routes("web.a")


@pytest.fixture
def kong():
    with FakeKong() as fake:
        yield fake


@pytest.fixture
def sync(server, kong, tmp_path):
    with KongSyncer(server(), kong, tmp_path) as created:
        yield created


class TestFakeKong(Scenarios):
    pass


def test_copies_of_routes_with_the_traditional_router(sync, kong):
    kong.node["configuration"]["router_flavor"] = "traditional_compatible"
    Scenarios().test_copy_of_a_route_does_not_bypass_a_foreign_plugin(sync)


def test_copy_with_a_foreign_plugin_keeps_its_hosts_until_the_open_route_is_deleted(sync, kong):
    def check(*_):
        stored = kong.tables["routes"].values()
        routes = [each for each in stored if "b.test" in (each["hosts"] or ())]
        states.add(frozenset(route["name"].split(".")[0] for route in routes))

    kong.node["configuration"]["router_flavor"] = "traditional_compatible"
    for name, route in {"api": "/api/*", "a": "/* host=a.test", "b": "/* host=b.test"}.items():
        sync.publish(name, {"r": route})
    sync.once()
    sync.call("POST", "/routes/api.r/plugins", {"name": "key-auth"})
    sync.once()
    sync.remove("b")
    states, kong.intercept = set(), check
    sync.once()
    assert {"api", "b"} in states and {"b"} not in states


def test_unsupported_gateways_are_refused(sync, kong):
    for node, advice in (
        ({**kong.node, "version": "2.8.1"}, "needs Kong 3.0 or later"),
        ({**kong.node, "configuration": {"database": "off"}}, "routes render -watch"),
        ([], "-admin-url must be the Admin API of Kong"),
    ):
        kong.node = node
        assert advice in sync.once(status=1)
    assert kong.writes == []


def test_an_incomplete_admin_url_is_refused(sync):
    for url, advice in (
        ("http://127.0.0.1:", "needs a port after the colon"),
        ("http://127.0.0.1:/admin", "needs a port after the colon"),
        ("127.0.0.1:1", "must begin with http:// or https://"),
    ):
        assert advice in sync.once(f"-admin-url={url}", status=1)


def test_router_flavor_selects_the_kind_of_route(sync, kong):
    sync.publish("web", {"x": "/x"})
    for flavor, field in (("expressions", "expression"), ("traditional", "paths")):
        kong.node["configuration"]["router_flavor"] = flavor
        sync.once(env={"ROLLCALL_ADMIN_KEY": "secret"})
        assert kong.headers["Kong-Admin-Token"] == "secret"
        route = sync.call("GET", "/routes/web.x")
        assert [name for name in ("expression", "paths") if route[name]] == [field]


def test_protected_route_is_blocked_until_kong_has_loaded_its_plugin(sync, kong):
    kong.node["configuration"]["db_update_frequency"] = 600
    sync.publish("web", WEB)
    copy = sync.start()
    sync.wait_routes("web.admin", SPELLINGS)
    sync.publish("web", WEB, port=10, ID="web-2")
    sync.publish("other", {"x": "/x"})
    copy.wait_logged("Created upstreams/other")
    assert list(sync.targets("web")) == ["127.0.0.1:9"]  # a worker may still lack the blocker
    sync.remove("other")
    assert sync.names("routes") == {"web.admin", SPELLINGS}
    assert sync.service_plugins("web.admin") is None
    kong.node["configuration"]["db_update_frequency"] = 0
    sync.wait_routes("web.admin", SPELLINGS, "web.open")
    copy.wait_logged("Updated upstreams/web: targets")
    assert "key-auth" in sync.service_plugins("web.admin")
    assert copy.log().count("Warning: Kong needs up to 600.0 s") == 1


def test_service_keeps_its_plugin_until_kong_has_dropped_the_route(sync, kong):
    sync.publish("web", WEB)
    sync.once()
    kong.node["configuration"]["db_update_frequency"] = 600
    sync.remove("web")
    copy = sync.start()
    copy.wait_logged("Deleted services/web\n")
    assert copy.log().index("routes/web.open") < copy.log().index("routes/web.admin")
    sync.publish("other", {"x": "/x"})
    sync.wait_routes("other.x")
    assert sync.names("plugins") == {"key-auth"}
    kong.node["configuration"]["db_update_frequency"] = 0
    copy.wait_logged("Deleted upstreams/web")
    assert sync.names("plugins") == set()


def test_write_that_a_second_copy_made_first_is_no_error(sync, kong):
    seen = set()

    def write_first(method, path, body):
        if method in ("PUT", "POST") and "id" in body and body["id"] not in seen:
            seen.add(body["id"])
            kong.handle(method, path, body)
            return 400, {"message": "primary key violation on key"}
        return None

    kong.intercept = write_first
    sync.policy(CORS)
    for number in range(8):
        sync.publish("web", WEB, port=10 + number, ID=f"web-{number}")
    assert "Error" not in sync.once()
    assert sync.once() == UNCHANGED
    assert len(sync.targets("web")) == 8


def test_upstream_that_is_deleted_during_a_scan_is_no_error(sync, kong):
    def delete_first(_method, path, _body):
        if "/targets/all" not in path:
            return None
        kong.delete("upstreams", path.split("/")[2])
        return 500, {"message": "An unexpected error occurred"}  # as in Kong 3.9

    sync.publish("web", {"x": "/x"})
    sync.once()
    kong.intercept = delete_first
    assert sync.once() == "Created upstreams/web\n1 created, 0 updated, 0 deleted.\n"


def test_invalid_own_file_changes_nothing(sync, kong):
    sync.publish("web", {"x": "/x"})
    for content, message in (
        ({"consumers": []}, 'nest "consumers" or create them through the Admin API'),
        ({"_format_version": "1.1"}, 'must be "3.0"'),
        ({"services": [7]}, 'each entry of "services" needs a "name"'),
        ({"services": [{"name": "web"}]}, "services/web is defined twice"),
        ({"services": [{"name": "a", "routes": {}}]}, '"routes" in the -merge file must be'),
        ({"services": [{"name": "a", "routes": [{"name": "../b"}]}]}, 'needs a "name"'),
        ({"services": [{"name": "a", "plugins": [{}]}]}, 'needs a different "name"'),
        ({"upstreams": [{"name": "a", "targets": [{}]}]}, 'needs a "target"'),
    ):
        assert message in sync.once(sync.own_file(content), status=1)
    assert kong.writes == []


def test_malformed_responses_are_reported(sync, kong):
    sync.publish("web", {"x": "/x"})
    for body, message in (
        ({"data": 7}, "returned no list"),
        ({"data": [7, {"id": "../x"}]}, "returned no entity"),
        ({"data": [], "offset": "again"}, "lists more than"),
    ):
        kong.intercept = lambda _method, path, _body, body=body: path != "/" and (200, body)
        assert message in sync.once(status=1)


@pytest.mark.parametrize("status", [403, 422, 502])
def test_error_for_one_entity_blocks_no_other(sync, status):
    sync.publish("web", {"a": "/a", "b": "/b"})
    route = '{"Path": "/c", "Plugins": {"kong": [{"name": "cors", "config": {"max_age": 1e999}}]}}'
    sync.node.put("/v1/routes/service/web/c", route)
    sync.kong.intercept = lambda _m, _p, body: (status, {}) if body.get("name") == "web.a" else None
    assert "could not be updated: 3" in sync.once(status=1)  # web.c has its own service
    assert sync.names("routes") == {"web.b"}
