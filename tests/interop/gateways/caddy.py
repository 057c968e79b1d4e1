"""Caddy, configured through its admin API, with a forward authentication service."""

from __future__ import annotations

import http.server
import json
import shlex
import subprocess
import threading

from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.ports import free_ports

SECRET = "Bearer in-the-tests-only"


class Authenticator(http.server.BaseHTTPRequestHandler):
    """Returns 204 if the request has the secret and X-Forwarded-Uri, and 401 otherwise."""

    def do_GET(self) -> None:
        known = (
            self.headers.get("Authorization") == SECRET
            and self.headers.get("X-Forwarded-Uri", "")[:1] == "/"
        )
        self.send_response(204 if known and self.path == "/api/authz/forward-auth" else 401)
        self.end_headers()

    def log_message(self, *_) -> None:
        pass


class Driver(Gateway):
    name = "caddy"

    def version(self) -> str:
        out = subprocess.run(
            [self.program, "version"],
            check=False,
            capture_output=True,
            text=True,
            env=self.environment(),
        )
        return out.stdout.split()[0].lstrip("v")

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.credentials = {"Authorization": SECRET}
        authenticator = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Authenticator)
        authenticator.daemon_threads = True
        threading.Thread(target=authenticator.serve_forever, daemon=True).start()
        guard = with_places(
            snippet("caddy", "-auth-by").strip(),
            {"127.0.0.1:9091": f"127.0.0.1:{authenticator.server_port}"},
        )
        admin = {"127.0.0.1:2019": f"127.0.0.1:{free_ports(1)[0]}"}
        self.write("caddy.json", with_places(snippet("caddy", "{"), admin))
        watch = self.render(
            with_places(
                snippet("caddy", "rollcall routes"),
                {
                    "/etc/caddy/rollcall.json": self.path("rollcall.json"),
                    "127.0.0.1:8000": f"127.0.0.1:{self.port}",
                    " caddy ": f" {guard} caddy ",
                    **admin,
                },
            )
        )
        said = self.check(self.path("rollcall.json"))
        assert said == "", said
        run = shlex.split(
            with_places(
                snippet("caddy", "caddy run"), {"/etc/caddy/caddy.json": self.path("caddy.json")}
            )
        )
        self.spawn([self.program] + run[1:], "caddy.log")
        self.spawn(watch, "watch.log")

    def check(self, file: str) -> str | None:
        with open(self.path("caddy.json")) as f:
            whole = json.load(f)
        with open(file) as f:
            whole["apps"]["http"]["servers"]["rollcall"] = json.load(f)
        out = subprocess.run(
            [self.program, "validate", "--config", self.write("check.json", json.dumps(whole))],
            check=False,
            capture_output=True,
            text=True,
            env=self.environment(),
        )
        return out.stderr if out.returncode != 0 else ""
