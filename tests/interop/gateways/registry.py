"""The registry itself: /v1/routes/match says what gateways do."""
from __future__ import annotations

import json
import urllib.parse

from gateway import Gateway, Server


class Driver(Gateway):
    name = 'registry'

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(cls.name, 'rollcall')]

    def version(self) -> str:
        return ''

    def start(self, binary: str, registry: Server, folder: str) -> None:
        self.prepare(binary, registry, folder)

    def answer(self, request) -> str | int | None:
        if request.how in ('shares', 'asked') or request.path.endswith('/silent'):
            return None     # it names all instances, asks and waits for none
        path, _, query = request.path.partition('?')
        status, text, _ = self.registry.call('GET', '/v1/routes/match?' + urllib.parse.urlencode(
            {'method': request.method, 'host': request.host, 'path': path}))
        if status != 200:
            return status
        found = json.loads(text)
        if found['Route'] is None:
            return 404
        if found['Route']['Auth'] == 'required' and not request.credentials:
            return 403
        if not found['Instances']:
            return 503
        return f"{found['Instances'][0]['ID']} {found['Path']}" + ('?' + query if query else '')
