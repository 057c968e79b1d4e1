"""`kv import`, `kv export`, `services` and `maint` match Consul's output and exit status."""

import base64
import codecs
import http.server
import json
import threading

import pytest

# The output of Consul 1.7.3 for three keys.
EXPORTED = """[
\t{
\t\t"key": "a/\\u003cü\\u0026\\"x",
\t\t"flags": 18446744073709551615,
\t\t"value": "endlaQp6ZWlsZW4="
\t},
\t{
\t\t"key": "a/b",
\t\t"flags": 0,
\t\t"value": "MQ=="
\t},
\t{
\t\t"key": "a/dir/",
\t\t"flags": 0,
\t\t"value": ""
\t}
]
"""
KEYS = ['a/<ü&"x', "a/b", "a/dir/"]
SERVICES_HCL = """
// An agent configuration with Windows line endings.
service {
  name = "web"
  id   = "web-1"
  port = 8080
  tagged_addresses { lan_ipv4 { address = "10.0.0.1" port = 80 } }
  meta { Some_Key = "kept" }
  check { id = "alive" ttl = "30s" deregister_critical_service_after = "10m" }
}
service {
  name = "db"
  ports = [{ name = "main" port = 5432 default = true }, { name = "admin" port = 5433 }]
}
""".replace("\n", "\r\n")


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def lines(label, names):
    return "".join(f"{label}: {name}\n" for name in names)


def assert_nothing_registered(node):
    assert node.get("/v1/catalog/services") == {"consul": []}
    assert [check["CheckID"] for check in node.get("/v1/health/state/any")] == ["serfHealth"]


def test_kv_export_reproduces_the_imported_file(node, tmp_path):
    file = tmp_path / "keys.json"
    file.write_bytes(EXPORTED.encode())
    assert node.output("kv", "import", f"@{file}") == lines("Imported", KEYS)
    assert node.output("kv", "export", "a/") == EXPORTED
    assert node.output("kv", "export", "/a/") == EXPORTED
    assert node.output("kv", "get", KEYS[0]) == "zwei\nzeilen\n"
    assert "18446744073709551615" in node.output("kv", "get", "-detailed", KEYS[0])
    assert node.output("kv", "export", "nothing") == "[]\n"


@pytest.mark.parametrize(
    ("bom", "encoding"),
    [
        pytest.param(codecs.BOM_UTF8, "utf-8", id="utf-8-bom"),
        pytest.param(codecs.BOM_UTF16_LE, "utf-16le", id="utf-16le-bom"),
        pytest.param(codecs.BOM_UTF16_BE, "utf-16be", id="utf-16be-bom"),
    ],
)
def test_kv_import_reads_windows_encodings(node, bom, encoding):
    prefix = f"{encoding}-{len(bom)}"
    data = bom + EXPORTED.replace("\n", "\r\n").encode(encoding)
    output = node.output("kv", "import", f"-prefix=/{prefix}/", "-", stdin=data)
    assert output == lines("Imported", [f"{prefix}/{key}" for key in KEYS])
    assert node.output("kv", "export", prefix) == EXPORTED.replace('"a/', f'"{prefix}/a/')


def test_kv_import_rejects_utf_16_without_a_mark_but_kv_put_keeps_its_bytes(node):
    data = EXPORTED.encode("utf-16le")
    output = node.output("kv", "import", "-", stdin=data, status=1)
    assert "not UTF-8 text" in output and "UTF-16 without a byte order mark" in output
    for value in (data, codecs.BOM_UTF16_LE + data, codecs.BOM_UTF8 + b"x"):
        node.output("kv", "put", "binary", "-", stdin=value)
        assert base64.b64decode(node.get("/v1/kv/binary")[0]["Value"]) == value


def test_kv_import_writes_many_keys_in_order_up_to_an_error(node):
    def entry(number, flags, value):
        key = f"large/{number:04}"
        return {"key": key, "flags": flags, "value": base64.b64encode(value).decode()}

    entries = [entry(n, n, b"x" * (n % 50) * 1000) for n in range(300)]
    with_duplicate = [*entries[:70], entry(70, 0, b"y" * 400_000), *entries[70:]]
    output = node.output("kv", "import", "-", stdin=json.dumps(with_duplicate).encode())
    assert output == lines("Imported", [each["key"] for each in with_duplicate])
    assert json.loads(node.output("kv", "export", "large/")) == entries

    node.output("kv", "delete", "-recurse", "large/")
    entries[100]["namespace"] = "team"  # only the server can reject it
    output = node.output("kv", "import", "-", stdin=json.dumps(entries).encode(), status=1)
    assert "Failed writing data for key large/0100" in output
    assert json.loads(node.output("kv", "export", "large/")) == entries[:100]
    node.output("kv", "delete", "-recurse", "large/")


