"""A suggested rule allows its request, grants nothing else, and reveals no hidden name.

Each row is sent with a token without rules, and then with one that has exactly the suggestion.
"""

import collections
import re
import urllib.parse
import uuid

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, client_options
from tests.system.acl.acl_feed import Feed
from tests.system.datacenters.federation import secondary, settings, wait_federated, wait_known

HEADER = "X-Acl-Missing-Rule"
NODE_ID = "11111111-2222-4333-8444-555555555555"
# `shows` is a part of the successful response. `rules` are the expected ones, in order.
Row = collections.namedtuple("Row", "request rules shows body", defaults=("", None))


def rule(kind, name, access="read"):
    return f'{kind} "{name}" {{ policy = "{access}" }}'


def kv(verb, key):
    return {"KV": {"Verb": verb, "Key": key}}


NODES, SERVICES = rule("node_prefix", ""), rule("service_prefix", "")
WEB, WRITE_WEB = rule("service", "web"), rule("service", "web", "write")
FOLDER = rule("key_prefix", "quote/")
ROWS = [
    Row("GET kv/quote/price", [rule("key", "quote/price")], "quote/price"),
    Row("GET kv/quote/?recurse", [FOLDER], "quote/price"),
    Row("GET kv/quote/?keys", [FOLDER], "quote/price"),
    Row("GET kv/quote/?recurse&index=1&wait=1s", [FOLDER], "quote/price"),
    Row("PUT kv/tmp/a", [rule("key", "tmp/a", "write")], "true", "1"),
    Row("DELETE kv/tmp/?recurse", [rule("key_prefix", "tmp/", "write")], "true"),
    Row(
        "PUT txn",
        [rule("key", "a", "write"), rule("key_prefix", "b/", "write"), rule("key", "c")],
        body=[kv("set", "a"), kv("delete-tree", "b/"), kv("set", "a"), kv("check-not-exists", "c")],
    ),
    Row("PUT txn", [rule("key", "quote/price")], "quote/price", [kv("get", "quote/price")]),
    Row(
        "PUT txn",
        [rule("key", "quote/price"), rule("key", "d", "write")],
        "quote/price",
        [kv("get-or-empty", "quote/price"), kv("set", "d")],
    ),
    Row("GET health/service/web", [NODES, WEB], "web-host"),
    Row("GET health/checks/web", [NODES, WEB], "web-host"),
    Row("GET catalog/service/web", [NODES, WEB], "web-host"),
    Row("GET health/node/web-host", [rule("node", "web-host")], "disk"),
    Row("GET catalog/node/web-host", [rule("node", "web-host")], "10.0.0.1"),
    Row("GET catalog/node-services/web-host", [rule("node", "web-host")], "10.0.0.1"),
    Row(
        "PUT catalog/register",
        [rule("node", "new-{id}", "write"), rule("service", "new", "write")],
        body={"Node": "new-{id}", "Address": "10.0.0.3", "Service": {"Service": "new"}},
    ),
    Row("GET session/node/web-host", [rule("session", "web-host")], "web-lease"),
    Row(
        "PUT session/create",
        [rule("session", "web-host", "write")],
        body={"Node": "web-host", "NodeChecks": ["disk"]},
    ),
    Row("PUT event/fire/deploy", [rule("event", "deploy", "write")], "deploy"),
    Row("GET event/list?name=deploy", [rule("event", "deploy")], "deploy"),
    Row(
        "POST query",
        [rule("query", "q-{id}", "write")],
        body={"Name": "q-{id}", "Service": {"Service": "web"}},
    ),
    Row("GET query/find-web/execute", [NODES, WEB], "web-host"),
    Row("GET routes?service=web", [WEB], "/web"),
    Row("GET routes/match?service=web&path=/web", [WEB], "/web"),
    Row("GET routes/service/web", [WEB], "/web"),
    Row("GET routes/render/nginx?service=web", [WEB, NODES], "10.0.0.1"),
    Row(
        "PUT routes/service/web/pin",
        [WRITE_WEB, rule("key", "routes/web/pin", "write")],
        body="GET /pinned",
    ),
    Row("DELETE routes/service/web/pin", [WRITE_WEB, rule("key", "routes/web/pin", "write")]),
    Row("DELETE routes/split/web", [WRITE_WEB, rule("key", "routes/web/_split", "write")]),
    Row("GET kubernetes/syncs?cluster=prod", [rule("key_prefix", "rollcall/kubernetes/prod/")]),
    Row("GET x/service/web", [NODES, WEB], '"Healthy":1'),
    Row("GET x/explain?service=web", [WEB, NODES], "web-host"),
    Row("GET x/events?service=web", [NODES, WEB], "web"),
    Row("GET x/events?node=web-host", [rule("node", "web-host")]),
    Row("GET x/events?key=quote/", [FOLDER], "quote/price"),
    Row("GET x/kv-history/quote/price", [rule("key", "quote/price")], "Index"),
]
# No suggestion may allow these requests, or make their responses show the hidden objects.
OTHER_READS = [
    "kv/?recurse",
    "catalog/services",
    "session/list",
    "event/list",
    "query",
    "routes",
]
OTHER_WRITES = {
    "kv/hidden/password": "1",
    "kv/quote/price": "1",
    "event/fire/hidden": "",
    "catalog/deregister": {"Node": "hidden-host"},
}


