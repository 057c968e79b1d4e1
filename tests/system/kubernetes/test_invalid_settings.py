"""An invalid annotation, port or address affects only itself, and appears in the status.

Each run with -once is a new process, which knows only what the servers store.
"""

import copy
import random
import re

import pytest

from tests.support.harness import until
from tests.system.kubernetes.sync import (
    EXPECTED,
    NODE,
    PREFIX,
    RULES,
    SELECTED,
    Sync,
    instances,
    once,
    states,
    status,
    wait_for_instances,
)

SETTINGS = "/v1/kv/rollcall/kubernetes/test/settings/"
STORED = SETTINGS + "shop.web?raw"
VALID = {
    PREFIX + "service-name": "orders",
    PREFIX + "service-port": "admin",
    PREFIX + "service-meta-team": "sales",
    PREFIX + "service-meta-route-x": "GET /x auth=required",
    "rollcall/address": "pod",
}
INVALID = [
    (PREFIX + "service-sync", "yes"),
    (PREFIX + "service-name", "a b"),
    (PREFIX + "service-name", "consul"),
    (PREFIX + "service-port", "htpp"),
    (PREFIX + "service-weight", "0"),
    (PREFIX + "service-tags", "x" * 40000),
    (PREFIX + "service-meta-a.b", "c"),
    (PREFIX + "service-meta-team", "x" * 600),
    (PREFIX + "service-meta-route-x", "GET x"),
    (PREFIX + "service-meta-route-y", "GET /a port=absent"),
    ("rollcall/routes", "GET /a\nGET orders"),
    ("rollcall/address", "node"),
    ("rollcall/route", "GET /a"),
]


def definitions(node, service="web"):
    """Return the instances of a Service by their pod, without the fields that belong to a pod."""
    found = {}
    for instance in node.get(f"/v1/catalog/node-services/{NODE}")["Services"]:
        if instance["ID"].startswith(f"shop.{service}."):
            meta = {k: v for k, v in instance["Meta"].items() if not k.startswith("external-k8s")}
            fields = {name: instance[name] for name in ("Service", "Port", "Tags", "Weights")}
            found[instance["ID"].split(".")[2]] = fields | {"Meta": meta}
    return found


def routes(node, service):
    listed = (route for route in node.get("/v1/routes") if route["Service"] == service)
    return {route["Path"] + (" closed" if "Closed" in route else "") for route in listed}


def add_service(api, name, annotations):
    """Add a Service with the one pod "p"."""
    service = copy.deepcopy(api.objects["services"]["web"])
    service["metadata"] |= {"name": name, "annotations": SELECTED | annotations}
    api.send("services", {"type": "ADDED", "object": service})
    labels = {"kubernetes.io/service-name": name}
    item = {"metadata": {"name": f"{name}-slice", "namespace": "shop", "labels": labels}}
    api.send("endpointslices", {"type": "ADDED", "object": item})
    api.set_pods(name, {"p": "10.3.0.1"})


def test_new_pods_get_the_last_valid_settings(server, api):
    node = server()
    api.annotate("web", VALID)
    api.set_pods("web", {"first": "10.1.1.1"})
    once(node, api)
    valid = api.objects["services"]["web"]["metadata"]["annotations"]
    expected, paths = definitions(node)["first"], routes(node, "orders")
    assert (expected["Service"], expected["Port"], len(paths)) == ("orders", 9090, 4)
    for number, (name, value) in enumerate(INVALID):
        api.annotate("web", {name: value})
        api.set_pods("web", {f"pod{number}": f"10.1.2.{number + 1}"})
        once(node, api, status=1)
        assert definitions(node) == {f"pod{number}": expected}, name
        assert routes(node, "orders") == paths, name
        assert name.rpartition("/")[2][:12] in status(node)["Errors"]["shop/web"]
        api.annotate("web", {name: valid.get(name)})
    once(node, api)
    assert not status(node)["Errors"]


