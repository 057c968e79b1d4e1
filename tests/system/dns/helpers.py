"""Helpers for the DNS tests: catalog entries, DNS over TCP, and a private /etc/resolv.conf."""

import contextlib
import socket
import subprocess
import threading

import dns.message

from tests.support.ports import free_subnet

NEEDS_PRIVILEGES = "needs a mount namespace and port 53"


def register(node, name, address, service=None, status="passing", meta=None):
    """Register a catalog node. With service, also register that instance with one check."""
    body = {"Node": name, "Address": address, "NodeMeta": meta or {}}
    if service:
        instance = f"{service['Service']}-{name}"
        body["Service"] = {"ID": instance, **service}
        body["Checks"] = [
            {"CheckID": f"c-{instance}", "Name": "c", "Status": status, "ServiceID": instance}
        ]
    node.put("/v1/catalog/register", body)


def query_wire(name, kind, query_id):
    query = dns.message.make_query(name, kind)
    query.id = query_id
    return query.to_wire()


def with_length(wire):
    """Return a message with the length prefix of DNS over TCP."""
    return len(wire).to_bytes(2, "big") + wire


def tcp_query(name, kind, query_id):
    return with_length(query_wire(name, kind, query_id))


def read_tcp_message(stream):
    """Return the next message without parsing it, or b"" at the end of the stream."""
    return stream.read(int.from_bytes(stream.read(2), "big"))


@contextlib.contextmanager
def serving(listener):
    """Run a socketserver in a thread during the block."""
    threading.Thread(target=listener.serve_forever, args=(0.05,), daemon=True).start()
    try:
        yield listener
    finally:
        listener.shutdown()
        listener.server_close()


def can_replace_resolv_conf():
    """Return whether this process may use port 53 and create a mount namespace."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        try:
            sock.bind((free_subnet() + "1", 53))
        except PermissionError:
            return False
    unshare = subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False)
    return unshare.returncode == 0


def with_resolv_conf(path):
    """Return the command prefix that shows the file to a program as /etc/resolv.conf."""
    script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, str(path)]
