"""Cached responses stay current and private when the cache compresses and evicts them."""

import pytest

from tests.support.gauges import metric

pytestmark = pytest.mark.ci

SERVICES = 40
READER = 'service_prefix "" { policy = "read" } node "%s" { policy = "read" }'


def register(node, number, host, output):
    name = f"web-{number}"
    check = {"CheckID": name, "ServiceID": name, "Status": "passing", "Notes": output * 20_000}
    body = {"Node": host, "Address": "10.0.0.1", "Service": {"Service": name}, "Check": check}
    node.put("/v1/catalog/register", body)


def read_all(node, token):
    """Return the nodes and notes of each service, and the number of cache misses."""
    responses = [
        node.request("GET", f"/v1/health/service/web-{number}?cached", token=token)
        for number in range(SERVICES)
    ]
    results = [
        [(row["Node"]["Node"], row["Checks"][0]["Notes"]) for row in r.json()] for r in responses
    ]
    return results, sum(response.headers["X-Cache"] == "MISS" for response in responses)


def test_compressed_responses_follow_writes_and_permissions(server):
    node = server(acl=True, config={"serving_threads": 1, "limits": {"cache_max_size": 1 << 20}})
    tokens = {host: node.create_token(READER % host) for host in ("a", "b")}
    expected = {host: [[(host, host * 20_000)]] * SERVICES for host in tokens}
    for host in tokens:
        for number in range(SERVICES):
            register(node, number, host, host)

    def count_misses():
        reads = {host: read_all(node, token) for host, token in tokens.items()}
        assert {host: results for host, (results, _) in reads.items()} == expected
        return sum(misses for _, misses in reads.values())

    # Uncompressed, the 80 responses would need 1.6 MB.
    assert count_misses() == 2 * SERVICES
    assert [count_misses() for _ in range(4)][-1] == 0
    assert 20_000 < metric(node, "rollcall_response_cache_bytes") <= 1 << 20

    register(node, 3, "a", "x")
    expected["a"][3] = [("a", "x" * 20_000)]
    assert count_misses() == 2

    policy_id = node.get("/v1/acl/token/self", token=tokens["a"])["Policies"][0]["ID"]
    node.put(f"/v1/acl/policy/{policy_id}", {"Name": "revoked", "Rules": READER % "c"})
    expected["a"] = [[]] * SERVICES
    assert count_misses() == SERVICES
