"""The clients of the soak test that write keys, look up services and change tokens."""

import collections
import contextlib
import itertools
import random
import threading
import time
import uuid

import dns.edns
import dns.exception
import dns.rcode

from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.topology import READ_CATALOG, attempt, succeed

UNAVAILABLE = (500, 503)
KEYS_PER_WRITER = 5000  # a writer needs 250 s or more for all, which is longer than a round
WRITE_PAUSE_S = 0.05
# The manual promises "about one round trip" for a secondary datacenter.
REVOCATION_LIMIT_S = 2.0
# The consumer statistics grow with each new accessor, and would reach their limit only after hours.
ACCESSORS = 100
LOOKUP = "/v1/health/service/hello?passing"


def is_available(site, node, response):
    """Return whether a valid request has succeeded. Only an outage may prevent that."""
    if response and response.status not in (200, *UNAVAILABLE):
        site.report(f"{node.name} returned {response.status}: {response.text[:200]}")
    return bool(response) and response.status == 200


class Writer:
    """Writes increasing numbers to a ring of keys in one datacenter, through any node."""

    def __init__(self, site, dc, name, secret):
        self.site, self.dc, self.prefix, self.secret = site, dc, f"written/{name}/", secret
        self.numbers = itertools.count(1)
        self.acknowledged = {}  # key -> the last number that was acknowledged
        self.last_verified = 0
        self.paused = threading.RLock()  # no write is in progress while another thread holds it
        site.repeat(WRITE_PAUSE_S, self._write)

    def _write(self):
        with self.paused:
            number, node = next(self.numbers), random.choice(self.site.nodes)
            key = f"{self.prefix}{number % KEYS_PER_WRITER}"
            path = f"/v1/kv/{key}?dc={self.dc.name}&flags={number}"
            response = attempt(node, "PUT", path, random.randbytes(200), self.secret, timeout_s=1.0)
            if is_available(self.site, node, response) and response.body == b"true":
                self.acknowledged[key] = number
                self.site.count("writes acknowledged")
            else:
                self.site.count("writes failed")

    def stored(self, node):
        path = f"/v1/kv/{self.prefix}?recurse&consistent"
        return {entry["Key"]: entry["Flags"] for entry in succeed([node], "GET", path).json()}

    def verify(self):
        with self.paused:
            expected = dict(self.acknowledged)
        for server in self.dc.servers:
            stored = self.stored(server)
            lost = [key for key, number in expected.items() if stored.get(key, 0) < number]
            if lost:
                self.site.report(f"{server.name} lacks {len(lost)} writes, such as {lost[0]}")
        self.site.count("writes verified", sum(n > self.last_verified for n in expected.values()))
        self.last_verified = max(expected.values())


def is_not_ready(response):
    """Return whether an agent has refused a DNS query because it is starting or stopping."""
    return dns.edns.EDECode.NOT_READY in [getattr(each, "code", None) for each in response.options]


def look_up(site):
    """Look up "hello" by HTTP and DNS. A result may be an error, but may not be empty."""
    node, dc = random.choice(site.nodes), random.choice(site.datacenters)
    path, token = f"{LOOKUP}&dc={dc.name}", site.secrets["reader"]
    for _ in range(2):  # the second request is a blocking query
        response = attempt(node, "GET", path, token=token, timeout_s=1.0)
        if not is_available(site, node, response):
            break
        site.count("HTTP lookups")
        if not response.json():
            site.report(f"{node.name} returned no instance for {path}")
        path += f"&index={response.headers['X-Consul-Index']}&wait=50ms"
    with contextlib.suppress(dns.exception.Timeout, OSError):
        response = node.query(f"hello.service.{dc.name}.consul", "SRV", timeout_s=1.0, use_edns=0)
        if response.answer:
            site.count("DNS lookups")
        elif response.rcode() != dns.rcode.SERVFAIL and not is_not_ready(response):
            code = dns.rcode.to_text(response.rcode())
            site.report(f"{node.name} returned {code} without records for hello in {dc.name}")


