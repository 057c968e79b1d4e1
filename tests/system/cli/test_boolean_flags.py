"""Boolean flags need no value."""

import re

from tests.support.harness import ROOT


def test_boolean_flags(server):
    node = server()
    for flags, expected in [
        ("-cleanup-dead-servers=0 -disable-upgrade-migration", (False, True)),
        ("-cleanup-dead-servers -min-quorum=1", (True, True)),
        ("-cleanup-dead-servers false -disable-upgrade-migration=F", (False, False)),
    ]:
        node.output("operator", "autopilot", "set-config", *flags.split())
        config = node.get("/v1/operator/autopilot/configuration")
        assert (config["CleanupDeadServers"], config["DisableUpgradeMigration"]) == expected

    node.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
    watch = ["-type=service", "-service=web"]
    assert "web" not in node.output("watch", "-passingonly", *watch)
    assert "web" in node.output("watch", "-passingonly", "false", *watch)


def test_no_flag_requires_a_boolean_value():
    manual = (ROOT / "docs/reference/cli.md").read_text()
    assert not re.findall(r"-[\w-]+=<\{?(?:true|bool)", manual)
