"""A purge removes a value from every response, and from every file of every server."""

import base64
import contextlib
import gzip
import itertools
import json
import os
import random
import threading
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.shims import compile_shim

pytestmark = pytest.mark.ci

MANAGEMENT = {"Name": "global-management"}


@pytest.fixture
def rng(seed):
    return random.Random(seed)


@pytest.fixture
def secret(rng):
    return rng.randbytes(12).hex()


def files_with(nodes, secret):
    """Return the files in the data directories that contain the secret."""
    found = []
    for path in (path for node in nodes for path in node.data_dir.rglob("*")):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if secret.encode() in path.read_bytes():
                found.append(str(path))
    return found


def fill(node, prefix, count, size=10):
    value = base64.b64encode(b"v" * size).decode()
    for first in range(0, count, 100):
        keys = (f"{prefix}{n:05}" for n in range(first, min(first + 100, count)))
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys])


def put(node, key, value):
    """Write a key and return the index of the write."""
    node.put(f"/v1/kv/{key}", value)
    return node.get(f"/v1/kv/{key}")[0]["ModifyIndex"]


def start_purge(node, key):
    """Delete and purge a key without waiting. Return the path that reports the progress."""
    node.delete(f"/v1/kv/{key}")
    return f"/v1/x/erasure/{node.delete(f'/v1/x/kv-history/{key}')['Erasure']['Index']}"


def wait_erased(node, path):
    until("the erasure on all servers", lambda: node.get(path)["Complete"])


def test_values_of_all_sizes_leave_every_file(cluster, secret, rng):
    nodes = cluster()
    node = nodes.followers()[0]
    for size in (1, 40, 100, 150, 400, 5000):
        for version in range(3):
            node.put(f"/v1/kv/app/{size}", f"{version} {secret * size}")
            # These end inside an overflow page, whose remainder LMDB does not clear.
            node.put(f"/v1/kv/other/{size}/{version}", "o" * rng.randrange(2100, 2500))
    before = node.get("/v1/kv/other/?recurse")
    until("the value on all servers", lambda: all(files_with([each], secret) for each in nodes))

    keys = node.get("/v1/kv/app/?keys")
    assert node.output("kv", "purge", *keys).count("Success!") == len(keys)
    assert files_with(nodes, secret) == []
    for each in nodes:
        assert 1 <= len(each.wait_logged("Rewrote the state file")) <= len(keys)
        assert not each.logged("Starting a state transfer")
        each.kill()
    nodes.start()
    assert all(each.get("/v1/kv/other/?recurse") == before for each in nodes)
    assert files_with(nodes, secret) == []


def test_spare_segments_and_the_undo_file_are_erased(server, secret):
    node = server()

    def has_spare_segment():
        node.put("/v1/kv/large", secret * 20000)
        return (node.data_dir / "raft/spare-1").exists()

    until("a spare segment", has_spare_segment, interval_s=0)
    node.put("/v1/kv/small", secret)
    node.restart()  # the checkpoint now contains the value
    node.put("/v1/kv/small", "replaced")

    def in_undo_and_spare():
        node.put("/v1/kv/other", str(time.monotonic()))
        return {"undo", "spare-1"} <= {Path(path).name for path in files_with([node], secret)}

    fill(node, "app/", 1000)
    until("the value in the undo file and a spare segment", in_undo_and_spare)
    node.output("kv", "purge", "small", "large")
    assert files_with([node], secret) == []


def test_purge_directly_after_a_large_delete(cluster, secret):
    nodes = cluster()
    node = nodes.leader()
    fill(node, "app/", 12000)
    index = put(node, "app/zz-password", secret)
    node.delete("/v1/kv/app/?recurse")
    response = node.delete("/v1/x/kv-history/app/zz-password")
    assert response["Erased"] == 1
    wait_erased(node, f"/v1/x/erasure/{response['Erasure']['Index']}")
    assert files_with(nodes, secret) == []
    for each in nodes:
        assert each.request("GET", f"/v1/kv/app/zz-password?at={index}").status == 410
        assert secret not in each.request("GET", "/v1/x/kv-history/app/zz-password").text


