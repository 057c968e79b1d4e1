"""HAProxy and its updater on their own host, as in docs/guides/gateways/haproxy.md."""

import http.client
import socket
import subprocess

from tests.support.harness import ROOT, until
from tests.system.chaos.deployment import CONNECTION_ERRORS, HTTP_PORT
from tests.system.chaos.soak.lifecycle.production import documented
from tests.system.chaos.soak.services import spawn

GUIDE = ROOT / "docs/guides/gateways/haproxy.md"
NAME = "edge-1"
RELOAD = "echo reload | socat -t60 - unix:master.sock,retry=100,interval=0.1"
STATS_PORT = 9999


class Gateway:
    def __init__(self, site):
        self.site, self.address = site, site.network.add_namespace()
        self.prefix = site.network.inside(self.address)
        self.identity = site.add_client("gateway", ServiceIdentities=[{"ServiceName": NAME}])
        self.base, routes = site.directory / "haproxy.cfg", site.directory / "routes.cfg"
        self.routes = routes
        self.flags = [f"-listen={self.address}:{HTTP_PORT}", "-auth-by=members", f"-out={routes}"]
        self.options = []  # further flags of the updater
        self.pinned_paths = {}  # service -> a path that is protected for all versions
        self.previews = {}  # service -> the host name that reaches only its canary
        self.program, self.updater = site.first_program, None

        base, members = documented(GUIDE, "haproxy")[:2]
        stats = f"    stats socket ipv4@{self.address}:{STATS_PORT}\n    maxconn 1000\n"
        members = members.replace("password HASH", "insecure-password secret")
        self.base.write_text(base.replace("defaults\n", f"{stats}{members}defaults\n"))
        render = [self.program, "routes", "render", *self.flags, "haproxy"]
        env = self.identity.environment(site.primary.servers)
        subprocess.run(render, env=env, check=True, capture_output=True)
        command = ["haproxy", "-W", "-S", "unix@master.sock", "-f", self.base, "-f", routes]
        self.haproxy = spawn(site, "haproxy", [*self.prefix, *command], env)
        until("HAProxy", self.backends)
        self.restart_updater()

    def restart_updater(self, **variables):
        if self.updater:
            assert self.updater.poll() is None, "the gateway's updater has exited"
            self.updater.terminate()
            self.updater.wait()
        flags = ["-watch", f"-gateway={NAME}", f"-check=haproxy -c -f {self.base} -f {{}}"]
        flags += self.options
        command = [self.program, "routes", "render", *flags, *self.flags, "haproxy"]
        env = self.identity.environment(self.site.primary.servers) | variables
        command = [*self.prefix, *command, "sh", "-c", RELOAD]
        self.updater = spawn(self.site, "updater", command, env)

    def get(self, path, host=None):
        """Send an anonymous request. Return the status, or None, and the words of the body."""
        connection = http.client.HTTPConnection(self.address, HTTP_PORT, timeout=15)
        try:
            connection.request("GET", path, headers={"Host": host or self.address})
            response = connection.getresponse()
            return response.status, response.read().decode().lower().replace(",", "").split()
        except CONNECTION_ERRORS as error:
            return None, [repr(error)]
        finally:
            connection.close()

    def backends(self):
        """Return the addresses to which the running HAProxy sends each service's requests."""
        with socket.create_connection((self.address, STATS_PORT), 5) as connection:
            connection.sendall(b"show servers state\n")
            with connection.makefile() as response:
                lines = response.read().splitlines()
        if len(lines) < 2:
            raise ConnectionResetError("the worker has stopped for a reload")
        names, found = lines[1].split()[1:], {}
        for row in (dict(zip(names, line.split(), strict=False)) for line in lines[2:] if line):
            addresses = found.setdefault(row["be_name"].removeprefix("rollcall:"), set())
            addresses.add(f"{row['srv_addr']}:{row['srv_port']}")
        return found

    def close(self):
        for process in (self.updater, self.haproxy):
            process.kill()
            process.wait()
