"""A private network for tests of partitions. conftest.py offers it as the fixture "network".

    server 1   server 2   ...     one network namespace each, 10.77.0.1, 10.77.0.2, ...
         \\       |
           bridge                 the test's namespace: 10.77.0.254, and hosts from 10.77.0.101

A cut gives the sender a wrong Ethernet address for the receiver. The packets are lost silently,
also on established connections, and no packet filter is needed.
"""

import contextlib
import ctypes
import os
import subprocess
from pathlib import Path

from tests.support.harness import Cluster, client_options, until

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SUBNET = "10.77.0."
BRIDGE_MAC = "02:52:43:00:00:fe"
WRONG_MAC = "02:52:43:00:ff:ff"
FIRST_HOST = 101
CLIENT = SUBNET + "254"


def ip(commands, prefix=()):
    text = "".join(f"{command}\n" for command in commands)
    subprocess.run([*prefix, "ip", "-batch", "-"], input=text, text=True, check=True)


def enter_user_namespace():
    """Give an ordinary user the privileges for Network. Call it before any thread is started."""
    uid, gid = os.geteuid(), os.getegid()
    if uid != 0 and ctypes.CDLL(None).unshare(CLONE_NEWUSER) == 0:
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"0 {uid} 1")
        Path("/proc/self/gid_map").write_text(f"0 {gid} 1")


def enter_network_namespace():
    """Move this thread, and what it starts later, to a new namespace. Return whether it worked."""
    return ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0


def return_to_network_namespace(file):
    """Move this thread back to a namespace, given its open file /proc/thread-self/ns/net."""
    assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0


class Network:
    """Servers and client hosts on a bridge in the calling thread's network namespace.

    An endpoint is a Server of this network, or an address from add_host().
    """

    def __init__(self, create_server):
        self.create_server = create_server
        self.holders = {}  # for each server address, the process that keeps its namespace alive
        self.hosts = []
        self.cuts = set()
        # A link-local address appears up to 2 s after its link. Chromium then aborts its requests.
        with contextlib.suppress(OSError):  # the kernel lacks IPv6, or /proc/sys is read-only
            Path("/proc/sys/net/ipv6/conf/default/disable_ipv6").write_text("1")
        ip(
            [
                "link set lo up",
                f"link add br0 address {BRIDGE_MAC} type bridge",
                f"address add {CLIENT}/24 dev br0",
                "link set br0 up",
            ]
        )

    def add_host(self):
        """Return a new address at which the test can listen, and from which it can send."""
        address = f"{SUBNET}{FIRST_HOST + len(self.hosts)}"
        ip([f"address add {address}/24 dev br0"])
        self.hosts.append(address)
        return address

    def add_namespace(self):
        """Create a network namespace on the bridge, and return its address."""
        number = len(self.holders) + 1
        address = f"{SUBNET}{number}"
        holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        self.holders[address] = holder
        namespace, own = Path(f"/proc/{holder.pid}/ns/net"), Path("/proc/thread-self/ns/net")
        until("a network namespace", lambda: namespace.readlink() != own.readlink())
        ip(
            [
                f"link add veth{number} type veth peer name eth0 netns {holder.pid}",
                f"link set veth{number} master br0 up",
            ]
        )
        ip(
            [
                "link set lo up",
                f"link set eth0 address {self.mac(address)} up",
                f"address add {address}/24 dev eth0",
            ],
            self.inside(address),
        )
        return address

    def server(self, config=None, prefix=(), host=None, **options):
        """Create a Server in the namespace of host, or in a new one, with the fixture's options."""
        address = host or self.add_namespace()
        config = config or {}
        if options.get("acl") and config.get("server", True) and "encrypt" not in config:
            config = {"allow_unauthenticated_peers": True, **config}
        return self.create_server(
            host=address,
            config={"client_addr": f"127.0.0.1 {address}", **config},
            prefix=[*self.inside(address), *prefix],
            **options,
        )

    def cluster(self, size=3, start=True, **options):
        created = Cluster(self.server(start=False, **options) for _ in range(size))
        if start:
            created.start()
        return created

    def client_agent(self, servers, **options):
        """Create a client agent of these servers in a namespace of its own."""
        return self.server(**client_options(servers, **options))

    def inside(self, endpoint):
        """Return the command prefix that runs a program in the namespace of a server."""
        return ["nsenter", f"--net=/proc/{self.holders[address_of(endpoint)].pid}/ns/net"]

    def readdress(self, server, address):
        """Replace the address of a server's interface. The test can no longer reach the server."""
        commands = [f"address del {server.host}/24 dev eth0", f"address add {address}/24 dev eth0"]
        ip(commands, self.inside(server))

    def add_address(self, endpoint, address):
        """Give a namespace a further address, which no other endpoint reaches."""
        ip([f"address add {address}/32 dev lo"], self.inside(endpoint))

    def mac(self, address):
        if address not in self.holders:
            return BRIDGE_MAC
        return f"02:52:43:00:00:{int(address.removeprefix(SUBNET)):02x}"

    def set_neighbor(self, sender, receiver, mac):
        ip([f"neighbor replace {receiver} lladdr {mac} dev eth0"], self.inside(sender))

    def drop(self, sender, receiver):
        """Lose the packets from a server to an endpoint."""
        pair = address_of(sender), address_of(receiver)
        self.set_neighbor(*pair, WRONG_MAC)
        self.cuts.add(pair)

    def cut(self, a, b):
        """Break the link between two endpoints. Between two servers, both directions are lost."""
        for sender, receiver in ((a, b), (b, a)):
            if address_of(sender) in self.holders:
                self.drop(sender, receiver)

    def isolate(self, server):
        """Cut a server off from all other servers. Clients still reach it."""
        for address in self.holders.keys() - {server.host}:
            self.cut(server, address)

    def heal(self):
        while self.cuts:
            sender, receiver = self.cuts.pop()
            self.set_neighbor(sender, receiver, self.mac(receiver))

    def close(self):
        for holder in self.holders.values():
            holder.communicate()


def address_of(endpoint):
    return endpoint if isinstance(endpoint, str) else endpoint.host
