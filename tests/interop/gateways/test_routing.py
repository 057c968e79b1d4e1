"""Every gateway routes the requests of table.py as expected, and follows its changes.

The selected gateways run concurrently against one server. FEATURE_TABLE=FILE writes the results
as a Markdown table.
"""

import contextlib
import os
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.interop.gateways import table
from tests.interop.gateways.gateway import Gateway, page
from tests.interop.gateways.services import GrpcService
from tests.interop.gateways.variants import VARIANTS
from tests.support.harness import TIMEOUT_S, until
from tests.support.pki import Pki

pytestmark = pytest.mark.ci

SETTLE_S = 30  # a gateway may apply parts of a configuration later than its first route
INSTANCES = [*table.SERVICES, *(instance for step in table.STEPS for instance in step.register)]
SERVICE_OF = {instance.id: instance.service for instance in INSTANCES}

every_gateway = pytest.mark.parametrize(
    "variant",
    [pytest.param(v, marks=[] if v.from_debian else [pytest.mark.extra]) for v in VARIANTS],
    ids=str,
)


@dataclass
class Run:
    """A gateway and its results."""

    gateway: Gateway
    title: str
    start_error: str = ""
    request_errors: list = field(default_factory=list)
    change_errors: list = field(default_factory=list)
    cells: dict = field(default_factory=dict)  # of the feature table, by request


def start_backends(create_backend, certificate, cleanup):
    """Start a service for each instance and each second port. Return the ports by name."""
    kinds = {instance.id: instance.kind for instance in INSTANCES}
    kinds.update({instance.second: "http" for instance in INSTANCES if instance.second})
    ports = {}
    for name, kind in kinds.items():
        if kind == "grpc":
            service = GrpcService(name)
            cleanup.callback(service.stop)
        else:
            service = create_backend(name, certificate if kind == "https" else None)
        if name == "named":  # its address is localhost
            service.listen_on_ipv6()
        ports[name] = service.port
    return ports


def register(node, instance, ports):
    body = {
        "Name": instance.service,
        "ID": instance.id,
        "Address": "127.0.0.1",
        "Port": ports[instance.id],
        "Meta": {f"route-{name}": line for name, line in instance.routes.items()},
        **instance.more,
    }
    if instance.second:
        body["Ports"] = [
            {"Name": "http", "Port": body.pop("Port"), "Default": True},
            {"Name": "admin", "Port": ports[instance.second]},
        ]
    node.put("/v1/agent/service/register", body)


def apply_step(node, step, ports):
    for instance in step.register:
        register(node, instance, ports)
        for name, line in instance.routes.items() if step.pins else ():
            node.put(f"/v1/routes/service/{instance.service}/{name}", line)
    for service_id in step.passes:
        node.put(f"/v1/agent/check/pass/service:{service_id}")
    for service_id in step.deregister:
        service = node.get(f"/v1/agent/service/{service_id}")["Service"]
        node.put(f"/v1/agent/service/deregister/{service_id}")
        node.delete(f"/v1/kv/routes/{service}/?recurse")
        node.delete(f"/v1/routes/claims/{service}")


def is_expected(result, request):
    """A request may expect one instance, or any instance of a service."""
    instance, _, rest = str(result).partition(" ")
    return result in request.wants or f"{SERVICE_OF.get(instance)} {rest}" in request.wants


def send(gateway, request):
    """Return the result of a request, or None if the request does not apply to the gateway."""
    try:
        return gateway.answer(request)
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def send_until_expected(gateway, request, timeout_s=TIMEOUT_S):
    """Repeat a request until its result is as expected or time is up. Return the last result."""
    results = []

    def done():
        results.append(send(gateway, request))
        return results[-1] is None or is_expected(results[-1], request)

    with contextlib.suppress(AssertionError):
        until(request.name, done, timeout_s)
    return results[-1]


def describe(request, result):
    target = f"{request.method} {request.host}{request.path}"
    return f"{request.name}: {target} returned {result!r}, expected one of {request.wants!r}"


