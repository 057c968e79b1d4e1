"""`rollcall explain` finds why an instance is not returned, and its suggested commands work."""

import random
import re

import dns.rcode
import dns.rdatatype
import pytest

from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.console.helpers import (
    HISTORY,
    REGISTER,
    add_instance,
    create_policy,
    create_token,
    run_in_shell,
    set_node_check,
    status_of,
    without_indexes,
    without_keys,
)

WEB = {"Name": "web", "ID": "web-1", "Port": 80}
LOCALITY = {"region": "eu", "zone": "a"}


@pytest.fixture
def node(server):
    return server()


def row(output, service_id="web-1"):
    """Return the only table row of an instance."""
    lines = [line for line in output.splitlines() if line.startswith(service_id + " ")]
    assert len(lines) == 1, output
    return lines[0] + " "


def explain_row(node, *flags, service="web"):
    return row(node.output("explain", *flags, service))


def assert_suggestion_fixes_it(node, output):
    prefixes = ("    curl -X", "    rollcall ")
    run_in_shell(node, next(line for line in output.splitlines() if line.startswith(prefixes)))
    assert " yes " in explain_row(node)


def test_wrong_tag(node):
    add_instance(node, "web-1", Tags=["v1"])
    output = node.output("explain", "-tag=v2", "web")
    assert " no " in row(output) and "the instance has the tags v1" in output


def test_critical_check(node):
    add_instance(node, "web-1", status="critical")
    output = node.output("explain", "web")
    assert "check failing: no disk" in row(output)
    assert "/v1/catalog/register" in output


def test_warning_check(node):
    add_instance(node, "web-1", status="warning")
    assert "check failing" in explain_row(node)
    assert " yes " in explain_row(node, "-as=dns")


def test_node_in_maintenance(node):
    node.put(REGISTER, WEB)
    node.put("/v1/agent/maintenance?enable=true&reason=new+disk")
    output = node.output("explain", "web")
    assert "in maintenance: new disk" in row(output) and "maintenance mode for the node" in output
    assert_suggestion_fixes_it(node, output)


@pytest.mark.parametrize("flags", [[], ["-node={}"]], ids=["by the agent", "by another host"])
def test_client_agent_in_maintenance(node, client_agent, flags):
    agent = client_agent(node)
    agent.put(REGISTER, WEB)
    until("the instance", lambda: node.get("/v1/health/service/web?passing"))
    (node if flags else agent).output("maint", "-enable", *(f.format(agent.name) for f in flags))
    until("the maintenance", lambda: not node.get("/v1/health/service/web?passing"))
    output = node.output("explain", "web")
    assert f"rollcall maint -disable -node='{agent.name}'" in output
    assert_suggestion_fixes_it(node, output)


def test_instance_in_maintenance(node):
    add_instance(node, "web-1")
    body = {"Service": "web", "IDs": ["web-1"], "Enable": True, "Reason": "it's old"}
    node.put("/v1/x/maintenance", body)
    output = node.output("explain", "web")
    assert "in maintenance: it's old (by 127.0.0.1)" in row(output)
    assert_suggestion_fixes_it(node, output)


def test_unreachable_node(node):
    add_instance(node, "web-1")
    fields = {"Name": "Serf Health Status", "Output": "Agent not live"}
    set_node_check(node, "n1", "10.0.0.1", "serfHealth", "critical", **fields)
    output = node.output("explain", "web")
    assert "node unreachable" in row(output) and "deregister" in output


def test_misspelled_service_name(node):
    add_instance(node, "web-1")
    assert 'Did you mean "web"?' in node.output("explain", "wbe", status=1)


def test_name_of_a_node_or_instance(node):
    add_instance(node, "web-1", node="n1")
    assert "A node has this name" in node.output("explain", "n1", status=1)
    assert 'an instance of "web"' in node.output("explain", "web-1", status=1)


def test_other_datacenter(node):
    add_instance(node, "web-1")
    output = node.output("explain", "web.service.dc2.consul", status=1)
    assert 'datacenter "dc2", but this datacenter is "dc1"' in output
    assert 'the service name "web"' in output


