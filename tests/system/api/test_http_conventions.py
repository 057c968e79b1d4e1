"""Conventions of the HTTP API that Consul's clients depend on: headers, parameters and errors."""

import gzip
import json
import socket

import pytest

from tests.system.api.raw_http import (
    CHUNKED,
    INDEXED_READS,
    JSON,
    TEXT,
    UNKNOWN_ID,
    chunks,
    connect,
    exchange,
    expect,
    expect_error,
    header,
    index_of,
    receive,
    send,
)

REGISTER = "/v1/agent/service/register"
LOOSE_BODY = json.dumps(
    {
        "nAME": "loose",
        "PORT": 9,
        "tags": None,
        "Meta": None,
        "enable_tag_override": True,
        "Check": None,
    }
).encode()


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def test_json_responses_have_the_exact_content_type(node):
    node.put("/v1/kv/type/a", "x")
    for target in [
        *INDEXED_READS,
        *(f"/v1/agent/{name}" for name in ("self", "services", "checks", "members")),
        "/v1/status/leader",
        "/v1/status/peers",
        "/v1/catalog/datacenters",
        "/v1/event/list",
        "/v1/kv/type/a",
    ]:
        response = node.request("GET", target)
        if response.status == 200:
            assert header(response, "Content-Type") == JSON, target
    assert header(expect(node, 200, "PUT", "/v1/kv/type/a", "y"), "Content-Type") == JSON
    assert header(node.request("DELETE", "/v1/kv/type/a"), "Content-Type") == JSON


def test_flags_apply_when_present_regardless_of_their_value(node):
    node.put("/v1/kv/flags/a/b", "x")
    assert node.get("/v1/kv/flags?keys=false") == ["flags/a/b"]
    assert node.get("/v1/kv/flags?recurse=false")[0]["Key"] == "flags/a/b"
    assert expect(node, 200, "GET", "/v1/kv/flags/a/b?raw=false").body == b"x"
    assert b"\n" in expect(node, 200, "GET", "/v1/kv/flags/a/b?pretty=false").body
    for flag in ("stale=false", "consistent=false", "cached=false", "stale", "unknown=1"):
        node.get(f"/v1/health/service/consul?{flag}")
    expect(node, 400, "GET", "/v1/catalog/nodes?stale=false&consistent=false")
    assert node.put("/v1/kv/flags/c?unknown=1", "x") is True


def test_passing_is_a_boolean(node):
    node.put(REGISTER, {"Name": "failing", "Check": {"TTL": "1h", "Status": "critical"}})
    for query in ("passing", "passing=1", "passing=true", "passing=True"):
        assert node.get(f"/v1/health/service/failing?{query}") == [], query
    for query in ("passing=false", "passing=0", ""):
        assert len(node.get(f"/v1/health/service/failing?{query}")) == 1, query
    response = expect(node, 400, "GET", "/v1/health/service/failing?passing=maybe")
    assert response.text == "Invalid value for ?passing"


@pytest.mark.parametrize(
    ("query", "headers"),
    [
        pytest.param("?token=t", {}, id="parameter"),
        pytest.param("?token=", {}, id="empty-parameter"),
        pytest.param("", {"X-Consul-Token": ""}, id="empty-header"),
        pytest.param("", {"X-Consul-Token": "", "Authorization": "Basic dTpw"}, id="empty-basic"),
        pytest.param("", {"Authorization": "Basic dTpw"}, id="basic"),
        pytest.param("", {"Authorization": "Digest x"}, id="digest"),
        pytest.param("", {"Authorization": ""}, id="empty-authorization"),
    ],
)
def test_credentials_are_ignored_without_acls(node, query, headers):
    node.get(f"/v1/catalog/nodes{query}", headers=headers)