def populate(node):
    for name, address in (("web", "10.0.0.1"), ("hidden", "10.0.0.2")):
        host = {"Node": f"{name}-host", "Address": address, "ID": NODE_ID if name == "web" else ""}
        service = {"Service": name, "Port": 80, "Meta": {"route-main": f"GET /{name}"}}
        checks = [
            {"CheckID": "disk", "Name": "disk", "Status": "passing"},
            {"CheckID": "up", "Name": "up", "Status": "passing", "ServiceID": name},
        ]
        node.put("/v1/catalog/register", {**host, "Service": service, "Checks": checks})
        lease = {"Node": host["Node"], "Name": f"{name}-lease", "NodeChecks": ["disk"]}
        node.put("/v1/session/create", lease)
    node.call("POST", "/v1/query", {"Name": "hidden", "Service": {"Service": "hidden"}})
    node.call("POST", "/v1/query", {"Name": "find-web", "Service": {"Service": "web"}})
    for key in ("quote/price", "hidden/password", "quote-hidden"):
        node.put(f"/v1/kv/{key}", "7")


class Site:
    """An agent that receives the requests, and the server that holds their data."""

    def __init__(self, primary, entry, server, query=""):
        self.primary, self.entry, self.server, self.query = primary, entry, server, query

    def token(self, rules=""):
        links = []
        if rules:
            policy = self.primary.put("/v1/acl/policy", {"Name": uuid.uuid4().hex, "Rules": rules})
            links = [{"ID": policy["ID"]}]
        secret = self.primary.put("/v1/acl/token", {"Policies": links})["SecretID"]
        wait_known(self.server, secret)
        return secret

    def send(self, request, token, body=None):
        method, path = request.split()
        query = self.query and ("&" if "?" in path else "?") + self.query
        return self.entry.request(method, f"/v1/{path}{query}", body, token=token)


@pytest.fixture(scope="module")
def sites(module_server):
    primary = module_server(acl=True, config=settings("dc1"))
    config = {"datacenter": "dc1", "acl": {"tokens": {"agent": MANAGEMENT_TOKEN}}}
    agent = module_server(**client_options(primary, config, acl=True))
    remote = module_server(**secondary("dc2", primary))
    wait_federated(primary, remote)
    wait_known(remote, MANAGEMENT_TOKEN)
    for node in (primary, remote):
        populate(node)
        for name in ("deploy", "hidden"):
            node.put(f"/v1/event/fire/{name}")
    return {
        "server": Site(primary, primary, primary),
        "agent": Site(primary, agent, primary),
        "datacenter": Site(primary, primary, remote, "dc=dc2"),
    }


def expand(value, unique):
    if isinstance(value, dict):
        return {key: expand(each, unique) for key, each in value.items()}
    return value.replace("{id}", unique) if isinstance(value, str) else value


def follow_suggestion(site, request, body=None, rules=""):
    """Return the suggestion for a request, a token that has it, and the new response."""
    refusal = site.send(request, site.token(rules), body)
    suggestion = refusal.headers.get_all(HEADER)
    assert suggestion and len(suggestion) == 1, f"{refusal.status} {refusal.text}"
    token = site.token(f"{rules}\n{suggestion[0]}")
    response = site.send(request, token, body)
    assert (response.status, response.headers[HEADER]) == (200, None), response.text
    return suggestion[0], token, response