@pytest.mark.parametrize("behavior", ["release", "delete"])
def test_key_of_a_session_with_many_locks(server, secret, behavior):
    node = server()
    session = node.put("/v1/session/create", {"Behavior": behavior})["ID"]
    for first in range(0, 4000, 100):
        keys = [f"lock/{n}" for n in range(first, first + 100)]
        node.put("/v1/txn", [{"KV": {"Verb": "lock", "Key": k, "Session": session}} for k in keys])
    node.put(f"/v1/kv/lock/zz?acquire={session}", secret)
    node.put(f"/v1/session/destroy/{session}")
    wait_erased(node, start_purge(node, "lock/zz"))
    assert files_with([node], secret) == []


def test_server_that_is_down_erases_its_files_when_it_returns(cluster, secret):
    nodes = cluster()
    node, down = nodes.leader(), nodes.followers()[0]
    node.put("/v1/kv/password", secret)
    until("the value on the follower", lambda: files_with([down], secret))
    down.kill()
    output = node.output("kv", "purge", "password", status=1)
    assert f"Server {down.name} is unreachable" in output and "Success" not in output
    running = [each for each in nodes if each is not down]
    assert files_with(running, secret) == []

    for each in running:
        each.kill()
    nodes.start()
    wait_erased(node, output.split()[-1].rstrip("."))
    assert files_with(nodes, secret) == []


def test_crashes_during_an_erasure_lose_no_write(cluster, secret, rng):
    nodes = cluster()
    fill(nodes[0], "app/", 2000, 1000)
    acknowledged = []
    numbers = itertools.count()

    def write_until_failure(node):
        with contextlib.suppress(Exception):
            for number in numbers:
                node.put(f"/v1/kv/written/{number}", "1")
                acknowledged.append(f"written/{number}")

    for _ in range(3):
        node = nodes.leader()
        writer = threading.Thread(target=write_until_failure, args=[node])
        writer.start()
        node.put("/v1/kv/password", secret * 200)
        path = start_purge(node, "password")
        time.sleep(rng.uniform(0, 0.3))  # the crash comes at a random point of the erasure
        for each in nodes:
            each.kill()
        writer.join()
        nodes.start()
        wait_erased(node, path)
        assert files_with(nodes, secret) == []
    for each in nodes:
        assert set(acknowledged) <= set(each.get("/v1/kv/written/?keys"))


def test_full_disk_is_reported_and_the_erasure_resumes(server, secret, tmp_path):
    library, marker = compile_shim("free_space_shim", tmp_path), tmp_path / "disk-full"
    sanitizer = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    node = server(
        env={"LD_PRELOAD": str(library), "SHIM_DISK_FULL": str(marker), "ASAN_OPTIONS": sanitizer}
    )
    node.put("/v1/kv/password", secret)
    marker.touch()
    output = node.output("kv", "purge", "password", status=1)
    assert f"Server {node.name} needs free disk space" in output
    marker.unlink()
    wait_erased(node, output.split()[-1].rstrip("."))
    assert files_with([node], secret) == []


def test_server_without_history_purges_the_history_of_the_others(cluster, secret):
    nodes = cluster(start=False)
    nodes[0].config["history"] = {"max_size": 0}
    nodes.start()
    for version in range(130):
        nodes[1].put("/v1/kv/password", f"{secret} {version}")
    nodes[0].output("kv", "purge", "password")
    assert files_with(nodes, secret) == []


def test_token_description_leaves_every_file(cluster, secret):
    nodes = cluster(acl=True)
    node = nodes.followers()[0]
    accessor = node.put("/v1/acl/token", {"Description": secret})["AccessorID"]
    node.delete(f"/v1/acl/token/{accessor}")
    assert node.delete(f"/v1/x/who/{accessor}") is True
    assert files_with(nodes, secret) == []

    nodes.followers()[1].kill()
    response = node.request("DELETE", f"/v1/x/who/{accessor}")
    assert response.status == 202
    states = [each["State"] for each in node.get(response.headers["Location"])["Servers"]]
    assert sorted(states) == ["complete", "complete", "unreachable"]


