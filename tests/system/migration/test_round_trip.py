"""Random objects keep every field on the way from Consul and back, or the move names them."""

import gzip
import json

import pytest

from tests.support.harness import until
from tests.system.acl.jwt_login import bind_service, create_method, generate_key, public_key, sign
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, records_of
from tests.system.migration.following import (
    CURRENT,
    RECENT,
    STAND_IN,
    STATUS,
    follow,
    hand_back,
    take_over,
    wait_status,
)
from tests.system.migration.random_state import JWT_CONFIG, RandomState

NO_PROBES = {"external_probe": False}  # the checks name documentation addresses
ACL_KINDS = {
    "tokens": ("token", "AccessorID"),
    "policies": ("policy", "ID"),
    "roles": ("role", "ID"),
    "auth-methods": ("auth-method", "Name"),
    "binding-rules": ("binding-rule", "ID"),
}
# Each cluster computes these. A key keeps its indexes, because a check-and-set uses them.
COMPUTED = {"Hash", "CreateIndex", "ModifyIndex", "LastChange"}
# The ends of the paths of the fields that RandomState leaves empty in Consul's records.
UNFILLED = (
    *(".PeerName", "Service.Peer", ".PeerMeta"),  # of peerings
    *(".Namespace", ".SamenessGroup"),  # of Consul Enterprise
    *(
        ".SidecarService",
        ".LocallyRegisteredAsSidecar",
        ".MutualTLSMode",
        ".IngressHosts",
    ),  # of agents
    *(
        "node.Checks",
        "node.SkipNodeUpdate",
        "node.Token",
        "session.Checks",
        ".ExpirationTTL",
    ),  # of requests
    "node.Locality",  # Consul 1.16.4 omits it from snapshots, so only the take-over has it
    "token.AuthMethod",  # the sample "acl" has a token from a login
)
RECORDS = {0: "node", 2: "key", 3: "session", 7: "query", 17: "token", 19: "policy", 23: "role"}
RECORDS |= {25: "rule", 27: "method"}


def responses(api, prefix):
    """Return the responses that show the objects of a RandomState, by their path."""

    def own(path, field):
        return [item for item in api.get(path) if item[field].startswith(prefix)]

    found = {"/v1/catalog/nodes": own("/v1/catalog/nodes", "Node")}
    found["/v1/query"] = own("/v1/query", "Name")
    paths = [f"/v1/kv/{prefix}?recurse"]
    for node in found["/v1/catalog/nodes"]:
        paths += [f"/v1/{kind}/node/{node['Node']}" for kind in ("catalog", "health", "session")]
    for name in api.get("/v1/catalog/services"):
        if name.startswith(prefix):
            paths += [f"/v1/catalog/service/{name}", f"/v1/health/service/{name}"]
            paths += [f"/v1/health/service/{name}?passing"]
    for plural, (singular, key) in ACL_KINDS.items():
        paths += [f"/v1/acl/{singular}/{item[key]}" for item in api.get(f"/v1/acl/{plural}")]
    return found | {path: api.get(path) for path in paths}


def comparable(value, is_exact):
    """Remove the computed fields, and sort the lists of objects.

    Unless is_exact, also remove the empty fields, which Consul's versions show differently, and the
    virtual address that Consul adds to an instance of its mesh.
    """
    if isinstance(value, list):
        items = [comparable(item, is_exact) for item in value]
        is_unordered = any(isinstance(item, dict) and "CreateIndex" in item for item in value)
        return sorted(items, key=json.dumps) if is_unordered else items
    if not isinstance(value, dict):
        return value
    if str(value.get("ID")).startswith("00000000-") and "Rules" in value:
        return value["Name"]  # each program has its own text for a built-in policy
    skipped = () if "LockIndex" in value else COMPUTED
    kept = {
        key: item if key in {"Config", "Arguments"} else comparable(item, is_exact)
        for key, item in sorted(value.items())
        if key not in skipped
    }
    if is_exact:
        return kept
    return {key: item for key, item in kept.items() if item and key != "consul-virtual"}


