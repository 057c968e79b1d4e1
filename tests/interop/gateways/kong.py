"""Kong from its sources, started with its own command line and nginx template.

KONG_SRC names a source tree that has its libraries in deps/. OPENRESTY names nginx/sbin/nginx of
an OpenResty that has Kong's patches and modules. Kong's command line also needs its bin/resty.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from tests.interop.gateways.gateway import descendants, page, snippet, with_places
from tests.interop.gateways.lua import LuaGateway
from tests.support.harness import Response, until
from tests.support.ports import free_ports

PLUGINS = "request-termination,request-transformer,key-auth,cors,rate-limiting,correlation-id"
TIMEOUT_S = 120  # Kong's commands are slow on a busy machine


class KongNode:
    """One Kong node on loopback ports of its own, which it keeps across restarts.

    settings has the keys of kong.conf. Change self.settings before a restart to alter them.
    """

    def __init__(self, source, folder, settings):
        self.source, self.folder = Path(source).absolute(), Path(folder).absolute()
        self.nginx = Path(os.environ["OPENRESTY"]).absolute()
        self.port, self.grpc_port, self.admin_port, unused_port = free_ports(4)
        self.admin_url = f"http://127.0.0.1:{self.admin_port}"
        self.prefix, self.log_path = self.folder / "prefix", self.folder / "kong.log"
        self.process = None
        self.settings = {
            "prefix": self.prefix,
            "proxy_listen": f"127.0.0.1:{self.port}, 127.0.0.1:{self.grpc_port} http2",
            "admin_listen": f"127.0.0.1:{self.admin_port}",
            "admin_gui_listen": "off",
            "status_listen": "off",
            "cluster_listen": "off",
            "anonymous_reports": "off",
            "dns_resolver": f"127.0.0.1:{unused_port}",  # no query leaves this machine
            "plugins": PLUGINS,
            "vaults": "off",
            "log_level": "warn",
            "proxy_error_log": self.log_path,
            "admin_error_log": self.log_path,
            "proxy_access_log": "off",
            "nginx_main_daemon": "off",
            "nginx_main_worker_processes": 1,
        }
        if os.geteuid() == 0:
            self.settings["nginx_main_user"] = "root"  # the workers must be able to read the folder
        self.settings.update(settings)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.log_path.touch()

    def environment(self):
        folders = [self.source / "deps/share/lua/5.1", self.source]
        return {
            "PATH": f"{self.nginx.parent}:{self.nginx.parents[2] / 'bin'}:{os.environ['PATH']}",
            "LUA_PATH": "".join(f"{d}/?.lua;{d}/?/init.lua;" for d in folders) + ";",
            "LUA_CPATH": f"{self.source}/deps/lib/lua/5.1/?.so;;",
        }

    def command(self, *arguments):
        """Run `kong ARGUMENTS` with this node's settings. Return the CompletedProcess."""
        config = self.folder / "kong.conf"
        config.write_text("".join(f"{key} = {value}\n" for key, value in self.settings.items()))
        return subprocess.run(
            ["resty", self.source / "bin/kong", *arguments, "-c", config],
            check=False,
            capture_output=True,
            text=True,
            cwd=self.folder,
            env=self.environment(),
            timeout=TIMEOUT_S,
        )

    def run(self, *arguments):
        """Run `kong ARGUMENTS`, which must succeed."""
        result = self.command(*arguments)
        assert result.returncode == 0, f"kong {arguments} failed: {result.stdout}{result.stderr}"

    def start(self):
        """Start Kong as its container image does, and wait for the Admin API."""
        (self.prefix / ".kong_env").unlink(missing_ok=True)  # the settings of the previous start
        for stale in self.prefix.glob("sockets/*"):
            stale.unlink()
        self.run("prepare")
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                [self.nginx, "-p", self.prefix, "-c", "nginx.conf", "-e", self.log_path],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.folder,
                env=self.environment(),
                process_group=0,
            )

        def responds():
            assert self.process.poll() is None, f"Kong exited: {self.log()[-2000:]}"
            return self.admin("GET", "/status").status == 200

        until("Kong's Admin API", responds, TIMEOUT_S)

    def stop(self):
        if self.process is None:
            return
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
        self.process = None

    def restart(self):
        self.stop()
        self.start()

    def log(self):
        return self.log_path.read_text(errors="replace")

    def admin(self, method, path, body=None):
        """Send a request to the Admin API, with body as JSON. Return a Response of any status."""
        if body is None:
            return send(self.admin_port, method, path, None, {})
        headers = {"Content-Type": "application/json"}
        return send(self.admin_port, method, path, json.dumps(body), headers)

    def entities(self, path):
        """Return the objects on all pages of a collection, such as "/routes?tags=a"."""
        found = []
        while path:
            response = self.admin("GET", path)
            assert response.status == 200, f"GET {path}: {response.status} {response.text}"
            page = response.json()
            found += page["data"]
            path = page["next"]
        return found

    def proxy(self, method, path, headers=None):
        """Send a request to the proxy. Return a Response of any status."""
        return send(self.port, method, path, None, headers or {})