def test_key_write_permission_suffices_and_reveals_no_node_name(server, secret):
    node = server(acl=True)
    token = node.create_token('key "password" { policy = "write" }')
    node.put("/v1/kv/password", secret)
    assert "403" in node.output("kv", "purge", "password", token=None, status=1)
    node.output("kv", "purge", "password", token=token)
    assert files_with([node], secret) == []
    address = node.server_address
    for caller, name in [(token, address), (None, address), (node.token, node.name)]:
        assert [e["Name"] for e in node.get("/v1/x/erasure/1", token=caller)["Servers"]] == [name]


def test_no_cached_response_has_the_value(server, secret):
    node = server(acl=True, config={"serving_threads": 1})
    author = node.put("/v1/acl/token", {"Description": secret, "Policies": [MANAGEMENT]})
    node.put("/v1/kv/app/password", secret, token=author["SecretID"])
    service = {"Name": "web", "Check": {"TTL": "10m"}}
    node.put("/v1/agent/service/register", service, token=author["SecretID"])
    index = put(node, "end", "1")
    node.delete(f"/v1/acl/token/{author['AccessorID']}")
    paths = [f"kv/app/password?raw&at={index}", f"x/kv-search?q={secret[:8]}&at={index}"]
    paths += ["x/kv-history/app/password", "x/events", "x/events?key=app/", "x/overview"]
    paths += ["x/service/web", f"x/service/web?at={index}"]

    def paths_with_secret():
        return [path for path in paths if secret in node.request("GET", f"/v1/{path}").text]

    assert len(paths_with_secret()) >= 4
    node.output("kv", "purge", "app/password")
    node.delete(f"/v1/x/who/{author['AccessorID']}")
    assert paths_with_secret() == []


def test_feed_does_not_replay_the_value(server, secret):
    node = server(config={"serving_threads": 1})
    start = put(node, "app/start", "1")

    with contextlib.ExitStack() as connections:

        def subscribe():
            connection = connections.enter_context(contextlib.closing(node.connect()))
            connection.request("GET", f"/v1/x/feed?key=app/&from={start}")
            return connection.getresponse()

        def has_secret(stream):
            encoded = base64.b64encode(secret.encode())
            lines = itertools.takewhile(lambda line: b"app/zz-end" not in line, stream)
            return any(encoded in line for line in lines)

        earlier = subscribe()
        node.put("/v1/kv/app/password", secret)
        node.put("/v1/kv/app/zz-end", "1")
        assert has_secret(earlier) and has_secret(subscribe())
        node.output("kv", "purge", "app/password")
        assert not has_secret(subscribe())


def test_routes_of_a_key_leave_history(server, secret):
    node = server()
    node.put("/v1/kv/routes/web/kept", "/kept")
    node.put("/v1/kv/routes/web/valid", f"/{secret}")
    index = put(node, "routes/web/invalid", f"/path {secret}=1")
    assert secret in node.request("GET", f"/v1/routes?at={index}").text
    node.delete("/v1/kv/routes/web/kept")
    node.output("kv", "purge", "routes/web/valid", "routes/web/invalid")
    routes = node.request("GET", f"/v1/routes?at={index}").text
    assert secret not in routes and "/kept" in routes
    assert files_with([node], secret) == []


def restore(node, archive):
    """Restore a snapshot, and return the ID of the undo copy."""
    return node.put("/v1/snapshot?report", archive)["Undo"]["ID"]


def undo_copies(node):
    """Return the uncompressed content of all undo copies."""
    paths = (node.data_dir / "pre-restore").iterdir()
    return b"".join(gzip.decompress(path.read_bytes()) for path in paths)


