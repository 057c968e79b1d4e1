"""Traefik, which polls the registry. Debian has none: TRAEFIK and TRAEFIK_NEW name programs."""

from __future__ import annotations

import os
import re
import subprocess
import textwrap

from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.harness import Server

USER, HEADER = "alice:{SHA}pi8iJb9wv6zLx/HvKjl4NnFzd94=", "Basic YWxpY2U6a2V5"  # alice, key


class Driver(Gateway):
    name = "traefik"
    user = "alice"
    credentials = {"Authorization": HEADER}
    setups = ("auth_service", "https", "balancer", "discovery")

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(variable, os.environ.get(variable)) for variable in ("TRAEFIK", "TRAEFIK_NEW")]

    def version(self) -> str:
        out = subprocess.run([self.program, "version"], check=False, capture_output=True, text=True)
        found = re.search(r"Version: +(\S+)", out.stdout)
        return found.group(1) if found else ""

    def limits(self) -> dict[str, str]:
        return {"h2c_upgrade": "h2c_offer"}

    def dynamic_config(self) -> str:
        """Return the file of the file provider."""
        if self.setup.auth_port:
            text = snippet("traefik", "# the middleware staff")
            return with_places(text, {":9091": f":{self.setup.auth_port}"})
        text = with_places(
            snippet("traefik", "# /etc/traefik/staff.yml"), {"alice:$apr1$...": USER}
        )
        if pair := self.setup.certificate or self.default_certificate:
            certificate, key = map(str, pair)
            places = {"/etc/traefik/cert.pem": certificate, "/etc/traefik/key.pem": key}
            text += with_places(snippet("traefik", "# in /etc/traefik/staff.yml"), places)
        return text

    def entry_points(self) -> str:
        addition = ""
        if self.setup.certificate:
            addition = snippet("traefik", "# traefik.yml: entryPoints.web, for HTTPS")
        if self.setup.trusted_proxy:
            addition = snippet("traefik", "# traefik.yml: entryPoints.web, behind")
            addition = with_places(addition, {"10.0.0.7": self.setup.trusted_proxy})
        text = snippet("traefik", "# traefik.yml\nentryPoints").partition("providers:")[0]
        return text + textwrap.indent(addition, " " * 4)

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)
        parameters = f"auth_by=staff@file&ca_file={self.ca_file}"
        text = self.entry_points() + snippet("traefik", "# traefik.yml, replacing")
        if self.setup.discovery:
            parameters += "&endpoints=discovery"
            text += textwrap.indent(snippet("traefik", "# traefik.yml: providers\n"), "  ")
            text += snippet("traefik", "# traefik.yml, with discovery")
        text += "global: {checkNewVersion: false}\n"  # no request leaves this machine
        places = {
            "auth_by=staff@file": parameters,
            "127.0.0.1:8000": f"127.0.0.1:{self.port}",
            "127.0.0.1:8500": f"127.0.0.1:{registry.http_port}",
            "/etc/traefik/staff.yml": self.write("staff.yml", self.dynamic_config()),
        }
        config = self.write("traefik.yml", with_places(text, places))
        self.spawn([self.program, "--configFile=" + config], "traefik.log")