@pytest.mark.parametrize("where", ["server", "agent", "datacenter"])
@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.request)
def test_suggestion_allows_the_request_and_nothing_else(sites, row, where):
    site, unique = sites[where], uuid.uuid4().hex[:8]
    suggestion, token, response = follow_suggestion(site, row.request, expand(row.body, unique))
    assert suggestion == expand(" ".join(row.rules), unique)
    assert row.shows in response.text
    for path in OTHER_READS:
        assert "hidden" not in site.server.request("GET", f"/v1/{path}", token=token).text, path
    for path, body in OTHER_WRITES.items():
        assert site.server.request("PUT", f"/v1/{path}", body, token=token).status == 403, path


def test_suggestion_includes_the_service_if_the_token_reads_only_another_one(sites):
    suggestion, _, response = follow_suggestion(
        sites["server"], "GET health/service/web", rules=rule("service", "db")
    )
    assert suggestion == f"{NODES} {WEB}"
    assert "web-host" in response.text


@pytest.mark.parametrize(
    ("query", "rules", "shows"),
    [("key=quote/", [FOLDER], "quote/price"), ("service=web", [WEB, NODES], "web-host")],
)
def test_feed(sites, query, rules, shows):
    site = sites["server"]
    refusal = site.send(f"GET x/feed?{query}", site.token())
    assert (refusal.status, refusal.headers[HEADER]) == (403, " ".join(rules))
    feed = Feed(site.server, f"/v1/x/feed?{query}&from=1", site.token(refusal.headers[HEADER]))
    assert feed.response.status == 200
    feed.read_to()
    assert shows in site.send(f"GET x/events?{query}", site.token(" ".join(rules))).text


def test_recursive_undo(sites):
    site = sites["server"]
    site.server.put("/v1/kv/undo/a", "1")
    index = site.server.get("/v1/kv/undo/a")[0]["ModifyIndex"]
    for key in ("a", "b"):
        site.server.put(f"/v1/kv/undo/{key}", "2")
    request = f"PUT x/kv-undo/undo/?recurse&to={index}"
    suggestion, _, _ = follow_suggestion(site, request, rules=rule("key_prefix", "undo/"))
    assert suggestion.startswith(rule("key_prefix", "undo/", "write"))
    assert site.server.get("/v1/kv/undo/?keys") == ["undo/a"]


def test_list_policy(server):
    node = server(acl=True, config={"acl": {"enable_key_list_policy": True}})
    populate(node)
    site = Site(node, node, node)
    for request in ("GET kv/quote/?recurse", "GET kv/quote/?keys", "GET x/events?key=quote/"):
        suggestion, _, response = follow_suggestion(site, request)
        assert suggestion == rule("key_prefix", "quote/", "list")
        assert "quote/price" in response.text
    assert site.send("GET x/feed?key=quote/", site.token()).headers[HEADER] == suggestion


NAMES = ['a"b', "a\\", "a\nb\r\t\x1b\x7f", "a${b", 'a${"}', "größe\u202e\U0001f600", "a" * 1200]


@pytest.mark.parametrize("name", NAMES, ids=lambda name: ascii(name[:12]))
def test_any_name_is_written_in_full(sites, name):
    site = sites["agent"]
    body = [kv("set", f"odd/{name}/key")]
    suggestion, token, _ = follow_suggestion(site, "PUT txn", body)
    assert suggestion.isascii()
    assert suggestion.isprintable()
    assert site.send("PUT txn", token, [kv("set", f"odd/{name}/ke")]).status == 409

    suggestion, token, _ = follow_suggestion(site, "PUT txn", [kv("delete-tree", f"odd/{name}/")])
    assert site.send("PUT txn", token, [kv("set", f"odd/{name}")]).status == 409


@pytest.mark.parametrize("name", [b"a" * 2000, b"a\xff"], ids=["long", "invalid UTF-8"])
def test_name_that_no_header_can_hold_gets_no_rule(sites, name):
    site, path = sites["server"], urllib.parse.quote(name)
    token = site.token()
    refusal = site.send(f"DELETE kv/{path}?recurse", token)
    assert (refusal.status, refusal.headers[HEADER]) == (403, None)
    comment = site.send(f"GET kv/{path}?recurse", token).headers[HEADER]
    assert comment == "/* key:read for a name that is too long or is not valid text */"


