"""The cases of the benchmark, whose results are in docs/reference/performance.md. A case is a
function from the bench to its rows; the decorator gives it its name and the target that the table
states."""

import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

from tests.bench.kit import (
    MIB,
    Row,
    body_length,
    cpu_s,
    memory_of,
    register,
    timed_start,
)
from tests.bench.rounds import BRIEFLY, alternate, checked, ratio
from tests.support.ports import free_ports

CASES = []
KEYS = 10000
VALUE = "x" * 248 + "{n}"  # 256 bytes, never the same twice


@dataclass
class Case:
    name: str
    target: str
    measure: Callable


def case(name, target=""):
    def add(f):
        CASES.append(Case(name, target, lambda bench: f(bench, name, target)))
        return f

    return add


def registration(n, tag="v1", name="web"):
    """Instance n of a service as catalog/register takes it: ten to a node, each with its
    address."""
    return {
        "Node": f"host-{n // 10}",
        "Address": f"10.0.{n // 2500}.{n // 10 % 250 + 1}",
        "Service": {
            "ID": f"{name}-{n}",
            "Service": name,
            "Port": 8080,
            "Tags": [tag],
            "Address": f"10.1.{n // 250}.{n % 250 + 1}",
            "Meta": {"zone": "a"},
        },
        "Check": {
            "CheckID": f"{name}-{n}",
            "Name": "alive",
            "Status": "passing",
            "ServiceID": f"{name}-{n}",
        },
    }


def instances(server, count):
    """Register count passing instances of the service "web"."""
    for n in range(count):
        register(server, registration(n))


# What this machine can do: to compare runs by.


@case("ref-disk", "(reference)")
def ref_disk(bench, name, target):
    r = bench.load("disk", bench.folder, "-d", bench.seconds)
    return [Row.of(name, target, r)]


@case("ref-nginx", "(reference)")
def ref_nginx(bench, name, target):
    """CPU time of nginx for `return 200`, beside that of health/service with 3 instances."""
    nginx = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
    if nginx is None:
        return [Row(name, target, figure="not installed")]
    (port,) = free_ports(1)
    conf = os.path.join(bench.folder, "nginx.conf")
    with open(conf, "w") as f:
        f.write(
            f"daemon off; worker_processes auto; pid {bench.folder}/nginx.pid;\n"
            "events {} http { access_log off; keepalive_requests 1000000000;\n"
            f'server {{ listen 127.0.0.1:{port} reuseport; location / {{ return 200 "true"; }}'
            " } }\n"
        )
    proc = subprocess.Popen(
        [nginx, "-e", f"{bench.folder}/nginx.log", "-c", conf], stderr=subprocess.DEVNULL
    )
    try:
        time.sleep(0.5)
        with open(f"/proc/{proc.pid}/task/{proc.pid}/children") as f:
            workers = f.read().split()

        def cpu_us(port, path, *pids):
            before = cpu_s(*pids)
            r = bench.load("http", "-a", port, "-c", 32, "-u", path, *BRIEFLY, "-w", 0)
            return (cpu_s(*pids) - before) * 1e6 / checked(r, "ops")

        with bench.server() as s:
            instances(s, 3)
            path = "/v1/health/service/web?passing"
            loads = {
                f"{name}-rollcall": lambda: cpu_us(s.http_port, path, s.process.pid),
                f"{name}-nginx": lambda: cpu_us(port, "/", *workers),
            }
            ours, theirs = alternate(bench, loads, "µs").values()
        return [ours, theirs, ratio(f"{name}-vs-nginx", theirs, ours, target)]
    finally:
        proc.terminate()
        proc.wait()


@case("ref-generator", "(reference)")
def ref_generator(bench, name, target):
    """The generator against its own smallest server: no figure below can be higher."""
    (port,) = free_ports(1)
    with bench.tool("serve", "-a", port) as other_end:
        other_end.ask()
        r = bench.load(
            "http",
            "-a",
            port,
            "-c",
            32,
            "-u",
            "/",
            "-e",
            "ok",
            "-p",
            other_end.proc.pid,
            *bench.timed(),
        )
        return [Row.of(name, target, r)]


@case("start", "≤ 100 ms")
def start(bench, name, target):
    """From exec to the first accepted write, with a new data directory; p99 is the worst."""
    took = []
    for _ in range(3 if bench.quick else 9):
        with bench.server(start=False) as s:
            took.append(timed_start(s))
            rss = memory_of(s)
    middle = statistics.median(took)
    return [
        Row(
            name,
            target,
            value=middle,
            figure=f"{middle:.0f} ms",
            p50=f"{middle:.0f} ms",
            p99=f"{max(took):.0f} ms",
            rss=rss,
        )
    ]


