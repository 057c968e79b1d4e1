"""The data of every release opens whole: the responses contain those that the release gave."""

import re

import pytest

from tests.support import releases
from tests.support.harness import until
from tests.system.client_agents.registrations import pretend_reboot
from tests.system.storage import archives
from tests.system.storage.archived_servers import (
    VERSION_OF_PROGRAM,
    assert_responses,
    assert_tokens_apply,
    assert_whole,
    convert,
    create_node,
    create_servers,
    digests,
    move_data_away,
    start_all,
)

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("network")]

RELEASES = list(archives.FEATURE_VERSIONS)
CHECK_RESULTS = r"/v1/agent/checks\.service:\w+\.(Status|Output):"  # a reboot discards them
ROUTE_INDEXES = r"/v1/routes\[\d+\]\.(Create|Modify)Index:"  # a restore merges the routes again


def last_entry(node):
    output = convert(node, "-dry-run")
    index, term = re.search(r"Last log entry +(\d+), term (\d+)", output).groups()
    return int(term), int(index)


def convert_cluster(servers):
    """Follow the steps that each server prints."""
    before = [digests(node.data_dir) for node in servers]
    for node in servers:
        node.start(wait=False)
        assert node.wait_exit() == 1
        assert node.logged("rollcall operator convert", str(node.data_dir))
    newest = max(servers, key=last_entry)
    assert newest.name != "s3", "the archive's third server has missed writes"
    assert "-yes" in convert(newest, status=1)
    assert [digests(node.data_dir) for node in servers] == before
    assert "Conversion complete" in convert(newest, "-yes")
    assert "needs no conversion" in convert(newest, "-yes")
    for node in servers:
        if node is not newest:
            move_data_away(node)


@pytest.mark.parametrize("ending", ["stopped", "killed"])
@pytest.mark.parametrize("kind", ["single", "cluster"])
@pytest.mark.parametrize("release", RELEASES)
def test_data_directories(disk_path, server, release, kind, ending):
    scenario = f"{kind}-{ending}"
    servers, directory, responses = create_servers(server, release, scenario, disk_path / release)
    is_old = archives.FEATURE_VERSIONS[release] < releases.PREVIOUS_VERSION
    before = {node.name: digests(node.data_dir) for node in servers}
    if is_old and kind == "cluster":
        convert_cluster(servers)
    start_all(servers)
    assert_whole(servers, responses)
    originals = list(directory.glob("*/before-conversion"))
    assert len(originals) == is_old
    for original in originals:
        files = before[original.parent.name].items()
        assert digests(original) == {k: v for k, v in files if k.startswith(("raft/", "state/"))}
    if "agent" in responses:
        agent = create_node(server, "agent", len(servers), directory)
        agent.data_dir = directory / "agent"
        pretend_reboot(agent)  # on the host that recorded the archive
        agent.start()
        assert_responses(agent, responses["agent"], f"{VERSION_OF_PROGRAM}|{CHECK_RESULTS}")
        until("the agent's instance", lambda: servers[0].get("/v1/catalog/service/cache"))
        agent.kill()

    until("all voters", lambda: len(servers[0].get("/v1/status/peers")) == len(servers))
    releases.finalize(servers[0])
    for node in servers:
        node.kill()
    start_all(servers)
    assert_whole(servers, responses)


@pytest.mark.parametrize("release", RELEASES)
def test_snapshot(disk_path, server, release):
    directory, responses = archives.unpack(release, "single-stopped", disk_path / release)
    node = create_node(server, "s1", 1, directory / "empty")
    node.config["node_id"] = (directory / "s1/node-id").read_text().strip()
    node.start()
    node.put("/v1/snapshot", (directory / "state.snap").read_bytes())
    assert_responses(node, responses["servers"], f"{VERSION_OF_PROGRAM}|{ROUTE_INDEXES}")
    assert_tokens_apply(node)