def test_gateway_rejected_its_configuration(node):
    def report(name, refused):
        body = {"Format": "haproxy", "Index": 1, "Refused": refused}
        node.put(f"/v1/routes/gateways/{name}", body)

    error = "rejected the new configuration: cannot bind 10.9.0.17:443"
    add_instance(node, "web-1", Meta={"route-web": "GET /web/*"})
    report("edge-7", {"Index": 9, "Error": "cannot bind 10.9.0.17:443"})
    assert f"edge-7 {error}" in explain_row(node, "-as=gateway")
    report("edge-8", None)
    assert " yes " in explain_row(node, "-as=gateway", "-gateway=edge-8")
    assert " no " in explain_row(node, "-as=gateway", "-gateway=edge-7")
    unknown = node.output("explain", "-as=gateway", "-gateway=edge-9", "web", status=1)
    assert "name of a gateway that has reported" in unknown
    gateway = node.get("/v1/x/gateways")[0]
    assert (gateway["Name"], gateway["Kind"], gateway["State"]) == ("edge-7", "haproxy", "refused")
    assert gateway["Error"] == error and gateway["Synced"]


def test_route_requires_authentication(node):
    add_instance(node, "web-1", Meta={"route-web": "GET /web/* auth=required"})
    assert "requires authentication" in explain_row(node, "-as=gateway", "-gateway=haproxy")
    assert " yes " in explain_row(node, "-as=gateway", "-gateway=haproxy", "-auth-by=x")


def test_service_without_a_route(node):
    add_instance(node, "web-1")
    assert "publishes no route" in explain_row(node, "-as=gateway")


def test_instance_is_warming_up(node):
    add_instance(node, "web-1", Meta={"warmup": "60s"})
    assert "the instance has 1/5 of its weight" in explain_row(node, "-as=dns")


def test_invalid_address(node):
    add_instance(node, "web-1", Address="a..b")
    assert '"a..b" is neither an IP address nor a host name' in explain_row(node, "-as=dns")


def set_split(node, lookups=True, **percentages):
    groups = [{"Tag": tag, "Weight": weight} for tag, weight in percentages.items()]
    assert node.put("/v1/routes/split/web?force", {"Splits": groups, "Lookups": lookups}) is True


@pytest.mark.parametrize(("interface", "sender"), [("http", "The C library"), ("dns", "DNS")])
def test_split_for_lookups(node, interface, sender):
    def explain(*flags):
        return " ".join(node.output("explain", f"-as={interface}", *flags, "web").split())

    for number in (1, 2, 3):
        add_instance(node, f"web-{number}", Tags=[f"v{number}"])
    set_split(node, v1=0, v2=90, v9=10)
    output = explain()
    assert "1 of 3 instances" in output and "no share: the split gives the tag v1 0%" in output
    assert "no share: the instance has no tag of the split v1=0 v2=90 v9=10" in output
    assert f"v9=10. {sender} sends 0% to v1, 100% to v2, 0% to v9." in output
    assert "No instance passes in v9 (10%)" in output
    output = explain("-tag=v1")
    assert "does not apply to a lookup with a tag" in output and "no share" not in output
    set_split(node, lookups=False, v1=0, v2=100)
    output = explain()
    assert "3 of 3 instances" in output and "applies only to gateways" in output


def test_zone_rule_applies_within_each_group_of_a_split(node):
    for name, zone in (("v1-a", "a"), ("v1-b", "b"), ("v2-b", "b")):
        add_instance(node, name, Tags=[name[:2]], Meta={"zone-aware": "true", "zone": zone})
    set_split(node, v1=95, v2=5)
    result = node.get("/v1/x/explain?service=web&zone=a")
    assert {each["ID"] for each in result["Instances"] if each["In"]} == {"v1-a", "v2-b"}
    assert "0% of the healthy weight of v2" in result["ZoneNote"]


