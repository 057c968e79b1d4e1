"""Defaults, limits and results of single endpoints that Consul's clients depend on."""

from urllib.parse import quote

import pytest

from tests.support.harness import until
from tests.system.api.raw_http import CHUNKED, chunks, expect, expect_error, header

REGISTER = "/v1/agent/service/register"
CATALOG = "/v1/catalog/register"
PORTS = [{"Name": "http", "Port": 8080, "Default": True}, {"Name": "admin", "Port": 9090}]


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(name="node1")


@pytest.fixture
def node_check(node):
    """The ID for a node check. It is removed after the test, because it affects all services."""
    yield "node-check"
    node.request("PUT", "/v1/agent/check/deregister/node-check")


def test_server_and_services_have_consuls_default_fields(node):
    entry = node.get("/v1/health/service/consul")[0]
    assert [check["CheckID"] for check in entry["Checks"]] == ["serfHealth"]
    for name in ("lan", "lan_ipv4", "wan", "wan_ipv4"):
        assert entry["Node"]["TaggedAddresses"][name] == "127.0.0.1", name
    node.put(REGISTER, {"Name": "defaults", "Address": "10.1.2.3", "Port": 5})
    service = node.get("/v1/health/service/defaults")[0]["Service"]
    assert service["Weights"] == {"Passing": 1, "Warning": 1}
    assert service["TaggedAddresses"]["lan_ipv4"] == {"Address": "10.1.2.3", "Port": 5}
    assert "consul" in node.get("/v1/catalog/services")


def test_cas_and_locks_return_true_or_false(node):
    assert node.put("/v1/kv/cas?cas=0", "x") is True
    assert node.put("/v1/kv/cas?cas=0", "y") is False
    index = node.get("/v1/kv/cas")[0]["ModifyIndex"]
    assert node.put(f"/v1/kv/cas?cas={index}", "y") is True
    assert node.put(f"/v1/kv/cas?cas={index}", "z") is False
    holder = node.put("/v1/session/create", {"LockDelay": "0s"})["ID"]
    other = node.put("/v1/session/create", {})["ID"]
    assert node.put(f"/v1/kv/lock?acquire={holder}", "x") is True
    assert node.put(f"/v1/kv/lock?acquire={other}", "x") is False
    assert node.put(f"/v1/kv/lock?release={holder}", "x") is True
    node.put(f"/v1/session/destroy/{holder}")
    assert (
        'invalid session "' in expect(node, 500, "PUT", f"/v1/kv/lock?acquire={holder}", "x").text
    )


def test_encoded_keys_are_not_normalized(node):
    for path, key in (
        ("odd%2F%2Fa", "odd//a"),
        ("odd%2Fb%2F%2E%2E%2Fc", "odd/b/../c"),
        ("odd%2F%20d%20", "odd/ d "),
    ):
        node.put(f"/v1/kv/{path}", key)
        assert expect(node, 200, "GET", f"/v1/kv/{path}?raw").text == key
    assert len(node.get("/v1/kv/odd?keys")) == 3


@pytest.mark.parametrize("target", ["pass/x", "warn/x", "fail/x", "pass/service:x", "update/x"])
def test_heartbeat_for_an_unknown_check_fails(node, target):
    body = {"Status": "passing"} if target.startswith("update") else ""
    assert 400 <= node.request("PUT", f"/v1/agent/check/{target}", body).status < 600


def test_heartbeat_with_badly_encoded_output_is_accepted(node):
    def check():
        return node.get("/v1/health/checks/beat")[0]

    node.put(REGISTER, {"Name": "beat", "Check": {"CheckID": "beat", "TTL": "1h"}})
    node.put("/v1/agent/check/update/beat", b'{"Status": "passing", "Output": "fine \\ud83d"}')
    expected = ("passing", "fine \ufffd")
    until("the output", lambda: (check()["Status"], check()["Output"]) == expected, 30)
    node.put("/v1/agent/check/warn/beat?note=cut%20%F0%9F%9")
    until("the warning", lambda: check()["Status"] == "warning", 30)