INVALID_IMPORTS = {
    "file-name-without-at": ("x", "to read a file, put @"),
    "object": ("{}", "expected a list of entries"),
    "negative-flags": ('[{"key": "k", "flags": -1}]', "not an integer"),
    "invalid-base64": ('[{"key": "k", "value": "?"}]', "Error base 64 decoding value for key k"),
    "number-as-entry": ("[7]", "entry 1"),
    "missing-file": ("@nowhere", "Failed to read file: open nowhere: No such file"),
    "empty": ("", "Empty DATA"),
    "namespace": ('[{"key": "k", "namespace": "team"}]', "Namespaces"),
}


@pytest.mark.parametrize("case", INVALID_IMPORTS)
def test_kv_import_explains_invalid_data(node, tmp_path, case):
    data, message = INVALID_IMPORTS[case]
    assert message in node.output("kv", "import", data, status=1, cwd=tmp_path)


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"key": "whole/b", "value": 5}, "entry 101 is not of the form"),
        ({"key": "whole/b", "value": "plain text"}, "key whole/b: encode the value with `base64`"),
        ({"key": "whole/b", "val": "aGk="}, 'entry 101 has the unknown field "val" and no "value"'),
    ],
)
def test_kv_import_writes_nothing_of_a_malformed_file(node, entry, message):
    entries = [{"key": f"whole/{number}", "value": "aGk="} for number in range(100)]
    assert message in node.output("kv", "import", json.dumps([*entries, entry]), status=1)
    assert node.output("kv", "export", "whole/") == "[]\n"


def test_kv_import_accepts_an_empty_key_and_a_further_field_beside_a_value(node):
    entries = [{"key": "bare/a", "Flags": 1}, {"key": "bare/b", "value": "aGk=", "note": "x"}]
    output = node.output("kv", "import", json.dumps(entries))
    assert output == lines("Imported", ["bare/a", "bare/b"])


def test_kv_import_tolerates_field_case_and_the_default_namespace(node):
    node.output("kv", "import", '[{"KEY": "q//r", "Value": "eA==\\n", "namespace": "default"}]')
    assert node.output("kv", "get", "q//r") == "x\n"


def test_services_commands_read_an_agent_configuration(node, tmp_path):
    file = tmp_path / "web.hcl"
    file.write_bytes(SERVICES_HCL.encode())
    assert node.output("services", "register", file) == lines("Registered service", ["web", "db"])
    services = node.get("/v1/agent/services")
    web = services["web-1"]
    assert (web["Port"], web["Meta"]) == (8080, {"Some_Key": "kept"})
    assert web["TaggedAddresses"]["lan_ipv4"]["Port"] == 80
    assert [port["Port"] for port in services["db"]["Ports"]] == [5432, 5433]
    assert "alive" in node.get("/v1/agent/checks")
    output = node.cli("services", "deregister", file).stdout.decode()
    assert output == lines("Deregistered service", ["web-1", "db"])
    assert_nothing_registered(node)


def test_services_commands_read_a_directory_and_standard_input(node, tmp_path):
    text = '{"services": [{"name": "c"}, {"Name": "d", "Port": 1}], "check": {"name": "n"}}'
    (tmp_path / "2.json").write_text(text, encoding="utf-8-sig")
    (tmp_path / "1.HCL").write_text('service { name = "b" }', encoding="utf-16")
    (tmp_path / "3.txt").write_text("no definition")
    assert node.output("services", "register", tmp_path) == lines("Registered service", "bcd")
    output = node.cli("services", "deregister", tmp_path).stdout.decode()
    assert output == lines("Deregistered service", "bcd")
    output = node.output("services", "register", "-", stdin=b'service { name = "e" }')
    assert output == "Registered service: e\n"
    node.output("services", "deregister", "-id=e")
    assert_nothing_registered(node)


INVALID_DEFINITIONS = {
    "misspelled-key": (
        "service {\n prot = 1 }",
        "line 2: invalid config key service.prot (did you mean service.port?)",
    ),
    "wrong-type": ('service { name = "a" port = "x" }', "port"),
    "no-service": ('log_level = "info"', 'neither "service"'),
    "syntax-error": ("service {", "bad.hcl"),
}


