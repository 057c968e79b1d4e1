"""An upgraded cluster keeps its feature version until the upgrade is finalized.

tests/packaging/debian/test_rollback.py runs the previous release itself.
"""

import json
import re
import shutil
import signal
import struct
import time

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.releases import (
    FINALIZE,
    PREVIOUS_VERSION,
    STATUS,
    finalize,
    previous_commit,
    wait_finalizable,
)
from tests.system.storage import archives
from tests.system.tls import peer_protocol as peer

FILE_VERSION_OFFSET = 12  # in state/checkpoint


def gauges(node):
    text = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    return {
        name: int(value) for name, value in re.findall(r"(?m)^rollcall_upgrade_(\w+) (\d+)", text)
    }


def checkpoint_version(node):
    content = (node.data_dir / "state/checkpoint").read_bytes()
    return struct.unpack_from("<I", content, FILE_VERSION_OFFSET)[0]


def release_of(node):
    return json.loads(node.output("version", "-format=json"))["Rollcall"]


def start_unfinalized(server, config=None):
    """Start the server s1 on archived data of the previous release, which has ACLs."""
    config = {"external_probe": False, **(config or {})}
    node = server(start=False, name="s1", acl=True, config=config)
    scenario, _ = archives.unpack(previous_commit(), "single-stopped", node.directory)
    (scenario / "s1").rename(node.data_dir)
    shutil.rmtree(node.data_dir / "serf")  # other servers then need no encryption key
    node.start()
    return node


def join(server, first, name, **config):
    config = {"bootstrap_expect": None, "retry_join": [first.server_address], **config}
    return server(name=name, acl=True, config=config)


def test_new_cluster_is_finalized(server, client_agent):
    node = server()
    agent = client_agent(node)
    status = agent.get(STATUS)
    assert status["Finalized"] and not status["RollbackPossible"] and not status["WaitingFeatures"]
    assert checkpoint_version(node) == status["ActiveFeatureVersion"] > PREVIOUS_VERSION
    assert status["ClientAgents"] == [{"Release": release_of(node), "Count": 1}]
    assert "is finalized" in agent.output("operator", "upgrade", "finalize")
    assert not node.logged("upgrade is")

    header, *rows = (line.split() for line in agent.output("members").splitlines())
    assert [dict(zip(header, row, strict=True))["Rollcall"] for row in rows] == [
        release_of(node)
    ] * 2
    assert {row[header.index("Build")] for row in rows} == {"2.1.0"}


def test_upgrade_waits_for_the_operator(server):
    node = start_unfinalized(server)
    node.put("/v1/kv/key", "value")
    node.restart()
    status = node.get(STATUS)
    assert (status["ActiveFeatureVersion"], status["RollbackPossible"]) == (PREVIOUS_VERSION, True)
    assert status["AutoFinalize"].startswith(("72h", "71h")) and status["WaitingFeatures"]
    assert gauges(node) == {"active_feature_version": PREVIOUS_VERSION, "pending": 1}
    assert checkpoint_version(node) == PREVIOUS_VERSION
    assert node.get("/v1/status/cluster")["UpgradePending"]
    assert node.logged("The upgrade is not finalized")
    text = node.output("operator", "upgrade", "status")
    assert re.search(r"Rollback: +possible, to 0\.4\.0", text) and release_of(node) in text
    assert json.loads(node.output("operator", "upgrade", "status", "-format=json"))["Servers"]

    reader = node.create_token('operator = "read"')
    assert "403" in node.output("operator", "upgrade", "finalize", token=reader, status=1)
    assert not node.get(STATUS, token=reader)["Finalized"]
    assert "is finalized" in node.output("operator", "upgrade", "finalize", token=MANAGEMENT_TOKEN)
    supported = status["SupportedFeatureVersion"]
    assert gauges(node) == {"active_feature_version": supported, "pending": 0}
    assert checkpoint_version(node) == supported
    node.wait_logged("The upgrade is finalized")
    node.kill()
    node.start()
    assert node.get(STATUS)["Finalized"] and checkpoint_version(node) == supported


def test_a_url_in_an_address_is_stored_only_after_the_finalization(server):
    node = start_unfinalized(server)

    def register():
        node.put("/v1/agent/service/register", {"Name": "url", "Address": "http://127.0.1.4"})
        return [entry["ServiceAddress"] for entry in node.get("/v1/catalog/service/url")]

    assert register() == ["127.0.1.4"]
    finalize(node)
    assert register() == ["http://127.0.1.4"]


