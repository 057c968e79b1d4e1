"""HAProxy or nginx in front of three servers, configured as in docs/guides/load-balancers.md."""

import contextlib
import http.client
import re
import shutil
import socket
import subprocess
from dataclasses import dataclass

import pytest

from tests.support.harness import ROOT, TIMEOUT_S, until

GUIDE = ROOT / "docs/guides/load-balancers.md"
NGINX = """daemon off; master_process off; user root; pid {dir}/pid; events {{}}
http {{
access_log off; client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy;
fastcgi_temp_path {dir}/fastcgi; uwsgi_temp_path {dir}/uwsgi; scgi_temp_path {dir}/scgi;
{text}}}
"""


@dataclass
class Balancer:
    name: str
    host: str
    port: int

    def connect(self, source=None, timeout_s=TIMEOUT_S):
        """Return a new HTTP connection, which the caller closes."""
        options = {"timeout": timeout_s, "source_address": (source, 0) if source else None}
        return http.client.HTTPConnection(self.host, self.port, **options)


def find_balancer(name):
    """Return the path of the program, or skip the test."""
    program = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    return program or pytest.skip(f"{name} is not installed")


def add_mtls(name, text, servers, directory):
    """Apply the guide's section on mTLS. The files that it names are in directory."""
    snippets = re.findall(r"^```text\n(.*?)^```$", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    snippet = snippets[name == "nginx"].replace("/etc/rollcall/tls", str(directory))
    for node in servers:
        text = text.replace(node.http_address, f"{node.host}:{node.config['ports']['https']}")
    section = "\nserver {\n" if name == "nginx" else "\ndefaults\n"
    return text.replace(section, section + snippet).replace("pass http://", "pass https://")


def documented_config(name, servers, address):
    """Return the configuration from the guide, with only the addresses replaced."""
    (text,) = re.findall(rf"^```{name}\n(.*?)^```$", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    addresses = {f"10.0.0.{n + 1}:8500": node.http_address for n, node in enumerate(servers)}
    addresses["10.0.0.10:8500"] = address
    assert all(documented in text for documented in addresses), text
    return re.sub(r"10\.0\.0\.\d+:8500", lambda match: addresses[match[0]], text)


@contextlib.contextmanager
def balancer(name, servers, host, port, directory, args=(), round_robin=False):
    """Run "haproxy" or "nginx" with the additional flags args. Yield a Balancer once it listens.

    With round_robin, HAProxy selects the servers in turn instead of by their connections.
    """
    program = find_balancer(name)
    text = documented_config(name, servers, f"{host}:{port}")
    if round_robin:
        assert "balance leastconn" in text, text
        text = text.replace("balance leastconn", "balance roundrobin")
    if "https" in servers[0].config["ports"]:
        text = add_mtls(name, text, servers, directory)
    config = directory / f"{name}.conf"
    config.write_text(NGINX.format(dir=directory, text=text) if name == "nginx" else text)
    flags = ["-e", "stderr", "-c"] if name == "nginx" else ["-db", "-f"]

    def listening():
        with socket.create_connection((host, port), 5):
            return True

    with subprocess.Popen([program, *args, *flags, config]) as process:
        try:
            until(f"{name} to listen", listening)
            yield Balancer(name, host, port)
        finally:
            process.kill()
