"""`routes render`: -ca-file and -upstream-ca-file."""

import re

import pytest

from tests.support.pki import Pki
from tests.system.tls.helpers import https_config, https_port

pytestmark = pytest.mark.ci

GATEWAY_CA = "/etc/gateway/only-on-its-host.pem"


def register(node, name, options):
    meta = {"route-main": f"/{name}/* {options}"}
    service = {"Name": name, "Address": "127.0.0.1", "Port": 9, "Meta": meta}
    node.put("/v1/agent/service/register", service)


def https_flag(node):
    return f"-http-addr=https://127.0.0.1:{https_port(node)}"


def render(node, *flags, env=None):
    """Return the configuration and the warnings, without the gateway's limits."""
    result = node.cli("routes", "render", *flags, "haproxy", env=env)
    assert result.returncode == 0, result.stderr
    return result.stdout.decode(), re.sub(r"Gateway limits? .*\n", "", result.stderr.decode())


@pytest.fixture(scope="module")
def node(module_server, pki):
    node = module_server(config=https_config(pki.stanza(pki.server)))
    register(node, "secure", "scheme=https")
    return node


@pytest.fixture(scope="module")
def other_ca(release_binary, tmp_path_factory):
    return Pki(release_binary, tmp_path_factory.mktemp("other-pki")).ca


@pytest.mark.parametrize(("value", "expected"), [(GATEWAY_CA, GATEWAY_CA), ("", "@system-ca")])
def test_each_flag_names_its_own_ca(node, pki, value, expected):
    flags = [https_flag(node), f"-ca-file={pki.ca}", f"-upstream-ca-file={value}"]
    config, warnings = render(node, *flags)
    assert f"ca-file {expected}" in config
    assert not warnings


def test_ca_file_does_not_apply_to_upstreams(node, pki):
    config, warnings = render(node, https_flag(node), f"-ca-file={pki.ca}")
    assert "ca-file @system-ca" in config
    assert not warnings


def test_render_fails_if_no_ca_verifies_the_server(node, other_ca):
    flags = [https_flag(node), f"-ca-file={other_ca}"]
    assert "unknown authority" in node.output("routes", "render", *flags, "haproxy", status=1)
