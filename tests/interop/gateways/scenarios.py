"""The behavior that every gateway must have with the configuration of its guide.

A scenario is a function of a Site that raises an exception if the gateway fails it. Scenarios with
the same setup share a gateway and run in the order of this file, unless they are `alone`.
"""

import contextlib
import json
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from tests.interop.gateways.scenario_services import (
    LOGIN,
    LOGIN_WITH_SCOPES,
    SCOPES,
    USER,
    EventStream,
    GrpcStream,
    Tunnel,
    Upload,
)
from tests.interop.gateways.scenario_site import BALANCER, CLIENT
from tests.support.harness import until

REMOTE_CLIENT = "192.0.2.1"  # only a header value
FORWARDED = {"X-Forwarded-For": REMOTE_CLIENT, "X-Forwarded-Proto": "https"}
FORGED_SCOPES = [
    {},
    {"X-Rollcall-Scopes": "forged"},
    {"X-Rollcall-Scopes": ""},
    {"X_Rollcall_Scopes": "forged"},
    {"X-Rollcall_Scopes": "forged"},
    {"Connection": "X-Rollcall-Scopes"},  # asks a proxy to remove the header
]
FORWARDED_HOST_SPELLINGS = [f"X{a}Forwarded{b}Host" for a in "-_" for b in "-_"]
LONG_STREAM_S = 65  # several gateways have default timeouts of 60 s
OUTAGE_S = 45  # HAProxy's default is to keep DNS records for 30 s
OLD_WORKERS_MAX = 60


@dataclass(frozen=True)
class Scenario:
    name: str
    run: Callable
    setup: str  # "default", or a name in Gateway.setups
    alone: bool  # it is slow or stops the registry, so it gets its own gateway
    in_ci: bool


SCENARIOS = []


def scenario(setup="default", alone=False, in_ci=False):
    def add(function):
        SCENARIOS.append(Scenario(function.__name__, function, setup, alone, in_ci))
        return function

    return add


def assert_all_served(site, path, count, **options):
    statuses = Counter(site.send(path, **options).status for _ in range(count))
    assert statuses == {200: count}, f"statuses: {dict(statuses)}"


# ---- failures ----


@scenario(in_ci=True)
def dropped_request(site):
    """A request that every instance drops does not fail later requests."""
    assert site.send("/dropping/drop").status >= 500
    assert_all_served(site, "/dropping/x", 40)


@scenario(in_ci=True)
def dropped_post(site):
    """A POST that an instance has received is not repeated."""
    path = "/dropping-post/drop"
    assert site.send(path, method="POST", body=b"order").status >= 500
    count = sum(r["path"] == path for r in site.echo.requests + site.second.requests)
    assert count == 1, f"the instances received it {count} times"


@scenario()
def crashed_instance(site):
    """Requests avoid a crashed instance that has 95% of the weight and still passes its checks."""
    assert_all_served(site, "/crashed/x", 100)


@scenario()
def crashed_instance_post(site):
    """The same holds for requests with a body."""
    assert_all_served(site, "/crashed-post/x", 100, method="POST", body=b"order")


@scenario(alone=True)
def silent_host(site):
    """Requests move to another instance before the client's timeout if a host does not respond."""
    assert_all_served(site, "/silent/x", 10)


def survive_outage(site):
    site.registry.kill()
    for _ in range(OUTAGE_S):
        assert_all_served(site, "/echo/x", 1)
        time.sleep(1)  # the outage must outlast the gateway's caches


@scenario(alone=True)
def stopped_registry(site):
    """The gateway keeps its routes and instances while Rollcall is down."""
    survive_outage(site)


@scenario("discovery", alone=True)
def stopped_registry_with_discovery(site):
    """The same holds if the gateway discovers the instances itself."""
    survive_outage(site)


# ---- the client's identity ----


def assert_client(site, protocol):
    """The last entry of X-Forwarded-For is the one that a service can trust."""
    lie = {**FORWARDED, "X-Forwarded-Proto": "http" if protocol == "https" else "https"}
    for sent in ({}, lie):
        headers = site.received("/echo/x", sent)
        address = headers.get("x-forwarded-for", "").split(",")[-1].strip()
        seen = (address, headers.get("x-forwarded-proto"))
        assert seen == (CLIENT, protocol), f"the service received {seen} for {sent}"


@scenario(in_ci=True)
def client_address(site):
    """The service receives the client's address and protocol, whatever the client claims."""
    assert_client(site, "http")
    if site.gateway.name in ("nginx", "haproxy", "caddy", "traefik"):
        names = ("X-Forwarded-For", "X_Forwarded_For", "Forwarded", "X-Real-IP", "X_Real_IP")
        headers = site.received("/echo/x", dict.fromkeys(names, REMOTE_CLIENT))
        assert REMOTE_CLIENT not in str(headers), f"the service received {headers}"


