"""Reads over HTTPS, by both versions of HTTP, from h2load (Debian: nghttp2-client)."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from typing import Any

from tests.bench.cases import case, instances
from tests.bench.kit import (
    Row,
    Wrong,
    cpu_s,
    memory_of,
    micro,
)
from tests.support.ports import free_ports

AT_ONCE = 32  # requests
# Name, connections, flags. One connection is served by one thread.
ROWS = (("http1", AT_ONCE, ("--h1",)), ("http2", 4, ("-m", str(AT_ONCE // 4))))


def certificate(bench: Any) -> dict[str, str]:
    for what in (["ca", "create"], ["cert", "create", "-server"]):
        subprocess.run(
            [os.path.abspath(bench.binary), "tls", *what],
            cwd=bench.folder,
            check=True,
            capture_output=True,
        )
    start = os.path.join(bench.folder, "dc1-server-consul-0")
    return {"cert_file": f"{start}.pem", "key_file": f"{start}-key.pem"}


@case("read-https", "(shown)")
def read_https(bench: Any, name: str, target: str) -> list[Row]:
    """The ten passing instances of a service, as a client that keeps its connections asks for
    them."""
    h2load = shutil.which("h2load")
    if h2load is None:
        return [Row(name, target, figure="needs h2load")]
    (port,) = free_ports(1)
    rows = []
    with bench.server({"tls": {"https": certificate(bench)}, "ports": {"https": port}}) as s:
        instances(s, 10)
        for version, connections, flags in ROWS:
            before = cpu_s(s.process.pid)
            out = subprocess.run(
                [
                    h2load,
                    "-c",
                    str(connections),
                    "-t",
                    "1",
                    "-D",
                    str(int(bench.seconds)),
                    *flags,
                    f"https://127.0.0.1:{port}/v1/health/service/web?passing",
                ],
                capture_output=True,
                text=True,
                timeout=60,
                check=True,
            ).stdout
            rate = re.search(r"finished in .*?, ([\d.]+) req/s", out)
            done = re.search(r"(\d+) done, (\d+) succeeded, (\d+) failed", out)
            if rate is None or done is None or done[1] != done[2] or done[3] != "0":
                raise Wrong(out)
            value = float(rate[1])
            rows.append(
                Row(
                    f"{name}-{version}",
                    target,
                    value=value,
                    figure=f"{value:,.0f} /s",
                    cpu=micro((cpu_s(s.process.pid) - before) * 1e6 / max(int(done[1]), 1)),
                    rss=memory_of(s),
                )
            )
    return rows
