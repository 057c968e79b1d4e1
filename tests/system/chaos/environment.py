"""The machines around the cluster in the partial-fault suite: services and a resolver.

All of them have addresses on the bridge of the test's private network.
"""

import collections
import contextlib
import re
import selectors
import socket
import subprocess
import time

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.support.mounts import mounted
from tests.support.network import SUBNET, ip

BALANCER, RESOLVER = SUBNET + "10", SUBNET + "53"
SERVICE_ADDRESSES = [f"{SUBNET}{n}" for n in range(100, 132)]
SERVICE_PORT, CLOSED_PORT = 8080, 8081
HOST_NAME = re.compile(r"host-(\d{3})\.chaos\.test\.", re.IGNORECASE)
PAUSE_S = 1.0  # half of the probe timeout


def host_name(address):
    return f"host-{address.removeprefix(SUBNET)}.chaos.test"


def add_addresses():
    addresses = [BALANCER, RESOLVER, *SERVICE_ADDRESSES]
    ip(f"address add {address}/32 dev br0" for address in addresses)


def use_resolver(directory):
    """Return a context manager that replaces /etc/resolv.conf. It needs a mount namespace."""
    resolv_conf = directory / "resolv.conf"
    resolv_conf.write_text(f"nameserver {RESOLVER}\n")
    return mounted(resolv_conf, "/etc/resolv.conf", "--bind")


@contextlib.contextmanager
def packets_dropped(network, server, addresses):
    """Silently drop the packets from a server to the addresses."""
    for address in addresses:
        network.drop(server, address)
    yield
    network.heal()


@contextlib.contextmanager
def no_route(network, server, addresses):
    """Make the addresses fail with EHOSTUNREACH on a server."""
    ip([f"route add unreachable {address}" for address in addresses], network.inside(server))
    yield
    ip([f"route del unreachable {address}" for address in addresses], network.inside(server))


def connects(network, server, peer, timeout_s):
    """Return whether a TCP connection from the namespace of a server to a peer succeeds."""
    script = f"exec 3<>/dev/tcp/{peer.host}/{peer.server_port}"
    command = [*network.inside(server), "timeout", str(timeout_s), "bash", "-c", script]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


class Services:
    """The targets of the probes and the resolver. One thread runs serve()."""

    def __init__(self):
        self.probes = collections.Counter()  # by the address of the server
        self.lookups = collections.Counter()  # successful ones, by the address of the server
        self.statuses = {}  # service address -> HTTP status, or None to hang; the default is 200
        self.refused_clients = set()  # the resolver returns SERVFAIL to these addresses
        self.pauses = collections.deque(maxlen=1000)  # (start, end): this thread did not run
        self.selector = selectors.DefaultSelector()
        listener = socket.create_server(("", SERVICE_PORT), backlog=1024)
        resolver = socket.socket(type=socket.SOCK_DGRAM)
        resolver.bind((RESOLVER, 53))
        self._watch(listener, self._accept)
        self._watch(resolver, self._resolve)

    def _watch(self, sock, handler):
        sock.setblocking(False)
        self.selector.register(sock, selectors.EVENT_READ, handler)

    def serve(self, stopping):
        previous = time.monotonic()
        while not stopping.is_set():
            for key, _ in self.selector.select(0.1):
                with contextlib.suppress(OSError):  # a fault can break any connection
                    key.data(key.fileobj)
            now = time.monotonic()
            if now - previous > PAUSE_S:
                self.pauses.append((previous, now))
            previous = now
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()

    @contextlib.contextmanager
    def servfail(self, server):
        """Make the resolver return SERVFAIL to a server."""
        self.refused_clients.add(server.host)
        yield
        self.refused_clients.clear()

    def _accept(self, listener):
        connection, (source, _) = listener.accept()
        # Keepalive closes the connections whose last packets a fault has dropped.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 60)
        self.probes[source] += 1
        self._watch(connection, self._respond)

    def _respond(self, connection):
        with contextlib.suppress(OSError):
            if data := connection.recv(4096):
                status = self.statuses.get(connection.getsockname()[0], 200)
                if status is None or not data.endswith(b"\r\n\r\n"):
                    return
                head = f"HTTP/1.1 {status} Status\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                connection.send(head.encode())
        self.selector.unregister(connection)
        connection.close()

    def _resolve(self, resolver):
        packet, client = resolver.recvfrom(1500)
        query = dns.message.from_wire(packet)
        response = dns.message.make_response(query, recursion_available=True)
        [question] = query.question
        name = HOST_NAME.fullmatch(question.name.to_text())
        if client[0] in self.refused_clients:
            response.set_rcode(dns.rcode.SERVFAIL)
        elif not name:
            response.set_rcode(dns.rcode.NXDOMAIN)
        elif question.rdtype == dns.rdatatype.A:
            address = SUBNET + name[1]
            response.answer.append(dns.rrset.from_text(question.name, 0, "IN", "A", address))
            self.lookups[client[0]] += 1
        resolver.sendto(response.to_wire(), client)
