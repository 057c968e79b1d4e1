"""Blocking queries, large responses and memory use."""

import json
import os
import resource
import statistics
import time

from tests.bench.cases import KEYS, VALUE, case, instances, registration
from tests.bench.kit import (
    MIB,
    Row,
    Wrong,
    body_length,
    http_connections,
    memory_of,
    micro,
    register,
    timed_start,
)
from tests.bench.rounds import alternate, checked, guard, ratio
from tests.support.harness import until
from tests.support.ports import free_ports


@case("watch-8000", guard("≤", 1.4))
def watch(bench, name, target):
    """The time from sending a change until the last watcher has its response, beside the time for
    the same responses from threads that only call write()."""
    path, body = "/v1/health/service/web?passing", json.dumps(registration(0, tag="{n}"))
    with bench.server() as s:
        instances(s, 3)
        response = s.request("GET", path)
        length = len(response.body) + len(str(response.headers))

        def watchers():
            options = ("-a", s.http_port, "-u", path, "-U", "/v1/catalog/register", "-b", body)
            return checked(bench.load("watch", *options, "-c", 8000, "-r", 3), "last_ms_median")

        def bare_writes():
            options = ("-a", free_ports(1)[0], "-l", length, "-t", min(os.cpu_count(), 16))
            return checked(bench.load("wake", *options, "-c", 8000, "-r", 3), "p50_us") / 1e3

        loads = {name: watchers, f"{name}-kernel": bare_writes}
        ours, limit = alternate(bench, loads, "ms", 11).values()
    return [ours, limit, ratio(f"{name}-to-kernel", ours, limit, target)]


def checked_put(bench, server):
    """kv-put-32 for a short while: neighbours on a shared machine change slower than that."""
    r = bench.load(
        "http",
        "-a",
        server.http_port,
        "-p",
        server.process.pid,
        "-c",
        32,
        "-m",
        "PUT",
        "-u",
        "/v1/kv/bench/{n%" + str(KEYS) + "}",
        "-b",
        VALUE,
        "-e",
        "true",
        "-w",
        0.2,
        "-d",
        0.8 if bench.quick else 2,
    )
    if r["errors"]:
        raise Wrong(f"{r['errors']} errors, the first: {r['error']}")
    return r


def put_beside(bench, name, target, mode, *watch):
    """What the rate of kv-put-32 changes by when others wait: the median of rounds of without,
    with, with, without, so that a drift cancels out. p50 and p99 are with them; RSS is while they
    hang."""
    without, beside, changes = [], [], []
    with bench.server() as s:
        bench.seed(s, 5000, "/v1/kv/watched/{n}", VALUE, "true")
        bench.seed(s, KEYS, "/v1/kv/bench/{n}", VALUE, "true")
        for _ in range(2 if bench.quick else 5):
            first = checked_put(bench, s)
            with bench.tool(mode, "-a", s.http_port, "-p", s.process.pid, *watch) as waiting:
                if waiting.line() != "ready":
                    raise Wrong("the watchers did not start")
                pair = [checked_put(bench, s), checked_put(bench, s)]
                rss = memory_of(s)
                held = waiting.finish()
            if held["errors"] or (mode == "hold" and held["ops"] != 5000):
                raise Wrong(f"{held['ops']} watchers, {held['errors']} errors: {held['error']}")
            without += [first, checked_put(bench, s)]
            beside += pair
            changes.append(
                sum(r["rate"] for r in pair) / sum(r["rate"] for r in without[-2:]) * 100 - 100
            )

    def middle(results, what):
        return statistics.median(r[what] for r in results)

    change = statistics.median(changes)
    return [
        Row(
            name,
            target,
            value=change,
            rss=rss,
            figure=f"{change:+.1f} % of {middle(without, 'rate'):,.0f} /s",
            p50=micro(middle(beside, "p50_us")),
            p99=micro(middle(beside, "p99_us")),
            cpu=f"{middle(without, 'cpu_us'):.1f} → {middle(beside, 'cpu_us'):.1f} µs",
        )
    ]


@case("put-5000-watchers", "≥ −3 %")
def put_with_watchers(bench, name, target):
    """5,000 wait for other keys, and are not woken."""
    return put_beside(bench, name, target, "hold", "-c", 5000, "-u", "/v1/kv/watched/{n}")


@case("put-2000-signals", "≥ −25 %")
def put_with_signals(bench, name, target):
    """2,000 wait for folders that do not exist beside the keys written: each write is a signal to
    all of them, and whoever got it waits again."""
    return put_beside(
        bench, name, target, "follow", "-c", 2000, "-u", "/v1/kv/bench-{n}/?recurse", "-s", 404
    )


