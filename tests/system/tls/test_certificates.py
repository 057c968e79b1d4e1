"""Expiry of the certificates that a server depends on, and reloads that fail."""

import json
import re
import subprocess
import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until

pytestmark = pytest.mark.ci

DAY_S = 86400


class Pki:
    """Creates NAME.pem and NAME.key with openssl."""

    def __init__(self, directory):
        self.directory = directory
        (directory / "index").touch()

    def openssl(self, *args):
        subprocess.run(["openssl", *args], cwd=self.directory, check=True, capture_output=True)

    def ca(self, *args, extensions=""):
        (self.directory / "ca.cnf").write_text(
            "[ca]\ndefault_ca=x\n[x]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
            "default_md=sha256\nunique_subject=no\npolicy=p\nx509_extensions=e\n"
            f"[p]\ncommonName=supplied\n[e]\n{extensions}\n"
        )
        self.openssl("ca", "-batch", "-config", "ca.cnf", *args)

    def issue(self, name, days, issuer=None, out=None):
        """Only the name "server" is not a CA. Issuing a name again keeps its key."""
        key = f"{name}.key"
        if not (self.directory / key).exists():
            self.openssl("ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key)
        self.openssl("req", "-new", "-key", key, "-subj", f"/CN={name}", "-out", "csr")
        signer = ["-cert", f"{issuer}.pem"] if issuer else ["-selfsign"]
        self.ca(
            *("-notext", *signer, "-keyfile", f"{issuer or name}.key", "-in", "csr"),
            *("-startdate", date(-10), "-enddate", date(days), "-out", f"{out or name}.pem"),
            extensions="subjectAltName=DNS:server.dc1.consul"
            if name == "server"
            else "basicConstraints=critical,CA:true",
        )

    def crl(self, issuer, days, out):
        self.ca(
            *("-gencrl", "-cert", f"{issuer}.pem", "-keyfile", f"{issuer}.key"),
            *("-crl_lastupdate", date(days - 7), "-crl_nextupdate", date(days)),
            *("-out", f"{out}.pem"),
        )

    def bundle(self, out, names):
        text = "".join((self.directory / f"{name}.pem").read_text() for name in names)
        (self.directory / "partial").write_text(text)
        return str((self.directory / "partial").replace(self.directory / out))

    def config(self, trusted, chain=("server",), prefix=""):
        files = {
            "ca_file": self.bundle(f"{prefix}trusted", trusted),
            "cert_file": self.bundle(f"{prefix}chain", chain),
            "key_file": str(self.directory / "server.key"),
        }
        return {"tls": {"internal_rpc": files | {"verify_incoming": True, "verify_outgoing": True}}}


def date(days):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * DAY_S))


@pytest.fixture
def pki(tmp_path):
    return Pki(tmp_path)


def write_config(node):
    (node.directory / "agent.json").write_text(json.dumps(node.config))


def days_left(node, metric):
    def read():
        text = node.request("GET", "/v1/agent/metrics?format=prometheus").text
        return re.search(rf"^{metric}{{.*}} (\S+)$", text, re.MULTILINE)

    return round(float(until(metric, read)[1]) / DAY_S)


def test_chain_expiry_follows_the_certificates_in_use(server, pki):
    pki.issue("old", 2)
    pki.issue("old", 200, out="renewed")
    pki.issue("new", 300)
    pki.issue("middle", 3, issuer="new")
    cases = [
        # issuer of the certificate, trusted CAs, intermediates, days, CA that the log names
        ("old", ["old"], [], 2, "old"),
        ("old", ["old", "new"], [], 2, "old"),
        ("middle", ["new"], ["middle"], 3, "middle"),
        ("new", ["old"], [], 2, "old"),
        ("new", ["old", "new"], [], 300, None),
        ("old", ["old", "renewed"], [], 200, None),
        ("old", ["renewed", "old"], [], 200, None),
    ]
    nodes = []
    for number, (issuer, trusted, intermediates, _, _) in enumerate(cases):
        pki.issue("server", 365, issuer=issuer)
        nodes.append(server(config=pki.config(trusted, ["server", *intermediates], str(number))))
    for node, (*case, days, named) in zip(nodes, cases, strict=True):
        assert days_left(node, "rollcall_tls_chain_expiry") == days, case
        assert days_left(node, "consul_agent_tls_cert_expiry") == 365
        node.stop()
        logged = re.findall(r"A CA certificate of .* expires in .*: /CN=(\w+)", node.log())
        assert logged == ([named] if named else []), case


def test_only_the_newest_crl_of_an_issuer_is_reported(server, pki):
    pki.issue("ca", 400)
    pki.issue("server", 365, issuer="ca")
    pki.crl("ca", -2, "stale")
    pki.crl("ca", 5, "fresh")
    stale = server(config=pki.config(["ca", "stale"], prefix="stale-"))
    fresh = server(config=pki.config(["ca", "stale", "fresh"], prefix="fresh-"))
    assert days_left(stale, "rollcall_tls_crl_expiry") == -2
    assert days_left(fresh, "rollcall_tls_crl_expiry") == 5
    until("the warning", lambda: "A CRL has expired" in stale.log())
    assert stale.request("GET", "/v1/status/settled").status == 200


@pytest.mark.long
def test_cluster_is_not_settled_while_one_server_has_an_expired_ca(cluster, pki, tmp_path):
    pki.issue("ca", 2)
    pki.issue("server", 365, issuer="ca")
    clocks = Clocks(tmp_path)
    nodes = cluster(start=False, config=pki.config(["ca"]))
    nodes[0].env = clocks.env
    nodes.start()

    def all_report(text):
        return all(text in node.request("GET", "/v1/status/settled").text for node in nodes)

    def all_settled():
        return all(node.request("GET", "/v1/status/settled").status == 200 for node in nodes)

    until("a settled cluster", all_settled)
    clocks.shift(wall_s=3 * DAY_S)
    until("the expiry to be reported", lambda: all_report("has expired"))
    until("the log line", lambda: "A CA certificate has expired" in nodes[0].log())
    assert all(node.request("GET", "/v1/status/ready").status == 200 for node in nodes)
    clocks.shift()
    until("a settled cluster", all_settled)


def test_reload_with_a_bad_certificate_changes_nothing(server, pki):
    pki.issue("ca", 400)
    pki.issue("server", 365, issuer="ca")
    node = server(config=pki.config(["ca"]))
    node.config.update(services=[{"name": "web", "port": 80}], log_level="debug")
    write_config(node)
    pki.bundle("chain", [])
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500
    assert "No changes were applied" in response.text
    assert node.get("/v1/agent/services") == {}

    pki.bundle("chain", ["server"])
    node.put("/v1/agent/reload")
    assert "web" in node.get("/v1/agent/services")


@pytest.mark.long
def test_reload_without_a_leader_lists_the_applied_changes(cluster):
    node, *others = cluster()
    for other in others:
        other.kill()
    node.config.update(services=[{"name": "web", "port": 80}])
    write_config(node)
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500
    assert re.search(r"Applied: log_level, .*certificates.* Failed: services", response.text)
