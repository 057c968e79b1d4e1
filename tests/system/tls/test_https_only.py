"""A server without plain HTTP: key exchange, certificate expiry, watches and commands."""

import re

import pytest

from tests.support.gauges import metric
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.tls.helpers import (
    WAIT_S,
    cli_tls_env,
    https_config,
    https_port,
    negotiates_cipher,
)

pytestmark = pytest.mark.ci


def start_https_only(create_server, pki, **config):
    pair = pki.issue("-server", "-days=20")
    settings = pki.stanza(pair, verify_incoming=True, tls_ecdh_curves="X25519MLKEM768, P-384")
    node = create_server(start=False, acl=True, config={**https_config(settings), **config})
    node.config["ports"]["http"] = -1
    node.tls = pki.context(pki.client)
    node.start()
    return node


@pytest.fixture(scope="module")
def node(module_server, pki):
    return start_https_only(module_server, pki)


@pytest.mark.parametrize(
    ("curve", "accepted"), [("X25519", False), ("P-256", False), ("P-384", True)]
)
def test_only_configured_curves_are_accepted(node, pki, curve, accepted):
    assert negotiates_cipher(https_port(node), pki.client, "-groups", curve) == accepted


def test_certificate_expiry_is_in_the_log_and_the_metrics(node):
    (line,) = node.wait_logged("[WARN]", "condition=certificate_renewal_due", "subject=https")
    assert re.search("expires in (19|20) days", line)
    series = 'consul_agent_tls_cert_expiry{datacenter="dc1",node="node1"}'
    path = "/v1/agent/metrics?format=prometheus"
    until("the metric", lambda: series in node.request("GET", path).text, WAIT_S)
    assert 19 < metric(node, series) / 86400 < 20


def test_command_without_the_https_scheme_gets_an_explanation(node, pki):
    env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{https_port(node)}", **cli_tls_env(pki)}
    assert b"HTTP request to an HTTPS server" in node.cli("info", env=env).stderr


def test_watches_work_before_and_after_a_renewal(server, pki, tmp_path):
    output = tmp_path / "watch-output"
    handler = ["/bin/sh", "-c", f"cat >> {output}"]
    watch = {"type": "key", "key": "k", "token": MANAGEMENT_TOKEN, "args": handler}
    node = start_https_only(server, pki, watches=[watch])
    node.restart()
    env = {"CONSUL_HTTP_ADDR": f"https://127.0.0.1:{https_port(node)}", **cli_tls_env(pki)}
    node.output("kv", "put", "k", "new", env=env)
    until("the first value", lambda: '"bmV3"' in output.read_text(), WAIT_S)

    settings = node.config["tls"]["https"]
    settings["cert_file"], settings["key_file"] = pki.issue("-server")
    node.write_config()
    for command in (["reload"], ["info"], ["kv", "put", "k", "newer"]):
        node.output(*command, env=env)
    until("the second value", lambda: '"bmV3ZXI="' in output.read_text(), WAIT_S)
