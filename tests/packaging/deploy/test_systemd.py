"""The packages and units under the systemd of each Debian release, on throwaway machines."""

import time

import pytest

from tests.packaging.deploy.hosts import AGENT, INSTALL, SERVER, UNITS, Host, create_disk
from tests.packaging.deploy.shipped import DEPLOY
from tests.support.harness import until
from tests.support.machine import IS_ROOT, can_boot_systemd

pytestmark = [pytest.mark.release, pytest.mark.long]

PACKAGE_KINDS = ["debian", "static", "rpm"]


@pytest.fixture(scope="module", params=["bookworm", "trixie"])
def disk(request, release_binary, previous_binary):
    if not IS_ROOT or not can_boot_systemd():
        pytest.skip("cannot create a machine: it needs root and systemd")
    return create_disk(request.param, release_binary, previous_binary)


@pytest.fixture
def host(disk):
    with Host("registry", disk) as created:
        created.prepare()
        yield created
        print(created.run("journalctl | grep -Ev 'INFO|:   ' | tail -n 30").stdout)


@pytest.fixture
def installed(host):
    """A host with the package, on which no unit has started."""
    host.install("static")
    return host


@pytest.fixture
def running(installed):
    installed.start()
    return installed


def test_service_reads_a_secret_that_other_users_cannot_read(installed):
    path, key = "/etc/rollcall.d/secret.json", installed.output("rollcall keygen").strip()
    installed.output(f"umask 077; cat >{path}; chown rollcall {path}", f'{{"encrypt": "{key}"}}')
    installed.output("systemctl restart rollcall")
    installed.wait_success("rollcall keyring -list")
    assert installed.run(f"runuser -u nobody cat {path}").returncode != 0


def test_service_is_restarted_while_its_port_is_in_use(running):
    running.output("systemctl stop rollcall")
    running.output("systemd-run -u other -p Type=notify rollcall agent -dev -server-port=7300")
    running.run("systemctl start rollcall")
    until("exit status 75", lambda: running.show(SERVER, "ExecMainStatus") == "75")
    assert running.show(SERVER, "ActiveState") != "failed"
    running.output("systemctl stop other")
    running.assert_stored()


def test_service_is_not_restarted_with_an_invalid_configuration(running):
    running.configure(SERVER, bootstrap_expct=1)
    running.run("systemctl restart rollcall")
    until("the unit to fail", lambda: running.show(SERVER, "ActiveState") == "failed")
    assert running.show(SERVER, "ExecMainStatus") == "1"
    restarts = running.show(SERVER, "NRestarts")
    time.sleep(2)  # no restart may occur during this time
    assert running.show(SERVER, "NRestarts") == restarts


@pytest.mark.parametrize("kind", INSTALL)
def test_installation_uses_an_existing_group(host, kind):
    host.output("groupadd --system rollcall")
    host.install(kind)
    host.start()
    assert host.output("ps -o user=,group= -C rollcall").split() == ["rollcall"] * 4


@pytest.mark.parametrize("layout", ["mount", "link", "setting"])
def test_data_and_logs_are_on_a_dedicated_disk(installed, layout):
    paths = {unit: f"/var/lib/{unit}" if layout == "mount" else f"/srv/{unit}" for unit in UNITS}
    installed.output("install -d -o rollcall /srv/logs")
    for unit, path in paths.items():
        installed.mount_disk(path)
        installed.configure(unit, "log.json", log_file=f"/srv/logs/{unit}.log")
        if layout == "link":
            installed.output(f"ln -s {path} /var/lib/{unit}")
        if layout == "setting":
            installed.output(f"chown rollcall {path}")
            installed.configure(unit, data_dir=path)
    installed.start()
    installed.restart()
    installed.assert_stored()
    for unit, path in paths.items():
        installed.output(f"test -s {path}/node-id; grep -q . /srv/logs/{unit}*.log")


def test_link_of_the_service_user_changes_no_owner(installed):
    installed.output("install -d -o rollcall /srv/disk; mkdir /srv/other")
    installed.output("ln -s /srv/other /srv/disk/logs; ln -s /srv/disk/logs /var/log/rollcall")
    installed.start()
    assert installed.output("stat -c %U /srv/other").strip() == "root"


def test_ordinary_checks_pass_without_a_drop_in(host):
    host.install("archive")  # it creates no user
    host.write("/etc/sudoers.d/checks", "rollcall ALL=(root) NOPASSWD: /usr/bin/head\n", 440)
    host.output("touch /tmp/application.sock")
    scripts = {
        "pgrep": "pgrep -u root systemd-journal",
        "sudo": "sudo -n head -c1 /etc/sudoers",
        "home": 'mkdir -p "$HOME/.cache"',
        "tmp": "test -e /tmp/application.sock",
    }
    checks = [{"name": name, "args": ["sh", "-c", script]} for name, script in scripts.items()]
    checks.append({"name": "unit", "os_service": "dbus.service"})
    checks = [{**check, "interval": "1s"} for check in checks]
    for unit in UNITS:
        host.configure(unit, enable_local_script_checks=True, checks=checks)
    host.start()

    def statuses():
        return [c["Status"] for unit in UNITS for c in host.get(unit, "agent/checks").values()]

    until("all checks to pass", lambda: statuses() == ["passing"] * 2 * len(checks))