def test_data_of_a_later_release_is_refused_unchanged(server):
    node = server()
    supported = node.get(STATUS)["SupportedFeatureVersion"]
    node.stop()
    path = node.data_dir / "state/checkpoint"
    content = path.read_bytes()
    body = struct.pack("<I", supported + 1) + content[FILE_VERSION_OFFSET + 4 :]
    later = content[: FILE_VERSION_OFFSET - 4] + struct.pack("<I", peer.crc32c(body)) + body
    path.write_bytes(later)
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert node.logged(f"needs feature version {supported + 1}, and this program has {supported}")
    assert path.read_bytes() == later


def test_failed_server_prevents_the_finalization_until_it_has_left(server):
    first = start_unfinalized(server, config={"dead_server_timeout": "1s"})
    second, third = (join(server, first, name) for name in ("second", "third"))
    third.kill()
    peers = "/v1/operator/raft/configuration"
    until("the removal", lambda: len(first.get(peers)["Servers"]) == 2)
    for node in (first, second):
        until(
            "the failure", lambda node=node: node.get(STATUS)["BlockedBy"] == "third is unreachable"
        )
    response = second.request("POST", FINALIZE)
    assert response.status == 409 and "third is unreachable" in response.text
    assert checkpoint_version(first) == PREVIOUS_VERSION
    first.output("force-leave", "third")
    finalize(second)
    until("the follower's version", lambda: second.get(STATUS)["Finalized"])
    assert checkpoint_version(second) == checkpoint_version(first) > PREVIOUS_VERSION


@pytest.mark.long
def test_rollback_is_possible_only_if_every_server_can_roll_back(server):
    slow = {"performance": {"raft_multiplier": 6}, "autopilot": {"server_stabilization_time": "0s"}}
    first = start_unfinalized(server, config=slow)
    others = [join(server, first, name, **slow) for name in ("second", "third")]
    until("three voters", lambda: len(first.get("/v1/status/peers")) == 3)
    until("a settled cluster", lambda: first.request("GET", "/v1/status/settled").status == 200)
    assert all(node.get(STATUS)["RollbackPossible"] for node in (first, *others))
    for node in others:
        node.signal(signal.SIGSTOP)
    assert "do not roll back" in first.request("POST", FINALIZE).text
    first.kill()
    for node in others:
        node.kill()  # discards the entry in its socket
    for node in others:
        node.start(wait=False)
    others[0].wait_ready()
    status = others[0].get(STATUS)
    assert not status["RollbackPossible"] and "cannot confirm" in status["RollbackBlockedBy"]
    first.start()
    for node in (first, *others):
        until(
            f"the status at {node.name}",
            lambda node=node: "s1 has started" in node.output("operator", "upgrade", "status"),
        )
        assert not node.get(STATUS)["RollbackPossible"]
    finalize(others[0])
    until("the finalization", lambda: "RollbackBlockedBy" not in first.get(STATUS))


def test_server_below_the_active_version_is_refused(server):
    node = start_unfinalized(server)

    def response(version):
        with peer.Connection.to(node) as connection:
            return connection.exchange(peer.hello(peer.STREAM, feature_version=version))

    kind, reason = response(PREVIOUS_VERSION - 1)
    assert kind == peer.REFUSED and b"move raft/ and state/" in reason
    assert response(PREVIOUS_VERSION)[0] == peer.WELCOME
    finalize(node)
    kind, reason = response(PREVIOUS_VERSION)
    assert kind == peer.REFUSED and b"runs an earlier release" in reason


def test_changed_delay_starts_again(server):
    node = start_unfinalized(server, config={"upgrade": {"auto_finalize": "1h"}})
    until(
        "a part of the delay", lambda: node.get(STATUS)["AutoFinalize"] not in ("1h0m0s", "59m59s")
    )
    changed = time.monotonic()
    node.config["upgrade"]["auto_finalize"] = "2s"
    node.reload()
    until("the finalization", lambda: node.get(STATUS)["Finalized"])
    assert time.monotonic() - changed >= 2  # a busy machine only makes it longer


def test_every_server_must_permit_the_automatic_finalization(server):
    first = start_unfinalized(server, config={"upgrade": {"auto_finalize": "never"}})
    second = join(server, first, "second", upgrade={"auto_finalize": "never"})
    wait_finalizable(first)
    first.config["upgrade"]["auto_finalize"] = "0s"
    first.reload()
    for number in range(20):
        first.put("/v1/kv/key", str(number))
    assert first.get(STATUS)["AutoFinalize"] == "never"
    second.config["upgrade"]["auto_finalize"] = "1s"
    second.reload()
    until("the finalization", lambda: second.get(STATUS)["Finalized"])
    assert first.logged("Finalizing the upgrade", "auto_finalize")


@pytest.mark.parametrize("delay", ["3d", "-1h", "", "9000h"])
def test_invalid_delay_is_named(server, delay):
    node = server(start=False, config={"upgrade": {"auto_finalize": delay}})
    node.write_config()
    assert "upgrade.auto_finalize: must be" in node.output("validate", node.config_path, status=1)