@pytest.mark.parametrize("query", ["", "?history"], ids=["plain copy", "copy with history"])
def test_purge_removes_only_its_data_from_undo_copies(server, secret, query):
    node = server(acl=True)
    archive, long_key = node.request("GET", f"/v1/snapshot{query}").body, "long/" + "k" * 600
    token = node.put("/v1/acl/token", {"Description": secret})
    put(node, "routes/web/main", f"/{secret}")
    put(node, "routes/web/invalid", f"/path {secret}=1")
    first = put(node, "password", f"first {secret}")
    for key, value in (("password", secret), (long_key, secret), ("ledger", "today")):
        put(node, key, value)
    undo = restore(node, archive)
    assert secret.encode() in undo_copies(node)

    keys = ["password", long_key, "routes/web/main", "routes/web/invalid"]
    node.output("kv", "purge", "-allow-missing", *keys)
    node.delete(f"/v1/x/who/{token['AccessorID']}")
    assert secret.encode() not in undo_copies(node) and files_with([node], secret) == []

    node.restart()
    node.put(f"/v1/snapshot?undo={undo}")
    assert node.get("/v1/kv/?keys") == ["ledger"]
    assert node.request("GET", f"/v1/kv/password?at={first}").status == 410
    assert files_with([node], secret) == []


def test_undo_directly_after_a_purge_omits_the_key(server, secret):
    node = server()
    archive = node.request("GET", "/v1/snapshot").body
    put(node, "password", secret)
    put(node, "ledger", "today")
    undo = restore(node, archive)
    start_purge(node, "password")
    node.put(f"/v1/snapshot?undo={undo}")
    assert node.get("/v1/kv/?keys") == ["ledger"]


def test_undo_copy_keeps_current_and_later_values(server):
    node = server()
    put(node, "kept", "current")
    archive = node.request("GET", "/v1/snapshot").body
    node.output("kv", "purge", "-allow-missing", "reused")
    put(node, "reused", "later")
    undo = restore(node, archive)
    index = node.delete("/v1/x/kv-history/kept")["Erasure"]["Index"]
    wait_erased(node, f"/v1/x/erasure/{index}")
    node.put(f"/v1/snapshot?undo={undo}")
    assert node.output("kv", "get", "-recurse") == "kept:current\nreused:later\n"


def test_server_that_missed_a_purge_keeps_its_undo_copy(cluster, secret):
    nodes = cluster()
    leader, absent = nodes.leader(), nodes.followers()[0]
    archive = leader.request("GET", "/v1/snapshot").body
    put(leader, "password", secret)
    put(leader, "ledger", "today")
    undo = restore(absent, archive)
    absent.kill()
    start_purge(leader, "password")
    path = start_purge(leader, "other")
    until("the leader's erasure", lambda: files_with([leader], secret) == [])
    absent.start()
    wait_erased(leader, path)
    assert secret.encode() not in undo_copies(absent)
    absent.put(f"/v1/snapshot?undo={undo}")
    assert leader.get("/v1/kv/?keys&consistent") == ["ledger"]


def test_purge_before_the_finalization_deletes_undo_copies(server, previous_binary, secret):
    node = server(start=False)
    current, node.binary = node.binary, str(previous_binary)
    node.start()
    archive = node.request("GET", "/v1/snapshot").body
    put(node, "password", secret)
    restore(node, archive)
    node.binary = current
    node.restart()
    wait_erased(node, start_purge(node, "password"))
    assert undo_copies(node) == b""

    node.output("operator", "upgrade", "finalize")
    put(node, "ledger", "today")
    restore(node, archive)
    wait_erased(node, start_purge(node, "other"))
    assert b"today" in undo_copies(node)


def test_purged_version_differs_from_an_empty_value(server, secret, tmp_path):
    node = server()
    node.put("/v1/kv/app/empty", "")
    index = put(node, "app/password", secret)
    assert node.request("GET", f"/v1/kv/app/password?raw&at={index}").text == secret
    node.output("kv", "purge", "app/password")
    snapshot, restored = str(tmp_path / "history.snap"), server()
    node.output("snapshot", "save", "-history", snapshot)
    restored.output("snapshot", "restore", snapshot)

    for each in (node, restored):
        assert each.request("GET", f"/v1/kv/app/password?raw&at={index}").status == 410
        entries = each.get(f"/v1/kv/app/?recurse&at={index}")
        assert [(e.get("Purged"), e["LockIndex"]) for e in entries] == [(None, 0), (True, 0)]
    at = f"-at={index}"
    assert "was purged" in node.output("kv", "get", at, "app/password", status=1)
    assert node.output("kv", "get", at, "-recurse", "app/") == "app/empty:\napp/password:(purged)\n"
    export = node.cli("kv", "export", at, "app/")
    assert export.returncode == 1 and b"app/password" in export.stderr
    assert [entry["key"] for entry in json.loads(export.stdout)] == ["app/empty"]


