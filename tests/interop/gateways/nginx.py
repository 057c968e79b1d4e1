"""nginx, with the server of its page around the rendering."""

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

    def server_block(self) -> str:
        text = snippet("nginx", "# /etc/nginx/conf.d")
        if self.setup.auth_port:
            service = snippet("nginx", "    auth_request")
            service = with_places(service, {":9091": f":{self.setup.auth_port}"})
            text = re.sub(r"(?m)^    auth_basic .*\n(.+\n)*", lambda _: service, text)
        if self.setup.certificate:
            certificate, key = self.setup.certificate
            places = {"/etc/nginx/cert.pem": certificate, "/etc/nginx/key.pem": key}
            tls = with_places(
                snippet("nginx", "    listen 443"), {"443": "127.0.0.1:8000", **places}
            )
            text = with_places(text, {"    listen 127.0.0.1:8000;\n": tls})
        if self.setup.discovery:
            text = f"resolver 127.0.0.1:{self.registry.dns_port};\n{text}"
        places = {
            "/etc/nginx/rollcall.conf": self.path("rollcall.conf"),
            "/etc/ssl/certs/ca-certificates.crt": self.ca_file,
            "127.0.0.1:8000": f"127.0.0.1:{self.port}",
            "127.0.0.1:8001": f"127.0.0.1:{self.grpc_port}",
        }
        return with_places(text, places).replace("/etc/nginx/rollcall.users", self.path("users"))

    def watch_command(self, nginx: list[str]) -> str:
        places = {
            "/etc/nginx/rollcall.conf": self.path("rollcall.conf"),
            "=auto": shlex.quote("=" + shlex.join([*nginx, "-t"])) + self.setup_flags(),
        }
        command = with_places(snippet("nginx", "rollcall routes render -watch"), places)
        if "reload.sh" not in command:  # an earlier guide
            return with_places(command, {"nginx -s reload": shlex.join([*nginx, "-s", "reload"])})
        script = snippet("nginx", "# /etc/nginx/reload.sh")
        script = with_places(script, {"/run/nginx.pid": self.path("pid")})
        return with_places(command, {"/etc/nginx/reload.sh": self.write("reload.sh", script)})

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)
        self.grpc_port = free_ports(1)[0]
        self.write("users", "anna:{PLAIN}secret\n")
        self.credentials = {"Authorization": "Basic " + base64.b64encode(b"anna:secret").decode()}
        self.write("nginx.conf", self.frame(self.server_block(), self.folder))
        nginx = [self.program, "-e", "stderr", "-c", self.path("nginx.conf")]
        watch = self.render(self.watch_command(nginx))
        said = "" if self.setup.discovery else self.check(self.path("rollcall.conf"))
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
