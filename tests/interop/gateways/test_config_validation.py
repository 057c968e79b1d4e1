"""No service stops the updates of nginx or HAProxy, and a rejected file is not installed."""

import os
import shlex
import shutil

import pytest

from tests.system.routes.sample_services import register
from tests.system.routes.watcher import publish, wait_state, watcher_factory

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


def require(name):
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    return path or pytest.skip(f"{name} is not installed")


def test_service_does_not_clash_with_the_names_in_nginx(node, watch, tmp_path):
    config = tmp_path / "nginx.conf"
    config.write_text(
        f"pid {tmp_path}/pid; events {{}}\n"
        "http {\n"
        "upstream taken { server 127.0.0.1:1; }\n"
        f"include {tmp_path}/nginx/routes.conf;\n"
        "}\n"
    )
    check = f'-check={require("nginx")} -c {config} -g "error_log stderr;" -t'
    publish(node, "/taken", "taken")
    watcher = watch("nginx", check, target="nginx", service=None)
    wait_state(node, "nginx", "current")
    assert "/taken" in watcher.text()


@pytest.mark.parametrize("is_first_start", [True, False])
def test_rejected_service_does_not_stop_haproxy_updates(
    node, watch, tmp_path, monkeypatch, is_first_start
):
    """The check is the default one. The service's instance passes only after the rejection."""
    monkeypatch.setenv("PATH", f"{os.path.dirname(require('haproxy'))}:{os.environ['PATH']}")
    name = f"haproxy-{is_first_start}"
    (tmp_path / name).mkdir()
    (tmp_path / name / "haproxy.cfg").write_text("defaults\n    mode http\n")

    def start():
        flag = f"-upstream-ca-file={tmp_path}/missing.pem"
        return watch(name, flag, target="haproxy", service=None, command=("true",))

    publish(node, "/good")
    if not is_first_start:
        watcher = start()
        wait_state(node, name, "current")
    register(node, "tls", 2, {"route-x": "/tls scheme=https"}, Check={"TTL": "10m"})
    if is_first_start:
        watcher = start()
    assert "missing.pem" in wait_state(node, name, "refused")["Refused"]["Error"]
    node.put("/v1/agent/check/pass/service:tls")
    publish(node, "/better", port=7777)
    watcher.wait_text("/better")
    assert ":7777" in watcher.text() and "/tls" not in watcher.text()


def test_new_gateway_gets_no_file_while_all_services_are_rejected(node, watch, tmp_path):
    publish(node, "/good")
    watch("all", "-check=! grep -q good {}", target="nginx")
    wait_state(node, "all", "refused")
    assert not (tmp_path / "all/routes.conf").exists()


def test_haproxy_rejects_an_invalid_listen_option(node, watch, tmp_path):
    config = tmp_path / "haproxy.cfg"
    config.write_text(
        "defaults\n"
        "    mode http\n"
        "    timeout connect 2s\n"
        "    timeout client 60s\n"
        "    timeout server 60s\n"
    )
    check = f"-check={require('haproxy')} -c -f {shlex.quote(str(config))} -f {{}}"
    publish(node, "/good")
    watcher = watch("haproxy", check, "-listen=127.0.0.1:1", target="haproxy")
    watcher.wait_text("/good")
    before = watcher.text()
    watcher.stop()
    watcher = watch("haproxy", check, "-listen=127.0.0.1:1 nonsense", target="haproxy")
    assert "nonsense" in wait_state(node, "haproxy", "refused")["Refused"]["Error"]
    assert watcher.text() == before
