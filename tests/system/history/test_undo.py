"""`kv undo` is complete or refused: large deletes, purged values, locks and interruptions."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.system.console.helpers import LARGE_HISTORY, status_of
from tests.system.history.terminal import on_terminal
from tests.system.history.undo_model import content, entries, latest_index, put_keys

pytestmark = pytest.mark.ci


def values(node, prefix="app/", at=None):
    return {key: content(entry) for key, entry in entries(node, prefix, at).items()}


def fill_and_delete(node, count, value=b"v"):
    """Write keys under app/ and delete them. Return the index before the deletion."""
    put_keys(node, [f"app/{number:06}" for number in range(count)], value)
    index = latest_index(node)
    node.delete("/v1/kv/app/?recurse")
    return index


def during_undo(node, index, interruption):
    """Call interruption() when the first step is applied. Return the undo's response."""
    path = f"/v1/x/kv-undo/app/?recurse&to={index}&progress=test"
    with ThreadPoolExecutor(1) as pool:
        undo = pool.submit(node.request, "PUT", path)
        while True:
            assert not undo.done(), undo.result().text[:300]
            progress = node.request("GET", "/v1/x/progress/test")
            if progress.status == 200 and progress.json()["Applied"] > 0:
                break
        interruption(progress.json())
        return undo.result()


@pytest.mark.parametrize(("count", "size"), [(1000, 3000), (5000, 1), (35, 300_000)])
def test_undo_directly_after_a_large_delete_restores_all_keys(server, count, size):
    node = server(config=LARGE_HISTORY)
    index = fill_and_delete(node, count, b"v" * size)
    output = node.output("kv", "undo", "-recurse", f"-to={index}", "app/")
    assert f"Success! Restored {count} keys\n" in output
    assert values(node) == values(node, at=index)


def test_undo_of_one_key_after_a_large_delete_restores_its_latest_value(server):
    node = server()
    for value in ("old", "new"):
        node.put("/v1/kv/app/zz", value)
    fill_and_delete(node, 20_000)
    assert node.put("/v1/x/kv-undo/app/zz")["Keys"] == [{"Key": "app/zz", "Act": "create"}]
    assert node.output("kv", "get", "app/zz") == "new\n"


def test_undo_never_writes_a_purged_value(server):
    node = server()
    put_keys(node, ["app/limit", "app/password"], b"leaked")
    undo = ("kv", "undo", "-recurse", f"-to={latest_index(node)}")
    node.output("kv", "purge", "app/password")
    assert "was purged" in node.output("kv", "undo", "app/password", status=1)
    put_keys(node, ["app/limit", "app/password"], b"rotated")
    before = entries(node)
    for flag in ("-force", "-dry-run"):
        assert "app/password was purged" in node.output(*undo, flag, "app/", status=1)
    assert entries(node) == before

    output = node.output(*undo, "-skip-blocked", "app/")
    assert "skip app/password (purged)\nRestored 1 key; skipped 1 key\n" in output
    assert entries(node)["app/password"] == before["app/password"]
    assert "(purged)" in node.output("kv", "history", "app/password")


@pytest.mark.parametrize("existed", [False, True])
def test_undo_changes_a_locked_key_only_with_force(server, existed):
    node = server()
    put_keys(node, ["app/limit", "app/leader"] if existed else ["app/limit"], b"1")
    index = latest_index(node)
    path = f"/v1/x/kv-undo/app/?recurse&to={index}"
    node.put(f"/v1/kv/app/leader?acquire={node.put('/v1/session/create')['ID']}", "holder")
    node.put("/v1/kv/app/limit", "2")
    before = entries(node)
    for refused in (path, f"{path}&force=false", "/v1/x/kv-undo/app/leader"):
        response = node.request("PUT", refused)
        assert (response.status, "lock on app/leader" in response.text) == (409, True)
    assert entries(node) == before
    skipped = node.put(f"{path}&skip-blocked")["Skipped"]
    assert skipped == [{"Key": "app/leader", "Reason": "locked"}]
    assert entries(node)["app/leader"] == before["app/leader"]
    node.put(f"{path}&force")
    assert values(node) == values(node, at=index)


def test_undo_validates_all_steps_before_the_first_write(server):
    node = server(acl=True)
    node.put("/v1/kv/app/hidden", "secret")
    index = fill_and_delete(node, 2100)
    path = f"/v1/x/kv-undo/app/?recurse&to={index}"
    rules = 'key_prefix "app/" { policy = "write" } key "app/hidden" { policy = "%s" }'
    assert status_of(node, "PUT", path, token=node.create_token(rules % "read")) == 403
    assert entries(node) == {}

    # A key that was created and deleted after the dry run was not part of the confirmed plan.
    preview = node.put(f"{path}&dry-run")
    node.put("/v1/kv/app/002099", "later")
    node.delete("/v1/kv/app/002099")
    assert status_of(node, "PUT", f"{path}&cas={preview['Index']}") == 409
    assert entries(node) == {}

    token = node.create_token(rules % "deny")
    output = node.output("kv", "undo", "-recurse", f"-to={index}", "app/", token=token)
    assert "Restored 2100 keys" in output and "cannot read" in output
    assert "Success" not in output and "hidden" not in output + str(list(entries(node)))


