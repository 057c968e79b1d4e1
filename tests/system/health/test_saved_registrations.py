"""A server keeps its registrations when the cluster removes its node while it is down."""

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci


def test_registrations_are_saved_until_they_are_restored(cluster):
    nodes = cluster(config={"registration_scope": "node"})
    leader = nodes.leader()
    victim = nodes.followers()[0]
    saved = victim.data_dir / "registrations"

    def instances():
        return leader.get("/v1/catalog/service/web")

    victim.put("/v1/agent/service/register", {"Name": "web"})
    name = until("the registration", instances)[0]["Node"]
    victim.kill()

    def removed():
        leader.put(f"/v1/agent/force-leave/{name}")
        return instances() == []

    until("the removal of the node", removed)

    others = [node for node in nodes if node is not victim]
    for node in others:
        node.kill()
    victim.start(wait=False)
    until("the saved registrations", saved.exists)
    for node in others:
        node.start(wait=False)
    leader = nodes.leader()
    until("the restored registration", instances)
    until("the removal of the file", lambda: not saved.exists())
