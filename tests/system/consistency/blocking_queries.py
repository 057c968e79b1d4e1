"""Many waiting queries on one server, from one thread."""
from __future__ import annotations

import selectors
import socket
import time
from dataclasses import dataclass


@dataclass
class Answer:
    status: int
    index: int
    body: bytes


class Waiter:
    """One connection that asks for one path, again and again."""

    def __init__(self, address: tuple[str, int], path: str) -> None:
        self.path = path
        self.index = 0
        self.answer: Answer | None = None  # of the query that waits; None while it does
        self.got = b''
        self.socket = socket.create_connection(address)
        self.waits = False

    def ask(self, index: int, wait: str) -> None:
        mark = '&' if '?' in self.path else '?'
        self.got, self.answer, self.waits = b'', None, True
        self.socket.sendall(f'GET {self.path}{mark}index={index}&wait={wait} HTTP/1.1\r\nHost: x\r\n\r\n'.encode())

    def read(self) -> None:
        piece = self.socket.recv(1 << 20)
        if not piece:
            raise ConnectionError(f'{self.path}: the server closed the connection')
        self.got += piece
        head, end, rest = self.got.partition(b'\r\n\r\n')
        if not end:
            return
        fields = {k.lower(): v for k, _, v in (line.partition(': ') for line in head.decode('latin-1').split('\r\n')[1:])}
        if fields.get('transfer-encoding') == 'chunked':
            body = b''
            while True:
                size, end, rest = rest.partition(b'\r\n')
                if not end or len(rest) < int(size, 16) + 2:
                    return
                if int(size, 16) == 0:
                    break
                body, rest = body + rest[:int(size, 16)], rest[int(size, 16) + 2:]
        elif len(rest) < int(fields.get('content-length', 0)):
            return
        else:
            body = rest
        self.answer = Answer(int(head.split()[1]), int(fields.get('x-consul-index', 0)), body)
        self.waits = False


class Crowd:
    """A waiter for each path."""

    def __init__(self, address: tuple[str, int], paths: list[str]) -> None:
        self.waiters = [Waiter(address, p) for p in paths]
        self.selector = selectors.DefaultSelector()
        for w in self.waiters:
            self.selector.register(w.socket, selectors.EVENT_READ, w)

    def turn(self, timeout: float) -> bool:
        """Take in what has come; False when nothing came in time."""
        events = self.selector.select(timeout)
        for key, _ in events:
            key.data.read()
        return bool(events)

    def look(self) -> dict[str, Answer]:
        """What each path says now. Nobody may be waiting."""
        for w in self.waiters:
            assert not w.waits, w.path
            w.ask(0, '1s')
        end = time.monotonic() + 20
        while any(w.waits for w in self.waiters):
            if not self.turn(1) and time.monotonic() > end:
                raise TimeoutError(', '.join(w.path for w in self.waiters if w.waits))
        return {w.path: w.answer for w in self.waiters if w.answer is not None}

    def wait(self, known: dict[str, Answer]) -> None:
        """Every path waits for news about what is known."""
        for w in self.waiters:
            w.ask(max(known[w.path].index, 1), '60s')

    def woken(self) -> set[str]:
        return {w.path for w in self.waiters if not w.waits}

    def woken_of(self, wanted: set[str], within_s: float) -> set[str]:
        """Which of @wanted wake in time: it returns when all have."""
        end = time.monotonic() + within_s
        while wanted - self.woken() and time.monotonic() < end:
            self.turn(0.05)
        return wanted & self.woken()

    def close(self) -> None:
        self.selector.close()
        for w in self.waiters:
            w.socket.close()