def test_undo_that_exceeds_the_state_limit_is_refused(server):
    node = server(config=LARGE_HISTORY)
    index = fill_and_delete(node, 60, b"v" * 300_000)
    node.config["limits"] = {"state_max_size": 16 << 20}
    node.restart()
    response = node.request("PUT", f"/v1/x/kv-undo/app/?recurse&to={index}")
    assert (response.status, "need about" in response.text, entries(node)) == (507, True, {})


def test_concurrent_write_stops_the_undo_and_the_error_says_how_to_continue(server):
    node = server(config=LARGE_HISTORY)
    index = fill_and_delete(node, 40_000)

    def write_last_key(progress):
        assert progress["Total"] == 40_000
        node.put("/v1/kv/app/039999", "concurrent")

    response = during_undo(node, index, write_last_key)
    restored = entries(node)
    assert response.status == 409 and "app/039999" in response.text
    assert response.text.startswith(f"Partially applied: {len(restored) - 1} of 40000 keys")
    assert node.output("kv", "get", "app/039999") == "concurrent\n"
    assert status_of(node, "GET", "/v1/x/progress/test") == 404

    finish, revert = re.findall(r"-to=(\d+)", response.text)
    node.put(f"/v1/x/kv-undo/app/?recurse&to={finish}")
    assert values(node) == values(node, at=index)
    node.put(f"/v1/x/kv-undo/app/?recurse&to={revert}")
    assert entries(node) == {}


def test_purge_during_the_undo_stops_it_before_the_value_is_written(server):
    node = server(config=LARGE_HISTORY)
    index = fill_and_delete(node, 40_000)
    response = during_undo(node, index, lambda _: node.delete("/v1/x/kv-history/app/039999"))
    assert response.text.startswith("Partially applied: ") and "was purged" in response.text
    assert status_of(node, "GET", "/v1/kv/app/039999") == 404


def test_undo_survives_the_loss_of_the_leader_or_reports_a_partial_result(cluster):
    servers = cluster(config=LARGE_HISTORY)
    leader, follower = servers.leader(), servers.followers()[0]
    index = fill_and_delete(follower, 20_000)
    response = during_undo(follower, index, lambda _: leader.kill())
    servers.leader()
    if response.status != 200:
        assert response.text.startswith("Partially applied: "), response.text
        follower.output("kv", "undo", "-recurse", f"-to={index}", "app/")
    assert len(entries(follower)) == 20_000


def test_undo_names_its_action_and_is_marked_in_history(server):
    node = server()
    node.put("/v1/kv/k", "v")
    assert node.output("kv", "undo", "k") == "delete k\nSuccess! Deleted 1 key\n"
    assert node.output("kv", "undo", "-note=oops", "k") == "create k\nSuccess! Restored 1 key\n"
    versions = [(v.get("Undo"), v.get("Note")) for v in node.get("/v1/x/kv-history/k")]
    assert versions == [(True, "oops"), (True, None), (None, None)]
    assert "undo: oops" in node.output("kv", "history", "k")
    assert "undo: oops" in node.output("history")


def test_recursive_undo_asks_for_confirmation_only_on_a_terminal(server):
    node = server()
    index = fill_and_delete(node, 30)
    node.put("/v1/kv/app/new", "1")
    undo = ["kv", "undo", "-recurse", f"-to={index}"]
    status, output = on_terminal(node, [*undo, "app/"], b"no\n")
    assert (status, list(entries(node))) == (1, ["app/new"])
    assert re.search(rf"Target: the state at \d\d:\d\d:\S+ \(index {index}\)", output)
    assert "and 11 more" in output and "Restore 30 keys and delete 1 key?" in output

    status, _ = on_terminal(node, [*undo, "app/"], b"yes\n", lambda: node.put("/v1/kv/app/z", "1"))
    assert (status, list(entries(node))) == (1, ["app/new", "app/z"])
    for run in (
        lambda: on_terminal(node, [*undo, "app/"], b"yes\n")[1],
        lambda: on_terminal(node, [*undo, "-yes", "app/"], b"no\n")[1],
        lambda: node.output(*undo, "app/"),
    ):
        assert "Success! Restored 30 keys" in run()
        node.delete("/v1/kv/app/?recurse")