@pytest.mark.parametrize(
    "content_type",
    [
        None,
        JSON,
        "application/json; charset=utf-8",
        "text/plain",
        "application/x-www-form-urlencoded",
        "nonsense",
    ],
)
def test_body_is_decoded_regardless_of_content_type_and_field_case(node, content_type):
    headers = {"Content-Type": content_type} if content_type else {}
    assert expect(node, 200, "PUT", REGISTER, LOOSE_BODY, headers=headers).body == b""
    service = node.get("/v1/agent/service/loose")
    assert (service["Port"], service["EnableTagOverride"], service["Tags"]) == (9, True, [])


def test_empty_and_chunked_bodies_are_accepted(node):
    body = chunks(LOOSE_BODY[:7], LOOSE_BODY[7:])
    node.put(REGISTER, body, headers={**CHUNKED, "Content-Type": JSON})
    node.put("/v1/kv/chunked", chunks(b"abc", b"de"), headers=CHUNKED)
    assert expect(node, 200, "GET", "/v1/kv/chunked?raw").body == b"abcde"
    expect(node, 200, "GET", "/v1/kv/?keys", b"")  # with Content-Length: 0


def test_h2c_upgrade_is_ignored(node):
    upgrade = {
        "Connection": "Upgrade, HTTP2-Settings",
        "Upgrade": "h2c",
        "HTTP2-Settings": "AAMAAABkAAQBAAAAAAIAAAAA",
    }
    with connect(node) as connection:
        send(connection, "PUT", REGISTER, LOOSE_BODY, upgrade)
        assert connection.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 200"
        receive(connection)
        send(connection, "GET", "/v1/agent/service/loose", headers=upgrade)
        assert receive(connection).status == 200


@pytest.mark.parametrize(
    ("encoded", "key"),
    [
        ("a%20b", "a b"),
        ("a%2Fc", "a/c"),
        ("%C3%BC", "ü"),
        ("a+b", "a+b"),
        ("a:b", "a:b"),
        ("a%2Bc", "a+c"),
    ],
)
def test_keys_in_paths_are_percent_decoded(node, encoded, key):
    node.put(f"/v1/kv/paths/{encoded}", "x")
    assert node.get(f"/v1/kv/paths/{encoded}")[0]["Key"] == f"paths/{key}"


def test_service_ids_in_paths_are_percent_decoded(node):
    node.put(REGISTER, {"ID": "10/a:b/c d", "Name": "paths"})
    assert node.get("/v1/agent/service/10/a:b/c%20d")["ID"] == "10/a:b/c d"
    node.put("/v1/agent/service/deregister/10/a:b/c%20d")
    assert node.get("/v1/health/service/paths") == []


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_repeated_slashes_redirect(node, method):
    response = exchange(node, method, "/v1/kv//10//a?keys")
    assert (response.status, header(response, "Location")) == (307, "/v1/kv/10/a?keys")


ERRORS = {
    "index": (400, "Invalid index", "GET", "/v1/catalog/nodes?index=x"),
    "no-name": (400, "Missing service name", "GET", "/v1/health/service/"),
    "syntax": (400, "Request decode failed: ", "PUT", REGISTER, "{"),
    "unknown-field": (400, "Request decode failed: ", "PUT", REGISTER, {"X": 1}),
    "unknown-service": (404, "unknown service ID: none", "GET", "/v1/agent/service/none"),
    "renew-unknown-session": (
        404,
        f"Session id '{UNKNOWN_ID}' not found",
        "PUT",
        f"/v1/session/renew/{UNKNOWN_ID}",
    ),
    "unknown-path": (404, "Invalid URL path", "GET", "/v1/nonsense"),
    "large-value": (413, "Request body(524289 bytes) too large", "PUT", "/v1/kv/big", "x" * 524289),
    "acquire-unknown-session": (
        500,
        "raft apply failed: invalid session",
        "PUT",
        f"/v1/kv/errors?acquire={UNKNOWN_ID}",
        "x",
    ),
    "session-ttl": (500, "Invalid Session TTL", "PUT", "/v1/session/create", {"TTL": "25h"}),
    "kv-datacenter": (500, "No path to datacenter", "GET", "/v1/kv/errors?dc=elsewhere"),
    "catalog-datacenter": (500, "No path to datacenter", "GET", "/v1/catalog/nodes?dc=elsewhere"),
}


