"""Thresholds of routes, DNS, lookup statistics and health history. See thresholds.md."""

import ipaddress
import random

import dns.message
import dns.query
import dns.rcode
import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.thresholds.threshold_workload import TXN_OPS, background_workload

pytestmark = pytest.mark.long

ROUTE_TOMBS_MAX = 4096
DNS_CACHE_ENTRIES_MAX = 4096
DEMAND_PAIRS_MAX = 16384
TRANSITIONS_MAX = 500_000
SERVICES = max(ROUTE_TOMBS_MAX, DNS_CACHE_ENTRIES_MAX) + 100


def address(network, number):
    return str(ipaddress.ip_address(network) + number)


def resolve(server, service, source="127.0.0.1"):
    """Return the address of a service with one instance, or None if the name does not exist."""
    query = dns.message.make_query(f"{service}.service.consul", "A")
    response = dns.query.udp(query, "127.0.0.1", TIMEOUT_S, server.dns_port, source=source)
    if response.rcode() == dns.rcode.NXDOMAIN:
        return None
    assert response.rcode() == dns.rcode.NOERROR, response
    assert not response.authority and not response.additional, response
    [[record]] = response.answer
    return record.address


def register_services(server, numbers, network):
    """Register one instance with one route for each number."""
    services = [
        {"Service": f"s{n}", "Address": address(network, n), "Tags": [f"route:GET /s{n}"]}
        for n in numbers
    ]
    operations = [
        {"Service": {"Verb": "set", "Node": "wide", "Service": {"ID": s["Service"], **s}}}
        for s in services
    ]
    for first in range(0, len(operations), TXN_OPS):
        server.put("/v1/txn", operations[first : first + TXN_OPS])


def check_dns_cache(server, numbers):
    """Both evicted and cached names must follow a change."""
    for n in numbers:
        assert resolve(server, f"s{n}") == address("127.1.0.0", n)
    changed = set(numbers[::10])
    register_services(server, changed, "127.2.0.0")
    for n in reversed(numbers):
        assert resolve(server, f"s{n}") == address("127.2.0.0" if n in changed else "127.1.0.0", n)


def check_lookup_statistics(server, numbers):
    """More pairs of client and service than the table holds must fill it, but not exceed it."""
    names = [f"s{n}" for n in numbers[:20]]
    for client in range(DEMAND_PAIRS_MAX // len(names) + 100):
        for name in names:
            assert resolve(server, name, source=address("127.3.0.1", client))

    def pairs():
        count = sum(server.get(f"/v1/x/list/readers?service={n}&limit=1")["Total"] for n in names)
        assert count <= DEMAND_PAIRS_MAX
        return count

    until("the lookup statistics", lambda: pairs() > DEMAND_PAIRS_MAX // 2)


def check_route_deletions(server, numbers):
    """A client receives single deletions up to the limit, and the whole list beyond it."""
    before = server.get("/v1/routes?since=0")
    assert {route["Service"] for route in before["Upserted"]} == {f"s{n}" for n in numbers}
    since = f"/v1/routes?since={before['Index']}"

    server.put("/v1/catalog/deregister", {"Node": "wide", "ServiceID": f"s{numbers[0]}"})
    delta = server.get(since)
    assert not delta["Full"] and not delta["Upserted"]
    assert [route["Service"] for route in delta["Deleted"]] == [f"s{numbers[0]}"]

    kept = {"Service": "kept", "Tags": ["route:GET /kept"]}
    server.put("/v1/catalog/register", {"Node": "other", "Address": "127.0.0.4", "Service": kept})
    server.put("/v1/catalog/deregister", {"Node": "wide"})
    assert [route["Service"] for route in server.get("/v1/routes")] == ["kept"]

    # The deletions of a lazy delete are reported in steps, as its rows are removed.
    known, index = {route["Service"] for route in before["Upserted"]}, before["Index"]

    def follow():
        nonlocal known, index
        delta = server.get(f"/v1/routes?since={index}")
        known = set() if delta["Full"] else known - {r["Service"] for r in delta["Deleted"]}
        known |= {route["Service"] for route in delta["Upserted"]}
        index = delta["Index"]
        return known == {"kept"}

    until("a client to receive all deletions", follow)
    until("the whole list of routes", lambda: server.get(since)["Full"])
    assert [route["Service"] for route in server.get(since)["Upserted"]] == ["kept"]
    assert all(resolve(server, f"s{n}") is None for n in numbers[::10])


def test_dns_cache_lookup_statistics_and_route_deletions(server, seed):
    main = server(config={"serving_threads": 1})  # each thread has its own cache and statistics
    numbers = random.Random(seed).sample(range(SERVICES), SERVICES)
    with background_workload(main, server(), seed):
        main.put("/v1/catalog/register", {"Node": "wide", "Address": "127.0.0.3"})
        register_services(main, numbers, "127.1.0.0")
        check_dns_cache(main, numbers)
        check_lookup_statistics(main, numbers)
        check_route_deletions(main, numbers)
    assert [route["Service"] for route in main.get("/v1/routes")] == ["kept"]


def test_health_history_longer_than_its_index(server):
    main, checks = server(), 1000
    versions = []  # (index, service name, status)

    def rename():
        """Move all checks to another service name. Each check adds two health changes."""
        name, status = f"name{len(versions) % 2}", ("warning", "critical")[len(versions) // 2 % 2]
        check = {"Name": "c", "ServiceID": "i", "Status": status}
        instance = {
            "Service": {"ID": "i", "Service": name},
            "Checks": [{"CheckID": f"c{n}", **check} for n in range(checks)],
        }
        main.put("/v1/catalog/register", {"Node": "busy", "Address": "127.0.0.3", **instance})
        index = main.get(f"/v1/catalog/service/{name}")[0]["ModifyIndex"]
        versions.append((index, name, status))

    def check_timeline(parts):
        """A new number of parts bypasses the response cache."""
        timeline = main.get(f"/v1/x/tape?n={parts}")
        assert timeline["Critical"] == [0] * (parts - 1) + [1]
        assert timeline["Warning"] == [0] * parts  # a part counts only the worst state

    def check_versions():
        for index, name, status in (versions[1], versions[6], versions[130], *versions[-2:]):
            assert main.get(f"/v1/x/service/{name}?at={index}")["State"] == status, index

    for _ in range(TRANSITIONS_MAX // (2 * checks) + 5):
        rename()
    # The first request fills the cache backwards. A later health change trims it.
    check_timeline(1)
    main.put("/v1/kv/unrelated")
    check_timeline(2)
    check_versions()
    rename()
    check_timeline(3)
    check_versions()
