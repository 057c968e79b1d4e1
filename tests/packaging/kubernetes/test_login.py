"""The kubernetes auth method against a real API server, and in comparison with a real Consul."""

import json
import os
import re
import subprocess
import textwrap
from pathlib import Path

import pytest

from tests.support.harness import ROOT, until
from tests.support.kubernetes import ADMIN_TOKEN
from tests.system.acl.kubernetes_login import (
    ACCOUNTS,
    NAME_ANNOTATION,
    RECORDING,
    REVIEWS,
    add_method,
    assert_refused,
    log_in,
    log_in_together,
    put_method,
    recorded,
)
from tests.system.datacenters.federation import secondary, settings, wait_federated
from tests.system.migration.following import follow, hand_back, take_over
from tests.system.migration.real_consul import ConsulDatacenter

pytestmark = [pytest.mark.long, pytest.mark.downloads]

RBAC = "/apis/rbac.authorization.k8s.io/v1"
REVIEW = {
    "apiGroups": ["authentication.k8s.io"],
    "resources": ["tokenreviews"],
    "verbs": ["create"],
}
READ_ACCOUNTS = {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["get"]}


def review(plane, reviewer, token):
    return plane.request("POST", REVIEWS, {"spec": {"token": token}}, reviewer)


def reviewer_with(plane, name, *rules):
    """Return the token of a new service account that can create token reviews."""
    token, metadata = plane.token("default", name), {"name": name}
    plane.call("POST", f"{RBAC}/clusterroles", {"metadata": metadata, "rules": [REVIEW, *rules]})
    binding = {
        "metadata": metadata,
        "roleRef": {"kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": name}],
    }
    plane.call("POST", f"{RBAC}/clusterrolebindings", binding)
    until("the role to apply", lambda: review(plane, token, token).status == 201)
    return token


def annotated(plane, account, service):
    token = plane.token("shop", account)
    changes = {"metadata": {"annotations": {NAME_ANNOTATION: service}}}
    plane.call("PATCH", f"{ACCOUNTS}/{account}", changes)
    return token


def revoked(plane):
    token = plane.token("shop", "deleted")
    plane.call("DELETE", f"{ACCOUNTS}/deleted")
    until("the revocation", lambda: plane.request("GET", "/api", token=token).status == 401)
    return token


@pytest.fixture
def plane(control_plane):
    """An API server. Its config is for an auth method, and web is the token of shop/web."""
    plane = control_plane()
    plane.kubectl("create", "namespace", "shop")
    plane.web = plane.token("shop", "web")
    plane.config = {
        "Host": plane.url,
        "CACert": plane.ca_file.read_text(),
        "ServiceAccountJWT": reviewer_with(plane, "reviewer", READ_ACCOUNTS),
    }
    return plane


@pytest.fixture
def consul(plane, network, tmp_path):
    program = os.environ.get("CONSUL") or pytest.skip("CONSUL is not set")
    (tmp_path / "consul").mkdir()
    datacenter = ConsulDatacenter(os.path.abspath(program), network, tmp_path / "consul", acl=True)
    try:
        datacenter.start()
        yield datacenter
    finally:
        datacenter.stop()


def run_guide(plane, node, directory):
    page = (ROOT / "docs/guides/auth-methods.md").read_text()
    blocks = re.findall(r"<!-- skip: needs a Kubernetes cluster -->\n\n((?:    .*\n)+)", page)
    assert len(blocks) == 3
    environment = node.cli_env() | {"KUBECONFIG": str(plane.kubeconfig), "HOME": str(directory)}
    environment["PATH"] = f"{Path(node.binary).parent}:{plane.environment()['PATH']}"
    command = ["bash", "-e", "-o", "pipefail", "-c", textwrap.dedent("".join(blocks))]
    subprocess.run(command, cwd=directory, env=environment, check=True, timeout=300)


def test_guide_deleted_pod_and_outage(control_plane, server, tmp_path):
    plane, node = control_plane(controllers=True), server(acl=True)
    plane.kubectl("create", "namespace", "shop")
    plane.kubectl("-n", "shop", "create", "serviceaccount", "web")
    run_guide(plane, node, tmp_path)
    token = node.get("/v1/acl/token/self", token=(tmp_path / "token").read_text())
    assert token["ServiceIdentities"] == [{"ServiceName": "web"}]
    assert token["ExpirationTime"]
    assert_refused(log_in(node, "pods", plane.token("default", "web")), 403, "no binding rule")

    spec = {"serviceAccountName": "web", "containers": [{"name": "web", "image": "web"}]}
    plane.call("POST", "/api/v1/namespaces/shop/pods", {"metadata": {"name": "web"}, "spec": spec})
    jwt = plane.token("shop", "web", boundObjectRef={"kind": "Pod", "name": "web"})
    assert log_in(node, "pods", jwt) == (200, "web")
    plane.call("DELETE", "/api/v1/namespaces/shop/pods/web")
    until("the deleted pod to be rejected", lambda: log_in(node, "pods", jwt)[0] != 200, 60, 0.5)
    assert_refused(log_in(node, "pods", jwt), 403, "has been invalidated")

    jwt = (tmp_path / "jwt").read_text()
    plane.kill_api_server()
    assert_refused(log_in(node, "pods", jwt), 503, "cannot reach")
    plane.start_api_server()
    assert log_in(node, "pods", jwt) == (200, "web")
    plane.kubectl("-n", "default", "delete", "secret", "rollcall-reviewer")
    until("the reviewer to be rejected", lambda: log_in(node, "pods", jwt)[0] != 200, 60, 0.5)
    assert_refused(log_in(node, "pods", jwt), 500, "Unauthorized", "ServiceAccountJWT")


