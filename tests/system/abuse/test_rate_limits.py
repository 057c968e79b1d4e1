"""Rate limits of HTTP requests and of DNS responses."""

import collections
import contextlib
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import dns.flags
import dns.message
import pytest

from tests.system.abuse.helpers import bystander, start

pytestmark = [pytest.mark.release, pytest.mark.long]

READ_RATE, WRITE_RATE = 150, 75  # more than the bystander sends
BURST_S = 10
DNS_RATE, DNS_QUERIES = 50, 3000
INSTANCES = 60  # their response is about 40 times as long as the query


def assert_limited(node, method, rate, usual_status):
    """Send requests for two seconds. With a slow disk, continue until the limit is reached."""
    began, statuses, retry_after = time.monotonic(), collections.Counter(), None
    while (seconds := time.monotonic() - began) < 2 or (retry_after is None and seconds < 60):
        response = node.request(method, "/v1/kv/a", b"" if method == "PUT" else None)
        statuses[response.status] += 1
        retry_after = response.headers["Retry-After"] or retry_after
    print(f"{method}: {dict(statuses)}")
    assert retry_after == "1"
    assert set(statuses) == {usual_status, 429}
    assert statuses[usual_status] <= rate * (BURST_S + seconds + 1)


def test_excess_requests_get_429_while_a_blocking_query_continues(server):
    limits = {"mode": "enforcing", "address_read_rate": READ_RATE, "address_write_rate": WRITE_RATE}
    node = start(server, config={"limits": {"request_limits": limits}})
    with bystander(node), ThreadPoolExecutor() as pool:
        blocking = pool.submit(node.request, "GET", "/v1/kv/later?index=1000000&wait=1s")
        assert_limited(node, "GET", READ_RATE, 404)
        assert_limited(node, "PUT", WRITE_RATE, 200)
        assert blocking.result().status == 404
    node.stop()


def test_dns_response_rate_limit_prevents_amplification(server):
    node = start(server, config={"dns_config": {"response_rate_limit": DNS_RATE}})
    for i in range(INSTANCES):
        service = {"Name": "fat", "ID": f"fat-{i}", "Address": f"10.1.0.{i + 1}", "Port": 1000 + i}
        node.put("/v1/agent/service/register", service)
    question, edns = ("fat.service.consul", "SRV"), {"use_edns": 0, "payload": 4096}
    query, responses = dns.message.make_query(*question, **edns).to_wire(), []
    with bystander(node), socket.socket(type=socket.SOCK_DGRAM) as client:
        client.bind(("127.0.0.1", 0))
        client.settimeout(0.5)
        began = time.monotonic()
        for sent in range(20, DNS_QUERIES + 1, 20):
            for _ in range(20):
                client.sendto(query, (node.host, node.dns_port))
            with contextlib.suppress(TimeoutError):  # the kernel may have dropped some
                while len(responses) < sent:
                    responses.append(client.recv(65536))
        seconds = time.monotonic() - began

        complete = sum(len(response) > len(query) for response in responses)
        factor = sum(map(len, responses)) / (DNS_QUERIES * len(query))
        print(f"{complete} of {len(responses)} complete in {seconds:.1f} s, factor {factor:.1f}")
        assert 0 < complete <= DNS_RATE * (seconds + 2)
        assert len(responses) > DNS_QUERIES / 2

        last = dns.message.from_wire(responses[-1])
        assert last.flags & dns.flags.TC and not last.answer and last.edns == 0
        assert len(node.query(*question, tcp=True, timeout_s=20, **edns).answer[0]) == INSTANCES
    node.stop()
