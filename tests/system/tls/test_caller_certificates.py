"""The status reports callers' certificates from the cluster's CA."""

import contextlib
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from tests.support.pki import ExtendedPki
from tests.system.datacenters.federation import settings, wait_federated
from tests.system.status.problems import problems, wait_problem, wait_resolved
from tests.system.tls.helpers import https_config, https_port

pytestmark = pytest.mark.ci

REJECTED, EXPIRING = "caller_certificate_rejected", "caller_certificate_expiring"
ADDRESS = "127.0.0.77"


@pytest.fixture(scope="module")
def ca(release_binary, tmp_path_factory):
    return ExtendedPki(release_binary, tmp_path_factory.mktemp("callers"))


def issue(ca, name, days, **options):
    """Return a new pair. It replaces the files of an earlier one with that name."""
    Path(ca.dir, "index.attr").write_text("unique_subject = no\n")
    return ca.sign(name, days=days, **options)


def mtls(ca):
    return https_config(ca.stanza(ca.server, verify_incoming=True))


def is_accepted(node, ca, pair):
    options = {"context": ca.context(pair), "source_address": (ADDRESS, 0), "timeout": 30}
    connection = HTTPSConnection("localhost", https_port(node), **options)
    with contextlib.closing(connection), contextlib.suppress(OSError):
        connection.request("GET", "/v1/status/leader")
        return connection.getresponse().status == 200
    return False


def callers(node, condition):
    return {p["Subject"]: p["Cause"] for p in problems(node) if p["Condition"] == condition}


def test_only_faulty_certificates_of_the_clusters_ca_are_reported(server, ca, tmp_path):
    node = server(config=mtls(ca))
    foreign = ExtendedPki(ca.binary, tmp_path / "foreign")
    assert not is_accepted(node, ca, None)
    assert not is_accepted(node, ca, foreign.expired)
    assert not is_accepted(node, ca, foreign.chained)
    assert not is_accepted(node, ca, issue(foreign, "foreign-soon", (-360, 5)))
    assert is_accepted(node, ca, ca.client)
    assert is_accepted(node, ca, issue(ca, "daily", (-0.85, 0.15)))
    assert is_accepted(node, ca, issue(ca, "hourly", (-0.04, 0.002)))

    reasons = {
        ca.not_yet_valid: "not yet valid",
        ca.revoked: "certificate revoked",
        ca.server_auth_only: "purpose",
        ca.expired: "certificate has expired",
    }
    for pair in reasons:
        assert not is_accepted(node, ca, pair)
    assert is_accepted(node, ca, issue(ca, "soon", (-360, 5.5)))
    wait_problem(node, EXPIRING)
    assert list(callers(node, EXPIRING).values()) == [
        f"The client certificate /CN=soon from {ADDRESS} expires in 5 days"
    ]
    causes = callers(node, REJECTED).values()
    assert len(causes) == len(reasons)
    assert all(any(reason in cause for cause in causes) for reason in reasons.values())
    assert all(cause.endswith("(the caller's private key was not verified)") for cause in causes)


@pytest.mark.parametrize("role", ["server", "client agent"])
def test_problem_ends_with_the_renewal(role, server, client_agent, ca):
    node = server(config=mtls(ca) if role == "server" else {})
    called = node if role == "server" else client_agent(node, config=mtls(ca))
    fields = {"Node": called.name, "Subject": f"/CN=orders@{ADDRESS}"}
    expiring, expired = issue(ca, "billing", (-360, 5)), issue(ca, "orders", (-366, -1))
    assert is_accepted(called, ca, expiring)
    for _ in range(20):
        assert not is_accepted(called, ca, expired)
    wait_problem(node, REJECTED, **fields)
    wait_problem(node, EXPIRING, Node=called.name)

    for name in ("orders", "billing"):
        assert is_accepted(called, ca, issue(ca, name, (-1, 365)))
    wait_resolved(node, REJECTED)
    wait_resolved(node, EXPIRING)
    assert called.log().count(f"Problem found: condition={REJECTED}") == 1


def test_rejected_server_of_another_datacenter_is_reported(server, ca):
    def tls(pair):
        return {"internal_rpc": ca.stanza(pair, verify_incoming=True, verify_outgoing=True)}

    first = server(config=settings("dc1", tls=tls(ca.server)))
    pair = issue(ca, "remote", (-366, -1), names="DNS:server.dc2.consul")
    second = server(config=settings("dc2", first, tls=tls(pair)))
    assert "/CN=remote" in wait_problem(first, REJECTED)["Cause"]

    issue(ca, "remote", (-1, 365), names="DNS:server.dc2.consul")
    second.restart()
    wait_federated(first, second)
    wait_resolved(first, REJECTED)
