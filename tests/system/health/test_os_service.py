"""OS service checks against a real systemd."""

import json
import shutil

import pytest

from tests.support.harness import until
from tests.support.machine import Machine, can_boot_systemd, why_unavailable

pytestmark = [pytest.mark.long, pytest.mark.release]

START = """cat >/tmp/checks.json
systemctl start dbus.socket dbus.service
systemd-run --unit=app sleep infinity
systemd-run --unit=registry /usr/local/bin/rollcall agent -dev -config-file=/tmp/checks.json"""


def test_daemon_reexec_changes_no_status(release_binary):
    if why_unavailable() or not can_boot_systemd():
        pytest.skip(why_unavailable() or "cannot create a machine: systemd does not boot")
    checks = [{"name": f"app-{i}", "os_service": "app", "interval": "1s"} for i in range(100)]
    with Machine("host") as machine:

        def indexes(state):
            found = machine.run(f"rollcall watch -type=checks -state={state}").stdout or "[]"
            return [c["ModifyIndex"] for c in json.loads(found) if c["Name"].startswith("app-")]

        shutil.copy(release_binary, f"/proc/{machine.init_pid}/root/usr/local/bin/rollcall")
        machine.output(START, json.dumps({"checks": checks}))
        until("passing checks", lambda: len(indexes("passing")) == len(checks))
        before = indexes("passing")
        machine.output("for _ in $(seq 25); do systemctl daemon-reexec; sleep 0.5; done")
        assert indexes("passing") == before
        machine.output("systemctl stop app")
        until("critical checks", lambda: len(indexes("critical")) == len(checks))
