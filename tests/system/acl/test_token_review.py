"""The kubernetes auth method, against recorded responses of a real API server."""

import json
import resource
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.acl.jwt_issuer import issuers
from tests.system.acl.jwt_login import base64url, generate_key, jwks, sign
from tests.system.acl.kubernetes_login import (
    ACCOUNTS,
    REVIEWS,
    add_method,
    assert_refused,
    log_in,
    log_in_together,
    put_method,
    recorded,
)

ACCOUNT = f"{ACCOUNTS}/web"
REVIEWER, POD = (
    ".".join(base64url(part) for part in (b"{}", b'{"iss":"cluster"}', signature))
    for signature in (b"the signature of the reviewer", b"a pod has this signature")
)
RUNNING_MAX, WAITING_MAX = 32, 1024


@pytest.fixture(scope="module")
def node(module_server):
    """A server that must write neither token to its log, audit log or history."""
    server = module_server(acl=True, start=False)
    server.config["audit"] = {"enabled": True, "path": str(server.directory / "audit")}
    server.start()
    yield server
    written = server.log() + (server.directory / "audit").read_text()
    written += json.dumps(server.get("/v1/acl/auth-methods"))
    written += server.output("history")
    server.stop()
    assert not [token for token in (REVIEWER, POD) if token.rpartition(".")[2] in written]


@pytest.fixture(scope="module")
def pki(binary, tmp_path_factory):
    return Pki(binary, tmp_path_factory.mktemp("pki"))


def respond(api, path, name):
    api.statuses[path], api.pages[path] = recorded()[name]


@pytest.fixture
def start_api(pki):
    """A function that starts an API server that accepts POD. Its config is for an auth method."""

    def start_one():
        api = start(pki.server)
        api.bearer = REVIEWER
        api.config = {
            "Host": api.url,
            "CACert": Path(pki.ca).read_text(),
            "ServiceAccountJWT": REVIEWER,
        }
        respond(api, REVIEWS, "accepted")
        respond(api, ACCOUNT, "account")
        return api

    with issuers() as start:
        yield start_one


@pytest.fixture
def api(start_api):
    return start_api()


def test_login_uses_the_reviewed_account_and_its_annotation(node, api):
    template = "${serviceaccount.namespace}-${serviceaccount.name}-${serviceaccount.uid}"
    method = add_method(node, api.config | {"Host": api.url.removeprefix("https://")}, template)
    assert log_in(node, method, POD + "\n") == (200, "shop-web-uid")
    assert api.requested == [REVIEWS, ACCOUNT]
    assert json.loads(api.bodies[0])["spec"] == {"token": POD}

    method = add_method(node, api.config, selector="serviceaccount.name == cart")
    assert_refused(log_in(node, method, POD), 403, "no binding rule")
    respond(api, ACCOUNT, "annotated account")
    assert log_in(node, method, POD) == (200, "cart")


@pytest.mark.parametrize("field", ["ServiceAccountJWT", "serviceaccountjwt"])
def test_only_acl_write_reveals_the_reviewer_token(node, api, field):
    config = {"Host": api.url, "CACert": api.config["CACert"], field: REVIEWER}
    name, reader = add_method(node, config), node.create_token('acl = "read"')
    path = f"/v1/acl/auth-method/{name}"
    at = node.get(path)["ModifyIndex"]
    for query in ("", "?stale", f"?at={at}"):
        assert node.get(path + query)["Config"] == config
        assert node.get(path + query, token=reader)["Config"] == config | {field: "<hidden>"}
    for command in (f"read -name={name}", f"read -name={name} -format=json", "list -format=json"):
        assert REVIEWER not in node.output("acl", "auth-method", *command.split(), token=reader)

    node.put(path, node.get(path, token=reader) | {"Description": "changed"})
    node.output("acl", "auth-method", "update", f"-name={name}", "-max-token-ttl=1h")
    assert node.get(path)["Config"] == config
    assert log_in(node, name, POD) == (200, "web")
    assert put_method(node, config | {field: "<hidden>"}, "copy").status == 500


