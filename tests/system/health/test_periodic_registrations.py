"""Periodic registrations do not keep a check from changing its status.

Each test registers much more often than a check needs to change, and never pauses. A registration
that restarts a probe, its confirmation or a threshold therefore prevents the change for good.
"""

import contextlib
import itertools

import pytest

from tests.support.harness import until
from tests.support.probe_target import HANG, RESET, Target

pytestmark = pytest.mark.ci

ADDRESS = "127.0.8.1"
# Each returns the fields of the instance and of its check in registration number n.
CHANGES = {
    "nothing": lambda n, url: ({}, {}),
    "meta": lambda n, url: ({"Meta": {"sync": str(n)}}, {}),
    "tags": lambda n, url: ({"Tags": [f"sync-{n}"]}, {}),
    "notes": lambda n, url: ({}, {"Notes": str(n)}),
    "header": lambda n, url: ({}, {"Header": {"X-Sync": [str(n)]}}),
    "query": lambda n, url: ({}, {"HTTP": f"{url}?sync={n}"}),
    "path": lambda n, url: ({}, {"HTTP": f"{url}{n}"}),
    "interval": lambda n, url: ({}, {"Interval": f"{1000 + n % 2}ms"}),
    "timeout": lambda n, url: ({}, {"Timeout": f"{2000 + n % 2}ms"}),
}


@pytest.fixture(params=["server", "servers in turn", "client agent"])
def nodes(request, cluster, server, client_agent):
    """The nodes that receive the registrations in turn."""
    if request.param == "client agent":
        return [client_agent(server())]
    servers = cluster()
    return servers[:1] if request.param == "server" else servers


@pytest.fixture
def target():
    with contextlib.closing(Target()) as created:
        yield created


def register_until(nodes, target, thresholds, status):
    """Register an instance for each kind of change, until all have the status."""
    numbers = itertools.count()

    def have_the_status():
        n = next(numbers)
        node = nodes[n % len(nodes)]
        for name, change in CHANGES.items():
            service, fields = change(n, target.url)
            check = {"HTTP": target.url, "Interval": "1s", "Timeout": "2s", **thresholds, **fields}
            body = {"Name": "web", "ID": name, "Address": ADDRESS, "Check": check, **service}
            node.put("/v1/agent/service/register", body)
        return [c["Status"] for c in node.get("/v1/health/checks/web")] == [status] * len(CHANGES)

    until(f"all instances to be {status}", have_the_status, interval_s=0.1)


def test_hung_target_fails(nodes, target):
    register_until(nodes, target, {}, "passing")
    target.default = HANG
    register_until(nodes, target, {}, "critical")


def test_thresholds_are_reached(nodes, target):
    thresholds = {"FailuresBeforeCritical": 3, "SuccessBeforePassing": 3}
    for behavior, status in (200, "passing"), (RESET, "critical"), (200, "passing"):
        target.default = behavior
        register_until(nodes, target, thresholds, status)


def test_probe_of_a_previous_target_does_not_fail_the_new_one(server, target):
    node = server()

    def register(url):
        check = {"HTTP": url, "Interval": "1s", "Timeout": "1h", "Status": "passing"}
        node.put("/v1/agent/service/register", {"Name": "web", "Check": check})

    with contextlib.closing(Target()) as previous:
        previous.default = HANG
        register(previous.url)
        until("a probe of the previous target", lambda: previous.last_probed)
        register(target.url)
        until("a probe of the new target", lambda: target.last_probed)
    assert not node.logged("Check status changed", "to=critical")


def test_registration_does_not_renew_a_separate_ttl_check(cluster):
    servers = cluster()
    turns = itertools.cycle(servers)
    service = {"Name": "web", "Address": ADDRESS}
    check = {"Name": "job", "ServiceID": "web", "TTL": "3s", "Status": "passing"}
    servers[0].put("/v1/agent/service/register", service)
    servers[0].put("/v1/agent/check/register", check)

    def expired_after_a_registration():
        node = next(turns)
        node.put("/v1/agent/service/register", service)
        return node.get("/v1/health/checks/web")[0]["Status"] == "critical"

    until("the expiry", expired_after_a_registration, interval_s=0.1)


def test_receiving_server_acts_as_the_agent_of_the_instance(cluster, target):
    owner, first, second = cluster(acl=True)
    checks = [{"HTTP": target.url, "Interval": "1s"}, {"CheckID": "ttl", "TTL": "1h"}]
    service = {"Name": "web", "Address": ADDRESS, "Checks": checks}
    token = owner.create_token('service "web" { policy = "write" }')
    stranger = owner.create_token('service "db" { policy = "write" }')

    def listed(node, **options):
        paths = "/v1/agent/services", "/v1/agent/checks"
        return {key for path in paths for key in node.get(path, **options)}

    owner.put("/v1/agent/service/register", service, token=token)
    for node in first, second:
        assert not listed(node)
        node.put("/v1/agent/service/register", service, token=token)
        assert listed(node, token=token) == {"web", "service:web:1", "ttl"}
        assert not listed(node, token=stranger)
    until("the previous receiver to omit the instance", lambda: not listed(first))
    assert [entry["Node"] for entry in second.get("/v1/catalog/service/web")] == [owner.name]

    second.put("/v1/agent/check/pass/ttl", token=token)
    assert second.get("/v1/agent/checks")["ttl"]["Status"] == "passing"
    for path in "/v1/agent/health/service/id/web", "/v1/agent/health/service/name/web":
        until(path, lambda path=path: second.request("GET", path, token=token).status == 200)

    second.put("/v1/agent/service/register", {**service, "Port": 81}, token=token)
    assert second.get("/v1/agent/services")["web"]["Port"] == 81
    owner.kill()
    until("the move", lambda: second.get("/v1/catalog/service/web")[0]["Node"] != owner.name)
    assert listed(second) == {"web", "service:web:1", "ttl"}
    second.put("/v1/agent/service/deregister/web", token=token)
    assert not listed(second)
