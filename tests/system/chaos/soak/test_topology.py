"""The requests of the soak tests do not outlive their timeout."""

import http.client
import socket
from types import SimpleNamespace

import pytest

from tests.system.chaos.soak.topology import attempt


def test_request_without_a_response_resets_its_connection():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = silent.getsockname()
        node = SimpleNamespace(name="a", connect=lambda _: http.client.HTTPConnection(*address))
        assert attempt(node, "PUT", "/v1/kv/a", "x", timeout_s=0.5) is None
        with silent.accept()[0] as peer, pytest.raises(ConnectionResetError):
            while peer.recv(4096):
                pass
