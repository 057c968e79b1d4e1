"""The data of every release opens whole: the responses contain those that the release gave."""

import re

import pytest

from tests.support import releases
from tests.support.harness import Cluster, until
from tests.system.storage import archives

pytestmark = pytest.mark.ci

RELEASES = list(archives.FEATURE_VERSIONS)
OMITTED_VALUES = ("", "<hidden>")  # the first release returned them in place of a missing field
VERSION_OF_PROGRAM = r"\S+\.NodeMeta\.consul-version:"
ROUTE_INDEXES = r"/v1/routes\[\d+\]\.(Create|Modify)Index:"  # a restore merges the routes again


def differences(old, new, path):
    """Return the places at which new lacks a value of old. It may have further fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        pairs = [(f"{path}.{name}", value, new.get(name)) for name, value in old.items()]
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        pairs = [(f"{path}[{i}]", value, new[i]) for i, value in enumerate(old)]
    else:
        is_equal = old == new or (new is None and old in OMITTED_VALUES)
        return [] if is_equal else [f"{path}: {old!r:.200} became {new!r:.200}"]
    return [each for where, a, b in pairs for each in differences(a, b, where)]


def stored_part(path, response):
    if path == "/v1/acl/policies":  # each release has its own built-in policies
        return [policy for policy in response if not policy["ID"].startswith("00000000-")]
    return response


def assert_responses(node, responses, derived=VERSION_OF_PROGRAM):
    """derived matches the fields that the program computes, instead of storing them."""
    found = [
        difference
        for path, old in responses.items()
        for difference in differences(
            stored_part(path, old), stored_part(path, node.get(path)), path
        )
        if not re.match(derived, difference)
    ]
    assert not found, "\n".join(found)


def assert_tokens_apply(node):
    def status(key, token):
        return node.request("GET", f"/v1/kv/app/{key}", token=token).status

    assert status("public/color", archives.READER) == 200
    assert status("private/password", archives.READER) == 403
    assert status("public/color", archives.REVOKED) == 403


def assert_whole(servers, responses):
    for node in servers:
        assert_responses(node, responses["servers"] | responses["history"])
        assert_tokens_apply(node)
        assert node.request("GET", f"/v1/kv/{archives.DELETED}?keys").status == 404


def create_node(server, name, size, directory):
    version = max(archives.FEATURE_VERSIONS.values())
    return server(**archives.node_options(name, size, version, data_dir=str(directory / name)))


def start_all(servers):
    for node in servers:
        node.start(wait=False)
    for node in servers:
        node.wait_ready()


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("ending", ["stopped", "killed"])
@pytest.mark.parametrize("kind", ["single", "cluster"])
@pytest.mark.parametrize("release", RELEASES)
def test_data_directories(disk_path, server, release, kind, ending):
    directory, responses = archives.unpack(release, f"{kind}-{ending}", disk_path / release)
    size = 1 if kind == "single" else 3
    servers = Cluster(create_node(server, f"s{n + 1}", size, directory) for n in range(size))
    start_all(servers)
    assert_whole(servers, responses)
    if "agent" in responses:
        agent = create_node(server, "agent", size, directory)
        agent.start()
        assert_responses(agent, responses["agent"])
        until("the agent's instance", lambda: servers[0].get("/v1/catalog/service/cache"))
        agent.kill()

    releases.finalize(servers[0])
    for node in servers:
        node.kill()
    start_all(servers)
    assert_whole(servers, responses)


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("release", RELEASES)
def test_snapshot(disk_path, server, release):
    directory, responses = archives.unpack(release, "single-stopped", disk_path / release)
    node = create_node(server, "s1", 1, directory / "empty")
    node.config["node_id"] = (directory / "s1/node-id").read_text().strip()
    node.start()
    node.put("/v1/snapshot", (directory / "state.snap").read_bytes())
    assert_responses(node, responses["servers"], f"{VERSION_OF_PROGRAM}|{ROUTE_INDEXES}")
    assert_tokens_apply(node)
