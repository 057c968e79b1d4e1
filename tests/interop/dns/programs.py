"""Resolvers and gateways that use a server's DNS interface.

Each program runs during a `with` block, in a directory and on a port of its own. targets() returns
the instances of the service "web" that the program knows, as a set of "address:port".
"""

import collections
import contextlib
import http.client
import http.server
import json
import shutil
import socket
import subprocess

from tests.support.ports import free_ports, free_subnet
from tests.system.dns.helpers import with_resolv_conf

NAME = "web.service.consul"
SRV_NAME = "_web._tcp.service.consul"


class AddressHandler(http.server.BaseHTTPRequestHandler):
    """Responds with the address at which it listens."""

    def do_GET(self):
        body = self.server.server_address[0].encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Program:
    executable = ""

    def __init__(self, directory, dns_port):
        self.directory, self.dns_port = directory, dns_port
        self.address, self.port = "127.0.0.1", free_ports(1)[0]
        directory.mkdir()

    def command(self):
        """Write the configuration files, and return the command line."""
        raise NotImplementedError

    def write(self, name, text):
        (self.directory / name).write_text(text)
        return self.directory / name

    def __enter__(self):
        assert shutil.which(self.executable), f"{self.executable} is missing: run make test-deps"
        with (self.directory / "log").open("wb") as log:
            self.process = subprocess.Popen(
                self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory
            )
        return self

    def __exit__(self, *_):
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def log(self):
        return (self.directory / "log").read_text(errors="replace")[-600:]

    def http_get(self, path):
        connection = http.client.HTTPConnection(self.address, self.port, timeout=5)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()


class Haproxy(Program):
    executable = "haproxy"

    def __init__(self, directory, dns_port, transport, payload_size):
        super().__init__(directory, dns_port)
        self.transport, self.payload_size = transport, payload_size

    def command(self):
        config = f"""
global
    stats socket {self.directory}/sock level admin
defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
resolvers r
    nameserver n {self.transport}@127.0.0.1:{self.dns_port}
    accepted_payload_size {self.payload_size}
    timeout resolve 300ms
    timeout retry 300ms
    hold valid 300ms
    hold nx 300ms
    hold obsolete 0s
frontend f
    bind 127.0.0.1:{self.port}
    default_backend b
backend b
    server-template s 1-5 {SRV_NAME} resolvers r resolve-prefer ipv4 init-addr none
"""
        return ["haproxy", "-db", "-f", self.write("haproxy.cfg", config)]

    def show(self, subject):
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(5)
            sock.connect(str(self.directory / "sock"))
            sock.sendall(f"show {subject}\n".encode())
            return sock.makefile().read().splitlines()

    def targets(self, backend="b"):
        disabled_by_resolver = 0x20
        found = set()
        for fields in map(str.split, self.show(f"servers state {backend}")):
            if len(fields) > 18 and fields[0].isdigit():
                address, admin_state, port = fields[4], int(fields[6]), fields[18]
                if address != "-" and not admin_state & disabled_by_resolver:
                    found.add(f"{address}:{port}")
        return found

    def resolver_counters(self):
        """Return the counters, summed over all name servers."""
        totals = collections.Counter()
        for line in self.show("resolvers"):
            name, _, value = line.strip().partition(":")
            if value.strip().isdigit():
                totals[name] += int(value)
        return totals


class Nginx(Program):
    executable = "nginx"

    def __init__(self, directory, dns_port, backend_port):
        super().__init__(directory, dns_port)
        self.backend_port = backend_port

    def command(self):
        here = self.directory
        config = f"""
daemon off;
master_process off;
pid {here}/pid;
error_log {here}/error.log;
events {{}}
http {{
    access_log off;
    client_body_temp_path {here}; proxy_temp_path {here};
    fastcgi_temp_path {here}; uwsgi_temp_path {here}; scgi_temp_path {here};
    resolver 127.0.0.1:{self.dns_port} valid=1s ipv6=off;
    server {{
        listen 127.0.0.1:{self.port};
        set $service {NAME};
        location / {{ proxy_pass http://$service:{self.backend_port}; }}
    }}
}}
"""
        path = self.write("nginx.conf", config)
        return ["nginx", "-c", path, "-p", here, "-e", here / "error.log"]

    def targets(self):
        return {
            f"{body}:{self.backend_port}" if status == 200 else f"status {status}"
            for status, body in (self.http_get("/") for _ in range(30))
        }


class Resolver(Program):
    """A resolver that forwards the zones to the server."""

    upstream_options = ("+dnssec",)  # make dig query the server in the way that the resolver does

    def __init__(self, directory, dns_port, zones=("consul",)):
        super().__init__(directory, dns_port)
        self.zones = zones

    def lookup(self, name, kind):
        command = ["dig", f"@{self.address}", "-p", str(self.port), "+short", "+time=2", "+tries=1"]
        result = subprocess.run([*command, name, kind], capture_output=True, text=True, check=False)
        return result.stdout.strip()

    def targets(self):
        records = map(str.split, self.lookup(SRV_NAME, "SRV").splitlines())
        ports = {fields[3]: fields[2] for fields in records if len(fields) == 4}
        return {f"{self.lookup(host, 'A')}:{port}" for host, port in ports.items()}


