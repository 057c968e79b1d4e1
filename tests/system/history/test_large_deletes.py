"""A large delete is in the history of each key as soon as it commits."""

KEYS = 6000


def test_key_history_has_the_delete_before_and_after_garbage_collection(server):
    node = server()
    for first in range(0, KEYS, 100):
        keys = [f"app/{n:04}" for n in range(first, first + 100)]
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": "eA=="}} for key in keys])
    path = f"/v1/x/kv-history/app/{KEYS - 1}"  # Garbage collection reaches this key last.
    assert [version["Value"] for version in node.get(path)] == ["x"]  # This fills the cache.

    node.delete("/v1/kv/app/?recurse&note=cleanup")
    versions = node.get(path)
    assert [(each["Value"], each.get("Note", "")) for each in versions] == [
        (None, "cleanup"),
        ("x", ""),
    ]
    index = versions[0]["Index"]
    assert len(node.get(f"/v1/kv/app/?keys&at={index - 1}")) == KEYS
    assert node.request("GET", f"/v1/kv/app/?keys&at={index}").status == 404

    for n in range(20):  # Each write collects about 750 keys.
        node.put("/v1/kv/other", str(n))
    assert node.get(path) == node.get(f"{path}?limit=7") == versions