def test_audiences_and_keys_of_the_api_server(plane, server):
    node = server(acl=True)
    method = add_method(node, plane.config | {"BoundAudiences": ["rollcall"]})
    assert log_in(node, method, plane.token("shop", "web", audiences=["rollcall"])) == (200, "web")
    assert_refused(log_in(node, method, plane.web), 403, "audiences")

    keys = {"JWKSURL": f"{plane.url}/openid/v1/jwks", "JWKSCACert": plane.config["CACert"]}
    assert_refused(log_in(node, add_method(node, keys), plane.web), 503, "403", "ServiceAccountJWT")
    keys |= {"Host": plane.url, "ServiceAccountJWT": plane.token("shop", "no-roles")}
    method = add_method(node, keys)
    assert log_in(node, method, plane.web) == (200, "web")
    plane.kill_api_server()
    assert log_in(node, method, plane.web) == (200, "web")


def test_simultaneous_logins_all_succeed(plane, server, client_agent):
    node = server(acl=True)
    method = add_method(node, plane.config)
    jwts = [plane.token("shop", f"web-{number}") for number in range(100)]
    for entry in (node, client_agent([node], acl=True)):
        assert log_in_together(entry, method, jwts) == [200] * 100


def test_followers_client_agents_and_a_secondary_datacenter(plane, cluster, server, client_agent):
    servers = cluster(acl=True, config=settings("dc1", primary_datacenter="dc1"))
    method = add_method(servers.leader(), plane.config)
    agent = client_agent(servers, acl=True)
    for node in (*servers, agent):
        assert log_in(node, method, plane.web) == (200, "web")
    assert_refused(log_in(agent, method, revoked(plane)), 403, "lookup failed")

    remote = server(**secondary("dc2", servers[0]))
    wait_federated(*servers, remote)
    assert_refused(log_in(remote, method, plane.web), 403, "ACL not found")
    assert log_in(remote, method, plane.web, "?dc=dc1") == (200, "web")
    assert log_in(remote, add_method(remote, plane.config), plane.web) == (200, "web")


def test_results_equal_those_of_consul(plane, consul, server):
    node, gone = server(acl=True), revoked(plane)
    for field in plane.config:
        for value in ("", "a/b"):
            config = plane.config | {field: value}
            ours, theirs = (put_method(each, config, "invalid") for each in (node, consul))
            assert ours.status == theirs.status == 500
            assert re.split("[:,]", ours.text)[:2] == re.split("[:,]", theirs.text)[:2]

    def results(jwt=plane.web, rule=(), **config):
        config = plane.config | config
        return [log_in(each, add_method(each, config, *rule), jwt) for each in (node, consul)]

    cart = annotated(plane, "renamed", "Cart")
    for ours, theirs in (
        results(),
        results(Host=plane.url.removeprefix("https://")),
        results(rule=["${serviceaccount.namespace}-${serviceaccount.uid}"]),
        results(cart, ["${serviceaccount.name}", "serviceaccount.name == Cart"]),
        results(annotated(plane, "empty", "")),
        results(annotated(plane, "invalid", "a b")),
    ):
        assert ours == theirs
    for words, status, (ours, theirs) in (
        ("Permission denied", 403, results(cart, ["web", "serviceaccount.name == renamed"])),
        ("Unauthorized", 500, results(ServiceAccountJWT=gone)),
        ("is forbidden", 500, results(ServiceAccountJWT=plane.web)),
        ("annotation lookup failed", 500, results(ServiceAccountJWT=reviewer_with(plane, "half"))),
    ):
        assert_refused(ours, status, words)
        assert_refused(theirs, status, words)
    for jwt in (gone, plane.token("shop", "web", audiences=["vault"]), ADMIN_TOKEN):
        ours, theirs = results(jwt)
        assert theirs[0] == 500  # docs/reference/differences.md
        assert_refused(ours, 403, re.split(r": (?:square/)?go-jose", theirs[1])[0])


def test_method_survives_a_migration_and_its_hand_back(plane, consul, server):
    method, node = add_method(consul, plane.config), server(acl=True)
    follow([node], consul)
    assert log_in(node, method, plane.web) == (200, "web")
    take_over(node, consul)
    assert log_in(node, method, plane.web) == (200, "web")
    assert "auth method" not in hand_back(node, consul)
    assert log_in(consul, method, plane.web) == (200, "web")


def without_varying_values(value):
    if not isinstance(value, dict):
        return value
    omitted = ("managedFields", "creationTimestamp", "resourceVersion", "token", "extra")
    kept = {key: without_varying_values(value[key]) for key in value if key not in omitted}
    return kept | ({"uid": "uid"} if "uid" in kept else {})


def test_recorded_responses_are_those_of_the_api_server(plane):
    reviewer, gone = plane.config["ServiceAccountJWT"], revoked(plane)
    responses = {
        "accepted": review(plane, reviewer, plane.web),
        "rejected": review(plane, reviewer, gone),
        "other user": review(plane, reviewer, ADMIN_TOKEN),
        "unauthorized": review(plane, gone, plane.web),
        "forbidden review": review(plane, plane.web, plane.web),
        "account": plane.request("GET", f"{ACCOUNTS}/web", token=reviewer),
        "missing account": plane.request("GET", f"{ACCOUNTS}/deleted", token=reviewer),
        "forbidden account": plane.request("GET", f"{ACCOUNTS}/web", token=plane.web),
    }
    annotated(plane, "web", "cart")
    responses["annotated account"] = plane.request("GET", f"{ACCOUNTS}/web", token=reviewer)
    actual = {name: [r.status, without_varying_values(r.json())] for name, r in responses.items()}
    if os.environ.get("RECORD"):
        lines = [f"{json.dumps(name)}: {json.dumps(actual[name])}" for name in actual]
        RECORDING.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    assert actual == recorded()
