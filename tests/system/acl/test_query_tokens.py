"""A prepared query whose stored token no longer works is an error that names the query."""

import json

import dns.edns
import dns.rcode
import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, client_options, until
from tests.system.acl.acl_dns import set_dns_token
from tests.system.datacenters.federation import (
    lookup,
    register,
    secondary,
    settings,
    wait_federated,
    wait_known,
)
from tests.system.status.problems import problems, wait_problem, wait_resolved

READ_NODES = 'node_prefix "" { policy = "read" } '
READ_CATALOG = READ_NODES + 'service_prefix "" { policy = "read" }'
READ_OLD_NODES = 'node_prefix "old-" { policy = "read" } service_prefix "" { policy = "read" }'
FOUND = ("NOERROR", ["10.0.0.1"])
MISSING, DENIED = "ACL not found", "Permission denied"
GONE = "does not exist or has expired"


def create_token(node, name, rules=READ_CATALOG, datacenters=None, **fields):
    policy = node.put("/v1/acl/policy", {"Name": name, "Rules": rules, "Datacenters": datacenters})
    return node.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}], **fields})


def set_rules(node, token, rules):
    policy = token["Policies"][0]
    node.put(f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules})


def create_query(node, name, token, service="web", failover=None, **fields):
    query = {"Name": name, "Token": token["SecretID"], **fields}
    query["Service"] = {"Service": service, "Failover": failover}
    return node.call("POST", "/v1/query", query)["ID"]


def execute(node, name):
    return node.request("GET", f"/v1/query/{name}/execute")


def dig(node, name, *options, **arguments):
    """Returns the status, the sorted record data and the warning of `rollcall dig`."""
    result = json.loads(node.output("dig", "-format=json", *options, name, **arguments))
    return result["Status"], sorted(each["Data"] for each in result["Answer"]), result["Warning"]


def add_instance(node, host, address, service="web", **fields):
    instance = {"Service": service, "Address": address, **fields}
    node.put("/v1/catalog/register", {"Node": host, "Address": address, "Service": instance})


def assert_works(node, name):
    until(f"the instance of {name}", lambda: lookup(node, f"{name}.query.consul") == FOUND)
    response = execute(node, name)
    assert response.headers["Content-Type"] == "application/json"
    assert len(response.json()["Nodes"]) == 1


def extended_error(node, name, kind="A"):
    response = node.query(name, kind, use_edns=0)
    assert response.rcode() == dns.rcode.REFUSED and not response.answer
    return next(each.text for each in response.options if each.otype == dns.edns.EDE)


def assert_fails(node, name, status, reason):
    until(f"the failure of {name}", lambda: execute(node, name).status == 403)
    assert execute(node, name).text.startswith(f"{status}: {reason}; ")
    for kind in ("A", "SRV"):
        assert extended_error(node, f"{name}.query.consul", kind) == reason


def start_server(server, **options):
    node = server(acl=True, **options)
    set_dns_token(node, node.create_token(READ_CATALOG))
    register(node, "web", "10.0.0.1")
    return node


def test_every_path_names_the_query_and_not_the_dns_token(server, client_agent):
    node = start_server(server)
    agent = client_agent([node], acl=True, config={"acl": {"tokens": {"agent": node.token}}})
    set_dns_token(agent, node.create_token(READ_CATALOG))
    token = create_token(node, "team")
    query_id = create_query(node, "front", token)
    template = {"Type": "name_prefix_match"}
    create_query(node, "any-", token, "${name.suffix}", Template=template)
    register(node, "alias", "10.0.0.2", Address="front.query.consul")

    def assert_all_fail(status, reason):
        for each in (node, agent):
            front = f'the token of prepared query "front" {reason} in dc1'
            assert_fails(each, "front", status, front)
            assert_fails(each, "any-web", status, front.replace("front", "any-"))
            assert extended_error(each, "alias.service.consul") == front
            warning = f"The lookup is refused because {front}. Update the query's Token."
            for name in ("front.query.consul", "alias.service.consul"):
                assert dig(each, name) == ("REFUSED", [], warning)
            assert dig(each, "any-web.query.consul")[:2] == ("REFUSED", [])
            assert lookup(each, "web.service.consul") == FOUND

    for each in (node, agent):
        assert_works(each, "front")
        assert_works(each, "any-web")
    set_rules(node, token, READ_NODES)
    assert_all_fail(DENIED, "lacks service:read or node:read")
    set_rules(node, token, READ_CATALOG)
    assert_works(agent, "front")
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    assert_all_fail(MISSING, GONE)

    assert wait_problem(node, "query_token", Subject="front")["Severity"] == "warning"
    node.wait_logged("Problem found", "condition=query_token", "front")
    for each in (node, agent):
        assert "dns_token" not in [problem["Condition"] for problem in problems(each)]
    repaired = {"Name": "front", "Token": node.token, "Service": {"Service": "web"}}
    node.put(f"/v1/query/{query_id}", repaired)
    assert_works(agent, "front")


