"""The server opens the data directories of earlier versions without losing data.

data/ has two archives for each earlier format in docs/guides/upgrades.md: one after a
graceful shutdown, and one after SIGKILL. Each has the service w1, and the keys kept/0 to kept/149
except kept/7. The archives come from another machine, so the server must discard the state that was
not synced and replay it from the Raft log.
"""

import pytest

from tests.support import releases

ARCHIVES = sorted(releases.ARCHIVES.glob("*.tar.xz"))
assert ARCHIVES


def assert_has_archived_data(node):
    for number in range(150):
        response = node.request("GET", f"/v1/kv/kept/{number}?raw")
        expected = (404, "") if number == 7 else (200, str(number))
        assert (response.status, response.text) == expected, f"kept/{number}"
    assert node.get("/v1/agent/services")["w1"]["Tags"] == ["a"]


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_earlier_data_format_opens_and_accepts_writes(disk_path, server, archive):
    data_dir = disk_path / archive.name
    releases.unpack(archive, data_dir)
    node = server(config={"data_dir": str(data_dir)})
    assert_has_archived_data(node)
    assert node.logged("Converted the data", "rejected_commands=0")
    releases.finalize(node)
    node.put("/v1/kv/new", b"1")
    node.kill()
    node.start()
    assert_has_archived_data(node)
    assert node.request("GET", "/v1/kv/new?raw").body == b"1"