def send(port, method, path, body, headers):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return Response(response.status, response.read(), response.headers)
    finally:
        connection.close()


def parse_settings(commands):
    """Return the settings of kong.conf that the KONG_ variables in shell commands set."""
    return {k.lower(): v.strip("'") for k, v in re.findall(r"KONG_(\w+)=('.*?'|\S+)", commands)}


class Driver(LuaGateway):
    """Kong in DB-less mode, set up as its page describes."""

    name = "kong"
    rendering = "kong-expressions?endpoints=inline&auth_by=key-auth"
    flavor = "expressions"
    user_header = "X-Consumer-Username"
    setups = ("https", "balancer", "discovery")
    node: KongNode | None = None
    own_services: tuple[dict, ...] = ()  # added to own.json

    def version(self) -> str:
        return self.node.admin("GET", "/").json()["version"]

    def limits(self) -> dict[str, str]:
        return dict.fromkeys(("crashed_instance", "crashed_instance_post"), "weighted_retry")

    def processes(self) -> int:
        return len(descendants(self.node.process.pid))

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.node = KongNode(self.program, self.folder, self.documented_settings())
        self.port, self.grpc_port = self.node.port, self.node.grpc_port
        if self.setup.certificate:
            self.node.settings["proxy_listen"] = f"127.0.0.1:{self.port} ssl"
        self.credentials = {"apikey": "KEY"}
        command = with_places(
            snippet("kong", "rollcall routes render -watch"),
            {
                "/etc/kong": self.folder,
                "http://127.0.0.1:8001": self.node.admin_url,
                "kong-expressions": self.rendering.partition("?")[0],
            },
        )
        if self.setup.discovery:
            command = with_places(command, {"-watch": "-watch -endpoints=discovery"})
        script = f'#!/bin/sh\nexec resty {self.node.source}/bin/kong "$@"\n'
        os.chmod(self.write("kong", script), 0o755)
        own = json.loads(snippet("kong", '{"_format_version": "3.0", "consumers"'))
        self.write("own.json", json.dumps({**own, "services": self.own_services}))
        watch = self.render(command)
        self.node.start()
        self.spawn(watch, "watch.log")

    def environment(self) -> dict[str, str]:
        """Add the variables that the default check needs to run `kong`."""
        settings = {f"KONG_{key.upper()}": str(value) for key, value in self.node.settings.items()}
        variables = super().environment() | self.node.environment() | settings
        return variables | {"PATH": f"{self.folder}:{variables['PATH']}"}

    def documented_settings(self) -> dict[str, str]:
        start = with_places(
            snippet("kong", "export KONG_DATABASE=off"),
            {"/etc/kong": self.folder, "expressions": self.flavor},
        )
        places = {"/etc/ssl/certs/ca-certificates.crt": self.ca_file}
        start += with_places(snippet("kong", "export KONG_NGINX_PROXY_PROXY_SSL_VERIFY"), places)
        if self.setup.certificate:
            certificate, key = map(str, self.setup.certificate)
            places = {"/etc/kong/cert.pem": certificate, "/etc/kong/key.pem": key}
            start += with_places(snippet("kong", "export KONG_SSL_CERT"), places)
        if self.setup.trusted_proxy:
            places = {"10.0.0.7": self.setup.trusted_proxy}
            start += with_places(snippet("kong", "export KONG_TRUSTED_IPS"), places)
        if self.setup.discovery:
            variables = re.search("`(KONG_DNS_RESOLVER.*?)`", page("kong"))[1]
            start += with_places(variables, {"8600": str(self.registry.dns_port)})
        return parse_settings(start)

    def check(self, file: str) -> str | None:
        copy = shutil.copy(file, file + ".json")  # Kong rejects other file name extensions
        result = self.node.command("config", "parse", copy)
        return "" if result.returncode == 0 else result.stdout + result.stderr

    def stop(self) -> None:
        super().stop()
        if self.node:
            self.node.stop()
