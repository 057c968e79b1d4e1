"""snapshot restore, inspect and decode read the snapshots of Consul."""

import json

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.migration.consul_snapshots import (
    AUTH_METHOD,
    KV,
    POLICY,
    QUERY,
    REGISTER,
    SAMPLES,
    SESSION,
    TOKEN,
    answers_of,
    archive_of,
    extended,
    record,
    secrets_by_description,
    snapshot_of,
    state_of,
)

NAMES = ["plain", "agents", "acl"]
NO_PROBES = {"external_probe": False}  # a sample has external checks of documentation addresses
EXPIRED_TOKEN = "a0d45cc2-2863-5d8f-df66-95795dda2bd9"
LEADER_SESSION = "c6fec19b-39b3-4256-eac7-bba6debcdd00"
UUID = "12345678-1234-1234-1234-123456789abc"
# The paths of dropped data.
DROPPED = ("/v1/config/", "/v1/coordinate/", "/v1/operator/", "/service/consul", EXPIRED_TOKEN)
BUILTIN_POLICY = "00000000-0000-0000-0000-00000000000"


def start(server, acl=False, **options):
    return server(acl=acl, config=NO_PROBES, **options)


def restore(node, archive, *flags, status=0):
    """Restore a sample, given by its name, or the bytes of an archive."""
    data = snapshot_of(archive).read_bytes() if isinstance(archive, str) else archive
    output = node.output("snapshot", "restore", *flags, "-", stdin=data, status=status)
    if node.token and status == 0:
        node.token = secrets_by_description()["Initial Management Token"]
    return output


def is_foreign(item, own_node):
    """Return whether an item of a list exists on only one side."""
    if not isinstance(item, dict):
        return False
    return (
        item.get("Node") == own_node
        or item.get("AccessorID") == EXPIRED_TOKEN
        or item.get("SecretID") == MANAGEMENT_TOKEN
    )


def comparable(value, own_node):
    """Remove the differences that are unrelated to the restore, and Consul's own service."""
    if isinstance(value, list):
        items = [comparable(item, own_node) for item in value if not is_foreign(item, own_node)]
        unordered = all(isinstance(item, str) or "AccessorID" in item for item in items)
        return sorted(items, key=json.dumps) if unordered else items
    if not isinstance(value, dict):
        return value
    value = dict(sorted(value.items()))
    if "NodeChecks" in value:  # Rollcall lists the checks of the older field there
        value["NodeChecks"] = sorted({*value["NodeChecks"], *value.pop("Checks", [])})
    if str(value.get("ID")).startswith(BUILTIN_POLICY):
        return value["Name"]
    kept = {k: comparable(v, own_node) for k, v in value.items() if k not in {"Hash", "consul"}}
    return {key: item for key, item in kept.items() if item}  # Consul versions omit different ones


@pytest.mark.parametrize("sample", NAMES)
def test_responses_equal_those_of_consul(server, sample):
    node = start(server, acl=sample == "acl")
    restore(node, sample)
    compared = {p: a for p, a in answers_of(sample).items() if not any(d in p for d in DROPPED)}
    assert len(compared) > 15
    for path, answer in compared.items():
        response = node.request("GET", path)
        assert response.status == answer["status"], path
        assert int(response.headers["X-Consul-Index"]) >= answer["index"], path
        if response.status == 200:
            ours, theirs = response.json(), answer["body"]
            assert comparable(ours, node.name) == comparable(theirs, node.name), path


@pytest.mark.parametrize("sample", NAMES)
def test_inspect_prints_the_table_of_consul(module_node, sample):
    result = module_node.cli("snapshot", "inspect", snapshot_of(sample))
    assert result.stdout == (SAMPLES / sample / "inspect.txt").read_bytes()
    assert b"Autopilot configuration: 1 record\n" in result.stderr


def test_decode_prints_the_entries_without_secrets(module_node):
    result = module_node.cli("snapshot", "decode", snapshot_of("acl"))
    lines = [json.loads(line) for line in result.stdout.splitlines()]
    keys = [line["Data"] for line in lines if line["Type"] == "KVS"]
    assert keys == answers_of("acl")["/v1/kv/?recurse"]["body"]
    assert sum(line["Type"] == "ACLToken" for line in lines) == 9
    secrets = set(secrets_by_description().values()) - {"anonymous"}
    assert not [secret for secret in secrets if secret.encode() in result.stdout + result.stderr]


