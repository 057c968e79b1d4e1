"""Three servers, Prometheus and Alertmanager, with the files of deploy/monitoring and a webhook.

The durations of the service rules are shortened: a minute takes four seconds.
"""

import re
import time
from contextlib import ExitStack

import pytest

from tests.packaging.deploy.alert_check import RULES
from tests.packaging.deploy.monitoring import Monitoring
from tests.packaging.deploy.shipped import DEPLOY, load_yaml
from tests.support.harness import until

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.elections]

MINUTE_S = 4
JOB = "registry-services"
TOKEN_RULES = """
agent_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
"""


def shortened_rules():
    def shorten(match):
        return f"{match[1]}{int(match[2]) * {'m': 1, 'h': 60}[match[3]] * MINUTE_S}s"

    servers, name, services = RULES.read_text().partition("- name: rollcall-services")
    return servers + name + re.sub(r"(for: |\[)(\d+)([mh])", shorten, services)


class ServiceMonitoring(Monitoring):
    def __init__(self, cleanup, folder, servers):
        self.received, self.token_path = [], folder / "token"
        self.token_path.write_text(servers[0].create_token(TOKEN_RULES))
        [shipped] = load_yaml((DEPLOY / "monitoring/scrape.yaml").read_text())
        jobs = [job for job in shipped["scrape_configs"] if "static_configs" in job]
        for job in jobs:
            job["static_configs"][0]["targets"] = [node.http_address for node in servers]
            job["authorization"] = {"credentials_file": str(self.token_path)}
        super().__init__(
            cleanup, folder / "monitoring", shortened_rules(), jobs, self.received.append
        )

    def wait_for(self, expression):
        until(expression, lambda: self.prometheus.has_data(expression), 60, interval_s=0.25)

    def wait_scraped(self, count):
        self.wait_for(f'sum(up{{job="{JOB}"}}) == {count}')

    def notifications(self):
        """Return the receiver, status and alerts of each notification for the services' job."""
        return [
            (each["receiver"], each["status"], [a["labels"]["alertname"] for a in each["alerts"]])
            for each in self.received
            if each["groupLabels"]["job"] == JOB
        ]

    def assert_stays(self, expected, minutes=2):
        # Only the passing of time shows that no further notification is sent.
        time.sleep(minutes * MINUTE_S)
        assert self.notifications() == expected


@pytest.fixture
def servers(network):
    return network.cluster(acl=True, config={"check_deregister_interval_min": "1s"})


@pytest.fixture
def monitoring(servers, tmp_path):
    with ExitStack() as cleanup:
        created = ServiceMonitoring(cleanup, tmp_path, servers)
        created.wait_scraped(3)
        yield created


def register(node, number, status, **check):
    instance = {
        "Name": "web",
        "ID": f"web-{number}",
        "Address": f"192.0.2.{number}",
        "Port": 80,
        "Meta": {"owner": "payments", "route-main": "GET /web"},
        "Check": {"TTL": "1h", "Status": status, **check},
    }
    node.put("/v1/agent/service/register", instance)


def set_status(node, verb, *numbers):
    for number in numbers:
        node.put(f"/v1/agent/check/{verb}/service:web-{number}")


def kill_and_restart(servers, monitoring, victims):
    for node in victims:
        node.kill()
    monitoring.wait_scraped(2 if len(victims) == 1 else 0)
    # The rules must be evaluated without these servers for longer than an alert stays pending.
    time.sleep(1.5 * MINUTE_S)
    for node in victims:
        node.start(wait=False)
    monitoring.wait_scraped(3)
    servers.leader()


def test_one_outage_gives_one_notification(servers, monitoring):
    for number in (1, 2, 3):
        register(servers.leader(), number, "passing")
    monitoring.wait_for('rollcall:service_routes{service_name="web"} == 1')

    for old, new in ((1, 4), (2, 5), (3, 6)):  # a rolling deployment
        register(servers[0], new, "critical")
        monitoring.wait_for('rollcall:service_instances:failing{service_name="web"} == 1')
        set_status(servers[0], "pass", new)
        servers[0].put(f"/v1/agent/service/deregister/web-{old}")
        monitoring.wait_for('rollcall:service_instances:failing{service_name="web"} == 0')
    kill_and_restart(servers, monitoring, [servers.leader()])
    monitoring.assert_stays([])

    set_status(servers[0], "fail", 4, 5, 6)
    until("a notification", monitoring.notifications)
    outage = [("payments", "firing", ["RollcallServiceDown"])]
    [alert] = next(n for n in monitoring.received if n["receiver"] == "payments")["alerts"]
    assert "rollcall explain web" in alert["annotations"]["description"]
    kill_and_restart(servers, monitoring, [servers.leader()])
    kill_and_restart(servers, monitoring, [servers.leader(), servers.followers()[0]])
    monitoring.assert_stays(outage, minutes=6)

    for number in (4, 5, 6):
        register(servers[0], number, "critical", DeregisterCriticalServiceAfter="1s")
    set_status(servers[0], "fail", 4, 5, 6)  # only a result starts the timer
    monitoring.wait_for('ALERTS{alertname="RollcallServiceGone", alertstate="firing"}')
    monitoring.assert_stays(outage)

    register(servers[0], 7, "passing")
    until("the recovery", lambda: monitoring.notifications() != outage)
    monitoring.assert_stays([*outage, monitoring.notifications()[1]])
    assert monitoring.notifications()[1][:2] == ("payments", "resolved")


def test_token_without_a_node_rule_raises_the_scrape_alert(servers, monitoring):
    rules = TOKEN_RULES.replace("node_prefix", "key_prefix")
    monitoring.token_path.write_text(servers[0].create_token(rules))
    until("a notification", monitoring.notifications, 60)
    monitoring.assert_stays([("operations", "firing", ["RollcallServiceScrapeFails"])])
