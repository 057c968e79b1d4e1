"""HTTPS and DNS over TLS: certificates, protocol versions, handshakes and clients."""

import contextlib
import http.client
import json
import random
import socket
import ssl
import subprocess
import threading

import dns.flags
import dns.message
import pytest

from tests.support.harness import until
from tests.system.dns.helpers import read_tcp_message, tcp_query
from tests.system.tls import peer_protocol as peer
from tests.system.tls.helpers import (
    LEADER_REQUEST,
    WAIT_S,
    cli_tls_env,
    connect_tls,
    curl,
    https_port,
    mtls_config,
    negotiates_cipher,
    run,
    s_client,
    session_resumer,
)

CURL_TLS_ERROR, CURL_RECEIVE_ERROR, CURL_UNTRUSTED_SERVER = 35, 56, 60
# The TLS alert for each client certificate. The keys are attributes of ExtendedPki.
ALERTS = {
    "missing": "certificate required",
    "expired": "expired",
    "not_yet_valid": "bad certificate",
    "of_other_ca": "unknown ca",
    "server_auth_only": "unsupported certificate",
    "revoked": "revoked",
}
PROTOCOLS = {
    "tls1.3": ("-tls1_3", True),
    "tls1.2": ("-tls1_2", True),
    "tls1.1": ("-tls1_1", False),
    "tls1.0": ("-tls1", False),
    "no-forward-secrecy": ("-tls1_2 -cipher kRSA:@SECLEVEL=0", False),
    "cbc-or-null": ("-tls1_2 -cipher ECDHE-ECDSA-AES256-SHA384:eNULL:@SECLEVEL=0", False),
}
VERSIONS = {"tls1.2": ssl.TLSVersion.TLSv1_2, "tls1.3": ssl.TLSVersion.TLSv1_3}


@pytest.fixture(scope="module")
def pki(extended_pki):
    return extended_pki


@pytest.fixture(scope="module")
def node(module_server, pki, tmp_path_factory):
    return module_server(config=mtls_config(pki, tmp_path_factory.mktemp("trusted")))


def dns_query():
    return tcp_query("consul.service.consul", "A", 7)


def test_checks_present_the_agent_certificate(node):
    until("the check", lambda: node.get("/v1/agent/checks")["self"]["Status"] == "passing", WAIT_S)


@pytest.mark.parametrize("certificate", ["client", "chained"])
def test_valid_client_certificate_is_accepted(node, pki, certificate):
    result = curl(node, pki.ca, pair=getattr(pki, certificate))
    assert result.returncode == 0, result.stderr


def test_client_with_another_ca_rejects_the_server(node, pki):
    assert curl(node, pki.other_ca, pair=pki.client).returncode == CURL_UNTRUSTED_SERVER


def test_client_that_expects_another_name_rejects_the_server(node, pki):
    result = curl(node, pki.ca, pair=pki.client, host="example.com")
    assert result.returncode == CURL_UNTRUSTED_SERVER


@pytest.fixture(scope="module")
def rejections(node, pki):
    """The result of curl for each entry of ALERTS."""
    return {name: curl(node, pki.ca, pair=getattr(pki, name, None)) for name in ALERTS}


@pytest.mark.parametrize("certificate", ALERTS)
def test_invalid_client_certificate_is_rejected(rejections, certificate):
    result = rejections[certificate]
    assert result.returncode == CURL_RECEIVE_ERROR and ALERTS[certificate] in result.stderr


def test_rejections_are_logged(node, rejections):
    until("three log lines", lambda: len(node.logged("TLS session closed")) >= 3)


@pytest.mark.parametrize(("flags", "accepted"), PROTOCOLS.values(), ids=PROTOCOLS)
@pytest.mark.parametrize("listener", ["https", "dns_tls", "server"])
def test_versions_and_ciphers(node, pki, listener, flags, accepted):
    args = ["-cipher", "ALL:@SECLEVEL=0", *flags.split(), "-alpn", "h2,http/1.1,dot"]
    assert negotiates_cipher(node.config["ports"][listener], pki.server, *args) == accepted


def test_renegotiation_is_refused(node, pki):
    command = s_client(https_port(node), "-tls1_2", pair=pki.client)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, text=True, **pipes) as client:
        try:
            assert any("Verify return code" in line for line in client.stdout)
            output, _ = client.communicate("R\n", timeout=30)  # R requests a renegotiation
        finally:
            client.kill()
    assert "RENEGOTIATING" in output and "no renegotiation" in output