def test_tokens_keep_their_permissions_and_stay_secret(server):
    node = start(server, acl=True)
    output = restore(node, "acl")
    assert "Configuration entries and intentions: 2 records" in output
    node.wait_logged("Dropped records of the Consul snapshot", "kind=config-entries count=2")
    expired = secrets_by_description()["expires"]
    for name, answer in answers_of("acl", "answers-by-token.json").items():
        *_, secret, path = name.split(" ")
        response = node.request("GET", path, token=None if secret == "-" else secret)
        assert response.status == (403 if secret == expired else answer["status"]), name
        if response.status == 200:
            ours, theirs = response.json(), answer["body"]
            assert comparable(ours, node.name) == comparable(theirs, node.name), name
    assert node.request("PUT", "/v1/acl/bootstrap", token=None).status == 403

    node.stop()
    stored = b"".join(path.read_bytes() for path in node.directory.rglob("*") if path.is_file())
    secrets = set(secrets_by_description().values()) - {"anonymous"}
    assert not [secret for secret in secrets if secret.encode() in stored + output.encode()]


def test_sessions_and_locks_keep_working(server):
    node = start(server)
    short = {"ID": UUID, "Node": "host-a", "TTL": "1s", "Behavior": "delete"}
    held = {"Key": "short", "Session": UUID, "LockIndex": 1}
    restore(node, extended("agents", record(SESSION, short), record(KV, held)))
    [lock] = [e for e in node.get("/v1/kv/?recurse") if e.get("Session") == LEADER_SESSION]
    path, rival = f"/v1/kv/{lock['Key']}", node.put("/v1/session/create")["ID"]
    assert node.put(f"/v1/session/renew/{LEADER_SESSION}")[0]["TTL"] == "1h"
    assert node.put(f"{path}?acquire={rival}") is False
    assert node.put(f"{path}?cas={lock['ModifyIndex']}", "new") is True
    assert node.put(f"{path}?release={LEADER_SESSION}") is True
    assert node.put(f"{path}?acquire={rival}") is True
    until("the expiry of a TTL", lambda: node.request("GET", "/v1/kv/short").status == 404)


def health_of(node, name):
    checks = node.get(f"/v1/health/node/{name}")
    return {check["CheckID"]: check["Status"] for check in checks}


def test_an_agent_claims_its_node_and_keeps_its_sessions(server, client_agent):
    node = start(server)
    restore(node, "agents")
    saved = node.get("/v1/catalog/node/host-a")["Node"]
    agent = client_agent(node, name="host-a", config={"node_id": saved["ID"]}, start=False)
    agent.config["services"] = [{"id": "orders-host-a", "name": "orders", "port": 8080}]
    agent.start()

    def services():
        return set(node.get("/v1/catalog/node/host-a")["Services"])

    until("the removal of unknown instances", lambda: services() == {"orders-host-a"})
    until("the removal of checks", lambda: health_of(node, "host-a") == {"serfHealth": "passing"})
    until("the claim", lambda: "host-a" in node.output("members"))
    assert node.get(f"/v1/session/info/{LEADER_SESSION}")


def test_unclaimed_nodes_fail_after_the_grace_period_under_a_new_leader(cluster):
    servers = cluster(config=NO_PROBES)
    leader = servers.leader()
    follower = next(each for each in servers if each is not leader)
    restore(follower, "agents", "-health-grace=3s")
    leader.kill()
    servers.leader()
    for name in ("host-a", "host-b", "server-1"):
        until(name, lambda name=name: health_of(follower, name)["serfHealth"] == "critical")
    assert follower.get("/v1/health/service/orders?passing") == []
    assert follower.get(f"/v1/session/info/{LEADER_SESSION}") == []


def test_imported_checks_on_a_server_fail_after_the_grace_period(server):
    node = start(server, name="host-a")
    restore(node, "agents", "-health-grace=0s")
    until(
        "the expiry",
        lambda: all(
            (status == "passing") == (check == "serfHealth")
            for check, status in health_of(node, "host-a").items()
        ),
    )
    assert len(health_of(node, "host-a")) > 1


