"""Tokens survive when datacenters move from Consul, are restored, or are rebuilt.

tests/system/acl/test_token_model.py tests random sequences of such events.
"""

import uuid

import msgpack
import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, client_options, until
from tests.system.datacenters.federation import (
    KEY,
    is_known,
    lookup,
    objects,
    register,
    secondary,
    settings,
    start_unready,
    wait_error,
    wait_federated,
    wait_known,
    wait_saved,
    wait_unreachable,
)
from tests.system.migration.consul_snapshots import (
    CONSUL_TOKEN,
    archive_of,
    record,
    records_of,
    secrets_by_description,
    snapshot_of,
)

pytestmark = pytest.mark.ci

SECRETS = secrets_by_description()
GLOBAL, LOCAL = SECRETS["app"], SECRETS["identity"]
PRIMARY_SNAPSHOT = snapshot_of("acl").read_bytes()
READER = {"Local": True, "ServiceIdentities": [{"ServiceName": "web"}]}


def secondary_snapshot():
    """Return the sample without its bootstrap index, which only Consul's primary has."""
    header, records = records_of(PRIMARY_SNAPSHOT)
    kept = (each for each in records if "acl-token-bootstrap" not in str(each))
    encoded = (record(*each, unicode_errors="surrogateescape") for each in kept)
    return archive_of(msgpack.packb(header) + b"".join(encoded), index=header["LastIndex"])


def start_primary(server):
    acl = {"tokens": {"initial_management": CONSUL_TOKEN}}
    node = server(acl=True, start=False, config=settings("dc1", acl=acl, encrypt=KEY))
    node.token = CONSUL_TOKEN
    node.start()
    return node


def start_secondary(server, primary):
    """Start a secondary whose primary is not running."""
    tokens = {"initial_management": CONSUL_TOKEN, "replication": CONSUL_TOKEN}
    node = start_unready(server, **secondary("dc2", primary, acl={"tokens": tokens}, encrypt=KEY))
    node.token = CONSUL_TOKEN
    wait_error(node, "is unreachable")
    return node


def test_datacenters_that_moved_separately_keep_all_tokens_when_they_connect(server):
    primary = start_primary(server)
    primary.stop()
    node = start_secondary(server, primary)
    node.put("/v1/snapshot", secondary_snapshot())
    register(node, "web", "10.2.0.1")
    query = {"Name": "all", "Service": {"Service": "web"}, "Token": CONSUL_TOKEN}
    node.call("POST", "/v1/query", query)
    dns, unused = (node.put("/v1/acl/token", READER) for _ in range(2))
    tokens = {"agent": CONSUL_TOKEN, "dns": dns["SecretID"]}
    config = {"datacenter": "dc2", "encrypt": KEY, "acl": {"tokens": tokens}}
    agent = server(start=False, **client_options(node, config, acl=True))
    agent.token = CONSUL_TOKEN
    agent.start()

    primary.start()
    wait_error(node, "move the primary too")
    assert is_known(node, GLOBAL)
    primary.put("/v1/snapshot", PRIMARY_SNAPSHOT)
    wait_known(agent, primary.put("/v1/acl/token", {})["SecretID"])
    until("the replication", lambda: objects(node) == objects(primary))

    # An endpoint of the agent itself needs the token in the agent's cache.
    assert agent.request("GET", "/v1/agent/services", token=unused["SecretID"]).status == 200
    assert agent.request("GET", "/v1/agent/services", token=str(uuid.uuid4())).status == 403
    for each in (node, agent):
        assert is_known(each, GLOBAL) and is_known(each, LOCAL)
        assert each.get("/v1/query/all/execute", token=None)["Nodes"]
    assert "10.2.0.1" in lookup(agent, "web.service.consul")[1]
    assert {GLOBAL, LOCAL} <= {token["SecretID"] for token in node.get("/v1/acl/tokens")}
    path = f"/v1/acl/token/{unused['AccessorID']}"
    assert node.put(path, {**unused, "Description": "changed"})["Description"] == "changed"
    duplicate = node.request("PUT", "/v1/acl/token", {"Local": True, "SecretID": LOCAL})
    assert "already in use" in duplicate.text
    node.delete(path)
    secret = unused["SecretID"]
    until("403", lambda: agent.request("GET", "/v1/agent/services", token=secret).status == 403)


def test_a_join_does_not_delete_global_tokens_that_were_created_after_the_move(server):
    primary, node = start_primary(server), server(acl=True, config=settings("dc2", encrypt=KEY))
    primary.put("/v1/snapshot", PRIMARY_SNAPSHOT)
    node.config["acl"]["tokens"] = {"replication": CONSUL_TOKEN}
    node.restart()
    node.put("/v1/snapshot", secondary_snapshot())
    node.token = CONSUL_TOKEN
    own = node.put("/v1/acl/token", {})["SecretID"]
    node.config.update(settings("dc2", primary, primary_datacenter="dc1"))
    node.restart()
    wait_error(node, "has its own tokens")
    assert is_known(node, own)


