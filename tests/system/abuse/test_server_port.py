"""Invalid messages, random bytes and idle connections on the port for other servers."""

import contextlib
import random
import select
import struct
import time

import pytest

from tests.support.availability import repeating
from tests.system.abuse.helpers import bystander, connect, start
from tests.system.tls import peer_protocol as peer

pytestmark = [pytest.mark.release, pytest.mark.long]

IDLE_CONNECTIONS = 400  # the server keeps 256
INVALID_COMMANDS = [
    struct.pack("<IB", 5, 4) + b"nons",  # a KV command without a valid key
    struct.pack("<IBBQQ", 18, 33, 5, 1024, 1),  # the hash of a different state
    struct.pack("<IB", 1, 200),  # an unknown type
]


def test_invalid_messages_from_a_peer_do_not_stop_the_server(server):
    """Without certificates or an encryption key, any client can act as a server."""
    node = start(server)
    term = int(node.get("/v1/agent/self")["Stats"]["raft"]["term"])
    with peer.Connection.to(node) as connection:
        connection.send(peer.hello(peer.PEER))
        for number, command in enumerate(INVALID_COMMANDS, 1):
            header = struct.pack("<QBII", number, 1, 1, len(command))
            connection.send(peer.frame(peer.CALL, header + command))
        second_leader = struct.pack("<BQQQQI", 1, term, 1, 1, 0, 0)
        connection.send(peer.frame(peer.RAFT, second_leader))
        answers = 0
        while answers < len(INVALID_COMMANDS):
            kind, _ = connection.read()
            assert kind is not None, f"closed after {answers} answers"
            answers += kind == peer.ANSWER
    node.put("/v1/kv/after", b"x")
    assert node.wait_logged("invalid message from a server: name=stranger")


@contextlib.contextmanager
def occupied_server_port(node):
    """During the block, hold as many idle connections as possible, and send random bytes."""
    rng, idle = random.Random(8), set()

    def disturb():
        with contextlib.suppress(OSError):
            with connect(node, node.server_port) as client:
                client.sendall(rng.randbytes(rng.randrange(1, 2000)))
            while len(idle) < IDLE_CONNECTIONS:
                idle.add(connect(node, node.server_port))
        for client in select.select(idle, [], [], 0.01)[0]:  # refused, or timed out
            idle.remove(client)
            client.close()

    try:
        with repeating(disturb):
            yield
    finally:
        for client in idle:
            client.close()


def test_server_joins_while_the_port_is_occupied(server):
    node = start(server)
    with bystander(node), occupied_server_port(node):
        time.sleep(1.5)  # until all connection slots are in use
        began = time.monotonic()
        joined = server(config={"bootstrap_expect": None, "retry_join": [node.server_address]})
        seconds = time.monotonic() - began
        joined.put("/v1/kv/joined", b"yes")
        print(f"joined after {seconds:.1f} s")
        assert seconds < 10
        joined.stop()
    node.stop()
