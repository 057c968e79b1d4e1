"""Lookups of a service with a traffic split, beside those of an equal service without one."""

import functools
import json

from tests.bench.cases import case, registration
from tests.bench.kit import Bench, Row, register
from tests.bench.rounds import BRIEFLY, alternate, checked, ratio

SERVICES = {"with": "web", "without": "api"}  # their responses have the same size
SPLIT = {"Splits": [{"Tag": "v2", "Weight": 95}, {"Tag": "v3", "Weight": 5}], "Lookups": True}
A, SRV = 1, 33


def beside_no_split(kind: str, count: int, qtype: int | None) -> None:
    """Add a case for DNS, or for health/service if qtype is None. One instance is the canary."""

    @case(f"split-{kind}", "≥ 0.9")
    def measure(bench: Bench, name: str, target: str) -> list[Row]:
        """The rate with a split for lookups, divided by the rate without one."""
        with bench.server() as server:
            for service in SERVICES.values():
                for number in range(count):
                    register(server, registration(number, "v2" if number else "v3", service))
            server.put("/v1/routes/split/web", json.dumps(SPLIT))

            def rate(service: str) -> float:
                if qtype is None:
                    path = f"/v1/health/service/{service}?passing"
                    args = ["http", "-a", server.http_port, "-c", 32, "-u", path]
                else:
                    args = ["dns", "-a", server.dns_port, "-c", 16, "-W", 6, "-E", 4096]
                    args += ["-q", f"{service}.service.consul", "-y", qtype]
                return checked(bench.load(*args, *BRIEFLY))

            loads = {f"{name}-{k}": functools.partial(rate, each) for k, each in SERVICES.items()}
            split, plain = alternate(bench, loads, "/s").values()
        return [split, plain, ratio(f"{name}-vs-without", split, plain, target)]


beside_no_split("a-3", 3, A)
beside_no_split("srv-3", 3, SRV)
beside_no_split("srv-50", 50, SRV)
beside_no_split("health-3", 3, None)
