"""The servers of test_paths.py, and the paths on which a request can reach them."""

import base64
import itertools
import json
import threading
from contextlib import closing, contextmanager, suppress
from http.client import HTTPException

import dns.edns

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.ports import free_subnet
from tests.system.client_agents.members import connected_server, wait_health
from tests.system.datacenters.federation import lookup, secondary, wait_federated

PATHS = ["leader", "followers", "agent", "datacenter"]
CALLERS = {"a": "127.0.1.1", "b": "127.0.2.1"}  # an address in each zone
READ_ALL = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'


class Deployment:
    """Three servers and a client agent in dc1, and a server in dc2. All have ACLs."""

    def __init__(self, server, cluster, client_agent, path):
        self.path, self.turn, self.subnet = path, itertools.count(), free_subnet()
        zones = {"zone_subnets": {f"{address}/32": zone for zone, address in CALLERS.items()}}
        config = {"datacenter": "dc1", "primary_datacenter": "dc1", **zones}
        self.servers = cluster(acl=True, start=False, config=config)
        self.agent = client_agent(self.servers, name="host", acl=True, start=False)
        self.remote = server(start=False, **secondary("dc2", self.servers[0], **zones))
        self.hosts = {"server": self.servers[0], "agent": self.agent}
        for node in [*self.servers, self.agent, self.remote]:
            for kind in ("dns", "config_file_service_registration"):
                node.config["acl"]["tokens"][kind] = MANAGEMENT_TOKEN
        for node in self.hosts.values():
            (node.directory / "events").touch()
            handler = f"cat >>{node.directory}/events"
            node.config["watches"] = [{"type": "event", "token": node.token, "handler": handler}]
        self.servers.start()
        token = self.servers[0].create_token(READ_ALL + ' node "host" { policy = "write" }')
        self.agent.config["acl"]["tokens"]["agent"] = token
        self.agent.config["advertise_addr"] = f"{self.subnet}200"
        self.remote.start()
        self.agent.start()
        for node in self.hosts.values():
            until("the event watch", lambda node=node: self.handler_inputs(node))
        self.settle()

    def settle(self):
        """Wait until all servers are healthy voters, and every path is connected."""
        for node in self.servers:
            until("a settled cluster", lambda n=node: n.cli("ready", "-settled").returncode == 0)
        self.leader = self.servers.leader()
        wait_federated(*self.servers, self.remote)
        until("the agent to connect", lambda: connected_server(self.agent))
        for node in [*self.servers, self.agent]:
            wait_health(self.leader, node.name, "passing")

    def start(self, node):
        """Start a stopped node, and wait for the first run of its event handler."""
        runs = len(self.handler_inputs(node)) if "watches" in node.config else None
        node.start()
        until("the event watch", lambda: runs is None or len(self.handler_inputs(node)) > runs)
        self.settle()

    def next_server(self):
        """Return the server of dc1 for a request that is never forwarded."""
        followers = [node for node in self.servers if node is not self.leader]
        nodes = {"leader": [self.leader], "followers": followers}.get(self.path, self.servers)
        return nodes[next(self.turn) % len(nodes)]

    def next_node(self):
        """Return the node that receives the next request."""
        node = {"agent": self.agent, "datacenter": self.remote}.get(self.path)
        return node if node and node.running else self.next_server()

    def send(self, method, url, body=None, status=200, **options):
        """Send a request on the path. status=None accepts any status."""
        node = self.next_node()
        if node is self.remote:
            url += "&dc=dc1" if "?" in url else "?dc=dc1"
        response = node.request(method, f"/v1/{url}", body, **options)
        assert status in (None, response.status), f"{node.name} {url}: {response.text}"
        return response

    def get(self, url, **options):
        return self.send("GET", url, **options).json()

    def resolve(self, name, zone):
        """Return the addresses that a caller in the zone receives."""
        subnet = dns.edns.ECSOption(CALLERS[zone], 32)
        code, addresses = lookup(self.next_node(), f"{name}.dc1.consul", tcp=True, options=[subnet])
        return set(addresses) if code in ("NOERROR", "NXDOMAIN") else code

    @contextmanager
    def watching(self, url):
        """Keep self.watched current, like a client that reacts only to a changed index."""
        node, done, self.watched = self.next_node(), threading.Event(), []

        def watch():
            index, headers = "0", {"X-Consul-Token": node.token}
            while not done.wait(0.02):
                with suppress(OSError, HTTPException), closing(node.connect()) as connection:
                    connection.request("GET", f"{url}?dc=dc1&wait=1s&index={index}", None, headers)
                    response = connection.getresponse()
                    if response.status == 200 and response.headers["X-Consul-Index"] != index:
                        self.watched = json.load(response)
                        index = response.headers["X-Consul-Index"]

        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def handler_inputs(self, node):
        lines = (node.directory / "events").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines]


def decoded(text):
    return base64.b64decode(text or "").decode()