def test_other_annotations_still_apply(server, api):
    node = server()
    with Sync(node, api.flags):
        wait_for_instances(node, EXPECTED)
        api.annotate("web", {"rollcall/routes": "GET orders", PREFIX + "service-weight": "7"})
        until("the weight", lambda: definitions(node)["web-1"]["Weights"]["Passing"] == 7)
        until("the error", lambda: status(node).get("Errors"))
        assert "shop/web: rollcall/routes: line 1" in node.output("kubernetes", "status", status=2)
        assert len(routes(node, "web-shop")) == 3
        api.send("services", {"type": "DELETED", "object": api.objects["services"]["web"]})
        until("the removal", lambda: node.request("GET", SETTINGS + "shop.web").status == 404)


def test_annotations_without_effect_are_reported_and_change_nothing(server, api):
    node = server()
    foreign = ("service-ignore", "service-metrics-port", "connect-inject", "connect-service")
    cases = {
        "typo": {PREFIX + "service-tgas": "v2", "rollcall/routes": "/typo"},
        "far": {PREFIX + "service-metadata-team": "sales"},
        "warmup": {PREFIX + "service-meta-warmup": "60"},
        "zone": {PREFIX + "service-meta-zone-aware": "yes"},
        "valid": {META + "warmup": "60s", META + "zone-aware": "true"},
        "foreign": {PREFIX + name: "true" for name in foreign},
    }
    for name, annotations in cases.items():
        add_service(api, name, annotations)
    assert "Warning for the Service shop/typo" in once(node, api)
    warnings = status(node)["Warnings"]
    assert set(warnings) == {"shop/typo", "shop/far", "shop/warmup", "shop/zone"}
    assert status(node)["ErrorCount"] == 0
    assert re.search("service-tgas: .*unknown.*/service-tags", warnings["shop/typo"])
    assert 'warmup "60" has no effect' in warnings["shop/warmup"]
    assert 'zone-aware "yes" has no effect' in node.output("kubernetes", "status", status=2)
    assert all(states(node, name) == {"p": "passing"} for name in cases)
    assert routes(node, "typo-shop") == {"/typo"}
    assert definitions(node, "warmup")["p"]["Meta"]["warmup"] == "60"


def test_status_counts_the_warnings_that_it_omits(server, api):
    node = server()
    for number in range(101):
        add_service(api, f"typo-{number}", {PREFIX + "service-tgas": "v2"})
    once(node, api)
    assert len(status(node)["Warnings"]) == 100
    assert "101 Services have warnings" in node.output("kubernetes", "status", status=2)


def test_misspelled_selection_is_reported_and_selects_nothing(server, api):
    node = server()
    with Sync(node, api.flags) as sync:
        wait_for_instances(node, EXPECTED)
        selected = until("the status", lambda: status(node).get("Services"))
        api.annotate("dual", {PREFIX + "service-sync": None, PREFIX + "service-tgas": "v2"})
        api.annotate("web", {PREFIX + "service-sync": None, PREFIX + "service-snyc": "true"})
        until("the warning", lambda: set(status(node).get("Warnings", ())) == {"shop/web"})
        until("the removal", lambda: not states(node) and status(node)["Services"] == selected - 2)
        assert "Warning:    shop/web" in node.output("kubernetes", "status")
        api.annotate("web", SELECTED | {PREFIX + "service-snyc": None})
        until("the correction", lambda: states(node) and "Warnings" not in status(node))
        until("the count", lambda: status(node)["Services"] == selected - 1)
    assert "Warning for the Service shop/web" in sync.log()
    assert "\ndelete shop.web.web-1" in sync.log()
    change_or_log = r"create |update |delete |\d{4}-\d\d-\d\dT[\d:.]+Z \[\w+\] +kubernetes: "
    for line in sync.log().splitlines():
        assert re.match(change_or_log, line), line


def test_explain_suggests_no_undo_for_deleted_pods(server, api):
    node = server()
    once(node, api)
    api.set_pods("web", {"web-1": "10.1.0.1"})
    once(node, api)
    text = node.output("explain", "web-shop")
    assert "shop.web.web-2" in text and "undo" not in text
    api.set_pods("web", {})
    once(node, api)
    text = node.output("explain", "web-shop", status=1)
    assert "Its last instance" in text and "undo" not in text


