"""A server without a leader waits for the election before it reports a host's registrations."""

import contextlib

import pytest

from tests.support.harness import until
from tests.system.cluster.test_stalls import stopped
from tests.system.health.heartbeats import wait_settled

pytestmark = pytest.mark.long

CLIENT, NEIGHBOR = "127.0.0.2", "127.0.0.3"
PATHS = ["services", "checks", "service/web", "health/service/name/web", "health/service/id/web"]
# The hold timeout exceeds the client's timeout, so that only the loss of contact ends a wait.
PERFORMANCE = {"raft_multiplier": 3, "rpc_hold_timeout": "10m"}


def register(node, address, tag):
    body = {"Name": "web", "Address": address, "Tags": [tag], "Check": {"TTL": "1h"}}
    node.put("/v1/agent/service/register", body, source=address)


@contextlib.contextmanager
def reads_in_progress(node, source, headers=None):
    """Send a request for each path. Yield a function that returns the bodies by path."""
    with contextlib.ExitStack() as stack:
        sent = {path: node.connect(source) for path in PATHS}
        for path, connection in sent.items():
            stack.callback(connection.close)
            connection.request("GET", f"/v1/agent/{path}", headers=headers or {})
        yield lambda: {path: connection.getresponse().read() for path, connection in sent.items()}


@pytest.fixture
def outdated(cluster):
    """A restarted server that lacks CLIENT's instance, and a function that resumes the others."""
    servers = cluster(config={"registration_scope": "host", "performance": PERFORMANCE})
    wait_settled(servers)
    leader, (node, other) = servers.leader(), servers.followers()
    register(leader, NEIGHBOR, "first")
    until("the instance", lambda: node.get("/v1/catalog/service/web"))
    node.stop()
    register(leader, CLIENT, "second")
    with contextlib.ExitStack() as stack:
        for each in (leader, other):
            stack.enter_context(stopped(each))
        node.start(wait=False)
        node.wait_listening()
        yield node, stack.close


def test_host_reads_its_registration_from_a_restarted_server(outdated):
    node, resume_others = outdated
    with reads_in_progress(node, CLIENT) as bodies:
        assert node.get("/v1/status/leader") == ""
        resume_others()
        assert [path for path, body in bodies().items() if b'"second"' not in body] == []


def test_reads_use_the_local_copy_if_no_leader_is_elected(outdated):
    node, _ = outdated
    for _ in range(2):  # while the server expects a leader, and afterward
        with reads_in_progress(node, NEIGHBOR) as bodies:
            assert [path for path, body in bodies().items() if b'"first"' not in body] == []
    for path in PATHS[2:]:
        assert node.request("GET", f"/v1/agent/{path}-unknown", source=CLIENT).status == 404


def test_reads_that_require_a_leader_never_use_the_local_copy(cluster):
    servers = cluster(config={"registration_scope": "host", "performance": PERFORMANCE})
    wait_settled(servers)
    leader, (node, other) = servers.leader(), servers.followers()
    register(node, CLIENT, "first")
    headers = {"X-Require-Leader": "true"}
    # The server admits these requests, because it has not yet noticed the failure.
    with stopped(leader), stopped(other), reads_in_progress(node, CLIENT, headers) as bodies:
        assert [path for path, body in bodies().items() if b"leader" not in body] == []
