"""`rollcall routes sync apisix` with a fake Admin API.

tests/interop/gateways/test_sync_apisix.py runs the class Scenarios with the real APISIX.
"""

import copy
import random
import signal
from pathlib import Path

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, freeze, until
from tests.support.pki import Pki
from tests.system.routes.fake_apisix import FakeApisix, error
from tests.system.routes.sample_services import retire
from tests.system.routes.syncer import Syncer
from tests.system.routes.watcher import wait_state

pytestmark = [pytest.mark.ci, pytest.mark.parallel(4)]

UNCHANGED = "0 created, 0 updated, 0 deleted.\n"
WEB = {"open": "/web/*", "admin": "/web/admin/* auth=required"}
SPELLINGS = "web.admin.-1e56c54633b9f4ef"  # the route for other spellings of the protected path
FALLBACKS = ("web.admin..", SPELLINGS + "..")
WEB_IDS = ("web.open", "web.admin", SPELLINGS, *FALLBACKS)
FOUR = {name: f"/{name}/*" for name in "abcd"}
FOUR_IDS = tuple(f"web.{name}" for name in FOUR)
EMPTY_UPSTREAM = {"type": "roundrobin", "nodes": []}
UNKNOWN_PLUGIN = {"Plugins": {"no-such-plugin": {}}}


def certificate_and_key(sync):
    return [Path(file).read_text() for file in Pki(sync.node.binary, sync.directory / "pki").server]


