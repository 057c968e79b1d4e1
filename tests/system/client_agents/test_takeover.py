"""With ACLs, only the node's token or its data directory lets an agent take a failed node."""

import pytest

from tests.support import releases
from tests.support.harness import until

pytestmark = pytest.mark.ci

NODE_ID = "6f1c0d52-8a4e-4c7b-9d13-2b5e7a90c4f8"
IDENTITY = {"node_name": "web-1", "node_id": NODE_ID}


def health(node):
    checks = node.get("/v1/health/node/web-1")
    return next((check["Status"] for check in checks if check["CheckID"] == "serfHealth"), None)


def fail(node, agent):
    agent.kill()
    until("the node to fail", lambda: health(node) == "critical")


def start_impostor(client_agent, node):
    impostor = client_agent(node, name="impostor", acl=True, config=IDENTITY, start=False)
    impostor.start(wait=False)
    return impostor


@pytest.mark.parametrize("has_token", [True, False])
def test_failed_node_needs_its_token_or_its_data_directory(server, client_agent, has_token):
    node = server(acl=True)
    token = node.create_token('node "web-1" { policy = "write" }')
    agent = client_agent(node, name="web-1", acl=True, config=IDENTITY, start=False)
    agent.config["acl"]["tokens"] = {"agent": token} if has_token else {}
    agent.start()
    fail(node, agent)

    impostor = start_impostor(client_agent, node)
    impostor.wait_logged("node:write")
    assert health(node) == "critical"
    impostor.kill()

    agent.config["acl"]["tokens"] = {}
    agent.start()
    until("the agent's return", lambda: health(node) == "passing")
    fail(node, agent)

    impostor.config["acl"]["tokens"] = {"agent": token}
    impostor.start(wait=False)
    until("the takeover with the token", lambda: health(node) == "passing")


def test_agent_without_a_token_rolls_back_and_is_protected_later(
    server, client_agent, binary, previous_binary
):
    node = server(acl=True, binary=previous_binary)
    agent = client_agent(node, name="web-1", acl=True, config=IDENTITY, binary=previous_binary)
    releases.switch(node, binary)
    for program in (binary, previous_binary, binary):
        releases.switch(agent, program, kill=True)

    def index():
        checks = node.get("/v1/health/node/web-1")
        return next(check["ModifyIndex"] for check in checks if check["CheckID"] == "serfHealth")

    before = index()
    releases.finalize(node)
    until("the agent to register its secret", lambda: index() > before)
    fail(node, agent)
    start_impostor(client_agent, node).wait_logged("node:write")
    assert health(node) == "critical"
