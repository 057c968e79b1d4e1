"""A running agent reports configuration files that a start would reject."""

import json
import os
import resource
import signal
import threading

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.network import ip
from tests.system.status.problems import is_settled, problems, wait_healthy, wait_problem

pytestmark = pytest.mark.ci

SECRET = "hunter2"
NO_LEAVE = "Stopping without leaving"
DOCKER = [
    "link add docker0 type bridge",
    "address add 172.17.0.1/16 dev docker0",
    "link set docker0 up",
]


@pytest.fixture
def directory(tmp_path):
    path = tmp_path / "conf.d"
    path.mkdir(mode=0o755)
    return path


@pytest.fixture
def pair(server, client_agent, directory):
    """A server, and its client agent with a configuration directory."""
    node = server()
    agent = client_agent(node, name="host", args=[f"-config-dir={directory}"])
    until("the agent's node", lambda: node.get("/v1/health/node/host"))
    return node, agent


@pytest.mark.long
def test_invalid_files_are_listed_until_they_are_corrected(pair, directory):
    node, agent = pair
    typo = directory / "typo.hcl"
    typo.write_text('log_levle = "info"\n')
    node.config_path.write_text(f'{{"encrypt": {SECRET}}}')
    cause = wait_problem(node, "config_invalid", Node="host", UnsafeToRestart=False)["Cause"]
    assert f"{typo}: line 1: invalid config key log_levle" in cause
    cause = wait_problem(node, "config_invalid", Node=node.name, UnsafeToRestart=True)["Cause"]
    assert f"{node.config_path}: line 1" in cause
    assert not is_settled(node)
    assert SECRET not in node.output("status", status=1) + node.log()
    assert len(agent.logged("condition=config_invalid")) == 1

    typo.write_text('node_meta { applied = "yes" }\n')
    node.write_config()
    wait_healthy(node, agent)
    assert is_settled(node)
    assert "applied" not in node.get("/v1/catalog/node/host")["Node"]["Meta"]


def test_a_failed_reload_names_no_unrelated_cause(server):
    node = server()
    node.config["bind_addr"] = '{{ GetInterfaceIP "lo" | nonsense }}'  # only a start reads it
    node.config["watches"] = [{"type": "services", "args": ["true"]}]
    node.write_config()
    assert "watches" in node.request("PUT", "/v1/agent/reload").text
    assert "bind_addr" not in wait_problem(node, "reload_failed")["Cause"]
    assert "bind_addr" in wait_problem(node, "config_invalid")["Cause"]


@pytest.mark.long
def test_a_failed_reload_does_not_resolve_the_problem(server):
    node = server()
    node.config_path.write_text("{")
    wait_problem(node, "config_invalid")
    assert node.request("PUT", "/v1/agent/reload").status != 200
    assert {each["Condition"] for each in problems(node)} == {"reload_failed", "config_invalid"}
    assert f"{node.config_path}: line 1" in wait_problem(node, "reload_failed")["Cause"]
    assert not node.logged("Problem resolved")
    node.config_path.write_text('{"prots": {}}')
    until("the new cause", lambda: "prots" in wait_problem(node, "config_invalid")["Cause"])
    node.reload()
    assert not problems(node)


@pytest.mark.long
def test_the_problem_ends_when_a_missing_certificate_appears(server, tmp_path):
    node = server()
    node.output("tls", "ca", "create", cwd=tmp_path)
    ca = tmp_path / "ca.pem"
    node.config["tls"] = {"defaults": {"ca_file": str(ca)}}
    node.write_config()
    assert "tls." in wait_problem(node, "config_invalid")["Cause"]
    next(tmp_path.glob("*-ca.pem")).rename(ca)
    wait_healthy(node)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_an_agent_that_cannot_start_again_does_not_leave(pair, directory, number):
    node, agent = pair
    (directory / "typo.hcl").write_text('log_levle = "info"\n')
    agent.signal(number)
    assert agent.wait_exit() == 0
    assert agent.logged("[ERROR]", NO_LEAVE, "typo.hcl", "log_levle")
    wait_problem(node, "agent_failed", Subject="host")
    series = 'rollcall_members_failed_clients{datacenter="dc1"}'
    until("the alert's metric", lambda: metric(node, series) == 1)
    assert node.get("/v1/health/node/host")[0]["Status"] == "critical"


def test_the_leave_command_leaves_with_invalid_files(pair, directory):
    node, agent = pair
    (directory / "typo.hcl").write_text('log_levle = "info"\n')
    agent.output("leave")
    assert agent.wait_exit() == 0 and not agent.logged(NO_LEAVE)
    until("the removal", lambda: not node.get("/v1/health/node/host"))