@scenario("https")
def https_at_the_edge(site):
    """The gateway terminates TLS, also for WebSockets, and reports the protocol https."""
    with Tunnel(site) as tunnel:
        tunnel.exchange()
    assert_client(site, "https")


@scenario("balancer")
def behind_tls_balancer(site):
    """The service receives the address and protocol that a trusted balancer reports."""
    headers = site.received("/echo/x", FORWARDED, source=BALANCER)
    addresses = headers.get("x-forwarded-for", "").replace(" ", "").split(",")
    assert addresses in ([REMOTE_CLIENT], [REMOTE_CLIENT, BALANCER]), f"addresses: {addresses}"
    assert headers.get("x-forwarded-proto") == "https", headers.get("x-forwarded-proto")


@scenario("balancer")
def bypassed_tls_balancer(site):
    """A client that connects directly is not trusted as the balancer is."""
    assert_client(site, "http")


def assert_own_host(site, headers):
    seen = headers.get("x-forwarded-host")
    own = (None, "127.0.0.1", f"127.0.0.1:{site.gateway.port}")
    assert seen in own, f"X-Forwarded-Host was {seen!r}"


def assert_host_is_not_forged(site):
    for name in FORWARDED_HOST_SPELLINGS:
        assert_own_host(site, site.received("/echo/x", {name: "forged.test"}))
        hop_by_hop = {name: "forged.test", "Connection": name}
        if site.send("/echo/x", hop_by_hop).status != 400:  # Envoy rejects this request
            assert_own_host(site, site.received("/echo/x", hop_by_hop))


@scenario(in_ci=True)
def forwarded_host(site):
    """The service receives the request's own host in X-Forwarded-Host, or no such header."""
    assert_host_is_not_forged(site)


@scenario("https")
def forwarded_host_with_https(site):
    """The same holds if the gateway terminates TLS."""
    assert_host_is_not_forged(site)


@scenario("auth_service", in_ci=True)
def forwarded_host_at_auth_service(site):
    """The same holds for the authentication service, and for the service behind it."""
    for name in FORWARDED_HOST_SPELLINGS:
        assert_own_host(site, site.received("/private/x", {**LOGIN, name: "forged.test"}))
        assert_own_host(site, site.auth.requests[-1]["headers"])


@scenario("balancer")
def forwarded_host_behind_balancer(site):
    """Only a trusted balancer can set X-Forwarded-Host."""
    sent = {**FORWARDED, "X-Forwarded-Host": "shop.test"}
    seen = site.received("/echo/x", sent, source=BALANCER).get("x-forwarded-host")
    assert seen == "shop.test", f"the balancer's X-Forwarded-Host became {seen!r}"
    assert_host_is_not_forged(site)


def assert_user(site, credentials, user, header="Remote-User"):
    forgeries = [{}, {header: "mallory"}, {header.replace("-", "_"): "mallory"}]
    removal = {"Connection": header}  # a gateway may reject this request instead
    is_rejected = site.send("/private/x", {**credentials, **removal}).status == 400
    for forged in forgeries if is_rejected else [*forgeries, removal]:
        seen = site.received("/private/x", {**credentials, **forged}).get(header.lower())
        assert seen == user, f"a protected route received the user {seen!r} for {forged}"
    unverified = {"Authorization": "Basic bWFsbG9yeTp4"}  # mallory:x
    for forged in [*forgeries, unverified]:
        seen = site.received("/echo/x", forged).get(header.lower())
        assert not seen, f"an open route received the user {seen!r} for {forged}"


@scenario(in_ci=True)
def authenticated_user(site):
    """The service receives the user of the guide's first mechanism, never the client's value."""
    assert_user(site, site.gateway.credentials, site.gateway.user, site.gateway.user_header)


@scenario("auth_service", in_ci=True)
def user_from_auth_service(site):
    """Remote-User has the value that the authentication service returns."""
    assert_user(site, LOGIN, USER)


@scenario(in_ci=True)
def missing_scopes(site):
    """The guide's first mechanism does not admit a user who lacks the route's scopes."""
    for forged in FORGED_SCOPES:
        status = site.send("/scoped/x", {**site.gateway.credentials, **forged}).status
        assert status == 403, f"a user without the scopes got {status} for {forged}"
        seen = site.received("/echo/x", forged).get("x-rollcall-scopes")
        assert not seen, f"an open route received the scopes {seen!r}"
    assert site.send("/scoped/x").status in (401, 403)