@pytest.mark.parametrize("case", ERRORS)
def test_errors_are_short_plain_text(node, case):
    assert len(expect_error(node, *ERRORS[case]).body) < 400


@pytest.mark.parametrize(
    ("method", "target", "allowed"),
    [
        ("HEAD", "/v1/catalog/nodes", "OPTIONS,GET"),
        ("PUT", "/v1/catalog/nodes", "OPTIONS,GET"),
        ("POST", "/v1/kv/a", "OPTIONS,GET,PUT,DELETE"),
    ],
)
def test_wrong_method_lists_the_allowed_methods(node, method, target, allowed):
    response = exchange(node, method, target)
    assert (response.status, header(response, "Allow")) == (405, allowed)


def test_empty_response_has_status_200_instead_of_204(node):
    node.put(REGISTER, {"Name": "empty", "Check": {"TTL": "1h"}})
    for target in ("check/pass/service:empty", "service/deregister/empty"):
        assert expect(node, 200, "PUT", f"/v1/agent/{target}").body == b""


@pytest.mark.parametrize(
    ("target", "empty"),
    [
        ("catalog/service/none", []),
        ("health/service/none", []),
        ("health/checks/none", []),
        ("health/state/warning", []),
        ("health/connect/none", []),
        ("health/node/none", []),
        ("session/node/none", []),
        (f"session/info/{UNKNOWN_ID}", []),
        ("agent/services?filter=ID==12", {}),
        ("agent/checks?filter=Name==12", {}),
    ],
)
def test_empty_result_is_not_null(node, target, empty):
    assert node.get(f"/v1/{target}") == empty


def test_unset_fields_have_consuls_json_types(node):
    node.put(REGISTER, {"Name": "unset", "Tags": None, "Meta": None, "Check": {"TTL": "1h"}})
    session = node.put("/v1/session/create", {})["ID"]
    node.put(f"/v1/kv/unset?acquire={session}&flags=18446744073709551615", "")
    instance = node.get("/v1/health/service/unset")[0]
    assert instance["Service"]["Tags"] == []
    assert instance["Service"]["Meta"] in ({}, None)
    strings = ["Node", "Name", "Status", "Notes", "Output", "ServiceID", "ServiceName", "Type"]
    for check in instance["Checks"]:
        assert isinstance(check["ServiceTags"], list), check
        assert all(isinstance(check[name], str) for name in strings), check
    assert node.get("/v1/catalog/service/unset")[0]["ServiceTags"] == []
    assert node.get(f"/v1/session/info/{session}")[0]["LockDelay"] == 15 * 10**9
    entry = node.get("/v1/kv/unset")[0]
    assert (entry["Flags"], entry["Value"], entry["Session"]) == (2**64 - 1, None, session)


def test_http_1_0_response_is_not_chunked_and_closes_the_connection(node):
    node.put("/v1/kv/old", "x")
    with connect(node) as connection, connection.makefile("rb") as stream:
        send(connection, "GET", "/v1/kv/old", version="1.0")
        head, _, body = stream.read().partition(b"\r\n\r\n")  # times out if it stays open
    assert head.split()[1] == b"200"
    assert b"chunked" not in head.lower()
    assert json.loads(body)[0]["Key"] == "old"


def test_http_1_1_connection_is_kept_alive(node):
    node.put("/v1/kv/alive", "x")
    with connect(node) as connection:
        for _ in range(3):
            send(connection, "GET", "/v1/kv/alive?raw")
            assert receive(connection).body == b"x"


def test_response_is_compressed_only_on_request(node):
    for number in range(40):
        node.put(REGISTER, {"ID": f"many-{number}", "Name": "many"})
    plain = exchange(node, "GET", "/v1/health/service/many")
    assert (plain.status, header(plain, "Content-Encoding")) == (200, None)
    compressed = node.request("GET", "/v1/health/service/many", headers={"Accept-Encoding": "gzip"})
    assert header(compressed, "Content-Encoding") == "gzip"
    assert gzip.decompress(compressed.body) == plain.body


