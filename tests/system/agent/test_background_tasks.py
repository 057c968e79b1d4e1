"""A rejected definition is reported, and stops neither other definitions nor other tasks."""

import re
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.harness import until

MISTYPED = {"name": "disk", "ttl": "1h", "service_id": "mistyped"}


def failing_tasks(node):
    text = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    return re.findall(r'^rollcall_task_failing\{task="(\w+)"\} 1$', text, re.MULTILINE)


def test_leader_initializes_acls_and_ends_maintenance(server):
    node = server(acl=True, config={"checks": [MISTYPED]})
    assert failing_tasks(node) == ["definitions"]
    node.wait_logged("task=definitions", "mistyped")
    node.put("/v1/agent/service/register", {"Name": "shop", "Address": "192.0.2.1"})

    def starts_maintenance():  # the server refuses an end that has passed
        end = (datetime.now(UTC) + timedelta(seconds=1)).isoformat()
        body = {"Service": "shop", "IDs": ["shop"], "Enable": True, "Until": end}
        return node.request("PUT", "/v1/x/maintenance", body).status == 200

    until("the maintenance", starts_maintenance)
    node.wait_logged("Disabled maintenance mode at its scheduled end time")
    assert node.get("/v1/health/service/shop?passing")


@pytest.mark.parametrize("role", ["server", "client"])
def test_other_definitions_are_added_and_removed(server, client_agent, role):
    config = {"services": [{"name": "old"}]}
    node = server(config=config) if role == "server" else client_agent(server(), config=config)
    valid = {"name": "load", "ttl": "1h"}
    node.config.update(services=[{"name": "new"}], checks=[MISTYPED, valid])
    node.write_config()
    assert "mistyped" in node.output("reload", status=1)
    assert list(node.get("/v1/agent/services")) == ["new"]
    assert list(node.get("/v1/agent/checks")) == ["load"]
    assert failing_tasks(node) == ["definitions"]

    node.config["checks"] = [valid]
    node.reload()
    assert failing_tasks(node) == []


def test_retry_writes_only_the_rejected_definition(server):
    node = server(config={"services": [{"name": "web"}], "checks": [MISTYPED]})
    node.put("/v1/agent/service/deregister/web")
    node.put("/v1/agent/service/register", {"Name": "mistyped"})
    node.wait_logged("has recovered", "task=definitions")
    assert list(node.get("/v1/agent/services")) == ["mistyped"]
    assert list(node.get("/v1/agent/checks")) == ["disk"]


@pytest.mark.parametrize("service", ["mistyped", "web"])
def test_validate_names_a_check_without_its_service(server, service):
    node = server(start=False, config={"checks": [MISTYPED], "services": [{"name": service}]})
    node.write_config()
    output = node.output("validate", str(node.config_path))
    assert ('"disk": service_id "mistyped" is not' in output) == (service == "web")