@scenario("auth_service", in_ci=True)
def scopes_reach_auth_service(site):
    """The authentication service receives the route's scopes, and never the client's value."""
    for forged in FORGED_SCOPES:
        for path, scopes in (("/scoped/x", " ".join(SCOPES)), ("/private/x", "")):
            status = site.send(path, {**LOGIN_WITH_SCOPES, **forged}).status
            seen = site.auth.requests[-1]["headers"].get("x-rollcall-scopes", "")
            assert (status, seen) == (200, scopes), f"{path} with {forged}: {status}, {seen!r}"
        assert site.send("/scoped/x", {**LOGIN, **forged}).status == 403


# ---- protocols ----


@scenario(in_ci=True)
def cors_preflight(site):
    """An open OPTIONS route serves the preflight of a protected path, and opens nothing else."""
    origin = "https://app.test"
    headers = {"Origin": origin, "Access-Control-Request-Method": "POST"}
    response = site.send("/cors/x", headers, "OPTIONS")
    allowed = response.headers.get("Access-Control-Allow-Origin")
    assert (response.status, allowed) == (200, origin), f"{response.status}, {allowed}"
    for method, path in (("POST", "/cors/x"), ("OPTIONS", "/private/x")):
        status = site.send(path, headers, method).status
        assert status in (401, 403), f"an anonymous {method} {path} returned {status}"


@scenario(in_ci=True)
def h2c_upgrade(site):
    """An offer of h2c, as Java's client sends it, is served without a tunnel past the routes."""
    for protocols in ("h2c", "other, H2C"):
        headers = {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": protocols}
        # A gateway that upgrades the connection itself cancels the request when the client leaves.
        with contextlib.closing(site.connect()) as connection:
            connection.request("GET", "/echo/h2c", None, {**headers, "HTTP2-Settings": "AAMAAABk"})
            response = connection.getresponse()
            if protocols == "h2c":
                assert response.status in (101, 200), f"status {response.status}"
                until("the request", lambda: "/echo/h2c" in (r["path"] for r in site.echo.requests))
    offers = [r["headers"].get("upgrade", "") for r in site.echo.requests]
    assert not any("h2c" in offer.lower() for offer in offers), "the service received the offer"


@scenario()
def connection_reuse(site):
    """The requests of a client share connections to the instance."""
    ports = set()
    with contextlib.closing(site.connect()) as connection:
        for _ in range(40):
            connection.request("GET", "/echo/x")
            ports.add(json.load(connection.getresponse())["port"])
    assert len(ports) <= 10, f"40 requests used {len(ports)} connections"


# ---- changes of other services ----


def outlast_deployments(site, stream):
    with stream:
        for _ in range(3):
            stream.exchange()
            site.deploy()
        stream.finish()


@scenario()
def websocket_during_deployments(site):
    """A WebSocket stays open while another service changes."""
    outlast_deployments(site, Tunnel(site))


@scenario()
def events_during_deployments(site):
    """An event stream stays open, and delivers each event at once."""
    outlast_deployments(site, EventStream(site))


@scenario()
def grpc_stream_during_deployments(site):
    """A bidirectional gRPC stream stays open."""
    outlast_deployments(site, GrpcStream(site))


@scenario()
def upload_during_deployments(site):
    """An upload completes."""
    outlast_deployments(site, Upload(site))


def outlast_timeouts(stream):
    with stream:
        for _ in range(LONG_STREAM_S):
            stream.exchange()
            time.sleep(1)  # paces the stream
        stream.finish()


@scenario(alone=True)
def long_upload(site):
    """An upload that sends data for more than a minute completes."""
    outlast_timeouts(Upload(site))


@scenario(alone=True)
def long_grpc_stream(site):
    """A gRPC stream that sends data for more than a minute stays open."""
    outlast_timeouts(GrpcStream(site))


@scenario(alone=True)
def hundred_changes(site):
    """100 changes leave a limited number of old workers, although each has an open WebSocket."""
    before = site.gateway.processes()
    with contextlib.ExitStack() as cleanup:
        tunnels = []
        for _ in range(100):
            tunnels.append(cleanup.enter_context(Tunnel(site)))
            site.deploy()
            for tunnel in tunnels:  # otherwise an idle timeout would stop the old workers
                with contextlib.suppress(AssertionError, ConnectionError):
                    tunnel.exchange()
        added = site.gateway.processes() - before
        assert added <= OLD_WORKERS_MAX, f"{added} old workers"