def test_errors_name_their_cause(node, api):
    method = add_method(node, api.config)
    for path, response, status, words in (
        (ACCOUNT, "missing account", 403, "service account has been deleted"),
        (ACCOUNT, "forbidden account", 500, "forbidden to get serviceaccounts"),
        (REVIEWS, "rejected", 403, "lookup failed: [invalid bearer token"),
        (REVIEWS, "other user", 403, "not a service account"),
        (REVIEWS, "forbidden review", 500, "forbidden to create tokenreviews"),
        (REVIEWS, "unauthorized", 500, "rejected the auth method's ServiceAccountJWT"),
    ):
        respond(api, path, response)
        assert_refused(log_in(node, method, POD), status, words)
    node.wait_logged("Cannot review a Kubernetes token", method)
    api.failures = [429]
    assert_refused(log_in(node, method, POD), 503, "unavailable")
    other_name = api.config | {"Host": api.url.replace("localhost", "127.0.0.1") + "/"}
    api.shutdown()
    api.server_close()
    assert_refused(log_in(node, add_method(node, other_name), POD), 503, "cannot reach")


def test_postponed_request_is_repeated_like_client_go_does(node, api):
    method = add_method(node, api.config)
    for failures, retry_after, status, requests in (
        ([429, 503], "0", 200, 4),
        ([429], "1", 200, 3),
        ([429] * 10, "0", 200, 12),
        ([429] * 11, "0", 503, 11),
        ([429], None, 503, 1),
        ([429], "3600", 503, 1),
        ([429], "-1", 503, 1),
        ([429], "Fri, 01 Jan 2100 00:00:00 GMT", 503, 1),
        ([403], "0", 500, 1),
    ):
        api.failures, api.retry_after, api.requested = list(failures), retry_after, []
        result = log_in(node, method, POD)
        assert (result[0], len(api.requested)) == (status, requests), (failures, retry_after)


@pytest.mark.parametrize(
    ("delay_s", "rejections"),
    [
        pytest.param(0, 10, marks=pytest.mark.ci),
        pytest.param(1.5, 0, marks=pytest.mark.long),
        pytest.param(0.5, 100, marks=pytest.mark.long),
    ],
)
def test_simultaneous_logins_all_succeed(node, api, delay_s, rejections):
    api.delay_s, api.failures, api.retry_after = delay_s, [429] * rejections, "1"
    assert log_in_together(node, add_method(node, api.config), [POD] * 100) == [200] * 100
    assert len(api.requested) == 200 + rejections


def test_untrusted_server_and_malformed_token_cause_no_request(node, api, binary, tmp_path):
    other_ca = Path(Pki(binary, tmp_path).ca).read_text()
    method = add_method(node, api.config | {"CACert": other_ca})
    assert_refused(log_in(node, method, POD), 503, "certificate", "CACert")
    method = add_method(node, api.config | {"BoundIssuer": "other"})
    assert_refused(log_in(node, method, POD), 403, "BoundIssuer")
    for token in ("", "text", POD + "\r\nName: value"):
        assert_refused(log_in(node, method, token), 403, "failed to parse")
    assert not api.requested


def test_audiences_must_be_confirmed(node, api):
    method = add_method(node, api.config | {"BoundAudiences": ["rollcall"]})
    assert_refused(log_in(node, method, POD), 403, "BoundAudiences")
    assert json.loads(api.bodies[0])["spec"]["audiences"] == ["rollcall"]
    api.pages[REVIEWS]["status"]["audiences"] = ["rollcall"]
    assert log_in(node, method, POD) == (200, "web")


def test_unusual_responses_reveal_no_token(node, api, start_api):
    method = add_method(node, api.config)
    for status, body, expected in (
        (400, {"kind": "Status", "message": REVIEWER}, 500),
        (201, {"kind": "TokenReview", "status": {"error": f"got {REVIEWER}"}}, 403),
        (201, {"kind": "TokenReview", "status": {"error": f"got {POD}"}}, 403),
        (201, {"kind": "TokenReview"}, 403),
        (200, "a login page", 500),
        (201, "x" * 2**20, 503),
    ):
        api.statuses[REVIEWS], api.pages[REVIEWS] = status, body
        result = log_in(node, method, POD)
        assert_refused(result, expected)
        assert "e30." not in result[1]
    other = start_api()
    respond(api, REVIEWS, "accepted")
    api.redirects[REVIEWS] = 307, other.url + REVIEWS
    assert_refused(log_in(node, method, POD), 500, "redirects are not followed")
    assert not other.requested


