"""A client agent serves a service whose records exceed 8 MiB, and forwards its health queries."""

import pytest

from tests.support.harness import until
from tests.support.xds_client import with_xds
from tests.system.xds.streams import look_up, wait_served

pytestmark = pytest.mark.ci


def register_large(node, ports, output="", meta=None):
    for start in range(0, len(ports), 8):
        writes = []
        for port in ports[start : start + 8]:
            instance = {"Service": "large", "ID": str(port), "Port": port, "Meta": meta}
            check = {"Node": "host", "CheckID": str(port), "Name": "check", "Status": "passing"}
            check |= {"ServiceID": str(port), "Output": output}
            writes += [{"Service": {"Verb": "set", "Node": "host", "Service": instance}}]
            writes += [{"Check": {"Verb": "set", "Check": check}}]
        node.put("/v1/txn", writes)


def outputs(agent):
    return {check["Output"] for check in agent.get("/v1/health/checks/large")}


@pytest.fixture
def node(server):
    node = server()
    node.put("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1"})
    return node


def test_a_service_grows_and_shrinks_across_the_limit(node, client_agent, connect):
    output = "x" * 50000
    agent = client_agent(node, config=with_xds())
    register_large(node, range(1, 2), output)
    stream = connect(agent).stream()
    stream.wait("large")
    register_large(node, range(2, 181), output)
    stream.wait("large", lambda assignment: len(assignment.ports) == 180)
    assert outputs(agent) == {output}

    agent.stop()
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": "1"})
    agent.start()
    stream = connect(agent).stream()
    stream.wait("large", lambda assignment: len(assignment.ports) == 179)
    assert outputs(agent) == {output}

    register_large(node, range(2, 101))
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": "2"})
    stream.wait("large", lambda assignment: len(assignment.ports) == 178)
    node.kill()
    cached = until("the cached checks", lambda: agent.get("/v1/health/checks/large?stale"))
    assert {check["Output"] for check in cached} == {"", output}


@pytest.mark.long
def test_an_update_can_exceed_a_frame_and_the_error_names_its_limit(node, client_agent):
    meta = {f"key{number}": "x" * 500 for number in range(60)}
    register_large(node, range(1, 701), meta=meta)  # 20 MiB
    assert len(wait_served(client_agent(node, config=with_xds()), "large").ports) == 700
    register_large(node, range(701, 1101), meta=meta)
    agent = client_agent(node, config=with_xds())
    until("the cause", lambda: "too large" in look_up(agent, "large").message)
