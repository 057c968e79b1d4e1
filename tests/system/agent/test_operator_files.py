"""A file that the operator puts into the data directory takes effect, or is reported."""

import pytest

FAULTS = {
    "broken link": lambda path: path.symlink_to("missing"),
    "cannot be opened": lambda path: path.symlink_to(path.name),  # not even by root
    "cannot be read": lambda path: path.mkdir(),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_unreadable_bootstrap_reset(server, fault):
    node, message = server(acl=True), "Cannot read the ACL bootstrap reset file"
    assert node.request("PUT", "/v1/acl/bootstrap").status == 403
    assert not node.logged(message)
    FAULTS[fault](node.data_dir / "acl-bootstrap-reset")
    assert node.request("PUT", "/v1/acl/bootstrap").status == 403
    node.wait_logged(message)


@pytest.mark.parametrize("fault", FAULTS)
def test_unreadable_peers_json(server, fault):
    node = server()
    node.kill()
    FAULTS[fault](node.data_dir / "raft" / "peers.json")
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert node.logged("peers.json")
