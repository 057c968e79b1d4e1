"""What makes two answers the same."""
from __future__ import annotations

import json
import re

from server import Server
from waiting import Answer

OWN_PORT = re.compile(rb'"Port":[12]\d{4},')  # those of support/ports.h
INDEXES = re.compile(rb'"(?:CreateIndex|ModifyIndex|Index)":\d+')
# A restore keeps the live server's own check.
OWN_HEALTH_TIME = re.compile(rb'("CheckID":"serfHealth".*?)"LastChange":"[^"]*"')


def body_of(path: str, a: Answer) -> tuple[int, object]:
    """What a change of it is news: another order by distance is none."""
    if 'near=' in path and a.body.startswith(b'['):
        return a.status, sorted(json.dumps(row, sort_keys=True) for row in json.loads(a.body))
    return a.status, a.body


def plain(server: Server, path: str) -> tuple[int, bytes]:
    """Without the port of either server, and what counts changes: who took an archive begins to count anew."""
    status, body, _ = server.call('GET', path)
    if status == 200 and path.endswith('/execute'):  # in another order each time
        found = json.loads(body)
        found['Nodes'].sort(key=lambda one: (one['Node']['Node'], one['Service']['ID']))
        body = json.dumps(found, separators=(',', ':')).encode()
    body = OWN_HEALTH_TIME.sub(rb'\1', body)
    return status, INDEXES.sub(b'', OWN_PORT.sub(b'', body))


def difference(a: bytes, b: bytes) -> str:
    start = next((i for i, (x, y) in enumerate(zip(a, b)) if x != y), min(len(a), len(b)))
    return f'{a[max(start - 60, 0):start + 80]!r}, another {b[max(start - 60, 0):start + 80]!r}'
