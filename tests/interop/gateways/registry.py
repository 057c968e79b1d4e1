"""A pseudo-gateway that answers from /v1/routes/match, which must agree with real gateways."""

from __future__ import annotations

import urllib.parse

from tests.interop.gateways.gateway import Gateway
from tests.support.harness import Server


class Driver(Gateway):
    name = "registry"

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(cls.name, "rollcall")]

    def version(self) -> str:
        return ""

    def start(self, registry: Server, folder: str) -> None:
        self.prepare(registry, folder)

    def answer(self, request) -> str | int | None:
        if request.how in ("shares", "asked") or request.path.endswith("/silent"):
            return None  # a match lists all instances and contacts none
        path, _, query = request.path.partition("?")
        response = self.registry.request(
            "GET",
            "/v1/routes/match?"
            + urllib.parse.urlencode(
                {"method": request.method, "host": request.host, "path": path}
            ),
        )
        if response.status != 200:
            return response.status
        found = response.json()
        if found["Route"] is None:
            return 404
        if found["Route"]["Auth"] == "required" and not request.credentials:
            return 403
        if not found["Instances"]:
            return 503
        return f"{found['Instances'][0]['ID']} {found['Path']}" + ("?" + query if query else "")
