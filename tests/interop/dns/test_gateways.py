"""Gateways and resolvers that know a service only by its DNS name follow its instances.

All programs run at the same time, so that the tests wait only once for each change.
"""

import contextlib
import http.client
import http.server
from types import SimpleNamespace

import pytest

from tests.interop.dns.programs import AddressHandler, Dnsmasq, Haproxy, Nginx, Prometheus, Unbound
from tests.support.harness import until
from tests.support.ports import free_ports, free_subnet
from tests.system.dns.helpers import NEEDS_PRIVILEGES, can_replace_resolv_conf, register, serving

pytestmark = [pytest.mark.release, pytest.mark.long]

TIMEOUT_S = 20  # for each change; all programs query at least once per second
HAPROXIES = {
    "haproxy-udp-512": ("udp", 512),
    "haproxy-udp-8192": ("udp", 8192),
    "haproxy-tcp-8192": ("tcp", 8192),
}
GATEWAYS = [*HAPROXIES, "nginx", "unbound", "dnsmasq", "prometheus"]
# For each step: the new status of some instances (None deregisters), and the healthy instances.
STEPS = {
    "two-instances": ({0: "passing", 1: "passing"}, [0, 1]),
    "third-registers": ({2: "passing"}, [0, 1, 2]),
    "one-fails": ({1: "critical"}, [0, 2]),
    "one-recovers-one-deregisters": ({1: "passing", 0: None}, [1, 2]),
}


def create_gateways(directory, dns_port, backend_port):
    kinds = {name: (Haproxy, *options) for name, options in HAPROXIES.items()}
    kinds.update(nginx=(Nginx, backend_port), unbound=(Unbound,), dnsmasq=(Dnsmasq,))
    if can_replace_resolv_conf():
        kinds["prometheus"] = (Prometheus,)
    return {
        name: kind(directory / name, dns_port, *options) for name, (kind, *options) in kinds.items()
    }


def wait_for_targets(gateways, expected):
    """Return each gateway's targets, or its error, once all are as expected or the time is over."""
    seen = dict.fromkeys(gateways)

    def all_match():
        for name, gateway in gateways.items():
            try:
                if seen[name] != expected:
                    seen[name] = gateway.targets()
            except (OSError, ValueError, KeyError, http.client.HTTPException) as error:
                seen[name] = repr(error)  # it may still be starting
        return all(targets == expected for targets in seen.values())

    with contextlib.suppress(AssertionError):  # each gateway's own test reports the mismatch
        until("the gateways to follow", all_match, TIMEOUT_S)
    return seen


@pytest.fixture(scope="module")
def history(module_server, tmp_path_factory):
    """Perform the steps, and record the expected and the observed targets after each."""
    node = module_server()
    (port,) = free_ports(1)
    subnet = free_subnet()
    addresses = [f"{subnet}{11 + i}" for i in range(3)]
    gateways = create_gateways(tmp_path_factory.mktemp("gateways"), node.dns_port, port)
    history = SimpleNamespace(gateways=gateways, expected={}, seen={})
    with contextlib.ExitStack() as running:
        for address in addresses:
            backend = http.server.ThreadingHTTPServer((address, port), AddressHandler)
            running.enter_context(serving(backend))
        for gateway in gateways.values():
            running.enter_context(gateway)
        for step, (changes, healthy) in STEPS.items():
            for i, status in changes.items():
                if status:
                    service = {"Service": "web", "Port": port, "Address": addresses[i]}
                    register(node, f"n{i}", f"10.0.0.{i}", service, status)
                else:
                    node.put("/v1/catalog/deregister", {"Node": f"n{i}"})
            history.expected[step] = {f"{addresses[i]}:{port}" for i in healthy}
            history.seen[step] = wait_for_targets(gateways, history.expected[step])
        yield history


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("name", GATEWAYS)
def test_gateway_follows_the_instances(history, name, step):
    if name not in history.gateways:
        pytest.skip(NEEDS_PRIVILEGES)
    assert history.seen[step][name] == history.expected[step], history.gateways[name].log()


@pytest.mark.parametrize("name", HAPROXIES)
def test_haproxy_counts_no_invalid_response(history, name):
    counters = history.gateways[name].resolver_counters()
    assert counters["valid"] > 0
    for error in ("invalid", "too_big", "truncated", "any_err", "cname_error"):
        assert counters[error] == 0, error
