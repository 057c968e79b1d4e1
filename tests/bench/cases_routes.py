"""Routes for gateways: 10,000 of 500 services. Each request has a number of its own, so that no
answer is one that was kept."""

from tests.bench.cases import case
from tests.bench.kit import (
    Row,
    Wrong,
    micro,
)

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
