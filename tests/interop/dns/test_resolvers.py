"""Each configuration of docs/guides/dns-forwarding.md returns the registered instances.

The same lookups run against the Consul that CONSUL names. Each one that works there must work
with Rollcall.
"""

import collections
import contextlib
import functools
import ipaddress
import itertools
import os
import subprocess
from typing import NamedTuple

import pytest

from tests.interop.dns import guide
from tests.interop.dns.guide_proxies import PORT, GuideHaproxy, GuideNginx
from tests.interop.dns.guide_site import (
    COMPILERS,
    DNS_CONFIG,
    OUTSIDE_ADDRESSES,
    OUTSIDE_HOST,
    running_site,
)
from tests.support.harness import until
from tests.support.programs import conda_program, require

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.downloads]

ADMIN_PORT = 9090
MUSL_ADDRESSES_MAX = 48
NODE_ADDRESS = "10.3.0.2"
# For each service: the registered addresses, and the IP addresses that they resolve to.
SMALL = {
    "ipv4": (["10.1.0.1", "10.1.0.2"],) * 2,
    "ipv6": (["2001:db8:1::1", "2001:db8:1::2"],) * 2,
    "node": ([""], [NODE_ADDRESS]),
    "outside": ([OUTSIDE_HOST], OUTSIDE_ADDRESSES),
    "inside": (["app2.node.consul"], [NODE_ADDRESS]),
}
LARGE = {
    f"large{size}": ([str(ipaddress.ip_address("10.4.0.1") + n) for n in range(size)],) * 2
    for size in (40, 300)
}
SERVICES = SMALL | LARGE
HOST_NAMES = ("outside", "inside")
CLIENTS = [
    *(f"{resolver}/{libc}" for resolver in guide.ALL_RESOLVERS for libc in COMPILERS),
    "haproxy",
    "nginx",
    "nginx-srv",
]
# A proxy gets this long for all results. With Consul, some never become right.
PROXY_TIMEOUT_S = {"rollcall": 60, "consul": 15}


class Lookup(NamedTuple):
    kind: str
    name: str
    service: str
    port: int = PORT
    is_partial: bool = False  # any subset of the instances is right
    follows_address_lookup: bool = False

    def expected(self):
        addresses = SERVICES[self.service][1]
        if self.kind == "SRV":
            return sorted(f"{address}#{self.port}" for address in addresses)
        families = {"A": [False], "AAAA": [True], "BOTH": [False, True]}[self.kind]
        return sorted(address for address in addresses if (":" in address) in families)

    def is_right(self, result):
        if self.is_partial:
            return 0 < len(result) == len(set(result) & set(self.expected()))
        return result == self.expected()


def small_lookups():
    """SRV comes first, because a caching resolver applies a CNAME to all types."""
    for service in SMALL:
        for name in (service, f"_{service}._tcp"):
            yield Lookup("SRV", f"{name}.service.consul", service)
            yield Lookup("SRV", f"{name}.query.consul", service)
            yield Lookup("SRV", f"{name}.service.admin.port.consul", service, ADMIN_PORT)
        yield Lookup("SRV", f"v1.{service}.service.dc1.consul", service)
    for service in SMALL:
        for kind in ("A", "AAAA", "BOTH"):
            yield Lookup(kind, f"{service}.service.consul", service)
        yield Lookup("BOTH", f"{service}.query.consul", service)
        yield Lookup("BOTH", f"{service}.service.admin.port.dc1.dc.consul", service)
        yield Lookup("A", f"{service}.service.dc1.consul", service)
        yield Lookup("SRV", f"{service}.service.dc1.consul", service, follows_address_lookup=True)


def large_lookups(kinds, is_partial):
    names = {"SRV": "_{}._tcp.service.consul", "BOTH": "{}.service.consul"}
    return [
        Lookup(kind, names[kind].format(service), service, is_partial=is_partial)
        for kind in kinds
        for service in LARGE
    ]


# For each phase: the agent's settings, and the lookups.
PHASES = {
    "default": ({}, [*small_lookups(), *large_lookups(["SRV", "BOTH"], is_partial=True)]),
    "truncate": (
        guide.agent_settings("enable_truncate"),
        large_lookups(["SRV", "BOTH"], is_partial=False),
    ),
    "limit": (guide.agent_settings("a_record_limit"), large_lookups(["BOTH"], is_partial=True)),
}


@functools.cache
def musl_uses_tcp():
    command = ["dpkg-query", "--show", "--showformat=${source:Upstream-Version}", "musl"]
    version = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return tuple(map(int, version.split("."))) >= (1, 2, 4)


def is_documented_limit(client, phase, lookup):
    """Return whether the guide says that this lookup can miss instances."""
    if lookup.service in LARGE:
        if not client.endswith("/musl") or phase == "limit":
            return False
        needs_too_many = not lookup.is_partial and len(lookup.expected()) > MUSL_ADDRESSES_MAX
        return not musl_uses_tcp() or (lookup.kind != "SRV" and needs_too_many)
    if lookup.kind != "SRV" or lookup.service not in HOST_NAMES or lookup.name.startswith("_"):
        return False
    is_cached = client.startswith(guide.CACHING_STUB) and lookup.follows_address_lookup
    return is_cached or client.startswith("unbound-strict")


