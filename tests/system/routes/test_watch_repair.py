"""`routes render -watch` restores a configuration that its gateway has lost, or reports that."""

import contextlib
import json
import os
import subprocess

import pytest

from tests.interop.clients.process import Process, request
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.routes.watcher import publish, wait_state, watcher_factory

pytestmark = [pytest.mark.ci, pytest.mark.parallel(3)]

SERVER = "/config/apps/http/servers/rollcall"


@pytest.fixture
def node(server):
    created = server()
    publish(created, "/kept")
    return created


@pytest.fixture
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


def lines(path):
    return len(path.read_text().splitlines())


def test_deleted_or_overwritten_file_is_restored(node, watch, tmp_path):
    reloads = tmp_path / "reloads"
    watcher = watch("edge", command=("sh", "-c", f"echo >>{reloads}"))
    wait_state(node, "edge", "current")
    watcher.file.unlink()
    until("the second reload", lambda: lines(reloads) == 2)
    assert "/kept" in watcher.text()

    publish(node, "/changed")
    until("the saved routes", lambda: "/changed" in watcher.text() and lines(reloads) == 3)
    index = int(node.request("GET", "/v1/routes/render/openapi").headers["X-Consul-Index"])
    until("the report", lambda: wait_state(node, "edge", "current")["Index"] >= index)
    node.stop()
    watcher.file.write_text("other")
    watcher.wait_text("/changed")
    node.start()


def test_emptied_file_is_not_called_missing(node, watch):
    watcher = watch("edge")
    wait_state(node, "edge", "current")
    watcher.file.write_text("")
    watcher.wait_logged("Restoring the routes")
    assert "was changed by another program" in watcher.log()


def test_file_that_cannot_be_restored_is_reported(node, watch, tmp_path):
    broken = tmp_path / "broken"
    watcher = watch("edge", f"-check=test ! -e {broken}")
    wait_state(node, "edge", "current")
    broken.touch()
    watcher.file.unlink()
    until("the report", lambda: "routes.conf is missing" in str(node.get("/v1/routes/gateways")))
    broken.unlink()
    wait_state(node, "edge", "current")
    assert "/kept" in watcher.text()


def test_repairs_end_if_another_program_undoes_them(node, watch, tmp_path):
    def overwrite():
        watcher.file.write_text(str(os.urandom(8)))
        return "after each repair" in watcher.log()

    watcher = watch("edge")
    wait_state(node, "edge", "current")
    until("the last repair", overwrite, timeout_s=90)
    assert "another program" in wait_state(node, "edge", "refused")["Refused"]["Error"]
    assert watcher.log().count("Restoring the routes") == 3


def test_command_that_moves_the_file_is_not_repeated(node, watch, tmp_path):
    """The repair of a second gateway shows that the first has been inspected."""
    command = ("mv", tmp_path / "moves/routes.conf", tmp_path / "moved")
    moves = watch("moves", command=command)
    wait_state(node, "moves", "current")
    other = watch("other")
    wait_state(node, "other", "current")
    other.file.unlink()
    other.wait_text("/kept")
    assert moves.log() == "" and not moves.file.exists()


def test_caddy_gets_its_routes_after_a_reload_and_a_restart(node, watch, tmp_path):
    def has_routes():
        return b"/kept" in request(admin, "GET", SERVER)[1]

    admin, port = free_ports(2)
    config, reloads = tmp_path / "caddy.json", tmp_path / "reloads"
    empty = {"admin": {"listen": f"127.0.0.1:{admin}"}, "apps": {"http": {"servers": {}}}}
    config.write_text(json.dumps(empty))
    env = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    caddy = Process(["caddy", "run", "--config", config], tmp_path / "caddy.log", env=env)
    script = (
        f"curl -sSf --noproxy '*' -H Content-Type:application/json -d @{tmp_path}/edge/routes.conf "
        f"'http://127.0.0.1:{admin}{SERVER}' && echo >>{reloads}"
    )
    with contextlib.closing(caddy):
        caddy.start()
        watch("edge", f"-listen=127.0.0.1:{port}", target="caddy", command=("sh", "-c", script))
        wait_state(node, "edge", "current")
        subprocess.run(["caddy", "reload", "--config", config], env=env, check=True)
        until("the routes", lambda: has_routes() and lines(reloads) == 2)
        caddy.kill()
        assert "admin API" in wait_state(node, "edge", "refused")["Refused"]["Error"]
        caddy.start()
        wait_state(node, "edge", "current")
        assert has_routes() and lines(reloads) == 3


def test_warning_if_caddy_cannot_be_observed(node, watch):
    watcher = watch("edge", "-check=none", target="caddy", command=("true",))
    wait_state(node, "edge", "current")
    assert "cannot read Caddy's configuration" in watcher.log()
