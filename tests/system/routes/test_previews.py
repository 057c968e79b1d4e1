"""The API and the command of previews."""

from tests.system.routes.test_guards import errors, served, split, start
from tests.system.routes.watcher import wait_state, watcher_factory

HOST = "preview.test"
PREVIEW = f"/v1/routes/preview/shop/{HOST}"


def preview(node, *args, **options):
    return " ".join(node.output("routes", "preview", *args, **options).split())


def test_preview_has_every_path_and_its_protection(server):
    node = server()
    start(node, "blue", "/* auth=none", "/api/* auth=none", "/old/x auth=none", "/top/* prio=9")
    split(node, blue=100, green=0)
    start(node, "green", "/* auth=none", "/api/* strip=/api", "/old/* auth=required")
    node.put("/v1/routes/service/shop/pinned", "/ops/* host=shop.test scopes=ops")
    production = node.get("/v1/routes")

    assert f"shop {HOST} green 9 1" in preview(node, "shop", "green", HOST.upper())
    assert served(node, "/api/ops/x", HOST) == "login ops green"
    paths = ("/x", "/api/x", "/top/x", "/old/x", "/ops/x")
    results = ["green", "green", "green", "login green", "login ops green"]
    assert [served(node, path, HOST) for path in paths] == results
    assert node.get(f"/v1/routes/match?path=/api/x&host={HOST}")["Path"] == "/x"
    assert [served(node, path) for path in paths] == ["blue"] * 4 + ["login ops blue"]

    start(node, "green", "/* auth=required")
    assert {served(node, path, HOST) for path in paths[:4]} == {"login green"}
    node.put("/v1/agent/service/deregister/green")
    assert {served(node, path, HOST) for path in paths[:4]} == {""}, "blue must not stand in"

    assert preview(node, "-delete", "shop") == f"Deleted the preview at {HOST}."
    assert node.get("/v1/routes") == production
    assert "nothing was deleted" in preview(node, "-delete", "shop", HOST)


def test_preview_warns_of_protection_that_only_production_has(server):
    node = server()
    start(node, "blue", "/* auth=none", "/admin/* auth=required")
    split(node, blue=100, green=0)
    start(node, "green", "/* auth=none")
    warning = "protects /admin/*; the previewed version lacks that protection"
    assert warning in preview(node, "shop", "green", HOST)
    assert warning in errors(node) and served(node, "/admin/x", HOST) == "login green"
    start(node, "green", "/* auth=none", "/admin/* auth=required")
    assert "previewed" not in errors(node)
    start(node, "green", "/* auth=required")
    assert "Warning" not in preview(node, "shop")
    start(node, "green", "/* auth=required", "/admin/public/* auth=none")
    assert warning in preview(node, "shop")
    start(node, "blue", "/* auth=none", "/admin/* auth=required", "/admin/public/* auth=none")
    assert "Warning" not in preview(node, "shop")


def test_preview_warns_despite_many_open_paths_that_production_has_too(server):
    node = server()
    paths = [f"/admin/p{number}/* auth=none" for number in range(300)]
    shared = ["\n".join(paths[first : first + 15]) for first in range(0, len(paths), 15)]
    start(node, "blue", "/* auth=none", "/admin/* auth=required", *shared)
    split(node, blue=100, green=0)
    start(node, "green", "/* auth=none", *shared)
    assert "protects /admin/*" in preview(node, "shop", "green", HOST)


def test_preview_of_imported_routes_and_of_a_tag_without_routes(server):
    node = server(config={"route_imports": True})
    start(node, "blue", Tags=["urlprefix-shop.test/", "urlprefix-/old"])
    start(node, "green", Tags=["urlprefix-shop.test/", "urlprefix-shop.test/admin auth=staff"])
    start(node, "plain")
    preview(node, "shop", "green", HOST)
    preview(node, "shop", "plain", "plain.test")
    results = [served(node, path, HOST) for path in ("/x", "/old/x", "/admin/x")]
    assert results == ["green", "green", "login green"]
    assert served(node, "/admin/x", "plain.test") == "login plain"