@case("idle-memory", "≤ 12 MiB")
def idle_memory(bench, name, target):
    """Two seconds after the first write; CPU/op is the share of a core while idle."""
    with bench.server() as s:
        time.sleep(2)
        before = cpu_s(s.process.pid)
        time.sleep(2)
        idle = (cpu_s(s.process.pid) - before) / 2
        rss = memory_of(s)
    return [
        Row(
            name,
            target,
            value=rss[0] / MIB,
            figure=f"{rss[0] / MIB:.1f} MiB",
            cpu=f"{idle:.1%} of a core",
            rss=rss,
        )
    ]


def kv_put(connections, least):
    @case(f"kv-put-{connections}", f"≥ {least:,} /s")
    def measure(bench, name, target):
        with bench.server() as s:
            r = bench.http(
                s,
                connections,
                "/v1/kv/bench/{n%" + str(KEYS) + "}",
                "-e",
                "true",
                method="PUT",
                body=VALUE,
            )
            return [Row.of(name, target, r, s)]


for _connections, _least in ((1, 3000), (32, 30000), (256, 60000)):
    kv_put(_connections, _least)


def kv_get(mode, query, least):
    @case(f"kv-get-{mode}", f"≥ {least:,} /s")
    def measure(bench, name, target):
        """One after the other of 10,000 keys."""
        with bench.server() as s:
            bench.seed(s, KEYS, "/v1/kv/bench/{n}", VALUE, "true")
            r = bench.http(
                s,
                32,
                "/v1/kv/bench/{n%" + str(KEYS) + "}" + query,
                "-e",
                '[{"LockIndex":0,"Key":"bench/',
            )
            return [Row.of(name, target, r, s)]


for _mode, _query, _least in (
    ("default", "", 100000),
    ("stale", "?stale", 100000),
    ("consistent", "?consistent", 80000),
):
    kv_get(_mode, _query, _least)


@case("agent-register", "≥ 25,000 /s")
def agent_register(bench, name, target):
    """10,000 instances of 100 services, each time with another tag."""
    with bench.server() as s:
        r = bench.http(
            s,
            32,
            "/v1/agent/service/register",
            "-l",
            0,
            method="PUT",
            body='{"ID":"web-{n%10000}","Name":"web-{n%100}","Address":"10.1.2.3",'
            '"Port":8080,"Tags":["{n}"]}',
        )
        return [Row.of(name, target, r, s)]


@case("catalog-register", "≥ 30,000 /s")
def catalog_register(bench, name, target):
    with bench.server() as s:
        r = bench.http(
            s,
            32,
            "/v1/catalog/register",
            "-e",
            "true",
            method="PUT",
            body='{"Node":"host-{n%1000}","Address":"10.0.0.1","Service":'
            '{"ID":"web-{n%10000}","Service":"web-{n%100}","Address":"10.1.2.3",'
            '"Port":8080,"Tags":["{n}"]}}',
        )
        return [Row.of(name, target, r, s)]


def health_service(count, least):
    @case(f"health-{count}", f"≥ {least:,} /s")
    def measure(bench, name, target):
        path = "/v1/health/service/web?passing"
        with bench.server() as s:
            instances(s, count)
            r = bench.http(s, 32, path, "-l", body_length(s, path, count))
            return [Row.of(name, target, r, s)]


for _count, _least in ((3, 90000), (100, 20000), (1000, 2000)):
    health_service(_count, _least)


@case("health-100-changing")
def health_changing(bench, name, target):
    """As health-100, but 100 times a second an instance changes: nothing stays rendered for
    long."""
    path = "/v1/health/service/web?passing"
    with bench.server() as s:
        instances(s, 100)
        tool = bench.tool(
            "http", "-a", s.http_port, "-p", s.process.pid, "-c", 32, "-u", path, *bench.timed()
        )
        with tool:
            n = 0
            while tool.proc.poll() is None:
                register(s, registration(n % 100, tag=f"v{n}"))
                n += 1
                time.sleep(0.01)
            r = tool.finish()
        body_length(s, path, 100)
        return [Row.of(name, target, r, s)]


@case("catalog-services", "≥ 30,000 /s")
def catalog_services(bench, name, target):
    """300 names and the server's own."""
    path = "/v1/catalog/services"
    with bench.server() as s:
        bench.seed(
            s,
            300,
            "/v1/catalog/register",
            '{"Node":"host-1","Address":"10.0.0.1","Service":{"Service":"web-{n}",'
            '"Port":8080,"Tags":["v1","http"]}}',
            "true",
        )
        r = bench.http(s, 32, path, "-l", body_length(s, path, 301))
        return [Row.of(name, target, r, s)]
