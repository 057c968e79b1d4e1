"""The unit of the guide for `rollcall run`, under the real systemd and with real servers."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.harness import ROOT, until
from tests.support.machine import Machine, can_boot_systemd, why_unavailable

pytestmark = pytest.mark.long

FILES = {
    "haproxy.cfg": """
defaults
    mode http
    timeout client 30s
frontend web
    bind :8080
    http-request return status 200
""",
    "nginx.conf": """
daemon off;
pid /tmp/nginx.pid;
error_log stderr notice;
events {}
http { access_log off; server { listen 8080; return 200; } }
""",
    "package.json": '{"scripts": {"start": "node server.js; true"}}',
    "server.js": """
const server = require("http").createServer((_, response) => response.end()).listen(8080);
process.on("SIGTERM", () => server.close(() => setTimeout(() => console.error("finished"), 7000)));
""",
    "app.py": "def application(_, respond): respond('200 OK', []); return []",
    # The first run stores its listener and then misses the watchdog. The second run inherits it.
    "store.py": """
import os, socket, subprocess, sys, time
sender = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
sender.connect(os.environ["NOTIFY_SOCKET"].replace("@", "\\0"))
assert "WATCHDOG_PID" not in os.environ
is_first = os.getenv("LISTEN_PID") != str(os.getpid())
if is_first:
    listener = socket.create_server(("", 8080))
    socket.send_fds(sender, [b"FDSTORE=1"], [listener.fileno()])
subprocess.run(["systemd-notify", "--ready", "--pid", "--status=first: %s" % is_first], check=True)
while True:
    if not is_first:
        sender.send(b"WATCHDOG=1")
    time.sleep(0.1)  # the interval of the heartbeats
""",
}


@pytest.fixture(scope="module")
def host(release_binary):
    if why_unavailable() or not can_boot_systemd():
        pytest.skip(why_unavailable() or "cannot create a machine: systemd does not boot")
    with Machine("host") as machine:
        shutil.copy(release_binary, Path(f"/proc/{machine.init_pid}/root/usr/local/bin/rollcall"))
        for name, text in FILES.items():
            machine.output(f"mkdir -p /srv; cat >/srv/{name}", text)
        machine.output("systemd-run --unit=registry /usr/local/bin/rollcall agent -dev")
        yield machine


def show(host, name):
    return host.output(f"systemctl show -P {name} web").strip()


def log(host):
    return host.output("cat /srv/web.log")


def start(host, program, *settings, flags=""):
    """Start the guide's unit with another program, and wait for its instance."""
    guide = (ROOT / "docs/guides/run.md").read_text()
    unit = re.search(r"```ini\n(.*?)```", guide, re.DOTALL)[1]
    unit = re.sub(r"-- .*", f"-drain=1s {flags} -- {program}", unit)
    settings = ["WorkingDirectory=/srv", "StandardError=append:/srv/web.log", *settings]
    unit = unit.replace("[Install]", "\n".join([*settings, "[Install]"]))
    host.output("systemctl stop web || true; cat >/etc/systemd/system/web.service", unit)
    host.output("systemctl daemon-reload; : >/srv/web.log; systemctl start web")
    until("the instance", lambda: "passes its checks" in log(host))


def stop(host):
    """Stop the unit, which must drain and succeed, and return the log from the drain on."""
    host.output("systemctl stop web")
    assert show(host, "Result") == "success"
    assert "web" not in host.output("rollcall catalog services")
    _, drain, rest = log(host).partition("draining for")
    assert drain and "before the drain" not in rest and "SIGKILL" not in rest
    return rest


@pytest.mark.parametrize("access", ["all", "main"])
def test_haproxy_reports_its_process_id(host, access):
    settings = ["Type=notify", f"NotifyAccess={access}", "ExecReload=kill -USR2 $MAINPID"]
    start(host, "haproxy -Ws -f haproxy.cfg", *settings, flags="-stop-signal=USR1")
    assert host.output(f"cat /proc/{show(host, 'MainPID')}/comm") == "rollcall\n"
    host.output("systemctl reload web")
    until("the new worker", lambda: "Former worker" in log(host))
    until("the end of the reload", lambda: show(host, "SubState") == "running")
    assert "Exiting Master process" in stop(host)


@pytest.mark.parametrize(
    ("setting", "flags"), [("KillSignal=SIGQUIT", ""), ("KillSignal=SIGTERM", "-stop-signal=QUIT")]
)
@pytest.mark.parametrize("program", ["{}", "bash -c '{}; true'"])
def test_nginx_stops_gracefully(host, program, setting, flags):
    program = program.format("nginx -e stderr -c /srv/nginx.conf")
    start(host, program, setting, "DynamicUser=no", flags=flags)
    assert "gracefully shutting down" in stop(host)


def test_server_behind_npm_finishes(host):
    start(host, "npm start", "Environment=HOME=/tmp npm_config_update_notifier=false")
    assert "finished" in stop(host)


def test_gunicorn_upgrades_itself(host):
    start(host, "gunicorn --bind :8080 app", "Type=notify")
    old = re.search(r"Listening at: .* \((\d+)\)", log(host))[1]
    host.output(f"kill -USR2 {show(host, 'MainPID')}")
    until("the new worker", lambda: log(host).count("Booting worker") == 2)
    host.output(f"kill {old}")
    until("the adoption", lambda: "is now supervised" in log(host))
    assert "Handling signal: term" in stop(host)


def test_watchdog_and_descriptor_store(host):
    settings = ["Type=notify", "WatchdogSec=5", "FileDescriptorStoreMax=1", "Restart=on-watchdog"]
    start(host, "python3 store.py", *settings)
    until("the second run", lambda: show(host, "StatusText") == "first: False")
    until("its instance", lambda: log(host).count("passes its checks") == 2)
    assert show(host, "NRestarts") == "1"
    stop(host)


def test_crash_restarts_with_on_abort(host):
    start(host, "python3 -m http.server 8080", "Restart=on-abort")
    host.output("kill -SEGV $(pgrep -P $(systemctl show -P MainPID web) python3)")
    until("the restart", lambda: log(host).count("passes its checks") == 2)
    stop(host)
