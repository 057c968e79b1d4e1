"""Confinement of the server process, and protection of its secrets."""

import base64
import contextlib
import json
import re
import uuid
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.system.tls.helpers import (
    WAIT_S,
    certificate_serial,
    https_config,
    https_port,
    run,
    s_client,
)
from tests.system.tls.membership import has_leader

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def key(binary):
    return run(binary, "keygen").stdout.strip()


@pytest.fixture(scope="module")
def node(module_server, pki, key):
    """A server with every kind of secret. No request sends a token, which would stay in memory."""
    roles = ("initial_management", "default", "agent_recovery", "dns")
    acl = {"enabled": True, "tokens": {role: str(uuid.uuid4()) for role in roles}}
    config = {**https_config(pki.stanza(pki.server)), "encrypt": key, "acl": acl}
    node = module_server(start=False, config=config)
    (node.data_dir / "raft").mkdir(parents=True)
    node.start(wait=False)
    until("a leader", lambda: has_leader(node), WAIT_S)
    return node


def proc_file(node, name):
    return Path(f"/proc/{node.process.pid}/{name}")


def dumpable_memory(node):
    """Return the private anonymous memory that a core dump would contain."""
    regions = []
    with proc_file(node, "mem").open("rb") as memory:
        for entry in re.split(r"\n(?=[0-9a-f]+-)", proc_file(node, "smaps").read_text()):
            addresses, permissions, _, _, _, *name = entry.partition("\n")[0].split()
            is_private = re.fullmatch("r..p", permissions) and not "".join(name).startswith("/")
            if is_private and not re.search(r"^VmFlags:.* dd", entry, re.M):
                start, end = (int(address, 16) for address in addresses.split("-"))
                with contextlib.suppress(OSError):  # [vvar] is not readable
                    memory.seek(start)
                    regions.append(memory.read(end - start))
    return b"".join(regions)


def private_scalar(key_file):
    text = run("openssl", "ec", "-in", key_file, "-noout", "-text").stdout
    return bytes.fromhex(re.search(r"priv:([\s0-9a-f:]+)pub:", text)[1].replace(":", ""))


def test_process_has_no_new_privileges_and_a_seccomp_filter(node):
    assert re.search(r"NoNewPrivs:\s1\nSeccomp:\s2", proc_file(node, "status").read_text())


def test_existing_data_directory_becomes_private(node):
    names = (".", "raft", "state", "node-id", "serf/local.keyring")
    modes = {name: (node.data_dir / name).stat().st_mode & 0o777 for name in names}
    assert not any(mode & 0o007 for mode in modes.values()), modes
    assert (modes["."], modes["raft"], modes["serf/local.keyring"]) == (0o700, 0o700, 0o600)


def request_with_tls13(node):
    command = s_client(https_port(node), "-tls1_3", "-ign_eof")
    return run(*command, stdin="GET /v1/status/leader HTTP/1.0\r\n\r\n").stdout


def test_early_data_is_disabled(node):
    assert re.findall(r"Max Early Data: (\d+)", request_with_tls13(node)) == ["0"]


def test_core_dump_would_contain_no_secret(node, pki, key):
    certificate_serial(node, pki)  # handshakes use the private key
    request_with_tls13(node)
    scalar = private_scalar(pki.server[1])
    secrets = {
        "private key": scalar,
        "private key in OpenSSL's byte order": scalar[::-1],
        "encryption key": base64.b64decode(key),
        "encryption key as text": key.encode(),
        **{role: token[9:].encode() for role, token in node.config["acl"]["tokens"].items()},
    }
    memory = dumpable_memory(node)
    size, found = len(memory), [name for name, secret in secrets.items() if secret in memory]
    assert size > 1_000_000 and not found


def test_key_from_flag_and_environment_is_erased(server, key):
    node = server()
    node.config["encrypt"] = ""
    node.args, node.env = ["-encrypt", key], {"ROLLCALL_ENCRYPT": key}
    node.restart()
    command_line = proc_file(node, "cmdline").read_bytes()
    assert b"-encrypt" in command_line and key.encode() not in command_line
    in_memory = key[9:].encode() in dumpable_memory(node)
    assert not in_memory


def test_script_checks_run_without_the_privilege_to_mount(server, tmp_path):
    (tmp_path / "mnt").mkdir()
    script = f"id -u; mount -t tmpfs x {tmp_path}/mnt"
    check = {
        "id": "script",
        "name": "script",
        "interval": "100ms",
        "args": ["/bin/sh", "-c", script],
    }
    node = server(config={"enable_local_script_checks": True, "check": check})

    def output():
        return node.get("/v1/agent/checks")["script"]["Output"]

    until("the error of mount", lambda: "/mnt" in output(), WAIT_S)
    print(output())


def assert_start_fails(node, message):
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert message in node.log()


def test_world_writable_configuration_is_rejected(server):
    node = server(start=False)
    node.write_config()
    node.config_path.chmod(0o666)
    assert_start_fails(node, "writable by all users")


def test_missing_certificate_is_named(server, pki, tmp_path):
    pair = pki.pair(tmp_path / "missing")
    node = server(start=False, config={"tls": {"internal_rpc": pki.stanza(pair)}})
    assert_start_fails(node, f"tls.internal_rpc: {pair[0]}: No such file")


def test_validate_warns_about_an_unprotected_configuration(binary, tmp_path):
    config = {
        "server": True,
        "bootstrap_expect": 1,
        "data_dir": "/x",
        "client_addr": "0.0.0.0",
        "advertise_addr": "127.0.0.1",
    }
    (tmp_path / "open.json").write_text(json.dumps(config))
    result = run(binary, "validate", tmp_path / "open.json")
    assert result.returncode == 0 and result.stderr.count("Warning: ") == 2, result.stderr