class Tokens:
    """Creates tokens, uses them at every node, and revokes them.

    A revoked token must never write in the datacenter that owns it. Other datacenters, stale reads
    and the agents' caches may accept it during a fault, and for REVOCATION_LIMIT_S afterwards.
    """

    def __init__(self, site, service):
        self.path = (
            f"/v1/health/service/{service}?passing&stale"  # both datacenters have the service
        )
        self.site, self.revoked, self.longest_s = site, collections.deque(), 0.0
        self.paused = threading.RLock()  # no token changes while another thread holds it
        self.accessors = collections.defaultdict(
            lambda: itertools.cycle([str(uuid.uuid4()) for _ in range(ACCESSORS)])
        )
        site.grant("revocable", READ_CATALOG + ' key_prefix "revocable" { policy = "write" }')
        site.repeat(1.0, self._change)

    @staticmethod
    def _writes(node, token):
        response = attempt(node, "PUT", "/v1/kv/revocable", b"x", token["SecretID"], 0.5)
        return bool(response) and response.status == 200

    def _reads(self, node, token):
        response = attempt(node, "GET", self.path, None, token["SecretID"], 0.5)
        return bool(response) and response.status == 200 and bool(response.json())

    def _create(self, dc, is_local):
        """Create a token with a new secret. Each scope has its own ring of accessors."""
        accessors = self.accessors[dc.name if is_local else "global"]

        def create():
            body = {"AccessorID": next(accessors), "Local": is_local}
            body["Policies"] = [{"Name": "revocable"}]
            response = attempt(random.choice(dc.servers), "PUT", "/v1/acl/token", body)
            return response and response.status == 200 and response.json()

        return wait_for("a new token", create)

    def _revoke(self, owner, token):
        """Delete the token, or remove its policy."""
        if random.random() < 0.5:
            owner.delete_token(token)
        else:
            succeed(
                owner.servers,
                "PUT",
                f"/v1/acl/token/{token['AccessorID']}",
                {"Local": token["Local"]},
            )
        self.revoked.append((owner, token))
        self.site.count("tokens revoked")

    def _change(self):
        with self.paused:
            dc, is_local = random.choice(self.site.datacenters), random.random() < 0.3
            token, owner = self._create(dc, is_local), dc if is_local else self.site.primary
            for node in self.site.nodes:
                self.site.count("valid tokens accepted", self._reads(node, token))
            self._revoke(owner, token)
            for node in random.sample(owner.nodes, len(owner.nodes)):
                self.site.count("uses of revoked tokens")
                if self._writes(node, token):
                    self.site.report(f"a revoked token has written through {node.name}")
            if len(self.revoked) > ACCESSORS // 2:  # its accessor will soon be needed again
                owner, token = self.revoked.popleft()
                owner.delete_token(token)

    def verify(self):
        """Measure one more revocation, and try the recent ones. No fault may be active."""
        with self.paused:
            token = self._create(self.site.primary, is_local=False)
            for node in self.site.nodes:
                wait_for(f"a new token at {node.name}", lambda node=node: self._reads(node, token))
            self._revoke(self.site.primary, token)
            start = time.monotonic()
            while self.revoked:
                owner, token = self.revoked.pop()
                for node in self.site.nodes:
                    self._wait_refused(node, token, start)
                owner.delete_token(token)

    def _wait_refused(self, node, token, start):
        while True:
            elapsed_s = time.monotonic() - start
            self.site.count("uses of revoked tokens", 2)
            if not (self._reads(node, token) or self._writes(node, token)):
                return
            self.longest_s = max(self.longest_s, elapsed_s)
            if elapsed_s > REVOCATION_LIMIT_S:
                self.site.report(f"{node.name} accepts a revoked token after {elapsed_s:.1f} s")
                return
