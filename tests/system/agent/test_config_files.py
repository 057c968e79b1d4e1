"""`validate` and the agent agree on a configuration, and selected settings take effect."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.harness import TIMEOUT_S, until

NOBODY = 65534
LOOPBACK_TEMPLATE = (
    '{{ GetAllInterfaces | include "flags" "loopback" | include "type" "ipv4" | attr "address" }}'
)
MISSING_INTERFACE = '{{ GetInterfaceIP "nosuch0" }}'
OWN_RECURSOR = {"recursors": ["127.0.0.1:DNS_PORT"]}
TCP_CHECK = {"tcp": "127.0.0.1:DNS_PORT", "interval": "10s"}

# Additional settings. DNS_PORT and DIRECTORY stand for the server's own port and directory.
VALID = {
    "defaults": {},
    "bootstrap": {"bootstrap": True},
    "empty-advertise-addr": {"advertise_addr": ""},
    "bind-addr-template": {"bind_addr": LOOPBACK_TEMPLATE},
    "client-addr-without-result": {"client_addr": MISSING_INTERFACE},
    "cloud-auto-join": {"retry_join": ["provider=aws tag_key=a tag_value=b", "exec=DIRECTORY/x"]},
    "auto-encrypt": {"auto_encrypt": {"allow_tls": True}},
    "recursor-at-another-address": {**OWN_RECURSOR, "addresses": {"dns": "127.0.0.2"}},
    "ui": {"ui": True},
    "unlimited-connections": {"limits": {"http_max_conns_per_client": -1}},
    "service-and-check": {
        "service": {"name": "a", "address": "0.0.0.0"},
        "check": {"id": "c", "ttl": "10s"},
    },
}
# Additional settings, and a part of the error message.
INVALID = {
    "bootstrap-and-expect": ({"bootstrap": True, "bootstrap_expect": 3}, "mutually exclusive"),
    "advertise-addr-placeholder": (
        {"advertise_addr": "PRIVATE_IP"},
        'advertise_addr: "PRIVATE_IP" is not an IP address',
    ),
    "advertise-addr-wildcard": ({"advertise_addr": "0.0.0.0"}, "Advertise address cannot be"),
    "two-bind-addrs": ({"bind_addr": "127.0.0.1 127.0.0.2"}, "bind_addr: expected one address"),
    "bind-addr-without-result": ({"bind_addr": MISSING_INTERFACE}, "bind_addr cannot be empty"),
    "unknown-template-function": ({"client_addr": "{{ GetMyIP }}"}, "unknown function"),
    "client-addr-host-name": (
        {"client_addr": "localhost"},
        'client_addr: "localhost" is not an IP address',
    ),
    "addresses-with-comma": ({"addresses": {"http": "127.0.0.1,::1"}}, "addresses.http: "),
    "dns-unix-socket": (
        {"addresses": {"dns": "unix://DIRECTORY/dns.sock"}},
        "addresses.dns cannot be a unix socket",
    ),
    "client-addr-unix-socket": (
        {"client_addr": "unix://DIRECTORY/http.sock"},
        "client_addr cannot be a unix socket",
    ),
    "wan-addr-placeholder": (
        {"advertise_addr_wan": "PUBLIC_IP"},
        'advertise_addr_wan: "PUBLIC_IP" is not an IP address',
    ),
    "misspelled-key": ({"recursor": "127.0.0.1:DNS_PORT"}, "did you mean recursors?"),
    "recursor-loop": (OWN_RECURSOR, "own DNS address"),
    "recursor-loop-wildcard": (
        {**OWN_RECURSOR, "addresses": {"dns": "0.0.0.0"}},
        "own DNS address",
    ),
    "ui-and-ui-dir": ({"ui": True, "ui_dir": "DIRECTORY/ui"}, "are mutually exclusive"),
    "syslog-facility": ({"enable_syslog": True, "syslog_facility": "LOCAL9"}, "syslog_facility"),
    "timeout-without-unit": (
        {"service": {"name": "a", "check": {**TCP_CHECK, "timeout": 5}}},
        "service.check.timeout",
    ),
    "watch-without-http": (
        {"watches": [{"type": "nodes", "args": ["true"]}], "ports": {"http": -1}},
        "watches: the HTTP API is required",
    ),
}


def validate(binary, *args):
    command = [binary, "validate", *args]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)


def validate_and_start(server, settings):
    """Validate a configuration directory, and start an agent with it. Return result and server."""
    node = server(start=False, config=settings)
    text = json.dumps(node.config).replace("DNS_PORT", str(node.dns_port))
    directory = node.directory / "config"
    directory.mkdir()
    (directory / "agent.json").write_text(text.replace("DIRECTORY", str(node.directory)))
    node.config, node.args = {}, [f"-config-dir={directory}"]
    result = validate(node.binary, directory)
    node.start(wait=False)
    until("a start or an exit", lambda: not node.running or node.logged("agent running"), 30)
    return result, node


@pytest.mark.parametrize("case", VALID)
def test_validate_and_the_agent_accept(server, case):
    result, node = validate_and_start(server, VALID[case])
    assert result.returncode == 0, result.stderr
    assert node.running


@pytest.mark.parametrize("case", INVALID)
def test_validate_and_the_agent_reject(server, case):
    settings, message = INVALID[case]
    result, node = validate_and_start(server, settings)
    assert result.returncode != 0 and message in result.stderr
    assert not node.running and node.wait_exit() != 0
    assert message in node.log()


def test_configuration_warnings_are_logged_before_the_listeners_start(server):
    node = server(config={"auto_reload_config": True, "bootstrap_expect": 2}, start=False)
    with socket.create_server((node.host, node.http_port)):
        node.start(wait=False)
        assert node.wait_exit() == os.EX_TEMPFAIL
    assert node.logged("has no effect: key=auto_reload_config")
    assert node.logged("[WARN]", "bootstrap_expect")


FLAGS = "-bind=127.0.0.1 -data-dir={directory}/data"
NEEDS_SERVER = "requires 'server = true'"


@pytest.mark.parametrize(
    ("args", "error", "warns"),
    [
        pytest.param("{file}", "", True, id="file-alone"),
        pytest.param(f"{{file}} -server {FLAGS}", "", False, id="file-and-flags"),
        pytest.param(f"-server {FLAGS} -config-file={{file}}", "", False, id="config-file-flag"),
        pytest.param(
            f"-server {FLAGS} {{file}} -http-port=x", 'invalid number "x"', False, id="bad-value"
        ),
        pytest.param(f"{{file}} {FLAGS}", NEEDS_SERVER, False, id="server-missing"),
        pytest.param(f"{{file}} -server=false {FLAGS}", NEEDS_SERVER, False, id="server-false"),
        pytest.param("{file} -sever", "did you mean -server?", False, id="misspelled-flag"),
    ],
)
def test_validate_accepts_the_flags_of_the_agent(binary, tmp_path, args, error, warns):
    file = tmp_path / "partial.json"
    file.write_text('{"node_name": "one", "bootstrap_expect": 1}')
    result = validate(binary, *(arg.format(file=file, directory=tmp_path) for arg in args.split()))
    assert bool(result.returncode) == bool(error) and error in result.stderr
    assert ("started with -server" in result.stderr) == warns
    assert ("the agent must be started with -server" in result.stderr) == warns


@pytest.mark.parametrize("role", ["server = true, auto_encrypt { allow_tls", "auto_encrypt { tls"])
@pytest.mark.parametrize("credential", ["", f'encrypt = "{"A" * 43}="', "acl { enabled = true }"])
def test_validate_warns_of_auto_encrypt_without_a_credential(binary, tmp_path, role, credential):
    (tmp_path / "agent.hcl").write_text(f"{credential}\n{role} = true }}\n")
    result = validate(binary, tmp_path)
    assert result.returncode == 0, result.stderr
    assert ("auto_encrypt issues no certificate" in result.stderr) == (credential == "")


def test_validate_warns_of_a_directory_without_settings(binary, tmp_path):
    (tmp_path / "web.conf").write_text('{"service": {"name": "web"}}')
    assert "no setting was found" in validate(binary, tmp_path).stderr
    (tmp_path / "web.conf").rename(tmp_path / "web.json")
    assert "no setting was found" not in validate(binary, tmp_path).stderr


@pytest.mark.parametrize("text", ['{"server": false}', '{"auto_encrypt": {"tls": false}}'])
def test_validate_accepts_a_client_agent(binary, tmp_path, text):
    file = tmp_path / "client.json"
    file.write_text(text)
    result = validate(binary, file)
    assert result.returncode == 0 and "this client agent waits for" in result.stderr
    assert "must be started with -server" not in result.stderr


def test_log_file_receives_a_copy_of_the_log(server):
    node = server(args=["-log-file="])
    file = node.directory / "copy.log"
    node.args = [f"-log-file={file}"]
    node.restart()
    until(
        "the line in both logs",
        lambda: len(node.logged("agent running")) == 2 and "agent running" in file.read_text(),
        30,
    )


def test_log_file_is_rotated(server, tmp_path):
    file = tmp_path / "copy.log"
    rotation = {"log_rotate_bytes": 2000, "log_rotate_max_files": 2}
    node = server(config={"log_file": str(file), "log_level": "TRACE", **rotation})
    for n in range(50):
        node.put(f"/v1/kv/{n}", "x")
    node.stop()
    rotated = sorted(tmp_path.glob("copy.log.*"))
    assert [1000 < path.stat().st_size <= 2000 for path in rotated] == [True, True]
    text = "".join(path.read_text() for path in [*rotated, file])
    assert text.endswith("Agent stopped\n") and text in node.log()


@pytest.fixture(scope="module")
def impatient_node(module_server):
    timeouts = dict.fromkeys(("idle_timeout", "read_header_timeout", "read_timeout"), "1s")
    return module_server(config={"http_config": timeouts})


@pytest.mark.parametrize(
    "sent",
    [b"", b"GET / HT", b"PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n1"],
    ids=["nothing", "partial-header", "partial-body"],
)
def test_silent_connection_times_out(impatient_node, sent):
    address = (impatient_node.host, impatient_node.http_port)
    with socket.create_connection(address, timeout=30) as connection:  # the defaults are longer
        connection.sendall(sent)
        assert b"200 OK" not in connection.recv(1000)


def test_check_output_can_be_discarded(server):
    node = server(config={"discard_check_output": True, "check": {"id": "c", "ttl": "1h"}})
    node.put("/v1/agent/check/pass/c?note=verbose")
    check = node.get("/v1/agent/checks")["c"]
    assert (check["Status"], check["Output"]) == ("passing", "")


def test_http_is_served_on_a_unix_socket(server, tmp_path):
    path = tmp_path / "http.sock"

    def request(line, body=""):
        headers = f"Host: a\r\nConnection: close\r\nContent-Length: {len(body)}"
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as response:
            connection.settimeout(30)
            connection.connect(str(path))
            connection.sendall(f"{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode())
            return response.read()

    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    node = server(
        config={
            "addresses": {"http": f"127.0.0.1 unix://{path}"},
            "unix_sockets": {"mode": "0600"},
            "http_config": {"allow_write_http_from": ["127.0.0.0/8"]},
        }
    )
    assert path.stat().st_mode & 0o777 == 0o600
    for n in range(20):  # any of the server's threads can accept a connection
        assert request(f"PUT /v1/kv/unix/{n}", "x").endswith(b"true")
    assert b'"unix/19"' in request("GET /v1/kv/unix/?keys")
    node.stop()
    assert not path.exists()


@pytest.fixture
def shared_directory():
    """A directory that only root and the group of the user nobody can enter."""
    with tempfile.TemporaryDirectory() as name:
        try:
            os.chown(name, 0, NOBODY)
        except OSError:
            pytest.skip("needs root")
        os.chmod(name, 0o750)
        yield Path(name)


@pytest.mark.parametrize(
    ("confine", "uid"), [(None, 0), (True, NOBODY)], ids=["default", "confined"]
)
def test_script_check_can_gain_privileges_unless_confined(
    shared_directory, server, binary, confine, uid
):
    """Checks that use ping or sudo need this on an agent that does not run as root."""
    setuid_id = shutil.copy("/usr/bin/id", shared_directory)
    os.chmod(setuid_id, 0o4755)
    node = server(
        start=False,
        binary=shutil.copy(binary, shared_directory),
        directory=shared_directory,
        prefix=["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"],
        args=["-dev"],
        config={
            "confine": confine,
            "enable_local_script_checks": True,
            "ports": {"dns": -1, "server": -1},
            "check": {"id": "uid", "interval": "100ms", "args": [setuid_id, "-u"]},
        },
    )
    node.data_dir.mkdir()
    os.chown(node.data_dir, NOBODY, NOBODY)
    node.start()

    def output():
        return node.get("/v1/agent/checks").get("uid", {}).get("Output", "").strip()

    until(f"the check to run as user {uid}", lambda: output() == str(uid), 30)
