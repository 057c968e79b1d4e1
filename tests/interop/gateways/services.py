"""Services behind the gateways. Each answers with its name and the path that it saw, in the header `Served`, and the
host that it was asked for, in `Asked`.

The end of a path says how: /cookie gives a cookie of 10 KB; /events sends one event, and the next when the client has the first; /ticks goes on for
two seconds; /silent says nothing for that long; a web socket is given its own line back."""
from __future__ import annotations

import base64
import errno
import hashlib
import http.server
import os
import socket
import ssl
import subprocess
import threading
import time
import urllib.parse

GUID = b'258EAFA5-E914-47DA-95CA-C5AB0DC85B11'     # RFC 6455, 1.3
PATIENCE = 5.0      # seconds until a service believes that its first event is held back
SLOW = 2.0          # ... that slow answers take: longer than the timeout of their route


class Arrivals:
    """What clients have got of streams, by the token in their requests."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.events: dict[str, threading.Event] = {}

    def of(self, token: str) -> threading.Event:
        with self.lock:
            return self.events.setdefault(token, threading.Event())


ARRIVALS = Arrivals()


class Service:
    """An HTTP server at a free port; with a (certificate, key) it speaks TLS."""

    def __init__(self, name: str, pair: tuple[str, str] | None = None) -> None:
        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = 'HTTP/1.1'

            def answer(self) -> None:
                self.rfile.read(int(self.headers.get('Content-Length') or 0))
                path, _, query = self.path.partition('?')
                if self.headers.get('Upgrade', '').lower() == 'websocket':
                    self.socket()
                elif path.endswith('/events'):
                    self.stream(self.events(query))
                elif path.endswith('/ticks'):
                    self.stream(self.ticks())
                else:
                    if path.endswith('/silent'):
                        time.sleep(SLOW)
                    more = {'Set-Cookie': 'a=' + 'b' * 10000} if path.endswith('/cookie') else {}
                    self.begin(200, **{'Content-Length': '3', **more})
                    if self.command != 'HEAD':
                        self.wfile.write(b'ok\n')
            do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = answer

            def begin(self, status: int, **headers: str) -> None:
                self.send_response(status)
                self.send_header('Served', f'{name} {self.path}')
                self.send_header('Asked', self.headers.get('Host', ''))
                for key, value in headers.items():
                    self.send_header(key, value)
                self.end_headers()

            def stream(self, events) -> None:
                self.begin(200, **{'Content-Type': 'text/event-stream', 'Transfer-Encoding': 'chunked'})
                for text in events:
                    self.wfile.write(b'%x\r\n%s\r\n' % (len(text), text))
                    self.wfile.flush()
                self.wfile.write(b'0\r\n\r\n')

            @staticmethod
            def events(query: str):
                yield b'data: one\n\n'
                token = urllib.parse.parse_qs(query)['token'][0]
                yield b'data: two\n\n' if ARRIVALS.of(token).wait(PATIENCE) else b'data: held back\n\n'

            @staticmethod
            def ticks():
                for _ in range(int(SLOW / 0.2)):
                    yield b'data: tick\n\n'
                    time.sleep(0.2)
                yield b'data: end\n\n'

            def socket(self) -> None:
                digest = hashlib.sha1(self.headers['Sec-WebSocket-Key'].encode() + GUID).digest()
                self.begin(101, **{'Upgrade': 'websocket', 'Connection': 'Upgrade',
                                   'Sec-WebSocket-Accept': base64.b64encode(digest).decode()})
                self.wfile.write(b'again: ' + self.rfile.readline())
                self.close_connection = True

            def log_message(self, *_) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Handler)
        self.server.daemon_threads = True
        self.server.handle_error = lambda *_: None      # type: ignore[method-assign]   # gateways hang up as they like
        if pair is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*pair)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True,
                                                     do_handshake_on_connect=False)
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def listen_on_ipv6(self) -> None:
        """Also listen on ::1, because a gateway may use either address of localhost."""
        class Server(http.server.ThreadingHTTPServer):
            address_family = socket.AF_INET6

        try:
            server = Server(('::1', self.port), self.server.RequestHandlerClass)
        except OSError as e:
            if e.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):    # the machine has no IPv6
                return
            raise
        server.handle_error = self.server.handle_error      # type: ignore[method-assign]
        threading.Thread(target=server.serve_forever, daemon=True).start()


class GrpcService:
    """... that speaks HTTP/2 without TLS, as services with gRPC do. grpc.js has both sides."""

    SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'grpc.js')

    def __init__(self, name: str) -> None:
        self.proc = subprocess.Popen(['node', self.SCRIPT, 'serve', name], stdout=subprocess.PIPE,
                                     stdin=subprocess.DEVNULL, text=True)
        assert self.proc.stdout is not None
        self.port = int(self.proc.stdout.readline())

    def stop(self) -> None:
        self.proc.terminate()
        self.proc.wait(10)