def populate(registry, has_named_ports):
    ports = [
        {"Name": "http", "Port": PORT, "Default": True},
        {"Name": "admin", "Port": ADMIN_PORT},
    ]
    for name, (addresses, _) in SERVICES.items():
        for n, address in enumerate(addresses):
            instance = {"Service": name, "ID": f"{name}-{n}", "Address": address, "Tags": ["v1"]}
            instance |= {"Ports": ports} if has_named_ports else {"Port": PORT}
            body = {"Node": "app2", "Address": NODE_ADDRESS, "Service": instance}
            registry.put("/v1/catalog/register", body)
        registry.call("POST", "/v1/query", {"Name": name, "Service": {"Service": name}})


def ask_resolvers(site, lookups):
    for resolver in guide.ALL_RESOLVERS:
        site.use_resolver(resolver)
        for lookup in lookups:
            for libc in COMPILERS:
                yield f"{resolver}/{libc}", lookup, site.lookup(libc, lookup.kind, lookup.name)


def ask_proxy(client, proxy, lookups, timeout_s):
    def finished():
        results[:] = proxy.results()
        return all(map(is_right_for, [client] * len(lookups), lookups, results))

    results = [["no result"]] * len(lookups)
    with proxy, contextlib.suppress(AssertionError):  # the client's own test reports the mismatch
        until(f"{client} to resolve the names", finished, timeout_s, interval_s=0.5)
    print(proxy.log())
    for lookup, result in zip(lookups, results, strict=True):
        yield client, lookup, result


def ask_proxies(directory, new_nginx, lookups, timeout_s):
    srv = [lookup for lookup in lookups if lookup.kind == "SRV" and lookup.name.startswith("_")]
    addresses = [lookup for lookup in lookups if lookup.kind == "BOTH"]
    for client, create, own, options in (
        ("haproxy", GuideHaproxy, srv + addresses, ()),
        ("nginx", GuideNginx, addresses, ()),
        ("nginx-srv", GuideNginx, srv if new_nginx else [], (new_nginx,)),
    ):
        if own:
            proxy = create(directory / client, [lookup[:2] for lookup in own], *options)
            yield from ask_proxy(client, proxy, own, timeout_s)


def is_right_for(client, lookup, result):
    if client == "haproxy" and lookup.service == "outside":  # it uses one address of a host
        return len(result) >= 1 and set(result) <= set(lookup.expected())
    return lookup.is_right(result)


@pytest.fixture(scope="module")
def new_nginx():
    """The path of an nginx that reads SRV records, or None. Only its own tests are skipped."""
    with contextlib.suppress(pytest.skip.Exception):
        return conda_program("nginx_new")
    return None


@pytest.fixture(scope="module")
def run_lookups(new_nginx, module_server, tmp_path_factory):
    """A function that starts a registry, and returns results[client][phase, lookup]."""

    def run(product, **options):
        config = {**DNS_CONFIG, "disable_update_check": True}
        registry = module_server(config=config, host=guide.SERVERS[0], **options)
        has_named_ports = product == "rollcall"  # Consul has them since 1.22
        populate(registry, has_named_ports)
        results = collections.defaultdict(dict)
        for phase, (settings, all_lookups) in PHASES.items():
            lookups = [each for each in all_lookups if has_named_ports or ".port." not in each.name]
            registry.config.update(settings)
            registry.reload()
            directory = tmp_path_factory.mktemp("proxies")
            for client, lookup, result in itertools.chain(
                ask_resolvers(site, lookups),
                ask_proxies(directory, new_nginx, lookups, PROXY_TIMEOUT_S[product]),
            ):
                results[client][phase, lookup] = result
        registry.kill()
        return results

    with running_site(tmp_path_factory.mktemp("site")) as site:
        yield run


@pytest.fixture(scope="module")
def with_rollcall(run_lookups):
    return run_lookups("rollcall")


@pytest.fixture(scope="module")
def with_consul(run_lookups):
    if not os.environ.get("CONSUL"):
        pytest.skip("CONSUL is not set")
    return run_lookups("consul", binary=require(os.environ["CONSUL"]))


def describe(phase, lookup, result):
    return f"{phase}: {lookup.kind} {lookup.name}: {len(result)} results, {result[:2]}"


def wrong_results(product, results, client):
    """Return a description of each wrong result of the client, and print a summary."""
    own = results[client]
    if client == "nginx-srv" and not own:
        pytest.skip("not installed: nginx_new")
    wrong = {
        (phase, lookup): describe(phase, lookup, result)
        for (phase, lookup), result in own.items()
        if not is_right_for(client, lookup, result)
    }
    assert own
    subsets = [len(result) for (_, lookup), result in own.items() if lookup.is_partial]
    summary = f"{product} {client}: {len(own) - len(wrong)} of {len(own)} right, subsets {subsets}"
    print(summary, *wrong.values(), sep="\n  ")
    return wrong


@pytest.mark.parametrize("client", CLIENTS)
def test_lookups_return_the_instances(with_rollcall, client):
    wrong = wrong_results("Rollcall", with_rollcall, client)
    assert [text for key, text in wrong.items() if not is_documented_limit(client, *key)] == []


@pytest.mark.parametrize("client", CLIENTS)
def test_lookups_that_work_with_consul_work(with_rollcall, with_consul, client):
    working = with_consul[client].keys() - wrong_results("Consul", with_consul, client).keys()
    wrong = wrong_results("Rollcall", with_rollcall, client)
    assert [text for key, text in wrong.items() if key in working] == []
