"""A reload and the periodic check apply one rule to the certificate of the server port."""

import shutil
import ssl
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.pki import ExtendedPki
from tests.support.ports import free_ports
from tests.system.datacenters.federation import settings as datacenter
from tests.system.datacenters.federation import wait_federated
from tests.system.status.problems import is_settled, problems, wait_problem, wait_resolved

pytestmark = pytest.mark.ci

STRICT = {"verify_incoming": True, "verify_outgoing": True, "verify_server_hostname": True}


def install(settings, pair):
    shutil.copy(pair[1], settings["key_file"])
    shutil.copy(pair[0], settings["cert_file"])


def own_files(pki, folder):
    """Return a value of tls.internal_rpc whose files a test may replace."""
    ca_file = str(shutil.copy(pki.trusted, folder / "ca.pem"))
    settings = pki.stanza(pki.pair(folder / "own"), ca_file=ca_file, **STRICT)
    install(settings, pki.server)
    return settings


def test_files_that_peers_would_reject_are_refused_and_reported(server, extended_pki, tmp_path):
    pki, settings = extended_pki, own_files(extended_pki, tmp_path)
    node = server(config={"tls": {"internal_rpc": settings}})
    for name in ("expired", "revoked", "of_other_ca", "client_auth_only", "other_datacenter"):
        install(settings, getattr(pki, name))
        response = node.request("PUT", "/v1/agent/reload")
        assert response.status == 500, name
        assert "would reject the new certificate" in response.text, name
        assert "No changes were applied" in response.text

    wait_problem(node, "cannot_reconnect", Subject="changed_files")
    wait_resolved(node, "certificate_unreadable")  # the agent could start
    assert node.request("PUT", "/v1/agent/reload").status == 500
    subjects = [p["Subject"] for p in problems(node) if p["Condition"] == "cannot_reconnect"]
    assert subjects == ["changed_files"]

    node.restart()
    assert "hostname mismatch" in wait_problem(node, "cannot_reconnect")["Cause"]
    node.put("/v1/agent/reload")  # it has no working certificate to keep
    wait_problem(node, "cannot_reconnect", Subject="cert_file")

    install(settings, pki.server)
    node.put("/v1/agent/reload")
    wait_resolved(node, "cannot_reconnect")


@pytest.mark.parametrize("is_shared", [True, False])
def test_https_keeps_its_certificate_if_that_file_is_refused(
    server, extended_pki, tmp_path, is_shared
):
    pki, settings = extended_pki, own_files(extended_pki, tmp_path)
    (tmp_path / "https").mkdir()
    https = pki.stanza(pki.pair((tmp_path if is_shared else tmp_path / "https") / "own"))
    install(https, pki.server)
    [port] = free_ports(1)
    tls = {"internal_rpc": settings, "https": https}
    node = server(config={"tls": tls, "ports": {"https": port}})

    def presents(pair):
        return ssl.get_server_certificate((node.host, port)) == Path(pair[0]).read_text()

    for files in (settings, https):
        install(files, pki.of_other_ca)
    wait_problem(node, "cannot_reconnect", Subject="changed_files")
    assert node.request("GET", "/v1/status/settled?verify").status != 200  # it reads all files
    until("the right certificate", lambda: presents(pki.server if is_shared else pki.of_other_ca))

    renewed = pki.issue("-server")
    for files in (settings, https):
        install(files, renewed)
    until("the renewed certificate", lambda: presents(renewed))


@pytest.mark.parametrize("is_reloaded", [True, False])
def test_server_auth_only_renewal_reaches_the_wan(server, release_binary, tmp_path, is_reloaded):
    pki = ExtendedPki(release_binary, tmp_path / "pki")
    settings = own_files(pki, tmp_path)
    first = server(config=datacenter("dc1", tls={"internal_rpc": settings}))
    old_certificate = shutil.copy(settings["cert_file"], tmp_path / "old.pem")
    install(settings, pki.server_auth_only)
    if is_reloaded:
        first.put("/v1/agent/reload")
    else:
        until("the check", lambda: "Reloaded certificates: port=internal_rpc" in first.log())

    pki.revoke(old_certificate)  # only the second datacenter has this CRL
    pair = pki.sign("dc2", "DNS:server.dc2.consul", extensions="extendedKeyUsage=serverAuth")
    tls = {"internal_rpc": pki.stanza(pair, ca_file=pki.trusted, **STRICT)}
    wait_federated(first, server(config=datacenter("dc2", first, tls=tls)))


def test_any_certificate_is_loaded_if_peers_verify_none(server, extended_pki, tmp_path):
    settings = own_files(extended_pki, tmp_path) | dict.fromkeys(STRICT, False)
    node = server(config={"tls": {"internal_rpc": settings}})
    install(settings, extended_pki.of_other_ca)
    node.put("/v1/agent/reload")


def test_crl_that_revokes_the_servers_certificate_is_applied(cluster, release_binary, tmp_path):
    pki = ExtendedPki(release_binary, tmp_path / "pki")
    settings = own_files(pki, tmp_path)
    nodes = cluster(config={"tls": {"internal_rpc": settings}})
    until("a settled cluster", lambda: is_settled(nodes[0]))

    pki.revoke(pki.server[0])
    shutil.copy(pki.trusted, settings["ca_file"])
    problem = wait_problem(nodes[0], "cannot_reconnect", Subject="cert_file", Node=nodes[1].name)
    assert "certificate revoked" in problem["Cause"]
    assert not is_settled(nodes[0])

    install(settings, pki.issue("-server"))
    until("a settled cluster", lambda: is_settled(nodes[0]))
