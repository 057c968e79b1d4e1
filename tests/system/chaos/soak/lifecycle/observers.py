"""The clients that look up all services at every node, at the gateway and in real callers."""

import collections
import contextlib
import functools
import math
import os
import random
import time

import dns.exception
import dns.rcode

from tests.system.chaos.deployment import CONNECTION_ERRORS
from tests.system.chaos.soak.lifecycle.callers.c_program import CProgram
from tests.system.chaos.soak.lifecycle.callers.grpc_client import GrpcClient
from tests.system.chaos.soak.lifecycle.callers.observer import CallerObserver
from tests.system.chaos.soak.lifecycle.callers.resolver import Resolver
from tests.system.chaos.soak.lifecycle.pairs import PART_OF_SERVICE
from tests.system.chaos.soak.lifecycle.truth import View
from tests.system.chaos.soak.topology import READ_CATALOG, send, succeed

PAUSE_S, TIMEOUT_S = 0.5, 2.0
ROUTED = ("web", "cart", "pay", "shop", "hello", "orders")
SERVICES = {"dc1": ("api", *ROUTED), "dc2": ("api", "web")}
WITH_GRPC = tuple(service for service in ROUTED if service != "hello")
REMOTE_SERVICE = "web"
GATEWAY = View("gateway", "edge-1")


def distinct(addresses):
    """Return a set in which a repeated address is a further, unknown instance."""
    counts = collections.Counter(addresses)
    return {*counts, *(f"{address} twice" for address, count in counts.items() if count > 1)}


def look_up_by_http(node, dc, service, secret):
    path = f"/v1/health/service/{service}?passing&dc={dc}"
    try:
        response = send(node, "GET", path, token=secret, timeout_s=TIMEOUT_S)
    except CONNECTION_ERRORS as error:
        return f"no response ({error!r}, load {os.getloadavg()[0]:.0f})"
    if response.status != 200:
        return f"{response.status} {response.text[:200]}"
    return distinct(
        f"{entry['Service']['Address'] or entry['Node']['Address']}:{entry['Service']['Port']}"
        for entry in response.json()
    )


def look_up_by_dns(node, dc, service, _secret):
    try:
        name = f"{service}.service.{dc}.consul"
        response = node.query(name, "SRV", timeout_s=TIMEOUT_S, use_edns=0, payload=4096)
    except (dns.exception.Timeout, OSError):
        return "no response"
    if response.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        return dns.rcode.to_text(response.rcode())
    addresses = {each.name: each[0].address for each in response.additional if each.rdtype == 1}
    records = (record for each in response.answer for record in each)
    return {f"{addresses.get(record.target)}:{record.port}" for record in records}


class Observers:
    def __init__(self, world):
        self.world, self.site, self.truth = world, world.site, world.truth
        self.gateway, servers = world.gateway, self.site.primary.servers
        self.observed_since = dict.fromkeys(self.site.nodes, 0.0)
        self.callers = []
        self.policies = {}  # service -> a policy of the callers' token
        for service in PART_OF_SERVICE:
            policy = {"Name": f"callers-{service}", "Rules": READ_CATALOG}
            self.policies[service] = succeed(servers, "PUT", "/v1/acl/policy", policy).json()
        links = [{"ID": policy["ID"]} for policy in self.policies.values()]
        self.secret = self.site.primary.create_token(Policies=links)["SecretID"]
        for node in self.site.nodes:
            succeed([node], "GET", "/v1/acl/token/self", token=self.secret)

    def restrict(self, service, rule):
        """Replace the further rule that the callers' token has for a service."""
        policy = self.policies[service]
        body = {"Name": policy["Name"], "Rules": f"{READ_CATALOG} {rule}"}
        succeed(self.site.primary.servers, "PUT", f"/v1/acl/policy/{policy['ID']}", body)

    def start(self):
        for node in self.site.nodes:
            self.site.repeat(PAUSE_S, self._look_up, node)
        self.site.repeat(PAUSE_S / 2, self._read_gateway)
        for service in ROUTED:
            self.site.repeat(PAUSE_S / 2, self._send_requests, service)
        c_program = functools.partial(CProgram, secret=self.secret)
        self.callers += [
            CallerObserver(self, "resolver", Resolver, ROUTED),
            CallerObserver(self, "C library", c_program, ROUTED),
            CallerObserver(self, "C library", c_program, ROUTED, self.site.primary.agents[0]),
        ]

    def start_grpc_client(self):
        create = functools.partial(GrpcClient, secret=self.secret)
        self.callers.append(CallerObserver(self, "gRPC", create, WITH_GRPC))

    def close(self):
        for caller in self.callers:
            caller.close()

    @contextlib.contextmanager
    def skipping(self, node):
        """Send no lookups to a node that clients cannot reach."""
        self.observed_since[node] = math.inf
        try:
            yield
        finally:
            self.observed_since[node] = time.monotonic()

    def skipped_addresses(self):
        return {node.host for node, since in self.observed_since.items() if since == math.inf}

    def _look_up(self, node):
        own = self.site.machines[node].dc.name
        for dc, services in SERVICES.items():
            for service in services if dc == own else [REMOTE_SERVICE]:
                for protocol, look_up in (("HTTP", look_up_by_http), ("DNS", look_up_by_dns)):
                    started = time.monotonic()
                    if started < self.observed_since[node]:
                        return
                    found = look_up(node, dc, service, self.secret)
                    if started >= self.observed_since[node]:
                        self.site.count(f"{protocol} lookups")
                        self.truth.observe(View(protocol, node.name), dc, service, started, found)

    def _read_gateway(self):
        started = time.monotonic()
        with contextlib.suppress(ConnectionResetError):
            backends = self.gateway.backends()
            self.site.count("gateway lookups")
            for service in ROUTED:
                self.truth.observe(GATEWAY, "dc1", service, started, backends.get(service, set()))

    def _send_requests(self, service):
        """A request may fail only while the gateway's instances of the service are changing."""
        started = time.monotonic()
        status, words = self.gateway.get(f"/{service}/you")
        self.site.count("gateway requests")
        if status != 200 or words[0] != service:
            self.site.count("gateway requests that failed")
            self._read_gateway()
            if status == 200 or self.truth.is_steady(GATEWAY, "dc1", service, started):
                self.site.report(f"the gateway returned {status} for {service}: {words[:20]}")
        if service != "hello":
            self._request_protected_path(service, None)
        if host := self.gateway.previews.get(service):
            self._request_preview(service, host)

    def _request_protected_path(self, service, host):
        """An instance must not get an anonymous request for a path that it or a pin protects."""
        pinned = self.gateway.pinned_paths.get(service)
        instances = [i for i in list(self.world.instance_at.values()) if i.service == service]
        running = (each for each in instances if each.process and each.process.returncode is None)
        paths = {pinned, f"/{service}/admin/"}.union(*(each.protected_paths for each in running))
        path = random.choice([path for path in paths if path])
        status, words = self.gateway.get(f"{path}users", host)
        self.site.count("requests for protected paths")
        is_pinned = path == pinned == self.gateway.pinned_paths.get(service)
        if status == 200 and (path in words or is_pinned):
            self.site.report(f"the gateway has served {host or ''}{path} without credentials")

    def _request_preview(self, service, host):
        status, words = self.gateway.get(f"/{service}/you", host)
        self.site.count("requests for previews")
        if status == 200 and "canary" not in words and service in self.gateway.previews:
            self.site.report(f"the preview of {service} has reached {words}")
        self._request_protected_path(service, host)
