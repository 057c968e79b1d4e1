"""The machines around the cluster in the partial-fault suite: services, a resolver and HAProxy.

All of them have addresses on the bridge of sandbox.Net, so nothing leaves the sandbox.
"""

import collections
import contextlib
import re
import selectors
import shutil
import socket
import struct
import subprocess
import time
from pathlib import Path

import sandbox

ROOT = Path(__file__).resolve().parents[2]
BALANCER = sandbox.SUBNET + "10"  # the guide has 10.0.0.10, and servers at 10.0.0.1 to 3
RESOLVER = sandbox.SUBNET + "53"
SERVICE_ADDRESSES = [f"{sandbox.SUBNET}{n}" for n in range(100, 132)]
SERVICE_PORT, CLOSED_PORT = 8080, 8081
HOST_NAME = re.compile(rb"\x08host-(\d{3})\x05chaos\x04test\x00", re.IGNORECASE)
DNS_HEADER_SIZE, TYPE_A, SERVFAIL, NXDOMAIN = 12, b"\0\1", 2, 3
PAUSE_S = 1.0  # half of the probe timeout


def host_name(address):
    return f"host-{address.removeprefix(sandbox.SUBNET)}.chaos.test"


class Network(sandbox.Net):
    """Adds the addresses of this module, and faults between a server and those addresses."""

    def __init__(self, directory):
        super().__init__(3)
        self.undo = []
        addresses = [BALANCER, RESOLVER, *SERVICE_ADDRESSES]
        self._batch([], [f"addr add {address}/32 dev {sandbox.BRIDGE}" for address in addresses])
        # Without a fixed address, a bridge uses the lowest address of its ports.
        sandbox.sh("ip", "link", "set", sandbox.BRIDGE, "address", "02:52:43:00:00:fe")
        resolv_conf = Path(directory, "resolv.conf")
        resolv_conf.write_text(f"nameserver {RESOLVER}\n")
        sandbox.sh("mount", "--bind", resolv_conf, "/etc/resolv.conf")

    @staticmethod
    def _batch(options, lines):
        subprocess.run(["ip", *options, "-batch", "-"], input="\n".join(lines).encode(), check=True)

    def _change(self, server, lines, undo):
        self._batch(["-n", server.name], lines)
        self.undo.append((["-n", server.name], undo))

    def drop(self, server, addresses):
        """Silently drop the packets from a server to the addresses."""
        wrong = f"lladdr {sandbox.NOBODY} dev eth0 nud permanent"
        lines = [f"neigh replace {address} {wrong}" for address in addresses]
        self._change(server, lines, [f"neigh del {address} dev eth0" for address in addresses])

    def remove_route(self, server, addresses):
        """Make the addresses fail with EHOSTUNREACH on a server."""
        lines = [f"route add unreachable {address}" for address in addresses]
        self._change(server, lines, [line.replace("add", "del") for line in lines])

    def heal(self):
        super().heal()
        while self.undo:
            self._batch(*self.undo.pop())

    def connects(self, server, address, port, timeout_s):
        """Return whether a TCP connection from the namespace of a server succeeds."""
        script = f"exec 3<>/dev/tcp/{address}/{port}"
        command = [*self.inside(server.i), "timeout", str(timeout_s), "bash", "-c", script]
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
        query, client = resolver.recvfrom(1500)
        end = query.find(b"\0", DNS_HEADER_SIZE) + 1
        name = HOST_NAME.fullmatch(query[DNS_HEADER_SIZE:end])
        code = SERVFAIL if client[0] in self.refused_clients else 0 if name else NXDOMAIN
        record = b""
        if code == 0 and query[end : end + 2] == TYPE_A:
            address = socket.inet_aton(sandbox.SUBNET + name[1].decode())
            record = struct.pack("!HHHIH", 0xC000 | DNS_HEADER_SIZE, 1, 1, 0, 4) + address
            self.lookups[client[0]] += 1
        header = query[:2] + struct.pack("!5H", 0x8180 | code, 1, bool(record), 0, 0)
        resolver.sendto(header + query[DNS_HEADER_SIZE : end + 4] + record, client)


@contextlib.contextmanager
def haproxy(directory):
    """Run HAProxy as in docs/guides/load-balancers.md. Only the subnet is replaced."""
    page = (ROOT / "docs/guides/load-balancers.md").read_text()
    (text,) = re.findall(r"^```haproxy\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    config = Path(directory, "haproxy.cfg")
    config.write_text(text.replace("10.0.0.", sandbox.SUBNET))
    program = shutil.which("haproxy") or "/usr/sbin/haproxy"
    with open(Path(directory, "haproxy.log"), "ab") as log:
        command = [program, "-db", "-n", "400", "-f", config]
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait()
