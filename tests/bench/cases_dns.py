"""DNS queries, and the same queries against Knot for comparison."""

import os
import shutil
import subprocess
import tempfile

import dns.exception
import dns.message
import dns.query
import dns.rcode

from tests.bench.cases import case, instances, registration
from tests.bench.kit import (
    Row,
    micro,
)
from tests.bench.rounds import BRIEFLY, alternate, checked, ratio
from tests.support.harness import until
from tests.support.ports import free_ports


def dns_case(kind, qtype, question, *expect, least=None):
    @case(f"dns-{kind}", f"≥ {least:,} /s" if least else "")
    def measure(bench, name, target):
        """96 queries on their way, from 16 ports. The target for CPU has a row of its own."""
        with bench.server() as s:
            instances(s, 3)
            r = bench.load(
                "dns",
                "-a",
                s.dns_port,
                "-p",
                s.process.pid,
                "-c",
                16,
                "-W",
                6,
                "-q",
                question,
                "-y",
                qtype,
                *expect,
                *bench.timed(),
            )
            rows = [Row.of(name, target, r, s)]
        if least and not rows[0].wrong:
            rows.append(
                Row(
                    name + "-cpu",
                    "≤ 12 µs",
                    value=r["cpu_us"],
                    cpu=micro(r["cpu_us"]),
                    figure=micro(r["cpu_us"]),
                )
            )
        return rows


dns_case("srv", 33, "web.service.consul", "-l", 3, least=100000)
dns_case("a", 1, "web.service.consul", "-l", 3, least=100000)
dns_case("nxdomain", 1, "none-{n}.service.consul", "-s", 3, "-l", 0)


class Knot:
    """Debian's Knot serving the same answers as a zone, on a port of its own: what an authoritative
    server needs for a query on this machine."""

    def __init__(self, bench, count):
        self.dir = tempfile.mkdtemp(prefix="knot-", dir=bench.folder)
        self.port = free_ports(1)[0]
        lines = [
            "$ORIGIN consul.",
            "$TTL 0",
            "@ SOA ns hostmaster 1 3600 600 86400 0",
            "@ NS ns",
            "ns A 127.0.0.1",
        ]
        for n in range(count):
            ip = registration(n)["Service"]["Address"]
            target = bytes(int(part) for part in ip.split(".")).hex() + ".addr.dc1"
            lines += [
                f"web.service A {ip}",
                f"web.service SRV 1 1 8080 {target}",
                f"{target} A {ip}",
            ]
        with open(os.path.join(self.dir, "consul.zone"), "w") as f:
            f.write("\n".join(lines) + "\n")
        with open(os.path.join(self.dir, "knot.conf"), "w") as f:
            f.write(
                f"server:\n  listen: 127.0.0.1@{self.port}\n  rundir: {self.dir}\n"
                f"  udp-max-payload: 4096\n"
                f"database:\n  storage: {self.dir}\n"
                f"zone:\n  - domain: consul.\n    storage: {self.dir}\n"
                f"    file: consul.zone\n"
            )

    def __enter__(self):
        with open(os.path.join(self.dir, "log"), "wb") as log:
            self.proc = subprocess.Popen(
                ["knotd", "-c", os.path.join(self.dir, "knot.conf")],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        try:
            until("a response from Knot", self.responds, 10)
        except BaseException:
            self.__exit__()
            raise
        return self

    def responds(self):
        query = dns.message.make_query("ns.consul", "A")
        try:
            response = dns.query.udp(query, "127.0.0.1", port=self.port, timeout=0.2)
        except dns.exception.Timeout:
            return False
        return response.rcode() == dns.rcode.NOERROR

    def __exit__(self, *_):
        self.proc.terminate()
        self.proc.wait()
        shutil.rmtree(self.dir, ignore_errors=True)


def beside_knot(kind, count, qtype, question, *expect):
    @case(f"knot-{kind}", "≥ 1")
    def measure(bench, name, target):
        """The CPU time for a query, and Knot's divided by Rollcall's."""
        if shutil.which("knotd") is None:
            return [Row(name, target, figure="no knotd")]
        args = ("-c", 16, "-W", 6, "-E", 4096, "-q", question, "-y", qtype, *expect, *BRIEFLY)

        def cpu_us(port, pid):
            return lambda: checked(bench.load("dns", "-a", port, "-p", pid, *args), "cpu_us")

        with bench.server() as s, Knot(bench, count) as k:
            instances(s, count)
            loads = {
                f"{name}-rollcall": cpu_us(s.dns_port, s.process.pid),
                f"{name}-knot": cpu_us(k.port, k.proc.pid),
            }
            ours, theirs = alternate(bench, loads, "µs").values()
        return [ours, theirs, ratio(f"{name}-vs-knot", theirs, ours, target)]


beside_knot("a-3", 3, 1, "web.service.consul", "-l", 3)
beside_knot("srv-3", 3, 33, "web.service.consul", "-l", 3)
beside_knot("a-50", 50, 1, "web.service.consul", "-l", 50)
beside_knot("srv-50", 50, 33, "web.service.consul", "-l", 50)
beside_knot("nxdomain", 3, 1, "none-{n}.service.consul", "-s", 3, "-l", 0)
