"""Fallback instances stay for a limited time while their datacenter cannot confirm them."""

import signal

import pytest

from tests.support.harness import until
from tests.system.datacenters.federation import secondary, settings
from tests.system.datacenters.test_gateway_fallback import (
    KEY,
    fallback_to,
    listed,
    set_health,
    wait_listed,
)

pytestmark = pytest.mark.ci

KEEPING = "Keeping fallback instances"


def fall_back(local, remote):
    set_health(local, "10.1.0.1", "critical")
    set_health(remote, "10.2.0.1", "passing")
    wait_listed(local, ["10.2.0.1"])
    return local.get(KEY)[0]["CreateIndex"]


def test_instances_outlast_a_frozen_server(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    remote = server(config=settings("dc2", local))
    created = fall_back(local, remote)
    remote.signal(signal.SIGSTOP)
    try:
        local.wait_logged(KEEPING)
    finally:
        remote.signal(signal.SIGCONT)
    set_health(remote, "10.2.0.2", "passing")
    wait_listed(local, ["10.2.0.1", "10.2.0.2"])
    assert local.get(KEY)[0]["CreateIndex"] == created
    for address in ("10.2.0.1", "10.2.0.2"):
        set_health(remote, address, "critical")
    wait_listed(local, [])


def test_instances_outlast_a_lost_permission(server):
    remote = server(acl=True, config=settings("dc1"))
    local = server(**secondary("dc2", remote, **fallback_to("dc1")))
    rules = 'service_prefix "" { policy = "read" } node_prefix "%s" { policy = "read" }'
    policy = remote.put("/v1/acl/policy", {"Name": "fallback", "Rules": rules % ""})
    token = remote.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"]
    until("replication", lambda: local.request("GET", "/v1/routes", token=token).status == 200)
    local.put("/v1/agent/token/agent", {"Token": token})
    fall_back(local, remote)
    remote.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": rules % "host-10-1"})
    local.wait_logged(KEEPING)
    local.wait_logged("Cannot read fallback instances")
    path = "/v1/routes/render/nginx"
    until("the denial", lambda: "lost node:read" in local.request("GET", path, token=token).text)
    assert listed(local) == ["10.2.0.1"]


@pytest.mark.long
def test_unconfirmed_instances_expire(server):
    local = server(config=settings("dc1", **fallback_to("dc2")))
    remote = server(config=settings("dc2", local))
    fall_back(local, remote)
    remote.kill()
    until("the expiry", lambda: listed(local) == [], timeout_s=90)
