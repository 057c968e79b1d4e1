"""The `acl` commands, and other commands on a server with ACLs, match Consul's output."""

import json
import re

import pytest

RULES = 'key "a" { policy = "read" }'
UNKNOWN = "99999999-2222-4333-8444-00000000d1ff"
RESPONSE = "Unexpected response code: "

# The start of Consul's error messages, which scripts search for.
ERRORS = {
    "role read -id={id}": 'Role not found with ID "{id}"\n',
    "role read -name=no": 'Role not found with name "no"\n',
    "role update -id={id} -description=x": 'Role not found with ID "{id}"\n',
    "role delete -name=no": "Error determining role ID: No such role with name no\n",
    "role delete -id={id}": 'Error deleting role "{id}": ' + RESPONSE,
    "auth-method read -name=no": 'Auth method not found with name "no"\n',
    "auth-method update -name=no": 'Auth method not found with name "no"\n',
    "auth-method delete -name=no": 'Error deleting auth method "no": ' + RESPONSE,
    "binding-rule read -id={id}": 'Binding rule not found with ID "{id}"\n',
    "binding-rule update -id={id}": 'Binding rule not found with ID "{id}"\n',
    "policy read -id={id}": 'Error reading policy "{id}": ' + RESPONSE + "404 ",
    "policy read -name=no": "Error determining policy ID: No such policy with name no\n",
    "policy update -id={id}": 'Error reading policy "{id}": ' + RESPONSE + "404 ",
    "token read -id={id}": 'Error reading token "{id}": ' + RESPONSE + "403 (token does not exist",
    "token update -id={id}": "Error when retrieving current token: " + RESPONSE + "403 ",
    "token delete -id={id}": 'Error deleting token "{id}": ' + RESPONSE,
    "token clone -id={id}": "Error cloning token: " + RESPONSE,
    "policy create -name=x -rules=?": "Failed to create new policy: " + RESPONSE,
    "templated-policy read -name=no": 'Error reading templated policy "no": ' + RESPONSE + "400 ",
    "bootstrap": "Failed ACL bootstrapping: " + RESPONSE + "403 ",
}
# The options of Consul 1.16. An option that the help lists causes no warning.
CONSUL_OPTIONS = {
    "auth-method create": "meta type name display-name description max-token-ttl "
    "token-locality kubernetes-host kubernetes-ca-cert "
    "kubernetes-service-account-jwt format config",
    "auth-method delete": "name",
    "auth-method list": "meta format",
    "auth-method read": "meta name format",
    "auth-method update": "meta name display-name description max-token-ttl token-locality "
    "config kubernetes-host kubernetes-ca-cert "
    "kubernetes-service-account-jwt no-merge format",
    "binding-rule create": "meta method description selector bind-type bind-name format",
    "binding-rule delete": "id",
    "binding-rule list": "meta method format",
    "binding-rule read": "meta id format",
    "binding-rule update": "meta id description selector bind-type bind-name no-merge format",
    "policy create": "meta name description valid-datacenter rules format",
    "policy delete": "id name",
    "policy list": "meta format",
    "policy read": "meta id name format",
    "policy update": "meta id name description valid-datacenter rules no-merge format",
    "role create": "meta name description policy-id policy-name service-identity "
    "node-identity format",
    "role delete": "id name",
    "role list": "meta format",
    "role read": "meta id name format",
    "role update": "meta id name description policy-id policy-name service-identity "
    "node-identity no-merge format",
    "token clone": "accessor-id description format id",
    "token create": "accessor secret meta local description policy-id policy-name "
    "role-id role-name service-identity node-identity expires-ttl "
    "format",
    "token delete": "accessor-id id",
    "token list": "meta format",
    "token read": "meta self expanded accessor-id format id",
    "token update": "meta accessor-id description policy-id append-policy-id "
    "policy-name append-policy-name role-id role-name append-role-id "
    "append-role-name service-identity append-service-identity "
    "node-identity append-node-identity format id merge-policies "
    "merge-roles merge-service-identities merge-node-identities",
}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


@pytest.fixture
def acl(node):
    """A function that runs `rollcall acl` with the words of a string and further arguments."""
    return lambda words, *args, **options: node.output("acl", *words.split(), *args, **options)


def field(output, name):
    return re.search(rf"^{name}:(.*)$", output, re.MULTILINE)[1].strip()


