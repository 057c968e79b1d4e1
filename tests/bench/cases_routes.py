"""Routes for gateways: 10,000 of 500 services. Each request has a number of its own, so that no
answer is one that was kept."""

import contextlib
import time
from pathlib import Path

from tests.bench.cases import case, registration
from tests.bench.kit import (
    Row,
    Wrong,
    cpu_s,
    micro,
    register,
)
from tests.support.harness import until
from tests.system.routes.watcher import Watcher

SERVICES, EACH = 500, 20
DIGITS = 8  # as the generator writes a number


def called(n):
    return f"service-{n:0{DIGITS}}"


def fill(server):
    for n in range(SERVICES):
        body = {
            "Name": called(n),
            "Address": f"10.1.{n // 250}.{n % 250 + 1}",
            "Port": 8080,
            "Routes": [
                f"GET,POST /v1/{called(n)}/part-{i}/{{id}} auth=required"
                if i % 2
                else f"/v1/{called(n)}/part-{i}/*"
                for i in range(EACH)
            ],
            "Check": {"TTL": "10m", "Status": "passing"},
        }
        answer = server.request("PUT", "/v1/agent/service/register", body)
        if answer.status != 200 or answer.body or answer.headers["X-Route-Errors"]:
            raise Wrong(f"service {n} is not registered: {answer.status}")


def timed(name, target, r, server, unit_us):
    """A row whose value is the processor's time for a request, in the unit of the target: others
    may have the processor meanwhile."""
    row = Row.of(name, target, r, server)
    row.value = r["cpu_us"] / unit_us
    return row


@case("routes-render", "≤ 5 ms")
def routes_render(bench, name, target):
    """All routes as configuration, one request at a time."""
    with bench.server() as s:
        fill(s)
        rows = []
        for kind in ("apisix-json", "traefik", "nginx?endpoints=discovery", "nginx"):
            mark = "&" if "?" in kind else "?"
            response = s.request("GET", f"/v1/routes/render/{kind}")
            status, body = response.status, response.body
            if status != 200 or called(SERVICES - 1).encode() not in body:
                raise Wrong(f"{kind}: {status} {body[:200]}")
            r = bench.http(s, 1, f"/v1/routes/render/{kind}{mark}n={{n}}", "-l", len(body))
            rows.append(timed(f"{name} {kind}", target, r, s, 1000))
        return rows


@case("routes-match", "≤ 50 µs")
def routes_match(bench, name, target):
    """Which route and instances serve a request, with its way through HTTP."""
    with bench.server() as s:
        fill(s)
        r = bench.http(
            s,
            1,
            f"/v1/routes/match?path=/v1/service-{{n%{SERVICES}}}/part-7/{{n}}",
            "-e",
            '{"Route":{"ID":"',
        )
        return [timed(name, target, r, s, 1)]


@case("routes-flap", "≤ 0 moves")
def routes_flap(bench, name, target):
    """Checks that fail and recover under load: how often the index of routes moved."""
    with bench.server() as s:
        fill(s)
        index = s.request("GET", "/v1/routes").headers["X-Consul-Index"]
        r = bench.http(
            s, 32, f"/v1/agent/check/fail/service:service-{{n%{SERVICES}}}", "-l", 0, method="PUT"
        )
        back = bench.http(
            s, 32, f"/v1/agent/check/pass/service:service-{{n%{SERVICES}}}", "-l", 0, method="PUT"
        )
        moved = int(s.request("GET", "/v1/routes").headers["X-Consul-Index"] != index)
        if moved or r["errors"] or back["errors"] or not r["ops"]:
            raise Wrong(f"{moved} moves by flaps, errors: {r['error']} {back['error']}")
        return [Row(name, target, value=moved, figure=f"{moved} moves", cpu=micro(r["cpu_us"]))]


GATEWAYS = 3
UPDATE_PAUSE_S = 1.2  # an updater is waiting again after this time