@pytest.mark.parametrize("case", INVALID_DEFINITIONS)
def test_services_register_explains_an_invalid_file(node, tmp_path, case):
    text, message = INVALID_DEFINITIONS[case]
    file = tmp_path / "bad.hcl"
    file.write_text(text)
    assert message in node.output("services", "register", file, status=1).lower()
    assert_nothing_registered(node)


def test_services_register_rejects_flags_beside_a_file(node):
    assert "cannot be combined" in node.output("services", "register", "-name=a", "a.hcl", status=1)
    assert_nothing_registered(node)


def test_services_register_accepts_any_address_and_warns_of_an_invalid_one(node):
    register = "services", "register", "-name=a", "-port=1"
    assert "not a valid IP address" in node.output(*register, "-address=999.1.1.1")
    assert "not a valid" not in node.output(*register, "-address=http://127.0.0.1", "-check-http=/")
    assert node.get("/v1/agent/service/a")["Address"] == "http://127.0.0.1"
    node.output("services", "deregister", "-id=a")


def test_an_address_from_a_crlf_file_is_explained(node):
    env = {"CONSUL_HTTP_ADDR": node.http_address + "\r"}
    assert "CRLF" in node.output("members", env=env, status=1)


def test_maint_enables_lists_and_disables_maintenance(node):
    def maint(*flags):
        return node.output("maint", *flags)

    node.output("services", "register", "-name=m", "-id=m 1")
    assert maint() == ""
    assert maint("-enable", "-reason=disk & fan").splitlines() == [
        "Node maintenance is now enabled",
        "Warning: No healthy instance will remain for lookups of m.",
    ]
    assert maint("-enable", "-service=m 1") == 'Service maintenance is now enabled for "m 1"\n'
    listed = maint()
    assert "Node:\n  Name:   node1\n  Reason: disk & fan\n\n" in listed
    assert (
        "Service:\n  ID:     m 1\n  Reason: Maintenance mode is enabled for this service" in listed
    )
    assert maint("-disable", "-service=m 1").splitlines() == [
        'Service maintenance is now disabled for "m 1"',
        "Warning: the instance's node is still in maintenance",
    ]
    assert maint("-disable") == "Node maintenance is now disabled\n"
    assert maint() == ""
    node.output("services", "deregister", "-id=m 1")
    assert_nothing_registered(node)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-enable -disable", "Only one of"),
        ("-reason=x", "Reason may only"),
        ("-service=x", "Service requires either"),
        ("-enable -service=no", "Error enabling service"),
    ],
)
def test_maint_rejects_invalid_flags(node, flags, message):
    assert message in node.output("maint", *flags.split(), status=1)


def test_routes_render_leaves_no_file_after_a_failed_check(node, tmp_path):
    flags = f"-out={tmp_path / 'routes.conf'}", "-check=false"
    assert "failed the check" in node.output("routes", "render", *flags, "nginx", status=1)
    assert not list(tmp_path.iterdir())


class AgentWithoutHistory(http.server.BaseHTTPRequestHandler):
    """Like Consul, it ignores ?at and has no endpoint below /v1/x/."""

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.send_header("X-Consul-Index", "7")
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.respond(200, b'[{"Key": "a", "Value": "MQ=="}]')

    def do_DELETE(self):
        self.respond(*((404, b"") if self.path.startswith("/v1/x/") else (200, b"true")))


def test_commands_report_an_agent_without_history(node):
    with http.server.HTTPServer(("127.0.0.1", 0), AgentWithoutHistory) as agent:
        threading.Thread(target=agent.serve_forever, args=(0.01,), daemon=True).start()
        address = f"-http-addr=127.0.0.1:{agent.server_port}"
        assert node.output("kv", "get", address, "a") == "1\n"
        for command in ("kv export", "catalog nodes", "catalog services", "acl policy list"):
            output = node.output(*command.split(), address, "-at=1", status=1)
            assert "does not support -at" in output
        assert "Deleted a, but failed" in node.output("kv", "purge", address, "a", status=1)
        agent.shutdown()