@pytest.mark.parametrize("hardened", [False, True])
def test_processes_are_confined(installed, hardened):
    for unit in UNITS if hardened else []:
        installed.add_drop_in(unit, (DEPLOY / "examples/hardening.conf").read_text())
    installed.start()
    for unit in UNITS:
        status = installed.output(f"cat /proc/{installed.show(unit, 'MainPID')}/status")
        assert "NoNewPrivs:\t1" in status and "Seccomp:\t2" in status
        assert "not filtered" not in installed.output(f"journalctl -u {unit}")
        installed.configure(unit, log_level="loud")
        assert installed.run(f"systemctl reload {unit}").returncode != 0


def test_reload_reports_its_result_without_credentials_or_procps(installed):
    installed.output("""dpkg --purge procps; mkdir /etc/tls; cd /etc/tls
        rollcall tls ca create; rollcall tls cert create -server; chown rollcall *""")
    key = "/etc/tls/dc1-server-consul-0-key.pem"
    files = {"ca_file": "/etc/tls/consul-agent-ca.pem", "cert_file": key.replace("-key", "")}
    for unit, port in zip(UNITS, [8501, 9501], strict=True):
        installed.configure(
            unit,
            "secure.json",
            bind_addr="127.0.0.1",
            ports={"http": -1, "dns": -1, "https": port},
            acl={"enabled": True, "default_policy": "deny"},
            tls={"https": {**files, "key_file": key, "verify_incoming": True}},
        )
        installed.add_drop_in(unit, "Environment=CONSUL_HTTP_TOKEN_FILE=/missing")
        installed.output(f"systemctl start {unit}")
        pid = installed.show(unit, "MainPID")
        for fault in (f"echo '{{' >/etc/{unit}.d/bad.json", f"chown root {key}"):
            installed.output(fault)
            assert installed.run(f"systemctl reload {unit}").returncode != 0
            assert installed.run(f"rollcall reload -pid {pid}").returncode == 1
            installed.output(f"rm -f /etc/{unit}.d/bad.json; chown rollcall {key}")
            installed.output(f"systemctl reload {unit}; rollcall reload -pid {pid}")
        assert installed.show(unit, "MainPID") == pid


@pytest.mark.parametrize("owner", ["rollcall", "nobody"])
def test_backup_of_the_data_directory_is_restored(running, owner):
    running.output(f"""systemctl stop rollcall; tar -czf /root/backup.tar.gz /var/lib/rollcall
        rm -rf /var/lib/rollcall/*; tar -C / -xzf /root/backup.tar.gz
        chown -R {owner}: /var/lib/rollcall/; systemctl start rollcall""")
    running.assert_stored()


def test_scheduled_snapshots_and_recovery_work(running):
    running.output("install -d -m 700 -o rollcall /var/backups/rollcall")
    schedule = {"local_storage": {"path": "/var/backups/rollcall"}, "snapshot": {"interval": "1s"}}
    running.configure(SERVER, snapshot_agent=schedule)
    running.output("""systemctl stop rollcall; cd /var/lib/rollcall
        rollcall operator recover -data-dir=/var/lib/rollcall -yes
        printf '[{"id": "%s", "address": "127.0.0.1:8300"}]' $(cat node-id) >raft/peers.json
        chown rollcall: raft/peers.json; systemctl start rollcall; test ! -e raft/peers.json""")
    running.assert_stored()
    running.wait_success("ls /var/backups/rollcall/*.snap")


# Upgrades from the previous release


def switch(host, kind, release):
    """Install a release over the running one, and check that both units run it on their data."""
    name = f"before-{host.show(SERVER, 'MainPID')}"
    host.store(name)
    host.install(kind, release)
    if kind not in PACKAGE_KINDS:
        host.restart()
    for unit in UNITS:
        host.output(f"cmp /proc/{host.show(unit, 'MainPID')}/exe /opt/{release}/build/rollcall")
    host.assert_stored()
    host.assert_stored(name)


@pytest.mark.parametrize(
    ("old_kind", "new_kind"), [*((kind, kind) for kind in INSTALL), ("debian", "static")]
)
def test_upgrade_and_rollback_keep_the_data_and_the_configuration(host, old_kind, new_kind):
    host.install(old_kind, "old")
    edited = {"server": True, "bootstrap_expect": 1, "bind_addr": "127.0.0.1", "ui": True}
    host.configure(SERVER, "rollcall.json", **edited)
    host.start()
    states = [host.show(unit, "UnitFileState") for unit in UNITS]
    for kind, release in ((new_kind, "new"), (old_kind, "old"), (new_kind, "new")):
        switch(host, kind, release)
        host.output("grep ui /etc/rollcall.d/rollcall.json")
        assert [host.show(unit, "UnitFileState") for unit in UNITS] == states