def test_id_does_not_reveal_its_node(sites):
    site = sites["server"]
    session = site.server.get("/v1/session/node/web-host")[0]["ID"]
    token = site.token()
    for path, kind in ((f"session/info/{session}", "session"), (f"catalog/node/{NODE_ID}", "node")):
        comment = site.send(f"GET {path}", token).headers[HEADER]
        assert comment == f"/* {kind}:read for the node that this ID belongs to */"
    refusal = site.send(f"PUT session/destroy/{session}", token)
    assert (refusal.status, refusal.headers[HEADER]) == (403, None)


def test_successful_write_suggests_nothing(sites):
    site = sites["server"]
    session = site.server.get("/v1/session/node/web-host")[0]["ID"]
    body = {"Session": session, "Service": {"Service": "web"}}
    response = site.send("POST query", site.token(WEB), body)
    assert (response.status, response.headers[HEADER]) == (200, None)


def test_command_prints_a_whole_rule_or_none(sites):
    site = sites["server"]
    token = site.token()
    assert FOLDER in site.server.output("kv", "get", "-recurse", "quote/", token=token, status=1)
    for flags in (["-recurse"], []):
        output = site.server.output("kv", "get", *flags, "a" * 300, token=token, status=1)
        assert "a rule that is too long to show" in output


@pytest.mark.parametrize(
    ("command", "rules", "expected"),
    [
        ("lock -n=2 lk/a true", "", ["SESSION", rule("key_prefix", "lk/a/", "write")]),
        ("lock lk/b true", "", ["SESSION", rule("key", "lk/b/.lock", "write")]),
        ("lock -n=2 lk/c true", "SESSION", [rule("key_prefix", "lk/c/", "write")]),
        ("acl policy update -name=edited -description=new", "", ['acl = "write"']),
        ("acl policy delete -name=edited", "", ['acl = "write"']),
        ("operator autopilot set-config -max-trailing-logs=300", "", ['operator = "write"']),
        (
            "routes split -delete shop",
            "",
            [rule("service", "shop", "write"), rule("key", "routes/shop/_split", "write")],
        ),
        ("watch -type=key -key=quote/price", "", [rule("key", "quote/price")]),
        ("catalog services -node=web-host", "", [rule("node", "web-host"), SERVICES]),
    ],
)
def test_first_suggestion_allows_the_whole_command(sites, command, rules, expected):
    site = sites["server"]
    site.server.request("PUT", "/v1/acl/policy", {"Name": "edited"})
    site.server.output("routes", "split", "-force", "shop", "v1=100")
    session = rule("session", site.server.get("/v1/agent/self")["Config"]["NodeName"], "write")
    rules = rules.replace("SESSION", session)
    output = site.server.output(*command.split(), token=site.token(rules), status=1)
    suggestion = re.search(r"needs (?:this rule: |these rules: )?(.*)", output)[1]
    assert suggestion == " ".join(expected).replace("SESSION", session)
    site.server.output(*command.split(), token=site.token(f"{rules}\n{suggestion}"))


def test_services_of_a_readable_node_name_the_service_rule(sites):
    site = sites["server"]
    command = ["catalog", "services", "-node=web-host"]
    assert SERVICES in site.server.output(*command, token=site.token(NODES))
    assert site.server.output(*command, token=site.token(f"{NODES} {SERVICES}")) == "web\n"


def test_refused_dig_names_the_rules_and_the_dns_token(sites):
    site = sites["server"]
    output = site.server.output("dig", "web.service.consul", token="")
    assert "REFUSED" in output and f"{SERVICES} {NODES}" in output and "acl.tokens.dns" in output
    token = site.token(f"{SERVICES} {NODES}")
    assert "10.0.0.1" in site.server.output("dig", "web.service.consul", token=token)


def test_query_with_its_own_token_suggests_nothing(sites):
    site = sites["server"]
    query = {"Name": "own-token", "Token": MANAGEMENT_TOKEN, "Service": {"Service": "web"}}
    site.server.call("POST", "/v1/query", query)
    for path, status in (("own-token/execute", 200), ("absent/execute", 404)):
        response = site.send(f"GET query/{path}", site.token())
        assert (response.status, response.headers[HEADER]) == (status, None)
    response = site.send("GET query/find-web/explain", site.token(rule("query", "find-web")))
    assert (response.status, response.headers[HEADER]) == (200, None)