def test_current_value_is_kept_and_reported(server):
    node = server()
    for value in ("same", "other", "same"):
        node.put("/v1/kv/key", value)
    response = node.delete("/v1/x/kv-history/key")
    assert (response["Erased"], response["KeyExists"]) == (2, True)
    assert node.request("GET", "/v1/kv/key?raw").text == "same"


def test_invalid_arguments_delete_nothing(server):
    node = server()
    node.put("/v1/kv/key", "value")
    assert "Invalid -timeout" in node.output("kv", "purge", "-timeout=soon", "key", status=1)
    assert "must precede" in node.output("kv", "purge", "key", "-timeout=1s", status=1)
    assert node.request("GET", "/v1/kv/key").status == 200
    assert node.request("GET", "/v1/x/erasure/next").status == 400
    node.output("kv", "purge", "-allow-missing", "routes/" + "s" * 3000 + "/id")


@pytest.mark.parametrize("history", [{}, {"max_size": 0}], ids=["history", "no-history"])
@pytest.mark.parametrize("flags", [[], ["-recurse"]], ids=["key", "prefix"])
def test_purge_fails_for_each_name_without_values(server, secret, history, flags):
    node = server(config={"history": history})
    node.put("/v1/kv/app/password", secret)
    assert "Use -recurse" in node.output("kv", "purge", "app/", status=1)
    output = node.output("kv", "purge", *flags, "typo", "app/password", status=1)
    assert "Nothing was purged for typo" in output and files_with([node], secret) == []
    assert "Nothing was purged for app" not in output
    node.output("kv", "purge", *flags, *(["-allow-missing"] if history else []), "app/password")


def test_recursive_purge_includes_deleted_keys(cluster, client_agent, secret):
    nodes = cluster()
    node = nodes.followers()[0]
    names = ["", "live", "deleted", "tree/a", "%FF%20%3F%25", "long" * 200, "long" * 201]
    for name in names:
        node.put(f"/v1/kv/app/{name}", secret)
    for value in ("old", "new"):
        node.put("/v1/kv/apple", value)
    for path in ("deleted", "tree/?recurse", "long?recurse"):
        node.delete(f"/v1/kv/app/{path}")
    output = client_agent(node).output("kv", "purge", "-recurse", "app/")
    assert f"Purged {len(names)} keys" in output
    assert files_with(nodes, secret) == [] and node.get("/v1/kv/?keys") == ["apple"]
    assert [each["Value"] for each in node.get("/v1/x/kv-history/apple")] == ["new", "old"]

    fill(node, "large/", 5000)
    node.delete("/v1/kv/large/?recurse")  # most rows are collected later
    assert len(node.get("/v1/x/kv-history/large/?keys")["Keys"]) == 5000


def test_recursive_purge_needs_write_permission_for_every_prefix(server):
    node = server(acl=True)
    token = node.create_token('key_prefix "" { policy = "write" } key "b/x" { policy = "deny" }')
    for key in ("a/x", "b/x", "b/y"):
        node.put(f"/v1/kv/{key}", "value")
    node.delete("/v1/kv/b/x")
    assert len(node.get("/v1/x/kv-history/b/?keys")["Keys"]) == 2
    assert "403" in node.output("kv", "purge", "-recurse", "a/", "b/", token=token, status=1)
    assert node.request("DELETE", "/v1/x/kv-history/b/?recurse", token=token).status == 403
    assert node.request("DELETE", "/v1/x/kv-history/a/?recurse", token=token).status == 409
    assert "Missing KEY" in node.output("kv", "purge", "-recurse", "/", status=1)
    assert node.get("/v1/kv/?keys") == ["a/x", "b/y"]
    node.output("kv", "purge", "-recurse", "a/", token=token)
    assert node.get("/v1/kv/?keys") == ["b/y"]


