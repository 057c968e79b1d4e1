"""Envoy, which polls the registry. Debian lacks it: ENVOY and ENVOY_NEW name the programs."""

from __future__ import annotations

import http.server
import os
import re
import subprocess
import threading

from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.harness import Server

KEY = "Bearer of good news"


class Authentication:
    """What auth_by names: 200 for those who have the key."""

    def __init__(self) -> None:
        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def answer(self) -> None:
                self.send_response(200 if self.headers.get("Authorization") == KEY else 401)
                self.send_header("Content-Length", "0")
                self.end_headers()

            do_GET = do_POST = answer

            def log_message(self, *_) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()


class Driver(Gateway):
    name = as_file = "envoy"

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(variable, os.environ.get(variable)) for variable in ("ENVOY", "ENVOY_NEW")]

    def version(self) -> str:
        out = subprocess.run(
            [self.program, "--version"], check=False, capture_output=True, text=True
        )
        found = re.search(r"/(\d+\.\d+\.\d+)/", out.stdout)
        return found.group(1) if found else ""

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)
        self.credentials = {"Authorization": KEY}
        listen = f"127.0.0.1:{self.port}"
        authenticated = snippet("envoy", "rollcall: {listen").splitlines()[1]
        text = with_places(
            snippet("envoy", "# envoy.yaml"),
            {
                'rollcall: {listen: "127.0.0.1:8000"}': authenticated.replace(
                    "}", f', ca_file: "{self.ca_file}"}}'
                )
            },
        )
        text = with_places(
            text,
            {"127.0.0.1:8000": listen, "port_value: 8500": f"port_value: {registry.http_port}"},
        )
        text += f"""
    - name: authentication
      type: STATIC
      load_assignment:
        cluster_name: authentication
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {{address: 127.0.0.1, port_value: {Authentication().port}}}
"""
        config = self.write("envoy.yaml", text)
        said = self.check(config)
        assert said == "", said
        self.spawn(
            [
                self.program,
                "-c",
                config,
                "--concurrency",
                "1",
                "--use-dynamic-base-id",
                "-l",
                "warning",
            ],
            "envoy.log",
        )

    def check(self, file: str) -> str | None:
        out = subprocess.run(
            [self.program, "--mode", "validate", "-l", "error", "-c", file],
            check=False,
            capture_output=True,
            text=True,
        )
        return out.stderr if out.returncode != 0 else ""
