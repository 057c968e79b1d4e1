"""Two Spring Boot applications with Spring Cloud Consul. Maven builds them in build/spring.

"shop" has an HTTP check and one key for each setting. "till" has a TTL check and one YAML key.
"""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.interop.clients.process import get_json
from tests.support.harness import ROOT, until
from tests.support.ports import free_ports

pytestmark = [pytest.mark.extra, pytest.mark.release]

BUILD_DIR = ROOT / "build/spring"
START_TIMEOUT_S = 240  # for two JVMs on a busy machine
SETTINGS = {
    "shop": {"discovery.health-check-interval": "1s"},
    "till": {
        "config.format": "YAML",
        "discovery.heartbeat.enabled": "true",
        "discovery.heartbeat.ttl": "10s",
        "discovery.query-passing": "true",
    },
}


@pytest.fixture(scope="module")
def jar():
    if not shutil.which("mvn") or not shutil.which("java"):
        pytest.skip("the packages maven and default-jdk-headless are not installed")
    shutil.copytree(Path(__file__).with_name("spring"), BUILD_DIR, dirs_exist_ok=True)
    result = subprocess.run(
        ["mvn", "-q", "-B", "-ntp", "package"],
        cwd=BUILD_DIR,
        capture_output=True,
        text=True,
        timeout=int(os.environ.get("CLIENT_SECONDS", "900")),
        check=False,
    )
    if "Could not resolve" in result.stdout or "Non-resolvable" in result.stdout:
        pytest.skip(f"Maven cannot fetch the packages: {' '.join(result.stdout.split())[:200]}")
    assert result.returncode == 0, result.stdout[-2000:]
    return BUILD_DIR / "target/shop-1.jar"


def java_command(jar, node, name, port):
    consul = {
        "host": "127.0.0.1",
        "port": node.http_port,
        "config.watch.delay": 200,
        "discovery.ip-address": "127.0.0.1",
        "discovery.prefer-ip-address": "true",
        "discovery.metadata.zone": f"{name}-zone",
        **SETTINGS[name],
    }
    return [
        *("java", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-jar", jar),
        f"--server.port={port}",
        f"--spring.application.name={name}",
        "--spring.config.import=consul:",
        *(f"--spring.cloud.consul.{key}={value}" for key, value in consul.items()),
    ]


def test_configuration_checks_and_discovery(jar, node, process):
    ports = dict(zip(SETTINGS, free_ports(2), strict=True))

    def expect(name, path, value, timeout_s=30):
        until(f"{value} at {name}{path}", lambda: get_json(ports[name], path) == value, timeout_s)

    def checks(name):
        return [(check["Type"], check["Status"]) for check in node.get(f"/v1/health/checks/{name}")]

    node.put("/v1/kv/config/shop/greeting", "hello")
    node.put("/v1/kv/config/till/data", "greeting: pay\n")
    apps = {name: process(name, java_command(jar, node, name, ports[name])) for name in ports}
    expect("shop", "/greeting", ["hello"], START_TIMEOUT_S)
    expect("till", "/greeting", ["pay"], START_TIMEOUT_S)

    until("the HTTP check to pass", lambda: checks("shop") == [("http", "passing")], 30)
    until("the TTL check to pass", lambda: checks("till") == [("ttl", "passing")], 30)

    for name, other in (("shop", "till"), ("till", "shop")):
        url = f"http://127.0.0.1:{ports[other]}"
        expect(name, "/services", ["consul", "shop", "till"])
        expect(name, f"/instances/{other}", [f"{url} {other}-zone"])
        assert get_json(ports[name], f"/choose/{other}") == [url]

    node.put("/v1/kv/config/shop/greeting", "bye")
    node.put("/v1/kv/config/till/data", "greeting: paid\n")
    expect("shop", "/greeting", ["bye"])
    expect("till", "/greeting", ["paid"])

    apps["till"].stop(60)
    expect("shop", "/services", ["consul", "shop"])
