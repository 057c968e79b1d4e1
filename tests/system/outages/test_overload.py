"""One client overloads the servers. Other callers are served, and still see changes."""

import itertools
import socket
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import dns.message
import dns.rcode
import pytest

from tests.support.availability import repeating, request_once
from tests.support.harness import TIMEOUT_S, until
from tests.system.outages.callers import undisturbed

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

BULK_INSTANCES, TRANSACTION_INSTANCES = 1000, 40
WRITERS, WATCHERS, WRITES = 32, 16, 2000
SCANNERS, SCANS = 100, 500
DNS_QUERIES, DNS_WINDOW = 20000, 25  # a window is sent without waiting for a response
RETRYING_CLIENTS = 100


def bulk_instance(number, version=0):
    service = {"Service": "bulk", "ID": "bulk", "Port": 80, "Meta": {"version": str(version)}}
    check = {"CheckID": "bulk", "Name": "bulk", "ServiceID": "bulk", "Status": "passing"}
    address = f"10.78.{number // 250}.{number % 250 + 1}"
    return {"Node": f"bulk-{number}", "Address": address, "Service": service, "Check": check}


def fill_catalog(site):
    def operations(number):
        instance = bulk_instance(number)
        node = {"Node": instance["Node"]}
        return [
            {"Node": {"Verb": "set", "Node": node | {"Address": instance["Address"]}}},
            {"Service": {"Verb": "set", "Service": instance["Service"], **node}},
            {"Check": {"Verb": "set", "Check": instance["Check"] | node}},
        ]

    for first in range(0, BULK_INSTANCES, TRANSACTION_INSTANCES):
        numbers = range(first, first + TRANSACTION_INSTANCES)
        site.node.put("/v1/txn", [each for number in numbers for each in operations(number)])


class Flood:
    """Repeats send(number), which returns a list of results, and counts those results."""

    def __init__(self, send):
        self.send, self.numbers = send, itertools.count()
        self.results, self.lock = Counter(), threading.Lock()

    def step(self):
        results = self.send(next(self.numbers))
        with self.lock:
            self.results.update(results)

    def total(self):
        with self.lock:
            return self.results.total()


def withstand(site, send, threads, count):
    """Flood until there are count results and a new instance is served. Return the results.

    No request, lookup or write of another client may fail, and there must be no election.
    """
    site.add_service("web")
    flood, term = Flood(send), site.term()
    with (
        undisturbed(site, ["web"], ["web"]),
        repeating(lambda: site.node.put("/v1/kv/bystander", "here"), 0.05),
        repeating(flood.step, threads=threads),
    ):
        until("the flood to start", flood.total)
        site.wait_served([site.add_instance("web")])
        until(f"{count} results", lambda: flood.total() >= count, timeout_s=300)
    print(f"flood: {dict(flood.results)}")
    assert site.term() == term
    return flood.results


def test_a_flood_of_writes_to_a_watched_service(site):
    fill_catalog(site)
    source, leader, seen = site.network.add_host(), site.servers.leader(), threading.local()

    def write(number):
        body = bulk_instance(number % BULK_INSTANCES, version=number + 1)
        return [leader.request("PUT", "/v1/catalog/register", body, source=source).status]

    def watch():
        path = f"/v1/health/service/bulk?wait=1s&index={getattr(seen, 'index', 0)}"
        response = leader.request("GET", path, source=source)
        assert response.status == 200, response.text
        seen.index = response.headers["X-Consul-Index"]

    with repeating(watch, 0.25, WATCHERS):
        assert set(withstand(site, write, WRITERS, WRITES)) == {200}


def test_a_flood_of_lookups_for_a_missing_service(site):
    """No two queries are equal. A quarter of them passes through the resolver."""
    template = dns.message.make_query("00000000.missing.service.consul", "A").to_wire()
    unbound = site.resolver.unbound
    targets = [(node.host, node.dns_port) for node in site.servers]
    targets.append((unbound.address, unbound.port))

    def query(number):
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(TIMEOUT_S)
            client.connect(targets[number % len(targets)])
            for tag in range(number * DNS_WINDOW, (number + 1) * DNS_WINDOW):
                client.send(template.replace(b"00000000", b"%08d" % tag))
            return [dns.rcode.to_text(client.recv(512)[3] & 15) for _ in range(DNS_WINDOW)]

    assert set(withstand(site, query, len(targets), DNS_QUERIES)) == {"NXDOMAIN"}


def test_a_flood_of_expensive_reads(site):
    fill_catalog(site)
    source = site.network.add_host()

    def scan(number):
        node = site.servers[number % len(site.servers)]
        # The server ignores "n", but does not share the response between different URLs.
        return [request_once(node, "GET", f"/v1/health/state/any?n={number}", source=source).status]

    assert set(withstand(site, scan, SCANNERS, SCANS)) == {200}


def test_all_servers_recover_from_a_crash_while_clients_retry(site):
    fill_catalog(site)
    programs = site.add_service("web")

    def retry(number):
        """Return the number of instances in the first successful response."""
        node = site.servers[number % len(site.servers)]

        def read():
            response = request_once(node, "GET", "/v1/health/service/bulk?passing")
            return response.status == 200 and response

        return until("a response", read, timeout_s=180).body.count(b'"ID":"bulk"')

    with undisturbed(site, ["web"]) as callers, ThreadPoolExecutor(RETRYING_CLIENTS) as pool:
        for node in site.servers:
            node.kill()
        callers.wait_rounds()
        results = pool.map(retry, range(RETRYING_CLIENTS))
        site.servers.start()
        assert set(results) == {BULK_INSTANCES}
        site.wait_served([*programs, site.add_instance("web")])