def send_byte_by_byte(port, context, request):
    """Perform a handshake and send a request, one byte per packet. Return the first response."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")

    def complete(operation):
        while True:
            try:
                return operation()
            except ssl.SSLWantReadError:
                for byte in outgoing.read():
                    sock.sendall(bytes([byte]))
                data = sock.recv(65536)
                assert data, "the server closed the connection"
                incoming.write(data)

    with socket.create_connection(("127.0.0.1", port), 30) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        complete(tls.do_handshake)
        tls.write(request)
        return complete(lambda: tls.read(65536))


def client_hello(pki):
    outgoing = ssl.MemoryBIO()
    tls = pki.context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()


def test_https_handshake_byte_by_byte(node, pki):
    response = send_byte_by_byte(https_port(node), pki.context(pki.client), LEADER_REQUEST)
    assert b"HTTP/1.1 200" in response


def test_peer_handshake_byte_by_byte(node, pki):
    hello = peer.hello(peer.PEER, datacenter="dc9")
    response = send_byte_by_byte(node.server_port, pki.context(pki.server), hello)
    assert b"datacenters differ" in response


@pytest.mark.parametrize("listener", ["https", "server"])
def test_client_hello_in_one_byte_records_is_answered(node, pki, listener):
    hello = client_hello(pki)
    with socket.create_connection((node.host, node.config["ports"][listener]), 30) as client:
        client.sendall(b"".join(hello[:3] + bytes([0, 1, byte]) for byte in hello[5:]))
        assert client.recv(1) == b"\x16"  # a handshake record


@pytest.mark.parametrize("listener", ["https", "server"])
def test_incomplete_handshake_times_out(server, pki, tmp_path, listener):
    limits = {"https_handshake_timeout": "1s"}
    node = server(config={**mtls_config(pki, tmp_path), "limits": limits})
    hello, address = client_hello(pki), (node.host, node.config["ports"][listener])
    with contextlib.ExitStack() as stack:
        clients = []
        for size in (1, 5, len(hello) // 2, len(hello)):
            clients.append(stack.enter_context(socket.create_connection(address, WAIT_S)))
            clients[-1].sendall(hello[:size])
        for client in clients:
            client.makefile("rb").read()  # raises TimeoutError unless the server closes


def test_plain_http_on_the_https_port_gets_an_explanation(node):
    with socket.create_connection((node.host, https_port(node)), 30) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        response = client.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 400") and b"HTTP request to an HTTPS server" in response


def test_tls_on_the_http_port_is_refused(node):
    result = run("curl", "-sS", "--noproxy", "*", f"https://{node.http_address}/")
    assert result.returncode == CURL_TLS_ERROR, result.stderr
    assert node.get("/v1/status/leader")


def test_large_bodies_and_blocking_queries_on_one_connection(node, pki):
    value, context = random.randbytes(500_000), pki.context(pki.client)
    client = http.client.HTTPSConnection("localhost", https_port(node), context=context, timeout=30)

    def request(method, path, body=None):
        client.request(method, path, body)
        return client.getresponse()

    with contextlib.closing(client):
        for i in range(3):
            assert request("PUT", f"/v1/kv/big{i}", value).read() == b"true"
        assert request("GET", "/v1/kv/big2?raw").read() == value

        for i in range(8):
            node.put(f"/v1/kv/list/{i}", value)
        assert len(json.load(request("GET", "/v1/kv/list/?recurse"))) == 8

        with request("GET", "/v1/kv/wait") as response:
            response.read()
            index = response.headers["X-Consul-Index"]
        writer = threading.Timer(0.2, node.put, ("/v1/kv/wait", b"now"))
        writer.start()
        assert b"bm93" in request("GET", f"/v1/kv/wait?index={index}&wait=30s").read()
        writer.join()


@pytest.fixture
def cli_env(node, pki):
    address = f"localhost:{https_port(node)}"
    return {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_SSL": "true", **cli_tls_env(pki)}


def test_cli_reads_tls_settings_from_the_environment(node, cli_env):
    assert "alive" in node.output("members", env=cli_env)


def test_cli_reads_tls_settings_from_flags(node, pki):
    flags = [
        f"-http-addr=https://127.0.0.1:{https_port(node)}",
        "-tls-server-name=server.dc1.consul",
        f"-ca-file={pki.ca}",
        f"-client-cert={pki.client[0]}",
        f"-client-key={pki.client[1]}",
    ]
    assert "alive" in node.output("members", *flags)


def test_cli_saves_and_restores_snapshots(node, cli_env, tmp_path):
    for command in ("save", "inspect", "restore"):
        node.output("snapshot", command, tmp_path / "state.snap", env=cli_env)


def test_cli_verifies_the_server(node, pki, cli_env):
    errors = node.cli("members", env={**cli_env, "CONSUL_CACERT": pki.other_ca}).stderr
    assert b"unknown authority" in errors and b"CONSUL_CACERT" in errors


def test_cli_verification_can_be_disabled(node, cli_env):
    env = {**cli_env, "CONSUL_CACERT": "", "CONSUL_HTTP_SSL_VERIFY": "false"}
    assert "alive" in node.output("members", env=env)


def test_cli_names_the_variable_for_a_missing_client_certificate(node, cli_env):
    result = node.cli("members", env={**cli_env, "CONSUL_CLIENT_CERT": "", "CONSUL_CLIENT_KEY": ""})
    assert result.returncode != 0 and b"CONSUL_CLIENT_CERT" in result.stderr


@pytest.fixture
def dot_context(pki):
    context = pki.context()
    context.set_alpn_protocols(["dot"])
    return context


def test_dns_over_tls_byte_by_byte(node, dot_context):
    data = send_byte_by_byte(node.config["ports"]["dns_tls"], dot_context, dns_query() * 3)
    response = dns.message.from_wire(data[2:], ignore_trailing=True)
    assert response.flags == dns.flags.QR | dns.flags.AA | dns.flags.RD
    assert response.answer[0][0].address == "127.0.0.1"


def test_dns_over_tls_pipelines_2000_queries(node, dot_context):
    with connect_tls(node.config["ports"]["dns_tls"], dot_context) as client:
        assert client.selected_alpn_protocol() == "dot"
        client.sendall(dns_query() * 2000)
        stream = client.makefile("rb")
        for _ in range(2000):
            assert len(read_tcp_message(stream)) > 12  # more than a header


@pytest.mark.parametrize("version", VERSIONS.values(), ids=VERSIONS)
def test_sessions_resume_only_without_client_certificates(node, pki, version):
    assert not session_resumer(https_port(node), pki, version, LEADER_REQUEST)()
    assert session_resumer(node.config["ports"]["dns_tls"], pki, version, dns_query())()
