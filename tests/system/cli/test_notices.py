"""Commands say when their data is old or incomplete, and do not overwrite concurrent changes."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.datacenters.federation import secondary, settings, wait_federated

REGISTER = "/v1/agent/service/register"


def test_filtered_lists_cause_one_warning(server):
    node = server(acl=True)
    for name in ("web", "db"):
        node.put(REGISTER, {"Name": name})
        node.put(f"/v1/kv/app/{name}", "1")
    token = node.create_token(
        'service "web" { policy = "read" } node_prefix "" { policy = "read" }'
        ' key_prefix "app/" { policy = "read" } key "app/db" { policy = "deny" }'
    )
    for command in (
        "catalog services",
        "kv get -recurse app/",
        "kv export app/",
        "explain",
        "watch -type=services",
    ):
        result = node.cli(*command.split(), token=token)
        assert result.returncode == 0 and b"hidden" not in result.stdout, command
        assert result.stderr.count(b"are hidden") == 1 and b"-token" in result.stderr, command
        assert node.cli(*command.split()).stderr == b"", command
    token = node.create_token('node "other" { policy = "read" }')
    assert b"are hidden" in node.cli("members", token=token).stderr


def test_cut_lists_name_the_flag(server):
    node = server()
    for number in range(41):
        node.put(REGISTER, {"Name": f"s{number}"})
        node.put(REGISTER, {"Name": "web", "ID": f"web-{number}"})
    assert b"-limit=400" in node.cli("history").stderr
    assert b"-limit=41" in node.cli("explain", "-limit=2", "web").stderr
    assert node.cli("explain", "-limit=41", "web").stderr == b""
    for number in range(101):
        node.put(REGISTER, {"Name": f"failing{number}", "Check": {"TTL": "1h"}})
    result = node.cli("explain")
    assert b"... and 1 more" in result.stdout and b"only the most severe" in result.stderr


@pytest.mark.ci
def test_stale_results_cause_a_warning(cluster, client_agent):
    servers = cluster()
    servers[0].put("/v1/kv/a", "1")
    servers[0].put(REGISTER, {"Name": "web"})
    agent = client_agent(servers)
    reads = [
        (servers[0], ["kv", "get", "-stale", "a"]),
        (servers[0], ["watch", "-type=key", "-key=a", "-stale"]),
        (agent, ["catalog", "nodes", "-stale", "-service=web"]),
    ]
    until("the agent's cache", lambda: agent.get("/v1/catalog/service/web"))
    current = [node.cli(*command) for node, command in reads]
    assert [result.stderr for result in current] == [b""] * 3
    servers[1].kill()
    servers[2].kill()
    for (node, command), before in zip(reads, current, strict=True):
        until("the warning", lambda n=node, c=command: b"may be outdated" in n.cli(*c).stderr)
        result = node.cli(*command)
        assert (result.returncode, result.stdout) == (0, before.stdout)
        if command[0] == "watch":
            servers[0].kill()


def test_deletion_of_a_folder_names_the_remaining_keys(server):
    node = server()
    node.put("/v1/kv/secrets/a", "1")
    assert b"Use -recurse" in node.cli("kv", "delete", "secrets/").stderr
    assert node.cli("kv", "delete", "empty/").stderr == b""


def test_force_leave_reports_its_result(server, client_agent):
    node = server()
    agent = client_agent(node)
    until("the member", lambda: agent.name in node.output("members"))
    for name in (node.name, agent.name):
        result = node.cli("force-leave", name)
        assert (result.returncode, result.stdout) == (0, b"") and b"no effect" in result.stderr
    agent.kill()
    until("the removal", lambda: b"has left" in node.cli("force-leave", agent.name).stderr)
    assert agent.name not in node.output("catalog", "nodes")


def test_force_leave_does_not_confirm_the_removal_of_a_hidden_member(server):
    node = server(acl=True)
    text = node.output("force-leave", node.name, token=node.create_token('operator = "write"'))
    assert "was requested" in text and "are hidden" in text


def test_members_and_catalog_print_json(server):
    node = server()
    node.put(REGISTER, {"Name": "web", "Tags": ["v1"]})

    def run(*command, status=0):
        return json.loads(node.output(*command, "-format=json", status=status))

    assert [member["Name"] for member in run("members")] == [node.name]
    assert run("members", "-status=failed", status=2) == []
    assert run("catalog", "datacenters") == ["dc1"]
    assert [each["Node"] for each in run("catalog", "nodes")] == [node.name]
    assert run("catalog", "nodes", "-service=missing") == []
    assert run("catalog", "services", f"-node={node.name}")["web"] == ["v1"]
    assert "-format" in node.output("catalog", "services", "-format=yaml", status=1)


def test_unknown_rule_type_causes_a_warning(server):
    node = server(acl=True)
    create = ["acl", "policy", "create"]
    result = node.cli(*create, "-name=a", '-rules=servce "web" { policy = "read" }')
    assert result.returncode == 0
    assert b'"servce" is ignored: did you mean "service"?' in result.stderr
    assert node.cli(*create, "-name=b", '-rules=Service "web" { policy = "read" }').stderr == b""


def test_acl_update_keeps_a_concurrent_change(server, tmp_path):
    node = server(acl=True)
    policy = node.put("/v1/acl/policy", {"Name": "a"})
    path = f"/v1/acl/policy/{policy['ID']}"
    fifo = tmp_path / "rules"
    os.mkfifo(fifo)
    command = [node.binary, "acl", "policy", "update", "-name=a", f"-rules=@{fifo}"]
    with subprocess.Popen(command, env=node.cli_env(), stderr=subprocess.PIPE) as process:
        with open(fifo, "w") as rules:  # the command opens it after it has read the policy
            node.put(path, {"Name": "a", "Description": "concurrent"})
            rules.write('operator = "read"')
        errors = process.communicate(timeout=TIMEOUT_S)[1]
    assert process.returncode == 1 and b"changed after it was read" in errors
    assert node.get(path)["Description"] == "concurrent"
    for invalid in (f"{path}?cas=0", f"{path}?cas=x", "/v1/acl/policy?cas=1"):
        assert node.request("PUT", invalid, {"Name": "b"}).status == 400


@pytest.mark.parametrize("parameter, field", [("cas", "ModifyIndex"), ("cas-hash", "Hash")])
def test_one_of_several_conditional_updates_succeeds(server, parameter, field):
    node = server(acl=True)
    path = "/v1/acl/token/" + node.put("/v1/acl/token", {})["AccessorID"]
    with ThreadPoolExecutor(8) as pool:
        for attempt in range(10):
            target = f"{path}?{parameter}={quote(str(node.get(path)[field]), safe='')}"
            bodies = [{"Description": f"{attempt}-{number}"} for number in range(8)]
            results = pool.map(lambda body, to=target: node.request("PUT", to, body).status, bodies)
            assert sorted(results) == [200] + [409] * 7


@pytest.mark.ci
def test_acl_update_works_in_a_secondary_datacenter(server):
    primary = server(acl=True, config=settings("dc1", primary_datacenter="dc1"))
    accessor = primary.put("/v1/acl/token", {})["AccessorID"]
    other = server(**secondary("dc2", primary))
    other.token = primary.token
    wait_federated(primary, other)
    path = f"/v1/acl/token/{accessor}"
    until("the replication", lambda: other.request("GET", path).status == 200)
    other.output("acl", "token", "update", f"-accessor-id={accessor}", "-description=new")
    assert primary.get(path)["Description"] == "new"
