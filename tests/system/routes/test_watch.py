"""`routes render -watch` installs only configurations that pass its check, and reports status."""

import re
import stat
import subprocess

import pytest

from tests.support.harness import until
from tests.system.routes.sample_services import register, retire
from tests.system.routes.watcher import publish, wait_state, watcher_factory

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture(autouse=True)
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


def test_rejected_configuration_is_reported_and_not_installed(node, watch):
    """With {} in the check command, the check reads a temporary file."""
    publish(node, "/good")
    watcher = watch("temp", "-check=if grep -q bad {}; then echo no bad routes here; exit 3; fi")
    watcher.wait_text("/good")
    watcher.file.chmod(0o640)
    current = wait_state(node, "temp", "current")
    assert (current["Format"], current["Refused"]) == ("openapi", None)
    assert current["Index"] > 0

    publish(node, "/bad")
    refused = wait_state(node, "temp", "refused")
    assert "exit status 3" in refused["Refused"]["Error"]
    assert "no bad routes here" in refused["Refused"]["Error"]
    assert refused["Refused"]["Index"] > refused["Index"] == current["Index"]
    assert refused["Since"] == current["Since"]
    assert "/good" in watcher.text()
    watcher.wait_logged("no bad routes here")
    assert "    no bad routes here" in node.output("routes", "gateways")

    publish(node, "/better")
    watcher.wait_text("/better")
    assert stat.S_IMODE(watcher.file.stat().st_mode) == 0o640
    wait_state(node, "temp", "current")
    files = sorted(path.name for path in watcher.directory.iterdir())
    assert files == ["log", "routes.conf", "routes.conf.routes"]


def test_last_good_file_is_restored_after_rejection_sigterm_and_sigkill(node, watch, tmp_path):
    """Without {} in the check command, the new file is installed during the check."""
    file = tmp_path / "in-place/routes.conf"
    check = f"-check=while grep -q /slow {file}; do sleep 0.1; done; ! grep -q bad {file}"
    publish(node, "/good")
    watcher = watch("in-place", "-timeout=10m", check)
    watcher.wait_text("/good")
    publish(node, "/bad")
    watcher.wait_logged("The new routes failed the check")
    assert "/good" in watcher.text()

    publish(node, "/slow")
    watcher.wait_text("/slow")
    watcher.stop()
    assert "/good" in watcher.text()

    watcher.start()
    watcher.wait_text("/slow")
    watcher.kill()
    assert "/slow" in watcher.text()
    retire(node, "kept")
    publish(node, "/bad")
    watcher.start()
    watcher.wait_text("/good")
    watcher.stop()
    assert "/good" in watcher.text()


def test_check_and_its_children_are_killed_after_the_timeout(node, watch, tmp_path):
    lock = tmp_path / "lock"  # held for as long as a child of the check runs
    check = f"-check=if grep -q endless {{}}; then flock {lock} sleep 120; fi"
    publish(node, "/good")
    watcher = watch("slow", "-timeout=1s", check)
    watcher.wait_text("/good")
    publish(node, "/endless")
    watcher.wait_logged("timed out after 1s")
    publish(node, "/next")
    watcher.wait_text("/next")
    subprocess.run(["flock", "--timeout=30", lock, "true"], check=True)
    watcher.stop()


def test_failed_reload_command_is_reported_and_retried(node, watch, tmp_path):
    ready = tmp_path / "ready"
    publish(node, "/good")
    watch("reload", command=("test", "-e", ready))
    report = wait_state(node, "reload", "refused")
    assert '"test" failed: exit status 1' in report["Refused"]["Error"]
    ready.touch()
    wait_state(node, "reload", "current")


def test_instances_are_updated_while_new_routes_are_rejected(node, watch):
    def ports():
        return sorted(re.findall(r"127\.0\.0\.1:(\d+)", watcher.text()))

    for port in (1, 2):
        check = {"CheckID": f"c{port}", "TTL": "10m", "Status": "passing"}
        register(node, "kept", port, {"route-x": "/good"}, ID=f"kept-{port}", Check=check)
    watcher = watch("old-routes", "-check=! grep bad {}", target="nginx")
    until("both instances", lambda: ports() == ["1", "2"])
    until("the saved routes", (watcher.directory / "routes.conf.routes").exists)
    watcher.stop()

    publish(node, "/bad", "other", 9)
    watcher = watch("old-routes", "-check=! grep bad {}", target="nginx", service=None)
    wait_state(node, "old-routes", "refused")
    assert "/good" in watcher.text() and "bad" not in watcher.text()
    node.put("/v1/agent/check/fail/c1")
    until("the removal of the failed instance", lambda: ports() == ["2"])
    assert "/good" in watcher.text() and "bad" not in watcher.text()
    retire(node, "other")
    wait_state(node, "old-routes", "current")


