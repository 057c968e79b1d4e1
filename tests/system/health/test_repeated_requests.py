"""Which requests of a probe are repeated: unprocessed ones once, and processed ones rarely."""

import struct

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.system.health.probe_helpers import (
    SERVING,
    create_certificate,
    grpc,
    http1,
    http2,
    register,
    result,
    targets,
)

HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY = 1, 3, 4, 6, 7
REFUSED_STREAM = 7


def frame(kind, stream, payload=b""):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, 0, stream) + payload


REFUSALS = {
    "goaway": frame(GOAWAY, 0, bytes(8)),
    "reset": frame(RST_STREAM, 1, struct.pack(">I", REFUSED_STREAM)),
}


def refusing(refusal, count, handler):
    """Return a handler that refuses the request of the first connections, then calls handler."""
    refused = []

    def handle(connection, target):
        if len(refused) == count:
            return handler(connection, target)
        refused.append(connection)
        with connection.makefile("rb") as stream:
            stream.read(24)  # the preface
            while (head := stream.read(9)) and head[3] not in (HEADERS, PING):
                stream.read(int.from_bytes(head[:3], "big"))
            connection.sendall(frame(SETTINGS, 0) + REFUSALS[refusal])
            return stream.read()

    return handle


H2_CASES = [(kind, refusal) for kind in ("GRPC", "HTTP") for refusal in REFUSALS]
H2_CASES.append(("H2PING", "goaway"))


def h2_check(kind, target):
    address = f"https://{target.address}/" if kind == "HTTP" else target.address
    return {kind: address, "GRPCUseTLS": True, "TLSSkipVerify": True}


def h2_handler(kind):
    return http2([(":status", "200")], b"") if kind == "HTTP" else grpc(SERVING)


def test_an_unprocessed_request_is_repeated_within_its_probe(server, tmp_path):
    node, certificate = server(config={"check_early_probes": False}), create_certificate(tmp_path)
    with targets() as target:
        for kind, refusal in H2_CASES:
            h2 = target(refusing(refusal, 1, h2_handler(kind)), certificate)
            check = {**h2_check(kind, h2), "Status": "passing"}
            register(node, f"{kind}-{refusal}", check)
        for kind, refusal in H2_CASES:
            status, output = result(node, f"{kind}-{refusal}")
            assert status == "passing", output
    assert "to=critical" not in node.log()


def test_a_second_refusal_is_a_failure(server, tmp_path):
    node, certificate = server(config={"check_early_probes": False}), create_certificate(tmp_path)
    with targets() as target:
        for kind, refusal in H2_CASES:
            h2 = target(refusing(refusal, 2, h2_handler(kind)), certificate)
            register(node, f"{kind}-{refusal}", {**h2_check(kind, h2), "Status": "passing"})
        for kind, refusal in H2_CASES:
            assert node.wait_logged(f"check={kind}-{refusal} ", "to=critical")


@pytest.mark.parametrize("restart", ["silent", "registers", "deregisters", "has a new ID"])
def test_a_request_that_ends_the_process_is_repeated_once(server, restart):
    """No regular probe starts. The other target shows that early probes continue meanwhile."""
    node = server()
    with targets() as target:
        crashing = target(http1({"/": b""}))
        check = {"HTTP": f"http://{crashing.address}/", "Interval": "100000h"}
        register(node, "crashing", check)
        until("the repetition", lambda: len(crashing.requests) == 2)
        until("its end", lambda: metric(node, "rollcall_check_probe_count") >= 2)
        for number in range(3):
            if restart == "deregisters":
                node.put("/v1/agent/check/deregister/crashing")
            if restart != "silent":
                register(node, f"new-{number}" if restart == "has a new ID" else "crashing", check)
        register(node, "refusing", {"TCP": "127.0.0.1:1", "Interval": "100000h"})
        until("more probes", lambda: metric(node, "rollcall_check_extra_probes_total") >= 8)
        assert len(crashing.requests) == 2