def differences(found, expected, path):
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        found, expected = dict(enumerate(found)), dict(enumerate(expected))
    if isinstance(found, dict) and isinstance(expected, dict):
        for key in found | expected:
            yield from differences(found.get(key, ...), expected.get(key, ...), f"{path}.{key}")
    elif found != expected:
        yield f"{path}: {found!r:.200}, not {expected!r:.200}"


def assert_responses(api, prefix, expected, is_exact=False):
    found = responses(api, prefix)
    found = comparable({path: found.get(path) for path in expected}, is_exact)
    lines = list(differences(found, comparable(expected, is_exact), ""))
    assert not lines, "\n".join(lines[:20])


def note_fields(value, path, is_filled):
    """Note for the path of each field in value whether it has a value anywhere."""
    for item in value if isinstance(value, list) else [value]:
        for key, member in item.items() if isinstance(item, dict) else ():
            is_filled[f"{path}.{key}"] = is_filled.get(f"{path}.{key}") or bool(member)
            if key not in {"Config", "Arguments", "Meta", "NodeMeta"}:
                note_fields(member, f"{path}.{key}", is_filled)


def assert_all_fields_are_filled(archive):
    is_filled = {}
    for kind, body in records_of(archive)[1]:
        if kind in RECORDS:
            note_fields(body, RECORDS[kind], is_filled)
    assert not [
        path for path, filled in is_filled.items() if not filled and not path.endswith(UNFILLED)
    ]


@pytest.mark.long
@pytest.mark.consuls(CURRENT)
def test_objects_of_consul_are_equal_after_each_move(real_consul, server, seed):
    consul = real_consul(acl=True)
    RandomState(consul, seed, "old").write(rounds=8)
    before = responses(consul, "old")
    archive = consul.request("GET", "/v1/snapshot").body
    assert_all_fields_are_filled(archive)

    restored = server(acl=True, config=NO_PROBES)
    assert "Warnings" not in restored.output("snapshot", "restore", "-", stdin=archive)
    restored.token = CONSUL_TOKEN
    assert_responses(restored, "old", before)

    node = server(acl=True, config=NO_PROBES)
    follow([node], consul)
    # Until the take-over, the mirror has no link from a query to its session.
    assert_responses(node, "old", {k: v for k, v in before.items() if k != "/v1/query"})
    consul.put("/v1/catalog/register", external(Node="old-located", Locality={"Zone": "a"}))
    before = responses(consul, "old")
    take_over(node, consul)
    assert_responses(node, "old", before)

    RandomState(node, seed, "new").write(rounds=8)
    written = responses(node, "new")
    assert "Consul has all data again" in hand_back(node, consul)
    assert_responses(consul, "old", before, is_exact=True)
    assert_responses(consul, "new", written)
    assert_responses(node, "new", written)


@pytest.mark.ci
@pytest.mark.consuls(*RECENT)
def test_instances_of_rollcall_are_equal_in_consul(start_consul, server, seed):
    consul = start_consul(host=False)
    node = server(acl=True)
    follow([node], consul)
    state = RandomState(node, seed, "own")
    for state.round in range(4):
        for service in state.services():
            check = {"TTL": "1h", "Status": state.status(), "Notes": state.text()}
            service.pop("SocketPath", None)  # an agent accepts it only without a port
            node.put(
                "/v1/agent/service/register", service | {"Name": service["ID"], "Check": check}
            )

    def instances(services, checks):
        statuses = {c["CheckID"]: (c["Status"], c["Notes"]) for c in checks if c.get("ServiceID")}
        return {s["ID"]: comparable(s, False) for s in services if s["ID"] != "consul"}, statuses

    def exported():
        nodes = {each["Node"]: each for each in consul.get("/v1/internal/ui/nodes")}
        found = nodes[f"{node.name}-rollcall"]
        return instances(found["Services"] or [], found["Checks"])

    services = node.get(f"/v1/catalog/node/{node.name}")["Services"].values()
    expected = instances(services, node.get(f"/v1/health/node/{node.name}"))
    until("the export", lambda: exported()[1] == expected[1])
    assert exported() == expected
    until("equal clusters", lambda: node.get(STATUS)["Mirror"]["Differences"] == 0)
    take_over(node, consul)
    hand_back(node, consul)
    assert exported() == expected