class Bind(Resolver):
    executable = "named"

    def command(self):
        # Names outside the zones also go to the server, so that no query leaves the machine.
        forward = f"forward only; forwarders {{ 127.0.0.1 port {self.dns_port}; }};"
        config = f"""
controls {{ }};
options {{
    directory "{self.directory}";
    pid-file none;
    session-keyfile none;
    listen-on port {self.port} {{ 127.0.0.1; }};
    listen-on-v6 {{ none; }};
    recursion yes;
    dnssec-validation no;
    empty-zones-enable no;
    {forward}
}};
"""
        config += "".join(f'zone "{zone}" {{ type forward; {forward} }};\n' for zone in self.zones)
        return ["named", "-g", "-n", "1", "-c", self.write("named.conf", config)]


class Unbound(Resolver):
    """Unbound with stub zones."""

    executable = "unbound"
    outgoing_address = "127.0.0.1"

    def zone_clauses(self, kind, zones):
        address = f"127.0.0.1@{self.dns_port}"
        return "".join(
            f'{kind}-zone:\n    name: "{zone}."\n    {kind}-addr: {address}\n' for zone in zones
        )

    def transparent_zones(self):
        return "".join(f'    local-zone: "{zone}." transparent\n' for zone in self.zones)

    def zone_config(self):
        """Return the text that follows the common settings of the server clause."""
        return self.zone_clauses("stub", self.zones)

    def command(self):
        config = f"""
remote-control:
    control-enable: no
server:
    interface: 127.0.0.1@{self.port}
    outgoing-interface: {self.outgoing_address}
    do-daemonize: no
    chroot: ""
    username: ""
    pidfile: "{self.directory}/pid"
    directory: "{self.directory}"
    use-syslog: no
    num-threads: 1
    do-not-query-localhost: no
    module-config: "iterator"
"""
        return ["unbound", "-d", "-c", self.write("unbound.conf", config + self.zone_config())]


class ForwardingUnbound(Unbound):
    def zone_config(self):
        return self.transparent_zones() + self.zone_clauses("forward", [*self.zones, ""])


class MinimizingUnbound(Unbound):
    """Adds one label in each query (RFC 9156), and stops at the first NXDOMAIN."""

    def zone_config(self):
        stubs = self.zone_clauses("stub", [*self.zones, "invalid"])
        return self.transparent_zones() + "    qname-minimisation-strict: yes\n" + stubs


class Dnsmasq(Resolver):
    executable = "dnsmasq"
    upstream_options = ()  # it forwards queries unchanged

    def command(self):
        return [
            "dnsmasq",
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            f"--port={self.port}",
            f"--listen-address={self.address}",
            "--bind-interfaces",
            "--user=",
            "--group=",
            f"--pid-file={self.directory}/pid",
            *(f"--server=/{zone}/127.0.0.1#{self.dns_port}" for zone in self.zones),
        ]


class Prometheus(Program):
    """Prometheus uses only /etc/resolv.conf and port 53, so it gets its own file and a dnsmasq."""

    executable = "prometheus"

    def __enter__(self):
        self.forwarder = Dnsmasq(self.directory / "dnsmasq", self.dns_port)
        self.forwarder.address, self.forwarder.port = free_subnet() + "1", 53
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.forwarder)
            super().__enter__()
            stack.pop_all()
        return self

    def __exit__(self, *_):
        super().__exit__()
        self.forwarder.__exit__()

    def command(self):
        config = f"""
global: {{scrape_interval: 1s, scrape_timeout: 1s}}
scrape_configs:
  - job_name: web
    dns_sd_configs:
      - {{names: ['{SRV_NAME}.'], type: SRV, refresh_interval: 1s}}
"""
        return [
            *with_resolv_conf(self.write("resolv.conf", f"nameserver {self.forwarder.address}\n")),
            "prometheus",
            f"--config.file={self.write('prometheus.yml', config)}",
            f"--storage.tsdb.path={self.directory}/data",
            f"--web.listen-address=127.0.0.1:{self.port}",
        ]

    def targets(self):
        _, body = self.http_get("/api/v1/targets?state=active")
        found = set()
        for target in json.loads(body)["data"]["activeTargets"]:
            host, port = target["discoveredLabels"]["__address__"].rsplit(":", 1)
            address = socket.inet_ntoa(bytes.fromhex(host.split(".")[0]))  # HEX.addr.dc1.consul
            found.add(f"{address}:{port}")
        return found
