"""Outgoing requests pass an HAProxy that listens on the default ports and routes by Host.

Each test has its own network namespace, in which ports 80 and 443 are free.
"""

import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.acl.jwt_issuer import issuers
from tests.system.acl.jwt_login import (
    bind_service,
    check_login,
    create_method,
    generate_key,
    jwks,
    sign,
)

pytestmark = pytest.mark.ci

HAPROXY_CONFIG = """
global
    maxconn 50
defaults
    mode http
    timeout connect 60s
    timeout client 60s
    timeout server 60s
frontend entry
    bind 127.0.0.1:80
    bind 127.0.0.1:443 ssl crt {certificate}
    bind 127.0.0.1:8080
    use_backend site if {{ hdr(host) -i localhost }} !{{ dst_port 8080 }}
    use_backend site if {{ hdr(host) -i localhost:8080 }}
backend site
    server site 127.0.0.1:{port}
"""


@pytest.fixture
def site(network, release_binary, tmp_path):
    """A web server that HAProxy exposes as localhost. Its `ca` is the path of the proxy's CA."""
    pki = Pki(release_binary, tmp_path / "pki")
    certificate, config = tmp_path / "proxy.pem", tmp_path / "haproxy.cfg"
    certificate.write_text("".join(Path(path).read_text() for path in pki.server))
    with issuers() as start:
        web = start()
        web.ca = pki.ca
        config.write_text(HAPROXY_CONFIG.format(certificate=certificate, port=web.server_port))
        command = [shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", config]
        with subprocess.Popen(command) as proxy:
            try:
                until("HAProxy", lambda: socket.create_connection(("127.0.0.1", 8080))).close()
                yield web
            finally:
                proxy.kill()
    assert not any("X-Consul-Token" in headers for headers in web.headers)


def test_key_set_requests(site, server, tmp_path):
    node, key = server(acl=True), generate_key(tmp_path / "key")
    site.pages["/keys"] = jwks(key)
    for name, origin in (
        ("http", "http://localhost"),
        ("https", "https://localhost"),
        ("other-port", "http://localhost:8080"),
    ):
        config = {"JWKSURL": f"{origin}/keys", "JWKSCACert": Path(site.ca).read_text()}
        create_method(node, name, config)
        bind_service(node, name, "web")
        check_login(node, name, sign(key, {}), True)


def test_command_line_requests(site, server):
    node = server(start=False)
    site.pages["/consul/v1/catalog/datacenters"] = ["dc9"]
    for scheme in ("http", "https"):
        flags = f"-http-addr={scheme}://localhost/consul", f"-ca-file={site.ca}", "-token="
        assert node.output("catalog", "datacenters", *flags) == "dc9\n"


def test_watch_handler_requests(site, server):
    site.pages["/hook"] = None
    handler = {"path": "http://localhost/hook", "header": {"Host": ["ignored.test"]}}
    watch = {"type": "services", "handler_type": "http", "http_handler_config": handler}
    server(config={"watches": [watch]})
    until("the handler's request", lambda: "/hook" in site.requested)
    assert site.headers[0].get_all("Host") == ["localhost"]
