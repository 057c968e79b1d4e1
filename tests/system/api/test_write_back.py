"""Every returned object is valid input, and writing it back changes nothing."""

import pytest

from tests.system.api import api_samples as samples
from tests.system.api.api_surface import OPENAPI

VOLATILE = {"ModifyIndex", "Seen", "LockIndex"}  # as in Consul, setting a key resets its LockIndex
NODE = {"Node": "n1", "SkipNodeUpdate": True}
AUTOPILOT = "/v1/operator/autopilot/configuration"
CATALOG = "/v1/catalog/register"
AGENT = "/v1/agent/service/register"


def same(value):
    return value


def one(response):
    return [response]


def member(name):
    return lambda rows: [row[name] for row in rows]


def txn(kind, **fields):
    return "/v1/txn", lambda value: [{kind: {"Verb": "cas", kind: value, **fields}}]


def catalog(kind):
    return CATALOG, lambda value: {**NODE, "Node": value.get("Node", "n1"), kind: value}


def in_place(path, query=""):
    return path + query, one, [(path, same)]


CHECK = [catalog("Check"), txn("Check")]
SERVICE = [catalog("Service"), txn("Service", Node="n1")]
KEY = [("/v1/txn", lambda value: [{"KV": {"Verb": "set", **value}}])]

# The read, a function that finds the objects in its response, and the writes with their bodies.
CASES = [
    ("/v1/health/node/n1", same, CHECK),
    ("/v1/health/checks/web", same, CHECK),
    ("/v1/health/state/any", same, CHECK),
    ("/v1/health/service/web", lambda rows: rows[0]["Checks"], CHECK),
    ("/v1/query/all/execute", lambda result: result["Nodes"][0]["Checks"], CHECK),
    ("/v1/agent/checks", dict.values, [catalog("Check")]),
    ("/v1/health/service/web", member("Service"), SERVICE),
    ("/v1/catalog/node/n1", lambda node: node["Services"].values(), SERVICE),
    ("/v1/catalog/node-services/n1", lambda node: node["Services"], SERVICE),
    ("/v1/agent/services", dict.values, [(AGENT, same)]),
    ("/v1/agent/service/local", one, [(AGENT, same), catalog("Service")]),
    ("/v1/agent/health/service/name/local", member("Service"), [(AGENT, same)]),
    ("/v1/catalog/nodes", same, [txn("Node")]),
    ("/v1/health/service/web", member("Node"), [txn("Node")]),
    ("/v1/kv/locked", same, KEY),
    ("/v1/coordinate/node/n1", same, [("/v1/coordinate/update", same)]),
    ("/v1/session/info/{create}", same, [("/v1/session/create", same)]),
    ("/v1/query/{query}", same, [("/v1/query/{query}", same)]),
    ("/v1/routes/gateways", same, [("/v1/routes/gateways/edge", same)]),
    in_place("/v1/acl/token/{token}"),
    in_place("/v1/acl/token/{token}", "?expanded=true"),
    in_place("/v1/acl/policy/{policy}"),
    in_place("/v1/acl/role/{role}"),
    in_place("/v1/acl/auth-method/m"),
    in_place("/v1/acl/binding-rule/{binding-rule}"),
    in_place(AUTOPILOT),
    in_place("/v1/routes/service/web/0"),
    in_place("/v1/routes/service/web/1"),
    in_place("/v1/routes/policy"),
    ("/v1/routes/split/web", one, [("/v1/routes/split/web?force", same)]),
]
# Paths whose PUT body is not the JSON object that their GET returns.
OTHER_BODIES = {"/v1/kv/", "/v1/snapshot", "/v1/x/permissions", "/v1/operator/keyring"}
OTHER_BODIES |= {"/v1/x/maintenance"}


@pytest.fixture(scope="module")
def state(module_server):
    """Return a server that has objects of every kind, and their IDs."""
    node, ids = module_server(acl=True), {}
    session = node.put("/v1/session/create", {})["ID"]
    bodies = samples.bodies(node.server_address, session)
    kinds = ("policy", "role", "token", "auth-method", "binding-rule")
    paths = [f"/v1/acl/{kind}" for kind in kinds]
    for path in (*paths, CATALOG, "/v1/coordinate/update", "/v1/session/create", AUTOPILOT):
        for body in bodies[path]:
            if isinstance(created := node.put(path, body), dict):
                ids[path.split("/")[-1]] = created.get("AccessorID") or created.get("ID")
    node.put(AGENT, {**bodies[AGENT][0], "ID": "local", "Name": "local"})
    for query in ({"Name": "all", "Service": {"Service": "local"}}, bodies["/v1/query"][1]):
        ids["query"] = node.request("POST", "/v1/query", query).json()["ID"]
    for until in ("2099-01-01T00:00:00Z", ""):
        node.put("/v1/x/maintenance", {"Service": "web", "Enable": True, "Until": until})
    for number, route in enumerate(bodies["/v1/routes/service/"]):
        node.put(f"/v1/routes/service/web/{number}", route)
    node.put("/v1/routes/gateways/edge", bodies["/v1/routes/gateways/"][0])
    node.put("/v1/routes/policy", {"Rules": [{"Service": "web", "Kong": {}}]})
    node.put("/v1/routes/split/web?force", {"Splits": [{"Tag": "v1", "Weight": 100}]})
    node.put(f"/v1/kv/locked?acquire={session}&flags=1", "value")
    return node, ids


@pytest.mark.parametrize(("read", "find", "writes"), CASES, ids=[case[0] for case in CASES])
def test_returned_objects_can_be_written_back(state, read, find, writes):
    node, ids = state

    def objects():
        return list(find(node.get(read.format(**ids))))

    def content():
        return [{key: each[key] for key in each.keys() - VOLATILE} for each in objects()]

    before = content()
    assert before
    for path, body in writes:
        for each in objects():
            node.put(path.format(**ids), body(each))
        assert content() == before


def test_table_has_every_path_that_is_read_and_written():
    written = {path for _, _, writes in CASES for path, _ in writes} | OTHER_BODIES
    for path, item in OPENAPI["paths"].items():
        if "get" in item and "requestBody" in item.get("put", {}):
            assert any(each.startswith(path.split("{")[0]) for each in written), path


@pytest.mark.parametrize(
    "definition", [{"Until": "soon"}, {"Deadline": '"'}, {"Period": "all"}, {"Period": "1" * 65}]
)
def test_invalid_maintenance_definition_is_rejected(state, definition):
    check = {"CheckID": "_service_maintenance:web-1", "Definition": definition}
    assert state[0].request("PUT", CATALOG, {**NODE, "Check": check}).status == 400
