"""Tests of the tutorial's result. A subclass runs them with its file's fixture `tutorial`."""

import contextlib
import json
import os
import shlex
import shutil
import ssl
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.browser import Browser, find_chromium
from tests.support.harness import ROOT, until
from tests.support.machine import Machine
from tests.system.console.ui import Console
from tests.system.setup.anonymous import KEY, Endpoint, create_objects, requests
from tests.system.setup.hosts import CA
from tests.system.setup.tutorial import Tutorial

SERVER_ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
STATE_PATHS = [
    f"/v1/kv/{KEY}",
    "/v1/acl/policies",
    "/v1/acl/tokens",
    "/v1/catalog/nodes",
    "/v1/health/service/web",
    "/v1/operator/autopilot/configuration",
    "/v1/operator/keyring",
    "/v1/query",
    "/v1/routes",
    "/v1/session/list",
]
EMPTY = ("[]", "{}", "null")
# These operations describe the servers to any caller.
PUBLIC = {
    "GET /v1/acl/replication",
    "GET /v1/agent/version",
    "GET /v1/agent/xds",
    "GET /v1/catalog/datacenters",
    "GET /v1/coordinate/datacenters",
    "GET /v1/openapi.json",
    "GET /v1/status/cluster",
    "GET /v1/status/leader",
    "GET /v1/status/peers",
    "GET /v1/status/ready",
    "GET /v1/status/settled",
    "GET /v1/x/erasure/{index}",
}
# These operations return an object from which the ACLs have removed all data. It has this text.
FILTERED = {
    "GET /v1/catalog/node-services/{node}": '{"Node":null,"Services":null}',
    "GET /v1/query/{id}/execute": '"Nodes":[]',
    "GET /v1/x/access": '"Allowed":false',
    "GET /v1/x/change": '{"Time":""}',
    "GET /v1/x/dns": '"Answer":[]',
    "GET /v1/x/list/{kind}": '"Total":0,"Rows":[]',
    "GET /v1/x/maintenance": '{"Periods":[]}',
    "GET /v1/x/overview": '"Services":0,"Instances":0',
    "GET /v1/x/tape": '"Critical":[0,',
    "POST /v1/internal/acl/authorize": '"Allow":false',
    "PUT /v1/x/impact": '{"Services":[],"Backups":[],"Refusal":""}',
}
PRIVATE_WORDS = ["private-", "registry-4", "10.0.0.4", "edge-1", "app-web", "rollcall setup"]


def https(tutorial: Tutorial, address: str) -> Endpoint:
    """Return a server's HTTPS port, as registry-4 reaches it with only the CA's certificate."""
    context = ssl.create_default_context(cadata=tutorial.agent.output(f"cat {CA}"))
    return Endpoint(tutorial.agent, (address, 8501), context)


def is_harmless(name: str, status: int, text: str) -> bool:
    """Return whether the response to an anonymous request is a refusal, or has no stored data."""
    if status >= 400 or name in PUBLIC:
        return True
    return FILTERED[name] in text if name in FILTERED else name.startswith("GET ") and text in EMPTY


def wait_output(host: Machine, script: str, text: str) -> None:
    until(f"`{script}` to print {text}", lambda: text in host.run(script).stdout, 60, 0.2)


def config_dir(tutorial: Tutorial, host: Machine) -> str:
    return "/etc/rollcall-agent.d" if host is tutorial.agent else "/etc/rollcall.d"