def test_large_change_is_delayed_until_a_timeout_or_a_release(node, watch):
    publish(node, "/a; /b; /c")
    canary = watch("canary", target="nginx")
    delayed = watch("delayed", "-share=50%", "-after=1h", target="nginx")
    for watcher in (canary, delayed):
        watcher.wait_text("/c")
        wait_state(node, watcher.name, "current")
    publish(node, "/a; /b")
    until("the small change", lambda: "/c" not in delayed.text())

    publish(node, "/z")
    canary.wait_text("/z")
    report = wait_state(node, "delayed", "waiting")
    assert report["Waiting"]["Error"] == "kept loses 2 of its 2 routes"
    assert "/b" in delayed.text() and "/z" not in delayed.text()
    delayed.stop()
    delayed = watch("delayed", "-share=50%", "-after=3s", target="nginx")
    delayed.wait_text("/z")
    wait_state(node, "delayed", "current")
    canary.stop()
    delayed.stop()

    # A route that shadows the routes of another service is also a large change.
    node.put("/v1/routes/service/greedy/x", "/* prio=9")
    delayed = watch("delayed", "-share=50%", "-after=1h", target="nginx", service=None)
    report = wait_state(node, "delayed", "waiting")
    assert report["Waiting"]["Error"] == "kept loses 1 of its 1 routes, the first to greedy"
    node.output("routes", "release", "delayed")
    delayed.wait_text("greedy")
    wait_state(node, "delayed", "current")
    node.delete("/v1/routes/service/greedy/x")


def test_envoy_status_follows_from_its_discovery_requests(node):
    def poll(version, kind="routes", name="envoy-1"):
        body = {"version_info": version, "node": {"id": name}, "resource_names": ["rollcall"]}
        response = node.request("POST", f"/v3/discovery:{kind}", body)
        return response.json()["version_info"] if response.status == 200 else version

    def is_current(version):
        poll(version)
        poll(poll("", "clusters", "starting"), "clusters")
        gateways = node.get("/v1/routes/gateways")
        return [each["State"] for each in gateways if each["Name"] == "envoy-1"] == ["current"]

    publish(node, "/good")
    until("the first version", lambda: is_current(poll("")))
    before = poll("")
    publish(node, "/other")
    after = poll(before)
    assert after != before
    until("the second version", lambda: is_current(after))


def test_automatic_check_gives_kong_a_json_file(node, tmp_path):
    kong = tmp_path / "kong"
    kong.write_text('#!/bin/sh\ncase $3 in *.json) grep -q good "$3";; *) exit 9;; esac\n')
    kong.chmod(0o755)
    command = [node.binary, "routes", "render", f"-out={tmp_path}/a b.json", "kong", "true"]
    env = node.cli_env() | {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    for route, status in (("/good", 0), ("/bad", 1)):
        publish(node, route)
        assert subprocess.run(command, env=env, check=False).returncode == status
        assert sorted(path.name for path in tmp_path.iterdir()) == ["a b.json", "kong"]
    command.insert(3, "-check=none")
    assert subprocess.run(command, env=env, check=False).returncode == 0


def test_automatic_check_keeps_caddy_updated_after_a_rejected_route(node, watch, tmp_path):
    publish(node, "/good")
    flags = ("-check=auto", f"-upstream-ca-file={tmp_path}/missing.pem")
    watcher = watch("caddy", *flags, target="caddy", service=None)
    wait_state(node, "caddy", "current")
    publish(node, "/bad scheme=https", "other")
    assert "missing.pem" in wait_state(node, "caddy", "refused")["Refused"]["Error"]
    publish(node, "/good", port=7777)
    watcher.wait_text(":7777")
    assert "/bad" not in watcher.text()


@pytest.mark.parametrize("target", ["caddy", "haproxy", "nginx"])
def test_subset_that_dns_cannot_select_is_reported(node, target):
    for subset in ("udp", "TCP"):
        publish(node, f"/a subset={subset}")
        response = node.request("GET", f"/v1/routes/render/{target}?endpoints=discovery")
        assert ("name" in response.headers.get("X-Route-Lossy", "")) == (subset == "TCP")


def test_kong_uses_dns_names_without_address_records(node):
    meta = {"route-a": "/a", "route-b": "/b subset=v1", "route-c": "/c subset=tcp"}
    register(node, "kept", 1, meta, Tags=["v1"])
    config = node.get("/v1/routes/render/kong?endpoints=discovery")
    hosts = {service["host"] for service in config["services"]}
    names = {host for host in hosts if host.endswith(".consul")}
    assert (len(hosts), names) == (3, {f"_kept._{tag}.open.routes.consul" for tag in ("tcp", "v1")})
    for name in names:
        assert node.query(name, "SRV").answer and not node.query(name, "A").answer


def test_invalid_own_file_is_reported(node, watch, tmp_path):
    own = tmp_path / "own.json"
    own.write_text('{"routes": []}')
    publish(node, "/good")
    watch("own", f"-merge={own}", target="apisix-json")
    wait_state(node, "own", "current")
    own.write_text('{"routes": [')
    publish(node, "/good", port=2)
    assert "own.json" in wait_state(node, "own", "refused")["Refused"]["Error"]
    own.write_text('{"routes": []}')
    wait_state(node, "own", "current")


def test_each_apisix_file_has_another_second(node, tmp_path):
    """APISIX ignores a file with the modification time of the previous one."""
    file, seconds = tmp_path / "apisix.yaml", set()
    for _ in range(3):
        node.output("routes", "render", f"-out={file}", "apisix-yaml")
        seconds.add(int(file.stat().st_mtime))
    assert len(seconds) == 3
