"""No request crashes a server: every endpoint is called with every method and query parameter."""

import collections
import http.client
import json
import random
import socket
from urllib.parse import quote

import dns.message
import dns.query
import pytest

from tests.support.harness import MANAGEMENT_TOKEN, TIMEOUT_S
from tests.support.ports import free_ports
from tests.system.api import api_samples as samples
from tests.system.api import api_surface as surface

pytestmark = pytest.mark.ci

METHODS = ["GET", "PUT", "POST", "DELETE", "HEAD", "OPTIONS", "PATCH"]
ENDPOINTS = surface.endpoints()
PARAMETERS = surface.parameters()
ENUMERATED = {name: surface.documented_values(name, "query") for name in PARAMETERS}
LISTS = sorted(set(surface.documented_values("kind", "path")))
FORMATS = sorted(set(surface.documented_values("format", "path")))
PARAMETERS_MAX = 64  # API_PARAMS_MAX
JOIN, LEAVE = "/v1/agent/join/", "/v1/agent/leave"
HEADERS = {
    "Accept": "text/event-stream",
    "Accept-Encoding": "gzip",
    "Authorization": "Bearer x",
    "Cache-Control": "max-age=1, stale-if-error=1",
    "Connection": "close",
    "If-None-Match": '"1"',
    "Last-Event-ID": "5",
    "Origin": "http://localhost",
    "Traceparent": f"00-{'1' * 32}-{'2' * 16}-01",
    "X-Forwarded-For": "127.0.0.1",
    "X-Request-Id": "r",
}
# These endpoints create the initial state, in this order.
POPULATED = [
    *(f"/v1/acl/{kind}" for kind in ("policy", "role", "token", "auth-method", "binding-rule")),
    *("/v1/catalog/register", "/v1/agent/service/register", "/v1/agent/check/register"),
    *("/v1/coordinate/update", "/v1/session/create", "/v1/query", "/v1/routes/service/"),
    *("/v1/routes/gateways/", "/v1/event/fire/", "/v1/kv/"),
]


