"""A syntax error in a file names the line, the cause and the fix."""

import pytest

pytestmark = pytest.mark.ci

NO_BREAK_SPACE = "no-break space (U+00A0)"
QUOTES = 'straight "double quotes"'
ACCENT = "'\xe9' (U+00E9) is allowed only in a string"
COMMENT = "JSON does not allow comments; remove the comment"
COMMA = "comma after the last item; remove the comma"

# Each mistake is on line 2.
HCL = {
    "no-break-space": ('\nkey\xa0"a" { policy = "read" }', NO_BREAK_SPACE),
    "indentation": ('key "a" {\n\xa0 policy = "read" }', NO_BREAK_SPACE),
    "accent": ("\nacl = caf\xe9", ACCENT),
    "quotes": ("\nkey \u201ca\u201d { }", QUOTES),
    "single-quotes": ("\nacl = \u2018read\u2019", QUOTES),
    "closing-quote": ('\nacl = "read\u201d\n', QUOTES),
    "invisible": ('\n\u200bacl = "read"', "invisible character (U+200B); remove it"),
    "comment-before-json": ('\n// note\n{"acl": "read"}', COMMENT),
}
JSON = {
    "no-break-space": ('{\n\xa0"a": 1}', NO_BREAK_SPACE),
    "accent": ("{\n\xe9: 1}", ACCENT),
    "quotes": ("{\n\u201ca\u201d: 1}", QUOTES),
    "closing-quote": ('{\n"a": "b\u201d\n}', QUOTES),
    "apostrophes": ("{\n'a': 1}", QUOTES),
    "first-comment": ("\n# note\n{}", COMMENT),
    "comment": ('{"a": "\\\\\\"//#,]",\n/* note */ "b": 1}', COMMENT),
    "comma-in-object": ('{\n"a": 1,\n}', COMMA),
    "comma-in-list": ('{"a": [\n1,\n]}', COMMA),
    "fence": ("\n```json\n{}\n```", "Markdown code fence"),
    "missing-comma": ('{"a": 1\n"b": 2}', "a comma may be missing"),
}
RULES = "acl policy create -name=a -rules=@FILE"
TEMPLATES = "acl token create -templated-policy-file=FILE"
HCL_READERS = ["validate FILE", "services register FILE", RULES, TEMPLATES]
JSON_READERS = [
    "validate FILE",
    "services register FILE",
    "kv import @FILE",
    "routes policy write FILE",
    "routes render -merge=FILE kong",
    "acl auth-method create -name=a -type=jwt -max-token-ttl=0 -config=@FILE",
    TEMPLATES,
]


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


def assert_explained(node, command, file, text, cause):
    file.write_text(text, encoding="utf-8")
    output = node.output(*command.replace("FILE", file.name).split(), status=1, cwd=file.parent)
    assert "line 2" in output and cause in output, f"{command}: {output}"


@pytest.mark.parametrize("mistake", HCL)
def test_hcl_error_names_the_cause(node, tmp_path, mistake):
    for command in HCL_READERS:
        assert_explained(node, command, tmp_path / "a.hcl", *HCL[mistake])


@pytest.mark.parametrize("mistake", JSON)
def test_json_error_names_the_cause(node, tmp_path, mistake):
    for command in JSON_READERS:
        assert_explained(node, command, tmp_path / "a.json", *JSON[mistake])


@pytest.mark.parametrize("mistake", ["no-break-space", "quotes", "closing-quote", "missing-comma"])
def test_error_in_json_rules_names_the_cause(node, tmp_path, mistake):
    assert_explained(node, RULES, tmp_path / "a.json", *JSON[mistake])


def test_yaml_error_names_a_no_break_space(node, tmp_path):
    command = "routes render -merge=FILE apisix-yaml"
    text = "upstreams: []\n\xa0 a: b: c\n"
    assert_explained(node, command, tmp_path / "a.yaml", text, NO_BREAK_SPACE)


def test_typographic_character_in_a_route_is_named(node, tmp_path):
    route = "/a\xa0timeout=5s"
    (tmp_path / "a.hcl").write_text(f'service {{ name = "a", routes = ["{route}"] }}', "utf-8")
    for args in (["a.hcl"], ["-name=a", f"-route={route}"]):
        assert NO_BREAK_SPACE in node.output("services", "register", *args, cwd=tmp_path)


def test_error_does_not_quote_a_string(node, tmp_path):
    (tmp_path / "a.json").write_text('[{"value" "hunter2"}]')
    assert "hunter2" not in node.output("kv", "import", "@a.json", status=1, cwd=tmp_path)


@pytest.mark.parametrize(
    ("name", "template", "secret"),
    [
        ("a.hcl", "acl { tokens { agent = %s } }", "fe3b8d40-0ee0-8783-6cc2-ab1aa9bb16c1"),
        ("a.hcl", "acl { tokens { agent = %s } }", "3e3b8d40-0ee0-8783-6cc2-ab1aa9bb16c1"),
        ("a.hcl", "encrypt = %s", "pUqJrVyVRj5jsiYEkMtFQYfWyJIv4s3XkvDwy7Cu5s="),
        ("a.json", '{"encrypt": %s}', "pUqJrVyVRjjsiYEkM5tFQYfWyJIv4s3XkvDwy7Cu5s="),
    ],
)
def test_error_does_not_quote_a_secret_without_quotes(node, tmp_path, name, template, secret):
    (tmp_path / name).write_text(template % secret)
    output = node.output("validate", name, status=1, cwd=tmp_path)
    assert "line 1" in output and secret[:8] not in output


def test_error_names_a_repeated_key(node, tmp_path):
    (tmp_path / "a.json").write_text('{"Rules": [], "Rules": []}')
    output = node.output("routes", "policy", "write", "a.json", status=1, cwd=tmp_path)
    assert 'duplicate object key near \'"Rules"' in output


def test_gateway_policy_may_have_a_windows_encoding(node, tmp_path):
    for encoding in ("utf-8-sig", "utf-16"):
        (tmp_path / "policy.json").write_text('{"Rules": []}', encoding=encoding)
        node.output("routes", "policy", "write", "policy.json", cwd=tmp_path)
