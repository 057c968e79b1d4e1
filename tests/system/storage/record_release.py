"""Records the archive of a release for data/releases/. archives.py describes its contents.

Run it as root, with the package lmdb-utils, after adding the release to FEATURE_VERSIONS:

    make build/releases/COMMIT/build/rollcall
    python3 -m tests.system.storage.record_release COMMIT
"""

import base64
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.harness import ROOT, Cluster, Server, until
from tests.support.network import enter_network_namespace, ip
from tests.system.storage import archives

DELETED_KEYS = 64 * 100  # their deletion takes about nine log entries
KEYS = {
    "app/public/color": b"blue",
    "app/public/empty": b"",
    "app/private/password": b"hunter2",
    "app/binary": bytes(range(256)),
    "app/large": b"0123456789" * 2000,
    "app/gr%C3%BC%C3%9Fe/": b"",
}
PATHS = [
    "/v1/kv/app/?recurse",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/catalog/service/db",
    "/v1/catalog/node/external",
    "/v1/health/node/external",
    "/v1/health/checks/web",
    "/v1/session/list",
    "/v1/query",
    "/v1/routes",
    "/v1/acl/tokens",
    "/v1/acl/policies",
    "/v1/acl/policy/name/public",
    "/v1/acl/roles",
    "/v1/acl/auth-method/ci",
    "/v1/acl/binding-rules",
]
AGENT_PATHS = ["/v1/agent/services", "/v1/agent/checks"]


def store_keys(node):
    """Return the index at which app/public/color was red, and app/gone existed."""
    node.put("/v1/kv/app/gone", b"earlier")
    node.put("/v1/kv/app/public/color", b"red")
    index = node.get("/v1/kv/app/public/color")[0]["ModifyIndex"]
    node.delete("/v1/kv/app/gone")
    for number, (key, value) in enumerate(KEYS.items()):
        node.put(f"/v1/kv/{key}?flags={number}", value)
    return index


def store_catalog(node, version):
    database = {"ID": "db-1", "Service": "db", "Port": 5432, "Tags": ["primary"]}
    checks = [
        {"CheckID": "disk", "Name": "Disk", "Status": "passing", "Output": "71% used"},
        {"CheckID": "lag", "Name": "Lag", "Status": "warning", "ServiceID": "db-1", "Notes": "n"},
    ]
    host = {"Node": "external", "Address": "192.0.2.1", "NodeMeta": {"rack": "7"}}
    node.put("/v1/catalog/register", {**host, "Service": database, "Checks": checks})
    for number in (1, 2, 3, 4):
        routes = {"route-list": "GET /v1/orders", "route-admin": "/admin/* auth=required"}
        instance = {"ID": f"web-{number}", "Name": "web", "Address": f"192.0.2.{10 + number}"}
        instance.update(Port=80, Tags=[f"v{min(number, 2)}"], Meta=routes)
        instance["Weights"] = {"Passing": number, "Warning": 1}
        node.put("/v1/agent/service/register", instance)
    node.put("/v1/agent/service/maintenance/web-2?enable=true&reason=patching")
    node.put("/v1/routes/service/web/pinned", {"Path": "/pinned/*"})
    if version >= archives.HISTORY:
        period = {"Service": "web", "IDs": ["web-3"], "Enable": True, "Reason": "timed"}
        node.put("/v1/x/maintenance", {**period, "Until": "2099-01-01T00:00:00Z"})
    if version >= archives.SPLITS:
        node.output("routes", "split", "web", "v1=90", "v2=10")


def store_locks_and_queries(node):
    # The session depends on no server, so that it outlives their restarts.
    session = {"Name": "leader", "Node": "external", "Checks": ["disk"], "NodeChecks": ["disk"]}
    holder = node.put("/v1/session/create", session)["ID"]
    assert node.put(f"/v1/kv/app/lock?acquire={holder}", b"holder") is True
    primary = {"Service": "db", "Tags": ["primary"]}
    node.call("POST", "/v1/query", {"Name": "primary", "Service": primary, "DNS": {"TTL": "5s"}})
    template = {"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.suffix}"}}
    node.call("POST", "/v1/query", {"Name": "any-", **template})


def store_acls(node):
    rules = 'key_prefix "app/public/" { policy = "read" }'
    node.put("/v1/acl/policy", {"Name": "public", "Description": "Public keys", "Rules": rules})
    node.put("/v1/acl/role", {"Name": "readers", "Policies": [{"Name": "public"}]})
    node.put("/v1/acl/token", {"SecretID": archives.READER, "Roles": [{"Name": "readers"}]})
    identities = {"ServiceIdentities": [{"ServiceName": "web"}], "Local": True}
    node.put("/v1/acl/token", {"Description": "web", **identities})
    revoked = node.put("/v1/acl/token", {"SecretID": archives.REVOKED, **identities})
    node.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    generate = "openssl ecparam -name prime256v1 -genkey | openssl pkey -pubout"
    key = subprocess.check_output(["sh", "-c", generate], text=True)
    config = {"JWTValidationPubKeys": [key], "JWTSupportedAlgs": ["ES256"]}
    method = {"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}
    node.put("/v1/acl/auth-method", method)
    rule = {"AuthMethod": "ci", "BindType": "role", "BindName": "readers"}
    node.put("/v1/acl/binding-rule", rule)


def store_agent_data(agent, node):
    check = {"TTL": "24h", "Status": "passing"}
    for name in ("cache", "worker"):
        agent.put("/v1/agent/service/register", {"Name": name, "Port": 6379, "Check": check})
    agent.put("/v1/agent/service/maintenance/worker?enable=true&reason=draining")
    until("the agent's data", lambda: len(node.get("/v1/health/checks/worker")) == 2)


def store_keys_to_delete(node):
    value = base64.b64encode(b"x").decode()
    for first in range(0, DELETED_KEYS, 64):
        keys = (f"{archives.DELETED}{number:04}" for number in range(first, first + 64))
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys])


