"""One canary is called at the same time through nginx, through glibc and by a C program.

glibc and the C program use a client agent. With -s, the test prints the canary's shares, and the
time from the rollback to the start of its last call.
"""

import contextlib
import subprocess
import sys
import time

import pytest

from tests.interop.gateways import nginx
from tests.interop.gateways.scenario_services import HttpService
from tests.interop.gateways.test_shares import versions_of
from tests.support.harness import ROOT, until
from tests.support.ports import free_ports, free_subnet
from tests.system.dns.helpers import NEEDS_PRIVILEGES, can_replace_resolv_conf, with_resolv_conf

pytestmark = [pytest.mark.release, pytest.mark.long]

CALLS = 4000  # 3% and 7% are more than five standard deviations from 5%
CALLS_AFTER_ROLLBACK = 1000
CALLER = """
import http.client, json, sys, time
while True:
    started = time.monotonic()
    connection = http.client.HTTPConnection(sys.argv[1], int(sys.argv[2]), timeout=60)
    try:
        connection.request("GET", "/web/x")
        instance = json.loads(connection.getresponse().read())["instance"]
    except (OSError, ValueError):
        instance = "failed"
    connection.close()
    print(started, instance, flush=True)
"""


def start(stack, command, **options):
    process = stack.enter_context(subprocess.Popen([*map(str, command)], **options))
    stack.callback(process.kill)


def calls(log, since):
    """Return the start time and the tag of each call that began after `since`."""
    lines = (line.split() for line in log.read_text().split("\n")[:-1])
    return [(float(at), name.partition("-")[0]) for at, name in lines if float(at) > since]


def start_instances(stack, agent, port):
    subnet = free_subnet()
    for number, name in enumerate(("v2-1", "v2-2", "v3-1"), 1):
        address = f"{subnet}{number}"
        stack.callback(HttpService(name, address=(address, port)).stop)
        instance = {"Name": "web", "ID": name, "Address": address, "Port": port}
        instance |= {"Tags": [name[:2]], "Meta": {"route-all": "/*"}}
        agent.put("/v1/agent/service/register", instance)


@versions_of(nginx)
def test_all_callers_follow_a_canary_and_its_rollback(gateway, server, client_agent, tmp_path):
    if not can_replace_resolv_conf():
        pytest.skip(NEEDS_PRIVILEGES)
    node = server()
    name_server = free_subnet() + "1"
    agent = client_agent(node, config={"addresses": {"dns": name_server}, "ports": {"dns": 53}})
    (tmp_path / "resolv.conf").write_text(f"nameserver {name_server}\n")
    service_port, program_port = free_ports(2)
    with contextlib.ExitStack() as stack:
        start_instances(stack, agent, service_port)
        until("the instances", lambda: len(node.get("/v1/health/service/web?passing")) == 3)
        node.output("routes", "split", "web", "v2=95", "v3=5")
        gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"
        gateway.start(node, tmp_path / "gateway")
        program = [ROOT / "build/examples/gateway", "--port", program_port, "web"]
        start(stack, program, env=agent.cli_env())
        targets = {
            "nginx": ("127.0.0.1", gateway.port),
            "glibc": ("web.service.consul", service_port),
            "C program": ("127.0.0.1", program_port),
        }
        logs = {name: tmp_path / f"{name}.log" for name in targets}
        for name, target in targets.items():
            command = [*with_resolv_conf(tmp_path / "resolv.conf"), sys.executable, "-c", CALLER]
            start(stack, [*command, *target], stdout=stack.enter_context(logs[name].open("w")))

        def tags(name, since):
            return [tag for _, tag in calls(logs[name], since)]

        until("a call to the canary", lambda: all("v3" in tags(name, 0) for name in logs))
        began = time.monotonic()
        until("the calls", lambda: all(len(tags(n, began)) >= CALLS for n in logs), 300, 0.5)
        shares = {name: tags(name, began)[:CALLS].count("v3") / CALLS for name in logs}
        rolled_back = time.monotonic()
        node.output("routes", "split", "web", "v2=100", "v3=0")
        stable = ["v2"] * CALLS_AFTER_ROLLBACK
        for name in logs:
            until(name, lambda n=name: tags(n, rolled_back)[-len(stable) :] == stable, 120, 0.5)
        for name, log in logs.items():
            last = max(at for at, tag in calls(log, began) if tag == "v3") - rolled_back
            print(f"\n{name}: share {shares[name]:.2%}, last call at {last * 1000:+.0f} ms")
            assert 0.03 <= shares[name] <= 0.07, name
            assert "failed" not in tags(name, began), name
