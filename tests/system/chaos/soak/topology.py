"""The site of the soak test: two datacenters with client agents, ACLs and TLS."""

import collections
import contextlib
import socket
import struct
import threading
import time
import traceback
import uuid
from dataclasses import dataclass

from tests.support.harness import MANAGEMENT_TOKEN, Cluster, HttpClient
from tests.system.chaos.deployment import CONNECTION_ERRORS
from tests.system.chaos.partial_workload import wait_for
from tests.system.datacenters.federation import KEY

AGENTS = {"dc1": 3, "dc2": 2}
PORTS = {"http": 8500, "https": 8501, "dns": 8600, "server": 8300}
SERVERS_KEY = "YmJiYmJiYmJiYmJiYmJiYg=="
HISTORY_BYTES = 16 << 20  # the history reaches this limit early in a run of one hour
SNAPSHOT_ENTRIES = 4096  # each quarter of that run then has several snapshots
VERIFY = {"verify_incoming": True, "verify_server_hostname": True}
READ_CATALOG = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
RESET_ON_CLOSE = struct.pack("ii", 1, 0)

_thread = threading.local()


def log(text):
    print(f"{time.strftime('%H:%M:%S', time.gmtime())} {text}\n", end="", flush=True)


class Connection(HttpClient):
    """The connection of one thread to a node. A restart of the node does not close it."""

    def __init__(self, node):
        super().__init__(MANAGEMENT_TOKEN)
        self.connect = node.connect

    def abandon(self, connection):
        """Reset the connection. After a normal close, the kernel keeps sending the request, which
        can then arrive after a later one."""
        if connection.sock:
            with contextlib.suppress(OSError):  # a failed TLS handshake has closed the socket
                connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        connection.close()


def send(node, method, path, body=None, token=..., timeout_s=3.0):
    """Send a request once. Return the response, or raise one of CONNECTION_ERRORS."""
    connection = vars(_thread).get(node.name)
    if not connection or connection.connect != node.connect:  # an earlier test had the same name
        connection = vars(_thread)[node.name] = Connection(node)
    try:
        return connection.request(method, path, body, token, timeout_s=timeout_s)
    except CONNECTION_ERRORS:
        connection.disconnect()  # the node's address or certificate may have changed
        raise


def attempt(node, method, path, body=None, token=..., timeout_s=3.0):
    """Send a request once. Return the response, or None if there is none."""
    try:
        return send(node, method, path, body, token, timeout_s)
    except CONNECTION_ERRORS:
        return None


def succeed(nodes, method, path, body=None, token=..., statuses=(200,)):
    """Send a request to each node in turn, until a response has one of the statuses."""

    def accepted():
        for node in nodes:
            response = attempt(node, method, path, body, token)
            if response and response.status in statuses:
                return response
        raise OSError(f"{node.name}: {response and (response.status, response.text[:200])}")

    return wait_for(f"{method} {path}", accepted, interval_s=0.2)


@dataclass(eq=False)
class Datacenter:
    name: str
    servers: Cluster
    agents: list

    @property
    def nodes(self):
        return [*self.servers, *self.agents]

    def create_token(self, **fields):
        return succeed(self.servers, "PUT", "/v1/acl/token", fields).json()

    def delete_token(self, token):
        # An attempt without a response may have deleted the token.
        succeed(self.servers, "DELETE", f"/v1/acl/token/{token['AccessorID']}", statuses=(200, 404))


