"""Helpers for the TLS tests: clients, and servers with HTTPS."""

import os
import re
import shutil
import socket
import subprocess

from tests.support.harness import TIMEOUT_S
from tests.support.ports import free_ports

WAIT_S = 40
LEADER_REQUEST = b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n"


def run(*command, stdin="", env=None):
    return subprocess.run(
        command,
        input=stdin,
        env={**os.environ, **(env or {})},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )


def https_port(node):
    return node.config["ports"]["https"]


def https_config(settings):
    """Return a server configuration with an HTTPS port. settings is the value of tls.https."""
    return {"ports": {"https": free_ports(1)[0]}, "tls": {"https": settings}}


def mtls_config(pki, directory):
    """Return a configuration with mTLS on the HTTPS port, DNS over TLS, and a check of itself.

    The server's certificate files are its own, so a test may replace them.
    """
    https, dns_tls = free_ports(2)
    ca_file = str(shutil.copy(pki.trusted, directory / "ca.pem"))
    url = f"https://localhost:{https}/v1/status/leader"
    return {
        "log_level": "debug",
        "ports": {"https": https, "dns_tls": dns_tls},
        "limits": {"https_handshake_timeout": "60s"},
        "tls": {
            "https": pki.stanza(pki.issue("-server"), ca_file=ca_file, verify_incoming=True),
            "internal_rpc": pki.stanza(pki.client),
        },
        "enable_agent_tls_for_checks": True,
        "check": {"id": "self", "name": "self", "interval": "200ms", "http": url},
    }


def cli_tls_env(pki):
    """Return the variables with which a command trusts the CA and presents a certificate."""
    certificate, key = pki.client
    return {"CONSUL_CACERT": pki.ca, "CONSUL_CLIENT_CERT": certificate, "CONSUL_CLIENT_KEY": key}


def curl(node, ca, *args, pair=None, host="localhost"):
    """Request the leader over HTTPS. curl connects to the server, whatever the host name is."""
    port = https_port(node)
    options = ["-sS", "--max-time", "20", "--noproxy", "*", "--cacert", ca]
    options += ["--resolve", f"{host}:{port}:{node.host}"]
    options += ["--cert", pair[0], "--key", pair[1]] if pair else []
    return run("curl", *options, *args, f"https://{host}:{port}/v1/status/leader")


def s_client(port, *args, pair=None):
    """Return the command line of OpenSSL's test client."""
    certificate = ["-cert", pair[0], "-key", pair[1]] if pair else []
    return ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", *certificate, *args]


def negotiates_cipher(port, pair, *args):
    result = run(*s_client(port, *args, pair=pair), stdin="Q\n")
    print(result.stdout, result.stderr)
    return re.search(r"Cipher is (?!\(NONE\))", result.stdout) is not None


def connect_tls(port, context, session=None):
    plain = socket.create_connection(("127.0.0.1", port), 30)
    return context.wrap_socket(plain, server_hostname="localhost", session=session)


def certificate_serial(node, pki):
    with connect_tls(https_port(node), pki.context(pki.client)) as client:
        return client.getpeercert()["serialNumber"]


def session_resumer(port, pki, version, request):
    """Connect once. Return a function that reconnects and returns whether the session resumed."""
    context = pki.context(pki.client)
    context.maximum_version = version
    session = None

    def reconnect():
        nonlocal session
        with connect_tls(port, context, session) as client:
            client.sendall(request)
            client.recv(65536)  # TLS 1.3 sends its tickets before the response
            session = client.session
            return client.session_reused

    reconnect()
    return reconnect
