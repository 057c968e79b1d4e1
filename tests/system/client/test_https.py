"""The example programs use a server that requires mutual TLS and a token.

They read all their settings from the environment.
"""

import os
import shutil
import ssl

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, TIMEOUT_S, until
from tests.support.pki import ExtendedPki, Pki
from tests.support.ports import free_ports
from tests.system.client.helpers import GREETING, WAIT_S, greet, passing, wait_passing

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def pki(binary, tmp_path_factory):
    return ExtendedPki(binary, tmp_path_factory.mktemp("pki"))


def configure_tls(node, pki, pair):
    """From its next start, the server presents the pair and accepts clients of this CA."""
    node.config["tls"] = {"https": pki.stanza(pair, verify_incoming=True)}
    node.tls = pki.context(pki.client)
    node.tls.check_hostname = False
    node.tls.verify_mode = ssl.CERT_NONE  # the test must reach a server with an expired certificate


def start_https_only(create_server, pki):
    tokens = dict.fromkeys(["initial_management", "agent"], MANAGEMENT_TOKEN)
    config = {"ports": {"http": -1, "https": free_ports(1)[0]}, "acl": {"tokens": tokens}}
    node = create_server(start=False, acl=True, config=config)
    configure_tls(node, pki, pki.server)
    node.start()
    return node


def install_client_files(pki, directory):
    """Atomically replace each of a service's TLS files. Return the variables that name them."""
    sources = {
        "CONSUL_CLIENT_KEY": pki.client[1],
        "CONSUL_CLIENT_CERT": pki.client[0],
        "CONSUL_CACERT": pki.ca,
    }
    for variable, source in sources.items():
        os.replace(shutil.copy(source, directory / "new"), directory / variable)
    return {variable: str(directory / variable) for variable in sources}


def service_env(node, pki, directory):
    token = node.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "hello"}]})
    return {
        "CONSUL_HTTP_ADDR": f"https://localhost:{node.config['ports']['https']}",
        "CONSUL_HTTP_TOKEN": token["SecretID"],
        **install_client_files(pki, directory),
    }


def wait_logged(process, text):
    until(f"{text!r} in the log", lambda: text in process.log_path.read_text(), WAIT_S)


def wait_greeting(gateway_port):
    until("a greeting", lambda: greet(gateway_port)[1].startswith(GREETING), WAIT_S)


@pytest.fixture(scope="module")
def node(module_server, pki):
    return start_https_only(module_server, pki)


@pytest.mark.parametrize("mistake", ["other-ca", "other-name", "no-certificate", "no-token"])
def test_service_logs_why_it_cannot_register(node, pki, program, tmp_path, mistake):
    wrong, reason = {
        "other-ca": ({"CONSUL_CACERT": pki.other_ca}, "certificate signed by unknown authority"),
        "other-name": (
            {"CONSUL_TLS_SERVER_NAME": "server.dc9.consul"},
            "certificate is not valid for server.dc9.consul",
        ),
        "no-certificate": (
            {"CONSUL_CLIENT_CERT": "", "CONSUL_CLIENT_KEY": ""},
            "remote error: tls: ",
        ),
        "no-token": ({"CONSUL_HTTP_TOKEN": ""}, "status 403: Permission denied"),
    }[mistake]
    (port,) = free_ports(1)
    hello = program("examples/hello", "--port", port, env=service_env(node, pki, tmp_path) | wrong)
    wait_logged(hello, reason)
    assert f"hello-{port}" not in passing(node, "hello")
    hello.terminate()
    hello.wait(TIMEOUT_S)


def test_service_survives_restarts_and_a_new_ca(server, pki, program, tmp_path):
    node = start_https_only(server, pki)
    env = service_env(node, pki, tmp_path)
    port, gateway_port = free_ports(2)
    instance = f"hello-{port}"

    def assert_registers_again():
        node.request("PUT", f"/v1/agent/service/deregister/{instance}")
        wait_passing(node, "hello", {instance})

    hello = program("examples/hello", "--port", port, env=env)
    wait_passing(node, "hello", {instance})
    gateway = program("examples/gateway", "--port", gateway_port, "hello", env=env)
    wait_greeting(gateway_port)

    node.kill()
    node.start()
    wait_passing(node, "hello", {instance})
    assert_registers_again()

    configure_tls(node, pki, pki.expired)
    node.restart()
    wait_logged(hello, "certificate has expired or is not yet valid")

    node.stop()
    new = Pki(node.binary, tmp_path / "new-pki")
    configure_tls(node, new, new.server)
    install_client_files(new, tmp_path)
    node.start()
    assert_registers_again()
    wait_greeting(gateway_port)

    hello.terminate()
    assert hello.wait(TIMEOUT_S) == 0
    assert passing(node, "hello") == set(), "it must deregister before it exits"
    gateway.terminate()
    gateway.wait(TIMEOUT_S)
