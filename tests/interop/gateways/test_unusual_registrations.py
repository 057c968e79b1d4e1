"""Unusual registrations (oddities.py) do not break a gateway's configuration.

The gateway follows all changes, and its validator checks the configuration after each batch. A
rejected batch is reduced to the fewest registrations that are still rejected. The tests run in a
network namespace, because the generated addresses could lead anywhere.

REGISTRATIONS overrides the number of registrations, and REGISTRATION_SEED selects other ones.
"""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.interop.gateways import apisix_sync
from tests.interop.gateways.oddities import PRIORITY_MAX, Registration, registrations
from tests.interop.gateways.play import plain
from tests.interop.gateways.table import DENIED
from tests.interop.gateways.variants import REAL_VARIANTS, expect, get
from tests.support.harness import until
from tests.support.pki import Pki

pytestmark = [pytest.mark.long, pytest.mark.release]

BATCHES = 10
WRITERS = 8
MAX_FINDINGS = 5
HEALTHY = [f"good-{number}" for number in range(10)]
REGISTER = "/v1/agent/service/register"
CASES = [
    *(pytest.param(variant, 300) for variant in REAL_VARIANTS if variant.from_debian),
    *(pytest.param(variant, 10000, marks=pytest.mark.extra) for variant in REAL_VARIANTS),
]


def write(node, items):
    """Write registrations in order. The server may reject one, but only as a client error."""
    for item in items:
        if item.body is not None:
            response = node.request("PUT", REGISTER, item.body)
        else:
            value = item.value.encode("utf-8", "surrogatepass")
            response = node.request("PUT", f"/v1/kv/{item.key}", value)
        assert response.status in (200, 400, 413), f"{item.text()}: {response.text}"


def withdraw(node, item):
    if item.body is None:
        node.request("DELETE", f"/v1/kv/{item.key}")
    else:
        # Some IDs cannot be part of a URL. An instance without metadata and tags has no routes.
        node.request("PUT", REGISTER, {**item.body, "Meta": {}, "Tags": []})


def render_command(gateway, out):
    """Return the gateway's documented command that renders once to out, or None if it has none."""
    for process in gateway.procs:
        args = process.args
        if "-watch" in args:
            end = next(i for i, arg in enumerate(args) if i > 2 and not arg.startswith("-")) + 1
            once = [arg for arg in args[:end] if arg != "-watch"]
            return [f"-out={out}" if arg.startswith("-out=") else arg for arg in once]
    if gateway.as_file:
        return [gateway.binary, "routes", "render", f"-out={out}", gateway.as_file]
    return None


def validation_error(gateway, node):
    """Render the server's routes. Return the errors of that and of the validator, if any."""
    out = gateway.path(f"candidate.{node.http_port}")
    command = render_command(gateway, out)
    if command is None:
        return None
    env = gateway.environment() | {"CONSUL_HTTP_ADDR": node.http_address}
    result = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        return result.stderr or f"exit status {result.returncode}"
    return gateway.check(out)


def minimize(items, is_rejected):
    """Return a minimal part of the items that is still rejected (Zeller's ddmin)."""
    parts = 2
    while len(items) > 1:
        size = -(-len(items) // parts)
        candidates = [items[:i] + items[i + size :] for i in range(0, len(items), size)]
        smaller = next(filter(is_rejected, candidates), None)
        if smaller is not None:
            items, parts = smaller, max(parts - 1, 2)
        elif parts >= len(items):
            break
        else:
            parts = min(2 * parts, len(items))
    return items


def find_causes(gateway, create_server, batch, written):
    """Return the fewest registrations that the gateway rejects on an otherwise empty server."""

    def is_rejected(items):
        empty = create_server()
        write(empty, items)
        error = validation_error(gateway, empty)
        empty.stop()
        return bool(error)

    suspects = next(filter(is_rejected, (batch, written)), None)
    return minimize(suspects, is_rejected) if suspects else []


@pytest.mark.parametrize(("variant", "count"), CASES, ids=str)
def test_gateway_tolerates_unusual_registrations(
    network, server, backend, gateway, tmp_path, count
):
    def healthy(name, options=""):
        route = {"route-x": f"/good/{name} prio={PRIORITY_MAX} {options}"}
        address = {"Address": "127.0.0.1", "Port": backend(name).port}
        return Registration({"Name": name, "ID": name, **address, "Meta": route})

    seed = int(os.environ.get("REGISTRATION_SEED", "1"))
    items = registrations(seed, int(os.environ.get("REGISTRATIONS", count)))
    node = server()
    write(node, [*map(healthy, HEALTHY), healthy("guarded", "auth=required")])
    gateway.ca_file = Pki(node.binary, str(tmp_path / "pki")).ca
    gateway.start(node, tmp_path / "gateway")

    findings, written = [], []
    size = -(-len(items) // BATCHES)
    with ThreadPoolExecutor(WRITERS) as pool:
        for start in range(0, len(items), size):
            batch = items[start : start + size]
            list(pool.map(write, [node] * WRITERS, [batch[i::WRITERS] for i in range(WRITERS)]))
            written += batch
            # The causes are withdrawn, so that they do not hide other findings.
            while len(findings) < MAX_FINDINGS and (error := validation_error(gateway, node)):
                causes = find_causes(gateway, server, batch, written)
                findings.append("\n    ".join([error[-500:], *(item.text() for item in causes)]))
                for item in causes:
                    withdraw(node, item)
                batch = [item for item in batch if item not in causes]
                written = [item for item in written if item not in causes]
    instances, routes = len(node.get("/v1/agent/services")), len(node.get("/v1/routes"))
    print(f"seed {seed}: {instances} instances, {routes} routes")
    assert not findings, "the gateway rejected its configuration:\n" + "\n".join(findings)

    write(node, [healthy("late")])
    if isinstance(gateway, apisix_sync.Driver):
        # After each write, the next request makes APISIX rebuild its router and delays the sync.
        log = tmp_path / "gateway/sync.log"
        while "Created routes/late.x" not in (seen := log.read_text()):
            time.sleep(1)  # lets the sync write some routes
            until("a new route", lambda: log.read_text().count("Created") > seen.count("Created"))
    for name in ["late", *HEALTHY]:
        expect(gateway, get(f"/good/{name}"), f"{name} /good/{name}")
    assert plain(gateway.port, get("/good/guarded"), {}) in DENIED
