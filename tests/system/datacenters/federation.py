"""Helpers for tests with several datacenters."""

import uuid

import dns.rcode

from tests.support.harness import MANAGEMENT_TOKEN, until

KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="
UNKNOWN = "No path to datacenter"
UNREACHABLE = "Remote DC has no server currently reachable"


def settings(name, *peers, **more):
    """Return the configuration of a server in the datacenter name that joins the peers."""
    return {"datacenter": name, "retry_join_wan": [peer.server_address for peer in peers], **more}


def secondary(name, primary, token=MANAGEMENT_TOKEN, acl=None, **more):
    """Return the options of a server that replicates the ACLs of the server primary."""
    acl = {"tokens": {"replication": token}, **(acl or {})}
    config = settings(name, primary, primary_datacenter=primary.config["datacenter"], **more)
    return {"acl": True, "config": {**config, "acl": acl}}


def wan_members(node):
    """Return the WAN members of node, each with whether it is alive."""
    return {m["Name"]: m["Status"] == 1 for m in node.get("/v1/agent/members?wan=1")}


def wait_federated(*servers):
    """Wait until each server reaches exactly the others."""
    expected = {f"{s.name}.{s.config['datacenter']}": True for s in servers}
    for each in servers:
        until(f"the WAN members of {each.name}", lambda each=each: wan_members(each) == expected)


def wait_saved(node, other):
    """Wait until node has saved the cluster ID of other, which takes a moment in a new cluster."""
    cluster_id = bytes.fromhex((other.data_dir / "raft/cluster").read_text())
    path = node.data_dir / "wan-servers.bin"
    until("the saved cluster ID", lambda: cluster_id in path.read_bytes())


def wait_unreachable(node, datacenter):
    """Wait until node has noticed an outage. Return its error message."""

    def failure():
        response = node.request("GET", f"/v1/status/leader?dc={datacenter}")
        return response.text.startswith(UNREACHABLE) and response.text

    return until(f"{datacenter} to be unreachable", failure)


def register(node, service, address, tagged=None, **fields):
    """Register an instance on a node of its own, whose name is derived from the address."""
    host = {"Node": "host-" + address.replace(".", "-"), "Address": address}
    instance = {"Service": service, "Port": 80, **fields}
    node.put("/v1/catalog/register", {**host, "TaggedAddresses": tagged, "Service": instance})


def lookup(node, name, kind="A", **options):
    """Return the response code and the sorted records of a DNS query."""
    response = node.query(name, kind, **options)
    records = (str(record) for section in response.answer for record in section)
    return dns.rcode.to_text(response.rcode()), sorted(records)


def gauges(node):
    return {g["Name"]: g["Value"] for g in node.get("/v1/agent/metrics")["Gauges"]}


def gauge(node, suffix):
    return next(value for name, value in gauges(node).items() if name.endswith(suffix))


def is_known(node, secret):
    return node.request("GET", "/v1/acl/token/self", token=secret).status == 200


def wait_known(node, secret, known=True):
    until("the replication of a token", lambda: is_known(node, secret) == known)


def replication(node):
    return node.get("/v1/acl/replication", token=None)


def wait_error(node, text):
    until(f"the error {text!r}", lambda: text in replication(node)["LastErrorMessage"])


def start_unready(server, **options):
    """Start a server in which the management token does not work yet."""
    node = server(start=False, **options)
    node.start(wait=False)
    return node


def objects(node):
    """Return the global ACL objects without their indexes and secrets."""
    lists = [node.get(f"/v1/acl/{kind}") for kind in ("policies", "roles", "tokens")]
    return [
        {key: value for key, value in each.items() if not key.endswith(("Index", "SecretID"))}
        for listed in lists
        for each in listed
        if not each.get("Local")
    ]


def resume_replication(primary, replicas):
    for each in replicas:
        each.put("/v1/agent/token/replication", {"Token": MANAGEMENT_TOKEN})
    for each in replicas:
        until("the replication", lambda each=each: objects(each) == objects(primary))


def break_replication(primary, replicas):
    """Wait until the replicas are current, and give them an unknown replication token."""
    resume_replication(primary, replicas)
    for each in replicas:
        each.put("/v1/agent/token/replication", {"Token": str(uuid.uuid4())})

    def has_failed():
        primary.put("/v1/acl/token", {})  # ends the request that has the previous token
        states = [each.get("/v1/acl/replication") for each in replicas]
        return all(state["LastError"] > state["LastSuccess"] for state in states)

    until("the failure of the replication", has_failed)
    wait_error(replicas[0], "does not know the replication token")
