"""Gateway configurations list another datacenter's instances while no local one is healthy."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.datacenters.federation import secondary, settings, wait_federated

pytestmark = pytest.mark.ci

FORMATS = ["apisix-json", "apisix-yaml", "caddy", "envoy", "haproxy", "kong", "nginx", "traefik"]
ADDRESSES = ["10.1.0.1", "10.2.0.1", "10.2.0.2", "10.3.0.1", "203.0.113.2"]
KEY = "/v1/kv/rollcall/fallback/web"


def set_health(node, address, status, service="web", route="GET /web/*", **fields):
    instance = {"Service": service, "Port": 80, "Meta": {"route-a": route}, **fields}
    check = {"Name": "ready", "ServiceID": service, "Status": status}
    host = {"Node": "host-" + address.replace(".", "-"), "Address": address}
    node.put("/v1/catalog/register", {**host, "Service": instance, "Check": check})


def listed(node, path="nginx", **options):
    response = node.request("GET", f"/v1/routes/render/{path}", **options)
    assert response.status == 200, response.text
    return [address for address in ADDRESSES if address in response.text]


def wait_listed(node, addresses, **options):
    until(f"the instances {addresses}", lambda: listed(node, **options) == addresses)


def fallback_to(*datacenters, **more):
    return {"route_fallback": {"datacenters": list(datacenters), **more}}


def test_gateways_follow_the_first_datacenter_with_a_healthy_instance(server):
    local = server(config=settings("dc1", **fallback_to("dc9", "dc2", "dc3")))
    second, third = (server(config=settings(name, local)) for name in ("dc2", "dc3"))
    wait_federated(local, second, third)
    set_health(local, "10.1.0.1", "passing")
    set_health(second, "10.2.0.1", "passing")
    set_health(second, "10.2.0.2", "critical")
    set_health(third, "10.3.0.1", "passing")
    assert listed(local) == ["10.1.0.1"]

    set_health(local, "10.1.0.1", "critical")
    wait_listed(local, ["10.2.0.1"])
    for name in FORMATS:
        assert listed(local, name) == ["10.2.0.1"], name
    assert listed(local, "prometheus-sd") == ["10.1.0.1"]
    match = local.get("/v1/routes/match?path=/web/x")
    assert [each["Address"] for each in match["Instances"]] == ["10.2.0.1"]
    assert "datacenter fallback" in match["Reason"]
    assert len(local.get("/v1/routes")) == 1
    discovery = local.request("GET", "/v1/routes/render/nginx?endpoints=discovery")
    assert "fallback" in discovery.headers["X-Route-Lossy"]

    index = local.request("GET", "/v1/routes/render/nginx").headers["X-Consul-Index"]
    with ThreadPoolExecutor(1) as pool:
        watch = pool.submit(listed, local, f"nginx?index={index}&wait=50s")
        set_health(second, "10.2.0.2", "passing")
        assert watch.result() == ["10.2.0.1", "10.2.0.2"]

    second.kill()
    wait_listed(local, ["10.3.0.1"])
    set_health(local, "10.1.0.1", "passing")
    assert listed(local) == ["10.1.0.1"]
    until("the removal of the key", lambda: local.request("GET", KEY).status == 404)


def test_the_fallback_respects_services_subsets_and_translation(server):
    config = settings("dc1", translate_wan_addrs=True, **fallback_to("*", services=["web"]))
    local = server(config=config)
    second = server(config=settings("dc2", local))
    wan = {"wan": {"Address": "203.0.113.2", "Port": 8443}}
    set_health(second, "10.2.0.1", "passing", Tags=["v2"], TaggedAddresses=wan)
    set_health(second, "10.2.0.2", "passing", Tags=["v1"])
    set_health(second, "10.3.0.1", "passing", service="db")
    set_health(local, "10.1.0.9", "critical", service="db", route="GET /db/*")
    set_health(local, "10.1.0.1", "critical", route="GET /web/* subset=v2")
    wait_listed(local, ["203.0.113.2"])
    assert "203.0.113.2:8443" in local.request("GET", "/v1/routes/render/nginx").text


def test_the_fallback_ranks_between_warnings_and_failing_instances(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    second = server(config=settings("dc2", local))

    def report(status, code):
        check = {"Name": "ready", "ServiceID": "web", "Type": "http", "Status": status}
        check["Output"] = f"HTTP GET http://10.1.0.1/: {code} Output: "
        host = {"Node": "host-10-1-0-1", "Address": "10.1.0.1"}
        local.put("/v1/catalog/register", host | {"Check": check})

    def reports_of_last_resort():
        paths = ("/v1/routes/match?method=GET&path=/web/x", "/v1/x/explain?service=web&as=gateway")
        return ["last resort" in str(local.get(path)) for path in paths]

    set_health(second, "10.2.0.1", "passing", Tags=["v2"])
    set_health(local, "10.1.0.1", "passing", route="GET /web/* subset=v2", Tags=["v2"])
    report("critical", 503)
    wait_listed(local, ["10.2.0.1"])
    assert reports_of_last_resort() == [False, False]
    report("warning", 429)
    assert listed(local) == ["10.1.0.1"]
    report("critical", 503)
    set_health(second, "10.2.0.1", "passing", Tags=["v1"])  # the route cannot use it
    wait_listed(local, ["10.1.0.1"])
    assert reports_of_last_resort() == [True, True]


def test_the_agent_token_must_read_the_other_catalog(server):
    primary = server(acl=True, config=settings("dc1"))
    local = server(**secondary("dc2", primary, **fallback_to("dc1")))
    set_health(primary, "10.1.0.1", "passing")
    set_health(local, "10.2.0.1", "critical")
    local.wait_logged("Cannot read fallback instances", "acl.tokens.agent")
    assert listed(local) == []
    local.put("/v1/agent/token/agent", {"Token": MANAGEMENT_TOKEN})
    rules = 'service_prefix "" { policy = "read" } node_prefix "%s" { policy = "read" }'
    wait_listed(local, ["10.1.0.1"], token=local.create_token(rules % ""))
    assert listed(local, token=local.create_token(rules % "host-10-2")) == []


def test_a_remote_instance_cannot_inject_configuration(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    second = server(config=settings("dc2", local))
    set_health(local, "10.1.0.1", "critical")
    for name, address in [("m", "10.2.0.1;\nreturn 200"), ("n", "10.3.0.1")]:
        instance = {"ID": 'a"; b', "Service": "web", "Address": address, "Port": 80}
        host = {"Node": name, "Address": "10.9.0.1"}
        second.put("/v1/catalog/register", {**host, "Service": instance})
    wait_listed(local, ["10.3.0.1"], path="haproxy")
    assert "; b" not in local.request("GET", "/v1/routes/render/haproxy").text


def test_only_the_leader_changes_a_fallback_key(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    second = server(config=settings("dc2", local))
    local.put("/v1/kv/a", b"1")
    before = local.get("/v1/kv/a")[0]["ModifyIndex"]
    set_health(local, "10.1.0.1", "critical")
    set_health(second, "10.2.0.1", "passing")
    wait_listed(local, ["10.2.0.1"])
    stored, session = local.get(KEY), local.put("/v1/session/create")["ID"]
    for query in ("", "?cas=0", f"?acquire={session}", f"?release={session}", "?recurse"):
        for method in ("PUT", "DELETE"):
            assert local.request(method, KEY + query).status == 403
    for verb in ("set", "cas", "lock", "unlock", "delete", "delete-cas", "delete-tree"):
        operation = {"Verb": verb, "Key": stored[0]["Key"], "Session": session}
        assert "only the leader" in local.request("PUT", "/v1/txn", [{"KV": operation}]).text
    local.put(f"/v1/x/kv-undo/?recurse&to={before}")
    assert "Skipped" in local.output("kv", "import", "-", stdin=local.cli("kv", "export").stdout)
    local.delete("/v1/kv/?recurse")
    assert local.get("/v1/kv/?recurse") == stored

    for batch in range(32):  # so many keys are deleted with a range tombstone
        local.put("/v1/txn", [{"KV": {"Verb": "set", "Key": f"{batch}/{n}"}} for n in range(64)])
    local.delete("/v1/kv/?recurse")
    assert [entry["Value"] for entry in local.get("/v1/kv/?recurse")] == [stored[0]["Value"]]


@pytest.mark.long
@pytest.mark.parametrize("option", [["-lookups=false"], []], ids=["gateways", "lookups"])
def test_a_tag_with_no_share_never_serves_in_either_datacenter(server, option):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    second = server(config=settings("dc2", local))
    set_health(local, "10.1.0.1", "passing", Tags=["canary"])
    for address, tag in (("10.2.0.1", "stable"), ("10.2.0.2", "canary"), ("10.2.0.3", "old")):
        set_health(second, address, "passing", Tags=[tag])
    second.output("routes", "split", *option, "web", "stable=50", "canary=50", "old=0")
    local.output("routes", "split", *option, "-force", "web", "stable=50", "old=50", "canary=0")
    wait_listed(local, ["10.2.0.1"])


def test_a_fallback_instance_gets_the_protection_that_it_publishes(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    second = server(config=settings("dc2", local))
    wait_federated(local, second)

    def needs_login():
        return local.get("/v1/routes/match?path=/web/admin/x")["Route"]["Auth"] == "required"

    set_health(second, "10.2.0.1", "passing", route="/web/*; /web/admin/* auth=required")
    set_health(local, "10.1.0.1", "critical")
    held = [{"Service": "web", "Routes": local.get("/v1/routes")}]
    wait_listed(local, ["10.2.0.1"])
    assert needs_login()
    assert "/web/admin/" in local.request("POST", "/v1/routes/render/nginx", held).text

    set_health(local, "10.1.0.1", "passing")
    until("the removal of the guard", lambda: not needs_login())