@pytest.fixture
def consul(start_consul):
    return start_consul(host=False)


@pytest.fixture
def node(consul, server):
    """A server that has taken over."""
    started = server(acl=True, config=NO_PROBES)
    follow([started], consul)
    take_over(started, consul)
    return started


@pytest.mark.consuls(STAND_IN)
def test_the_snapshot_of_a_hand_back_has_every_field(node, consul, server, seed):
    RandomState(node, seed, "new").write(rounds=2)
    written = responses(node, "new")
    hand_back(node, consul)
    reader = server(acl=True, config=NO_PROBES)
    reader.output("snapshot", "restore", "-", stdin=consul.restored)
    reader.token = CONSUL_TOKEN
    assert_responses(reader, "new", written)


def external(**fields):
    return {"Node": "db", "Address": "192.0.2.9", **fields}


PORTS = [{"Name": "sql", "Port": 5432, "Default": True}]
TEMPLATED = [{"TemplateName": "builtin/dns"}]
METHOD = {"Name": "m", "Type": "jwt", "Config": JWT_CONFIG}
# The path and the body that create an object, and the words with which the hand-back names it.
NOT_IN_CONSUL_1_16 = [
    (
        "catalog/register",
        external(Service={"Service": "a", "Ports": PORTS}),
        'Ports of the instance "a" on db',
    ),
    (
        "catalog/register",
        external(Service={"Service": "b", "Proxy": {"MutualTLSMode": 5}}),
        'Proxy of the instance "b" on db',
    ),
    (
        "catalog/register",
        external(Check={"Name": "c", "Definition": {"SessionName": "s"}}),
        'SessionName of the check "c" on db',
    ),
    (
        "acl/role",
        {"Name": "r", "TemplatedPolicies": TEMPLATED},
        'TemplatedPolicies of the role "r"',
    ),
    (
        "acl/auth-method",
        METHOD | {"TokenNameFormat": "n"},
        'TokenNameFormat of the auth method "m"',
    ),
]


@pytest.mark.ci
@pytest.mark.consuls(*RECENT)
def test_a_hand_back_that_would_lose_a_field_is_refused(node, consul):
    created = [node.put(f"/v1/{path}", body) for path, body, _ in NOT_IN_CONSUL_1_16]
    node.put("/v1/kv/new", "1")
    node.put("/v1/agent/service/register", {"Name": "own", "Ports": PORTS})
    output = hand_back(node, consul, status=1)
    assert not [words for *_, words in NOT_IN_CONSUL_1_16 if words not in output], output
    assert "Consul 1.16 cannot store 5 fields" in output and "Rollcall still has all data" in output
    assert consul.request("GET", "/v1/kv/new").status == 404

    node.put("/v1/catalog/deregister", {"Node": "db"})
    node.delete(f"/v1/acl/role/{created[3]['ID']}")
    node.delete("/v1/acl/auth-method/m")
    output = hand_back(node, consul)
    assert 'Ports of the instance "own"' in output and "all data" not in output
    assert node.get("/v1/health/service/own")[0]["Service"]["Ports"] == PORTS