class Site:
    """The nodes, and the counts and problems of all clients. dc1 is the primary datacenter."""

    def __init__(self, network, directory, program, pki):
        self.network, self.directory, self.pki = network, directory, pki
        self.options = {"binary": program, "directory": directory, "acl": True, "start": False}
        self.secrets = {name: str(uuid.uuid4()) for name in ("reader", "replication")}
        self.impaired = set()  # the nodes that have had a fault since the last recovery
        self.counts, self.problems = collections.Counter(), []
        self.mutex, self.stopping, self.threads = threading.Lock(), threading.Event(), []
        self.datacenters = []

    def start(self):
        self.datacenters.append(self._start_servers("dc1", initial_management=MANAGEMENT_TOKEN))
        self.grant("reader", READ_CATALOG, SecretID=self.secrets["reader"])
        self.grant("replication", 'acl = "write"', SecretID=self.secrets["replication"])
        self.datacenters.append(self._start_servers("dc2", replication=self.secrets["replication"]))
        for dc in self.datacenters:
            dc.agents += [self._start_agent(dc, n + 1) for n in range(AGENTS[dc.name])]
        self.wait_settled()

    @property
    def primary(self):
        return self.datacenters[0]

    @property
    def nodes(self):
        return [node for dc in self.datacenters for node in dc.nodes]

    @property
    def survivors(self):
        """The nodes that no fault restarts, so that a leak accumulates in them."""
        return [node for dc in self.datacenters for node in (dc.servers[0], dc.agents[0])]

    def _config(self, name, **tokens):
        acl = {"tokens": {"dns": self.secrets["reader"], **tokens}}
        shared = {"primary_datacenter": "dc1", "encrypt": KEY, "ports": PORTS}
        return {"datacenter": name, "acl": acl, **shared}

    def _start_servers(self, name, **tokens):
        config = self._config(name, **tokens) | {
            "encrypt_servers": SERVERS_KEY,
            "auto_encrypt": {"allow_tls": True},
            "accept_client_agents": True,
            "history": {"max_size": HISTORY_BYTES},
            "raft_snapshot_threshold": SNAPSHOT_ENTRIES,
            "retry_join_wan": [s.server_address for dc in self.datacenters for s in dc.servers],
        }
        servers = Cluster()
        for number in (1, 2, 3):
            node = self.network.server(config, name=f"{name}-server-{number}", **self.options)
            pair = self.pki.issue("-server", f"-dc={name}", f"-additional-ipaddress={node.host}")
            https = self.pki.stanza(pair, verify_incoming=True)
            node.config["tls"] = {"https": https, "internal_rpc": self.pki.stanza(pair, **VERIFY)}
            node.tls = self.pki.context(self.pki.client)
            servers.append(node)
        servers.start()
        return Datacenter(name, servers, [])

    def _start_agent(self, dc, number):
        name = f"{dc.name}-agent-{number}"
        token = dc.create_token(NodeIdentities=[{"NodeName": name, "Datacenter": dc.name}])
        config = self._config(dc.name, agent=token["SecretID"]) | {
            "ports": {**PORTS, "https": -1},
            "leave_on_terminate": False,
            "disable_coordinates": False,
        }
        if number == 1:
            config |= {"ca_file": self.pki.ca, **VERIFY, "auto_encrypt": {"tls": True}}
        else:
            config["tls"] = {"internal_rpc": self.pki.stanza(self.pki.client, **VERIFY)}
        node = self.network.client_agent(dc.servers, name=name, config=config, **self.options)
        node.start()
        return node

    def grant(self, name, rules, **fields):
        """Create a policy and a global token that has it. Return the token's secret."""
        succeed(self.primary.servers, "PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
        return self.primary.create_token(Policies=[{"Name": name}], **fields)["SecretID"]

    def environment(self, nodes, secret):
        """Return the whole environment of a program that is a client of the nodes."""
        addresses = (f"https://{n.host}:8501" if n.tls else n.http_address for n in nodes)
        return {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "CONSUL_HTTP_ADDR": ",".join(addresses),
            "CONSUL_HTTP_TOKEN": secret,
            "CONSUL_CACERT": self.pki.ca,
            "CONSUL_CLIENT_CERT": self.pki.client[0],
            "CONSUL_CLIENT_KEY": self.pki.client[1],
        }

    def wait_settled(self):
        """Wait until both clusters are healthy, and every node reaches both."""
        for dc in self.datacenters:
            for server in dc.servers:
                succeed([server], "GET", "/v1/status/settled")
        for node in self.nodes:
            for dc in self.datacenters:
                succeed([node], "GET", f"/v1/catalog/services?consistent&dc={dc.name}")

    def count(self, name, amount=1):
        with self.mutex:
            self.counts[name] += amount

    def report(self, problem):
        with self.mutex:
            self.problems.append(problem)
            self.counts["problems"] += 1
        log(f"PROBLEM: {problem}")

    def repeat(self, pause_s, function, *arguments):
        """Call a function again and again in a new thread, until stop() or an exception."""

        def run():
            try:
                while not self.stopping.wait(pause_s):
                    function(*arguments)
            except Exception:
                self.report(traceback.format_exc())

        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join(10)
