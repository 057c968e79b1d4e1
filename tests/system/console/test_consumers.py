"""Consumers are merged across servers, and each response states the servers that it covers."""

import signal

import pytest

from tests.support.harness import until
from tests.system.console.helpers import HISTORY, REGISTER, add_instance, at, index_of

pytestmark = pytest.mark.ci

LOOKUP = "/v1/health/service/web"
CONSUMERS = "/v1/x/list/readers?service=web&sort=Reader"


def names(response):
    return [row["Reader"] for row in response["Rows"]]


def test_first_view_and_dry_runs_include_lookups_on_other_servers(cluster):
    a, b, c = cluster(config=HISTORY)
    add_instance(a, "web-1", status="critical")
    a.put(REGISTER, {"Name": "cart", "Address": "127.0.0.5"})
    before = index_of(a, "/v1/catalog/services")
    until("the cluster to support merging", lambda: a.get(CONSUMERS)["Lookups"]["Complete"])
    for node in (a, c):
        until("the registrations", lambda node=node: "cart" in node.get("/v1/catalog/services"))
        node.get(LOOKUP, source="127.0.0.5")

    first = b.get(CONSUMERS)
    assert [(row["Reader"], row["PerMinute"]) for row in first["Rows"]] == [("cart", 2)]
    assert sorted(first["Lookups"]["Servers"]) == sorted(node.name for node in (a, b, c))
    assert first["Lookups"]["Complete"] and first["Lookups"]["Missing"] == []
    assert [row["Service"] for row in b.get("/v1/x/list/reads?service=cart")["Rows"]] == ["web"]
    for path in ("overview", "service/web", "list/services"):
        assert b.get(f"/v1/x/{path}")["Lookups"]["Complete"], path

    for number, (action, fields) in enumerate(
        (("maintenance", {"Enable": True}), ("deregister", {})), 6
    ):
        c.get(LOOKUP, source=f"127.0.0.{number}")
        preview = b.put(f"/v1/x/{action}?dry-run", {"Service": "web", **fields})
        assert f"127.0.0.{number}" in preview["Readers"] and preview["Lookups"]["Complete"]

    historical = b.get(at(CONSUMERS, before))
    assert historical["Rows"] == []
    assert not historical["Lookups"]["Available"] and not historical["Lookups"]["Complete"]


def test_reachable_servers_are_merged_without_a_leader(cluster):
    a, b, *others = cluster(size=4)
    add_instance(a, "web-1")
    until("the cluster to support merging", lambda: b.get(CONSUMERS)["Lookups"]["Complete"])
    a.get(LOOKUP, source="127.0.0.5")

    def view_without(*missing):
        response = b.get(CONSUMERS + "&stale")
        return sorted(response["Lookups"]["Missing"]) == [n.name for n in missing] and response

    others[0].signal(signal.SIGSTOP)  # its connections stay open
    try:
        view = until("the stopped server to be missing", lambda: view_without(others[0]))
        assert names(view) == ["127.0.0.5"] and not view["Lookups"]["Complete"]
    finally:
        for node in others:
            node.kill()
    until("the leader to be lost", lambda: b.get("/v1/status/leader") == "")
    a.get(LOOKUP + "?stale", source="127.0.0.6")
    until("the new consumer", lambda: len(names(b.get(CONSUMERS + "&stale"))) == 2)
    assert sorted(view_without(*others)["Lookups"]["Servers"]) == [a.name, b.name]


def test_acl_filters_apply_to_the_lookups_of_other_servers(cluster):
    a, b = cluster(size=2, acl=True)
    add_instance(a, "web-1")
    add_instance(a, "vault-1", Service="vault", Address="127.0.0.5")
    until("the cluster to support merging", lambda: b.get(CONSUMERS)["Lookups"]["Complete"])
    a.get(LOOKUP, source="127.0.0.5")
    a.get(LOOKUP, source="127.0.0.6")
    a.get("/v1/health/service/vault", source="127.0.0.5")
    until("both consumers", lambda: len(names(b.get(CONSUMERS))) == 2)
    assert "vault" in names(b.get(CONSUMERS)) and "127.0.0.6" not in names(b.get(CONSUMERS))

    token = b.create_token('service "web" { policy = "read" }\nnode "n1" { policy = "read" }')
    filtered = b.get(CONSUMERS, token=token)
    assert names(filtered) == ["127.0.0.5", "127.0.0.6"]
    assert filtered["Lookups"]["Complete"] and filtered["Lookups"]["Servers"] == []
    for query in ("readers?service=vault", "reads?service=vault"):
        assert b.get(f"/v1/x/list/{query}", token=token)["Rows"] == []
