"""nginx and HAProxy with the configurations of docs/guides/dns-forwarding.md.

Each program looks up several names. `lookups` is a list of (kind, name), where kind is SRV for
service records. results() returns the addresses for each, in the notation of lookup.c.
"""

import contextlib
import http.client
import re

from tests.interop.dns.guide import block, replaced
from tests.interop.dns.programs import NAME, SRV_NAME, Haproxy, Program

PORT = 8080  # of the instances, where the configuration has to name it


def notation(kind, address, port):
    return f"{address}#{port}" if kind == "SRV" else address


class GuideHaproxy(Haproxy):
    """Requests to `port` go to the backend of the first lookup."""

    def __init__(self, directory, lookups):
        super().__init__(directory, dns_port=None, transport=None, payload_size=None)
        self.lookups = lookups

    def command(self):
        resolvers, _, backend = block("haproxy", "resolvers").text.partition("backend web")
        config = f"""
global
    stats socket {self.directory}/sock level admin
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
frontend f
    bind 127.0.0.1:{self.port}
    default_backend b0
{resolvers}"""
        for n, (kind, name) in enumerate(self.lookups):
            target = name if kind == "SRV" else f"{name}:{PORT}"
            config += f"backend b{n}{replaced(backend, SRV_NAME, target)}\n"
        return ["haproxy", "-db", "-f", self.write("haproxy.cfg", config)]

    def results(self):
        return [
            sorted(notation(kind, *target.rsplit(":", 1)) for target in self.targets(f"b{n}"))
            for n, (kind, _) in enumerate(self.lookups)
        ]


class GuideNginx(Program):
    """No instance is reachable, so nginx tries all of them, and lists them in a response header.

    SRV lookups need nginx 1.27.3 or later.
    """

    def __init__(self, directory, lookups, executable="nginx"):
        super().__init__(directory, dns_port=None)
        self.lookups, self.executable = lookups, executable

    def server(self, n, kind, name):
        if kind == "SRV":
            service, _, domain = name.partition("._tcp.")
            upstream = block("nginx", "upstream web").text
            upstream = replaced(upstream, "service.consul", domain)
            upstream = replaced(upstream, "_web._tcp", f"{service}._tcp max_fails=0")
            upstream, location = replaced(upstream, " web ", f" u{n} "), f"proxy_pass http://u{n};"
        else:
            upstream, server = "", replaced(block("nginx", "set $").text, NAME, name)
            location = re.search(r"location / \{(.*?)\}", server, re.DOTALL)[1]
        listen = f"listen 127.0.0.1:{self.port}; server_name s{n};"
        return f"{upstream}\nserver {{ {listen} location / {{ {location} }} }}"

    def command(self):
        here = self.directory
        paths = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        config = f"""
daemon off;
master_process off;
user root;
pid {here}/pid;
error_log stderr emerg;
events {{}}
http {{
    access_log off;
    {" ".join(f"{kind}_temp_path {here};" for kind in paths)}
    add_header X-Tried $upstream_addr always;
    {block("nginx", "resolver ").text}
    {"".join(self.server(n, *lookup) for n, lookup in enumerate(self.lookups))}
}}
"""
        path = self.write("nginx.conf", config)
        return [self.executable, "-c", path, "-p", here, "-e", "stderr"]

    def tried(self, n):
        connection = http.client.HTTPConnection(self.address, self.port, timeout=60)
        with contextlib.closing(connection):
            connection.request("GET", "/", headers={"Host": f"s{n}"})
            header = connection.getresponse().getheader("X-Tried", "")
        return re.findall(r"\[?([\w.:]+?)\]?:(\d+)(?:,|$)", header)

    def results(self):
        return [
            sorted(notation(kind, *target) for target in self.tried(n))
            for n, (kind, _) in enumerate(self.lookups)
        ]