def test_debian_package_starts_no_server_when_it_replaces_the_static_one(installed):
    installed.install("debian", "old")
    for unit in UNITS:
        assert installed.show(unit, "UnitFileState") == "disabled"
        assert installed.show(unit, "ActiveState") == "inactive"


# Data in /var/lib/private

# With such a unit, systemd keeps the data and the logs in private directories.
DYNAMIC_USER_UNIT = """[Service]
Type=notify
ExecStart=/usr/bin/rollcall agent -config-dir=/etc/%N.d -data-dir=/var/lib/%N
DynamicUser=yes
StateDirectory=%N
StateDirectoryMode=0700
LogsDirectory=%N
LogsDirectoryMode=0750
UMask=0027
"""


def start_with_dynamic_users(host):
    """Store data in private directories. The packaged units apply from the next restart on."""
    for unit in UNITS:
        host.write(f"/etc/systemd/system/{unit}.service", DYNAMIC_USER_UNIT)
    host.output("systemctl daemon-reload")
    host.start()
    host.output(f"cd /etc/systemd/system; rm {SERVER}.service {AGENT}.service")
    host.output("systemctl daemon-reload")


def test_private_data_is_moved_despite_an_ignored_data_dir(installed):
    for unit in UNITS:
        installed.output(f"install -d -m 777 /srv/{unit}")
        installed.configure(unit, data_dir=f"/srv/{unit}", log_file=f"/var/log/{unit}/")
    start_with_dynamic_users(installed)
    installed.restart()
    installed.assert_stored()
    for unit in UNITS:
        paths = f"/var/lib/{unit} /var/log/{unit}"
        assert not installed.output(f"ls -A /srv/{unit}; find {paths} -type l -o ! -user rollcall")
        installed.wait_logged(unit, "data_dir has no effect")
        installed.output(f"systemctl stop {unit}; mv /var/lib/{unit}/* /srv/{unit}")
    installed.restart()
    installed.assert_stored()
    assert not installed.output("ls /var/lib/rollcall; ls /var/lib/rollcall-agent")


# The mount point of a disk, and the drop-in with which a unit with a dynamic user used it.
PRIVATE_DISKS = {
    "private-mount": ("/var/lib/private/rollcall", ""),
    "private-parent-mount": ("/var/lib/private", ""),
    "bind-path": ("/srv/disk", "BindPaths=/srv/disk:/var/lib/private/rollcall"),
    "public-bind-path": ("/srv/disk", "BindPaths=/srv/disk:/var/lib/rollcall"),
    "plain-user": ("/var/lib/rollcall", "DynamicUser=no\nUser=rollcall"),
    "other-user": ("/var/lib/rollcall", "DynamicUser=no\nUser=backup\nGroup=adm"),
    "own-command": (
        "/srv/disk",
        "ReadWritePaths=/srv/disk\nExecStart=\n"
        "ExecStart=/usr/bin/rollcall agent -config-dir=/etc/rollcall.d -data-dir=/srv/disk",
    ),
    "repeated-options": ("/var/lib/private", "DynamicUser=yes\nStateDirectory=rollcall"),
}


@pytest.mark.parametrize(("path", "drop_in"), PRIVATE_DISKS.values(), ids=PRIVATE_DISKS)
def test_private_data_stays_on_its_disk(installed, path, drop_in):
    installed.mount_disk(path)
    installed.output(f"chown rollcall: {path}; install -d -m 700 -o root -g root /var/lib/private")
    installed.add_drop_in(SERVER, drop_in)
    start_with_dynamic_users(installed)
    installed.output(f"find {path} -name raft | grep .")
    installed.restart()
    installed.assert_stored()
    installed.output(f"find {path} -name raft | grep .")


def test_private_data_of_a_running_process_is_not_moved(installed):
    start_with_dynamic_users(installed)
    pids = [installed.show(unit, "MainPID") for unit in UNITS]
    for unit in UNITS:
        installed.output(f"systemctl start {unit} rollcall-prepare@{unit}; systemctl reload {unit}")
        installed.wait_logged(unit, "Configuration reloaded")
    for unit, pid in zip(UNITS, pids, strict=True):
        installed.store(unit)
        assert installed.show(unit, "MainPID") == pid
        installed.output(f"test -L /var/lib/{unit}; kill -KILL {pid}")
        installed.wait_success(f"test ! -L /var/lib/{unit}; systemctl is-active {unit}")
        installed.assert_stored(unit)


def test_interrupted_move_is_completed(installed):
    start_with_dynamic_users(installed)
    installed.output("systemctl stop rollcall; rm /var/lib/rollcall")
    installed.restart()
    installed.assert_stored()