def test_the_configured_management_token_only_sets_up_a_new_secondary(server):
    primary = server(acl=True, config=settings("dc1"))
    token = primary.create_token('acl = "write"')
    setup = str(uuid.uuid4())
    tokens = {"initial_management": setup, "replication": token}
    node = server(**secondary("dc2", primary, acl={"tokens": tokens}))
    local = node.put("/v1/acl/token", {"Local": True})["SecretID"]
    revoked = node.put("/v1/acl/token", {})
    revoked_local = node.put("/v1/acl/token", {"Local": True})
    snapshot = node.request("GET", "/v1/snapshot").body
    node.delete(f"/v1/acl/token/{revoked_local['AccessorID']}")
    node.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    assert node.request("PUT", "/v1/snapshot", snapshot, token=setup).status == 403
    report = node.put("/v1/snapshot?report", snapshot)
    assert report["TokensRestored"]["Count"] == report["TokensRemoved"]["Count"] == 0
    assert report["TokensLeftRevoked"]["Count"] == 1
    assert not is_known(node, revoked_local["SecretID"])

    for each in (primary, node):
        each.stop()
    node.wipe()
    node.start(wait=False)
    wait_error(node, "is unreachable")
    assert "initial_management" in node.request("PUT", "/v1/snapshot", snapshot).text
    for method, path in [("GET", "/v1/snapshot"), ("PUT", "/v1/kv/a"), ("GET", "/v1/acl/tokens")]:
        assert node.request(method, path, token=setup).status == 403
    assert node.get("/v1/operator/migration", token=setup)["Phase"] == "off"
    node.put("/v1/snapshot", snapshot, token=setup)
    assert is_known(node, local) and is_known(node, MANAGEMENT_TOKEN)
    primary.start()
    wait_known(node, revoked["SecretID"], False)
    assert is_known(node, local)


def test_a_rebuilt_secondary_replicates_before_its_restore_if_the_primary_is_reachable(server):
    primary = server(acl=True, config=settings("dc1"))
    revoked = primary.put("/v1/acl/token", {})
    tokens = {"initial_management": MANAGEMENT_TOKEN, "replication": MANAGEMENT_TOKEN}
    node = server(**secondary("dc2", primary, acl={"tokens": tokens}))
    snapshot = node.request("GET", "/v1/snapshot").body
    primary.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    node.stop()
    node.wipe()
    node.config["acl"]["tokens"]["replication"] = str(uuid.uuid4())
    node.start(wait=False)
    wait_error(node, "does not know the replication token")
    refusal = node.request("PUT", "/v1/snapshot", snapshot).text
    assert "wait for the first ACL replication" in refusal
    assert "/v1/acl/replication first" in refusal
    assert not is_known(node, revoked["SecretID"])


@pytest.mark.parametrize("is_dedicated", [False, True])
def test_a_rebuilt_primary_revokes_nothing_before_its_restore(server, is_dedicated):
    primary = server(acl=True, config=settings("dc1"))
    token = primary.create_token('acl = "write"')
    node = server(**secondary("dc2", primary, token if is_dedicated else MANAGEMENT_TOKEN))
    snapshot = primary.request("GET", "/v1/snapshot").body
    primary.stop()
    primary.wipe()
    primary.start()
    wait_error(node, "is new and")
    assert is_known(node, token)
    primary.put("/v1/snapshot", snapshot)
    wait_known(node, primary.put("/v1/acl/token", {})["SecretID"])


def test_a_secondary_does_not_replicate_from_a_cluster_that_one_of_its_servers_refuses(
    server, cluster
):
    lost = server(acl=True, config=settings("dc1"))
    *running, outdated = cluster(**secondary("dc2", lost))
    wait_federated(lost, *running, outdated)
    rebuilt = server(acl=True, start=False, config=settings("dc1"))
    rebuilt.name = rebuilt.config["node_name"] = lost.name
    rebuilt.start()
    rebuilt.put("/v1/snapshot", lost.request("GET", "/v1/snapshot").body)
    wait_saved(outdated, lost)
    outdated.stop()
    lost.stop()
    for each in running:
        wait_unreachable(each, "dc1")
    running[0].output("force-leave", "-wan", f"{lost.name}.dc1")
    until("the removal", lambda: running[1].get("/v1/catalog/datacenters") == ["dc2"])
    for each in running:
        rebuilt.output("join", "-wan", each.server_address)
    wait_known(running[0], rebuilt.put("/v1/acl/token", {})["SecretID"])
    for each in running:
        path = "/v1/status/leader?dc=dc1"
        until("the link", lambda each=each, path=path: each.request("GET", path).status == 200)

    outdated.start()
    wait_error(running[0], f"{outdated.name} knows another cluster")
    secret = rebuilt.put("/v1/acl/token", {})["SecretID"]
    assert not is_known(running[0], secret)
    outdated.output("force-leave", "-wan", f"{lost.name}.dc1")
    wait_known(outdated, secret)


def test_a_replicated_deletion_does_not_become_an_expiry(server, tmp_path):
    clocks = Clocks(tmp_path)
    primary = server(acl=True, config=settings("dc1"))
    node = server(**secondary("dc2", primary), env=clocks.env)
    token = primary.put("/v1/acl/token", {"Description": "early", "ExpirationTTL": "1m"})
    wait_known(node, token["SecretID"])
    primary.delete(f"/v1/acl/token/{token['AccessorID']}")

    def summaries():
        return [event["Summary"] for event in node.get("/v1/x/events?type=acl")]

    until("the deletion", lambda: "deleted token early" in summaries())
    clocks.shift(120, 120)
    node.put("/v1/kv/unrelated", "")
    assert "deleted token early" in summaries()