def limitation_error(gateway, request, result):
    """Check a request that the table lists as unsupported. Return the problem, or None."""
    reason = request.cannot[gateway.name]
    if is_expected(result, request):
        return f'{request.name}: it works, but the table says "{reason}"'
    feature, colon, _ = reason.partition(":")
    if colon and feature.split("=")[0] not in (lossy := gateway.lossy(gateway.registry)):
        return f'{request.name}: X-Route-Lossy lacks "{feature}": {lossy}'
    if colon and f"`{feature}" not in page(gateway.page or gateway.name):
        return f"{request.name}: the gateway's page does not mention `{feature}`"
    return None


def start_gateway(run, node, folder):
    try:
        run.gateway.start(node, folder)
        run.title = f"{run.gateway.name} {run.gateway.version()}".strip()
    except Exception:
        run.start_error = traceback.format_exc()


def check_requests(run):
    gateway, first = run.gateway, table.REQUESTS[0]
    if not is_expected(result := send_until_expected(gateway, first), first):
        run.request_errors.append(f"the first routes did not arrive: {describe(first, result)}")
    settled = time.monotonic() + SETTLE_S
    for index, request in enumerate(table.REQUESTS):
        unsupported = gateway.name in request.cannot
        timeout_s = 0 if unsupported else settled - time.monotonic()
        result = send_until_expected(gateway, request, timeout_s)
        if result is None:
            continue
        if unsupported:
            cell, error = "no", limitation_error(gateway, request, result)
        elif is_expected(result, request):
            cell, error = "yes", None
        else:
            cell, error = "FAIL", describe(request, result)
        run.cells[index] = cell
        if error:
            run.request_errors.append(error)


def check_change(run, step):
    for request in step.then:
        result = send_until_expected(run.gateway, request)
        if result is not None and not is_expected(result, request):
            run.change_errors.append(f"{step.name}, {describe(request, result)}")


def feature_table(runs):
    rows = [["request", "result", *(run.title for run in runs)], ["---"] * (len(runs) + 2)]
    notes = []
    for index, request in enumerate(table.REQUESTS):
        title = f"{request.name}: `{request.method} {request.host}{request.path}`"
        expected = " or ".join(map(str, request.wants))
        rows.append([title, expected, *(run.cells.get(index, "") for run in runs)])
        notes += [f"- {request.name}: {name}: {why}" for name, why in request.cannot.items()]
    return "\n".join([*(f"| {' | '.join(row)} |" for row in rows), "", *notes, ""])


@pytest.fixture(scope="module")
def runs(request, module_server, module_backend, tmp_path_factory):
    """Run the whole table through the gateways of the selected tests. Return a Run for each."""
    tests = [item for item in request.session.items if item.module is request.module]
    selected = dict.fromkeys(test.callspec.params["variant"] for test in tests)
    runs = {v: Run(v.driver(v.program), v.label) for v in selected if v.program}
    if not runs:
        return runs
    node, directory = module_server(), tmp_path_factory.mktemp("gateways")
    pki = Pki(node.binary, str(directory / "pki"))
    with contextlib.ExitStack() as cleanup, ThreadPoolExecutor(len(runs)) as pool:
        ports = start_backends(module_backend, pki.server, cleanup)
        for run in runs.values():
            run.gateway.ca_file = pki.ca
            cleanup.callback(run.gateway.stop)
        # The gateways start before any route exists, as in a new installation.
        list(pool.map(lambda v: start_gateway(runs[v], node, directory / v.label), runs))
        started = [run for run in runs.values() if not run.start_error]
        for instance in table.SERVICES:
            register(node, instance, ports)
        list(pool.map(check_requests, started))
        for step in table.STEPS:
            apply_step(node, step, ports)
            list(pool.map(check_change, started, [step] * len(started)))
    if path := os.environ.get("FEATURE_TABLE"):
        Path(path).write_text(feature_table(started))
    return runs


@pytest.fixture
def run(runs, variant):
    variant.require()
    print(runs[variant].gateway.log())
    assert not runs[variant].start_error, f"{variant} did not start:\n{runs[variant].start_error}"
    return runs[variant]


@every_gateway
def test_requests_are_routed(run):
    assert not run.request_errors, "\n".join(run.request_errors)


@every_gateway
def test_changes_are_applied(run):
    assert not run.change_errors, "\n".join(run.change_errors)
