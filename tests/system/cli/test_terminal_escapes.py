"""No command lets text from the registry control the terminal or forge a line of output."""

import contextlib
import itertools
import json
import os
import pty
import re
import select
import subprocess
import termios
import tty
from urllib.parse import quote

import pytest

from tests.support.harness import FAULT_REPORT, until

pytestmark = pytest.mark.ci

# A C1 control and bidirectional controls. MARK shows that a command has printed the text.
HIGH = "\u009b2J\u202e\u2066MARK"
TEXT = f"\x1b[2J\x1b]0;title\x07\x08\x7f{HIGH}\r.\nFORGED"
SERVICE, INSTANCE, GONE = f"web{TEXT}", f"id{TEXT}", f"gone{TEXT}"
NODE, KEY = f"node{TEXT}", f"app/{TEXT}"
VALUE = TEXT.encode() + b"\x9b\xff"
UNSAFE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]")


def is_safe(output):
    text = output.decode(errors="replace")
    assert not FAULT_REPORT.search(text), text
    return text.encode() == output and not UNSAFE.search(text) and "\nFORGED" not in text


@contextlib.contextmanager
def on_terminal(node, *args):
    """Run a command on a raw pseudo-terminal. Yield a function that reads its output.

    The function reads until the command exits, or until the output has a line with the bytes in
    wanted. It calls trigger repeatedly while it waits.
    """
    master, slave = pty.openpty()
    tty.setraw(slave)
    termios.tcsetwinsize(slave, (24, 1000))  # tables do not wrap
    process = subprocess.Popen(
        [node.binary, *args],
        env=node.cli_env(),
        stdin=subprocess.DEVNULL,
        stdout=slave,
        stderr=slave,
    )
    os.close(slave)

    def read(wanted=None, trigger=lambda: None):
        output = bytearray()

        def complete():
            trigger()
            if select.select([master], [], [], 0.1)[0]:
                try:
                    output.extend(os.read(master, 65536))
                except OSError:  # the command has closed the terminal
                    return True
            return wanted and wanted in output and output.endswith(b"\n")

        until(f"the output of {args}", complete)
        return bytes(output)

    try:
        yield read
    finally:
        process.kill()
        process.wait()
        os.close(master)


def register(node, service_id, name=SERVICE, **fields):
    check = {"CheckID": f"check{service_id}", "Name": TEXT, "Notes": TEXT, "TTL": "1h"}
    body = {"ID": service_id, "Name": name, "Port": 80, "Tags": [TEXT], "Meta": {"notes": TEXT}}
    node.put(
        "/v1/agent/service/register", {**body, "Check": {**check, "Status": "passing"}, **fields}
    )


def fill_catalog(node):
    register(node, INSTANCE, Meta={"route-a": "/a", "notes": TEXT})
    register(node, f"rival{TEXT}", name=f"rival{HIGH}", Meta={"route-a": "/a", "route-b": TEXT})
    register(node, f"drained{TEXT}")
    drain = {"Service": SERVICE, "IDs": [f"drained{TEXT}"], "Enable": True, "Reason": TEXT}
    node.put("/v1/x/maintenance", drain)
    node.put(f"/v1/agent/maintenance?enable=true&reason={quote(TEXT)}")
    register(node, GONE, name="db")
    node.put("/v1/x/deregister", {"Service": "db", "IDs": [GONE]})
    node.put(
        "/v1/catalog/register",
        {
            "Node": NODE,
            "Address": "192.0.2.1",
            "NodeMeta": {"rack": TEXT},
            "Service": {"Service": "db", "ID": INSTANCE, "Tags": [TEXT], "Port": 1},
            "Check": {"Name": TEXT, "ServiceID": INSTANCE, "Status": "critical", "Output": TEXT},
        },
    )


@pytest.fixture
def node(server):
    """A server with unsafe characters in every field that accepts them."""
    created = server(acl=True, config={"node_meta": {"rack": TEXT}})
    fill_catalog(created)
    for value in (b"first", TEXT, VALUE):
        created.put(f"/v1/kv/app/plain?note={quote(TEXT)}", value)
    created.put("/v1/kv/app/%9b%ff", "a path accepts invalid UTF-8, but no controls")
    created.put("/v1/txn", [{"KV": {"Verb": "set", "Key": KEY}}])
    created.put("/v1/session/create", {"Name": TEXT})
    refusal = {"Index": 1, "Since": "2024-01-01T00:00:00Z", "Error": TEXT}
    created.put("/v1/routes/gateways/edge", {"Format": "nginx", "Index": 0, "Refused": refusal})
    return created


def assert_commands_are_safe(node, commands):
    faults = []
    for args in commands:
        with on_terminal(node, *args) as read:
            output = read()
        if not is_safe(output) or b"MARK" not in output:
            faults.append(f"{args}: {output[:500]!r}")
    assert not faults, "output is unsafe or lacks the test text:\n" + "\n".join(faults)


