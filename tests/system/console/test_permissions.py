"""/v1/x/permissions and the token lists show the rules that the authorizer applies."""

import random

import pytest

from tests.system.console.helpers import create_policy, create_token, status_of

PATH = "/v1/x/permissions"
LEVELS = ("deny", "read", "list", "write")


@pytest.fixture
def node(server):
    return server(acl=True)


def effective(summary):
    """Map the text of each effective rule to the kind, name and role of its source."""
    rules = {}
    for rule in summary["Rules"]:
        if rule["Effective"]:
            source = summary["Sources"][rule["Source"]]
            rules[rule["Rule"]] = (source["Kind"], source["Name"], source["Role"])
    return rules


def test_summary_has_identities_templates_roles_and_datacenter_limits(node):
    everything = 'key_prefix "" { policy = "write" }'
    node.put("/v1/acl/policy", {"Name": "remote", "Rules": everything, "Datacenters": ["dc2"]})
    create_policy(node, "wide", 'key_prefix "app/" { policy = "write" }')
    create_policy(node, "frozen", 'key_prefix "app/" { policy = "deny" }\noperator = "read"')
    role = node.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "frozen"}]})
    template = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "payments"}}
    body = {
        "Description": "deployer",
        "Policies": [{"Name": "remote"}, {"Name": "wide"}],
        "Roles": [{"Name": "ops"}],
        "ServiceIdentities": [{"ServiceName": "far", "Datacenters": ["dc2", "dc3"]}],
        "NodeIdentities": [{"NodeName": "n7", "Datacenter": "dc1"}],
        "TemplatedPolicies": [template],
    }
    token = node.put("/v1/acl/token", body)

    summary = node.get(f"{PATH}?accessor={token['AccessorID']}")
    rules = effective(summary)
    assert (summary["Default"], summary["Error"], summary["Expired"]) == ("deny", "", False)
    assert rules['node "n7" { policy = "write" }'] == ("node-identity", "n7", "")
    assert rules['service "payments" { policy = "write" }'][0] == "templated-policy"
    assert rules['key_prefix "app/" { policy = "deny" }'] == ("policy", "frozen", "ops")
    assert not [rule for rule in rules if "far" in rule or rule.startswith('key_prefix ""')]
    assert [r["Access"] for r in summary["Rules"] if r["Name"] == "app/"] == ["deny", "write"]
    assert 'key_prefix "app/" { policy = "write" }' not in rules
    ignored = {s["Name"]: s["Datacenters"] for s in summary["Sources"] if not s["Applies"]}
    assert ignored == {"remote": ["dc2"], "far": ["dc2", "dc3"]}

    for query in ("role=ops", f"role={role['ID']}", "policy=frozen"):
        assert 'operator = "read"' in effective(node.get(f"{PATH}?{query}")), query
    assert node.get(f"{PATH}?policy=remote")["Rules"] == []
    assert 'acl = "write"' in effective(node.get(f"{PATH}?policy=global-management"))

    (row,) = node.get("/v1/x/list/tokens?policy=frozen")["Rows"]
    assert set(row["May"].split(", ")) == {
        "remote (not in dc1)",
        "wide",
        "service far (not in dc1)",
        "node n7",
        "builtin/service payments",
        "role ops",
    }
    assert sorted(row["Policies"]) == ["remote", "wide"]
    counts = {p["Name"]: p["Tokens"] for p in node.get("/v1/x/list/policies")["Rows"]}
    assert (counts["frozen"], counts["wide"], counts["global-management"]) == (1, 1, 1)


def test_summary_needs_acl_read_even_for_the_own_token(node):
    create_policy(node, "keys", 'key_prefix "" { policy = "read" }')
    secret = create_token(node, "keys")["SecretID"]
    other = node.get("/v1/acl/token/self")["AccessorID"]
    for query in ("", f"accessor={other}", "role=x", "policy=keys", "policy="):
        assert status_of(node, "GET", f"{PATH}?{query}", token=secret) == 403, query
    assert status_of(node, "PUT", PATH, {"Rules": ""}, token=secret) == 403
    for query in ("accessor=x", "role=x", "policy=x", "role=", "policy=" + "x" * 2000):
        assert status_of(node, "GET", f"{PATH}?{query}") == 404, query
    assert status_of(node, "GET", "/v1/x/access?resource=key&policy=keys", token=secret) == 403
    assert [source["Name"] for source in node.get(PATH)["Sources"]] == ["global-management"]


def test_draft_is_parsed_by_the_server(node):
    draft = node.put(PATH, {"Rules": '{"key": {"a\\"b": {"policy": "list"}}}'})
    assert [rule["Rule"] for rule in draft["Rules"]] == ['key "a\\"b" { policy = "list" }']
    invalid = node.put(PATH, {"Rules": 'acl = "read"\nkey "a" {'})
    assert invalid["Rules"] == [] and "Failed to parse ACL rules" in invalid["Error"]
    many = "".join(f'key "{n}" {{ policy = "read" }}\n' for n in range(2001))
    large = node.put(PATH, {"Rules": many})
    assert (len(large["Rules"]), large["Truncated"]) == (2000, True)
    assert status_of(node, "PUT", PATH, "[") == 400


def test_effective_rules_predict_real_requests(node, seed):
    rng = random.Random(seed)
    names = ("", "a", "a/", "a/b", "b")
    for number in range(10):
        policies = [f"p{number}-{n}" for n in range(3)]
        for policy in policies:
            kinds = {(rng.choice(("key", "key_prefix")), rng.choice(names)) for _ in range(3)}
            lines = [f'{k} "{n}" {{ policy = "{rng.choice(LEVELS)}" }}' for k, n in sorted(kinds)]
            create_policy(node, policy, "\n".join(lines))
        token = create_token(node, *policies)
        secret, summary = token["SecretID"], node.get(f"{PATH}?accessor={token['AccessorID']}")
        rules = [rule for rule in summary["Rules"] if rule["Effective"]]
        for key in (*names[1:], "a/bc", "c"):
            matching = [
                (not rule["Prefix"], len(rule["Name"]), rule["Access"])
                for rule in rules
                if key == rule["Name"] or (rule["Prefix"] and key.startswith(rule["Name"]))
            ]
            expected = 200 if matching and max(matching)[2] == "write" else 403
            assert status_of(node, "PUT", f"/v1/kv/{key}", "v", token=secret) == expected, rules