@pytest.mark.parametrize(
    "target", ["health/service/consul", "catalog/services", "catalog/service/consul"]
)
def test_cache_headers_are_valid_if_present(node, target):
    for _ in range(2):
        response = expect(node, 200, "GET", f"/v1/{target}?cached")
        assert header(response, "X-Cache") in (None, "HIT", "MISS")
        age = header(response, "Age")
        assert age is None or age.isdigit()
        assert index_of(response) >= 1


@pytest.mark.parametrize(
    ("query", "level"), [("", "leader"), ("?stale", "stale"), ("?consistent", "consistent")]
)
def test_query_metadata_headers_are_valid(node, query, level):
    response = expect(node, 200, "GET", f"/v1/catalog/nodes{query}")
    assert header(response, "X-Consul-Effective-Consistency") in (None, level)
    assert header(response, "X-Consul-Query-Backend") in (None, "blocking-query", "streaming")
    assert header(response, "X-Consul-Default-Acl-Policy") in (None, "allow", "deny")
    assert header(response, "X-Consul-Knownleader") == "true"
    assert header(response, "X-Consul-Lastcontact") == "0"


def test_get_cannot_change_services_or_checks(node):
    node.put(REGISTER, {"Name": "safe", "Check": {"CheckID": "safe", "TTL": "1h"}})
    for action in (
        "service/deregister",
        "check/deregister",
        "check/pass",
        "check/warn",
        "check/fail",
    ):
        response = expect(node, 405, "GET", f"/v1/agent/{action}/safe")
        assert header(response, "Allow") == "OPTIONS,PUT"
    assert node.get("/v1/agent/checks")["safe"]["Status"] == "critical"


@pytest.mark.parametrize(
    ("method", "target", "body", "hint"),
    [
        ("GET", "/v1/catlog/services", None, "did you mean /v1/catalog/services?"),
        ("PUT", REGISTER[:-2] + "r", {}, f"method PUT not allowed; did you mean {REGISTER}?"),
        ("PUT", REGISTER, {"Name": "a", "Adress": "x"}, 'did you mean "Address"?'),
        ("PUT", REGISTER, {"Name": "a", "Port": "80"}, "write it without quotes"),
    ],
    ids=["path", "path-of-another-endpoint", "field", "quoted-number"],
)
def test_error_suggests_a_correction(node, method, target, body, hint):
    response = node.request(method, target, body)
    assert response.status >= 400
    assert hint in response.text
    assert response.text.count("\n") <= 1


def test_errors_that_clients_compare_have_no_hint(node):
    unknown = "Invalid URL path: not a recognized HTTP API endpoint\n"
    assert node.request("GET", "/v1/nothing").text == unknown
    assert exchange(node, "PUT", "/v1/acl/bootstrap").text == "ACL support disabled"


@pytest.mark.parametrize(
    ("method", "target", "body", "status"),
    [
        ("GET", "agent/services?filter=%28", None, 400),
        ("GET", "agent/checks?filter=%28", None, 400),
        ("GET", "agent/members?filter=%28", None, 400),
        ("GET", "catalog/services?filter=%28", None, 500),
        ("GET", "health/service/x?filter=%28", None, 500),
        ("GET", "kv/a?a=%zz", None, 500),
        ("PUT", "kv/a?cas=x", "", 500),
        ("PUT", "catalog/register", "{}", 500),
        ("PUT", "event/fire/a?node=%28", "", 500),
        ("PUT", "catalog/register", "{", 400),
        ("PUT", "agent/service/register", {"Name": "a", "Address": "0.0.0.0"}, 400),
    ],
)
def test_client_errors_have_consuls_status(node, method, target, body, status):
    expect(node, status, method, f"/v1/{target}", body)


def test_invalid_filter_is_a_plain_text_error(node):
    response = expect(node, 500, "GET", "/v1/catalog/nodes?filter=%28")
    assert header(response, "Content-Type") == TEXT