@pytest.mark.parametrize("variable", ["Name", "name"])
def test_fields_of_newer_versions(server, variable):
    ports = [{"Name": "http", "Port": 80, "Default": True}, {"Name": "admin", "Port": 81}]
    service = {"ID": "multi", "Service": "multi", "Ports": ports, "Future": [{"a": 1.5}]}
    templated = [
        {"TemplateName": "builtin/service", "TemplateVariables": {variable: "multi"}},
        {"TemplateName": "builtin/future"},
    ]
    token = {"AccessorID": UUID, "SecretID": "templated", "TemplatedPolicies": templated}
    entry = {"Key": "b" * 40, "Value": b"\xff\0", "Flags": 2**64 - 1}
    peer = {"Node": "remote", "Address": "192.0.2.9", "PeerName": "other"}
    node = start(server, acl=True)
    output = restore(
        node,
        extended(
            "acl",
            record(REGISTER, {"Node": "host-a", "Service": service}),
            record(REGISTER, peer),
            record(TOKEN, token),
            record(KV, entry, use_bin_type=True),
            record(QUERY, {"ID": UUID, "Name": "q", "Token": "of-nobody", "Service": service}),
        ),
    )
    assert "Unknown templated policies and invalid identities: 1 record" in output
    assert "catalog entries of peers: 1 record" in output
    [instance] = node.get("/v1/health/service/multi", token="templated")
    assert [port["Port"] for port in instance["Service"]["Ports"]] == [80, 81]
    [stored] = node.get(f"/v1/kv/{entry['Key']}")
    assert (stored["Value"], stored["Flags"]) == ("/wA=", 2**64 - 1)
    assert node.get("/v1/catalog/node/remote") is None
    assert node.request("GET", "/v1/query/q/execute").status == 403  # it does not run as its caller


def test_the_report_names_each_object_that_cannot_be_carried(module_node):
    legacy = {"SecretID": "secret-1", "Description": "billing", "Rules": 'key "" {}'}
    role = {"ID": UUID, "Name": "ops", "ServiceIdentities": [{"ServiceName": "Not valid"}]}
    template = {"Type": "name_prefix_match"}
    queries = {"choice": {"Service": '${name.suffix == "" ? "a" : "b"}'}, "far": {"Peer": "east"}}
    archive = extended(
        "acl",
        record(TOKEN, legacy),
        record(4, {"ID": "secret-2", "Name": "older", "Type": "client"}),
        record(23, role),
        record(12, {"SourceName": "shop", "DestinationName": "bank"}),
        record(35, {"Name": "east"}),
        record(REGISTER, {"Node": "remote", "PeerName": "east", "Service": {"ID": "pay"}}),
        *(
            record(QUERY, {"ID": name, "Name": name, "Template": template, "Service": service})
            for name, service in queries.items()
        ),
    )
    output = module_node.output("snapshot", "inspect", "-", stdin=archive)
    for words in (
        '- "billing" (accessor: none)',
        "- ACL: Type=client Name=older",
        '- "Not valid" in the token or role ops',
        "- Intention: SourceName=shop DestinationName=bank",
        "- service-defaults/",
        "- Peering: Name=east",
        "- remote/pay of the peer east",
        'query "choice" fails until its template is changed: Bad format',
        'query "far" now returns local instances',
    ):
        assert words in output
    assert "secret-" not in output


def test_an_unsupported_auth_method_refuses_logins_and_keeps_its_tokens(server):
    config = answers_of("acl")["/v1/acl/auth-method/ci"]["body"]["Config"]
    method = {"Name": "sso\x1b[2J", "Type": "oidc", "Config": config}
    token = {"AccessorID": UUID, "SecretID": "from-login", "AuthMethod": method["Name"]}
    node = start(server, acl=True)
    output = restore(node, extended("acl", record(TOKEN, token), record(AUTH_METHOD, method)))
    assert r'Logins with the auth method "sso\x1b[2J" fail' in output
    assert node.get("/v1/acl/token/self", token="from-login")["AccessorID"] == UUID
    login = {"AuthMethod": method["Name"], "BearerToken": "a.b.c"}
    response = node.request("POST", "/v1/acl/login", login, token=None)
    assert response.status == 403 and "imported from Consul" in response.text