@pytest.fixture(scope="module")
def filtered(module_server):
    """A server that is the only node, with two instances of web."""
    server = module_server(name="filtered")
    blue = {"ID": "web-a", "Name": "web", "Tags": ["blue"], "Meta": {"v": "1"}}
    server.put(REGISTER, {**blue, "Check": {"CheckID": "20", "TTL": "1h"}})
    server.put(REGISTER, {"ID": "web-b", "Name": "web", "Tags": ["green"], "Meta": {"v": "2"}})
    return server


@pytest.mark.parametrize(
    ("target", "expression", "count"),
    [
        ("catalog/nodes", "Node == filtered", 1),
        ("catalog/nodes", "Node != filtered", 0),
        ("catalog/service/web", "ServiceMeta.v == 2", 1),
        ("catalog/service/web", "blue in ServiceTags or green in ServiceTags", 2),
        ("catalog/services", 'ServiceName == "web"', 1),
        ("health/service/web", "Service.Tags contains blue", 1),
        ("health/service/web", "not (Service.Meta.v == 1)", 1),
        ("health/service/web", "Checks.Status == critical", 1),
        ("health/state/any", 'CheckID == "20" and ServiceName == "web"', 1),
        ("health/checks/web", "ServiceTags is empty", 0),
        ("health/node/filtered", 'CheckID == "20"', 1),
        ("agent/services", "blue in Tags and Meta is not empty", 1),
        ("agent/checks", 'CheckID == "20"', 1),
    ],
)
def test_filter_selects_list_entries(filtered, target, expression, count):
    assert len(filtered.get(f"/v1/{target}?filter={quote(expression)}")) == count


def test_filter_selects_the_services_of_a_node(filtered):
    found = filtered.get("/v1/catalog/node/filtered?filter=" + quote('ID matches "^web-"'))
    assert sorted(found["Services"]) == ["web-a", "web-b"]


def test_faulty_definitions_are_accepted_with_warnings(server):
    node = server()

    def assert_warnings(target, body, *expected):
        warnings = header(expect(node, 200, "PUT", target, body), "X-Definition-Warnings") or ""
        assert bool(warnings) == bool(expected), warnings
        for text in expected:
            assert text in warnings
            assert node.wait_logged(text)

    probe = {"HTTP": "/health", "Interval": 10}
    external = {"Node": "21", "Address": "10.0.0.21"}
    bad_url, bad_interval = 'HTTP of check "21" is not a complete URL', "is 10ns, because a number"
    bad_port = "Port 80800 is not a valid port"
    bad_name = 'Name "21.Api" is not a valid DNS label'
    assert_warnings(REGISTER, {"Name": "21.Api", "Port": 80800}, bad_name, bad_port)
    body = {"Name": "21", "Check": {"Name": "21", "CheckID": "21", **probe}}
    assert_warnings(REGISTER, body, bad_url, bad_interval)
    body = {"ID": "21", "Name": "x", **probe}
    assert_warnings("/v1/agent/check/register", body, bad_url, bad_interval)
    check = {"CheckID": "21", "Status": "up", "Definition": probe}
    body = {**external, "Service": {"Service": "21", "Port": -1}, "Check": check}
    assert_warnings(CATALOG, body, "Port -1 is not a valid port", bad_url, 'Status "up"')
    body = [
        {"Service": {"Verb": "set", "Node": "21", "Service": {"Service": "21", "Port": 80800}}},
        {"Node": {"Verb": "set", "Node": {**external, "Address": "10.0.0.321"}}},
    ]
    assert_warnings("/v1/txn", body, bad_port, 'Address of the node "10.0.0.321" is not a valid')
    assert_warnings(REGISTER, {"Name": "21", "Port": 80})


def test_check_that_never_passed_shows_its_error(node):
    node.put(REGISTER, {"Name": "broken", "Check": {"HTTP": "/health", "Interval": "1s"}})
    until(
        "the check's output",
        lambda: "unsupported protocol scheme" in node.get("/v1/health/checks/broken")[0]["Output"],
    )


