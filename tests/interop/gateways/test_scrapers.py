"""Prometheus and VictoriaMetrics discover instances with the configuration from the guide."""

import shutil
import subprocess

import pytest

from tests.interop.clients.process import Process, get_json
from tests.interop.gateways.gateway import snippet, with_places
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.routes.sample_services import register_samples

pytestmark = pytest.mark.ci

# The flags for the configuration file, the data directory and the listen address.
FLAGS = {
    "prometheus": ("--config.file", "--storage.tsdb.path", "--web.listen-address"),
    "victoria-metrics": ("-promscrape.config", "-storageDataPath", "-httpListenAddr"),
}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture(scope="module")
def orders_ports(node, module_backend):
    return register_samples(node, lambda name: module_backend(name).port)


@pytest.fixture
def config(node, tmp_path):
    path = tmp_path / "prometheus.yml"
    text = snippet("prometheus", "# prometheus.yml")
    path.write_text(with_places(text, {"127.0.0.1:8500": node.http_address}))
    return path


def require(name):
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def test_promtool_accepts_the_documented_configuration(config):
    subprocess.run([require("promtool"), "check", "config", config], check=True)


@pytest.mark.parametrize("name", FLAGS)
def test_scraper_discovers_the_instances(name, config, orders_ports, tmp_path):
    def discovered():
        targets = get_json(port, "/api/v1/targets")["data"]["activeTargets"]
        return {t["labels"]["instance"] for t in targets if t["labels"].get("service") == "orders"}

    [port] = free_ports(1)
    values = (config, tmp_path / "data", f"127.0.0.1:{port}")
    flags = [f"{flag}={value}" for flag, value in zip(FLAGS[name], values, strict=True)]
    scraper = Process([require(name), *flags], tmp_path / "scraper.log")
    scraper.start()
    try:
        until("the targets", lambda: discovered() == {f"127.0.0.1:{p}" for p in orders_ports})
    finally:
        scraper.close()