@pytest.mark.parametrize("flag", ["-expires-ttl=5m", f"-secret={UNKNOWN}", "-policy-name=a"])
def test_clone_rejects_options_that_it_cannot_apply(acl, flag):
    token = field(acl("token create"), "AccessorID")
    before = acl("token list")
    assert flag.partition("=")[0] in acl(f"token clone -id={token} {flag}", status=1)
    assert acl("token list") == before


def test_ids_can_be_abbreviated(acl):
    policy = field(acl("policy create -name=short", f"-rules={RULES}"), "ID")
    role = field(acl(f"role create -name=short -policy-id={policy[:7]}"), "ID")
    token = field(acl(f"token create -role-id={role[:7]} -description=@home"), "AccessorID")
    output = acl(f"token read -id {token[:7]}")
    assert f"{role} - short" in output and field(output, "Description") == "@home"
    assert field(acl("token read -id anonymous"), "AccessorID").endswith("0002")
    assert field(acl("policy read -id global-management"), "ID").endswith("0001")
    assert field(acl(f"token clone -accessor-id={token[:7]} -description=c"), "Description") == "c"
    output = acl(f"policy read -meta -id={policy[:7]}")
    assert field(output, "Create Index") == field(output, "Modify Index")
    assert len(field(output, "Hash")) == 64
    assert "Hash" not in acl(f"policy read -id={policy[:7]}")
    assert "No such token ID with prefix: zz" in acl("token read -id=zz", status=1)
    assert "Partial token ID is not unique" in acl("token read -id=", status=1)
    assert acl(f"token delete -id={token[:7]}") == f'Token "{token}" deleted successfully\n'
    assert acl("role delete -name=short") == f'Role "{role}" deleted successfully\n'
    assert acl(f"policy delete -id={policy[:7]}") == f'Policy "{policy}" deleted successfully\n'


def test_output_matches_consul_line_by_line(acl):
    """The expected text comes from Consul 1.7.3 and 1.15."""
    acl("policy create -name=out -description=d -valid-datacenter=dc1", f"-rules={RULES}")
    output = acl("policy read -name=out")
    policy = field(output, "ID")
    assert output == (
        f"ID:           {policy}\n"
        "Name:         out\n"
        "Description:  d\n"
        "Datacenters:  dc1\n"
        f"Rules:\n{RULES}\n"
    )
    listed = f"out:\n   ID:           {policy}\n   Description:  d\n   Datacenters:  dc1\n"
    assert listed in acl("policy list")
    identities = "-service-identity=web:dc1 -node-identity=n:dc1"
    output = acl(f"role create -name=out -policy-name=out {identities}")
    assert output == (
        f"ID:           {field(output, 'ID')}\n"
        "Name:         out\n"
        "Description:  \n"
        f"Policies:\n   {policy} - out\n"
        "Service Identities:\n   web (Datacenters: dc1)\n"
        "Node Identities:\n   n (Datacenter: dc1)\n\n"
    )
    assert re.search(
        r"Local:            true\nCreate Time:      \d{4}-\d\d-\d\d [\d:.]+ \+0000 UTC\nRoles:\n",
        acl("token create -role-name=out -local"),
    )
    assert "builtin/dns\n" in acl("templated-policy list")
    acl("role delete -name=out")
    acl("policy delete -name=out")


@pytest.mark.parametrize("command", ERRORS)
def test_error_message_matches_consul(acl, command):
    assert acl(command.format(id=UNKNOWN), status=1).startswith(ERRORS[command].format(id=UNKNOWN))


def test_error_message_for_an_unknown_token_matches_consul(acl):
    assert acl("role list", status=1, token="no").startswith("Failed to retrieve the role list: ")


