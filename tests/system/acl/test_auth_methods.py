"""Login with the auth methods jwt and kubernetes, binding rules, and sources of public keys."""

import json
import os
from pathlib import Path

import pytest

from tests.support.pki import Pki
from tests.system.acl.acl_secrets import call, request, start_bootstrapped, stop_and_check_files
from tests.system.acl.jwt_issuer import issuers
from tests.system.acl.jwt_login import (
    bind_service,
    check_login,
    create_method,
    generate_key,
    jwks,
    login,
    public_key,
    sign,
)

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def node(module_server):
    server = start_bootstrapped(module_server)
    yield server
    stop_and_check_files(server)


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return generate_key(tmp_path_factory.mktemp("jwt") / "key")


def test_jwt_login_and_logout(node, key):
    config = {
        "JwtValidationPubkeys": [public_key(key)],  # Ansible spells this key and the next one so.
        "boundIssuer": "ci",
        "BoundAudiences": ["us"],
        "ClaimMappings": {"service": "service"},
        "ListClaimMappings": {"groups": "groups"},
    }
    name_format = "${value.service} of ${auth_method_name}"
    flags = ["-max-token-ttl", "1h", "-token-name-format", name_format]
    # If one of these mistakes were accepted, the issuer might not be verified.
    for mistake in ({"BoundIssuers": "ci"}, {"BoundIssuer": "x"}, {"boundIssuer": ["ci"]}):
        create_method(node, "ci", config | mistake, *flags, status=1)
    create_method(node, "ci", config, *flags)
    bind_service(node, "ci", "${value.service}", "-selector", '"ops" in list.groups')

    claims = {"iss": "ci", "aud": "us", "service": "web", "groups": ["ops"]}
    for change, reason in (
        ({"iss": "x"}, "issuer"),
        ({"aud": ["x"]}, "audience"),
        ({"exp": 1}, "expired"),
        ({"exp": None, "iat": 1}, "expired"),
        ({"groups": ["dev"]}, "binding rule"),
    ):
        assert reason in login(node, "ci", sign(key, claims | change), succeeds=False)
    jwt = sign(key, claims)
    assert "Meta is longer" in login(node, "ci", jwt, "-meta", "a=" + "b" * 5000, succeeds=False)

    secret = login(node, "ci", jwt)
    description = node.output("acl", "token", "read", "-self", token=secret)
    assert "Name:             web of ci\n" in description
    register = ("services", "register", "-name")
    node.output(*register, "web", token=secret)
    node.output(*register, "db", token=secret, status=1)
    node.output("logout", token=secret)
    assert "ACL not found" in node.output(*register, "web", token=secret, status=1)


@pytest.fixture(scope="module")
def templated_method(node, key):
    """An auth method that inserts the claim "app" into the rules of a templated policy."""
    config = {"JWTValidationPubKeys": [public_key(key)], "ClaimMappings": {"app": "app"}}
    create_method(node, "apps", config)
    rule = {
        "AuthMethod": "apps",
        "BindType": "templated-policy",
        "BindName": "builtin/service",
        "BindVars": {"Name": "${value.app}"},
    }
    call(node, "PUT", "/v1/acl/binding-rule", rule)
    return "apps"


@pytest.mark.parametrize(
    ("claims", "succeeds"),
    [
        ({"app": "web"}, True),
        ({"app": "Web"}, True),
        ({"app": "web", "aud": "another"}, False),
        ({"app": 'web" { policy = "read" }\nacl = "write"\nkey "a'}, False),
    ],
    ids=["plain", "upper-case", "unbound-audience", "rule-injection"],
)
def test_claim_in_a_templated_policy(node, key, templated_method, claims, succeeds):
    check_login(node, templated_method, sign(key, claims), succeeds)


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ({"BindType": ""}, "no BindType is set"),
        ({"BindName": ""}, "no BindName is set"),
        ({"BindType": "foobar"}, 'unknown BindType "foobar"'),
        ({"Selector": "x y"}, "Selector is invalid"),
        ({"BindName": "a b"}, "invalid BindName"),
    ],
    ids=["no-type", "no-name", "unknown-type", "invalid-selector", "invalid-name"],
)
def test_invalid_binding_rule_gets_consuls_message(node, templated_method, mistake, message):
    rule = {"AuthMethod": templated_method, "BindType": "service", "BindName": "web"} | mistake
    response = request(node, "PUT", "/v1/acl/binding-rule", rule)
    assert response.status == 500
    assert response.text.startswith(f"Invalid Binding Rule: {message}")


