"""Traefik, which polls the registry. Debian has none: TRAEFIK and TRAEFIK_NEW name programs."""

from __future__ import annotations

import os
import re
import subprocess

from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.harness import Server

USER, HEADER = "alice:{SHA}pi8iJb9wv6zLx/HvKjl4NnFzd94=", "Basic YWxpY2U6a2V5"  # alice, key


class Driver(Gateway):
    name = "traefik"

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(variable, os.environ.get(variable)) for variable in ("TRAEFIK", "TRAEFIK_NEW")]

    def version(self) -> str:
        out = subprocess.run([self.program, "version"], check=False, capture_output=True, text=True)
        found = re.search(r"Version: +(\S+)", out.stdout)
        return found.group(1) if found else ""

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)
        self.credentials = {"Authorization": HEADER}
        staff = self.write(
            "staff.yml",
            with_places(snippet("traefik", "# /etc/traefik/staff.yml"), {"alice:$apr1$...": USER}),
        )
        text = snippet("traefik", "# traefik.yml\nentryPoints").partition("providers:")[0]
        text += snippet("traefik", "# traefik.yml, replacing")
        config = self.write(
            "traefik.yml",
            with_places(
                text,
                {
                    "auth_by=staff@file": f"auth_by=staff@file&ca_file={self.ca_file}",
                    "127.0.0.1:8000": f"127.0.0.1:{self.port}",
                    "127.0.0.1:8500": f"127.0.0.1:{registry.http_port}",
                    "/etc/traefik/staff.yml": staff,
                },
            ),
        )
        self.spawn([self.program, "--configFile=" + config], "traefik.log")