def test_zero_values_select_the_defaults(node):
    zeros = {
        "Service": "zero",
        "Weights": {"Passing": 0, "Warning": 0},
        "Tags": None,
        "Meta": None,
        "Port": 0,
        "Namespace": "",
    }
    external = {"Node": "zero", "Address": "10.0.0.26", "ID": "", "Check": None}
    node.put(CATALOG, {**external, "Service": {**zeros, "ID": "a"}})
    operation = {"Verb": "set", "Node": "zero", "Service": {**zeros, "ID": "b"}}
    node.put("/v1/txn", [{"KV": None, "Service": operation}])
    services = [entry["Service"] for entry in node.get("/v1/health/service/zero")]
    assert [(s["ID"], s["Weights"], s["Port"]) for s in services] == [
        (service_id, {"Passing": 1, "Warning": 1}, 0) for service_id in "ab"
    ]


def test_registrations_are_limited_to_512_kib(node, node_check):
    node.put("/v1/agent/check/register", {"ID": node_check, "Name": "large", "TTL": "1h"})
    update = f"/v1/agent/check/update/{node_check}"
    for target, field in (
        (REGISTER, b"Name"),
        ("/v1/agent/check/register", b"Notes"),
        (update, b"Output"),
    ):
        body = b'{"%s": "%s"}' % (field, b"x" * 524288)
        message = f"Request body({len(body)} bytes) too large, max size: 524288"
        expect_error(node, 413, message, "PUT", target, body)
        response = expect(node, 413, "PUT", target, chunks(body), headers=CHUNKED)
        assert response.text == "Request body too large. Max allowed is 524288 bytes."
    node.put(update, {"Status": "passing", "Output": "x" * 524000})
    assert node.get("/v1/agent/checks")[node_check]["Status"] == "passing"


def test_event_payload_needs_a_length_of_at_most_300_bytes(node):
    fire = "/v1/event/fire/deploy"
    assert len(node.put(fire, b"x" * 300)["Payload"]) == 400  # in Base64
    message = "Event payload too large, received 301 bytes, max size: 300 bytes."
    expect_error(node, 413, message, "PUT", fire, b"x" * 301)
    response = expect(node, 400, "PUT", fire, chunks(b"lost"), headers=CHUNKED)
    assert response.text == "Event payload size must be greater than zero"
    assert node.put(fire)["Payload"] is None


def test_catalog_rejects_peer_names_and_unnamed_services(node):
    external = {"Node": "local", "Address": "10.0.0.34"}
    node.put(CATALOG, {**external, "Service": {"Service": "local"}})
    for fields, message in (
        ({"Service": {}}, "service name (Service.Service) is required"),
        ({"Service": {"ID": "x"}}, "Must provide service name (Service.Service)"),
        ({"PeerName": "p"}, "cannot register requests with PeerName"),
    ):
        expect_error(node, 500, message, "PUT", CATALOG, external | fields)
    peered = {"Node": "local", "PeerName": "p"}
    expect_error(node, 500, "cannot deregister", "PUT", "/v1/catalog/deregister", peered)
    for operation in (
        {"Node": {"Verb": "delete", "Node": peered}},
        {"Service": {"Verb": "get", "Node": "local", "Service": {"ID": "local", "PeerName": "p"}}},
    ):
        response = expect(node, 409, "PUT", "/v1/txn", [operation])
        assert "PeerName" in response.json()["Errors"][0]["What"]
    for path in ("/v1/catalog/service/local", "/v1/health/service/local"):
        assert len(node.get(path)) == 1, path
        assert node.get(f"{path}?peer=p") == [], path
    node.put("/v1/catalog/deregister", {"Node": "local", "PeerName": ""})
    assert node.get("/v1/catalog/service/local") == []


