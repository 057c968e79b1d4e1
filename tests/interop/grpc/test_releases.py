"""Under constant load, each client follows rolling restarts, maintenance and canaries."""

import subprocess
import time

import pytest

from tests.interop.grpc.caller import DEADLINE_EXCEEDED, UNAVAILABLE, failures
from tests.interop.grpc.clients import DEBIAN, NEWEST, for_clients
from tests.interop.grpc.services import (
    backend_command,
    passing,
    register,
    register_all,
    set_maintenance,
)
from tests.support.harness import TIMEOUT_S, until
from tests.support.ports import free_ports
from tests.support.xds_client import with_xds

pytestmark = pytest.mark.ci
each_client = for_clients(newest=pytest.mark.long)


@pytest.fixture
def run_instance(registry, client):
    """A function that starts a backend with `rollcall run`, and returns that process."""
    _, agent = registry
    processes = []
    # The ci level must not depend on a timer, so its test ends the drain itself.
    drain = "10m" if client == DEBIAN else "2s"

    def start(name, port):
        flags = ["-name=orders", f"-id={name}", "-address=127.0.0.1", f"-port={port}"]
        flags += ["-check-grpc", "-check-timeout=30s", f"-drain={drain}"]
        backend = backend_command(f"{name}=127.0.0.1:{port}")
        command = [agent.binary, "run", *flags, "--", *backend]
        processes.append(subprocess.Popen(command, env=agent.cli_env(), stdin=subprocess.DEVNULL))
        return processes[-1]

    yield start
    for process in processes:
        process.kill()
        process.wait()


@each_client
def test_no_call_fails_during_a_rolling_restart(client, registry, run_instance, caller):
    _, agent = registry
    ports = dict(zip("abc", free_ports(3), strict=True))
    processes = {name: run_instance(name, port) for name, port in ports.items()}
    until("the instances to pass", lambda: passing(agent) == set(ports))
    calls = caller([agent])
    calls.wait_reaches(ports)
    with calls.load() as results:
        for name, process in processes.items():
            process.terminate()
            calls.wait_reaches(set(ports) - {name})
            if client == DEBIAN:
                calls.wait_pending()
                until("the exit", lambda p=process: p.terminate() or p.poll() is not None)
            process.wait(TIMEOUT_S)
            run_instance(name, ports[name])
            calls.wait_reaches(ports)
    assert failures(results) == []


@each_client
def test_instance_gets_no_call_after_it_has_left(registry, backends, caller):
    node, agent = registry
    register_all(node, backends("a", "b"))
    calls = caller([agent])
    calls.wait_reaches({"a", "b"})
    with calls.load() as results:
        set_maintenance(node, "a")
        calls.wait_reaches({"b"})
        without_a = time.monotonic()
        assert calls.count(200) == {"b": 200}
    assert {result.backend for result in results if result.started > without_a} <= {"b"}
    assert failures(results) == []
    set_maintenance(node, "b")
    calls.wait_reaches({None})
    assert calls.count(200) == {None: 200}
    set_maintenance(node, "a", enable=False)
    calls.wait_reaches({"a"})


@pytest.mark.long
@pytest.mark.parametrize("client", NEWEST)
def test_calls_end_within_a_second_also_at_the_last_instance(registry, backends, caller):
    node, agent = registry
    register_all(node, backends("a", "b"))
    calls = caller([agent])
    calls.wait_reaches({"a", "b"}, calls=500)
    left = {}
    with calls.load() as results:
        for name in ("a", "b"):
            time.sleep(0.5)  # the instance receives calls before it leaves
            left[name] = time.monotonic()  # before the write, which makes the limit stricter
            set_maintenance(node, name)
            assert name not in passing(node)
            time.sleep(2)  # a late call would appear in this time
    for name, since in left.items():
        last_s = max(result.ended for result in results if result.backend == name) - since
        print(f"left: the last call to {name} ended after {last_s * 1000:.0f} ms")
        assert last_s < 1, f"a call reached {name} {last_s:.1f} s after it had left"
    assert {result.status for result in failures(results)} == {UNAVAILABLE}
    assert all(result.ended > left["b"] for result in failures(results))
    set_maintenance(node, "b", enable=False)
    calls.wait_reaches({"b"})