def test_kubernetes_login_checks_audience_and_namespace(node, key):
    create_method(node, "pods", {"JWTValidationPubKeys": [public_key(key)]}, kind="kubernetes")
    selector = "serviceaccount.namespace == shop"
    bind_service(node, "pods", "${serviceaccount.name}", "-selector", selector)
    for audience, namespace, succeeds in (
        ("https://kubernetes.default.svc", "shop", True),
        ("issuer", "shop", True),
        ("vault", "shop", False),
        ("issuer", "other", False),
    ):
        pod = {"namespace": namespace, "serviceaccount": {"name": "web", "uid": "u"}}
        claims = {"iss": "issuer", "aud": [audience], "kubernetes.io": pod}
        check_login(node, "pods", sign(key, claims), succeeds)


@pytest.fixture
def issuer():
    with issuers() as start:
        yield start


def assert_keys_unavailable(node, method, jwt):
    response = request(node, "POST", "/v1/acl/login", {"AuthMethod": method, "BearerToken": jwt})
    assert response.status == 503, response.text


def test_keys_from_a_jwks_url_or_oidc_discovery(node, key, issuer, tmp_path):
    pki = Pki(node.binary, tmp_path / "pki")
    plain, secure = issuer(), issuer(pki.server)
    url = f"http://127.0.0.1:{plain.server_port}"
    discovery = {"issuer": url, "jwks_uri": f"{url}/keys"}
    plain.pages = secure.pages = {
        "/keys": jwks(key),
        "/.well-known/openid-configuration": discovery,
        "/other/.well-known/openid-configuration": discovery,
    }
    https = {"JWKSURL": f"https://localhost:{secure.server_port}/keys"}
    for name, config, succeeds in (
        ("url", {"JWKSURL": f"{url}/keys"}, True),
        ("oidc", {"OIDCDiscoveryURL": url}, True),
        ("not-found", {"JWKSURL": f"{url}/none"}, False),
        ("other-issuer", {"OIDCDiscoveryURL": f"{url}/other"}, False),
        ("trusted-ca", https | {"JWKSCACert": Path(pki.ca).read_text()}, True),
        ("unknown-ca", https, False),
    ):
        create_method(node, name, config)
        bind_service(node, name, "web")
        if succeeds:
            for _ in range(2):
                check_login(node, name, sign(key, {"iss": url}), True)
        else:
            assert_keys_unavailable(node, name, sign(key, {"iss": url}))
    check_login(node, "oidc", sign(key, {"iss": "x"}), False)
    assert len(plain.requested + secure.requested) == 6, "keys are cached"


def test_jwks_file_is_read_at_each_login(node, key, tmp_path):
    path = tmp_path / "keys.json"
    create_method(node, "file", {"JWKSURL": f"file://{path}"})
    bind_service(node, "file", "web")
    jwt = sign(key, {})
    assert_keys_unavailable(node, "file", jwt)
    path.write_text(json.dumps(jwks(generate_key(tmp_path / "other"))))
    check_login(node, "file", jwt, False)
    path.write_text(json.dumps(jwks(key)))
    check_login(node, "file", jwt, True)
    path.unlink()
    os.mkfifo(path)  # must not block the server
    assert_keys_unavailable(node, "file", jwt)