@pytest.mark.long
@pytest.mark.consuls(CURRENT)
def test_consul_restores_mesh_settings_that_its_api_would_reject(node, consul):
    """Consul's leader exits if it cannot store a record of a snapshot."""
    incomplete = [
        {"Kind": "connect-proxy"},
        {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "a", "Upstreams": [{}]}},
        {"Kind": "connect-proxy", "Proxy": {"Upstreams": [{"DestinationName": "a"}]}},
        {"Kind": "unknown", "Proxy": {"Mode": "unknown"}},
        {"Connect": {"Native": True, "PeerMeta": {"SNI": ["a"]}}},
    ]
    for number, fields in enumerate(incomplete):
        node.put("/v1/catalog/register", external(Service={"Service": f"s{number}", **fields}))
    hand_back(node, consul)
    assert len(consul.get("/v1/catalog/node/db")["Services"]) == len(incomplete)


@pytest.mark.long
@pytest.mark.consuls(CURRENT)
@pytest.mark.parametrize(
    "service",
    [{"Service": '${name.suffix == "" ? "a" : name.suffix}'}, {"Service": "a", "Peer": "other"}],
    ids=["template", "peer"],
)
def test_a_query_whose_results_would_change_prevents_the_take_over(consul, server, service):
    node = server(acl=True)
    follow([node], consul)
    body = {"Name": "choice", "Template": {"Type": "name_prefix_match"}, "Service": service}
    query = consul.call("POST", "/v1/query", body)["ID"]
    wait_status(node, Error=query)
    assert query in take_over(node, consul, status=1)
    consul.delete(f"/v1/query/{query}")
    take_over(node, consul)


@pytest.mark.ci
@pytest.mark.consuls(STAND_IN)
def test_a_kubernetes_method_returns_without_the_keys_that_consul_rejects(node, consul):
    keys = {"JWTValidationPubKeys": JWT_CONFIG["JWTValidationPubKeys"], "BoundAudiences": ["a"]}
    method = {"Name": "pods", "Type": "kubernetes"}
    node.put("/v1/acl/auth-method", method | {"Config": keys})
    assert 'ServiceAccountJWT of the auth method "pods"' in hand_back(node, consul, status=1)

    config = {"Host": "https://192.0.2.1", "CACert": "certificate", "ServiceAccountJWT": "a.b.c"}
    node.put("/v1/acl/auth-method/pods", method | {"Config": keys | config})
    hand_back(node, consul)
    records = records_of(consul.restored)[1]
    assert [body["Config"] for kind, body in records if kind == 27 and body["Name"] == "pods"] == [
        config
    ]
    node.wait_logged("a setting that only Rollcall uses", 'auth method "pods"')


@pytest.mark.ci
@pytest.mark.consuls(STAND_IN)
def test_a_hand_back_refuses_a_split_for_lookups(node, consul):
    path = "/v1/routes/split/orders"
    node.put(f"{path}?force", {"Splits": [{"Tag": "v1", "Weight": 100}], "Lookups": True})
    assert 'Lookups of the traffic split "orders"' in hand_back(node, consul, status=1)
    node.put(path, {"Lookups": False})
    hand_back(node, consul)


@pytest.mark.ci
@pytest.mark.consuls(*RECENT)
def test_a_hand_back_keeps_logins_and_refuses_ids_that_differ_in_case(node, consul, tmp_path):
    key = generate_key(tmp_path / "key")
    create_method(node, "logins", {"JWTValidationPubKeys": [public_key(key)]})
    bind_service(node, "logins", "web")
    login = {"AuthMethod": "logins", "BearerToken": sign(key, {})}
    token = node.call("POST", "/v1/acl/login", login, token=None)
    for service_id in ("Job", "job"):
        node.put("/v1/catalog/register", external(Service={"ID": service_id, "Service": "job"}))
    assert '1 field: The case of the ID of the instance "job"' in hand_back(node, consul, status=1)
    node.put("/v1/catalog/deregister", {"Node": "db", "ServiceID": "job"})
    assert "Consul has all data again" in hand_back(node, consul)
    assert token["SecretID"].encode() in gzip.decompress(consul.request("GET", "/v1/snapshot").body)