class Sweep:
    """Generates the requests for one server, and counts the responses."""

    def __init__(self, node, seed, target):
        self.node, self.rng, self.target = node, random.Random(seed), target
        self.connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=TIMEOUT_S)
        self.token = node.token
        self.operations = []  # (method, endpoint) pairs that do not return 405
        self.writes = []  # the operations that accept a JSON body
        self.statuses = collections.Counter()
        self.succeeded = set()
        self.ids = collections.defaultdict(lambda: samples.ACCESSOR)
        self.populate(strict=True)
        self.snapshot = node.request("GET", "/v1/snapshot?history").body

    def populate(self, strict=False):
        """Create the objects that requests name, or recreate them after they were deleted."""
        created = self.node.request("PUT", "/v1/session/create", {"NodeChecks": []})
        if created.status == 200:
            self.ids["session"] = created.json()["ID"]
        self.bodies = samples.bodies(self.target, self.ids["session"])
        for endpoint in POPULATED:
            for i, body in enumerate(self.bodies[endpoint]):
                tail = self.tails(endpoint)[i] if endpoint.endswith("/") else ""
                method = "POST" if endpoint == "/v1/query" else "PUT"
                response = self.node.request(method, endpoint + tail, body)
                # 401: ACLs are disabled. Later calls also fail for names that are still in use.
                assert response.status in (200, 401) or not strict, f"{endpoint}: {response.text}"
                if response.status == 200 and response.body.startswith(b'{"ID"') and i == 0:
                    self.ids[endpoint] = response.json()["ID"]
        index = int(self.node.request("GET", "/v1/kv/app/a").headers["X-Consul-Index"])
        self.values = samples.parameter_values(index, self.ids["session"])
        for name in PARAMETERS:
            self.values.setdefault(name, ENUMERATED[name] or [""])

    def tails(self, endpoint):
        """Return valid path suffixes for an endpoint."""
        if not endpoint.endswith("/"):
            return [""]
        query = self.ids["/v1/query"]
        by_path = {
            JOIN: [self.target],
            "/x/list/": LISTS,
            "/routes/render/": FORMATS,
            "/routes/service/": ["web/a", "web/b", "web"],
            "/routes/gateways/": ["edge"],
            "/kv": ["app/a", "routes/web/c", "app/"],
            "/query/": [query, "q/execute", "tweb/execute", "tweb/explain"],
            "/health/state/": ["any", "warning"],
            "/node": ["n1", "absent"],
            "/session/": [self.ids["session"]],
            "/agent/check/": ["ttl"],
            "/agent/token/": ["default", "dns"],
            "/service/name/": ["web"],
            "/agent/": ["web-1"],
            "/templated-policy/": ["builtin/service"],
            "/policy/name/": ["p"],
            "/role/name/": ["r"],
            "/auth-method/": ["m"],
            "/acl/token/": [samples.ACCESSOR, samples.ACCESSOR + "/clone"],
            "/acl/": [self.ids[endpoint.rstrip("/")]],
            "/x/who/": [samples.ACCESSOR],
        }
        return next((tails for part, tails in by_path.items() if part in endpoint), ["web"])

    def body(self, endpoint):
        if endpoint == "/v1/snapshot":
            return self.snapshot
        prefixes = [prefix for prefix in self.bodies if endpoint.startswith(prefix)]
        return self.rng.choice(self.bodies[max(prefixes, key=len)]) if prefixes else b""

    def valid(self, name):
        return name, self.rng.choice(self.values[name])

    def odd_text(self):
        return self.rng.choice(self.rng.choice([samples.NAMES, samples.ODD_TEXTS]))

    def send(self, method, endpoint, tail, query=(), body=b"", headers=None, hang_up=False):
        """Send a request and return its status. A missing response fails the test."""
        path = endpoint + quote(tail, safe="/:")
        pairs = (name + (f"={quote(value, safe='%')}" if value else "") for name, value in query)
        path += "?" + "&".join(pairs) if query else ""
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {**({"X-Consul-Token": self.token} if self.token else {}), **(headers or {})}
        try:
            self.connection.request(method, path, body, headers)
            if hang_up:
                self.connection.close()
                return None
            response = self.connection.getresponse()
            if response.length is None and endpoint != "/v1/snapshot":  # an endless stream
                response.close()
                self.connection.close()
            else:
                response.read()
        except (OSError, http.client.HTTPException) as error:
            pytest.fail(f"{error!r}: {method} {path[:2000]} {body[:2000]}", pytrace=False)
        self.statuses[response.status] += 1
        if response.status == 200 and method != "OPTIONS":
            self.succeeded.add((method, endpoint))
        return response.status

    def call_every_method(self):
        for endpoint in ENDPOINTS:
            for method in METHODS:
                if (method, endpoint) == ("PUT", LEAVE):
                    continue
                body = self.body(endpoint) if method != "GET" else b""
                status = self.send(method, endpoint, self.tails(endpoint)[0], body=body)
                if status != 405 and method != "OPTIONS":
                    self.operations.append((method, endpoint))
                    if method in ("PUT", "POST") and not isinstance(body, bytes):
                        self.writes.append((method, endpoint))

    def accumulate(self, endpoint, tail, query, status, names):
        """Add names to a GET request, except for the names that turn a success into an error.

        An endpoint stops at the first parameter that it rejects, so a random combination rarely
        gets far. This search finds the largest combinations that an endpoint accepts.
        """
        extended = (query + [self.valid(name) for name in names])[-PARAMETERS_MAX:]
        result = self.send("GET", endpoint, tail, extended)
        if result < 400 or result == status:
            return extended, result
        if len(names) > 1:
            for half in (names[: len(names) // 2], names[len(names) // 2 :]):
                query, status = self.accumulate(endpoint, tail, query, status, half)
        return query, status

    def call_with_every_parameter(self):
        for endpoint in ENDPOINTS:
            for tail in self.tails(endpoint):
                names = self.rng.sample(PARAMETERS, len(PARAMETERS))
                query, status = [], self.send("GET", endpoint, tail)
                while names and status != 405:
                    query, status = self.accumulate(endpoint, tail, query, status, names[:16])
                    names = names[16:]

    def call_with_odd_body(self):
        """Send a request that is valid except for its body, so that the body is processed."""
        method, endpoint = self.rng.choice(self.writes)
        body = json.dumps(samples.mutate(self.rng, self.body(endpoint))).encode()
        if self.rng.random() < 0.05:
            body = self.rng.choice([body[: len(body) // 2], b"", b"[" * 100000])
        self.send(method, endpoint, self.rng.choice(self.tails(endpoint)), body=body)

    def call_with_odd_parameters(self):
        rng = self.rng
        method, endpoint = rng.choice(self.operations)
        tail = rng.choice(self.tails(endpoint))
        if tail and endpoint != JOIN and rng.random() < 0.2:
            tail = self.odd_text()
        names = rng.sample(PARAMETERS, rng.choice([0, 1, 3, 8]))
        # Most parameters have no effect on a given endpoint, so favour its documented ones.
        own = surface.documented_for(method, endpoint)
        names += rng.sample(own, rng.randint(0, len(own)))
        query = [self.valid(name) for name in names]
        while rng.random() < 0.6:
            odd = rng.choice(rng.choice([own or PARAMETERS, PARAMETERS])), self.odd_text()
            query.insert(rng.choice([0, len(query)]), odd)
        if rng.random() < 0.1:
            repeated = self.valid(rng.choice(names or PARAMETERS))
            query += [repeated] * rng.choice([2, 40, PARAMETERS_MAX + 1])
        body = self.body(endpoint) if method != "GET" or rng.random() < 0.05 else b""
        headers = {
            name: rng.choice([HEADERS[name], quote(self.odd_text())[:5000]])
            for name in rng.sample(sorted(HEADERS), rng.choice([0, 0, 0, 1, 3]))
        }
        self.send(method, endpoint, tail, query, body, headers, hang_up=rng.random() < 0.02)

    def query_dns(self):
        """Look up the records that the mutated registrations produce."""
        names = ["consul", "q.query.consul", "1.0.0.127.in-addr.arpa"]
        names += [f"{service}.service.consul" for service in ("web", "db", "consul")]
        names += [f"{node}.node.consul" for node in ("n1", "n2", "n3")]
        with socket.create_connection(("127.0.0.1", self.node.dns_port), TIMEOUT_S) as connection:
            connection.setblocking(False)  # as dnspython requires
            for name in names:
                for kind in ("A", "NS", "SOA", "PTR", "TXT", "AAAA", "SRV", "ANY"):
                    query = dns.message.make_query(name, kind)
                    dns.query.tcp(query, "127.0.0.1", timeout=TIMEOUT_S, sock=connection)

    def run(self, token, rounds):
        self.token = token
        self.call_with_every_parameter()
        self.call_every_method()
        for _ in range(rounds):
            self.populate()
            for _ in range(100):
                self.call_with_odd_body()
                self.call_with_odd_parameters()
                self.call_with_odd_parameters()
            self.query_dns()
        self.connection.close()
        print(f"{self.statuses.total()} requests: {sorted(self.statuses.items())}")


@pytest.fixture
def closed_port():
    """A loopback address that the test owns, and on which connections are refused."""
    (port,) = free_ports(1)
    return f"127.0.0.1:{port}"


@pytest.mark.parametrize("rounds", [3, pytest.param(10, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("acl", "token", "least_successful"),
    [
        pytest.param(False, None, 75, id="acl-off"),
        pytest.param(True, MANAGEMENT_TOKEN, 100, id="management-token"),
        pytest.param(True, samples.SECRET, 40, id="limited-token"),
        pytest.param(True, None, 30, id="no-token"),
    ],
)
def test_no_request_crashes_the_server(
    server, seed, closed_port, acl, token, least_successful, rounds
):
    no_proxy = {"no_proxy": "*", "NO_PROXY": "*"}
    config = {"max_query_time": "1ms", "route_imports": True, "encrypt": samples.ENCRYPTION_KEY}
    node = server(acl=acl, config=config, env=no_proxy)
    sweep = Sweep(node, seed, closed_port)
    sweep.run(token, rounds)
    failed = sorted(set(sweep.operations) - sweep.succeeded)
    assert len(sweep.succeeded) >= least_successful, f"these never returned 200: {failed}"

    query = "&".join(sweep.rng.sample(PARAMETERS, 8))
    if node.request("PUT", f"{LEAVE}?{query}", token=token).status == 200:
        assert node.wait_exit() == 0
    else:
        node.stop()


def test_the_source_yields_undocumented_parameters_and_endpoints():
    assert {"near", "seperator", "ns", "max_stale", "tag", "offset"} <= set(PARAMETERS)
    assert {"/v1/kv/", "/v1/acl/tokens", "/v1/discovery-chain/", JOIN, LEAVE} <= set(ENDPOINTS)
