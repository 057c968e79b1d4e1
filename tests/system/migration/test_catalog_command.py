"""`catalog instances -passing` filters by itself, and agrees with ?passing of other programs."""

import json

import pytest

from tests.system.migration.following import CURRENT

pytestmark = pytest.mark.ci

# The checks of each instance's node, and those of the instance.
CHECKS = {
    "unchecked": ([], []),
    "passing": (["passing"], ["passing", "passing"]),
    "warning": ([], ["passing", "warning"]),
    "critical": ([], ["critical", "passing"]),
    "node-warning": (["warning"], ["passing"]),
    "node-critical": (["critical"], []),
}


def by_id(entries):
    return {entry["Service"]["ID"]: entry for entry in entries}


def assert_lists_passing_instances(api, command):
    for name, (of_node, of_instance) in CHECKS.items():
        checks = [{"Status": status} for status in of_node]
        checks += [{"Status": status, "ServiceID": name} for status in of_instance]
        body = {"Node": name, "Address": "10.0.0.1", "Service": {"Service": "web", "ID": name}}
        body["Service"]["Tags"] = [name]
        body["Checks"] = [{"Name": f"c{i}", **check} for i, check in enumerate(checks)]
        api.put("/v1/catalog/register", body)

    def run(*flags):
        env = {"CONSUL_HTTP_ADDR": api.http_address}
        return command.cli("catalog", "instances", "-passing", *flags, "web", env=env)

    listed = by_id(json.loads(run("-format=json").stdout))
    assert listed == by_id(api.get("/v1/health/service/web?passing"))
    assert listed.keys() == {"passing", "unchecked"}
    assert b'No instances of "web" match' in run("-tag=warning").stderr


def test_with_the_previous_release(server, previous_binary):
    assert_lists_passing_instances(server(binary=previous_binary), server(start=False))


@pytest.mark.long
@pytest.mark.consuls(CURRENT)
def test_with_consul(real_consul, server):
    assert_lists_passing_instances(real_consul()[0], server(start=False))
