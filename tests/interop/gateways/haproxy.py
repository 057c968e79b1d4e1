"""HAProxy, with the sections of its page beside the rendering."""

from __future__ import annotations

import base64
import os
import shlex
import subprocess
from pathlib import Path

from tests.interop.gateways.gateway import Gateway, listens, snippet, with_places
from tests.support.harness import until

PASSWORD = "in-the-tests-only"


class Driver(Gateway):
    name = "haproxy"
    setups = ("auth_service", "https", "balancer", "discovery")

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.credentials = {
            "Authorization": "Basic " + base64.b64encode(f"anna:{PASSWORD}".encode()).decode()
        }
        resolvers = snippet("haproxy", "resolvers rollcall")
        resolvers = with_places(resolvers, {"8600": str(registry.dns_port)})
        self.write("haproxy.cfg", self.members() + snippet("haproxy", "# /etc/haproxy") + resolvers)
        command = with_places(
            snippet("haproxy", "rollcall routes render -watch"),
            {
                "/etc/haproxy/rollcall.cfg": self.path("rollcall.cfg"),
                "127.0.0.1:8000": shlex.quote(self.bind_arguments()),
                " haproxy ": f"{self.setup_flags()} -auth-by=members haproxy ",
                "systemctl reload haproxy": "RELOAD",
            },
        )
        watch = self.render(command)
        said = self.check(self.path("rollcall.cfg"))
        assert said == "", said
        files = ["-f", self.path("haproxy.cfg"), "-f", self.path("rollcall.cfg")]
        self.spawn([self.program, "-W", "-S", "unix@master.sock", *files], "haproxy.log")
        until("HAProxy listens", lambda: listens(self.port))
        reload = with_places(snippet("haproxy", "sh -c"), {"/run/haproxy-": ""})
        self.spawn(watch[:-1] + shlex.split(reload), "watch.log")

    def environment(self) -> dict[str, str]:
        """`routes render` runs the haproxy in PATH, which must be the one under test."""
        path = os.pathsep.join([os.path.dirname(self.program), os.environ["PATH"]])
        return {**super().environment(), "PATH": path}

    def members(self) -> str:
        """Return the sections that authenticate."""
        text = snippet("haproxy", "# Authentication for")
        if not self.setup.auth_port:
            return with_places(text, {"password HASH": f"insecure-password {PASSWORD}"})
        tuning = "" if self.version_is_before(3, 1) else "tune.lua.bool-sample-conversion normal"
        return (
            f"global\n    {tuning}\n    lua-load {Path(__file__).with_name('haproxy_auth.lua')}\n"
            + text[text.index("defaults members") : text.index("    http-request")]
            + snippet("haproxy", "    http-request set-header X-Rollcall-Scopes")
            + f"    http-request lua.authenticate {self.setup.auth_port}\n"
            + "    http-request deny unless { var(txn.auth_status) -m int 200 }\n"
            + "    http-request set-header Remote-User %[var(txn.auth_user)]\n"
        )

    def bind_arguments(self) -> str:
        if not self.setup.certificate:
            return f"127.0.0.1:{self.port}"
        pem = self.write("cert.pem", "".join(Path(p).read_text() for p in self.setup.certificate))
        return f"127.0.0.1:{self.port} ssl crt {pem} alpn h2,http/1.1"

    def check(self, file: str) -> str | None:
        """Treat warnings as errors, except those about host names that do not resolve."""
        out = subprocess.run(
            [self.program, "-c", "-f", self.path("haproxy.cfg"), "-f", file],
            check=False,
            capture_output=True,
            text=True,
        )
        warnings = [
            line
            for line in out.stderr.splitlines()
            if "WARNING" in line and "could not resolve" not in line
        ]
        return out.stderr if out.returncode != 0 else "\n".join(warnings)