def with_json(*commands):
    """Return each (command, arguments...) in both output formats."""
    return [
        (*name.split(), f"-format={output}", *args)
        for name, *args in commands
        for output in ("pretty", "json")
    ]


def test_catalog_and_route_commands(node):
    assert_commands_are_safe(
        node,
        [
            ("catalog", "nodes", "-detailed"),
            ("catalog", "services", "-tags"),
            ("catalog", "services", "-tags", f"-node={node.name}"),
            ("maint",),
            ("watch", "-type=checks"),
            ("routes", "render", "prometheus-sd"),
            ("acl", "token", "create", f"-policy-name={TEXT}"),  # the error body quotes it
            *with_json(
                ("catalog instances", "db"),
                ("explain",),
                ("explain", SERVICE),
                ("explain", "db"),
                ("history",),
                ("dig", f"{node.name}.node.consul", "TXT"),
                ("operator autopilot state",),
                ("routes list",),
                ("routes match", "/a"),
                ("routes conflicts",),
                ("routes gateways",),
            ),
            ("services", "undo", "db", GONE),
        ],
    )


def test_key_and_snapshot_commands(node, tmp_path):
    archive = str(tmp_path / "state.snap")
    assert node.cli("snapshot", "save", archive).returncode == 0
    assert_commands_are_safe(
        node,
        [
            ("kv", "get", "-keys", "app/"),
            ("kv", "get", "-recurse", "-base64", "app/"),
            ("kv", "get", "-detailed", "-base64", "-recurse", "app/"),
            ("kv", "export", "app/"),
            ("watch", "-type=keyprefix", "-prefix=app/"),
            ("history", "-key=app/"),
            ("snapshot", "decode", archive),
            *with_json(("kv history", "app/plain"), ("snapshot inspect", "-kvdetails", archive)),
            ("kv", "undo", "-recurse", "-to=2", "app/"),
        ],
    )


def test_acl_commands(node):
    body = {"Name": "policy", "Description": TEXT, "Rules": f"# {TEXT.splitlines()[0]}\n"}
    node.put("/v1/acl/policy", body)
    node.put("/v1/acl/role", {"Name": "role", "Description": TEXT})
    accessor = node.put("/v1/acl/token", {"Description": TEXT})["AccessorID"]
    method = {"Name": "method", "Type": "jwt", "DisplayName": TEXT, "Description": TEXT}
    keys = {"JWTValidationPubKeys": [public_key(node)], "BoundIssuer": TEXT}
    node.put("/v1/acl/auth-method", {**method, "Config": keys})
    binding = {"AuthMethod": "method", "BindType": "role", "BindName": "role", "Description": TEXT}
    rule = node.put("/v1/acl/binding-rule", binding)["ID"]
    kinds = {
        "policy": "-name=policy",
        "role": "-name=role",
        "token": f"-accessor-id={accessor}",
        "auth-method": "-name=method",
        "binding-rule": f"-id={rule}",
    }
    for kind, selector in kinds.items():
        commands = with_json((f"acl {kind} list",), (f"acl {kind} read", selector))
        assert_commands_are_safe(node, commands)


def public_key(node):
    private = node.directory / "key.pem"
    generate = ["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
    subprocess.run(["openssl", *generate, "-out", private], check=True)
    return subprocess.check_output(["openssl", "pkey", "-pubout", "-in", private], text=True)


def test_the_feed_is_escaped_and_equivalent(node):
    with on_terminal(node, "feed", "-key=app/") as read:
        output = read(b"MARK")
    assert is_safe(output)
    assert any(KEY in json.loads(line).values() for line in output.splitlines())


@pytest.mark.parametrize("flags", [(), ("-log-json",)], ids=["text", "json"])
def test_the_log_and_monitor(server, flags):
    node = server(config={"log_level": "debug", "log_json": bool(flags)})
    with on_terminal(node, "monitor", "-log-level=debug", *flags) as read:
        ids = (f"{i}{TEXT}" for i in itertools.count())  # the log names each new check
        assert is_safe(read(b"MARK", trigger=lambda: register(node, next(ids))))
    node.stop()
    assert "MARK" in node.log()
    assert is_safe(node.log_path.read_bytes())


def test_output_for_programs_is_unchanged(node):
    with on_terminal(node, "kv", "get", "app/plain") as read:
        assert read() == VALUE + b"\n"
    assert KEY in [entry["key"] for entry in json.loads(node.cli("kv", "export").stdout)]
    routes = json.loads(node.cli("routes", "list", "-format=json").stdout)
    assert routes == node.get("/v1/routes")
    rendered = node.request("GET", "/v1/routes/render/prometheus-sd").body
    assert HIGH.encode() in rendered
    assert node.cli("routes", "render", "prometheus-sd").stdout == rendered