def test_unusable_address_gives_no_share_to_an_instance_outside_the_split(node):
    add_instance(node, "web-1")
    add_instance(node, "web-2", Tags=["v2"], Address="a..b")
    set_split(node, v2=100)
    assert not returned_ports(node, "dns", "")
    assert "no share" in explain_row(node, "-as=dns")


def test_udp_answer_limit(node):
    for number in range(5):
        add_instance(node, f"web-{number}")
    assert "receive 3 records over UDP" in node.output("explain", "-as=dns", "web")
    assert "over UDP" not in node.output("explain", "web")


def test_name_that_dns_cannot_resolve(node):
    add_instance(node, "web-1", Service="my.web")
    assert "DNS cannot resolve" in explain_row(node, "-as=dns", service="my.web")


def test_session_check(node):
    node.put(REGISTER, WEB)
    check = {
        "CheckID": "held",
        "Name": "Holds the lock",
        "Type": "session",
        "Status": "critical",
        "Definition": {"SessionName": "main"},
    }
    body = {"Node": "node1", "Address": "127.0.0.1", "SkipNodeUpdate": True, "Check": check}
    node.put("/v1/catalog/register", body)
    output = node.output("explain", "web")
    assert 'a session named "main"' in output
    assert_suggestion_fixes_it(node, output)


def test_ttl_check(node):
    node.put(REGISTER, {**WEB, "Check": {"TTL": "90s", "Status": "passing"}})
    node.put("/v1/agent/check/fail/service:web-1?note=db+down")
    output = node.output("explain", "web")
    assert "db down" in row(output)
    assert "the application must update the check at least every 1m30s." in output
    assert_suggestion_fixes_it(node, output)
    for ttl in ("1h", "10m", "1h10m", "10s"):
        node.put(REGISTER, {"Name": f"ttl-{ttl}", "Check": {"TTL": ttl}})
        assert f"at least every {ttl}." in node.output("explain", f"ttl-{ttl}")


def test_missing_permission(server):
    node = server(acl=True)
    add_instance(node, "web-1")
    create_policy(node, "nodes", 'node_prefix "" { policy = "read" }')
    create_policy(node, "services", 'service_prefix "" { policy = "read" }')
    nodes_only, services_only = create_token(node, "nodes"), create_token(node, "services")
    missing_rule = 'service "web" { policy = "read" }'
    path = "/v1/x/explain?service=web"

    output = node.output("explain", f"-accessor={nodes_only['AccessorID']}", "web")
    assert "lacks read permission on service web" in row(output) and missing_rule in output
    output = node.output("explain", f"-accessor={services_only['AccessorID']}", "web")
    assert "lacks read permission on node n1" in row(output) and 'node "n1" { policy' in output
    assert missing_rule in node.output("explain", "web", token=nodes_only["SecretID"], status=1)
    response = node.request("GET", path, token=nodes_only["SecretID"])
    assert (response.status, response.headers["X-Rollcall-Needs"]) == (403, missing_rule)

    # The endpoint reveals neither unreadable instances nor the permissions of other tokens.
    assert node.get(path, token=services_only["SecretID"])["Total"] == 0
    for_other_token = f"{path}&accessor={services_only['AccessorID']}"
    assert status_of(node, "GET", for_other_token, token=nodes_only["SecretID"]) == 403
    assert "lacks read permission on service web" in explain_row(node, "-as=dns")


def test_without_a_service_name_lists_unhealthy_services(server):
    node = server(config=HISTORY)
    node.put(REGISTER, {**WEB, "Address": "10.0.0.1", "Check": {"CheckID": "beat", "TTL": "10m"}})
    node.put("/v1/agent/check/pass/beat")
    assert node.output("explain") == "No service needs attention (2 registered)\n"
    add_instance(node, "db-1", Service="db")
    add_instance(node, "db-2", node="n2", Service="db", status="critical")
    degraded = "registered). Degraded: db (1 of 2 healthy)"
    until("db to be degraded", lambda: degraded in node.output("explain"), 30)
    node.put("/v1/agent/check/fail/beat?note=no%20disk")
    unhealthy = re.compile(r"^web +0 of 1 +\S+Z +no disk$", re.MULTILINE)
    until("web to be unhealthy", lambda: unhealthy.search(node.output("explain")), 30)
    assert "require a service name" in node.output("explain", "-tag=x", status=1)