def wait_voters(servers):
    def is_healthy():
        response = servers[0].request("GET", "/v1/operator/autopilot/health")
        members = response.json()["Servers"] if response.status == 200 else []
        return sum(each["Voter"] for each in members) == len(servers)

    until("all servers to be healthy voters", is_healthy)


def has_unfinished_deletion(node):
    [state] = (node.data_dir / "state").glob("data-*.mdb")
    with tempfile.TemporaryDirectory() as directory:
        copy = shutil.copy(state, directory)
        text = subprocess.check_output(["mdb_stat", "-n", "-s", "graves", copy], text=True)
    return int(re.search(r"Entries: (\d+)", text)[1]) > 0


class Recording:
    """One scenario of one release."""

    def __init__(self, release, scenario, directory):
        self.version = archives.FEATURE_VERSIONS[release]
        self.is_killed = scenario.endswith("killed")
        self.size = 1 if scenario.startswith("single") else 3
        self.program = ROOT / "build/releases" / release / "build/rollcall"
        self.directory = directory
        self.nodes = []

    def create(self, name):
        options = archives.node_options(name, self.size, self.version)
        del options["start"]
        self.nodes.append(Server(self.program, self.directory, **options))
        return self.nodes[-1]

    def end(self, node):
        if self.is_killed:
            node.kill()
        else:
            node.stop()

    def start_servers(self):
        servers = Cluster(self.create(f"s{number + 1}") for number in range(self.size))
        for node in servers:
            node.start(wait=False)
        for node in servers:
            node.wait_ready()
        return servers

    def run(self, output):
        servers = self.start_servers()
        first, responses = servers[0], {}
        earlier_index = store_keys(first)
        store_catalog(first, self.version)
        for node in servers:  # the checkpoints get this half of the data, and the logs the rest
            node.restart()
            wait_voters(servers)
        store_locks_and_queries(first)
        store_acls(first)

        if self.size > 1 and self.version >= archives.CLIENT_AGENTS:
            agent = self.create("agent")
            agent.start()
            store_agent_data(agent, first)
            responses["agent"] = {path: agent.get(path) for path in AGENT_PATHS}
            self.end(agent)
        if self.size > 1:
            self.end(servers.pop())
        until("a write", lambda: first.request("PUT", "/v1/kv/app/late", b"late").status == 200)
        if self.size == 1 and not self.is_killed:
            (output / "state.snap").write_bytes(first.request("GET", "/v1/snapshot").body)
        history = [f"/v1/kv/app/?recurse&at={earlier_index}", "/v1/x/kv-history/app/public/color"]
        history = history if self.version >= archives.HISTORY else []
        responses["servers"] = {path: first.get(path) for path in PATHS}
        responses["history"] = {path: first.get(path) for path in history}
        (output / "responses.json").write_text(json.dumps(responses, indent=1, sort_keys=True))

        if self.is_killed:
            self.kill_during_deletion(servers)
        else:
            for node in reversed(servers):
                node.stop()
        for node in self.nodes:
            shutil.copytree(node.data_dir, output / node.name)

    def kill_during_deletion(self, servers):
        leader = servers.leader()
        store_keys_to_delete(leader)
        assert leader.delete(f"/v1/kv/{archives.DELETED}?recurse") is True
        for node in servers:
            node.process.kill()
        for node in servers:
            node.wait_exit()
        assert self.version < archives.LAZY_DELETION or has_unfinished_deletion(leader)


def main(release):
    assert enter_network_namespace(), "cannot create a network namespace"
    ip(["link set lo up"])
    scenarios = ["single-stopped", "single-killed", "cluster-stopped", "cluster-killed"]
    with tempfile.TemporaryDirectory() as output:
        for scenario in scenarios:
            Path(output, scenario).mkdir()
            with tempfile.TemporaryDirectory() as directory:
                recording = Recording(release, scenario, Path(directory))
                try:
                    recording.run(Path(output, scenario))
                finally:
                    faults = [fault for fault in map(Server.close, recording.nodes) if fault]
                assert not faults, faults
        archives.DIRECTORY.mkdir(exist_ok=True)
        tar = ["tar", "-C", output, "--sparse", "--sort=name", "--owner=0", "--group=0"]
        tar += ["--numeric-owner", "-I", "xz -9", "-cf", archives.DIRECTORY / f"{release}.tar.xz"]
        subprocess.run([*tar, *scenarios], check=True)


if __name__ == "__main__":
    main(sys.argv[1])