def test_invalid_configuration_gets_consuls_message(node, api):
    for change, message in (
        *(({field: ""}, f"Config.{field} is required") for field in api.config),
        ({"CACert": "text"}, "error parsing kubernetes ca cert"),
        ({"ServiceAccountJWT": "a.b.c"}, "Config.ServiceAccountJWT is not a valid JWT"),
        ({"Host": "localhost/path"}, "host must be a URL or a host:port pair"),
    ):
        response = put_method(node, api.config | change, "invalid")
        assert response.status == 500
        assert response.text.startswith(f"Invalid Auth Method: {message}")


def test_flags_set_and_replace_single_fields(node, api, pki):
    command = ("acl", "auth-method")
    flags = ["-name=flags", "-type=kubernetes", '-config={"host":"localhost"}']
    flags += [f"-kubernetes-ca-cert=@{pki.ca}", f"-kubernetes-service-account-jwt={REVIEWER}"]
    node.output(*command, "create", "-max-token-ttl=0", *flags)
    node.output(*command, "update", "-name=flags", f"-kubernetes-host={api.url}")
    assert node.get("/v1/acl/auth-method/flags")["Config"] == api.config
    assert node.request("GET", "/v1/acl/auth-method/flags", token=None).status == 403


def test_keys_are_fetched_with_the_token_only_from_the_host(node, api, start_api, tmp_path):
    key, other = generate_key(tmp_path / "key"), start_api()
    account = {"namespace": "shop", "serviceaccount": {"name": "web", "uid": "1"}}
    jwt = sign(key, {"kubernetes.io": account})

    def login_with(url):
        config = api.config | {"JWKSURL": url, "JWKSCACert": api.config["CACert"]}
        return log_in(node, add_method(node, config), jwt)

    api.pages["/keys"] = other.pages["/keys"] = api.pages["/public"] = jwks(key)
    assert login_with(f"{api.url}/keys") == (200, "web")
    assert_refused(login_with(f"{other.url}/keys"), 503, "403", "Host")
    api.redirects["/moved"] = 302, f"{other.url}/keys"
    assert_refused(login_with(f"{api.url}/moved"), 503, "302")
    api.bearer = None
    api.redirects["/open"] = api.redirects["/moved"]
    assert_refused(login_with(f"{api.url}/open"), 503, "403")
    assert login_with(f"{api.url}/public") == (200, "web")
    assert not any(headers["Authorization"] for headers in [*other.headers, api.headers[-1]])
    assert REVIEWS not in api.requested


@pytest.mark.long
def test_review_is_repeated_if_the_method_changes(node, api, start_api):
    method, other = add_method(node, api.config), start_api()
    respond(other, REVIEWS, "rejected")
    api.responding.clear()
    with ThreadPoolExecutor() as pool:
        login = pool.submit(log_in, node, method, POD)
        until("the review", lambda: api.requested)
        assert put_method(node, other.config, method).status == 200
        api.responding.set()
        assert_refused(login.result(), 403, "lookup failed")


@pytest.mark.long
def test_flood_of_logins_at_a_silent_api_server_is_bounded(server, api, start_api):
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    node = server(acl=True, config={"limits": {"http_max_conns_per_client": 4096}})
    silent, healthy = add_method(node, api.config), add_method(node, start_api().config)
    body = json.dumps({"AuthMethod": silent, "BearerToken": POD})
    tasks = Path(f"/proc/{node.process.pid}/task")
    threads = len(list(tasks.iterdir()))
    api.responding.clear()
    connections = [node.connect() for _ in range(RUNNING_MAX + WAITING_MAX + 100)]
    for connection in connections:
        connection.request("POST", "/v1/acl/login", body)
    until("the reviews", lambda: len(api.requested) >= RUNNING_MAX)
    assert len(list(tasks.iterdir())) <= threads + 2 * RUNNING_MAX  # some may be ending
    assert log_in(node, healthy, POD) == (200, "web")
    node.put("/v1/kv/key", "value")
    for connection in connections[::2]:
        connection.close()
    for connection in connections[1::2]:
        assert connection.getresponse().status == 503
        connection.close()
    api.responding.set()
    with ThreadPoolExecutor(4 * RUNNING_MAX) as pool:
        results = pool.map(lambda _: log_in(node, silent, POD), range(100))
        assert set(results) == {(200, "web")}