def test_new_service_gets_the_defaults(server, api):
    node = server()
    for number, (name, value) in enumerate(INVALID):
        add_service(api, f"bad{number}", {name: value})
    once(node, api, status=1)
    found = instances(node)
    assert {key: found[key] for key in EXPECTED} == EXPECTED
    assert "shop.bad0.p" not in found  # service-sync could be meant to exclude it
    for number in range(1, len(INVALID)):
        name, _, ports, *_ = found[f"shop.bad{number}.p"]
        assert (name, ports) == (f"bad{number}-shop", "http=8080 admin=9090")
    assert len(status(node)["Errors"]) == len(INVALID)


ROUTES, TAGS, META = "rollcall/routes", PREFIX + "service-tags", PREFIX + "service-meta-"
# The valid annotations or None, an edit with an error, and the routes afterwards. X is the name.
ROUTE_EDITS = {
    "new": (None, {ROUTES: "/X/*\n/X/a/* auth=required timout=3s"}, {"/X/a/ closed"}),
    "typo": ({ROUTES: "/X/*"}, {ROUTES: "/X/*\n/X/a/* auht=required"}, {"/X/", "/X/a/ closed"}),
    "other": (
        {ROUTES: "/X/*"},
        {ROUTES: "/X/*\n/X/b; /X/a/* auth=required\nGET x"},
        {"/X/", "/X/a/ closed"},
    ),
    "port": (
        {ROUTES: "/X/*"},
        {ROUTES: "/X/*\n/X/a/* auth=required port=admn"},
        {"/X/", "/X/a/ closed"},
    ),
    "newport": (None, {ROUTES: "/X/*\n/X/a/* auth=required port=admn"}, {"/X/", "/X/a/"}),
    "json": (
        {ROUTES: '{"path": "/X/*"}'},
        {ROUTES: '{"path": "/X/*"}\n{"path": "/X/a/*", "auth": true, "timout": 1}'},
        {"/X/", "/X/a/ closed"},
    ),
    "tag": ({}, {TAGS: "route:/X/*", ROUTES: "/X/a/* auth=required\nGET x"}, {"/X/a/ closed"}),
    "oldtag": ({TAGS: "route:/X/v1"}, {TAGS: "route:/X/*", ROUTES: "GET x"}, {"/X/v1"}),
    "meta": ({}, {PREFIX + "service-meta-base_path": "/X", ROUTES: "GET x"}, set()),
    "name": (None, {TAGS: "route:/X/*", ROUTES[:-1]: "/X/a/* auth=required"}, {"/X/a/ closed"}),
    "closedtag": (
        {ROUTES: "/X/*"},
        {TAGS: "route:/X/a/* auth=required", ROUTES: "GET x"},
        {"/X/", "/X/a/ closed"},
    ),
    "wrapped": (
        {ROUTES: "/X/*"},
        {META + "routes": '{"routes": [\n{"path": "/X/a/*",\n"auth": true}]}', ROUTES: "GET x"},
        {"/X/", "/X/a/ closed"},
    ),
    "continued": (
        {ROUTES: "/X/*"},
        {META + "route-a": "/X/a/* ", META + "route-a-2": "auth=required", ROUTES: "GET x"},
        {"/X/", "/X/a/ closed"},
    ),
    "protected": (
        {ROUTES: "/X/* auth=required"},
        {ROUTES: "/X/* auth=required timout=3s"},
        {"/X/"},
    ),
    "path": ({ROUTES: "/X/*"}, {ROUTES: "/X/*\n/X/a/{ auth=required"}, {"/X/", "/X/a/ closed"}),
    "large": (
        {ROUTES: "/X/*"},
        {ROUTES: "/X/a/* auth=required timout=" + "\x01" * 100000},
        {"/X/", "/X/a/ closed"},
    ),
    "many": (
        {ROUTES: "/X/*"},
        {ROUTES: "".join(f"/X/{i}\n" for i in range(1000)) + "/X/a/* auth=required"},
        {"/X/", "/X/a/ closed"},
    ),
}


