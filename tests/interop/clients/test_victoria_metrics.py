"""VictoriaMetrics discovers its targets. (Debian builds Prometheus without Consul discovery.)"""

import json
import re
import shutil
import time

import pytest

from tests.interop.clients.process import get_json
from tests.support.harness import until
from tests.support.ports import free_ports

pytestmark = [pytest.mark.long, pytest.mark.release]

CLOSED_PORTS = {"web/1": 1, "web2": 2, "web3": 3, "web4": 4}
IDLE_S = 3
MAX_IDLE_REQUESTS = 6  # a few blocking queries time out; a busy loop sends hundreds
LABELS = {
    "web/1": {
        "service": "web",
        "service_address": "127.0.0.1",
        "service_port": "1",
        "tags": ",scrape,v:2,",
        "service_metadata_version": "2",
        "dc": "dc1",
        "node": "r1",
        "health": "passing",
    },
    "web2": {"tags": ",,"},
    "db": {
        "node": "outside",
        "address": "127.0.0.2",
        "metadata_rack": "7",
        "tagged_address_wan": "192.0.2.7",
    },
}


def scrape_config(node):
    discovery = {"server": node.http_address, "token": "unused", "allow_stale": True}
    jobs = [
        {
            "job_name": "all",
            "consul_sd_configs": [discovery],
            "metrics_path": "/v1/agent/metrics",
            "params": {"format": ["prometheus"]},
            "relabel_configs": [
                {"source_labels": ["__meta_consul_service"], "regex": "consul", "action": "drop"}
            ],
        },
        {
            "job_name": "tagged",
            "consul_sd_configs": [{**discovery, "services": ["web"], "tags": ["scrape"]}],
            "relabel_configs": [
                {"source_labels": ["__meta_consul_health"], "target_label": "health"}
            ],
        },
        {"job_name": "rack", "consul_sd_configs": [{**discovery, "node_meta": {"rack": "7"}}]},
    ]
    return {"global": {"scrape_interval": "1s", "scrape_timeout": "1s"}, "scrape_configs": jobs}


def register(node, service_id, **fields):
    body = {
        "ID": service_id,
        "Name": "web",
        "Address": "127.0.0.1",
        "Port": CLOSED_PORTS.get(service_id),
        "Check": {"TTL": "10m", "Status": "passing"},
    }
    node.put("/v1/agent/service/register", {**body, **fields})


def targets(port, job):
    """Return the targets of a job by service ID."""
    return {
        target["discoveredLabels"]["__meta_consul_service_id"]: target
        for target in get_json(port, "/api/v1/targets")["data"]["activeTargets"]
        if target["labels"]["job"] == job
    }


def expect_targets(port, job, *ids):
    until(f"the targets {ids} in {job}", lambda: targets(port, job).keys() == set(ids), 30)


@pytest.fixture
def port(node, process, tmp_path):
    """The port of a VictoriaMetrics that is started after the first registrations."""
    if not shutil.which("victoria-metrics"):
        pytest.skip("the package victoria-metrics is not installed")
    register(node, "web/1", Tags=["scrape", "v:2"], Meta={"version": "2"})
    register(node, "web2")
    register(node, "self", Name="registry", Port=node.http_port)
    external = {
        "Node": "outside",
        "Address": "127.0.0.2",
        "NodeMeta": {"rack": "7"},
        "TaggedAddresses": {"wan": "192.0.2.7"},
        "Service": {"Service": "db", "Port": 2},
    }
    node.put("/v1/catalog/register", external)
    [port] = free_ports(1)
    config = tmp_path / "scrape.yml"
    config.write_text(json.dumps(scrape_config(node)))
    command = [
        "victoria-metrics",
        f"-promscrape.config={config}",
        f"-storageDataPath={tmp_path / 'data'}",
        f"-httpListenAddr=127.0.0.1:{port}",
        "-promscrape.consulSDCheckInterval=1s",
        "-memory.allowedBytes=64MB",
    ]
    process("victoria-metrics", command, cwd=tmp_path)
    return port


def check_labels(port):
    found = targets(port, "all")
    for service_id, labels in LABELS.items():
        discovered = found[service_id]["discoveredLabels"]
        assert {name: discovered.get(f"__meta_consul_{name}") for name in labels} == labels
    assert found["db"]["discoveredLabels"]["__address__"] == "127.0.0.2:2"


def check_changes(node, port):
    def health():
        # discoveredLabels keeps the values from the target's first appearance.
        return targets(port, "tagged").get("web3", {}).get("labels", {}).get("health")

    register(node, "web3", Tags=["scrape"])
    expect_targets(port, "tagged", "web/1", "web3")
    node.put("/v1/agent/check/fail/service:web3")
    until("a critical target", lambda: health() == "critical", 30)
    node.put("/v1/agent/check/pass/service:web3")
    until("a passing target", lambda: health() == "passing", 30)
    register(node, "web2", Tags=["scrape"])
    expect_targets(port, "tagged", "web/1", "web2", "web3")
    node.put("/v1/agent/service/deregister/web3")
    expect_targets(port, "tagged", "web/1", "web2")
    node.put("/v1/agent/service/deregister/self")  # the last instance of its service
    expect_targets(port, "all", "web/1", "web2", "db")


def discovery_requests(node):
    metrics = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    pattern = (
        r'^\w*api_http_count\{[^}]*path="v1_(?:health_service_|catalog_services)"[^}]*\} (\S+)'
    )
    counts = re.findall(pattern, metrics, re.MULTILINE)
    assert counts, "the metric api_http_count is missing"
    return sum(map(float, counts))


def check_idle_requests(node):
    initial = discovery_requests(node)
    node.get("/v1/health/service/web")
    before = discovery_requests(node)
    assert before > initial, "the metric did not count a request"
    time.sleep(IDLE_S)  # the period in which idle requests are counted
    assert discovery_requests(node) - before <= MAX_IDLE_REQUESTS


def test_targets_follow_the_catalog(node, port):
    expect_targets(port, "all", "web/1", "web2", "self", "db")
    expect_targets(port, "tagged", "web/1")
    expect_targets(port, "rack", "db")
    check_labels(port)
    until("a scrape of the server", lambda: targets(port, "all")["self"]["health"] == "up", 30)
    check_changes(node, port)
    check_idle_requests(node)

    node.kill()
    node.start()
    register(node, "web4", Tags=["scrape"])
    expect_targets(port, "tagged", "web/1", "web2", "web4")
