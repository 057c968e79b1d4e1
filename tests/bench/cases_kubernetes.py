"""The Kubernetes sync with a real API server: the delay until DNS changes, and its memory."""

import os
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.bench.cases import case
from tests.bench.kit import MIB, Row, cpu_s, micro
from tests.packaging.kubernetes import example_cluster as example
from tests.support.harness import until
from tests.support.kubernetes import ControlPlane, kubernetes_programs
from tests.support.network import Network, enter_network_namespace
from tests.system.kubernetes.sync import Sync, status

ENDPOINTS = int(os.environ.get("BENCH_ENDPOINTS", "5000"))
SLICE_SIZE = 100  # the controller's default
HTTP, PROBE = {"name": "http", "port": 80}, {"name": "probe", "port": 81}


def endpoint(number, ready=True):
    return {
        "addresses": [f"10.{number // 62500 + 1}.{number // 250 % 250}.{number % 250 + 1}"],
        "conditions": {"ready": ready, "serving": ready, "terminating": False},
        "targetRef": {"kind": "Pod", "namespace": "shop", "name": f"web-6d4cf56db6-{number:05}"},
        "nodeName": f"node-{number % 200}",
        "zone": "abc"[number % 3],
    }


def fill(plane, services):
    """Create the Services, and one more endpoint of s0 that DNS can select by its port."""
    example.add_namespace(plane)
    for number in range(services):
        example.add_service(plane, f"s{number}", {"clusterIP": "None", "ports": [HTTP, PROBE]})
    for first in range(0, ENDPOINTS, SLICE_SIZE):
        service = f"s{first // SLICE_SIZE % services}"
        endpoints = [endpoint(number) for number in range(first, first + SLICE_SIZE)]
        example.add_slice(plane, service, f"slice-{first}", "IPv4", endpoints, [HTTP])
    example.add_slice(plane, "s0", "probe", "IPv4", [endpoint(ENDPOINTS)], [HTTP, PROBE])


def change_delay_s(plane, server, ready):
    def has_changed():
        return bool(server.query("s0-shop.service.probe.port.consul", "SRV").answer) == ready

    start = time.monotonic()
    plane.call("PATCH", f"{example.SLICES}/probe", {"endpoints": [endpoint(ENDPOINTS, ready)]})
    until("the change in DNS", has_changed, interval_s=0.005)
    return time.monotonic() - start


def measure(bench, name, programs, services):
    if not enter_network_namespace():
        return [Row(name, "", figure="needs root")]
    Network(None)
    with (
        tempfile.TemporaryDirectory(prefix="kubernetes-", dir=bench.folder) as folder,
        ControlPlane(programs, Path(folder)) as plane,
        bench.server() as server,
    ):
        fill(plane, services)
        flags, start = [*example.sync_flags(plane), "-scan-interval=5s"], time.monotonic()
        with Sync(server, flags) as sync:
            until(
                "all instances", lambda: status(server).get("Instances") == ENDPOINTS + 1, 600, 0.1
            )
            first_s, delays = time.monotonic() - start, []
            before_s, end = cpu_s(sync.process.pid), time.monotonic() + (6 if bench.quick else 20)
            while time.monotonic() < end:
                delays.append(change_delay_s(plane, server, ready=len(delays) % 2 == 1))
            cpu = micro((cpu_s(sync.process.pid) - before_s) / len(delays) * 1e6)
            memory = Path(f"/proc/{sync.process.pid}/status").read_text()
    peak = int(memory.partition("VmHWM:")[2].split()[0]) * 1024 / MIB
    worst, median = max(delays) * 1000, micro(statistics.median(delays) * 1e6)
    figure = f"{worst:.0f} ms at most in {len(delays)} changes"
    return [
        Row(f"{name}-start", "", first_s, f"{first_s:.1f} s"),
        Row(f"{name}-dns", "≤ 1000 ms", worst, figure, p50=median, cpu=cpu),
        Row(f"{name}-memory", "≤ 50 MiB", peak, f"{peak:.0f} MiB at most"),
    ]


@case("kubernetes")
def measure_sync(bench, name, _):
    """The endpoints belong to Services of 100 each, or to one Service. A scan runs every 5 s."""
    try:
        programs = kubernetes_programs()
    except pytest.skip.Exception:
        return [Row(name, "", figure="needs kube-apiserver")]
    rows = []
    for shape, services in (("many", ENDPOINTS // SLICE_SIZE), ("one", 1)):
        with ThreadPoolExecutor(1) as thread:
            rows += thread.submit(measure, bench, f"{name}-{shape}", programs, services).result()
    return rows
