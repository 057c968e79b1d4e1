"""The history of keys: versions, undo and purge."""

from tests.system.console.helpers import create_policy, create_token, status_of, without_keys


def versions(node, key):
    """Return the value and the note of each version, newest first."""
    return [(each["Value"], each.get("Note", "")) for each in node.get(f"/v1/x/kv-history/{key}")]


def raw(node, key):
    return node.request("GET", f"/v1/kv/{key}?raw").text


def test_versions_have_an_author_and_a_note(server):
    node = server(acl=True)
    path = "/v1/x/kv-history/app/x"
    create_policy(node, "app", 'key_prefix "app/" { policy = "write" }')
    alice = create_token(node, "app", description="alice")
    node.put("/v1/kv/app/x", "one")
    node.put("/v1/kv/app/x?note=more%20of%20it", "two", token=alice["SecretID"])
    node.delete("/v1/kv/app/x")
    node.put("/v1/kv/app/x", '<b>"ä')
    expected = [('<b>"ä', ""), (None, ""), ("two", "more of it"), ("one", "")]
    assert versions(node, "app/x") == expected
    version = node.get(path)[2]
    assert (version["By"], version["Accessor"]) == ("alice", alice["AccessorID"])
    assert (version["Address"], version["Server"]) == ("127.0.0.1", "node1")

    without_acl_read = node.get(path, token=alice["SecretID"])[2]
    assert "Accessor" not in without_acl_read and without_acl_read["By"] == "127.0.0.1"
    assert status_of(node, "GET", "/v1/x/kv-history/other", token=alice["SecretID"]) == 403
    assert [value for value, _ in versions(node, f"app/x?at={version['Index']}")] == ["two", "one"]
    assert "alice" in node.output("kv", "history", "app/x")
    assert "more of it" in node.output("history")
    assert "changed app/x" in node.output("history", "-by=alice")

    # The name outlives the token until it is erased.
    node.delete(f"/v1/acl/token/{alice['AccessorID']}")
    assert node.get(path)[2]["By"] == "alice"
    node.delete(f"/v1/x/who/{alice['AccessorID']}")
    assert node.get(path)[2]["By"] == "127.0.0.1"


def test_undo_reverts_a_key_or_prefix_without_overwriting_later_writes(server):
    node = server()

    def entries():
        return without_keys(
            node.get("/v1/kv/a/?recurse"), ("CreateIndex", "ModifyIndex", "LockIndex")
        )

    for value in ("one", "two", "three"):
        node.put("/v1/kv/a/x", value)
    node.put("/v1/kv/a/y", "stays")
    assert "use -recurse and -to" in node.output("kv", "undo", "a/", status=1)
    assert "recurse" not in node.output("kv", "undo", "a/unknown", status=1)
    index = node.get("/v1/x/kv-history/a/x")[1]["Index"]
    assert status_of(node, "PUT", f"/v1/x/kv-undo/a/x?index={index}") == 409
    node.output("kv", "undo", "a/x")
    assert raw(node, "a/x") == "two"
    node.output("kv", "undo", f"-index={index}", "-force", "a/x")
    assert raw(node, "a/x") == "one"

    moment, before = node.get("/v1/x/kv-history/a/x")[0]["Time"], entries()
    undo_prefix = f"/v1/x/kv-undo/a/?recurse&to={moment}"
    node.delete("/v1/kv/a/y")
    node.put("/v1/kv/a/x?flags=7", "four")
    node.put("/v1/kv/a/z", "new")
    node.put("/v1/kv/b", "another prefix")
    preview = node.put(f"{undo_prefix}&dry-run")
    assert sorted((key["Key"], key["Act"]) for key in preview["Keys"]) == [
        ("a/x", "change"),
        ("a/y", "create"),
        ("a/z", "delete"),
    ]
    node.put("/v1/kv/a/z", "newer")
    response = node.request("PUT", f"{undo_prefix}&cas={preview['Index']}")
    assert (response.status, response.text) == (409, "Key modified after the ?cas index: a/z")
    node.output("kv", "undo", "-recurse", f"-to={moment}", "a/")
    assert entries() == before
    assert raw(node, "b") == "another prefix"
    assert node.put(undo_prefix)["Keys"] == []


def test_purge_erases_the_values_of_one_key(server):
    node = server()
    for number in range(150):
        node.put("/v1/kv/k", f"a long secret {number} of somebody")
        if number % 40 == 20:
            node.delete("/v1/kv/k")
    node.put("/v1/kv/other", "one")
    node.put("/v1/kv/other", "two")
    before = node.get("/v1/x/kv-history/k?limit=1000")
    node.output("kv", "purge", "k")
    after = versions(node, "k?limit=1000")
    assert len(after) == len(before) + 1 and {value for value, _ in after} == {None}
    assert sum("Purged" in each for each in node.get("/v1/x/kv-history/k?limit=1000")) == 150
    assert "secret" not in node.request("GET", f"/v1/kv/k?raw&at={before[70]['Index']}").text
    assert [value for value, _ in versions(node, "other")] == ["two", "one"]
    node.restart()
    assert {value for value, _ in versions(node, "k?limit=1000")} == {None}