class ResultChecks:
    def test_status_reports_no_problem(self, tutorial: Tutorial) -> None:
        def problems(host: Machine) -> object:
            result = host.run("rollcall status -format=json -token-file=/dev/stdin", tutorial.token)
            print(result.stdout, result.stderr)
            return json.loads(result.stdout)["Problems"]

        until("an empty status", lambda: all(problems(host) == [] for host in tutorial.hosts))

    def test_validate_prints_no_warning(self, tutorial: Tutorial) -> None:
        for host in tutorial.hosts:
            output = host.output(f"rollcall validate {config_dir(tutorial, host)} 2>&1")
            assert output == "Configuration is valid!\n"

    def test_renewal_timer_is_active(self, tutorial: Tutorial) -> None:
        for host in tutorial.servers:
            host.output("systemctl is-active rollcall-renew.timer")
            host.output("systemctl start rollcall-renew.service")

    def test_leader_has_saved_a_backup(self, tutorial: Tutorial) -> None:
        script = "rollcall snapshot inspect $(ls /var/backups/rollcall/*.snap | head -1)"
        until("a snapshot", lambda: any(h.run(script).returncode == 0 for h in tutorial.servers))

    def test_connection_watch_is_enabled(self, tutorial: Tutorial) -> None:
        for host in tutorial.hosts:
            config = json.loads(host.output(f"cat {config_dir(tutorial, host)}/rollcall.json"))
            assert config["check_connection_watch"]

    def test_plain_http_is_closed_to_other_hosts(self, tutorial: Tutorial) -> None:
        targets = [(tutorial.agent, address) for address in SERVER_ADDRESSES]
        for source, address in [*targets, (tutorial.first, "10.0.0.4")]:
            with pytest.raises(ConnectionRefusedError):
                Endpoint(source, (address, 8500)).connect()
        for address in SERVER_ADDRESSES:
            assert tutorial.agent.run(f"curl -f http://{address}:8501/v1/status/leader").returncode

    def test_anonymous_requests_read_and_change_nothing(self, tutorial: Tutorial) -> None:
        server, token = https(tutorial, "10.0.0.1"), tutorial.token
        values = create_objects(server, token)
        before = [server.call(token, "GET", path) for path in STATE_PATHS]
        local = ("127.0.0.1", 8500)
        for node, endpoint in (
            ("registry-1", server),
            ("registry-1", Endpoint(tutorial.first, local)),
            ("registry-4", Endpoint(tutorial.agent, local)),
        ):
            for name, method, path, body in requests(values):
                status, text = endpoint.send(method, path, body)
                assert is_harmless(name, status, text), f"{name}: {status} {text}"
                # An error may repeat the path, or name the node that refuses the request.
                known = f"{path} {node}" if status >= 400 else ""
                words = [word for word in (*PRIVATE_WORDS, token) if word not in known]
                leaked = [word for word in words if word in text and "openapi" not in name]
                assert not leaked, f"{name}: {status} {text}"
        assert [server.call(token, "GET", path) for path in STATE_PATHS] == before

    def test_curl_needs_only_the_ca_and_a_token(self, tutorial: Tutorial) -> None:
        for address in SERVER_ADDRESSES:
            curl = f"curl -sSf --cacert {CA} -H @- https://{address}:8501/v1/catalog/services"
            response = tutorial.agent.output(curl, f"X-Consul-Token: {tutorial.token}")
            assert "web" in json.loads(response)

    def test_librollcall_needs_only_the_ca_and_a_token(self, tutorial: Tutorial) -> None:
        tutorial.type("rollcall setup app -service=hello")
        tutorial.type("scp -p /etc/rollcall/apps/hello* 10.0.0.4:/etc/rollcall/apps/")
        hello = shlex.quote(str(ROOT / "build/examples/hello"))
        unit = "--unit=hello -p EnvironmentFile=/etc/rollcall/apps/hello.env"
        tutorial.agent.output(f"systemd-run {unit} {hello} --address 10.0.0.4 --drain-ms 0")
        wait_output(tutorial.first, "curl http://10.0.0.4:8000/hello/you", "Hello, you!")
        tutorial.agent.output("systemctl stop hello")

    def test_units_are_enabled_and_recover_from_a_restart(self, tutorial: Tutorial) -> None:
        """A throwaway machine cannot reboot. Stop all units, and start the enabled ones."""
        units = "rollcall rollcall-renew.timer rollcall-agent web rollcall-gateway caddy"
        for host in reversed(tutorial.hosts):
            host.output(f"for unit in {units}; do systemctl stop $unit || true; done")
        assert tutorial.first.run("curl http://10.0.0.4:8000/").returncode != 0
        for host in tutorial.hosts:
            host.output("systemctl start multi-user.target timers.target")
        wait_output(tutorial.first, "curl http://10.0.0.4:8000/", "Hello from web")
        for host in tutorial.servers:
            host.output("systemctl is-active rollcall rollcall-renew.timer")
            wait_output(host, "dig +short @127.0.0.1 -p 8600 web.service.consul", "10.0.0.4")


class LongChecks:
    """These need programs that only the long level has."""

    def test_consul_needs_only_the_ca_and_a_token(self, tutorial: Tutorial) -> None:
        program = os.environ.get("CONSUL") or pytest.skip("CONSUL is not set")
        shutil.copy(program, f"/proc/{tutorial.agent.init_pid}/root/root/consul")
        options = f"-http-addr=https://10.0.0.2:8501 -ca-file={CA} -token={tutorial.token}"
        tutorial.agent.output(f"/root/consul kv put {options} color red")
        members = tutorial.agent.output(f"/root/consul members {options}")
        assert members.count(" alive ") == len(tutorial.hosts)

    def test_chromium_logs_in_with_the_ca(self, tutorial: Tutorial, tmp_path: Path) -> None:
        chromium = find_chromium() or pytest.skip("Chromium is not installed")
        # The browser has the network of registry-4, and trusts the CAs in $HOME/.pki.
        wrapper = tmp_path / "chromium"
        enter = f"nsenter --target={tutorial.agent.init_pid} --net env HOME={tmp_path}"
        wrapper.write_text(f'#!/bin/sh\nexec {enter} {chromium} --no-proxy-server "$@"\n')
        wrapper.chmod(0o755)
        url = "https://10.0.0.1:8501/ui/"
        with contextlib.closing(Browser(wrapper, tmp_path / "untrusting")) as browser:
            error = browser.send("Page.navigate", url=url).get("errorText")
            assert error == "net::ERR_CERT_AUTHORITY_INVALID"

        database = tmp_path / ".pki/nssdb"
        database.mkdir(parents=True, exist_ok=True)
        certutil = ["certutil", "-d", f"sql:{database}", "-A", "-a", "-n", "Rollcall", "-t", "C,,"]
        subprocess.run(certutil, input=tutorial.first.output(f"cat {CA}"), text=True, check=True)
        with contextlib.closing(Browser(wrapper, tmp_path / "trusting")) as browser:
            console = Console(browser, SimpleNamespace(http_address=""))
            console.url = url
            console.log_in(tutorial.token)
            browser.run("location.hash = '#/services'")  # a reload would log out
            console.wait_text("web")