def test_a_token_for_some_services(server):
    node = start_server(server)
    register(node, "db", "10.0.0.3")
    token = create_token(node, "team", READ_NODES + 'service "web" { policy = "read" }')
    create_query(node, "upper", token, "WEB")
    create_query(node, "any-", token, "${name.suffix}", Template={"Type": "name_prefix_match"})
    create_query(node, "other", token, "db")
    assert_works(node, "upper")
    unused = create_token(node, "unused", READ_NODES + 'service "cart" { policy = "read" }')
    create_query(node, "empty", unused, "CART")
    assert execute(node, "empty").json()["Nodes"] == []
    assert lookup(node, "empty.query.consul") == ("NXDOMAIN", [])
    assert_works(node, "any-web")
    index = node.request("GET", "/v1/query").headers["X-Consul-Index"]
    assert len(node.get(f"/v1/query/upper/execute?at={index}")["Nodes"]) == 1
    assert lookup(node, "any-db.query.consul") == ("NXDOMAIN", [])
    reason = 'the token of prepared query "other" lacks service:read or node:read in dc1'
    assert_fails(node, "other", DENIED, reason)


def test_a_token_that_hides_every_instance_raises_only_the_condition(server):
    node = start_server(server)
    token = create_token(node, "team", READ_OLD_NODES)
    create_query(node, "front", token)
    create_query(node, "any-", token, "${name.suffix}", Template={"Type": "name_prefix_match"})
    create_query(node, "empty", token, "cart")
    for name in ("any-", "front"):
        cause = wait_problem(node, "query_token", Subject=name)["Cause"]
        assert cause.startswith("A query returns no instances") and "lacks node:read" in cause
    assert "empty" not in [problem["Subject"] for problem in problems(node)]
    assert execute(node, "front").json()["Nodes"] == []
    assert lookup(node, "front.query.consul") == ("NXDOMAIN", [])
    assert dig(node, "front.query.consul") == ("NXDOMAIN", [], "")

    add_instance(node, "old-1", "10.0.0.7")
    wait_resolved(node, "query_token")
    assert dig(node, "front.query.consul") == ("NOERROR", ["10.0.0.7"], "")


def test_dig_shows_only_records_that_the_caller_can_read(server):
    node = start_server(server)
    add_instance(node, "old-1", "10.0.0.7")
    add_instance(node, "old-2", f"{node.name}.node.consul", "alias")
    token = create_token(node, "team")
    create_query(node, "front", token)
    create_query(node, "indirect", token, "alias")
    limited = node.create_token(READ_OLD_NODES)
    other = node.create_token(READ_NODES + 'service "db" { policy = "read" }')
    for dns_token in (node.create_token(READ_CATALOG), limited, other):
        set_dns_token(node, dns_token)
        assert dig(node, "front.query.consul") == ("NOERROR", ["10.0.0.1", "10.0.0.7"], "")
        status, records, warning = dig(node, "front.query.consul", token=limited)
        assert (status, records) == ("NOERROR", ["10.0.0.7"]) and warning.startswith("Your token")
        assert dig(node, "front.query.consul", token=other)[:2] == ("NXDOMAIN", [])
    assert len(dig(node, "indirect.query.consul")[1]) == 2
    assert dig(node, "indirect.query.consul", token=limited)[1] == [f"{node.name}.node.consul."]

    index = node.request("GET", "/v1/query").headers["X-Consul-Index"]
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    assert dig(node, "front.query.consul", f"-at={index}")[1] == ["10.0.0.1", "10.0.0.7"]


def test_a_refused_dig_does_not_blame_the_dns_token(server):
    node = start_server(server)
    assert dig(node, "web.service.consul", token=node.create_token(READ_NODES))[0] == "REFUSED"
    assert "dns_token" not in [problem["Condition"] for problem in problems(node)]


def test_dig_of_a_split_compares_the_same_group(server):
    node = start_server(server)
    add_instance(node, "new-1", "10.0.1.1", "api", Tags=["v2"])
    for number in (2, 3):
        add_instance(node, f"old-{number}", f"10.0.1.{number}", "api", Tags=["v1"])
    node.output("routes", "split", "-lookups", "api", "v1=50", "v2=50")
    note = "The service has a split for lookups, and this response is one random group."

    def warnings_by_size():
        results = [node.get("/v1/x/dns?name=api.service.consul") for _ in range(60)]
        return {(len(each["Answer"]), each["Warning"].removesuffix(note)) for each in results}

    assert dig(node, "api.service.consul")[2] == note
    assert warnings_by_size() == {(1, ""), (2, "")}
    output = node.output("dig", "api.service.consul", "SRV")
    assert "answers: 3" in output and "which these weights express" in output
    set_dns_token(node, node.create_token(READ_OLD_NODES))
    found = {(size, "DNS token cannot read" in text) for size, text in warnings_by_size()}
    assert found == {(1, True), (2, False)}


