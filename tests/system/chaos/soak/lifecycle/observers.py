"""The clients that look up all services at every node and at the gateway, twice a second."""

import collections
import contextlib
import math
import time

import dns.exception
import dns.rcode

from tests.system.chaos.deployment import CONNECTION_ERRORS, request
from tests.system.chaos.soak.lifecycle.truth import View
from tests.system.chaos.soak.topology import attempt

PAUSE_S, TIMEOUT_S = 0.5, 2.0
ROUTED = ("web", "pay", "shop", "hello", "orders")
SERVICES = {"dc1": ("api", *ROUTED), "dc2": ("api", "web")}
REMOTE_SERVICE = "web"
GATEWAY = View("gateway", "edge-1")


def distinct(addresses):
    """Return a set in which a repeated address is a further, unknown instance."""
    counts = collections.Counter(addresses)
    return {*counts, *(f"{address} twice" for address, count in counts.items() if count > 1)}


def look_up_by_http(node, dc, service, secret):
    path = f"/v1/health/service/{service}?passing&dc={dc}"
    response = attempt(node, "GET", path, token=secret, timeout_s=TIMEOUT_S)
    if not response or response.status != 200:
        return f"{response.status} {response.text[:200]}" if response else "no response"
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
    def __init__(self, site, truth, gateway):
        self.site, self.truth, self.gateway = site, truth, gateway
        self.observed_since = dict.fromkeys(site.nodes, 0.0)

    def start(self):
        for node in self.site.nodes:
            self.site.repeat(PAUSE_S, self._look_up, node)
        self.site.repeat(PAUSE_S / 2, self._read_gateway)
        for service in ROUTED:
            self.site.repeat(PAUSE_S / 2, self._send_requests, service)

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
                    found = look_up(node, dc, service, self.site.secrets["reader"])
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

    def _get(self, path):
        try:
            return request(self.gateway.address, "GET", path, timeout_s=15)[:2]
        except CONNECTION_ERRORS as error:
            return None, repr(error).encode()

    def _send_requests(self, service):
        """A request may fail only while the gateway's instances of the service are changing."""
        started = time.monotonic()
        status, body = self._get(f"/{service}/you")
        self.site.count("gateway requests")
        if status != 200 or not body.lower().startswith(service.encode()):
            self.site.count("gateway requests that failed")
            self._read_gateway()
            if status == 200 or self.truth.is_steady(GATEWAY, "dc1", service, started):
                self.site.report(f"the gateway returned {status} for {service}: {body[:100]}")
        if service != "hello":
            self.site.count("requests for protected paths")
            if self._get(f"/{service}/admin/users")[0] == 200:
                self.site.report(f"the gateway has served /{service}/admin/ without credentials")