def test_the_cause_names_the_place_and_no_value(pair, directory):
    _, agent = pair
    for name, text, expected in [
        ("a.hcl", f"\nencrypt = {SECRET}", "a.hcl: line 2: invalid syntax"),
        ("a.json", f'{{"encrypt": {SECRET}}}', "a.json: line 1, column 18: invalid syntax"),
        ("a.hcl", f'retry_interval = "{SECRET}"', "a.hcl: line 1: invalid setting retry_interval"),
        ("a.hcl", f'node_id = "{SECRET}"', "a.hcl: invalid setting node_id"),
        ("a.hcl", f'log_level = "{SECRET}"', "a.hcl: invalid setting log_level"),
        ("a.hcl", f'advertise_addr = "{SECRET}!"', "invalid setting advertise_addr"),
        ("a.hcl", 'service { name = "web"\nprot = 1 }', "prot"),
    ]:
        (directory / name).write_text(text)
        agent.stop()
        assert expected in agent.logged(NO_LEAVE)[-1]
        (directory / name).unlink()
        agent.start()
    assert SECRET not in agent.log()


def test_an_agent_with_a_configuration_from_a_pipe_leaves(server, client_agent, tmp_path):
    node = server()
    pipe = tmp_path / "pipe.json"
    os.mkfifo(pipe, 0o600)
    threading.Thread(target=pipe.write_text, args=[json.dumps({})], daemon=True).start()
    agent = client_agent(node, name="host", args=[f"-config-file={pipe}"])
    until("the agent's node", lambda: node.get("/v1/health/node/host"))
    pipe.unlink()
    agent.stop()
    assert not agent.logged(NO_LEAVE)
    until("the removal", lambda: not node.get("/v1/health/node/host"))


@pytest.mark.long
def test_a_second_private_address_is_reported_without_bind_addr(network):
    node = network.server(config={"bind_addr": None})
    ip(DOCKER, network.inside(node))
    assert "Multiple private IPv4" in wait_problem(node, "config_invalid")["Cause"]
    node.stop()
    node.start(wait=False)
    assert node.wait_exit() == 1


def test_an_agent_with_an_ambiguous_address_does_not_leave(network):
    agent = network.client_agent(network.server(), name="host")
    ip(DOCKER, network.inside(agent))
    agent.config["bind_addr"] = None
    agent.write_config()
    agent.stop()
    assert agent.logged(NO_LEAVE, "Multiple private IPv4")
    agent.start(wait=False)
    assert agent.wait_exit() == 1


@pytest.mark.parametrize("client_addr", ["127.0.0.1", "invalid!"])
def test_a_missing_address_is_accepted_and_hides_no_error(pair, directory, client_addr):
    _, agent = pair
    settings = {"bind_addr": '{{ GetInterfaceIP "absent0" }}', "client_addr": client_addr}
    (directory / "a.json").write_text(json.dumps(settings))
    agent.stop()
    assert bool(agent.logged(NO_LEAVE, "client_addr")) == (client_addr == "invalid!")
    assert bool(agent.logged(NO_LEAVE)) == (client_addr == "invalid!")


@pytest.fixture
def pair_without_leak_check(pair):
    """LeakSanitizer needs a free descriptor at the exit."""
    _, agent = pair
    agent.env["ASAN_OPTIONS"] = os.environ.get("ASAN_OPTIONS", "") + ":detect_leaks=0"
    agent.restart()
    return pair


def exhaust_descriptors(agent):
    """Let the agent open no further file."""
    _, hard = resource.prlimit(agent.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(agent.process.pid, resource.RLIMIT_NOFILE, (3, hard))


def test_an_agent_without_free_descriptors_leaves(pair_without_leak_check):
    _, agent = pair_without_leak_check
    exhaust_descriptors(agent)
    agent.stop()
    assert not agent.logged(NO_LEAVE)


@pytest.mark.long
def test_an_agent_without_free_descriptors_keeps_the_last_result(
    pair_without_leak_check, directory
):
    node, agent = pair_without_leak_check
    (directory / "typo.hcl").write_text('log_levle = "info"\n')
    wait_problem(node, "config_invalid")
    exhaust_descriptors(agent)
    agent.stop()
    assert agent.logged(NO_LEAVE, "log_levle")


@pytest.mark.parametrize("is_corrected", [False, True])
def test_an_agent_without_free_descriptors_remembers_a_failed_reload(
    pair_without_leak_check, directory, is_corrected
):
    _, agent = pair_without_leak_check
    typo = directory / "typo.hcl"
    typo.write_text('log_levle = "info"\n')
    assert agent.request("PUT", "/v1/agent/reload").status != 200
    if is_corrected:
        typo.unlink()
        agent.reload()
    exhaust_descriptors(agent)
    agent.stop()
    assert bool(agent.logged(NO_LEAVE)) != is_corrected
    assert bool(agent.logged(NO_LEAVE, "log_levle")) != is_corrected