def test_invalid_routes_never_open_a_path(server, api):
    def named(annotations, name):
        return {key: value.replace("X", name) for key, value in annotations.items()}

    node = server()
    for name, (valid, _, _) in ROUTE_EDITS.items():
        if valid is not None:
            add_service(api, name, named(valid, name))
    once(node, api)
    for name, (valid, edit, _) in ROUTE_EDITS.items():
        if valid is None:
            add_service(api, name, named(edit, name))
        else:
            api.annotate(name, named(edit, name))
    expected = {
        name: {path.replace("X", name) for path in paths}
        for name, (_, _, paths) in ROUTE_EDITS.items()
    }
    for _ in range(2):
        output = once(node, api, status=1)
        assert {name: routes(node, f"{name}-shop") for name in ROUTE_EDITS} == expected
    assert "0 instances created, 0 updated" in output

    # A process can stop between the instances of a new Service and its settings.
    node.delete(SETTINGS + "shop.name")
    once(node, api, status=1)
    assert routes(node, "name-shop") == expected["name"]


def test_misspelled_name_keeps_the_routes(server, api):
    node = server()
    once(node, api)
    text = api.objects["services"]["web"]["metadata"]["annotations"]["rollcall/routes"]
    api.annotate("web", {"rollcall/routes": None, "rollcall/rotues": text})
    assert "rollcall/rotues" in once(node, api, status=1)
    assert len(routes(node, "web-shop")) == 3


def test_instances_of_a_release_without_stored_settings(server, api):
    node = server()
    api.annotate("web", VALID)
    api.set_pods("web", {"old": "10.1.1.1"})
    once(node, api)
    paths = routes(node, "orders")
    node.delete(SETTINGS + "?recurse")
    api.annotate("web", {PREFIX + "service-name": "a b", PREFIX + "service-port": "htpp"})
    api.annotate("web", {"rollcall/routes": "GET orders"})
    api.set_pods("web", {"old": "10.1.1.1", "new": "10.1.1.2"})
    for _ in range(2):
        once(node, api, status=1)
        found = definitions(node)
        assert [(found[pod]["Service"], found[pod]["Port"]) for pod in ("old", "new")] == [
            ("orders", 9090)
        ] * 2
        # The new pod closes the protected route, which has no effect while the old one has it.
        assert routes(node, "orders") == paths | {"/x closed"}
        assert "closed" not in node.output("routes", "match", "/x")


def test_metadata_beyond_the_limit_is_omitted(server, api):
    node = server()
    api.annotate("web", {PREFIX + "service-meta-zz": "kept"})
    once(node, api)
    api.annotate("web", {f"{PREFIX}service-meta-k{number}": "v" for number in range(200)})
    api.set_pods("web", {"new": "10.1.1.1"})
    assert "at most 57 keys" in once(node, api, status=1)
    assert definitions(node)["new"]["Meta"].items() >= {"zz": "kept", "k0": "v"}.items()
    assert len(routes(node, "web-shop")) == 3


def test_rejected_address_affects_only_its_instance(server, api):
    node = server()
    once(node, api)
    api.set_pods("web", {"a": "10.1.1.1", "b": "0.0.0.0", "web-1": "0.0.0.0", "z": "10.1.1.2"})
    assert "shop.web.b: Invalid service address" in once(node, api, status=1)
    assert states(node) == {"a": "passing", "web-1": "critical", "z": "passing"}


def test_oversized_instance_affects_only_its_service(server, api):
    node = server(config={"limits": {"txn_max_req_len": 150000, "kv_max_value_size": 150000}})
    api.annotate("web", {PREFIX + "service-tags": "\x01" * 30000})
    assert "shop/web" in once(node, api, status=1)
    assert instances(node) == {key: row for key, row in EXPECTED.items() if ".web." not in key}


def test_pods_without_the_first_port(server, api):
    node = server()
    api.set_pods("web", {"a": "10.1.1.1"}, {"admin": 9090})
    assert 'the pods lack the first port "http"' in once(node, api, status=1)
    assert instances(node)["shop.web.a"][2:] == ("admin=9090", None, "passing")
    api.annotate("web", {PREFIX + "service-port": "admin"})
    once(node, api)

    api.annotate("web", {PREFIX + "service-port": "http"})
    api.set_pods("web", {"b": "10.1.1.2"}, {"admin": 9090})
    assert '"b" cannot be registered, because it lacks' in once(node, api, status=1)
    assert not states(node)


