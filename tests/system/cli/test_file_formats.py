"""Files in the encodings, line endings and layouts that editors and other programs produce."""

import base64
import json
import ssl
import subprocess
import textwrap
import uuid

import pytest

from tests.support.harness import TIMEOUT_S

pytestmark = pytest.mark.ci

ALLOW = 'key_prefix "" { policy = "read" }\n'
DENY = 'key "secret" { policy = "deny" }\n'


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


def run(binary, *args, cwd):
    options = {"capture_output": True, "text": True, "timeout": TIMEOUT_S, "cwd": cwd}
    return subprocess.run([binary, *args], check=False, **options)


def read_statuses(node, rules):
    """Return the status with which a token with these rules reads a public and a secret key."""
    token = node.create_token(rules)
    return [node.request("GET", f"/v1/kv/{key}", token=token).status for key in ("a", "secret")]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (f"{ALLOW}\0{DENY}".encode(), "line 2 contains a NUL byte"),
        (f"{ALLOW}\0{DENY}".encode("utf-16"), "line 2 contains a NUL byte"),
        (f"{ALLOW}{DENY}".encode("utf-32"), "the file is in UTF-32"),
        (f"{ALLOW}{DENY}".encode("utf-16le"), "UTF-16 without a byte order mark"),
        (f"{ALLOW}# caf\xe9\n{DENY}".encode("latin-1"), "line 2 is not valid UTF-8"),
        (f"{ALLOW}# comment\n{DENY}".replace("\n", "\r").encode(), "ends with CR alone"),
    ],
    ids=["nul", "nul-in-utf-16", "utf-32", "utf-16-without-mark", "latin-1", "cr"],
)
def test_rules_that_would_be_misread_are_rejected(node, tmp_path, content, message):
    (tmp_path / "rules").write_bytes(content)
    args = ("acl", "policy", "create", "-name=misread", "-rules=@rules")
    assert message in node.output(*args, status=1, cwd=tmp_path)
    assert "misread" not in [policy["Name"] for policy in node.get("/v1/acl/policies")]


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r\r\n"])
def test_rules_after_a_comment_apply(node, newline):
    assert read_statuses(node, f"{ALLOW}# comment\n{DENY}".replace("\n", newline)) == [404, 403]


def test_json_rules_with_trailing_commas_are_stored_as_valid_json(node):
    rules = """{"key_prefix": {"": {"policy": "read",},},
                "key": [{"secret": {"policy": "deny"}, "a,}": {"policy": "deny"}},\r\n],\n}"""
    assert read_statuses(node, rules) == [404, 403]
    stored = node.put("/v1/acl/policy", {"Name": "commas", "Rules": rules})["Rules"]
    assert list(json.loads(stored)["key"][0]) == ["secret", "a,}"]
    assert node.put("/v1/x/permissions", {"Rules": rules})["Error"] == ""


@pytest.mark.parametrize("rules", ["{,}", '{"acl": "read",,}', '{"acl": "deny" "mesh": "read"}'])
def test_other_json_errors_in_rules_are_rejected(node, rules):
    response = node.request("PUT", "/v1/acl/policy", {"Name": "invalid", "Rules": rules})
    assert response.status == 500 and "Failed to parse ACL rules" in response.text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16le", "utf-16be"])
def test_token_file_may_have_a_windows_encoding(node, tmp_path, encoding):
    (tmp_path / "token").write_bytes(f"\ufeff{node.token}\r\n".encode(encoding))
    args = ("acl", "policy", "list", "-token-file=token")
    assert "global-management" in node.output(*args, token=None, cwd=tmp_path)


@pytest.mark.parametrize("content", [bytes(36), "ab".encode("utf-16le"), "ab".encode("utf-16be")])
def test_token_file_with_a_nul_byte_is_rejected(node, tmp_path, content):
    (tmp_path / "token").write_bytes(content)
    output = node.output("members", "-token-file=token", status=1, token=None, cwd=tmp_path)
    assert "token file 'token': line 1 contains a NUL byte" in output


@pytest.mark.parametrize("content", ["", " \r\n"])
def test_empty_token_file_is_rejected(node, tmp_path, content):
    (tmp_path / "blank").write_text(content)
    options = {"status": 1, "token": None, "cwd": tmp_path}
    for output in [
        node.output("members", "-token-file=blank", **options),
        node.output("members", env={"CONSUL_HTTP_TOKEN_FILE": "blank"}, **options),
        node.output("watch", "-token-file=blank", "-type=nodes", "true", **options),
        node.output("acl", "bootstrap", "@blank", **options),
        node.output(
            "login", "-method=m", "-bearer-token-file=blank", "-token-sink-file=sink", **options
        ),
    ]:
        assert "blank': the file is empty" in output
    anonymous = node.output("members", "-token-file=/dev/null", token=None, status=2)
    assert "Reading nodes requires a token" in anonymous


