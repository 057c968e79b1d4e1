"""Short requests that cause much work: filters, long lists, DNS queries and hanging checks."""

import contextlib
import itertools
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import dns.message
import pytest

from tests.support.harness import until
from tests.support.probe_target import Target
from tests.system.abuse.helpers import bystander, start

pytestmark = [pytest.mark.release, pytest.mark.long]

DURATION_S = 3
META = 'Service.Meta["a"]'
PATTERNS = [
    "(?:a?){24}(?:a){24}c",
    "a?" * 24 + "a" * 24 + "c",
    "(a+)+$",
    "(a|aa)+c",
    "((a*)*)*c",
    "(?:a{1,90}){1,90}c",
]
FILTERS = [  # the most expensive filters come first, because the time may not suffice for all
    " or ".join([f'{META} matches "{PATTERNS[0]}"'] * 300),
    " or ".join(['"zz" in Service.Tags'] * 600),
    " or ".join([f'{META} contains "{"a" * 20}b"'] * 300),
    *(f'{META} matches "{pattern}"' for pattern in PATTERNS),
]


@pytest.fixture(scope="module")
def node(module_server):
    node = start(module_server)
    for i in range(1500):
        service = {"Service": "web", "ID": f"w{i}", "Tags": ["v1"], "Meta": {"a": "a" * 23 + "xc"}}
        node.put(
            "/v1/catalog/register", {"Node": f"n{i}", "Address": "10.0.0.1", "Service": service}
        )
    yield node
    node.stop()


def query_concurrently(node, clients, filters):
    """List the service from several clients. Return the set of statuses and the longest latency."""
    deadline, results = time.monotonic() + DURATION_S, []

    def run(first):
        with contextlib.closing(node.connect()) as connection:
            for n in itertools.count(first, 1001):  # this step also selects the next filter
                if (began := time.monotonic()) >= deadline:
                    return
                # The server ignores "n", but does not share the response between different URLs.
                path = f"/v1/health/service/web?n={n}&filter={quote(filters[n % len(filters)])}"
                connection.request("GET", path, headers={"Accept-Encoding": "gzip"})
                response = connection.getresponse()
                response.read()
                results.append((response.status, time.monotonic() - began))

    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(run, range(clients)))
    statuses, latencies = zip(*results, strict=True)
    print(f"{len(results)} responses, maximum {max(latencies):.1f} s")
    return set(statuses), max(latencies)


def test_expensive_filters_are_answered_or_rejected_in_time(node):
    with bystander(node):
        statuses, longest_s = query_concurrently(node, 4, FILTERS)
    assert {400} <= statuses <= {200, 400}
    assert longest_s < 15  # an evaluation may take a second, and others wait for the same thread


def test_many_different_compressed_lists(node):
    with bystander(node):
        statuses, _ = query_concurrently(node, 40, [""])
    assert statuses == {200}


def test_dns_queries_for_unknown_tags(node):
    """No query can be served from a cache, and each needs a scan of all instances."""
    rate = 5000
    template = dns.message.make_query("00000000.web.service.consul", "A").to_wire()
    with bystander(node), socket.socket(type=socket.SOCK_DGRAM) as client:
        for n in range(DURATION_S * rate):
            client.sendto(template.replace(b"00000000", b"%08d" % n), (node.host, node.dns_port))
            if n % 20 == 0:
                time.sleep(20 / rate)  # limits the query rate


def test_5000_hanging_checks_do_not_delay_another_service(server):
    node = start(server)

    def wait_status(status, timeout_s):
        until(status, lambda: node.get("/v1/health/checks/good")[0]["Status"] == status, timeout_s)

    with (
        contextlib.closing(Target()) as target,
        socket.create_server(("127.0.0.1", 0), backlog=4096) as silent,
    ):
        check = {"HTTP": target.url, "Interval": "1s"}
        node.put("/v1/agent/service/register", {"Name": "good", "Check": check})
        wait_status("passing", 24)
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/"
        hanging = {"HTTP": url, "Interval": "1s", "Timeout": "1h"}
        for i in range(5):
            checks = [{**hanging, "CheckID": f"g{i}-{k}"} for k in range(1000)]
            service = {"Name": "hanging", "ID": f"g{i}", "Checks": checks}
            node.put("/v1/agent/service/register", service)
        time.sleep(3)  # until all of them have started

        target.default, began = 500, time.monotonic()
        wait_status("critical", 24)
        seconds = time.monotonic() - began
        print(f"failure detected after {seconds:.1f} s")
        assert seconds < 8
        node.stop()