class Scenarios:
    """Tests for any Admin API. They need the fixtures `apisix` and `sync`."""

    def test_dry_run_prints_the_changes_that_once_makes(self, sync):
        sync.publish("old", {"x": "/old"})
        sync.publish("web", {"open": "/web/*"})
        sync.once()
        retire(sync.node, "old")
        sync.publish("web", WEB, port=10)
        before = sync.apisix.revision()
        changes = [
            "create routes/web.admin",
            f"create routes/{SPELLINGS}",
            "create routes/web.admin..",
            f"create routes/{SPELLINGS}..",
            "update upstreams/web: nodes",
            "delete routes/old.x",
            "delete upstreams/old",
        ]
        assert sync.once("-dry-run").splitlines() == [
            *(f"Would {change}" for change in changes),
            "Dry run: 4 to create, 1 to update, 2 to delete.",
        ]
        assert sync.apisix.revision() == before
        assert sync.once().splitlines() == [
            *(change[0].upper() + change[1:].replace(" ", "d ", 1) for change in changes),
            "4 created, 1 updated, 2 deleted.",
        ]
        assert sync.once() == UNCHANGED

    def test_only_differences_are_written(self, sync):
        timeout = {"connect": 0.123456789012345, "send": 6.0, "read": 6}
        sync.policy({"APISIX": {"Upstream": {"timeout": timeout}, "Plugins": {"cors": {}}}})
        sync.publish("web", WEB)
        sync.publish("six", {"x": "/six/{id} timeout=2s"}, Address="::1")
        sync.once()
        before = sync.apisix.revision()
        sync.start()
        wait_state(sync.node, "apisix", "current")
        assert sync.apisix.revision() == before
        assert sync.writes_in_scans() == 0
        before = sync.apisix.revision()
        sync.publish("web", WEB, port=10, ID="web-2")
        sync.wait_ports("web", 9, 10)
        sync.publish("new", {"x": "/new/*"})
        sync.wait_routes(*WEB_IDS, "six.x", "new.x")
        assert sync.apisix.revision() == before + 1 + 2

    def test_foreign_objects_are_untouched(self, sync):
        sync.put("upstreams/taken", EMPTY_UPSTREAM)
        sync.put("routes/mine", {"uri": "/mine", "upstream_id": "taken"})
        other = {"rollcall_owner": "other"}
        sync.put("routes/web.open", {"uri": "/other", "upstream_id": "taken", "labels": other})
        foreign = sync.contents()
        sync.publish("web", WEB)
        sync.publish("taken", {"x": "/taken"})
        output = sync.once(status=1)
        assert "routes/web.open: the gateway has an object with this ID" in output
        assert "upstreams/taken: the gateway has an object with this ID" in output
        assert "routes/taken.x: apisix does not own the upstream taken" in output
        assert set(sync.routes()) == {"mine", *WEB_IDS}
        for service in ("web", "taken"):
            retire(sync.node, service)
        sync.once()
        assert sync.contents() == foreign

    def test_upstream_that_another_route_uses_loses_its_instances(self, sync):
        sync.publish("web", WEB)
        sync.once()
        sync.put("routes/mine", {"uri": "/mine", "upstream_id": "web"})
        retire(sync.node, "web")
        assert "still using" in sync.once(status=1)
        assert set(sync.routes()) == {"mine"}
        sync.wait_ports("web")
        sync.publish("web", WEB, port=10)
        sync.once()
        sync.wait_ports("web", 10)

    def test_conflict_is_retried_until_it_is_resolved(self, sync):
        sync.put("upstreams/web", EMPTY_UPSTREAM)
        sync.publish("web", WEB)
        sync.start()
        assert "upstreams/web" in wait_state(sync.node, "apisix", "refused")["Refused"]["Error"]
        assert sync.apisix.admin("DELETE", "/upstreams/web").status == 200
        sync.wait_routes(*WEB_IDS)
        wait_state(sync.node, "apisix", "current")

    def test_drift_is_repaired(self, sync):
        edits = {
            "uri": lambda route: route.update(uri="/elsewhere"),
            "off": lambda route: route.update(status=0),
            "member": lambda route: route.update(hosts=["a.test"]),
            "label": lambda route: route["labels"].update(team="a"),
            "plugin": lambda route: route["plugins"].update(cors={}),
            "removed": lambda route: route["plugins"].clear(),
            "disabled": lambda route: route["plugins"]["key-auth"].update(_meta={"disable": True}),
        }
        sync.publish("web", {name: f"/{name} auth=required" for name in edits})
        sync.publish("gone", {"x": "/gone"})
        sync.once()
        wanted = sync.contents()
        sync.start()
        wait_state(sync.node, "apisix", "current")
        drifted = copy.deepcopy(wanted)
        for name, edit in edits.items():
            edit(drifted[f"routes/web.{name}"])
            sync.put(f"routes/web.{name}", drifted[f"routes/web.{name}"])
        drifted["upstreams/web"]["nodes"][0]["priority"] = -1
        sync.put("upstreams/web", drifted["upstreams/web"])
        for path in ("/routes/gone.x", "/upstreams/gone?force=true"):
            assert sync.apisix.admin("DELETE", path).status == 200
        until("the repair", lambda: sync.contents() == wanted)

    def test_added_plugin_setting_is_drift_unless_defaults_are_stored(self, sync):
        sync.publish("web", WEB)
        sync.once()
        route = sync.routes()["web.admin"]
        stores_defaults = "status" in route
        route["plugins"]["key-auth"]["query"] = "other"
        sync.put("routes/web.admin", {**route, "status": 1})  # as a dashboard saves it
        assert ("Updated routes/web.admin" in sync.once()) != stores_defaults

    def test_setting_that_leaves_the_policy_is_removed(self, sync):
        sync.publish("web", WEB)
        sync.policy({"APISIX": {"Plugins": {"cors": {"max_age": 77}}}})
        sync.once()
        assert sync.routes()["web.open"]["plugins"]["cors"]["max_age"] == 77
        sync.policy({"APISIX": {"Plugins": {"cors": {}}}})
        sync.once()
        assert sync.routes()["web.open"]["plugins"]["cors"].get("max_age") != 77

    def test_merge_file_is_followed(self, sync):
        sync.publish("web", WEB)
        own = {"id": 7, "uri": "/own", "upstream_id": "own"}
        sync.start(sync.own_file({"routes": [own], "upstreams": [{"id": "own", **EMPTY_UPSTREAM}]}))
        sync.wait_routes(*WEB_IDS, "7")
        sync.own_file({"routes": [{**own, "id": "web.open"}]})
        assert "defined twice" in wait_state(sync.node, "apisix", "refused")["Refused"]["Error"]
        assert set(sync.routes()) == {*WEB_IDS, "7"}
        sync.own_file({"routes": []})
        sync.wait_routes(*WEB_IDS)
        wait_state(sync.node, "apisix", "current")

    @pytest.mark.parametrize(
        "rule",
        [
            {"APISIX": UNKNOWN_PLUGIN},
            {"APISIX": {"Upstream": {"retries": -1}}},
            {"Path": "/web/admin", "APISIX": {"Upstream": {"retries": -1}}},
            {"Path": "/web/admin", "APISIX": {"Upstream": {"retries": 2}, **UNKNOWN_PLUGIN}},
        ],
        ids=["plugin", "upstream", "new-upstream", "plugin-and-new-upstream"],
    )
    def test_rejected_setting_blocks_no_other_update(self, sync, rule):
        sync.publish("web", WEB)
        sync.policy({"Path": "/web/admin", "APISIX": {"Upstream": {"retries": 1}}})
        sync.once()
        sync.policy({"Service": "web", **rule})
        sync.start()
        assert "returned 400" in wait_state(sync.node, "apisix", "refused")["Refused"]["Error"]
        sync.publish("web", WEB, port=10)
        sync.publish("new", {"x": "/new"})
        sync.wait_routes(*WEB_IDS, "new.x")
        for name in ("web.open", "web.admin"):
            sync.wait_ports(sync.routes()[name]["upstream_id"], 10)
        assert "key-auth" in sync.routes()["web.admin"]["plugins"]
        sync.policy()
        wait_state(sync.node, "apisix", "current")
        assert sync.once() == UNCHANGED

    @pytest.mark.parametrize("line", ["/web/admin/*", WEB["admin"]], ids=["open", "unchecked"])
    def test_rejected_protected_route_does_not_stay_open(self, sync, line):
        sync.publish("web", {**WEB, "admin": line})
        sync.once("-auth-by=", "-unprotected=serve")
        assert not sync.routes()["web.admin"]["plugins"]
        sync.publish("web", WEB)
        assert "unknown plugin [no-auth]" in sync.once("-auth-by=no-auth", status=1)
        assert set(sync.routes()) == {"web.open", *FALLBACKS}

    def test_rejected_route_does_not_keep_its_old_scopes(self, sync):
        plugin = {"APISIX": {"Plugins": {"forward-auth": {"uri": "http://127.0.0.1:9"}}}}
        sync.policy({"Auth": "required", **plugin})
        sync.publish("web", {"admin": "/admin auth=required scopes=a"})
        sync.once("-auth-by=forward-auth")
        assert sync.once("-auth-by=forward-auth") == UNCHANGED
        sync.policy({"Auth": "required", **plugin}, {"APISIX": UNKNOWN_PLUGIN})
        sync.once("-auth-by=forward-auth", status=1)
        assert set(sync.routes()) == {"web.admin", "web.admin.."}
        sync.publish("web", {"admin": "/admin auth=required scopes=a,b"})
        sync.once("-auth-by=forward-auth", status=1)
        assert set(sync.routes()) == {"web.admin.."}

    def test_open_route_stays_until_its_replacement_is_accepted(self, sync):
        sync.publish("web", {"old": "/web/*", "gone": "/gone", "open": "/admin/*"})
        sync.once()
        sync.policy({"APISIX": UNKNOWN_PLUGIN})
        sync.publish("web", {"new": "/web/*", "closed": "/admin/* auth=required"})
        sync.start().wait_logged("it stays until the gateway accepts routes/web.new")
        sync.wait_routes("web.old", "web.closed..")
        sync.policy()
        sync.wait_routes("web.new", "web.closed", "web.closed..")

    @pytest.mark.parametrize("key", ["wrong-key", FakeApisix.viewer_key])
    def test_wrong_key_is_reported(self, sync, key):
        sync.publish("web", WEB)
        sync.key_file.write_text(key)
        output = sync.once(status=1)
        assert "returned 401" in output and "-admin-key-file" in output and key not in output
        sync.start()
        assert "returned 401" in wait_state(sync.node, "apisix", "refused")["Refused"]["Error"]

    def test_gateway_is_unchanged_while_rollcall_is_down(self, sync):
        sync.publish("web", WEB)
        running = sync.start()
        wait_state(sync.node, "apisix", "current")
        before = sync.apisix.revision()
        sync.node.stop()
        running.wait_logged("Error reading the routes")
        sync.once(status=1)
        sync.node.start()
        running.wait_logged("Resumed reading the routes")
        assert sync.apisix.revision() == before
        sync.publish("web", WEB, port=10)
        sync.wait_ports("web", 10)

    @pytest.mark.parametrize("rejection", [False, True], ids=["plain", "with-rejection"])
    def test_copies_hold_a_large_change_across_a_restart(self, sync, rejection):
        sync.policy({"Service": "bad", "APISIX": UNKNOWN_PLUGIN})
        sync.publish("bad", {"x": "/bad"} if rejection else {})
        sync.publish("web", FOUR)
        settled = "refused" if rejection else "current"
        first = sync.start("-share=30%")
        wait_state(sync.node, "apisix", settled)
        held = sync.routes()
        sync.publish("web", {"a": "/moved/*", "e": "/e/*"}, port=10)
        holding = "refused" if rejection else "waiting"
        until("the hold", lambda: wait_state(sync.node, "apisix", holding)["Waiting"])
        sync.wait_ports("web", 10)
        assert "is held back" in sync.once("-share=30%", status=1)
        first.kill()
        copies = [sync.start("-share=30%") for _ in range(2)]
        for each in copies:
            each.wait_logged("Holding back a change")
        assert sync.writes_in_scans() == 0
        assert sync.routes() == held
        freeze(copies[1].process)  # it must notice a completed release
        sync.node.output("routes", "release", "apisix")
        wait_state(sync.node, "apisix", settled)
        sync.wait_routes("web.a", "web.e")
        copies[0].kill()
        copies[1].process.send_signal(signal.SIGCONT)
        assert sync.writes_in_scans() == 0
        assert sync.routes()["web.a"]["uri"] == "/moved/*"

    def test_large_removal_during_a_stop_is_held(self, sync):
        sync.publish("web", FOUR)
        first = sync.start("-share=30%")
        wait_state(sync.node, "apisix", "current")
        first.kill()
        sync.publish("web", {"a": FOUR["a"]}, port=10)
        sync.start("-share=30%")
        assert "loses 3 of its 4" in wait_state(sync.node, "apisix", "waiting")["Waiting"]["Error"]
        sync.wait_ports("web", 10)
        assert set(sync.routes()) == set(FOUR_IDS)
        sync.node.output("routes", "release", "apisix")
        sync.wait_routes("web.a")

    def test_two_copies_converge_under_churn(self, sync, seed):
        rng = random.Random(seed)
        sync.start()
        sync.start()
        wait_state(sync.node, "apisix", "current")
        for _ in range(200):
            name = f"s{rng.randrange(8)}"
            line = f"/{name}/{rng.randrange(3)}/* auth={rng.choice(['none', 'required'])}"
            sync.publish(name, {rng.choice("ab"): line}, port=rng.randint(9, 12))
            if rng.random() < 0.3:
                retire(sync.node, name)
        converged = "Dry run: 0 to create, 0 to update, 0 to delete"
        until("convergence", lambda: sync.once("-dry-run").startswith(converged))
        # One copy can scan before the other has written the last change. Three scans include two of
        # the same copy, so they span a whole interval.
        until("an interval without writes", lambda: sync.writes_in_scans(3) == 0)
        assert sync.writes_in_scans(2) == 0
        assert sync.once() == UNCHANGED

    def test_unsuitable_certificate_blocks_no_other_object(self, sync):
        cert, key = certificate_and_key(sync)
        sync.put("ssls/edge", {"cert": cert, "key": key, "snis": ["example.org"]})
        sync.policy({"Service": "a", "APISIX": {"Upstream": {"tls": {"client_cert_id": "edge"}}}})
        for port in (9, 10):
            for name in "ab":
                sync.publish(name, {"x": f"/{name}"}, port=port)
            output = sync.once(status=1)
            assert "wrong ssl type" in output and "could not be updated: 1" in output
            for name in "ab":
                sync.wait_ports(name, port)

    def test_unusable_route_blocks_no_other_object(self, sync):
        sync.publish("web", {"x": "/web"})
        route = '{"Path": "/a", "Plugins": {"apisix": {"cors": {"max_age": 1e999}}}}'
        sync.node.put("/v1/routes/service/web/number", route)
        large = {"fault-injection": {"abort": {"http_status": 200, "body": "x" * 1600000}}}
        flag = sync.own_file({"routes": [{"id": "large", "uri": "/b", "plugins": large}]})
        assert "could not be updated: 2" in sync.once(flag, status=1)
        assert set(sync.routes()) == {"web.x"}

    def test_encrypted_client_key_is_not_drift(self, sync):
        cert, key = certificate_and_key(sync)
        tls = {"client_cert": cert, "client_key": key}
        own = {"id": "own", "uri": "/own", "upstream": {**EMPTY_UPSTREAM, "tls": tls}}
        flag = sync.own_file({"routes": [own]})
        sync.policy({"APISIX": {"Upstream": {"tls": tls}}})
        sync.publish("web", WEB)
        running = sync.start(flag)
        wait_state(sync.node, "apisix", "current")
        assert sync.contents()["upstreams/web"]["tls"]["client_key"] != key
        assert sync.writes_in_scans() == 0
        running.kill()
        assert sync.once(flag) == UNCHANGED
        sync.policy({"APISIX": {"Upstream": {"tls": {**tls, "client_key": key + "\n"}}}})
        assert "1 updated" in sync.once(flag)

    def test_service_identity_is_sufficient(self, server, apisix, tmp_path):
        node = server(acl=True)
        token = node.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "apisix"}]})
        with Syncer(node, apisix, tmp_path) as sync:
            sync.publish("web", WEB)
            running = sync.start("-share=30%", token=token["SecretID"])
            wait_state(node, "apisix", "current")
            node.delete(f"/v1/acl/token/{token['AccessorID']}")
            running.wait_logged("ACL not found")
            assert "403" in sync.once(status=1, token=None)
            assert set(sync.routes()) == set(WEB_IDS)


