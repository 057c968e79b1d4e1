"""Writes of the option that applies a traffic split to lookups."""

import base64
import json
import re
from concurrent.futures import ThreadPoolExecutor

from tests.support.harness import until
from tests.system.routes.split_weights import KEY, SERVICE, SPLIT, document, register
from tests.system.routes.test_splits import split, with_canary

LIMITED = "applies only to gateways"


def stored(node):
    """Return the percentages and the option."""
    found = node.get(SPLIT)
    return [group["Weight"] for group in found["Splits"]], found["Lookups"]


def writes(value):
    """Return the path and the body of each way to write the split."""
    encoded = base64.b64encode(json.dumps(value).encode()).decode()
    transaction = [{"KV": {"Verb": "set", "Key": KEY, "Value": encoded}}]
    return [(f"{SPLIT}?force", value), (f"/v1/kv/{KEY}", value), ("/v1/txn", transaction)]


def test_a_new_split_applies_to_lookups(server):
    node = with_canary(server())
    for write in (
        lambda: split(node, SERVICE, "stable=100", "canary=0"),
        lambda: node.put(SPLIT, document(stable=100, canary=0)),
    ):
        write()
        passing = node.get(f"/v1/health/service/{SERVICE}?passing")
        assert [each["Service"]["Tags"] for each in passing] == [["stable"]]
        assert LIMITED not in split(node, SERVICE) and "ignore" not in split(node, SERVICE)
        node.delete(SPLIT)


def test_a_split_for_gateways_stays_one_and_names_the_direct_callers(server):
    node = with_canary(server())
    node.put(f"/v1/kv/{KEY}", document(stable=95, canary=5))  # as release 0.4.0 stores it
    node.get("/v1/routes/render/envoy")
    output = split(node, SERVICE, "stable=100", "canary=0")
    assert LIMITED in output and "direct callers" not in output
    assert len(node.get(f"/v1/health/service/{SERVICE}?passing")) > 1
    until("the caller", lambda: re.search(r"the split: \S+ \(http\)\.", split(node, SERVICE)))
    split(node, "-delete", SERVICE)
    split(node, "-undo", SERVICE)
    assert stored(node) == ([100, 0], False)


def test_the_option_stays_until_it_is_turned_off(server):
    node = with_canary(server())
    assert "has no valid split" in split(node, "-lookups", SERVICE, status=1)
    assert LIMITED in split(node, "-lookups=false", SERVICE, "stable=100", "canary=0")
    assert LIMITED not in split(node, "-lookups", SERVICE, "stable=95", "canary=5")
    split(node, "-undo", SERVICE)
    assert stored(node) == ([100, 0], True) and LIMITED not in split(node)
    split(node, SERVICE, "stable=50", "canary=50")
    assert node.put(SPLIT, node.get(SPLIT)) is True
    assert stored(node) == ([50, 50], True)

    node.put("/v1/agent/service/deregister/9000")
    split(node, "-lookups=false", SERVICE)
    assert stored(node) == ([50, 50], False)
    assert "with -lookups=true" in split(node, "-undo", SERVICE, status=1)
    assert "has changed" in split(node, "-lookups", "-cas=1", SERVICE, status=1)
    split(node, "-lookups", SERVICE)
    assert "stable=50 canary=50 (gateways only)" in split(node, "-history", SERVICE)

    split(node, "-delete", SERVICE)
    split(node, "-undo", "-force", SERVICE)
    assert stored(node) == ([50, 50], True)
    register(node, 9000, "canary")
    assert "timed out" in split(node, "-complete", "-wait=1ms", SERVICE, "canary", status=1)
    assert stored(node) == ([0, 100], True)
    for arguments in (["-lookups"], ["-lookups=no", SERVICE], ["-lookups", "-delete", SERVICE]):
        split(node, *arguments, status=1)


def test_concurrent_writes_lose_neither_the_option_nor_the_percentages(cluster):
    nodes = list(cluster())
    with_canary(nodes[0])
    with ThreadPoolExecutor(6) as pool:
        for percent in range(1, 21):
            nodes[0].put(SPLIT, document(stable=100, canary=0) | {"Lookups": False})
            bodies = [document(stable=100 - percent, canary=percent)] * 5
            bodies.insert(percent % 6, {"Lookups": True})
            results = [pool.submit(nodes[i % 3].put, SPLIT, body) for i, body in enumerate(bodies)]
            assert all(result.result() is True for result in results)
            assert stored(nodes[0]) == ([100 - percent, percent], True)


def test_the_option_must_be_a_boolean(server):
    node = with_canary(server())
    for option in ("true", 1, None, {}):
        for path, body in writes(document(stable=100) | {"Lookups": option}):
            response = node.request("PUT", path, body)
            assert response.status in (400, 409) and "true or false" in response.text
    assert node.request("GET", SPLIT).status == 404
