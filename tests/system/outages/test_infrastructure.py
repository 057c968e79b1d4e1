"""A broken link, expired certificates, a growing service and faulty records."""

import base64
import dataclasses
import signal
import socket

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import freeze, until
from tests.support.pki import ExtendedPki
from tests.support.ports import free_ports
from tests.system.outages.callers import undisturbed
from tests.system.outages.deployment import Program
from tests.system.routes.watcher import wait_state

pytestmark = [pytest.mark.release, pytest.mark.long]

GATEWAY = "edge-1"  # its name in the guide
WRITES = 200
OLD_INSTANCES, NEW_INSTANCES = 10, 30


def test_a_broken_link_to_the_leader_causes_no_election(site):
    programs = site.add_service("web")
    leader, (cut, third), term = site.servers.leader(), site.servers.followers(), site.term()
    with undisturbed(site, ["web"], ["web"]) as callers:
        site.network.cut(leader, cut)
        until("the follower to lose its leader", lambda: not cut.get("/v1/status/leader"))
        for number in range(WRITES):
            assert third.put("/v1/kv/counter", str(number))
            callers.wait_rounds(1)
        assert len(cut.query("web.service.consul").answer[0]) == len(programs)
        site.network.heal()
        wait_healthy(site.servers)
    assert site.term() == term


def test_servers_and_agents_reconnect_after_their_certificates_expire(deploy, binary, tmp_path):
    """As after `rollcall setup`, the server port has two keys, and only HTTPS has a certificate."""
    pki = ExtendedPki(binary, tmp_path / "pki")
    key, server_key = (base64.b64encode(letter * 32).decode() for letter in (b"a", b"s"))
    https = pki.stanza(pki.sign("short-lived", days=(-1, 20 / 86400)))
    config = {"encrypt": key, "encrypt_servers": server_key, "tls": {"https": https}}
    site = deploy(config=config | {"ports": {"https": 8501}})
    agent = site.network.client_agent(site.servers, config={"encrypt": key})
    programs = site.add_service("web", agent=agent)
    with undisturbed(site, ["web"]):
        for node in site.servers:
            node.wait_logged("condition=certificate_expired", timeout_s=120)
        for node in site.servers:
            node.restart()
            wait_healthy(site.servers)
        agent.kill()
        agent.start()
        site.wait_served([*programs, site.add_instance("web", agent)])


def start_fleet(site, count):
    """Register count instances. One program, which is returned with them, serves them all."""
    program = site.start_program("web", at=Program("web", "0.0.0.0", free_ports(1)[0], None))
    fleet = [dataclasses.replace(program, address=site.network.add_host()) for _ in range(count)]
    for instance in fleet:
        site.register(instance, check={"Interval": "10s"})
    return program, fleet


def test_the_gateway_follows_a_growing_service_or_is_reported(site):
    old_program, old = start_fleet(site, OLD_INSTANCES)
    site.wait_gateway("web", old)
    until("the first response", lambda: site.gateway.responder("web") == old_program.name)
    with undisturbed(site, ["web"]):
        new_program, new = start_fleet(site, NEW_INSTANCES)
        site.wait_gateway("web", old + new)
        updater = site.gateway.procs[-1]
        freeze(updater)
        for instance in old:
            site.node.put(f"/v1/agent/service/deregister/{instance.id}")
        wait_state(site.node, GATEWAY, "outdated")
        updater.send_signal(signal.SIGCONT)
        site.wait_gateway("web", new)
        wait_state(site.node, GATEWAY, "current")
        site.wait_reloaded("web", [new_program])
        old_program.kill()


def test_empty_and_faulty_records_do_not_affect_another_service(deploy):
    # This check stands in for a gateway that rejects one route.
    site = deploy(gateway_flags="-check='! grep rejected {}'")
    site.add_service("web")
    (removed,) = site.add_service("empty", 1)
    with undisturbed(site, ["web"], ["web"]):
        site.node.put(f"/v1/agent/service/deregister/{removed.id}")
        assert site.node.get("/v1/health/service/empty") == []

        with socket.create_connection((site.node.host, site.node.http_port)) as writer:
            writer.sendall(b"PUT /v1/kv/aborted HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nha")

        site.add_instance("rejected")
        wait_state(site.node, GATEWAY, "refused")
        site.wait_served([site.add_instance("web")])
        assert site.node.request("GET", "/v1/kv/aborted").status == 404