@each_client
def test_canary_gets_its_share_until_the_rollback(registry, backends, caller):
    node, agent = registry
    ports = backends("a", "b", "canary")
    register(node, "a", ports["a"], Tags=["v1"])
    register(node, "b", ports["b"], Tags=["v1"])
    node.output("routes", "split", "orders", "v1=100", "v2=0")
    register(node, "canary", ports["canary"], Tags=["v2"])
    calls = caller([agent])
    calls.wait_reaches({"canary"}, "xds:///v2.orders", calls=1)
    calls.wait_reaches({"a", "b"})
    with calls.load() as results:
        node.output("routes", "split", "orders", "v1=95", "v2=5")
        calls.wait_reaches(ports)
        # The clients choose at random. With this count, 2% are 5.8 standard deviations.
        counts = calls.count(4000)
        print(f"canary: {counts['canary']} of {counts.total()} calls, {counts[None]} failed")
        assert set(counts) == set(ports)
        assert 0.03 <= counts["canary"] / counts.total() <= 0.07
        node.output("routes", "split", "orders", "v1=100", "v2=0")
        calls.wait_reaches({"a", "b"}, calls=500)
        assert set(calls.count(500)) == {"a", "b"}
    assert failures(results) == []


def split(node, **percents):
    shares = (f"{tag}={percent}" for tag, percent in percents.items())
    node.output("routes", "split", "-lookups", "orders", *shares)


def register_tagged(node, ports):
    for name, port in ports.items():
        register(node, name, port, Tags=[name])


@each_client
def test_split_holds_for_the_first_call_of_a_channel(server, backends, caller):
    node = server(config=with_xds())
    register_tagged(node, backends("canary", "stable"))
    split(node, stable=99, canary=1)
    calls = caller([node])
    # A port number makes a new channel. Over 6 calls to the canary have a probability of 2e-8.
    results = [calls.call(f"xds:///orders:{port}") for port in range(1, 31)]
    assert [result.text for result in failures(results)] == []
    assert sum(result.backend == "stable" for result in results) >= 24


@each_client
def test_no_call_fails_while_the_clusters_change(server, backends, caller):
    node = server(config=with_xds())
    register_tagged(node, backends("blue", "green", "red"))
    calls = caller([node])
    steps = [(100, 0, 0), (70, 30, 0), (100, 0, 0), (0, 100, 0), (30, 30, 40), (0, 0, 100)]
    with calls.load() as results:
        for step in [*steps, (30, 70, 0)]:
            percents = dict(zip(("blue", "green", "red"), step, strict=True))
            split(node, **percents)
            calls.wait_reaches({name for name, percent in percents.items() if percent}, calls=50)
        set_maintenance(node, "blue")
        calls.wait_reaches({"green"}, calls=50)
    assert failures(results) == []


@each_client
def test_other_groups_get_the_calls_of_a_canary_that_is_down(server, backends, caller):
    node = server(config=with_xds())
    register_tagged(node, backends("stable") | {"canary": free_ports(1)[0]})
    split(node, stable=50, canary=50)
    assert caller([node]).count(50) == {"stable": 50}


@each_client
def test_metadata_supplies_retries_and_a_timeout(server, backends, caller):
    node, ports = server(config=with_xds()), backends("a", "b", "c")
    register(node, "a", ports["a"], "plain")
    register(node, "b", ports["b"], "retried", Meta={"grpc-retries": "1"})
    register(node, "c", ports["c"], "limited", Meta={"grpc-timeout": "100ms"})
    calls = caller([node])
    assert calls.call("xds:///plain", method="Flaky").status == UNAVAILABLE
    assert calls.call("xds:///retried", method="Flaky").backend == "b"
    # Gather waits for further calls, and the caller's own deadline exceeds the test's patience.
    assert calls.call("xds:///limited", method="Gather", timeout_s=3600).status == DEADLINE_EXCEEDED
