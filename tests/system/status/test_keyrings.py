"""A removed encryption key admits no client agent, whichever server still has it."""

import json

import pytest

from tests.support.harness import until
from tests.system.cluster.histories import CONFIG, kill, start
from tests.system.status.problems import is_settled, wait_healthy, wait_problem

pytestmark = pytest.mark.ci

OLD, NEW = "YWFhYWFhYWFhYWFhYWFhYQ==", "Y2NjY2NjY2NjY2NjY2NjYw=="
SERVERS = {"encrypt_servers": "YmJiYmJiYmJiYmJiYmJiYg=="}
BASE = {**CONFIG, "encrypt": OLD, "accept_client_agents": True}
KEYS, GENERATION = "serf/local.keyring", "raft/keyring-generation"
ROTATION = [("-install", NEW), ("-use", NEW), ("-remove", OLD)]


def change_keys(node, steps):
    """A step fails until a stopped server is listed as failed."""
    for step in steps:
        until(step[0], lambda step=step: node.cli("keyring", *step).returncode == 0)


def saved_keys(node):
    return json.loads((node.data_dir / KEYS).read_text())


def start_agent(client_agent, node, name, key):
    agent = client_agent(node, name=name, start=False, config={"encrypt": key})
    agent.start(wait=False)
    return agent


@pytest.mark.parametrize("fault", ["replaced", "missed-removal"])
def test_an_outdated_keyring_is_corrected_before_it_admits_an_agent(cluster, client_agent, fault):
    servers = cluster(config=BASE | (SERVERS if fault == "replaced" else {}))
    leader, (outdated, _) = servers.leader(), servers.followers()
    wait_healthy(*servers)
    change_keys(leader, ROTATION[:2])
    outdated.stop()
    change_keys(leader, ROTATION[2:])
    if fault == "replaced":
        outdated.wipe()
        del outdated.config["bootstrap_expect"]
    stolen = start_agent(client_agent, outdated, "stolen", OLD)  # it tries from the first moment
    outdated.start()
    outdated.wait_logged("Replaced this server's outdated keyring")
    outdated.wait_logged("Client agent connection rejected", "keys differ")
    assert saved_keys(outdated) == [NEW] and saved_keys(stolen) == [OLD]
    assert not stolen.logged("Connected to a server")

    start_agent(client_agent, outdated, "current", NEW).wait_logged("Connected to a server")
    assert not any(node.logged(OLD) or node.logged(NEW) for node in servers)


def test_a_majority_of_restored_keyrings_does_not_reinstate_a_removed_key(cluster, client_agent):
    servers = current, *restored = cluster(config=BASE | SERVERS)
    wait_healthy(*servers)
    files = [node.data_dir / name for node in restored for name in (KEYS, GENERATION)]
    until("the generations", lambda: all(path.exists() for path in files))
    backup = {path: path.read_bytes() for path in files}  # an old log would make `current` exit
    change_keys(current, ROTATION)
    kill(*servers)
    for path, content in backup.items():
        path.write_bytes(content)
    start(*restored)
    stolen = start_agent(client_agent, restored[0], "stolen", OLD)
    stolen.wait_logged("Connected to a server")  # these servers cannot know better

    current.start()
    until("the current keys", lambda: all(saved_keys(node) == [NEW] for node in servers))
    restored[0].wait_logged("Client agent connection rejected", "keys differ")
    assert saved_keys(stolen) == [OLD]
    stolen.wait_logged("the server may be the outdated side", "serf/local.keyring")


def test_a_server_without_a_common_key_admits_no_agent(cluster, client_agent):
    servers = cluster(config=BASE)
    leader, (outdated, _) = servers.leader(), servers.followers()
    wait_healthy(*servers)
    outdated.stop()
    change_keys(leader, ROTATION)
    stolen = start_agent(client_agent, outdated, "stolen", OLD)
    outdated.start(wait=False)
    outdated.wait_logged("Refusing client agents")
    leader.wait_logged("keys differ", "delete its serf/local.keyring")
    assert not stolen.logged("Connected to a server")


def test_the_repair_of_a_rejected_server_does_not_spread_its_old_key(cluster):
    servers = outdated, *_ = cluster(config=BASE | {"encrypt": NEW})
    until("a generation", (outdated.data_dir / GENERATION).exists)
    outdated.stop()
    (outdated.data_dir / KEYS).unlink()
    outdated.config["encrypt"] = OLD
    outdated.start(wait=False)
    outdated.wait_listening()
    wait_problem(outdated, "server_rejected")
    change_keys(outdated, ROTATION[:2])
    until("the correction", lambda: saved_keys(outdated) == [NEW])
    assert [saved_keys(node) for node in servers] == [[NEW]] * 3


def test_a_minority_cannot_change_the_keys(cluster):
    servers = isolated, *others = cluster(config=BASE | SERVERS)
    wait_healthy(*servers)
    kill(*others)
    until("the failures", lambda: isolated.output("members").count("failed") == 2)
    assert "majority of the voters" in isolated.output("keyring", "-install", NEW, status=1)
    assert NEW not in isolated.output("keyring", "-list")


def test_configured_keys_outrank_a_majority_with_an_old_configuration(cluster):
    """The keys of a rotation under an earlier release have no generation either."""
    servers = current, *others = cluster(config=BASE | SERVERS | {"encrypt": NEW})
    until("a generation", (current.data_dir / GENERATION).exists)
    kill(*others)
    for node in others:
        (node.data_dir / KEYS).unlink()
        node.config["encrypt"] = OLD
    start(*others)
    for node in others:
        node.wait_logged("Replaced this server's outdated keyring")
    assert [saved_keys(node) for node in servers] == [[NEW]] * 3


def test_keyrings_without_a_majority_are_reported(cluster):
    servers = first, second = cluster(size=2, start=False, config=BASE | SERVERS)
    second.config["encrypt"] = NEW
    servers.start()
    problem = wait_problem(first, "keyring_differs", Subject=second.name, UnsafeToRestart=True)
    assert "A server is outdated if" in problem["NextStep"]
    assert not is_settled(first)
    for node in servers:
        assert "different primary keys" in node.output("keyring", "-list", status=1)

    second.stop()
    second.config["encrypt"] = OLD
    (second.data_dir / KEYS).unlink()
    second.start()
    wait_healthy(*servers)
