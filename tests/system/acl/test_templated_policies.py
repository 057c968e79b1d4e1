"""Templated policies have the spellings of Consul and of the manual."""

import pytest


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


def with_variables(variables):
    policy = {"TemplateName": "builtin/service", "TemplateVariables": variables}
    return {"TemplatedPolicies": [policy]}


@pytest.mark.parametrize("key", ["Name", "name", "NAME"])
def test_variable_has_both_spellings_and_can_be_written_back(node, key):
    token = node.put("/v1/acl/token", with_variables({key: "web"}))
    expected = with_variables({"Name": "web", "name": "web"})["TemplatedPolicies"]
    assert token["TemplatedPolicies"] == expected
    assert node.put(f"/v1/acl/token/{token['AccessorID']}", token)["TemplatedPolicies"] == expected


@pytest.mark.parametrize("key", ["Name", "name"])
def test_update_applies_the_changed_spelling(node, key):
    token = node.put("/v1/acl/token", with_variables({"Name": "web"}))
    token["TemplatedPolicies"][0]["TemplateVariables"][key] = "db"
    expected = with_variables({"Name": "db", "name": "db"})["TemplatedPolicies"]
    assert node.put(f"/v1/acl/token/{token['AccessorID']}", token)["TemplatedPolicies"] == expected


def test_new_token_with_two_values_is_rejected(node):
    response = node.request("PUT", "/v1/acl/token", with_variables({"Name": "web", "name": "db"}))
    assert response.status == 400 and "different values" in response.text


def test_preview_is_a_synthetic_policy(node):
    path = "/v1/acl/templated-policy/preview/builtin/service"
    policy = node.call("POST", path, {"name": "web"})
    assert policy["Name"].startswith("synthetic-policy-") and 'service "web"' in policy["Rules"]
