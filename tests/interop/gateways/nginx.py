"""nginx, with the generated server block or with the block of an earlier guide."""

from __future__ import annotations

import base64
import os
import re
import shlex
import subprocess

from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.harness import Server, until
from tests.support.ports import free_ports

TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


class Driver(Gateway):
    name = "nginx"
    setups = ("auth_service", "https", "balancer", "discovery")

    def frame(self, text: str, folder: str) -> str:
        """A whole configuration around what stands in the http block."""
        mine = (
            "user root;\n" if os.geteuid() == 0 else ""
        )  # else its worker may not enter the folder
        return (
            f"{mine}daemon off; worker_processes 1; pid {folder}/pid;\n"
            f"error_log {folder}/error.log;\nevents {{}}\n"
            "http {\naccess_log off;\n"
            + "".join(f"{kind}_temp_path {folder}/{kind};\n" for kind in TEMPORARY)
            + text
            + "}\n"
        )

    def supports(self, setup: str) -> bool:
        return super().supports(setup) and not (
            setup == "discovery" and self.version_is_before(1, 27, 3)
        )

    def http_settings(self) -> str:
        """Return the operator's part of the http block."""
        text = f"include {self.path('rollcall.conf')};\n"
        if self.setup.certificate:
            files = ("/etc/nginx/cert.pem", "/etc/nginx/key.pem")
            places = dict(zip(files, self.setup.certificate, strict=True))
            text += with_places(snippet("nginx", "ssl_certificate "), places)
        if not self.version_is_before(1, 25, 1):
            text += "http2 on;\n"
        if self.setup.discovery:
            text += f"resolver 127.0.0.1:{self.registry.dns_port};\n"
        return text

    def reload_script(self) -> str:
        script = snippet(self.page or self.name, "# /etc/nginx/reload.sh")
        return self.write("reload.sh", with_places(script, {"/run/nginx.pid": self.path("pid")}))

    def watch_command(self, nginx: list[str]) -> str:
        tls = " ssl" if self.setup.certificate else ""
        listen = f"127.0.0.1:{self.port}{tls},127.0.0.1:{self.grpc_port} http2"
        if not self.version_is_before(1, 25, 1):  # the parameter http2 causes a warning
            listen = listen.removesuffix(" http2")
        auth_by = f"-auth-by={self.path('users')}"
        if self.setup.auth_port:
            service = snippet("nginx", "-auth-by").strip()
            auth_by = with_places(service, {":9091": f":{self.setup.auth_port}"})
        check = shlex.quote("-check=" + shlex.join([*nginx, "-t"]))
        places = {
            "127.0.0.1:8000": shlex.quote(listen),
            "-auth-by=/etc/nginx/rollcall.users": f"{auth_by} {check}{self.setup_flags()}",
            "/etc/nginx/conf.d/rollcall-gateway.conf": self.path("rollcall.conf"),
            "/etc/nginx/reload.sh": self.reload_script(),
        }
        return with_places(snippet("nginx", "rollcall routes render -watch"), places)

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)
        self.grpc_port = free_ports(1)[0]
        self.write("users", "anna:{PLAIN}secret\n")
        self.credentials = {"Authorization": "Basic " + base64.b64encode(b"anna:secret").decode()}
        self.write("nginx.conf", self.frame(self.http_settings(), self.folder))
        nginx = [self.program, "-e", "stderr", "-c", self.path("nginx.conf")]
        watch = self.render(self.watch_command(nginx))
        needs_settings = self.setup.discovery or self.setup.certificate
        said = "" if needs_settings else self.check(self.path("rollcall.conf"))
        assert said == "", said
        self.spawn(nginx, "nginx.log")
        until("nginx starts", lambda: os.path.exists(self.path("pid")))
        self.spawn(watch, "watch.log")

    def check(self, file: str) -> str | None:
        config = self.write("check.conf", self.frame(f"include {file};\n", self.folder))
        out = subprocess.run(
            [self.program, "-e", "stderr", "-t", "-q", "-c", config],
            check=False,
            capture_output=True,
            text=True,
        )
        return out.stderr or ("" if out.returncode == 0 else f"status {out.returncode}")


class PastedBlockDriver(Driver):
    """The operator has pasted the server block from self.page."""

    def http_settings(self) -> str:
        text = snippet(self.page, "# /etc/nginx/conf.d")
        if self.setup.auth_port:
            service = snippet(self.page, "    auth_request")
            service = with_places(service, {":9091": f":{self.setup.auth_port}"})
            text = re.sub(r"(?m)^    auth_basic .*\n(.+\n)*", lambda _: service, text)
        places = {
            "/etc/nginx/rollcall.conf": self.path("rollcall.conf"),
            "/etc/ssl/certs/ca-certificates.crt": self.ca_file,
            "127.0.0.1:8000": f"127.0.0.1:{self.port}",
            "127.0.0.1:8001": f"127.0.0.1:{self.grpc_port}",
        }
        return with_places(text, places).replace("/etc/nginx/rollcall.users", self.path("users"))

    def watch_command(self, nginx: list[str]) -> str:
        command = snippet(self.page, "rollcall routes render -watch")
        places = {
            "/etc/nginx/rollcall.conf": self.path("rollcall.conf"),
            "=auto": shlex.quote("=" + shlex.join([*nginx, "-t"])),
        }
        if "reload.sh" in command:
            places["/etc/nginx/reload.sh"] = self.reload_script()
        else:
            places["nginx -s reload"] = shlex.join([*nginx, "-s", "reload"])
        return with_places(command, places)