def test_bootstrap_uses_the_secret_in_the_file_or_fails(server, tmp_path):
    fresh = server(config={"acl": {"enabled": True}})
    assert "Cannot read" in fresh.output("acl", "bootstrap", "@secret", status=1, cwd=tmp_path)
    secret = str(uuid.uuid4())
    (tmp_path / "secret").write_bytes(f"\r\n{secret}\r\n".encode("utf-16"))
    assert secret in fresh.output("acl", "bootstrap", "@secret", cwd=tmp_path)


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_hcl_values_do_not_depend_on_line_endings(node, tmp_path, newline):
    name = f"lines-{newline.encode().hex()}"
    text = f'# comment\nservice {{\nname = "{name}"\nmeta {{\nnotes = <<END\na\nb\nEND\n}}\n}}\n'
    (tmp_path / "service.hcl").write_bytes(text.replace("\n", newline).encode())
    node.output("services", "register", "service.hcl", cwd=tmp_path)
    assert node.get(f"/v1/agent/service/{name}")["Meta"] == {"notes": "a\nb\n"}


def test_null_map_entries_and_latin_1_in_json_configuration(server, tmp_path):
    meta = {"unset": None, "site": "K\xf6ln"}
    check = {"http": "http://127.0.0.1:1", "interval": "1h", "header": {"X-Unset": None}}
    addresses = {"wan": None, "lan": {"address": "10.0.0.1", "port": None}}
    config = {
        "node_meta": meta,
        "dns_config": {"service_ttl": {"web": None}},
        "service": {"name": "web", "meta": meta, "tagged_addresses": addresses, "check": check},
    }
    file = tmp_path / "extra.json"
    file.write_bytes(json.dumps(config, ensure_ascii=False).encode("latin-1"))
    started = server(args=[f"-config-file={file}"])
    service = started.get("/v1/agent/service/web")
    assert service["Meta"] == {"site": "K\ufffdln"}
    assert service["TaggedAddresses"]["lan"] == {"Address": "10.0.0.1", "Port": 0}
    assert "wan" not in service["TaggedAddresses"]
    node_meta = started.get("/v1/agent/self")["Meta"]
    assert node_meta["site"] == "K\ufffdln" and "unset" not in node_meta
    assert started.logged("extra.json: line 1 is not valid UTF-8")


@pytest.fixture(scope="module")
def authority(binary, tmp_path_factory):
    """The certificate and the private key of a CA, as PEM text."""
    directory = tmp_path_factory.mktemp("ca")
    assert run(binary, "tls", "ca", "create", cwd=directory).returncode == 0
    return [(directory / f"consul-agent-ca{end}.pem").read_text() for end in ("", "-key")]


PEM_MISTAKES = {
    "in UTF-16": lambda pem: pem.encode("utf-16"),
    "UTF-16 without a byte order mark": lambda pem: pem.encode("utf-16le"),
    "binary (DER": lambda pem: base64.b64decode("".join(pem.splitlines()[1:-1])),
    "is indented": lambda pem: textwrap.indent(pem, "    ").encode(),
    "joined on one line": lambda pem: (pem.rstrip() + pem).encode(),
    "encoded in base64": lambda pem: base64.b64encode(pem.encode()),
    "in place of line breaks": lambda pem: pem.replace("\n", "\\n").encode(),
    "CR alone": lambda pem: pem.replace("\n", "\r").encode(),
    "may be truncated": lambda pem: pem[:100].encode(),
    "is empty": lambda _: b"",
}


def client_error(node, directory, files):
    """Run a command that must fail while it loads these TLS files. Return its output."""
    for flag, content in files.items():
        (directory / flag).write_bytes(content)
    flags = [f"-{flag}={flag}" for flag in files]
    address = f"-http-addr=https://{node.host}:{node.http_port}"
    return node.output("members", address, *flags, status=1, cwd=directory)


@pytest.mark.parametrize("cause", PEM_MISTAKES)
@pytest.mark.parametrize("flag", ["ca-file", "client-cert", "client-key"])
def test_unreadable_pem_error_names_the_cause(node, authority, tmp_path, flag, cause):
    certificate, key = authority
    files = {"ca-file": certificate, "client-cert": certificate, "client-key": key}
    contents = {name: text.encode() for name, text in files.items()}
    contents[flag] = PEM_MISTAKES[cause](files[flag])
    output = client_error(node, tmp_path, contents)
    assert f"{flag}: " in output and cause in output


def test_error_names_a_key_in_place_of_a_certificate_and_the_reverse(node, authority, tmp_path):
    certificate, key = (text.encode() for text in authority)
    output = client_error(node, tmp_path, {"client-cert": key, "client-key": key})
    assert "a private key, but no certificate" in output
    output = client_error(node, tmp_path, {"client-cert": certificate, "client-key": certificate})
    assert "a certificate, but no private key" in output


@pytest.mark.parametrize(("days", "warns"), [(365, False), (3650, True)])
def test_tls_cert_create_warns_if_the_ca_expires_first(binary, tmp_path, days, warns):
    assert run(binary, "tls", "ca", "create", cwd=tmp_path).returncode == 0
    result = run(binary, "tls", "cert", "create", "-server", f"-days={days}", cwd=tmp_path)
    assert result.returncode == 0 and ("the CA expires before" in result.stderr) == warns


def test_tls_cert_create_names_the_cause_for_its_ca(binary, authority, tmp_path):
    (tmp_path / "consul-agent-ca.pem").write_bytes(ssl.PEM_cert_to_DER_cert(authority[0]))
    (tmp_path / "consul-agent-ca-key.pem").write_text(authority[1])
    result = run(binary, "tls", "cert", "create", "-server", cwd=tmp_path)
    assert result.returncode == 1 and "binary (DER" in result.stderr