def test_warnings_for_another_datacenter_and_a_second_restore(server):
    node = server(config={**NO_PROBES, "datacenter": "east"})
    first, second = restore(node, "plain"), restore(node, "plain")
    assert 'from the datacenter "dc1", but this cluster is "east"' in first
    assert "restored a snapshot before" not in first and "restored a snapshot before" in second


def test_warning_for_a_snapshot_that_reopens_acl_bootstrap(server):
    assert "any client can now bootstrap" in restore(start(server, acl=True), "plain")
    assert "Warnings" not in restore(start(server, acl=True), "acl")


def test_only_the_keys_can_be_restored(server):
    node = start(server)
    restore(node, "agents", "-kv-only")
    assert node.get("/v1/kv/?keys") == answers_of("agents")["/v1/kv/?keys"]["body"]
    assert [entry["Node"] for entry in node.get("/v1/catalog/nodes")] == [node.name]


@pytest.fixture(scope="module")
def module_node(module_server):
    node = start(module_server)
    node.put("/v1/kv/before", "1")
    return node


def nested(depth):
    return b"\x91" * depth + b"\0"


def flip_a_type(state):
    position = state.index(record(KV, {})[:1] + b"\x87\xabCreateIndex")
    return state[:position] + b"\x4d" + state[position + 1 :]


PLAIN = state_of("plain")
REFUSED = {
    "truncated file": (snapshot_of("plain").read_bytes()[:-200], "unexpected EOF"),
    "wrong checksum": (archive_of(flip_a_type(PLAIN), PLAIN), 'hash check failed for "state.bin"'),
    "truncated state": (archive_of(PLAIN[:-3]), "(ChunkingState): the data ends within"),
    "enterprise": (extended("plain", record(64, {})), "type 64 is from Consul Enterprise"),
    "newer type": (extended("plain", record(50, {})), "use -skip-unknown"),
    "invalid byte": (extended("plain", b"\x02\xc1"), "(KVS)"),
    "no map": (extended("plain", record(KV, [1])), "the record is not a map"),
    "wrong type": (extended("plain", record(KV, {"Key": "k", "Flags": "1"})), "(KVS k): invalid"),
    "deep value": (extended("plain", b"\x02" + nested(1000)), "Rollcall's limit"),
    "long array": (extended("plain", b"\x02\xdd\xff\xff\xff\xff"), "Rollcall's limit"),
    "large value": (
        extended("plain", record(KV, {"Key": "big", "Value": bytes(5 << 20)})),
        "(KVS big): the record exceeds Rollcall's limit of 4 MiB",
    ),
    "invalid expiry": (
        extended("plain", record(TOKEN, {"AccessorID": "a", "SecretID": "s", "ExpirationTime": 1})),
        "ExpirationTime",
    ),
    "invalid rules": (
        extended("plain", record(POLICY, {"ID": UUID, "Name": "p", "Rules": "key {"})),
        "(ACLPolicy p): correct this policy in Consul",
    ),
}


@pytest.mark.parametrize("case", REFUSED)
def test_a_damaged_or_unknown_archive_is_refused_and_changes_nothing(module_node, case):
    archive, reason = REFUSED[case]
    assert reason in restore(module_node, archive, status=1)
    for command in ("inspect", "decode"):
        assert reason in module_node.output("snapshot", command, "-", stdin=archive, status=1)
    assert module_node.get("/v1/kv/?keys") == ["before"]


def test_unknown_records_are_dropped_on_request(server):
    node = start(server)
    archive = extended("plain", b"\x40" + nested(1000), record(KV, {"Key": "after"}))
    assert "Records of unknown types: 1 record" in restore(node, archive, "-skip-unknown")
    assert node.get("/v1/kv/after")[0]["Key"] == "after"
    for command in ("inspect", "decode"):
        node.output("snapshot", command, "-skip-unknown", "-", stdin=archive)


def test_an_invalid_grace_period_is_refused(module_node):
    assert "health-grace must be" in restore(module_node, "plain", "-health-grace=15", status=1)
