"""The cluster is not settled while a server's changed files would keep it from rejoining."""

import pytest

from tests.support.pki import Pki
from tests.system.status.problems import is_settled, problems, wait_problem, wait_resolved
from tests.system.status.rotation import STRICT, install, trust, use_tls_files, wait_verified

pytestmark = pytest.mark.ci

KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="
OLD, NEW = "YmJiYmJiYmJiYmJiYmJiYg==", "Y2NjY2NjY2NjY2NjY2NjYw=="


@pytest.fixture(scope="module")
def pki(release_binary, tmp_path_factory):
    return Pki(release_binary, tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def other_pki(release_binary, tmp_path_factory):
    return Pki(release_binary, tmp_path_factory.mktemp("other"))


def tls(pki, pair=None, **settings):
    return {"tls": {"internal_rpc": pki.stanza(pair or pki.server, **STRICT | settings)}}


def edit(node, settings):
    node.config.update(settings)
    node.write_config()


def verify(node):
    return node.request("GET", "/v1/status/settled?verify").status == 200


def assert_reported(node, *words):
    """The first verification must fail, and the cause must contain no key."""
    assert not verify(node)
    cause = wait_problem(node, "config_invalid", UnsafeToRestart=True)["Cause"]
    assert all(word in cause for word in words), cause
    assert not any(key in cause + node.log() for key in (KEY, OLD, NEW))


def assert_edits_reported(node, cases):
    """Each case begins without a problem, because a reload checks the restored files."""
    original = dict(node.config)
    for settings, *words in cases:
        wait_verified(node)
        edit(node, settings)
        assert_reported(node, *words)
        node.config = dict(original)
        node.reload()
        assert not problems(node)


def test_a_verification_checks_the_files_of_other_servers_at_once(cluster):
    servers = cluster(size=2)
    wait_verified(servers[0])
    edit(servers[1], {"log_levle": "info"})
    assert_reported(servers[0], "log_levle")


def test_another_datacenter_or_data_directory_is_reported(server, tmp_path):
    node = server()
    assert_edits_reported(
        node,
        [
            ({"datacenter": "dc2"}, "datacenter has changed", "dc1"),
            ({"data_dir": str(tmp_path / "absent")}, "data_dir has changed"),
            ({"data_dir": str(tmp_path)}, "data_dir has changed", str(node.data_dir)),
        ],
    )
    (tmp_path / "link").symlink_to(node.data_dir)
    edit(node, {"data_dir": str(tmp_path / "link")})
    assert verify(node)


def test_another_role_or_node_id_is_reported(server):
    node = server()
    node_id = node.get("/v1/agent/self")["Config"]["NodeID"]
    assert_edits_reported(
        node,
        [
            ({"server": False, "bootstrap_expect": None}, "server has changed"),
            ({"node_id": "11111111-1111-1111-1111-111111111111"}, "node_id has changed", node_id),
        ],
    )
    edit(node, {"node_id": node_id.upper()})
    assert verify(node)


def test_an_incompatible_server_key_is_reported(server):
    node = server(config={"encrypt": KEY, "encrypt_servers": OLD})
    values = [NEW, f"{NEW},{OLD}", None]
    assert_edits_reported(node, [({"encrypt_servers": each}, "encrypt_servers") for each in values])
    edit(node, {"encrypt_servers": f"{OLD},{NEW}"})
    node.restart()
    wait_verified(node)
    node.config["encrypt_servers"] = NEW
    node.reload()
    assert_reported(node, "encrypt_servers", "OLD,NEW")


@pytest.mark.long
def test_the_addition_and_rotation_of_the_server_key_stay_settled(cluster):
    servers = cluster(size=2, config={"encrypt": KEY})
    wait_verified(servers[0])
    for value in (OLD, f"{OLD},{NEW}", f"{NEW},{OLD}", NEW):
        for node in servers:
            edit(node, {"encrypt_servers": value})
        for node in servers:
            wait_verified(node)
            node.restart()
        wait_verified(servers[0])
    assert not any(node.logged("config_invalid") for node in servers)


def test_other_certificate_paths_are_checked(server, pki, other_pki):
    node = server(config=tls(pki))
    assert_edits_reported(
        node,
        [
            (tls(pki, pki.issue("-server", "-dc=dc2")), "cert_file", "hostname mismatch"),
            (tls(pki, ca_file=other_pki.ca), "ca_file", "issuer"),
            (tls(other_pki), "ca_file", "issuer"),
            ({"tls": None}, "require a certificate"),
        ],
    )


def test_a_ca_rotation_with_new_paths_stays_settled(server, pki, other_pki):
    node = server(config=tls(pki))
    trust(node, pki, other_pki)
    both = str(node.directory / "ca.pem")
    for step in (tls(pki, ca_file=both), tls(other_pki, ca_file=both), tls(other_pki)):
        edit(node, step)
        assert verify(node)
        node.reload()


def test_the_steps_that_enable_tls_stay_settled_unless_one_is_skipped(cluster, pki):
    servers = cluster(size=2)
    for settings, missing in [({}, "certificates"), ({"verify_outgoing": True}, "verify_outgoing")]:
        wait_verified(servers[0])
        edit(servers[0], tls(pki))
        assert_reported(servers[0], f"needs {missing} on all servers first")
        for node in servers:
            edit(node, {"tls": {"internal_rpc": pki.stanza(pki.server, **settings)}})
            node.reload()
    edit(servers[0], tls(pki))
    wait_verified(servers[0])


def test_a_single_server_can_enable_tls_in_one_step(server, pki):
    node = server()
    edit(node, tls(pki))
    assert verify(node)


def test_a_later_change_of_a_file_at_a_new_path_is_noticed(server, pki, other_pki):
    node = server(config=tls(pki))
    use_tls_files([node], pki)
    node.write_config()
    assert verify(node)
    install(node, other_pki)
    assert_reported(node, "tls.internal_rpc")


def test_a_damaged_keyring_file_is_reported(server):
    node = server(config={"encrypt": KEY})
    path = node.data_dir / "serf" / "local.keyring"
    content = path.read_text()
    path.write_text(content[:-3])
    assert_reported(node, str(path), "another server")
    path.write_text(content)
    wait_verified(node)


@pytest.mark.long
def test_the_correction_of_a_rejected_server_is_not_reported(cluster):
    servers = cluster(size=2, config={"encrypt_servers": OLD})
    node = servers[1]
    edit(node, {"encrypt_servers": NEW})
    node.stop()
    node.start(wait=False)
    node.wait_listening()
    edit(node, {"encrypt_servers": OLD, "log_levle": "info"})
    wait_problem(node, "config_invalid")
    edit(node, {"log_levle": None})
    wait_resolved(node, "config_invalid")


def test_the_reason_covers_a_certificate_that_was_not_loaded(server, pki, other_pki):
    node = server(start=False)
    use_tls_files([node], pki)
    node.start()
    install(node, other_pki)
    assert not verify(node) and not is_settled(node)
    assert "would fail after a restart" in node.output("ready", "-settled", status=1)