@case("long-lists", "≤ 20 ms")
def long_lists(bench, name, target):
    """100,000 keys, 20,000 instances, a value of 512 KiB, a transaction of 128 operations, each
    asked for again after a change: the longest that a serving thread was busy with one of them,
    and so the longest that others waited for it. p50 is what the longest list took, p99 what it
    took at worst; RSS is the most."""
    keys, count = (20000, 5000) if bench.quick else (100000, 20000)
    big = b"v" * (512 * 1024)
    txn = [{"KV": {"Verb": "set", "Key": f"txn/{n}", "Value": "eA=="}} for n in range(128)]
    took, most = [], (0, 0)
    with bench.server() as s:
        bench.seed(s, keys, "/v1/kv/many/{n}", "x" * 100, "true")
        bench.seed(
            s,
            count,
            "/v1/catalog/register",
            '{"Node":"host-{n%2000}","Address":"10.0.0.1","Service":{"ID":"web-{n}",'
            '"Service":"web","Port":8080,"Tags":["v1"]},"Check":{"CheckID":"web-{n}",'
            '"Name":"alive","Status":"passing","ServiceID":"web-{n}"}}',
            "true",
        )
        s.stop()
        timed_start(s)  # so that the metrics speak of what follows
        end = time.monotonic() + min(bench.seconds, 5)
        while time.monotonic() < end:
            for method, path, body in (
                ("PUT", "/v1/kv/many/00000001", str(time.time()).encode()),
                ("PUT", "/v1/kv/big", big),
                ("PUT", "/v1/txn", txn),
            ):
                if s.request(method, path, body).status != 200:
                    raise Wrong(f"{method} {path} was refused")
            register(s, registration(0, tag=f"v{len(took)}"))  # one more, then it changes
            begin = time.monotonic()
            body_length(s, "/v1/kv/many?recurse", keys)
            took.append((time.monotonic() - begin) * 1e6)
            body_length(s, "/v1/kv/many?keys", keys)
            body_length(s, "/v1/health/service/web", count + 1)
            body_length(s, "/v1/health/service/web?filter=Service.Port==1", 0)
            most = max(most, memory_of(s), key=lambda rss: rss[1])
        turn = next(
            m for m in s.get("/v1/agent/metrics")["Samples"] if m["Name"] == "rollcall.http.turn"
        )
    return [
        Row(
            name,
            target,
            value=turn["Max"],
            rss=most,
            figure=f"{turn['Max']:.1f} ms, {turn['Count']:,} turns",
            p50=micro(statistics.median(took)),
            p99=micro(max(took)),
        )
    ]


def settled_rss(server):
    """Memory that is not the mapped database's, once it no longer moves."""
    last = None
    for _ in range(50):
        now = memory_of(server)[1]
        if now == last:
            break
        last = now
        time.sleep(0.2)
    return last


def parked(name_, what, target_path):
    @case(name_, "≤ 2.0 KiB")
    def measure(bench, name, target):
        """What each of 50,000 parked queries costs the server, its connection included; fewer where
        a process may not have so many files: one address gets at least two fifths of them. Then all
        are woken, and all hang up: the last figures are how long that took, and what memory remains
        of each."""
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        one = "{n}" not in target_path  # else keys that do not exist
        count = min(3000 if bench.quick else 50000, files * 2 // 5)
        with bench.server() as s:
            bench.seed(s, 1, "/v1/kv/watched", VALUE, "true")
            before = settled_rss(s)
            status = 200 if one else 404
            with bench.tool(
                "hold",
                "-a",
                s.http_port,
                "-p",
                s.process.pid,
                "-c",
                count,
                "-u",
                target_path,
                "-s",
                status,
                "-U",
                "/v1/kv/watched",
                "-b",
                "x",
            ) as hold:
                if hold.line() != "ready":
                    raise Wrong("the watchers did not start")
                there, rss = settled_rss(s), memory_of(s)
                woken = float(hold.ask()) if one else None
                held = hold.finish()
            left = 0 if one else count
            if held["errors"] or held["ops"] != left:
                raise Wrong(f"{held['ops']} of {count} hang, wanted {left}: {held['error']}")
            until("the connections to close", lambda: http_connections(s) <= 2, 30, interval_s=0.1)
            after = settled_rss(s)
        each = (there - before) / count / 1024
        return [
            Row(
                name,
                target,
                value=each,
                rss=rss,
                figure=f"{each:.2f} KiB each, {count:,} {what}",
                p50=f"last wake {woken:.0f} ms" if one else "–",
                p99=f"{(after - before) / count / 1024:.2f} KiB remain",
            )
        ]


parked("parked-one", "on one key", "/v1/kv/watched")
parked("parked-each", "on a key each", "/v1/kv/watched/{n}")


@case("memory-10000", guard("≤", 54, "MiB", margin=0.1))
def memory(bench, name, target):
    """10,000 instances with a TTL check each, and 10,000 keys; the second row is after a
    restart."""
    rows = []
    with bench.server() as s:
        bench.seed(
            s,
            10000,
            "/v1/agent/service/register",
            '{"ID":"web-{n}","Name":"web-{n%100}","Address":"10.1.2.3","Port":8080,'
            '"Tags":["v1"],"Check":{"TTL":"1h","Status":"passing"}}',
            "",
        )
        bench.seed(s, KEYS, "/v1/kv/bench/{n}", VALUE, "true")
        for label in (name, name + "-restarted"):
            body_length(s, "/v1/agent/checks", 10000)
            time.sleep(1)
            rss = memory_of(s)
            rows.append(
                Row(label, target, value=rss[0] / MIB, rss=rss, figure=f"{rss[0] / MIB:.1f} MiB")
            )
            if label == name:
                s.stop()
                start_ms = timed_start(s)
        rows[-1].p50 = f"started in {start_ms:.0f} ms"
    return rows