def routed_instance(n, status="passing", output=""):
    """Instance n of services that have one route, and ten instances on different nodes."""
    name = called(n % 10 + n // 100 * 10)
    body = registration(n, name=name)
    body["Service"]["Meta"] = {"route-x": f"/{name}/*"}
    body["Check"] |= {"Status": status, "Output": output}
    return body


def fill_routed(server, count):
    for start in range(0, count, 20):
        operations = []
        for body in map(routed_instance, range(start, start + 20)):
            node = {"Node": body["Node"]}
            operations += [
                {"Node": {"Verb": "set", "Node": node | {"Address": body["Address"]}}},
                {"Service": {"Verb": "set", **node, "Service": body["Service"]}},
                {"Check": {"Verb": "set", "Check": node | body["Check"]}},
            ]
        server.put("/v1/txn", operations)


@contextlib.contextmanager
def updaters(server, kind, folder):
    """Yield a function that returns a version of the configuration of each updater."""
    with contextlib.ExitStack() as stack:
        watchers = []
        for n in range(GATEWAYS):
            directory = Path(folder) / f"{kind}-{n}"
            directory.mkdir(exist_ok=True)
            flags = ["-watch", f"-gateway=edge-{n}", f"-out={directory}/routes.conf", "-check=true"]
            command = [server.binary, "routes", "render", *flags, kind]
            watchers.append(Watcher(command, directory, server.cli_env()))
            watchers[-1].start()
            stack.callback(watchers[-1].close)
        until("the first files", lambda: all(each.file.exists() for each in watchers))
        time.sleep(3 * UPDATE_PAUSE_S)

        yield lambda: [each.file.stat().st_mtime_ns for each in watchers]


@contextlib.contextmanager
def envoys(server, _kind, _folder):
    """Like updaters(). Each call polls the clusters once for each Envoy."""
    responses = [{"version_info": "", "resources": []}] * GATEWAYS

    def update():
        for n, last in enumerate(responses):
            body = {"version_info": last["version_info"], "node": {"id": f"envoy-{n}"}}
            response = server.request("POST", "/v3/discovery:clusters", body)
            responses[n] = last if response.status == 304 else response.json()
        return [hash(str(each["resources"])) for each in responses]

    def is_settled():
        update()
        return "-recent" not in responses[0]["version_info"]

    until("no recent change of routes", is_settled, 60, 2)
    yield update


def serving_cpu_s(server):
    """Return the server's CPU time without that of its threads for the log and for maintenance."""
    others = [
        int((task / "schedstat").read_text().split()[0])
        for task in Path(f"/proc/{server.process.pid}/task").iterdir()
        if not (task / "comm").read_text().startswith("serve")
    ]
    return cpu_s(server.process.pid) - sum(others) / 1e9


def update_ms(server, update, changes, has_effect):
    """Return the CPU time for each of the registrations, in milliseconds."""
    before = after = update()
    start_s = serving_cpu_s(server)

    def changed():
        nonlocal after
        after = update()
        return [a != b for a, b in zip(after, before, strict=True)]

    for body in changes:
        register(server, body)
        if has_effect:
            until("the gateways to follow", lambda: all(changed()), interval_s=0.2)
        time.sleep(UPDATE_PAUSE_S)
        if not has_effect and any(changed()):
            raise Wrong(f"a configuration has changed with {body['Check']}")
        before = after
    return (serving_cpu_s(server) - start_s) / len(changes) * 1e3


@case("routes-update", "≤ 20 ms")
def routes_update(bench, name, target):
    """The server's CPU time for a change, with 20,000 instances, 2,000 routes and 3 gateways of one
    format. It excludes the write itself, and the idle server."""
    count, rounds = (200, 1) if bench.quick else (20000, 3)
    statuses = [routed_instance(0, each) for each in ("critical", "passing") * rounds]
    outputs = [routed_instance(0, output=str(n)) for n in range(2 * rounds)]
    kinds = {"nginx": updaters, "haproxy": updaters, "caddy": updaters, "envoy": envoys}
    rows = []
    with bench.server() as s:
        fill_routed(s, count)
        base_ms = update_ms(s, list, outputs, False)
        for kind in ("nginx",) if bench.quick else kinds:
            with kinds[kind](s, kind, s.directory) as update:
                for label, changes, bound in (
                    ("instance", statuses, target),
                    ("no effect", outputs, "≤ 2 ms"),
                ):
                    ms = update_ms(s, update, changes, changes is statuses) - base_ms
                    rows.append(Row(f"{name} {kind}, {label}", bound, ms, f"{ms:.1f} ms"))
    return rows
