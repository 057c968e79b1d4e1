"""Gateways that are written in Lua and run from their sources.

OPENRESTY names an nginx with the Lua module. NAME_SRC names a source tree that has its libraries in
deps/, where APISIX's `make deps` puts them.
"""

from __future__ import annotations

import http.client
import os

from tests.interop.gateways.gateway import Gateway


class LuaGateway(Gateway):
    admin = 0  # a port for what is not of the gateway

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        runs = "OPENRESTY" in os.environ
        return [
            (v, os.environ.get(v) if runs else None)
            for v in (cls.name.upper() + "_SRC", cls.name.upper() + "_SRC_NEW")
        ]

    def source(self, *names: str) -> str:
        with open(os.path.join(self.program, *names)) as f:
            return f.read()

    def check(self, file: str) -> str | None:
        """By the code that loads configurations, at /check of its own port."""
        conn = http.client.HTTPConnection("127.0.0.1", self.admin, timeout=60)
        with open(file, "rb") as f:
            conn.request("POST", "/check", f.read())
        return conn.getresponse().read().decode().strip()

    def nginx(self, block: str) -> None:
        """Start it with @block in its block http."""
        user = "user root;" if os.geteuid() == 0 else ""  # else its worker may not read the folder
        folders = [os.path.join(self.program, "deps/share/lua/5.1"), self.program]
        self.write(
            "nginx.conf",
            f'''daemon off; {user}
worker_processes 1;
pid nginx.pid;
error_log error.log warn;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    client_max_body_size 0;
    lua_max_running_timers 4096;
    lua_max_pending_timers 16384;
    lua_package_path "{"".join(f"{d}/?.lua;{d}/?/init.lua;" for d in folders)};";
    lua_package_cpath "{self.program}/deps/lib/lua/5.1/?.so;;";
    {block}
}}
''',
        )
        for name in ("logs", "sockets"):
            os.makedirs(self.path(name), exist_ok=True)
        self.spawn(
            [os.environ["OPENRESTY"], "-p", self.folder + "/", "-c", "nginx.conf"], "nginx.log"
        )
