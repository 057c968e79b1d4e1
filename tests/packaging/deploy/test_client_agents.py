"""The DaemonSet, the Compose example and the systemd unit start client agents that join."""

import json
import os
import re
import shlex

import pytest

from tests.packaging.deploy.shipped import BARE_CONFIG, DEPLOY, by_kind, load_yaml, run
from tests.packaging.deploy.test_files import (
    KEY,
    check_schemas,
    compose_environment,
    render_chart,
    replace_values,
    settings_of,
)
from tests.support.harness import until
from tests.support.machine import IS_ROOT, Machine, can_boot_systemd
from tests.support.ports import free_subnet

pytestmark = [pytest.mark.release, pytest.mark.long]

TLS_VALUES = {"tls": {"secret": "server-tls"}, "client": {"enabled": True, "caSecret": "ca"}}


@pytest.fixture
def hosts(server):
    """A running server and a client agent that is not started, both on the default ports."""
    subnet = free_subnet()
    config = {"ports": BARE_CONFIG["ports"], "encrypt": KEY}
    running = server(host=f"{subnet}1", config=config, acl=True)
    return running, server(host=f"{subnet}2", config=BARE_CONFIG, start=False)


def test_daemon_set_keeps_a_configured_zone():
    documents = render_chart({"client": {"enabled": True, "config": {"locality": {"zone": "a"}}}})
    assert "locality" not in json.dumps(by_kind(documents)["DaemonSet"])


def test_daemon_set_pods_are_not_selected_as_servers():
    documents = render_chart({"client": {"enabled": True}})
    labels = by_kind(documents)["DaemonSet"]["spec"]["template"]["metadata"]["labels"]
    for service in (document for document in documents if document["kind"] == "Service"):
        assert not service["spec"]["selector"].items() <= labels.items()


def test_daemon_set_with_tls_never_mounts_the_key_of_the_servers():
    documents = render_chart(TLS_VALUES)
    check_schemas(documents)
    rendered = by_kind(documents)
    assert "server-tls" not in json.dumps(rendered["DaemonSet"])
    assert json.loads(settings_of(documents, "DaemonSet"))["auto_encrypt"]["tls"]
    assert json.loads(settings_of(documents))["auto_encrypt"]["allow_tls"]
    with pytest.raises(AssertionError, match=r"client\.caSecret is required"):
        render_chart({**TLS_VALUES, "client": {"enabled": True}})


def create_compose_token(server, node_name, directory):
    """Run the first command in the comment of compose.client.yaml, and return the new secret."""
    comment = (DEPLOY / "container/compose.client.yaml").read_text().split("\n#\n")[1]
    command = comment.replace("#", "").replace("127.0.0.1:8501", server.http_address)
    (directory / ".env").write_text(f"ROLLCALL_MANAGEMENT_TOKEN={server.token}\n")
    (directory / "rollcall").symlink_to(server.binary)
    env = {"PATH": f"{directory}:/usr/bin:/bin"}
    output = run("sh", "-ec", command.replace("web-1", node_name), env=env, cwd=directory)
    return re.search(r"SecretID: +(\S+)", output)[1]


def test_compose_agent_joins_and_registers_its_service(hosts, tmp_path):
    server, agent = hosts
    [compose] = load_yaml((DEPLOY / "container/compose.client.yaml").read_text())
    service = compose["services"]["web-agent"]
    local = {f"registry-{n}": server.host for n in (1, 2, 3)}
    local["/var/lib/rollcall"] = str(agent.data_dir)
    agent.args = [*replace_values(service["command"][1:], local), f"-client={agent.host}"]
    # The test has no web server, so the check is pointed at the agent itself.
    target = f"{agent.http_address}/v1/agent/version"
    token = create_compose_token(server, agent.name, tmp_path)
    env = compose_environment(service, ROLLCALL_ENCRYPT=KEY, WEB_TOKEN=token)
    agent.env = {name: value.replace("127.0.0.1:80/", target) for name, value in env.items()}
    agent.start()
    [entry] = until("the service", lambda: server.get("/v1/health/service/web?passing"))
    assert entry["Node"]["Node"] == agent.name


def test_example_configuration_is_a_client_agent(binary):
    path = DEPLOY / "examples/client.json"
    assert "server" not in json.loads(path.read_text())
    run(binary, "validate", path, env={"PATH": os.environ["PATH"]})


def test_unit_runs_an_agent_that_keeps_its_registrations(binary):
    if not IS_ROOT or not can_boot_systemd():
        pytest.skip("cannot create a machine: it needs root and systemd")
    unit = (DEPLOY / "systemd/rollcall-agent.service").read_text()
    config = {"node_name": "host", "bind_addr": "127.0.0.1", "retry_join": ["127.0.0.1"]}
    with Machine("host") as machine:
        machine.output(f"install {shlex.quote(str(binary))} /usr/local/bin/rollcall")
        machine.output("cat >/etc/systemd/system/rollcall-agent.service", unit)
        prepare = (DEPLOY / "systemd/rollcall-prepare@.service").read_text()
        machine.output("cat >/etc/systemd/system/rollcall-prepare@.service", prepare)
        machine.output("mkdir -p /etc/rollcall-agent.d; systemctl daemon-reload")
        machine.output("id rollcall || useradd --system rollcall")
        protect = "install -m 600 -o rollcall /dev/stdin /etc/rollcall-agent.d/agent.json"
        machine.output(protect, json.dumps(config))
        machine.output("systemctl start rollcall-agent")
        machine.output("rollcall services register -name=web -port=80")
        machine.output("systemctl restart rollcall-agent")
        machine.output("systemd-run rollcall agent -dev -node=server -http-port=-1 -dns-port=-1")
        lookup = "rollcall catalog services -node=host"
        until("the service in the catalog", lambda: "web" in machine.run(lookup).stdout)
