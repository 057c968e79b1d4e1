"""The unit under a real systemd, on a throwaway machine."""

import re
import shlex
import time

import pytest

from tests.packaging.deploy.shipped import DEPLOY
from tests.support.harness import until
from tests.support.machine import IS_ROOT, Machine, can_boot_systemd

pytestmark = [pytest.mark.release, pytest.mark.long]

CONFIG = '{"server": true, "bootstrap_expect": 1, "bind_addr": "127.0.0.1"}'
ADD_USER = "useradd --system --no-create-home --shell /usr/sbin/nologin rollcall"  # as the package
NEWER_DIRECTIVES = re.compile(
    r"^(SystemCall(Filter|ErrorNumber)|Protect(KernelLogs|Clock|Hostname|Proc)|"
    r"RestrictNamespaces|UMask)=.*\n",
    re.MULTILINE,
)
# The sleep keeps the port in use.
OCCUPY_PORT = 'import socket, time; s = socket.create_server(("127.0.0.1", 8500)); time.sleep(600)'


def shipped_unit():
    return (DEPLOY / "systemd/rollcall.service").read_text().replace("/usr/local/bin/", "/usr/bin/")


def install_unit(machine, text):
    machine.output("cat >/etc/systemd/system/rollcall.service; systemctl daemon-reload", text)


def wait_success(machine, script):
    until(f"`{script}` to succeed", lambda: machine.run(script).returncode == 0, interval_s=0.2)


def unit_property(machine, name):
    return machine.output(f"systemctl show -P {name} rollcall").strip()


@pytest.fixture
def machine(binary):
    """A machine with the program and a configuration, but without the unit and its user."""
    if not IS_ROOT or not can_boot_systemd():
        pytest.skip("cannot create a machine: it needs root and systemd")
    with Machine("registry") as created:
        created.output(f"install {shlex.quote(str(binary))} /usr/bin/rollcall")
        created.output("if id rollcall; then userdel rollcall; fi; mkdir -p /etc/rollcall.d")
        created.output("cat >/etc/rollcall.d/rollcall.json", CONFIG)
        yield created


@pytest.fixture
def installed(machine):
    """A machine on which the service is running and has stored a key."""
    machine.output(ADD_USER)
    install_unit(machine, shipped_unit())
    machine.output("systemctl start rollcall")
    wait_success(machine, "rollcall kv put kept yes")
    return machine


def test_upgrade_from_a_release_without_a_user_keeps_the_data(machine):
    install_unit(machine, NEWER_DIRECTIVES.sub("", shipped_unit()))
    machine.output("systemctl start rollcall")
    wait_success(machine, "rollcall kv put kept yes")
    machine.output(f"systemctl stop rollcall; {ADD_USER}")
    install_unit(machine, shipped_unit())
    machine.output("systemctl start rollcall")
    wait_success(machine, "rollcall kv get kept")
    assert machine.output("ps -o user= -C rollcall").strip() == "rollcall"
    assert "not filtered" not in machine.output("journalctl -u rollcall --no-pager")


def test_service_reads_a_secret_that_other_users_cannot_read(installed):
    path, key = "/etc/rollcall.d/secret.json", installed.output("rollcall keygen").strip()
    installed.output(f"umask 077; cat >{path}; chown rollcall {path}", f'{{"encrypt": "{key}"}}')
    installed.output("systemctl restart rollcall")
    wait_success(installed, "rollcall keyring -list")
    assert installed.run(f"runuser -u nobody cat {path}").returncode != 0


def test_service_is_restarted_while_its_port_is_in_use(installed):
    installed.output("systemctl stop rollcall")
    pid = installed.output(f"python3 -c '{OCCUPY_PORT}' >/dev/null 2>&1 & echo $!").strip()
    wait_success(installed, "ss -ltn | grep -q :8500")
    installed.run("systemctl start rollcall")
    until("exit status 75", lambda: unit_property(installed, "ExecMainStatus") == "75")
    assert unit_property(installed, "ActiveState") != "failed"
    installed.output(f"kill {pid}")
    wait_success(installed, "rollcall kv get kept")


def test_service_is_not_restarted_with_an_invalid_configuration(installed):
    installed.output("cat >/etc/rollcall.d/rollcall.json", '{"server": true, "bootstrap_expct": 1}')
    installed.run("systemctl restart rollcall")
    until("the unit to fail", lambda: unit_property(installed, "ActiveState") == "failed")
    assert unit_property(installed, "ExecMainStatus") == "1"
    restarts = unit_property(installed, "NRestarts")
    time.sleep(2)  # no restart may occur during this time
    assert unit_property(installed, "NRestarts") == restarts