def test_suggested_command_restores_a_deregistered_instance_and_its_node(server):
    node = server(config=HISTORY)
    add_instance(node, "web-1", node="n1")
    add_instance(node, "web-2", node="n2")
    set_node_check(node, "n2", "10.0.0.2", "disk", "passing")

    def definitions():  # restored checks start as critical
        entries = without_indexes(node.get("/v1/health/service/web"))
        return without_keys(entries, ("Status", "Output"))

    before = definitions()

    node.put("/v1/catalog/deregister", {"Node": "n2"})
    output = node.output("explain", "web")
    assert "1 of 1 " in output
    assert re.search(r"^web-2 +n2 +\S+Z +deregistered +127.0.0.1 at node1$", output, re.MULTILINE)
    run_in_shell(node, output.splitlines()[-1])
    assert definitions() == before
    output = node.output("explain", "web")
    assert "Deregistered" not in output and " no " in row(output, "web-2")

    for name in ("n1", "n2"):
        node.put("/v1/catalog/deregister", {"Node": name})
    output = node.output("explain", "web", status=1)
    assert "Its last instance, web-" in output
    suggestion = output.split("To restore the instance: ")[1].rstrip(")\n")
    run_in_shell(node, suggestion.splitlines()[-1])
    assert definitions() == before


@pytest.mark.parametrize("same_id", [False, True], ids=["distinct_ids", "same_id"])
def test_suggested_undo_restores_more_instances_than_are_shown(server, same_id):
    node = server(config=HISTORY)
    for number in range(1, 31):
        add_instance(node, "web" if same_id else f"web-{number}", node=f"n{number}")
    for number in range(2, 31):
        node.put("/v1/catalog/deregister", {"Node": f"n{number}"})
    result = node.get("/v1/x/explain?service=web")
    assert (len(result["Gone"]), result["GoneTotal"]) == (5, 29)
    assert result["Undo"].count("'web'") == (2 if same_id else 1)
    run_in_shell(node, result["Undo"])
    result = node.get("/v1/x/explain?service=web")
    assert (result["Total"], result["GoneTotal"]) == (30, 0)


def test_id_that_moves_to_another_service_is_not_replaced(server):
    node = server(config=HISTORY)
    for name in ("r1", "r2"):
        node.put(REGISTER, {"Name": "web", "ID": name})
    node.put("/v1/agent/service/deregister/r1")
    node.put(REGISTER, {"Name": "other", "ID": "r2"})
    node.put(REGISTER, {"Name": "web", "ID": "r3"})
    assert "'r1'" in node.get("/v1/x/explain?service=web")["Undo"]


@pytest.mark.parametrize("replacement", ["new", "web"], ids=["new_ids", "same_ids"])
def test_replaced_instances_get_no_undo(server, replacement):
    node = server(config=HISTORY)

    def deregister(service_id):
        node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": service_id})

    for number in range(8):
        add_instance(node, f"web-{number}")
    for number in range(8):
        deregister(f"web-{number}")
        add_instance(node, f"{replacement}-{number}")
    output = node.output("explain", "web")
    assert output.startswith("8 of 8 ") and not re.search("(?i)deregist|undo", output), output

    deregister(f"{replacement}-3")
    output = node.output("explain", "web")
    assert output.count(" deregistered  ") == 1 and "Warning" not in output, output
    assert output.endswith(f" 'web' '{replacement}-3'\n")


@pytest.mark.parametrize("kind", ["HTTP", "TCP"])
def test_failing_loopback_check_says_where_it_runs(node, kind):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    target = f"http://{address}/health" if kind == "HTTP" else address
    node.put(REGISTER, {**WEB, "Address": "127.0.0.1", "Check": {kind: target, "Interval": "1s"}})
    until("the first probe", lambda: "check failing" in explain_row(node))
    output = node.output("explain", "web")
    assert "127.0.0.1, which is the server or agent that runs it" in output
    assert "another host must use its own address" in output