def test_renamed_port_keeps_its_number(server, api):
    node = server()
    api.annotate("web", {PREFIX + "service-port": "admin", ROUTES: None})
    once(node, api)
    api.change("services", "web", lambda item: item["spec"]["ports"][1].update(name="private"))
    for pod in ("a", "b"):
        api.set_pods("web", {pod: "10.1.1.1"}, {"http": 8080, "private": 9090})
        once(node, api, status=1)
        assert definitions(node)[pod]["Port"] == 9090


def test_restore_keeps_the_last_valid_values(server, api):
    node = server()
    with Sync(node, api.flags):
        wait_for_instances(node, EXPECTED)
        snapshot = node.request("GET", "/v1/snapshot").body
        api.annotate("web", {PREFIX + "service-name": "orders"})
        until("the new name", lambda: node.get("/v1/catalog/service/orders"))
        api.annotate("web", {PREFIX + "service-name": "orders!"})
        until("the error", lambda: status(node).get("Errors"))
        node.put("/v1/snapshot", snapshot)
        until("the settings", lambda: b'"orders"' in node.request("GET", STORED).body)
    once(node, api, status=1)
    assert len(node.get("/v1/catalog/service/orders")) == 3


def test_instances_that_the_token_cannot_read_are_reported(server, api):
    node = server(acl=True)
    once(node, api)
    api.send("services", {"type": "DELETED", "object": api.objects["services"]["web"]})
    token = node.create_token(RULES + 'service "web-shop" { policy = "deny" }')
    assert "instances that the token cannot read" in once(node, api, token=token, status=1)
    once(node, api, token=node.create_token(RULES + 'service "web-shop" { policy = "read" }'))
    assert not states(node)


def test_denied_name_keeps_the_previous_one(server, api):
    node = server(acl=True)
    token = node.create_token(RULES + 'service "vault" { policy = "read" }')
    once(node, api, token=token)
    api.annotate("web", {PREFIX + "service-name": "vault"})
    add_service(api, "new", {PREFIX + "service-name": "vault"})
    for pod in ("a", "b"):
        api.set_pods("web", {pod: "10.1.1.1"})
        assert "shop/web: Permission denied" in once(node, api, token=token, status=1)
        assert states(node) == {pod: "passing"} and not states(node, "new")
        assert definitions(node)[pod]["Service"] == "web-shop"


def test_denied_service_does_not_stop_the_others(server, api):
    node = server(acl=True)
    once(node, api)
    token = node.create_token(RULES + 'service "web-shop" { policy = "read" }')
    for step in ("ready", "terminating", "deleted"):
        api.play(step)
    assert "shop/web: Permission denied" in once(node, api, token=token, status=1)
    assert states(node) == {"web-2": "passing", "web-3": "critical"}  # node:write allows removals
    assert states(node, "dual") == {"web-2": "passing", "web-3": "passing"}


@pytest.mark.ci
def test_random_mistakes_never_lose_a_pod(server, api, seed):
    generator = random.Random(seed)
    node = server()
    api.annotate("web", VALID)
    once(node, api)
    valid = api.objects["services"]["web"]["metadata"]["annotations"]
    had_pods = bool(routes(node, "orders"))
    for number in range(25):
        for name, value in generator.sample(INVALID, 3):
            api.annotate("web", {name: generator.choice([value, valid.get(name)])})
        pods = {f"p{number}-{i}": f"10.2.{number}.{i + 1}" for i in range(generator.randrange(3))}
        api.set_pods("web", pods)
        node.cli("kubernetes", "sync", "-cluster=test", *api.flags, "-once")
        passing = node.get("/v1/health/service/orders?passing")
        found = {(entry["Service"]["Address"], entry["Service"]["Port"]) for entry in passing}
        assert found == {(address, 9090) for address in pods.values()}
        had_pods = had_pods or bool(pods)  # the routes outlive the pods
        assert len(routes(node, "orders")) == (4 if had_pods else 0)
