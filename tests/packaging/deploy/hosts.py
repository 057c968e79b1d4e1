"""Debian systems with systemd, and with the packages of this and the previous release in /opt."""

import json
import re
import shutil
from pathlib import Path

from tests.packaging.debian.systems import run_on, system_root
from tests.packaging.deploy.shipped import run
from tests.support.harness import ROOT, until
from tests.support.machine import Machine
from tests.support.releases import previous_commit

PACKAGES = "systemd libnss-systemd dbus procps debhelper rpm liblmdb0"
SOURCES = ["Makefile", "deploy", "base/version.h"]
SERVER, AGENT = UNITS = ("rollcall", "rollcall-agent")
AGENT_CONFIG = {
    "node_name": "host",
    "bind_addr": "127.0.0.1",
    "retry_join": ["127.0.0.1:8300"],
    "ports": {"http": 9500, "dns": 9600, "server": 9300},
}
INSTALL = {
    "debian": "dpkg -i debian.deb",
    "static": "dpkg -i static.deb",
    "rpm": "rpm -U --oldpackage --nodeps static.rpm",
    "archive": "tar -xf static.tar -C /usr/local --strip-components=1; systemctl daemon-reload",
    "make": "make install; systemctl daemon-reload",
}
# systemd 257 gives private directories to nobody only on a file system that can map IDs.
REPLACE_OVERLAY = """mount -t tmpfs -o mode=755 none /mnt; cp -a /var/lib/{dpkg,systemd} /mnt
mount --bind /mnt /var/lib; mount --make-private /var/lib; umount /mnt; mount --make-shared /var/lib
mount -t tmpfs -o mode=755 none /var/log"""


def copy_missing_libraries(program, root):
    for library in re.findall(r"=> /(\S+)", run("ldd", program)):
        if not (root / library).exists():
            shutil.copy(f"/{library}", root / library)


def create_disk(release, program, old_program):
    """Return the root directory of a system with the packages in /opt/new and /opt/old."""
    run_on(release, "deploy/install-packages", *PACKAGES.split(), system=f"{release}-units")
    root = system_root(f"{release}-units")
    shutil.copy(Path(__file__).with_name("package-program"), root / "opt")
    archives = {"new": "tar -c", "old": f"git archive {previous_commit()}"}
    for name, path in {"new": program, "old": old_program}.items():
        tree = root / "opt" / name
        shutil.rmtree(tree, ignore_errors=True)
        (tree / "build").mkdir(parents=True)
        run("sh", "-c", f'{archives[name]} "$@" | tar -x -C "$0"', tree, *SOURCES, cwd=ROOT)
        shutil.copy(path, tree / "build/rollcall")
        copy_missing_libraries(path, root)
    script = "/opt/package-program /opt/new; /opt/package-program /opt/old"
    run_on(release, "sudo", "sh", "-ec", script, system=root.name)
    return root


class Host(Machine):
    def prepare(self):
        self.output(f"{REPLACE_OVERLAY}; rm -f /usr/sbin/policy-rc.d; systemctl start dbus")

    def install(self, kind, release="new"):
        self.output(f"cd /opt/{release}; {INSTALL[kind]}")

    def write(self, path, text, mode=644):
        self.output(f"mkdir -p {Path(path).parent}; cat >{path}; chmod {mode} {path}", text)

    def configure(self, unit, name="own.json", **settings):
        self.write(f"/etc/{unit}.d/{name}", json.dumps(settings))

    def add_drop_in(self, unit, text):
        self.write(f"/etc/systemd/system/{unit}.service.d/own.conf", f"[Service]\n{text}\n")
        self.output("systemctl daemon-reload")

    def mount_disk(self, path):
        self.output(f"mkdir -p {path}; mount -t tmpfs -o mode=755 none {path}")

    def wait_success(self, script):
        until(f"`{script}` to succeed", lambda: self.run(script).returncode == 0, interval_s=0.2)

    def wait_logged(self, unit, text):
        self.wait_success(f"journalctl -u {unit} | grep -F '{text}'")

    def show(self, unit, name):
        return self.output(f"systemctl show -P {name} {unit}").strip()

    def restart(self):
        self.output(f"systemctl restart {SERVER} {AGENT}")

    def start(self):
        """Start a server and a client agent, and store data in both."""
        self.output("mkdir -p /etc/rollcall.d")
        self.run("cp -n /opt/new/deploy/debian/rollcall.json /etc/rollcall.d")
        self.configure(AGENT, "agent.json", **AGENT_CONFIG)
        self.restart()
        self.store("first")

    def store(self, name):
        self.wait_success(f"rollcall kv put {name} yes")
        self.output(f"rollcall services register -http-addr=127.0.0.1:9500 -name={name}")

    def assert_stored(self, name="first"):
        self.wait_success(f"rollcall kv get {name}")
        assert name in self.get(AGENT, "agent/services")

    def get(self, unit, path):
        port = 8500 if unit == SERVER else 9500
        request = f"GET /v1/{path} HTTP/1.0\r\nHost: localhost\r\n\r\n"
        response = self.output(f"exec 3<>/dev/tcp/127.0.0.1/{port}; cat >&3; cat <&3", request)
        return json.loads(response.partition("\n\n")[2])