@pytest.mark.parametrize("query", ["", "?history"], ids=["plain copy", "copy with history"])
def test_recursive_purge_reaches_keys_that_only_an_undo_copy_has(server, secret, query):
    node = server()
    archive = node.request("GET", f"/v1/snapshot{query}").body
    for key in ("app/password", "app/" + "k" * 600, "app/deleted"):
        put(node, key, secret)
    node.delete("/v1/kv/app/deleted")
    put(node, "routes/web/main", f"/{secret}")
    put(node, "apple", "kept")
    fill(node, "filler/", 0 if query else 11000)  # a large restore discards the history
    undo = restore(node, archive)
    assert node.get("/v1/x/kv-history/app/?keys")["Keys"] == []
    node.output("kv", "purge", "-recurse", "-allow-missing", "app/", "routes/")
    assert secret.encode() not in undo_copies(node)
    node.put(f"/v1/snapshot?undo={undo}")
    assert node.get("/v1/kv/app?keys") == ["apple"]


def test_recursive_purge_reaches_keys_that_only_other_servers_have(cluster, secret):
    nodes = cluster(start=False)
    nodes[0].config["history"] = {"max_size": 0}
    nodes.start()
    long_prefix = "long/" + "k" * 600
    for key in ("app/a", "app/b", "routes/web/main", f"{long_prefix}/a"):
        nodes[1].put(f"/v1/kv/{key}", f"/{secret}/first")
        nodes[1].put(f"/v1/kv/{key}", f"/{secret}/second")
        nodes[0].delete(f"/v1/kv/{key}")
    for value in ("old", "new"):
        nodes[0].put(f"/v1/kv/{long_prefix}-other", value)
    prefixes = ["app/", "routes/", f"{long_prefix}/"]
    nodes[0].output("kv", "purge", "-recurse", "-allow-missing", *prefixes)
    assert files_with(nodes, secret) == []
    versions = nodes[1].get(f"/v1/x/kv-history/{long_prefix}-other?stale")
    assert [version["Value"] for version in versions] == ["new", "old"]


def test_stream_of_purges_neither_blocks_an_undo_nor_is_reverted(server):
    node = server()
    archive = node.request("GET", "/v1/snapshot").body
    fill(node, "app/", 5000, 200)
    undo = restore(node, archive)
    statuses, done = {}, threading.Event()

    def purge_keys():
        for key in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            name = f"app/{key:05}"
            response = node.request("DELETE", f"/v1/x/kv-history/{name}")
            is_deleted = response.status == 200 and not response.json()["KeyExists"]
            statuses[name] = response.status, is_deleted

    purger = threading.Thread(target=purge_keys)
    purger.start()
    try:
        until("the first purge", lambda: statuses)
        node.put(f"/v1/snapshot?undo={undo}")
    finally:
        done.set()
        purger.join()
    assert {status for status, _ in statuses.values()} <= {200, 503}
    purged = {name for name, (_, is_deleted) in statuses.items() if is_deleted}
    assert purged and not purged & set(node.get("/v1/kv/?keys"))
    node.output("kv", "purge", "app/04999")


def test_undo_copy_that_cannot_be_rewritten_blocks_no_other_erasure(server, secret):
    node = server()
    archive = node.request("GET", "/v1/snapshot").body
    put(node, "password", secret)
    put(node, "ledger", "today")
    undo = restore(node, archive)
    unreadable = node.data_dir / "pre-restore/unreadable.snap"
    unreadable.mkdir()
    assert "cannot erase its files" in node.output("kv", "purge", "password", status=1)
    until("the erasure of the other files", lambda: files_with([node], secret) == [])
    assert str(unreadable) in node.request("PUT", f"/v1/snapshot?undo={undo}").text
    unreadable.rmdir()
    assert secret.encode() not in undo_copies(node)
    node.put(f"/v1/snapshot?undo={undo}")
    assert node.get("/v1/kv/?keys") == ["ledger"]
