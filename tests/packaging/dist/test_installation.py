"""Installing, upgrading and removing the packages under systemd, on a throwaway machine."""

import json
import platform
import shutil

import pytest

from tests.packaging.debian.systems import run_on, system_root
from tests.packaging.dist.files import VERSION, file_names
from tests.support.harness import ROOT, until
from tests.support.machine import Machine, can_boot_systemd

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

SERVER, AGENT, TIMER = "rollcall", "rollcall-agent", "rollcall-renew.timer"
OFF = ("disabled", "inactive")
# The Debian machine has no rpm database in which rpm could find useradd.
INSTALL = {
    "deb": "dpkg -i /opt/static.deb",
    "rpm": "rpm -U --nodeps /opt/static.rpm",
    "tar": "tar -xf /opt/static.tar -C /usr/local --strip-components=1; systemctl daemon-reload\n"
    "install -D /opt/server.json /etc/rollcall.d/rollcall.json; useradd --system rollcall",
}
REINSTALL = {"deb": INSTALL["deb"], "rpm": "rpm --reinstall --nodeps /opt/static.rpm"}
REMOVE = {"deb": "dpkg --purge rollcall", "rpm": "rpm -e rollcall"}
AGENT_CONFIG = {
    "node_name": "host",
    "bind_addr": "127.0.0.1",
    "retry_join": ["localhost:8300"],
    "ports": {"http": 9500, "dns": 9600, "server": 9300},
}


@pytest.fixture(scope="module")
def disk(dist):
    """A system of this machine's release, with the packages in /opt."""
    if not can_boot_systemd():
        pytest.skip("cannot create a machine: it needs root and systemd")
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    packages = ["systemd", "dbus", "rpm", "bind9-dnsutils", "libnss-myhostname"]
    run_on(release, "deploy/install-packages", *packages, system=f"{release}-systemd")
    root = system_root(f"{release}-systemd")
    for kind in INSTALL:
        shutil.copy(dist / file_names()[kind], root / f"opt/static.{kind}")
    shutil.copy(ROOT / "deploy/debian/rollcall.json", root / "opt/server.json")
    return root


@pytest.fixture
def machine(disk):
    with Machine("registry", disk) as created:
        created.output("rm -f /usr/sbin/policy-rc.d")
        yield created


def wait_output(machine, script, text=""):
    def matches():
        result = machine.run(script)
        return result.returncode == 0 and text in result.stdout

    until(f"`{script}` to print {text!r}", matches, interval_s=0.2)


def state(machine, unit):
    show = f"systemctl show -P UnitFileState {unit}; systemctl show -P ActiveState {unit}"
    return tuple(machine.output(show).split())


def running_program(machine, unit):
    """Return the version of the unit's process, whose file must be the installed one."""
    program = f"/proc/$(systemctl show -P MainPID {unit})/exe"
    assert machine.output(f"readlink {program}") == "/usr/bin/rollcall\n"
    return machine.output(f"{program} version").split()[1].removeprefix("v")


def start_both_units(machine):
    machine.output("mkdir -p /etc/rollcall-agent.d")
    machine.output("cat >/etc/rollcall-agent.d/agent.json", json.dumps(AGENT_CONFIG))
    machine.output(f"systemctl enable --now {SERVER}; systemctl start {AGENT}")
    wait_output(machine, "rollcall kv put -http-addr=127.0.0.1:9500 color red")


@pytest.mark.parametrize("kind", INSTALL)
def test_first_installation_starts_nothing_and_the_units_work(machine, kind):
    machine.output(INSTALL[kind])
    assert state(machine, SERVER) == state(machine, AGENT) == state(machine, TIMER) == OFF
    machine.output("systemctl start dbus")
    start_both_units(machine)
    checks = [{"os_service": "rollcall.service"}, {"tcp": "localhost:8500"}]
    checks = [{**check, "interval": "1s"} for check in checks]
    service = json.dumps({"service": {"name": "web", "port": 8080, "checks": checks}})
    machine.output(
        "cat >/etc/rollcall-agent.d/web.json; chmod 644 /etc/rollcall-agent.d/*", service
    )
    machine.output(f"systemctl restart {SERVER} {AGENT}")
    wait_output(machine, "dig @127.0.0.1 -p 8600 +short web.service.consul SRV", " 8080 ")
    wait_output(machine, "rollcall kv get color", "red")


@pytest.mark.parametrize("kind", INSTALL)
def test_renewal_unit_runs_the_installed_program(machine, kind):
    machine.output(INSTALL[kind])
    machine.output("rollcall setup init -servers=127.0.0.1 -out=/root/cluster.secret")
    machine.output("rollcall setup server -from=/root/cluster.secret")
    machine.output("rollcall tls cert renew -force -days=1")
    machine.output("systemctl start rollcall-renew.service")
    wait_output(machine, "journalctl -u rollcall-renew", "Renewed /etc/rollcall/tls/server.pem")


@pytest.mark.parametrize("kind", REINSTALL)
def test_upgrade_keeps_the_state_of_each_unit(machine, kind):
    machine.output(f"{INSTALL[kind]}; {REINSTALL[kind]}")
    assert state(machine, SERVER) == state(machine, AGENT) == state(machine, TIMER) == OFF
    start_both_units(machine)
    machine.output(f"systemctl enable --now {TIMER}; systemctl stop {SERVER}; {REINSTALL[kind]}")
    assert state(machine, TIMER) == ("enabled", "active")
    assert state(machine, SERVER) == ("enabled", "inactive")
    assert state(machine, AGENT) == ("disabled", "active")
    assert running_program(machine, AGENT) == VERSION


@pytest.mark.parametrize("kind", REMOVE)
def test_removal_stops_the_units_and_keeps_the_data(machine, kind):
    machine.output(INSTALL[kind])
    start_both_units(machine)
    machine.output(f"systemctl enable --now {TIMER}; {REMOVE[kind]}")
    assert not machine.listeners()
    machine.output(INSTALL[kind])
    assert state(machine, SERVER) == state(machine, TIMER) == OFF
    machine.output(f"systemctl start {SERVER}")
    wait_output(machine, "rollcall kv get color", "red")