def test_missing_dns_token(server):
    node = server(acl=True)
    for number in (1, 2, 3):
        add_instance(node, f"web-{number}")

    def dns_status():
        return dns.rcode.to_text(node.query("web.service.consul", tcp=True).rcode())

    def assert_diagnosis(text):
        output = node.output("explain", "-as=dns", "web")
        assert output.count(text) == 1 and "set-agent-token dns" in output
        assert "policy = " not in output and "anonymous" not in output
        output = node.output("dig", "web.service.consul")
        assert "status: NOERROR" in output and text in output
        assert f"different response: status {dns_status()}, answers: 0" in output

    assert_diagnosis("This server has no DNS token")

    body = {"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}
    for kind in ("default", "dns"):  # DNS uses the default token if it has none of its own
        token = node.put("/v1/acl/token", body)
        node.output("acl", "set-agent-token", kind, token["SecretID"])
        assert dns_status() == "NOERROR" and "3 of 3" in node.output("explain", "-as=dns", "web")
        assert "Warning" not in node.output("dig", "web.service.consul")

    limited = node.create_token('service "db" { policy = "read" }\nnode "n1" { policy = "read" }')
    output = node.output("dig", "web.service.consul", token=limited)
    assert "may receive more records" in output and "10.0.0.1" not in output

    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    assert_diagnosis("The DNS token of this server was deleted or has expired")

    node.output("acl", "set-agent-token", "dns", limited)
    assert 'service "web" { policy = "read" }' in node.output("explain", "-as=dns", "web")
    assert "DNS token cannot read all" in node.output("dig", "web.service.consul")


def test_check_that_has_not_run_yet(node):
    node.put(REGISTER, {**WEB, "Check": {"Name": "Ready", "TTL": "1h", "Notes": "See the wiki"}})
    assert "check pending: no result yet" in explain_row(node)
    assert "check pending: no result yet" in node.output("catalog", "instances", "web")
    node.put("/v1/agent/check/fail/service:web-1?note=db+down")
    assert "Ready: db down" in node.output("catalog", "instances", "web")
    assert "check failing: db down" in explain_row(node)


def test_warning_counts_as_healthy_with_and_without_a_service_name(node):
    for number in range(5):
        add_instance(node, f"web-{number}", status="passing" if number else "warning")
    until("web to be listed", lambda: "5 of 5" in node.output("explain"))
    headline = "5 of 5 instances of web are healthy, with warnings. 4 are returned by"
    assert node.output("explain", "web").startswith(headline)
    assert node.output("explain", "-as=dns", "web").startswith("5 of 5 instances of web are ret")


def test_critical_node_without_instances_is_listed(node):
    set_node_check(node, "switch-7", "10.0.0.7", "ping", "critical", Output="100% packet loss")
    listed = re.compile(r"^switch-7 +critical +\S+Z +100% packet loss$", re.MULTILINE)
    until("the node to be listed", lambda: listed.search(node.output("explain")))


def test_explain_in_a_degraded_cluster(cluster):
    a, b, c = cluster()
    b.put(REGISTER, {**WEB, "Check": {"TTL": "1h"}})
    c.put(REGISTER, {"Name": "db", "ID": "db-1"})

    # Only the server that runs the check accepts its update, and each server has its own port.
    output = a.output("explain", "web")
    assert f":{b.http_port}/v1/agent/check/pass/" in output
    assert_suggestion_fixes_it(a, output)

    c.kill()
    until("db to fail", lambda: b"node unreachable" in a.cli("explain", "db").stdout)
    assert f"force-leave '{c.name}'" in a.output("explain", "db")

    b.kill()
    until("the leader to be lost", lambda: a.get("/v1/status/leader") == "")
    for args, expected in (
        (("explain",), f"\n{c.name} "),
        (("explain", "db"), "node unreachable"),
        (("dig", "web.service.consul"), "answers: 1"),
    ):
        output = a.output(*args)
        assert expected in output and "Warning: the cluster has no leader" in output, output


def random_change(node, rng, zones=()):
    number, host = rng.randrange(12), rng.randrange(1, 4)
    addresses = ("", f"10.1.0.{number}", "x.example", "a..b", "fd00::1", "under_score")
    meta = {"route-w": "/w/*"}
    if zones:
        meta |= {"zone-aware": "true", "zone": rng.choice(zones)}
    add_instance(
        node,
        f"w{number}",
        node=f"n{host}",
        status=rng.choice(("passing", "passing", "warning", "critical", "odd")),
        Port=1000 + 10 * number + host,  # identifies the instance in every kind of response
        Tags=rng.choice(([], ["a"], ["A", "b"], ["b"])),
        Address=rng.choice(addresses),
        Meta=meta,
    )
    if rng.randrange(4) == 0:
        checks = (
            ("serfHealth", "critical"),
            ("_node_maintenance", "critical"),
            ("disk", "warning"),
            ("serfHealth", "passing"),
        )
        (check_id, status), host = rng.choice(checks), rng.randrange(1, 4)
        fields = {"Name": check_id, "Output": "output"}
        set_node_check(node, f"n{host}", f"10.0.0.{host}", check_id, status, **fields)
    elif rng.randrange(4) == 0:
        body = {
            "Node": f"n{rng.randrange(1, 4)}",
            "CheckID": rng.choice(("serfHealth", "_node_maintenance", "disk")),
        }
        node.request("PUT", "/v1/catalog/deregister", body)


def returned_ports(node, interface, tag):
    if interface == "http":
        entries = node.get("/v1/health/service/web?passing" + (f"&tag={tag}" if tag else ""))
        return {entry["Service"]["Port"] for entry in entries}
    if interface == "gateway":
        text = node.request("GET", "/v1/routes/render/nginx?service=web").text
        return set(map(int, re.findall(r"(?m)^\s*server \S*:(\d+)\b(?! down|.* backup)", text)))
    answer = node.query(f"{tag}.web.service.consul".lstrip("."), "SRV", tcp=True).answer
    assert all(rrset.rdtype == dns.rdatatype.SRV for rrset in answer)
    return {record.port for rrset in answer for record in rrset}


def random_split(node, rng):
    percentages = rng.choice(((100, 0), (95, 5), (50, 50)))
    tags = rng.sample(("a", "A", "b", "unused"), 2)
    set_split(node, rng.randrange(4) > 0, **dict(zip(tags, percentages, strict=True)))


@pytest.mark.parametrize("variant", ["default", "only_passing", "splits", "splits_and_zones"])
def test_explain_agrees_with_http_dns_and_gateways(server, seed, variant):
    only_passing = variant == "only_passing"
    zones = ("a", "a", "b", "c") if "zones" in variant else ()
    config = {"dns_config": {"only_passing": only_passing}, "locality": LOCALITY}
    node = server(config=config)
    rng = random.Random(seed + only_passing)
    queries = (("http", ""), ("http", "a"), ("dns", ""), ("dns", "a"), ("gateway", ""))
    for step in range(30):
        random_change(node, rng, zones)
        if "splits" in variant:
            random_split(node, rng)
        for interface, tag in queries:
            result = node.get(f"/v1/x/explain?service=web&as={interface}&tag={tag}")
            context = (step, interface, tag, result)
            included = [each for each in result["Instances"] if each["In"]]
            excluded = [each for each in result["Instances"] if not each["In"]]
            ports = {int(each["Address"].rpartition(":")[2]) for each in included}
            assert ports == returned_ports(node, interface, tag), context
            stages = result["Stages"]
            assert result["In"] == len(ports) == stages[-1]["Left"], context
            assert all(each["Stage"] == len(stages) for each in included), context
            assert all(each["Why"] for each in excluded), context
            assert all(0 < each["Stage"] < len(stages) for each in excluded), context
