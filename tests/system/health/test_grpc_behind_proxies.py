"""A gRPC check reports the health of the named service behind nginx and HAProxy."""

import contextlib
import socket
import subprocess

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.health.probe_helpers import (
    NOT_SERVING,
    SERVING,
    create_certificate,
    grpc,
    register,
    result,
    targets,
)

pytestmark = pytest.mark.ci

NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{}}
http {{
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
    uwsgi_temp_path tmp; scgi_temp_path tmp;
    ssl_certificate {certificate}; ssl_certificate_key {certificate};
    server {{
        listen 127.0.0.1:{port} ssl http2 default_server;
        location / {{ grpc_pass {serving}; }}
    }}
    server {{
        listen 127.0.0.1:{port} ssl http2;
        server_name orders.test;
        location / {{ grpc_pass {not_serving}; }}
    }}
}}
"""

HAPROXY_DEFAULTS = """
global
    maxconn 100
defaults
    timeout connect 30s
    timeout client 30s
    timeout server 30s
"""

HAPROXY_BY_HOST = """
frontend grpc
    mode http
    bind 127.0.0.1:{port} ssl crt {certificate} alpn h2
    use_backend orders if {{ hdr(host) -i orders.test }}
backend orders
    mode http
    server orders {serving} proto h2
"""

HAPROXY_WITHOUT_ALPN = """
listen grpc
    mode tcp
    bind 127.0.0.1:{port} ssl crt {certificate}
    server orders {serving}
"""


def accepts(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.mark.parametrize(
    ("program", "template", "status", "ending"),
    [
        ("nginx", NGINX, "critical", "serving status: NOT_SERVING"),
        ("haproxy", HAPROXY_DEFAULTS + HAPROXY_BY_HOST, "passing", "success"),
        ("haproxy", HAPROXY_DEFAULTS + HAPROXY_WITHOUT_ALPN, "passing", "success"),
    ],
    ids=["nginx", "haproxy-by-host", "haproxy-without-alpn"],
)
def test_status_of_named_service(node, tmp_path, program, template, status, ending):
    (port,) = free_ports(1)
    config = tmp_path / "proxy.conf"
    args = {"nginx": ["-p", tmp_path, "-e", "stderr", "-c"], "haproxy": ["-db", "-f"]}[program]
    with targets() as start, contextlib.ExitStack() as stack:
        config.write_text(
            template.format(
                port=port,
                certificate=create_certificate(tmp_path),
                serving=start(grpc(SERVING)).address,
                not_serving=start(grpc(NOT_SERVING)).address,
            )
        )
        proxy = stack.enter_context(subprocess.Popen([f"/usr/sbin/{program}", *args, config]))
        stack.callback(proxy.kill)
        until(f"{program} listens or exits", lambda: proxy.poll() is not None or accepts(port))
        assert proxy.poll() is None
        tls = {"GRPCUseTLS": True, "TLSServerName": "orders.test", "TLSSkipVerify": True}
        register(node, f"orders-{port}", {"GRPC": f"127.0.0.1:{port}", **tls})
        actual, output = result(node, f"orders-{port}")
    assert actual == status, output
    assert output.endswith(ending)