def test_preview_does_not_open_a_path_that_is_open_at_another_host(server):
    node = server()
    own = ["/* host=shop.test auth=required", "/login host=shop.test", "/admin/* host=intra.test"]
    start(node, "green", *own)
    node.put("/v1/routes/service/shop/a", "/debug host=intra.test")
    node.put("/v1/routes/service/shop/b", "/status host=shop.test")
    index = node.get("/v1/routes?since=0")["Index"]
    preview(node, "shop", "green", HOST)
    results = [served(node, path, HOST) for path in ("/admin/x", "/debug", "/login", "/status")]
    assert results == ["login green", "login green", "green", "green"]
    changed = node.get(f"/v1/routes?since={index}")["Upserted"]
    assert changed == [route for route in node.get("/v1/routes") if route["Hosts"] == [HOST]]


def test_completion_names_a_remaining_preview(server):
    node = server()
    start(node, "green", "/* auth=none")
    split(node, blue=0, green=100)
    preview(node, "shop", "green", HOST)
    assert "still has 1 preview" in node.output("routes", "split", "-complete", "shop", "green")
    assert "does not roll back" in node.output("routes", "split", "-undo", "shop")


def test_mistakes_are_refused(server):
    node = server()
    start(node, "blue", "/* host=shop.test")
    for args, reason in [
        (("shop", "Blue", HOST), "No instance of shop has the tag Blue"),
        (("shop", "blue", "shop.test"), "already serves the host shop.test"),
        (("shop", "blue", "*.test"), "a single host name"),
        (("shop", "blue", f"{HOST}:8080"), "host"),
        (("shop", "a b", HOST), "the tag"),
        (("shop", "blue"), "Expected SERVICE TAG HOST"),
        (("shop", "-delete"), "Flags must come before"),
        (("-delete",), "Missing SERVICE"),
    ]:
        assert reason in preview(node, *args, status=1)
    assert node.request("PUT", PREVIEW, "blue").status == 400
    assert preview(node) == "No previews"

    node.put(f"/v1/kv/routes/shop/_preview/{HOST}", {"PreviewTag": 7})
    assert "PreviewTag" in errors(node)
    node.put(f"/v1/kv/routes/shop/_preview/{HOST}", "/pinned")
    assert "holds a pinned route" in preview(node, "shop", "blue", HOST, status=1)
    assert served(node, "/pinned") == "blue"


def test_limits_of_previews_do_not_affect_production(server):
    node = server()
    lines = [f"/{'p' * 100}{i}/* auth=required" for i in range(899)]
    for i in range(64):
        node.put(f"/v1/routes/preview/shop/p{i:02}.test?force", {"Tag": "blue"})
    start(node, "blue", Routes=[{"ID": "i" * 128, "Path": "/x"}, *lines])
    response = node.request("PUT", PREVIEW, {"Tag": "blue"})
    assert (response.status, "at most 64" in response.text) == (400, True)
    assert [each["Routes"] for each in node.get("/v1/routes/previews")] == [900] * 4 + [0] * 60
    assert "too many routes" in errors(node) and served(node, "/x") == "blue"


def test_preview_through_a_client_agent_with_acls(server, client_agent, tmp_path):
    node = server(acl=True)
    agent = client_agent([node], acl=True)
    start(node, "green", "/* auth=none")
    token = node.create_token(
        'service "shop" { policy = "write" } key_prefix "routes/shop/" { policy = "write" }'
        'service "edge" { policy = "read" } node_prefix "" { policy = "read" }'
    )
    other = node.create_token('service "other" { policy = "write" }')
    assert "Permission denied" in preview(agent, "shop", "green", HOST, token=other, status=1)
    for watch in watcher_factory(node, tmp_path):
        watcher = watch("edge", target="nginx", service=None)
        wait_state(node, "edge", "current")
        output = preview(agent, "-wait=30s", "shop", "green", HOST, token=token)
        assert "All gateways have applied it" in output and "shop..green" in watcher.text()
        assert agent.get("/v1/routes/previews", token=other) == []
        preview(agent, "-wait=30s", "-delete", "shop", HOST, token=token)
        assert "shop..green" not in watcher.text()
