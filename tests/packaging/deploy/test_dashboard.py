"""Prometheus scrapes a cluster with deploy/monitoring/scrape.yaml, and each panel has data."""

import http.client
import http.server
import itertools
import json
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qs, urlparse

import dns.message
import pytest

from tests.packaging.deploy.monitoring import Prometheus
from tests.packaging.deploy.shipped import DEFAULT_PORTS, DEPLOY
from tests.support.harness import until
from tests.support.programs import conda_program

pytestmark = [pytest.mark.release, pytest.mark.long]

STATIC_JOB, POD_JOB = "registry", "registry-pods"
NAMESPACES = {STATIC_JOB: "", POD_JOB: "default"}


def pod(name, app, address):
    """Return the fields of a Kubernetes pod that Prometheus reads."""
    ports = [
        {"name": port, "containerPort": DEFAULT_PORTS[port], "protocol": "TCP"}
        for port in ("http", "server")
    ]
    labels = {"app.kubernetes.io/name": app, "app.kubernetes.io/instance": "blue"}
    ready = {"type": "Ready", "status": "True"}
    return {
        "metadata": {"name": name, "namespace": "default", "uid": name, "labels": labels},
        "spec": {"containers": [{"name": "main", "image": "main", "ports": ports}]},
        "status": {"phase": "Running", "podIP": address, "hostIP": address, "conditions": [ready]},
    }


@pytest.fixture(scope="module")
def program():
    return conda_program("prometheus")


@pytest.fixture(scope="module")
def servers(program, module_cluster):
    """A cluster whose clients keep writing, querying and changing the status of a check."""
    created = module_cluster(own_addresses=True, config={"ports": DEFAULT_PORTS})
    first, done = created[0], threading.Event()
    checks = {
        "flapping": {"CheckID": "flapping", "TTL": "30s"},
        "probed": {"TCP": first.http_address, "Interval": "1s"},
    }
    for name, check in checks.items():
        first.put("/v1/agent/service/register", {"Name": name, "Check": check})

    def generate_traffic():
        query = dns.message.make_query("consul.service.consul", "A").to_wire()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            for number, node in enumerate(itertools.cycle(created)):
                if done.wait(0.1):
                    return
                first.request("PUT", f"/v1/agent/check/{('pass', 'fail')[number % 2]}/flapping")
                node.put("/v1/kv/k", str(number))
                client.sendto(query, (node.host, node.dns_port))

    with ThreadPoolExecutor(1) as pool:
        traffic = pool.submit(generate_traffic)
        yield created
        done.set()
        traffic.result()


@pytest.fixture(scope="module")
def kubernetes_api(servers):
    """The URL of a mock that lists the servers and one other pod. A watch reports no changes."""
    pods = [pod(f"rollcall-{n}", "rollcall", node.host) for n, node in enumerate(servers)]
    pods.append(pod("other", "other", servers[0].host))
    listing = {"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}}
    done = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            url = urlparse(self.path)
            self.send_response(200 if url.path == "/api/v1/pods" else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            if "watch" in parse_qs(url.query):
                done.wait()
            else:
                self.wfile.write(json.dumps({**listing, "items": pods}).encode())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as api:
        threading.Thread(target=api.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{api.server_port}"
        done.set()
        api.shutdown()


@pytest.fixture(scope="module")
def prometheus(program, servers, kubernetes_api, tmp_path_factory):
    config = (DEPLOY / "monitoring/scrape.yaml").read_text()
    for number, node in enumerate(servers, 1):
        config = config.replace(f"10.0.0.{number}:", f"{node.host}:")
    assert config.count("{role: pod}") == 2 and "10.0.0." not in config
    config = config.replace("{role: pod}", f'{{role: pod, api_server: "{kubernetes_api}"}}')
    config = "global: {scrape_interval: 1s, scrape_timeout: 1s}\n" + config
    created = Prometheus(program, tmp_path_factory.mktemp("prometheus"))
    created.jobs = {STATIC_JOB, POD_JOB}
    try:
        created.start(config)
        if "kubernetes_sd_configs not found" in created.log():  # Debian's build
            created.stop()
            created.jobs.remove(POD_JOB)
            created.start(config.partition("  - job_name: registry-pods")[0])
        yield created
    finally:
        created.stop()


@pytest.fixture(params=[STATIC_JOB, POD_JOB])
def job(request, prometheus):
    if request.param not in prometheus.jobs:
        pytest.skip("this Prometheus lacks Kubernetes discovery; set PROMETHEUS to another build")
    return request.param


def dashboard():
    return json.loads((DEPLOY / "monitoring/grafana-dashboard.json").read_text())


def test_scrape_job_finds_exactly_the_servers(prometheus, servers, job):
    expected = {
        node.http_address if job == STATIC_JOB else f"rollcall-{n}"
        for n, node in enumerate(servers)
    }

    def instances():
        targets = prometheus.get("targets")["activeTargets"]
        labels = [target["labels"] for target in targets if target["health"] == "up"]
        return {each["instance"] for each in labels if each["job"] == job}

    until(f"the targets {expected}", lambda: instances() == expected)


def test_dashboard_offers_each_job(prometheus):
    [variable] = [each for each in dashboard()["templating"]["list"] if each["name"] == "job"]
    match = {"match[]": re.fullmatch(r"label_values\((\w+), job\)", variable["query"]["query"])[1]}
    until("the jobs", lambda: set(prometheus.get("label/job/values", **match)) == prometheus.jobs)


def test_each_dashboard_panel_has_data(prometheus, job):
    panels = dashboard()["panels"]
    queries = [(panel["title"], target["expr"]) for panel in panels for target in panel["targets"]]
    assert len(queries) >= 20
    for title, template in queries:
        expression = template.replace("$job", job).replace("$__rate_interval", "10s")
        expression = expression.replace("$namespace", NAMESPACES[job])
        assert "$" not in expression
        until(f"data in {title}: {expression}", lambda e=expression: prometheus.has_data(e))
