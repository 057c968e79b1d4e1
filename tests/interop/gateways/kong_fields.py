"""Kong with its default kind of routes."""

from __future__ import annotations

from tests.interop.gateways.kong import Driver as Kong


class Driver(Kong):
    name = "kong-fields"
    page = "kong"
    rendering = "kong?endpoints=inline&auth_by=key-auth"
    flavor = "traditional_compatible"

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(label + "_FIELDS", program) for label, program in Kong.versions()]
