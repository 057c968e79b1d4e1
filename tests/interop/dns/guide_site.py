"""The network of docs/guides/dns-forwarding.md, without a route to any other host.

    the test's namespace                         a throwaway machine, 10.0.0.5
    10.0.0.1 to 10.0.0.3  the registry's DNS     the system's resolver, glibc and musl
    10.0.0.4              the regular DNS server
    nginx, HAProxy and the instances

The resolvers run as systemd services with Debian's default configuration, which includes DNSSEC
validation. Packages are installed only on the machine's private disk.
"""

import contextlib
import fcntl
import shlex
from pathlib import Path

import pytest

from tests.interop.dns import guide
from tests.interop.dns.programs import Program
from tests.support.harness import until
from tests.support.machine import Machine, can_boot_systemd, why_unavailable
from tests.support.network import enter_network_namespace, ip, return_to_network_namespace
from tests.support.programs import require
from tests.system.docs import debs

PACKAGES = ("systemd-resolved", "dnsmasq")
COMPILERS = {"glibc": "gcc", "musl": "musl-gcc -static"}
OUTSIDE_HOST = "app1.corp.example"
OUTSIDE_ADDRESSES = ["10.3.0.1", "2001:db8:3::1"]
LOCAL_PREFIX = "10.2.0."  # addresses at which the test can listen; other instances are unreachable
DNS_CONFIG = {
    "addresses": {"dns": " ".join(guide.SERVERS)},
    "ports": {"dns": 8600},
    "recursors": [guide.UPSTREAM],
}


class Upstream(Program):
    executable = "dnsmasq"

    def command(self):
        return [
            "dnsmasq",
            "--no-daemon",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            f"--listen-address={guide.UPSTREAM}",
            "--bind-interfaces",
            "--local=/example/",
            f"--host-record={OUTSIDE_HOST},{','.join(OUTSIDE_ADDRESSES)}",
        ]


class Site:
    def __init__(self, machine):
        self.machine = machine

    def use_resolver(self, name):
        """Start the resolver with an empty cache, and make it that of the machine."""
        address, script = guide.ALL_RESOLVERS[name]
        self.machine.output(
            f"systemctl stop {guide.UNITS}; systemctl reset-failed\n{script}\n"
            f"rm /etc/resolv.conf; echo nameserver {address} >/etc/resolv.conf"
        )
        until(f"{name} to start", lambda: self.lookup("glibc", "A", OUTSIDE_HOST))

    def use_name_server(self, address):
        self.machine.output(f"rm /etc/resolv.conf; echo nameserver {address} >/etc/resolv.conf")

    def lookups(self, libc, kind, name, count):
        """Return the sorted addresses of each lookup. lookup.c describes the kinds."""
        output = self.machine.output(f"lookup-{libc} {kind} {name} {count}")
        return [sorted(line.split()) for line in output.splitlines()]

    def lookup(self, libc, kind, name):
        return self.lookups(libc, kind, name, 1)[0]


def connect(machine):
    addresses = [*guide.SERVERS, guide.UPSTREAM]
    ip(
        [
            "link set lo up",
            f"link add lan type veth peer name eth0 netns {machine.init_pid}",
            *(f"address add {address}/24 dev lan" for address in addresses),
            "link set lan up",
            f"route add local {LOCAL_PREFIX}0/24 dev lo",
        ]
    )
    machine.ip("address add 10.0.0.5/24 dev eth0")
    machine.ip("link set eth0 up")


def install_programs(machine):
    source = shlex.quote(str(Path(__file__).with_name("lookup.c")))
    for libc, compiler in COMPILERS.items():
        machine.output(f"{compiler} {source} -o /usr/local/bin/lookup-{libc} -lresolv")
    for package in PACKAGES:
        machine.output(f"{debs.install_command(package)}; systemctl stop {package}")
    machine.output("rm -f /sbin/resolvconf")  # the other resolvers would start resolved with it


@contextlib.contextmanager
def running_site(directory):
    """Yield a Site. During the block, the calling thread is in the site's network namespace."""
    if reason := why_unavailable():
        pytest.skip(reason)
    if not can_boot_systemd():
        pytest.skip("cannot create a machine: systemd cannot start")
    for program in ("unbound", "named", "musl-gcc"):
        require(program)
    with contextlib.ExitStack() as stack:
        with Path(debs.__file__).open("rb") as lock:  # a download replaces the files of the last
            fcntl.flock(lock, fcntl.LOCK_EX)
            for package in PACKAGES:
                debs.download(package)
            machine = stack.enter_context(Machine("client"))
            install_programs(machine)
        outer = stack.enter_context(Path("/proc/thread-self/ns/net").open("rb"))
        assert enter_network_namespace()
        stack.callback(return_to_network_namespace, outer)
        connect(machine)
        stack.enter_context(Upstream(directory / "upstream", dns_port=None))
        yield Site(machine)
