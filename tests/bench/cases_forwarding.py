"""Requests that a client agent forwards to one server, with encryption."""

import contextlib
import statistics
import time

from tests.bench.cases import case
from tests.bench.cases_agents import PORTS, compare_products
from tests.bench.kit import MIB, Row, memory_of, micro
from tests.support.availability import repeating
from tests.support.delayed_link import DelayedLink
from tests.system.client_agents.watches import Requests, assert_woken, watch_paths

WATCHES, ROUND_TRIP_S = 10_000, 0.06
CONFIG = {
    "ports": PORTS,
    "encrypt": "YWFhYWFhYWFhYWFhYWFhYQ==",
    "disable_update_check": True,
    "limits": {"http_max_conns_per_client": WATCHES + 1000},
}


def start_pair(network):
    server = network.server(start=False, config=CONFIG)
    config = {**CONFIG, "retry_join": [server.host]}
    agent = network.client_agent(server, start=False, config=config)
    server.start()
    agent.start()
    return server, agent


def watch_rows(_, network):
    server, agent = start_pair(network)
    paths = watch_paths(server, WATCHES)
    session = agent.put("/v1/session/create", {"TTL": "60s"})["ID"]
    times_s = []

    def renew():
        begin = time.monotonic()
        agent.put(f"/v1/session/renew/{session}")
        times_s.append(time.monotonic() - begin)

    with contextlib.ExitStack() as stack:
        stack.enter_context(contextlib.closing(DelayedLink(server, ROUND_TRIP_S / 2)))
        with repeating(renew, pause_s=0.001):
            watches = stack.enter_context(Requests(agent, paths))
            time.sleep(3)  # until the last query waits on the server
        memory = memory_of(agent)
        assert_woken(server, watches)
    trips = max(times_s) / ROUND_TRIP_S
    median = micro(statistics.median(times_s) * 1e6)
    yield Row("watches-memory", "≤ 40 MiB", memory[0] / MIB, f"{memory[0] / MIB:.1f} MiB")
    yield Row("watches-renewal", "≤ 3 round trips", trips, f"{trips:.1f} round trips", p50=median)


def rate_rows(bench, network):
    _, agent = start_pair(network)
    common = ("-a", agent.http_port, "-p", agent.process.pid, "-u", "/v1/kv/a", *bench.timed())
    for name, options in (
        ("put-32", ("-c", 32, "-m", "PUT", "-b", "{n}")),
        ("get-32", ("-c", 32)),
        ("get-1", ("-c", 1)),
    ):
        result = bench.load("http", *common, *options, prefix=network.inside(agent))
        yield Row.of(f"forwarding-{name}", "", result)


@case("agents-watches")
def measure_watches(bench, *_):
    return compare_products(bench, watch_rows)


@case("agents-forwarding")
def measure_rates(bench, *_):
    return compare_products(bench, rate_rows)
