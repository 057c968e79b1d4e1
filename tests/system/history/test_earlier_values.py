"""Earlier and deleted values of a key need write permission on that key."""

import base64
import contextlib

import pytest

from tests.support.feed_client import Subscriber
from tests.support.harness import until
from tests.system.client_agents.path_deployment import Deployment

READ = 'key_prefix "" { policy = "read" }'
WRITE_ONE = READ + 'key "app/changed" { policy = "write" }'
WRITE = 'key_prefix "" { policy = "write" }'
SECRET = "hunter2"


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


@pytest.fixture(scope="module")
def index(node):
    """The index at which app/changed and app/deleted had the secret."""
    for key, value in (("changed", SECRET), ("deleted", SECRET), ("same", "public")):
        node.put(f"/v1/kv/app/{key}", value)
    index = node.get("/v1/kv/app/same")[0]["ModifyIndex"]
    node.put("/v1/kv/app/changed", "rotated")
    node.delete("/v1/kv/app/deleted")
    return index


def has_secret(text):
    return SECRET in text or base64.b64encode(SECRET.encode()).decode() in text


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("kv/app/changed?at={}", 403),
        ("kv/app/deleted?raw&at={}", 403),
        ("kv/app/?recurse&at={}", 403),
        ("kv/?recurse&stale&base64-keys&at={}", 403),
        ("x/kv-history/app/changed", 200),
        ("x/kv-history/app/deleted?at={}", 200),
        ("x/kv-search?q=hunt&at={}", 200),
    ],
)
def test_only_a_writer_gets_an_earlier_value(node, index, path, status):
    path = "/v1/" + path.format(index)
    assert has_secret(node.request("GET", path, token=node.create_token(WRITE)).text)
    response = node.request("GET", path, token=node.create_token(READ))
    assert response.status == status and not has_secret(response.text)
    assert status == 200 or "requires write permission" in response.text


def test_reader_gets_names_authors_and_current_values(node, index):
    token = node.create_token(READ)
    assert len(node.get(f"/v1/kv/app/?keys&at={index}", token=token)) == 3
    assert node.request("GET", f"/v1/kv/app/same?raw&at={index}", token=token).text == "public"
    assert len(node.get(f"/v1/kv/app/s?recurse&at={index}", token=token)) == 1
    versions = node.get("/v1/x/kv-history/app/changed", token=token)
    assert [(v["Value"], v.get("Withheld")) for v in versions] == [("rotated", None), (None, True)]
    assert all(version["Time"] and version["By"] for version in versions)
    listed = node.output("kv", "history", "app/deleted", token=token)
    assert "(deleted)" in listed and "(needs key:write)" in listed


def test_permission_applies_to_each_key(node, index):
    token = node.create_token(WRITE_ONE)
    assert node.output("kv", "get", f"-at={index}", "app/changed", token=token) == SECRET + "\n"
    for command in (["get", "-recurse"], ["export"]):
        text = node.output("kv", *command, f"-at={index}", "app/", token=token, status=1)
        assert "app/deleted" in text and not has_secret(text)
    preview = ["kv", "undo", "-dry-run", "-recurse", f"-to={index}", "app/"]
    assert not has_secret(node.output(*preview, token=token, status=1))


def test_earlier_gateway_policy_needs_write_permission(node):
    node.put("/v1/kv/routes/_policy", "{}")
    path = f"/v1/routes/policy?at={node.get('/v1/kv/routes/_policy')[0]['ModifyIndex']}"
    token = node.create_token(READ)
    assert node.request("GET", path, token=token).status == 200
    node.delete("/v1/kv/routes/_policy")
    assert node.request("GET", path, token=token).status == 403
    assert node.request("GET", path).status == 200


def test_value_in_a_large_delete_is_withheld(server):
    node = server(acl=True)
    for first in range(0, 3200, 64):
        keys = (f"many/{n}" for n in range(first, first + 64))
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": k, "Value": "eA=="}} for k in keys])
    index, token = node.get("/v1/kv/many/3199")[0]["ModifyIndex"], node.create_token(READ)
    node.delete("/v1/kv/many/?recurse")
    assert node.request("GET", f"/v1/kv/many/999?at={index}", token=token).status == 403


def test_feed_resets_a_reader_instead_of_replaying_an_earlier_value(server):
    node = server(acl=True)
    reader, writer = node.create_token(READ), node.create_token(WRITE)

    def resume(token, index):
        """Return the number of resets before the first change after the index."""
        with contextlib.closing(Subscriber(node, "key=app/", token=token, index=index)) as feed:
            feed.read_change()
            return feed.resets

    # This subscriber keeps the changes in the server's buffer, which others can share.
    with contextlib.closing(Subscriber(node, "key=app/", token=reader)) as live:
        start = live.read_change()
        node.put("/v1/kv/app/password", SECRET)
        assert resume(reader, start) == 0
        node.delete("/v1/kv/app/password")
        assert (resume(reader, start), resume(writer, start)) == (1, 0)
        deleted = int(node.request("GET", "/v1/kv/app/password").headers["X-Consul-Index"])
        while live.read_change() < deleted:
            pass
        assert live.resets == 1 and live.items == {}


@pytest.mark.ci
@pytest.mark.parametrize("route", ["followers", "agent", "datacenter"])
def test_rule_applies_on_every_path(server, cluster, client_agent, route):
    deployment = Deployment(server, cluster, client_agent, route)
    leader = deployment.leader
    reader, writer = leader.create_token(READ), leader.create_token(WRITE)
    leader.put("/v1/kv/password", SECRET)
    url = f"kv/password?raw&at={leader.get('/v1/kv/password')[0]['ModifyIndex']}"
    leader.delete("/v1/kv/password")
    until("the token", lambda: deployment.send("GET", url, status=None, token=writer).status == 200)
    assert "requires write" in deployment.send("GET", url, status=403, token=reader).text
