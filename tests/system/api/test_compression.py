"""A large response is compressed for the clients that accept gzip, and only for them."""

import gzip
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.gauges import blocked_queries, metric
from tests.support.harness import until

pytestmark = pytest.mark.ci

GZIP = {"Accept-Encoding": "gzip"}
TREE = "/v1/kv/app/?recurse"


@pytest.fixture
def node(server):
    """Return a server whose TREE is too large for the serving thread."""
    started = server(config={"serving_threads": 1})
    for number in range(3):
        started.put(f"/v1/kv/app/{number}", "x" * 300_000)
    return started


def cached_bytes(node):
    return metric(node, "rollcall_response_cache_bytes")


def test_plain_read_is_not_compressed_because_of_another_client(node):
    def cached_bytes_of(path):
        before = cached_bytes(node)
        node.get(path)
        until("the cache to grow", lambda: cached_bytes(node) > before)
        return cached_bytes(node) - before

    alone = cached_bytes_of(f"{TREE}&n=1")
    node.get("/v1/status/leader", headers=GZIP)
    assert cached_bytes_of(f"{TREE}&n=2") == alone


def test_response_that_a_plain_read_has_cached_is_compressed_on_request(node):
    plain = node.request("GET", TREE)
    assert gzip.decompress(node.request("GET", TREE, headers=GZIP).body) == plain.body


@pytest.mark.parametrize("is_woken", [True, False])
def test_blocking_queries_of_one_group_get_their_own_encodings(node, is_woken):
    index = node.request("GET", TREE).headers["X-Consul-Index"]
    path = f"{TREE}&index={index}&wait={'1m' if is_woken else '100ms'}"
    with ThreadPoolExecutor() as pool:
        plain, packed = (pool.submit(node.request, "GET", path, headers=h) for h in ({}, GZIP))
        if is_woken:
            until("both queries to block", lambda: blocked_queries(node) == 2)
            node.put("/v1/kv/app/new", "x")
        assert gzip.decompress(packed.result().body) == plain.result().body