def test_kv_import_warns_about_a_leading_slash(node):
    data = json.dumps([{"key": key, "value": "MQ=="} for key in ("/lead", "plain")])
    result = node.cli("kv", "import", data)
    assert (result.returncode, result.stdout) == (0, b"Imported: /lead\nImported: plain\n")
    (warning,) = result.stderr.splitlines()
    assert b"the key /lead starts" in warning and b"`rollcall kv get //NAME`" in warning
    two_lines = json.dumps([{"key": "/first\nsecond", "value": "MQ=="}])
    assert len(node.cli("kv", "import", two_lines).stderr.splitlines()) == 1
    assert node.output("kv", "get", "//lead") == "1\n"
    assert "Warning" not in node.output("kv", "import", "-prefix=under", data)


def test_kv_export_warns_about_a_name_that_is_not_utf8(node):
    node.put("/v1/kv/bytes/valid%EF%BF%BD", "1")
    assert "Warning" not in node.output("kv", "export", "bytes/")
    node.put("/v1/kv/bytes/a%FF", "1")
    assert 'not valid UTF-8 as "bytes/a\\ufffd"' in node.output("kv", "export", "bytes/a")


class AgentWithoutBase64Keys(AgentWithoutHistory):
    """It ignores ?base64-keys, and its invalid key is deleted after the first read."""

    def do_GET(self):
        invalid = b"" if "base64-keys" in self.path else b', {"Key": "b\\ufffd", "Value": "MQ=="}'
        self.respond(200, b'[{"Key": "YWJj", "Value": "MQ=="}' + invalid + b"]")


class AgentWithEqualNames(AgentWithoutHistory):
    def do_GET(self):
        self.respond(200, json.dumps([{"Key": "b\ufffd", "Value": "MQ=="}] * 2).encode())


def test_kv_export_warns_that_replaced_names_can_collide(node):
    with http.server.HTTPServer(("127.0.0.1", 0), AgentWithEqualNames) as agent:
        threading.Thread(target=agent.serve_forever, args=(0.01,), daemon=True).start()
        output = node.output("kv", "export", f"-http-addr=127.0.0.1:{agent.server_port}")
        agent.shutdown()
    assert "an import keeps only one of these keys" in output


def test_kv_export_decodes_names_only_if_the_server_has_encoded_them(node):
    with http.server.HTTPServer(("127.0.0.1", 0), AgentWithoutBase64Keys) as agent:
        threading.Thread(target=agent.serve_forever, args=(0.01,), daemon=True).start()
        output = node.output("kv", "export", f"-http-addr=127.0.0.1:{agent.server_port}")
        agent.shutdown()
    assert [entry["key"] for entry in json.loads(output)] == ["YWJj"]


def test_kv_export_reads_exact_names_through_a_client_agent(server, client_agent):
    agent = client_agent(server())
    agent.put("/v1/kv/a%FF", "1")
    for _ in range(2):  # the second response can come from the cache
        assert json.loads(agent.cli("kv", "export").stdout)[0]["key_base64"] == "Yf8="


def test_kv_import_reproduces_every_exported_key(server, tmp_path):
    source, target = server(), server()
    names = ["a\tb", "a\0b", "a\0c", "a\n", "a\u200b", "a\x7f", "/a", "a//b", "../\x01", "\\ufffd"]
    for number, name in enumerate(names):
        value = base64.b64encode(b"x" * (300_000 if number % 2 else 1)).decode()  # ends a batch
        source.put("/v1/txn", [{"KV": {"Verb": "set", "Key": name, "Value": value, "Flags": 7}}])
    for name in ("b%FE", "b%FF", "b%EF%BF%BD"):
        source.put(f"/v1/kv/{name}", name)

    def entries(node):
        return [(e["Key"], e["Flags"], e["Value"]) for e in node.get("/v1/kv/?recurse&base64-keys")]

    exported = source.cli("kv", "export").stdout
    (tmp_path / "all.json").write_bytes(exported)
    target.output("kv", "import", f"@{tmp_path}/all.json")
    assert entries(target) == entries(source) and len(entries(source)) == len(names) + 3
    assert target.request("GET", "/v1/kv/b%FE?raw").text == "b%FE"

    renamed = {**json.loads(exported)[-1], "key": "renamed"}
    assert "key_base64" in renamed
    assert target.output("kv", "import", json.dumps([renamed])) == "Imported: renamed\n"


def test_snapshot_save_refuses_an_earlier_time(node, tmp_path):
    output = node.output("snapshot", "save", "-at=1", tmp_path / "earlier.snap", status=1)
    assert "does not support -at" in output and not list(tmp_path.iterdir())
