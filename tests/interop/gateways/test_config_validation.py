"""`routes render -watch` keeps the last good file if nginx or HAProxy rejects a new one."""

import os
import shlex
import shutil

import pytest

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


def test_nginx_rejects_a_conflict_with_the_users_configuration(node, watch, tmp_path):
    config = tmp_path / "nginx.conf"
    config.write_text(
        f"pid {tmp_path}/pid; events {{}}\n"
        "http {\n"
        "upstream taken { server 127.0.0.1:1; }\n"
        f"include {tmp_path}/nginx/routes.conf;\n"
        "}\n"
    )
    check = f'-check={require("nginx")} -c {config} -g "error_log stderr;" -t'
    publish(node, "/good")
    watcher = watch("nginx", check, target="nginx", service=None)
    watcher.wait_text("/good")
    publish(node, "/taken", "taken")
    assert 'duplicate upstream "taken"' in wait_state(node, "nginx", "refused")["Refused"]["Error"]
    assert "/taken" not in watcher.text()
    node.put("/v1/agent/service/deregister/taken")
    publish(node, "/better")
    watcher.wait_text("/better")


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