def test_update_replaces_token_links_and_appends_role_links(acl, tmp_path):
    for name in "pqr":
        acl(f"policy create -name={name} -rules=@-", status=1, cwd=tmp_path)
        acl(f"policy create -name={name} -rules=-", stdin=RULES.encode("utf-16"))
    token = field(acl("token create -policy-name=p -service-identity=web"), "AccessorID")
    role = field(acl("role create -name=r -policy-name=p"), "ID")

    def update(kind, flags):
        object_id = token if kind == "token" else role
        result = json.loads(acl(f"{kind} update -format=json -id={object_id} {flags}"))
        services = [identity["ServiceName"] for identity in result.get("ServiceIdentities", [])]
        return " ".join([policy["Name"] for policy in result["Policies"]] + services)

    assert update("token", "-policy-name=q") == "q web"
    assert update("token", "-append-policy-name=p") == "q p web"
    assert update("token", "-merge-policies -policy-name=r -policy-name=p") == "q p r web"
    flags = "-append-service-identity=db -policy-name=p -policy-name=q"
    assert update("token", flags) == "p q web db"
    assert update("token", "-merge-service-identities -service-identity=web:dc1") == "p q web db"
    assert update("token", "-service-identity=x") == "p q x"
    conflicting = f"token update -id={token} -policy-name=p -append-policy-name=q"
    assert "Cannot combine" in acl(conflicting, status=1)
    assert update("role", "-policy-name=q") == "p q"
    assert update("role", "-no-merge -name=r -policy-name=r") == "r"


def test_templated_policies_from_flags_and_files(acl, tmp_path):
    one, two, invalid = (tmp_path / f"{name}.hcl" for name in ("one", "two", "invalid"))
    one.write_text('TemplatedPolicy "builtin/node" { Name = "n1" }')
    two.write_text(
        'TemplatedPolicy "builtin/service" { Name = "a" }\nTemplatedPolicy "builtin/dns" {}'
    )
    invalid.write_text("a = 1")
    preview = "templated-policy preview"
    assert 'service "api-sidecar-proxy"' in acl(f"{preview} -name=builtin/service -var=name:api")
    assert 'node "n1"' in acl(preview, "-file", one)
    assert "single templated policy" in acl(preview, "-file", two, status=1)
    assert "without specifying -name or -file" in acl(preview, status=1)
    assert "expected a block such as" in acl(preview, "-file", invalid, status=1)

    def templates(words, *args):
        return json.loads(acl(words, "-format=json", *args))["TemplatedPolicies"]

    token = json.loads(acl("token create -format=json -templated-policy-file", two))
    names = [template["TemplateName"] for template in token["TemplatedPolicies"]]
    assert names == ["builtin/service", "builtin/dns"]
    update = f"token update -id={token['AccessorID']}"
    assert len(templates(update, "-append-templated-policy-file", one)) == 3
    replaced = templates(update, "-replace-templated-policy=builtin/dns")
    assert replaced == [{"TemplateName": "builtin/dns"}]
    acl("role create -name=templated -templated-policy=builtin/dns")
    assert len(templates("role update -name=templated", "-append-templated-policy-file", one)) == 2
    assert len(templates("role update -name=templated", "-replace-templated-policy-file", one)) == 1


def test_watch_exits_if_the_token_cannot_read_the_data(node):
    output = node.output("watch", "-type=nodes", status=1, token="anonymous")
    assert "the token cannot read any of the watched data" in output
    assert "403" in node.output("watch", "-type=nodes", status=1, token="unknown")


def test_snapshot_commands_use_standard_input_and_output(node, tmp_path):
    def snapshot(*args, **options):
        return node.output("snapshot", *args, "-", cwd=tmp_path, **options)

    node.output("kv", "put", "pipe/a", "x")
    result = node.cli("snapshot", "save", "-", cwd=tmp_path)
    assert result.returncode == 0 and not (tmp_path / "-").exists()
    saved = result.stdout
    assert "KVS" in snapshot("inspect", stdin=saved)
    assert '"pipe/a"' in snapshot("decode", stdin=saved)
    node.output("kv", "delete", "pipe/a")
    snapshot("restore", stdin=saved[:-100], status=1)
    first_line, hint = snapshot("restore", stdin=saved).split("\n", 1)
    assert first_line == "Restored snapshot" and "snapshot restore -undo=" in hint
    assert node.output("kv", "get", "pipe/a") == "x\n"
    output = snapshot("save", "-append-filename=dc", status=1)
    assert "cannot be used with standard output" in output


def test_snapshot_decode_omits_token_secrets(node, acl, tmp_path):
    file = tmp_path / "acl.snap"
    acl("policy create -name=snap", f"-rules={RULES}")
    node.output("snapshot", "save", file)
    lines = [json.loads(line) for line in node.output("snapshot", "decode", file).splitlines()]
    assert "snap" in [line["Data"]["Name"] for line in lines if line["Type"] == "ACLPolicy"]
    tokens = [line["Data"] for line in lines if line["Type"] == "ACLToken"]
    assert tokens and {token.get("SecretID") for token in tokens} <= {None, "anonymous"}
    assert node.token not in json.dumps(lines)


