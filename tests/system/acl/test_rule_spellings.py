"""Rules in any spelling that Consul accepts are stored in a form that every release reads alike."""

from tests.system.migration.consul_snapshots import POLICY, extended, record, secrets_by_description


def rule(name, access):
    return f'key "{name}" {{ policy = "{access}" }}\n'


READ, DENY = '{"policy": "read"}', '{"policy": "deny"}'
# The given rules and the stored rules.
COMMON = {
    "# kept\n" + rule("a", "read"): "# kept\n" + rule("a", "read"),
    "# kept\n" + rule("A", "Read"): "# kept\n" + rule("A", "read"),
    '# 5" disks\n' + rule("a", "Read"): rule("a", "read"),
    'key "a" { policy = "write", Policy = "deny" }': rule("a", "deny"),
    'acl = "write", ACL = "read"': 'acl = "read"\n',
    'service a {policy="read" Intentions="deny"}': 'service a {policy="read" intentions="deny"}',
    rule("a", "deny") + "key = []": rule("a", "deny"),
    'key { policy = "read" }': rule("policy", "read"),
    'key "a" "b" "c" { policy = "read" }': rule("a", "read"),
    'key é { policy = "read" }': rule("é", "read"),
    rule(r"\xc3\xa9\n\"\x24{", "read"): rule(r"é\x0a\"\x24{", "read"),
    '"\u212aey" "a" { policy = "deny" }': rule("a", "deny"),
    "x = [1e999,, 2]\ny = <<E\n  E\n" + rule("a", "read"): rule("a", "read"),
    f'{{"key": {{"a": {DENY}}}, "key": {{"b": {READ}}}}}': rule("a", "deny") + rule("b", "read"),
    '{"acl": "deny", "acl": "read", "operator": null}': 'acl = "read"\n',
    '{"acl": null}': "",
    '{"acl": "read"': 'acl = "read"\n',
    '{"acl": "read"}}': 'acl = "read"\n',
}
ONLY_IMPORTED = {
    '{"acl": "read" "operator": "write"}': 'acl = "read"\n',
    '{"acl": "read"}, "operator": "write"}': 'acl = "read"\n',
    'acl = "read"\noperator =': 'acl = "read"\n',
    'key "a" { policy = "write", policy = "Read" }': rule("a", "read"),
}
IGNORED_BY_CONSUL = {
    'acl = "Write"': '# This rule had no effect in Consul: acl = "Write"\n',
    rule("a", "Write") + rule("a", "read"): rule("a", "read"),
}
INVALID = [rule("a", "Maybe"), "\u00a0" + rule("a", "deny"), 'key “a” { policy = "deny" }']


def test_written_rules_have_consuls_meaning(server):
    node = server(acl=True)
    for number, (given, stored) in enumerate(COMMON.items()):
        policy = node.put("/v1/acl/policy", {"Name": f"p{number}", "Rules": given})
        assert policy["Rules"] == stored, given
    for given in [*ONLY_IMPORTED, *INVALID]:
        assert node.request("PUT", "/v1/acl/policy", {"Name": "p", "Rules": given}).status == 500


def test_imported_rules_keep_their_effect(server):
    cases = COMMON | ONLY_IMPORTED | IGNORED_BY_CONSUL
    policies = [
        record(POLICY, {"ID": f"12345678-1234-1234-1234-{n:012}", "Name": f"p{n}", "Rules": given})
        for n, given in enumerate(cases)
    ]
    node = server(acl=True, config={"external_probe": False})
    output = node.output("snapshot", "restore", "-", stdin=extended("acl", *policies))
    assert '"p1" were converted' in output and '"p0"' not in output
    node.token = secrets_by_description()["Initial Management Token"]
    for number, (given, stored) in enumerate(cases.items()):
        assert node.get(f"/v1/acl/policy/name/p{number}")["Rules"] == stored, given


def test_spaces_around_a_name_cause_a_warning(server):
    node = server(acl=True)

    def create(name, rules):
        result = node.cli("acl", "policy", "create", f"-name={name}", f"-rules={rules}")
        assert result.returncode == 0
        return result.stderr.decode()

    assert 'part of it in this rule: key " reports "' in create("padded", rule(" reports ", "read"))
    assert create("inner", rule("monthly reports", "read")) == ""
    body = {"Name": "lines", "Description": "", "Rules": rule(r" a\r\nX-Injected: 1", "read")}
    response = node.request("PUT", "/v1/acl/policy", body)
    assert response.status == 200 and "X-Injected" not in response.headers