def test_named_ports_are_returned_only_if_registered(node):
    node.put(REGISTER, {"Name": "ports", "Ports": PORTS, "AI": None})
    expected = [{"Default": False, **port} for port in PORTS]
    entry = node.get("/v1/catalog/service/ports")[0]
    assert (entry["ServicePort"], entry["ServicePorts"]) == (8080, expected)
    service = node.get("/v1/health/service/ports")[0]["Service"]
    assert (service["Port"], service["Ports"]) == (8080, expected)
    node.put(REGISTER, {"Name": "ports", "Port": 80, "AI": {"Model": "x"}})
    assert "ServicePorts" not in node.get("/v1/catalog/service/ports")[0]
    assert "Ports" not in node.get("/v1/agent/service/ports")


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"Ports": PORTS, "Port": 80}, "Cannot set both Port and Ports"),
        ({"Ports": PORTS[1:]}, "One of the Ports must be marked as Default"),
        ({"Ports": PORTS, "Kind": "mesh-gateway"}, "Ports cannot be set for a mesh-gateway"),
    ],
    ids=["with-port", "no-default", "mesh-gateway"],
)
def test_invalid_named_ports_are_rejected(node, fields, reason):
    message = f"1 error occurred:\n\t* {reason}\n\n"
    body = {**fields, "Name": "x"}
    expect_error(node, 400, f"Validation failed: {message}", "PUT", REGISTER, body)
    body = {"Node": "ports", "Address": "10.0.0.35", "Service": {**fields, "Service": "x"}}
    expect_error(node, 500, message, "PUT", CATALOG, body)


def test_operator_endpoints_of_absent_features(node):
    message = "operator utilization requires Consul Enterprise"
    expect_error(node, 404, message, "GET", "/v1/operator/utilization")
    assert node.get("/v1/internal/rpc/methods") == []
    assert node.get("/v1/operator/features") == []
    message = 'unknown feature gate "consul-ai"'
    expect_error(node, 500, message, "GET", "/v1/operator/feature/consul-ai")


def test_reported_version_is_that_of_the_implemented_api(node):
    agent = node.get("/v1/agent/self")
    assert (agent["Config"]["Version"], agent["Config"]["BindAddr"]) == ("2.1.0", "127.0.0.1")
    assert node.get("/v1/agent/version")["HumanVersion"] == "2.1.0"
    assert agent["Member"]["Tags"]["build"].startswith("2.1.0:")
    assert node.get("/v1/catalog/node/node1")["Node"]["Meta"]["consul-version"] == "2.1.0"


def test_agent_reports_each_client_address_once(server):
    node = server(config={"addresses": {"dns": "127.0.0.1 127.0.0.2"}})
    assert node.get("/v1/agent/self")["DebugConfig"]["ClientAddrs"] == ["127.0.0.1", "127.0.0.2"]


def test_agent_reports_its_check_counts_and_metadata(node, node_check):
    before = {name: int(n) for name, n in node.get("/v1/agent/self")["Stats"]["agent"].items()}
    node.put("/v1/agent/check/register", {"Name": node_check, "TTL": "1h"})
    agent = node.get("/v1/agent/self")
    assert int(agent["Stats"]["agent"]["check_ttls"]) == before["check_ttls"] + 1
    [leader] = node.get("/v1/operator/autopilot/state")["Servers"].values()
    assert agent["Meta"]
    assert leader["Meta"] == agent["Meta"]


def test_checks_show_tags_and_unset_durations_as_in_consul(server):
    node = server()
    node.put("/v1/agent/service/register", {"Name": "web", "Tags": ["a"], "Check": {"TTL": "1h"}})
    node.put("/v1/agent/check/register", {"Name": "separate", "TTL": "1h"})
    checks = node.get("/v1/agent/checks")
    durations = {name: (check["Interval"], check["Timeout"]) for name, check in checks.items()}
    assert durations == {"service:web": ("", ""), "separate": ("0s", "0s")}
    health = node.request("GET", "/v1/agent/health/service/id/web").json()
    assert [check["ServiceTags"] for check in health["Checks"]] == [None, ["a"]]
