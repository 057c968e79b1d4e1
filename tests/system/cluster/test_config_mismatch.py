"""Servers whose ACL settings, domain, name or mode conflict with those of their cluster."""

import re

import pytest

from tests.support.harness import Cluster
from tests.system.cluster.operations import (
    catalog_nodes,
    form_cluster,
    launch,
    leader_address,
    machines,
    members,
    rolling_restart,
    wait_for,
)

pytestmark = [pytest.mark.long, pytest.mark.release]

DENY = ("-hcl", 'acl { enabled = true default_policy = "deny" }')
ALLOW = ("-hcl", 'acl { enabled = true default_policy = "allow" }')


@pytest.fixture
def machine(server):
    return machines(server)


def bootstrap_acls(node):
    """Return the management token. The command fails until a new leader has enabled ACLs."""

    def secret():
        return re.search(r"^SecretID:\s+(\S+)", node.cli("acl", "bootstrap").stdout.decode(), re.M)

    return wait_for("the ACL bootstrap", secret)[1]


def write_status(node, token=""):
    return node.request("PUT", f"/v1/kv/w?token={token}", "1").status


def wait_logged(node, *words):
    node.wait_logged(*words, timeout_s=40)


def join_without_acl_settings(servers, unset, partial):
    """The cluster's settings apply where a server has none. Return the management token."""
    launch(unset, join=servers)
    wait_for("a leader", lambda: leader_address(unset))
    assert write_status(unset) == 403
    token = bootstrap_acls(unset)
    launch(partial, "-hcl", "acl { enabled = true }", join=servers)  # without default_policy
    for node in (unset, partial):
        wait_for("the token to apply", lambda node=node: write_status(node, token) == 200)
        assert write_status(node) == 403
    wait_logged(unset, "acl.enabled is not set", "default_policy=deny")
    return token


def join_with_acls_disabled(servers, disabled):
    launch(disabled, "-hcl", "acl { enabled = false }", join=servers)
    wait_for("an anonymous write", lambda: write_status(disabled) == 200)
    wait_logged(disabled, "[WARN]", "ACLs are enabled in the cluster but disabled on this server")
    for a, b in ((disabled, servers[0]), (servers[0], disabled)):
        wait_logged(a, "key=acl.enabled", f"server={a.name} ", f"other_server={b.name} ")


def restore_without_acl_settings(node, snapshot, token):
    launch(node, "-bootstrap-expect=1")
    wait_for("an anonymous write", lambda: write_status(node) == 200)
    node.output("snapshot", "restore", snapshot)
    assert (write_status(node), write_status(node, token)) == (403, 200)
    node.stop()
    launch(node)
    wait_for("a leader", lambda: leader_address(node))
    assert (write_status(node), write_status(node, token)) == (403, 200)


def test_acls_apply_unless_a_server_disables_them_explicitly(machine, tmp_path):
    servers = form_cluster(machine, *DENY)
    unset, partial, disabled = map(machine, ("unset", "partial", "disabled"))
    token = join_without_acl_settings(servers, unset, partial)
    join_with_acls_disabled(servers, disabled)
    snapshot = tmp_path / "acl.snap"
    servers[0].output("snapshot", "save", f"-token={token}", snapshot)
    for node in (*servers, unset, partial, disabled):
        node.kill()
    restore_without_acl_settings(machine("single"), snapshot, token)


def test_rolling_restarts_enable_acls_without_an_outage(machine):
    """The procedure of docs/guides/access-control.md."""
    servers = form_cluster(machine)
    for _ in rolling_restart(servers, *ALLOW):
        assert [write_status(node) for node in servers] == [200] * 3
    token = bootstrap_acls(servers[0])
    denying = []
    for _ in rolling_restart(servers, *DENY, token=token):
        assert [write_status(node, token) for node in servers] == [200] * 3
        denying.append([write_status(node) for node in servers].count(403))
    assert denying == [1, 2, 3]


def test_dev_server_rejects_peers_and_they_log_why_they_wait(machine):
    dev, new, other = map(machine, ("dev", "new", "other"))
    dev.config.update(server=None, data_dir=None)
    launch(dev, "-dev")
    wait_for("a leader", lambda: leader_address(dev))
    launch(new, "-bootstrap-expect=3", "-hcl", 'domain = "corp"', join=[dev, other])
    launch(other, "-bootstrap-expect=3", join=[new])
    wait_logged(new, "Peer connection rejected", "dev runs with -dev")
    wait_logged(
        new,
        "No cluster leader",
        f"other ({other.server_address}) is reachable",
        "dev runs with -dev",
        'waiting_for="1 more server(s) with bootstrap_expect = 3"',
    )
    assert members(dev).keys() == {"dev"}
    for a, b in ((new, other), (other, new)):
        names = f"server={a.name} ", f"other_server={b.name} "
        assert a.wait_logged("key=domain", *names, '"corp."', '"consul."')


def test_servers_with_the_same_name_log_the_conflict_and_bootstrap_once_renamed(machine):
    servers = Cluster(map(machine, ("n1", "n2", "n3")))
    for node in servers:
        launch(node, "-bootstrap-expect=3", "-node=localhost", join=servers)
    for node in servers:
        wait_logged(node, "have the same name", "-node=NAME")
    for node in servers[1:]:
        node.stop()
        launch(node, "-bootstrap-expect=3", join=servers)
    servers.leader()
    wait_for("all nodes in the catalog", lambda: len(catalog_nodes(servers[0])) == 3)
