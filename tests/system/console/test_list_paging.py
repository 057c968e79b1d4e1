"""The parameters with which the console continues a key search and selects types of events."""

import pytest

from tests.system.console.helpers import HISTORY, LARGE_HISTORY, add_instance, status_of


def search_pages(server, **options):
    """Return the keys of each page of a search, one key per page."""
    pages, after = [], ""
    while after is not None and len(pages) < 10:
        response = server.request("GET", f"/v1/x/kv-search?q=old&limit=1&after={after}", **options)
        after = response.headers.get("X-Rollcall-After")
        assert (after is None) == ("X-Rollcall-Cut" not in response.headers)
        pages.append([hit["Key"] for hit in response.json()])
    return pages


def test_key_search_continues_after_the_last_readable_key(server):
    node = server(acl=True)
    for key in ("a/1", "b/hidden", "c/%C3%A9%20%26+%25", "d"):
        node.put(f"/v1/kv/{key}", "old")
    assert search_pages(node) == [["a/1"], ["b/hidden"], ["c/é &+%"], ["d"]]
    token = node.create_token(
        'key_prefix "" { policy = "read" } key "b/hidden" { policy = "deny" }'
    )
    assert search_pages(node, token=token) == [["a/1"], ["c/é &+%"], ["d"]]


def test_events_are_selected_by_type_before_the_limit_applies(server):
    node = server(acl=True, config=HISTORY)
    add_instance(node, "web-1")
    add_instance(node, "web-1", status="critical")
    node.put("/v1/acl/policy", {"Name": "readers"})
    node.put("/v1/kv/a", "1")

    def types(query):
        return [event["Type"] for event in node.get(f"/v1/x/events?{query}")]

    assert types("type=health&limit=1") == types("type=flapping&limit=1") == ["health"]
    assert types("type=acl&limit=1") == ["acl"]
    assert types("type=registered,key&limit=2") == ["key", "registered"]
    assert types("type=health&key=a") == []
    assert status_of(node, "GET", "/v1/x/events?type=key,nothing") == 400


def test_plain_id_selects_the_events_of_a_suffixed_instance(server):
    node = server(config=HISTORY)
    for service_id in ("web@10.0.0.1", "web@blue"):
        add_instance(node, service_id)
    for wanted in ("web", "web@10.0.0.1"):
        events = node.get(f"/v1/x/events?instance={wanted}")
        assert [(e["Instance"], e["Count"]) for e in events] == [("web@10.0.0.1", 1)]


@pytest.mark.long
def test_token_creations_do_not_displace_a_policy_change(server):
    node = server(acl=True, config=LARGE_HISTORY)
    node.put("/v1/acl/policy", {"Name": "readers"})
    created = node.get("/v1/x/events?type=acl&limit=1")[0]["Time"]
    for _ in range(510):
        node.put("/v1/acl/token", {})
    events = node.get(f"/v1/x/events?type=acl&to={created}")
    assert any("readers" in event["Text"] for event in events)