def test_only_a_reader_of_the_query_learns_its_name(server):
    node = start_server(server)
    token = create_token(node, "team")
    query_id = create_query(node, "merger", token)
    register(node, "alias", "10.0.0.2", Address=f"{query_id}.query.consul")
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    reason = f'the token of prepared query "{query_id[:8]}..." {GONE} in dc1'
    for spelling in (query_id, query_id.upper()):
        assert_fails(node, spelling, MISSING, reason)
    assert extended_error(node, "alias.service.consul") == reason

    wait_problem(node, "query_token", Subject="merger")
    for rules, is_shown in [
        ("", False),
        ('query "other" { policy = "read" }', False),
        ('query "merger" { policy = "read" }', True),
        ('acl = "write"', True),
    ]:
        secret = node.create_token(f'operator = "read" {rules}')
        assert ("merger" in node.cli("status", token=secret).stdout.decode()) == is_shown, rules


@pytest.mark.parametrize("has_split", [False, True], ids=["plain", "split"])
def test_a_service_omits_its_aliases_of_broken_queries(server, has_split):
    node = start_server(server)
    token = create_token(node, "team")
    create_query(node, "broken", token)
    create_query(node, "front", create_token(node, "other"))

    def add_alias(number, query, tag):
        instance = {"Service": "alias", "Address": f"{query}.query.consul", "Tags": [tag]}
        body = {"Node": f"host-{number:02}", "Address": "10.1.0.1", "Service": instance}
        node.put("/v1/catalog/register", body)

    for number in range(20):  # more than the aliases that a plan retains
        add_alias(number, "broken", "v1")
    add_alias(20, "front", "v2")
    if has_split:
        node.output("routes", "split", "-lookups", "alias", "v1=90", "v2=10")
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    for _ in range(30):
        records = [str(each[0]) for each in node.query("alias.service.consul").answer]
        assert records == ["front.query.consul.", "10.0.0.1"]
    assert f'"broken" {GONE}' in extended_error(node, "v1.alias.service.consul")


def test_an_expired_token_of_a_query_without_a_name(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = start_server(server, env=clocks.env)
    session = node.put("/v1/session/create", {"Checks": []})["ID"]
    query_id = create_query(node, "", create_token(node, "a", ExpirationTTL="1h"), Session=session)
    assert_works(node, query_id)
    clocks.set_wall(3700)
    until("the expiry", lambda: execute(node, query_id).status == 403)
    assert execute(node, query_id).text.startswith(MISSING)
    assert f'"{query_id[:8]}..."' in extended_error(node, f"{query_id}.query.consul")
    wait_problem(node, "query_token", Subject=f"{query_id[:8]}...")
    assert query_id not in node.log() + str(problems(node))
    node.delete(f"/v1/query/{query_id}")
    wait_resolved(node, "query_token")


def test_the_longest_error_fits_in_a_small_response(server):
    node = start_server(server, config={"datacenter": "d" * 60})
    name = ".".join(["n" * 59] * 4)
    create_query(node, name, create_token(node, "nothing", READ_NODES))
    options = [dns.edns.ECSOption("2001:db8::1", 128), dns.edns.GenericOption(dns.edns.NSID, b"")]
    response = node.query(f"{name}.query.consul", use_edns=0, payload=512, options=options)
    assert response.rcode() == dns.rcode.REFUSED and len(response.options) == 3


@pytest.mark.ci
def test_failover(server):
    primary = start_server(server, config=settings("dc1"))
    node = server(**secondary("dc2", primary))
    options = client_options(node, acl=True, config={"datacenter": "dc2"})
    options["config"]["acl"] = {"tokens": {"agent": MANAGEMENT_TOKEN}}
    agent = server(**options)
    wait_federated(primary, node)
    tokens = {
        "global": create_token(primary, "global"),
        "remote": create_token(primary, "remote", datacenters=["dc1"]),
        "local": create_token(node, "local", Local=True),
    }
    for name, token in tokens.items():
        wait_known(node, token["SecretID"])
        create_query(node, name, token, failover={"Datacenters": ["dc1"]})
    reason = 'the token of prepared query "{}" {}'.format
    for each in (node, agent):
        assert_works(each, "global")
        assert_works(each, "remote")
        assert_fails(each, "local", MISSING, reason("local", f"{GONE} in dc1"))
    wait_problem(node, "query_token", Subject="local")
    cause = wait_problem(node, "query_token", Subject="remote")["Cause"]
    assert cause.startswith("A query returns only instances of other datacenters")
    for name in ("global", "remote"):
        assert "The query has a failover" in dig(node, f"{name}.query.consul")[2]
    dns_token = create_token(primary, "dns")["SecretID"]
    wait_known(node, dns_token)
    set_dns_token(node, dns_token)
    register(node, "alias", "10.0.0.2", Address="remote.query.consul")
    assert str(node.query("alias.service.consul").answer[0][0]) == "remote.query.consul."
    register(node, "web", "10.0.0.1")
    assert_works(agent, "local")

    primary.delete(f"/v1/acl/token/{tokens['global']['AccessorID']}")
    primary.put("/v1/acl/policy/" + tokens["remote"]["Policies"][0]["ID"], {"Name": "remote"})
    for each in (node, agent):
        assert_fails(each, "global", MISSING, reason("global", f"{GONE} in dc2"))
        until("the denial", lambda each=each: execute(each, "remote").status == 403)
        assert '"remote" lacks service:read' in extended_error(each, "remote.query.consul")
