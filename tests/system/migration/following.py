"""Steps that the tests of a live migration share."""

import base64
import contextlib
import json
import select

from tests.support.harness import until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN

STATUS = "/v1/operator/migration"
# The arguments of the marker `consuls`. CURRENT is the program that the variable CONSUL names.
STAND_IN, CURRENT, OLD = "stand_in", "CONSUL", "1.7.3"
RECENT = (STAND_IN, CURRENT)  # they have the write fence, and Rollcall can mirror their ACLs
ALL_CONSULS = (STAND_IN, CURRENT, OLD)


def follow(servers, consul, *flags):
    """Make the cluster follow Consul. Afterwards, its servers use Consul's management token."""
    output = servers[0].output("follow", f"-consul-token={CONSUL_TOKEN}", *flags, consul.url)
    for server in servers:
        server.token = CONSUL_TOKEN
    return output


def agent_acls(consul):
    """Return the ACL options for a client agent of a cluster that follows this Consul."""
    config = {"acl": {"tokens": {"agent": CONSUL_TOKEN}}}
    return {"acl": True, "config": config} if consul.token else {}


def wait_status(node, **fields):
    """Wait until each of these fields of the status contains its text, and return the status."""

    def reached():
        status = node.request("GET", STATUS)
        found = status.json() if status.status == 200 else {}
        matches = found and all(
            text in found[field] if text else not found[field] for field, text in fields.items()
        )
        return matches and found

    return until(f"the status {fields}", reached)


def nodes_with(node, service, query=""):
    return sorted(row["Node"]["Node"] for row in node.get(f"/v1/health/service/{service}{query}"))


def register(consul, node, service, **fields):
    """Register an instance on an external node."""
    body = {"Node": node, "Address": "192.0.2.9", "Service": {"ID": service, "Service": service}}
    consul.put("/v1/catalog/register", body | fields)


def node_names(consul):
    return sorted(node["Node"] for node in consul.get("/v1/internal/ui/nodes"))


def statuses(consul, node):
    """Return the status of each check of a node, by its ID."""
    return {check["CheckID"]: check["Status"] for check in consul.get(f"/v1/health/node/{node}")}


def value_of(consul, key):
    """Return the value of a key, or None if the key does not exist."""
    response = consul.request("GET", f"/v1/kv/{key}")
    assert response.status in (200, 404), response.text
    return base64.b64decode(response.json()[0]["Value"] or "") if response.status == 200 else None


def wait_fence(consul, enabled):
    """Wait until Consul rejects or accepts writes."""
    status = 503 if enabled else 200
    until("the fence", lambda: consul.request("DELETE", "/v1/kv/missing").status == status)


def set_fence(consul, enabled):
    consul.set_fence(enabled)
    wait_fence(consul, enabled)


@contextlib.contextmanager
def blocking_query(node, path):
    """Send a query that must block, and yield a function that waits for its JSON."""
    with contextlib.closing(node.connect()) as connection:
        connection.request("GET", path, headers={"X-Consul-Token": node.token})
        assert not select.select([connection.sock], [], [], 0.3)[0], "the query has returned"
        yield lambda: json.load(connection.getresponse())


@contextlib.contextmanager
def watches(node, paths):
    """Send a blocking query for each path, and yield their connections."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(node.connect())) for _ in paths]
        for connection, path in zip(connections, paths, strict=True):
            connection.request("GET", path, headers={"X-Consul-Token": node.token})
        yield connections


def have_responses(connections):
    """Return the number of these connections on which a response has arrived."""
    poll = select.poll()
    for connection in connections:
        poll.register(connection.sock, select.POLLIN)
    return len(poll.poll(0))


def watch_path(consul, key):
    return f"/v1/kv/{key}?index={consul.get(f'/v1/kv/{key}')[0]['ModifyIndex']}"


def fence_on(consul):
    return consul.fence_command(True)


def fence_off(consul):
    return consul.fence_command(False)


def take_over(node, consul, status=0):
    return node.output("follow", "take-over", f"-exec={fence_on(consul)}", status=status)


def hand_back(node, consul, status=0):
    return node.output("follow", "hand-back", f"-exec={fence_off(consul)}", status=status)