def test_list_includes_an_object_whose_description_contains_nul(node, acl):
    node.put("/v1/acl/policy", {"Name": "with-nul", "Description": "a\0b"})
    assert "with-nul:" in acl("policy list")


def test_expanded_token_shows_its_roles_and_rules(acl):
    acl("policy create -name=expanded", f"-rules={RULES}")
    acl("role create -name=expanded -description=of-role -policy-name=expanded")
    token = acl("token create -role-name=expanded")
    output = acl(f"token read -expanded -id={field(token, 'AccessorID')}")
    assert RULES in output and "of-role" in output
    assert 'acl = "write"' in acl("token read -self -expanded")
    output = acl("token read -self -expanded", token=field(token, "SecretID"))
    assert "Warning" in output and field(token, "AccessorID") in output and RULES not in output


def test_login_with_an_unknown_method_does_not_blame_the_token(node, tmp_path):
    (tmp_path / "jwt").write_text("a.b.c")
    files = [f"-bearer-token-file={tmp_path / 'jwt'}", f"-token-sink-file={tmp_path / 'token'}"]
    output = node.output("login", "-method=unknown", *files, token=None, status=1)
    assert "auth-method list" in output and "CONSUL_HTTP_TOKEN" not in output


def test_option_of_another_verb_causes_a_warning(node):
    def warnings(words):
        result = node.cli("acl", *words.split())
        assert result.returncode == 0, result.stderr
        return result.stderr.decode()

    warning = "Warning: the option -policy-name does not apply to `rollcall acl token list`\n"
    assert warnings("token list -policy-name=web -format=json -meta") == warning
    assert "-no-merge does not apply" in warnings("policy create -name=unused -no-merge")
    assert "-rules does not apply" in warnings("policy read -name=unused -rules=x")
    assert warnings("token list -id=x").count("Warning") == 1
    assert UNKNOWN not in warnings(f"token read -self -secret={UNKNOWN}")
    assert warnings("policy delete -name=unused") == ""
    assert "ignores the first other word" in warnings("token create -description=a b -local")


@pytest.mark.parametrize("command", CONSUL_OPTIONS)
def test_help_lists_every_option_of_consul(acl, command):
    listed = re.findall(r"^  -([a-z-]+)", acl(command, "-help"), re.MULTILINE)
    assert set(CONSUL_OPTIONS[command].split()) <= set(listed)
    if command.endswith(("list", "delete")):
        assert "description" not in listed


def test_new_auth_method_needs_a_token_lifetime(server):
    node = server(acl=True)
    create = ["acl", "auth-method", "create", "-type=jwt", '-config={"JWKSURL":"https://a.test"}']
    for flags in ([], ["-max-token-ttl="]):
        assert "Missing -max-token-ttl" in node.output(*create, "-name=a", *flags, status=1)
    node.output(*create, "-name=b", "-max-token-ttl=0")
    node.output(*create, "-name=c", "-max-token-ttl=1h")
    node.output("acl", "auth-method", "update", "-name=c", "-description=changed")
    lifetimes = {m["Name"]: m.get("MaxTokenTTL") for m in node.get("/v1/acl/auth-methods")}
    assert lifetimes == {"b": None, "c": "1h0m0s"}


def test_binding_rules_are_listed_by_auth_method(acl):
    config = json.dumps({"JWKSURL": "https://127.0.0.1:1/keys"})
    for name in ("first", "second"):
        acl(f"auth-method create -name={name} -type=jwt -max-token-ttl=0", f"-config={config}")
        acl(f"binding-rule create -method={name} -bind-type=service -bind-name={name}")
    rules = json.loads(acl("binding-rule list -method=second -format=json"))
    assert [rule["BindName"] for rule in rules] == ["second"]


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("policy create -name=twice", "`rollcall acl policy update`, or choose another -name"),
        ("role create -name=twice", "`rollcall acl role update`, or choose another -name"),
        (f"token create -accessor=1{UNKNOWN[1:]}", "`rollcall acl token update`, or omit"),
        (f"token create -secret=2{UNKNOWN[1:]}", "use that token or omit -secret"),
    ],
)
def test_duplicate_names_the_next_step(acl, command, advice):
    acl(command)
    output = acl(command, status=1)
    assert RESPONSE + "500 (Invalid " in output and advice in output
