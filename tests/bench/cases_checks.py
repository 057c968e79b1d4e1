"""Cases of the health checker: probes, reports, and what it makes of many failures at once."""

import os
import signal
import time

from tests.bench.cases import case
from tests.bench.kit import (
    Row,
    cpu_s,
    memory_of,
    micro,
)
from tests.support.harness import until
from tests.support.ports import free_ports


def add_checks(bench, server, count, port, interval):
    """Instances whose checks ask the other end at @port."""
    bench.seed(
        server,
        count,
        "/v1/agent/service/register",
        '{"ID":"web-{n}","Name":"web-{n%100}","Address":"10.1.2.3","Port":8080,'
        f'"Check":{{"HTTP":"http://127.0.0.1:{port}/health","Interval":"{interval}s",'
        '"Timeout":"1s"}}',
        "",
    )


def passing(server):
    """How many of them pass. Counted, not decoded: that would take longer than what is measured."""
    return server.request("GET", "/v1/health/state/passing").body.count(b'"ServiceID":"web-')


def http_checks(count, interval, target):
    @case(f"checks-{count}", target)
    def measure(bench, name, target):
        """HTTP checks; the share of a core that they take. p50 and p99 are of the probes that
        arrive in each tenth of a second, relative to an even share: how steady they are."""
        (port,) = free_ports(1)
        rate, span = count / interval, 4 if bench.quick else 10
        with bench.tool("serve", "-a", port) as other_end, bench.server() as s:
            other_end.ask()
            add_checks(bench, s, count, port, interval)
            time.sleep(interval + 2)
            first, cpu, begin = int(other_end.ask()), cpu_s(s.process.pid), time.monotonic()
            seen, shares, at = first, [], begin
            while at < begin + span:
                time.sleep(0.1)
                now, n = time.monotonic(), int(other_end.ask())
                shares.append((n - seen) / (now - at) / rate)
                seen, at = n, now
            cpu, took, probes = cpu_s(s.process.pid) - cpu, at - begin, seen - first
            healthy, rss = passing(s), memory_of(s)
        wrong = "" if healthy == count else f"{healthy} of {count} checks pass"
        if abs(probes / took - rate) > 0.1 * rate:
            wrong = f"{probes / took:.0f} probes a second, wanted {rate:.0f}"
        shares.sort(key=lambda share: abs(share - 1))
        return [
            Row(
                name,
                target,
                value=cpu / took * 100,
                rss=rss,
                wrong=wrong,
                figure=f"{cpu / took:.1%} of a core at {probes / took:,.0f} /s",
                p50=f"{shares[len(shares) // 2] - 1:+.1%}",
                p99=f"{shares[len(shares) * 99 // 100] - 1:+.1%}",
                cpu=micro(cpu * 1e6 / max(probes, 1)),
            )
        ]


http_checks(2000, 1, "≤ 10 %")
http_checks(20000, 10, "")


@case("ttl-100000", "≤ 30 %")
def reports(bench, name, target):
    """100,000 TTL checks whose services report every ten seconds; the share of a core that
    takes."""
    count = 10000 if bench.quick else 100000
    with bench.server() as s:
        bench.seed(
            s,
            count,
            "/v1/agent/service/register",
            '{"ID":"web-{n}","Name":"web-{n%100}","Address":"10.1.2.3","Port":8080,'
            '"Check":{"TTL":"30s","Status":"passing"}}',
            "",
        )
        before = applied(s)
        r = bench.http(
            s,
            64,
            "/v1/agent/check/pass/service:web-{n%" + str(count) + "}",
            "-R",
            count / 10,
            method="PUT",
        )
        written = applied(s) - before
        row = Row.of(name, target, r, s)
        healthy = passing(s)
    if healthy != count:
        row.wrong = f"{healthy} of {count} checks pass"
    share = r["cpu_us"] * r["rate"] / 1e4
    row.value = share
    row.figure = f"{share:.1f}% of a core at {r['rate']:,.0f} /s, {written} log entries"
    return [row]


def applied(server):
    """The last log entry that is in the state."""
    return int(server.get("/v1/agent/self")["Stats"]["raft"]["applied_index"])


@case("mass-failure", "≤ 1,000 ms")
def mass_failure(bench, name, target):
    """The target of 10,000 checks dies while the server stands still for longer than their
    interval, so that all find it at once, but for some whose last answer was on its way. How long
    until 99 of 100 are critical in the catalog, and how many log entries that took."""
    count, interval = 1000 if bench.quick else 10000, 3
    (port,) = free_ports(1)

    def wait_passing(holds, what):
        begin = time.monotonic()
        # Each request also costs the server time.
        until(f"{what} of {count} checks to pass", lambda: holds(passing(s)), 30, interval_s=0.1)
        return (time.monotonic() - begin) * 1e3

    with bench.server() as s:
        with bench.tool("serve", "-a", port) as other_end:
            other_end.ask()
            add_checks(bench, s, count, port, interval)
            wait_passing(lambda n: n == count, "all")
            before = applied(s)
            os.kill(s.process.pid, signal.SIGSTOP)
        time.sleep(interval + 0.5)
        os.kill(s.process.pid, signal.SIGCONT)
        ms = wait_passing(lambda n: n <= count // 100, "none")
        entries, rss = applied(s) - before, memory_of(s)
        wait_passing(lambda n: n == 0, "none")
    return [Row(name, target, value=ms, rss=rss, figure=f"{ms:.0f} ms, {entries} log entries")]
