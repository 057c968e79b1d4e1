"""Helpers for tests that operate servers with the flags and commands of the guides."""

import functools
import itertools

from tests.support.harness import Cluster, until
from tests.support.ports import free_ports, free_subnet

wait_for = functools.partial(until, timeout_s=40)


def machines(server):
    """Return a function that creates a stopped server with an address of its own.

    All these servers use the same ports, so that a join address needs no port.
    """
    subnet, numbers = free_subnet(), itertools.count(1)
    ports = dict(zip(("http", "dns", "server"), free_ports(3), strict=True))
    config = {"bootstrap_expect": None, "ports": ports}
    return lambda name: server(
        start=False, name=name, host=f"{subnet}{next(numbers)}", config=config
    )


def launch(node, *flags, join=()):
    """Start a server with exactly these additional flags. Do not wait for a leader."""
    node.args = [*flags, *(f"-retry-join={peer.host}" for peer in join)]
    node.start(wait=False)
    node.wait_listening()


def form_cluster(machine, *flags):
    servers = Cluster(machine(f"n{n}") for n in (1, 2, 3))
    for node in servers:
        launch(node, "-bootstrap-expect=3", *flags, join=servers)
    servers.leader()
    return servers


def read(node, path):
    """Return the JSON of a successful response, or None."""
    response = node.request("GET", path)
    return response.json() if response.status == 200 else None


def leader_address(node):
    return read(node, "/v1/status/leader")


def catalog_nodes(node, field="Node"):
    return {entry[field] for entry in read(node, "/v1/catalog/nodes") or []}


def table(node, *command):
    """Return the rows that a command prints, without the heading. A failed command has none."""
    return [line.split() for line in node.cli(*command).stdout.decode().splitlines()[1:]]


def members(node):
    return {row[0]: row[2] for row in table(node, "members")}


def voters(node):
    return {row[0] for row in table(node, "operator", "raft", "list-peers") if row[4] == "true"}


def autopilot_status(node, token=None):
    return node.request("GET", "/v1/operator/autopilot/health", token=token).status


def rolling_restart(servers, *flags, token=None):
    """Restart the followers and then the leader. Yield each time the cluster is healthy again."""
    for node in [*servers.followers(), servers.leader()]:
        node.stop()
        launch(node, "-bootstrap-expect=3", *flags, join=servers)
        servers.leader()
        wait_for("a healthy cluster", lambda node=node: autopilot_status(node, token) == 200)
        yield