@pytest.fixture
def apisix():
    with FakeApisix() as fake:
        yield fake


@pytest.fixture
def sync(server, apisix, tmp_path):
    with Syncer(server(), apisix, tmp_path) as created:
        yield created


class TestFake(Scenarios):
    pass


@pytest.mark.parametrize("setting", ["adds_defaults", "v2"])
def test_older_api_causes_no_writes(sync, setting):
    setattr(sync.apisix, setting, True)
    sync.publish("web", WEB)
    assert "6 created" in sync.once()
    assert sync.once() == UNCHANGED
    retire(sync.node, "web")
    assert "6 deleted" in sync.once()


def test_removals_stay_held_after_a_restart_without_history(server, apisix, tmp_path):
    with Syncer(server(config={"history": {"max_size": 0}}), apisix, tmp_path) as sync:
        sync.publish("web", FOUR)
        first = sync.start("-share=30%")
        wait_state(sync.node, "apisix", "current")
        sync.publish("web", {"a": FOUR["a"]})
        wait_state(sync.node, "apisix", "waiting")
        first.kill()
        assert "No object is deleted" in sync.once("-share=30%", status=1)
        assert set(sync.routes()) == set(FOUR_IDS)


def test_malformed_responses_cause_no_writes(sync):
    sync.publish("web", WEB)
    cases = [
        ("upstreams?page", (200, b"<html>"), "is not JSON"),
        ("upstreams?page", (200, []), "not a list of APISIX"),
        ("upstreams?page", error(404, "404 Route Not Found"), "must be the Admin API"),
        ("upstreams?page", (403, b"<html>\x1b[2J\n</html>"), "allows this host"),
        ("routes?label", (200, b""), "no list of routes"),
        ("routes?label", (200, {"list": "text"}), "no list of routes"),
        ("routes?label", (200, b'{"list": [{"value"'), "is not JSON"),
        (
            "routes?label",
            (None, b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{}"),
            "closed before",
        ),
        ("routes?label", (None, b"nonsense\r\n\r\n"), "malformed HTTP response"),
        ("upstreams/web", (200, {"value": 1}), "no value for upstreams/web"),
        ("upstreams/web", (302, b""), "returned 302"),
    ]
    for part, response, message in cases:
        sync.apisix.intercept = lambda r, p=part, out=response: out if p in r.path else None
        output = sync.once(status=1)
        assert message in output and "\x1b" not in output, response
    assert sync.apisix.revision() == 0


def test_malformed_list_items_are_ignored(sync):
    owned = {"labels": {"rollcall_owner": "apisix"}}
    values = [None, 1, owned, *({"id": name, **owned} for name in ("..", "a/b", "x" * 99))]
    listing = {"list": [1, *({"value": value} for value in values)]}
    sync.apisix.intercept = lambda r: (200, listing) if "?label" in r.path else None
    assert sync.once() == UNCHANGED
    assert all("?" in request.path for request in sync.apisix.received)


def test_etcd_outage_is_not_a_rejection(sync):
    sync.publish("web", WEB)
    text = "failed to fetch upstream info by upstream id [web]: has no healthy etcd endpoint"
    sync.apisix.intercept = lambda r: error(400, text) if b"upstream_id" in r.body else None
    running = sync.start()
    running.wait_logged("Error updating the gateway, will retry")
    sync.apisix.intercept = lambda _: None
    sync.wait_routes(*WEB_IDS)
    running.wait_logged("Resumed updating the gateway")


def test_error_for_one_object_blocks_no_other(sync):
    sync.publish("web", WEB)
    for status in (403, 404, 422, 500, 502, 503, None):
        sync.apisix.intercept = lambda r, s=status: (s, b"") if b"key-auth" in r.body else None
        assert "Error updating routes/web.admin: " in sync.once(status=1), status
        assert set(sync.routes()) == {"web.open", *FALLBACKS}


def test_normalized_fields_are_not_drift(sync):
    def normalize(value):
        if cors := value.get("plugins", {}).get("cors"):
            cors.update(allow_methods=cors["allow_methods"].upper(), renamed=cors.pop("max_age"))

    sync.apisix.normalize = normalize
    sync.policy({"APISIX": {"Plugins": {"cors": {"allow_methods": "get", "max_age": 1}}}})
    sync.publish("web", {"x": "/web"})
    sync.start()
    wait_state(sync.node, "apisix", "current")
    assert sync.writes_in_scans() == 0
    before = sync.contents()
    sync.apisix.stored["routes"]["web.x"]["plugins"]["cors"]["allow_methods"] = "PUT"
    until("the repair", lambda: sync.contents() == before)


def test_outdated_reference_check_is_retried(sync):
    sync.publish("web", WEB)
    sync.once()
    retire(sync.node, "web")
    errors = [error(400, "can not delete this upstream, route [web.open] is still using it now")]

    def intercept(request):
        deletion = request.method == "DELETE" and "/upstreams/" in request.path
        return errors.pop() if deletion and errors else None

    sync.apisix.intercept = intercept
    assert "6 deleted" in sync.once()
    assert not errors


def test_secrets_are_not_printed(sync):
    sync.publish("web", WEB)
    sync.policy({"APISIX": {"Plugins": {"limit-count": {"redis_password": "plugin-secret"}}}})
    responses = [
        lambda r: {"error_msg": "invalid request body", "req_body": r.body.decode()},
        lambda r: b'{"req_body": "\xff' + r.body[r.body.find(b"plugins") :],
        lambda r: f"bad header {r.headers['X-API-KEY']}".encode(),
    ]
    for respond in responses:
        sync.apisix.intercept = lambda r, f=respond: (400, f(r)) if b"uri" in r.body else None
        output = sync.once(status=1)
        assert "returned 400" in output
        assert "plugin-secret" not in output and sync.apisix.admin_key not in output


def test_https_uses_its_own_ca_and_credentials(server, tmp_path):
    node = server(acl=True)
    pki = Pki(node.binary, tmp_path / "pki")
    env = {"CONSUL_CACERT": pki.ca, "CONSUL_HTTP_SSL_VERIFY": "false"}  # only for the agent
    with FakeApisix(pair=pki.server) as apisix, Syncer(node, apisix, tmp_path) as sync:
        sync.publish("web", WEB)
        assert "unknown authority" in sync.once(status=1, env=env)
        assert not apisix.received
        assert "6 created" in sync.once(f"-admin-ca-file={pki.ca}")
        assert MANAGEMENT_TOKEN not in repr(apisix.received)
        assert {request.headers["X-API-KEY"] for request in apisix.received} == {apisix.admin_key}
