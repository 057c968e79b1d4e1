"""The agent and `validate` report conflicts. test_agent_precedence.c checks each pair of names."""

import pytest

from tests.support.harness import until
from tests.system.config.validation import validate

SERVICE = 'service { name = "a" %s }'
# The files, the flags, and a part of the warning.
CONFLICTS = [
    (
        ['data_dir = "/a"'],
        ["-data-dir=/b"],
        '"/b" from -data-dir overrides data_dir = "/a" from 0.hcl',
    ),
    (["ports { dns = 53 }"], ["-hcl=ports { dns = 54 }"], "54 from -hcl overrides ports.dns = 53"),
    (["ui_config { enabled = false }"], ["-ui"], "true from -ui overrides"),
    (['node_meta { a = "1" }'], ["-node-meta=a:2"], '-node-meta overrides the entry "a"'),
    (['encrypt = "SECRET"'], [f"-encrypt={'SECRET00' * 4}"], "-encrypt overrides encrypt from"),
    (['acl_token = "SECRET1" acl { tokens { default = "SECRET2" } }'], [], "overrides acl_token"),
    (['acl_token = "SECRET1"\nacl_token = "SECRET2"'], [], "0.hcl: line 2 repeats a key"),
    (['{"acl": {"enabled": true},\n"acl": {}}'], [], "0.hcl: line 2 repeats a key"),
    (['recursors = ["10.0.0.1"]\nrecursors = ["10.0.0.2"]'], [], "0.hcl: line 2 repeats a key"),
    (
        ['acl tokens { initial_management = "SECRET" }', 'acl_master_token = ""'],
        [],
        "overrides acl_master_token",
    ),
    (
        ['acl tokens { initial_management = "" } acl_master_token = "SECRET"'],
        [],
        "overrides acl.tokens.initial_management",
    ),
    (["acl { enabled = true } acl { enabled = false }"], [], "overrides acl.enabled = true"),
    (['acl_datacenter = "dc1"', "acl { enabled = false }"], [], "overrides acl.enabled from 1.hcl"),
    (['primary_datacenter = "dc1"', 'acl_datacenter = "b"'], [], "overrides acl_datacenter"),
    (['acl_datacenter = ""'], [], "does not enable ACLs"),
    (
        ["verify_incoming_rpc = false tls { defaults { verify_incoming = true } }"],
        [],
        "overrides tls.",
    ),
    (['advertise_addr_ipv4 = "127.0.0.2"'], [], "sets advertise_addr,"),
    (['locality { region = "a" }', 'locality { zone = "b" }'], [], "locality is merged"),
    (["dns_config soa { retry = 1 }", "dns_config soa { expire = 1 }"], [], "soa is merged"),
    (["enable_local_script_checks = false"], ["-enable-script-checks"], "overrides enable_local"),
    ([SERVICE % "port = 1", SERVICE % "port = 2"], [], '0.hcl: service "a" is replaced'),
    ([SERVICE % 'check { ttl = "1s" } checks { ttl = "2s" }'], [], "give each check an id"),
    ([SERVICE % 'check { ttl = "1s" id = "a" CheckID = "b" }'], [], "id overrides CheckID"),
]
NO_CONFLICTS = [
    (['data_dir = "/a"'], ["-data-dir=/a"]),
    (['max_query_time = "60s"'], ["-max-query-time=1m"]),
    (['datacenter = "a"', 'datacenter = "b"'], []),
    (["ui = true ui = true ui_config { enabled = true }"], []),
    ([SERVICE % "", SERVICE % ""], []),
]


def warnings_of(binary, directory, files, flags):
    for number, text in enumerate(files):
        (directory / f"{number}.hcl").write_text(text)
    return validate(binary, "-dev", *flags, directory).replace(f"{directory}/", "")


@pytest.mark.parametrize(("files", "flags", "warning"), CONFLICTS)
def test_validate_reports_a_conflict(binary, tmp_path, files, flags, warning):
    output = warnings_of(binary, tmp_path, files, flags)
    assert warning in output and "SECRET" not in output


@pytest.mark.parametrize(("files", "flags"), NO_CONFLICTS)
def test_equal_values_and_later_files_are_no_conflict(binary, tmp_path, files, flags):
    assert warnings_of(binary, tmp_path, files, flags) == ""


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('{"ui": true,}', "comma after the last item"),
        ('{"recursors": ["a",]}', "comma after the last item"),
        (r'{"domain": "\u0000"}', "must not contain"),
        ("ports { dns = 53.7 }", "expected a whole number"),
        ('node_meta { a = ["b"] }', "got a list"),
        ("domain =", "expected a value"),
    ],
)
def test_malformed_value_is_rejected_with_its_cause(binary, text, cause):
    assert cause in validate(binary, "-dev", f"-hcl={text}", status=1)


def test_agent_applies_current_keys_and_logs_conflicts(server):
    config = {"acl_default_policy": "allow", "acl_master_token": "SECRET", "encrypt": "QUJD" * 8}
    env = {"ROLLCALL_ENCRYPT": "SECRET00" * 4}
    node = server(acl=True, config=config | {"domain": "a"}, args=["-domain=b"], env=env)
    node.put("/v1/kv/a", "1")
    for token in (None, "SECRET"):
        assert node.request("PUT", "/v1/kv/a", "2", token=token).status == 403
    for name in ("acl_default_policy", "acl_master_token", "domain", "ROLLCALL_ENCRYPT"):
        node.wait_logged("WARN", f"overrides {name}")
    assert "SECRET" not in node.log()


def test_definitions_have_consuls_values(server):
    text = """
        Service { name = "a" port = 2 tags = ["x"] tags = ["y"] weights { passing = 5 } }
        services = [{ name = "a" port = 1 check { ttl = "1h" } }]
        services { name = "b" weights { warning = 0 } }
        services = [{ name = "c" }]
        services = []
        check { name = "d" ttl = "1h" service_id = "b" ServiceID = "c" }
    """
    node = server(args=[f"-hcl={text}"])
    until("the last definition", lambda: "d" in node.get("/v1/agent/checks"))
    services, checks = node.get("/v1/agent/services"), node.get("/v1/agent/checks")
    assert {name: (s.get("Port", 0), s["Tags"], s["Weights"]) for name, s in services.items()} == {
        "a": (2, ["x", "y"], {"Passing": 5, "Warning": 1}),
        "b": (0, [], {"Passing": 1, "Warning": 0}),
        "c": (0, [], {"Passing": 1, "Warning": 1}),
    }
    assert {name: check["ServiceID"] for name, check in checks.items()} == {"d": "b"}
