"""A list of more than half of the serving thread's limit is sorted by distance, and cached."""

import pytest

pytestmark = pytest.mark.ci


def test_large_sorted_list_is_complete_and_cached(server):
    node = server(config={"serving_threads": 1})
    for name, position in (("a", 0.3), ("b", 0.1), ("c", 0.2)):
        service = {"Service": "web", "Tags": ["x" * 200_000]}
        node.put("/v1/catalog/register", {"Node": name, "Address": "10.0.0.1", "Service": service})
        coord = {"Vec": [position] + [0] * 7, "Error": 0.2, "Adjustment": 0, "Height": 1e-5}
        node.put("/v1/coordinate/update", {"Node": name, "Coord": coord})
    first, second = (node.request("GET", "/v1/health/service/web?near=b&cached") for _ in range(2))
    assert [entry["Node"]["Node"] for entry in first.json()] == ["b", "c", "a"]
    assert (second.headers["X-Cache"], second.body) == ("HIT", first.body)
