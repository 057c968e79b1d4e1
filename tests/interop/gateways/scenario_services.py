"""The services behind a gateway in scenarios.py, and the clients of their streams."""

import base64
import contextlib
import hashlib
import http.client
import http.server
import json
import queue
import socket
import subprocess
import threading

from tests.interop.gateways.services import GUID, GrpcService

TIMEOUT_S = 30  # for one response
USER = "anna"
LOGIN = {"Authorization": "Bearer anna"}  # has no scopes
LOGIN_WITH_SCOPES = {"Authorization": "Bearer anna-with-scopes"}
SCOPES = ["orders.read", "orders:write"]


class Handler(http.server.BaseHTTPRequestHandler):
    """Records each request in server.requests, and passes it to respond()."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        headers = {}
        for name, value in self.headers.items():
            name_in_cgi = name.lower().replace("_", "-")  # many frameworks merge both spellings
            headers.setdefault(name_in_cgi, []).append(value)
        request = {
            "method": self.command,
            "path": self.path,
            "headers": {name: ", ".join(values) for name, values in headers.items()},
            "size": self.read_body(),
            "port": self.client_address[1],
            "instance": self.server.name,
        }
        self.server.requests.append(request)
        self.respond(request)

    do_GET = do_HEAD = do_POST = do_OPTIONS = serve

    def read_body(self):
        size = len(self.rfile.read(int(self.headers.get("Content-Length") or 0)))
        while self.headers.get("Transfer-Encoding") == "chunked":
            length = int(self.rfile.readline(), 16)
            size += len(self.rfile.read(length + 2)) - 2
            if length == 0:
                break
        return size

    def reply(self, status, headers, body=None):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if body is not None:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if body is None or self.command == "HEAD" else body)

    def log_message(self, *_):
        pass


class EchoHandler(Handler):
    """Returns the request as JSON. It drops /drop, streams /events, and accepts any upgrade."""

    def respond(self, request):
        if "Upgrade" in self.headers:
            self.echo_lines()
        elif self.path.endswith("/drop"):
            self.close_connection = True
        elif self.path.endswith("/events"):
            self.send_events()
        else:
            origin = self.headers.get("Origin")
            cors = {"Access-Control-Allow-Origin": origin} if origin else {}
            self.reply(200, cors, json.dumps(request).encode())

    def echo_lines(self):
        digest = hashlib.sha1(self.headers.get("Sec-WebSocket-Key", "").encode() + GUID).digest()
        headers = {"Upgrade": self.headers["Upgrade"], "Connection": "Upgrade"}
        self.reply(101, {**headers, "Sec-WebSocket-Accept": base64.b64encode(digest).decode()})
        for line in self.rfile:
            self.wfile.write(line)
        self.close_connection = True

    def send_events(self):
        self.reply(200, {"Content-Type": "text/event-stream", "Transfer-Encoding": "chunked"})
        while event := self.server.events.get():
            self.wfile.write(b"%x\r\n%s\r\n" % (len(event), event))
        self.wfile.write(b"0\r\n\r\n")


class AuthHandler(Handler):
    """Accepts LOGIN and LOGIN_WITH_SCOPES at any path, if the user has the requested scopes."""

    def respond(self, request):
        granted = {LOGIN["Authorization"]: [], LOGIN_WITH_SCOPES["Authorization"]: SCOPES}
        scopes = granted.get(self.headers.get("Authorization"))
        if scopes is None:
            self.reply(401, {}, b"")
        elif set(request["headers"].get("x-rollcall-scopes", "").split()) - set(scopes):
            self.reply(403, {}, b"")
        else:
            self.reply(200, {"Remote-User": USER}, b"")


class HttpService(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, name, handler=EchoHandler, address=("127.0.0.1", 0)):
        super().__init__(address, handler)
        self.name, self.port = name, self.server_port
        self.requests = []
        self.events = queue.Queue()  # for the open event stream; None ends it
        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()

    def handle_error(self, *_):
        """A gateway may disconnect at any time."""

    def stop(self):
        self.shutdown()
        self.server_close()


class SilentHost:
    """A port that ignores connection attempts, because its accept queue is full."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=0)
        self.port = self.listener.getsockname()[1]
        self.queued = socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S)

    def stop(self):
        self.queued.close()
        self.listener.close()


# ---- Streams. exchange() passes one message, and raises an exception if the stream has ended. ----


class Stream(contextlib.AbstractContextManager):
    def finish(self):
        """Check the end of the stream."""
        self.exchange()

    def __exit__(self, *_):
        self.connection.close()


class Tunnel(Stream):
    """A connection after an upgrade. The service echoes lines, and gateways do not parse frames."""

    def __init__(self, site, protocol="websocket"):
        self.connection = site.connect()
        headers = {"Connection": "Upgrade", "Upgrade": protocol}
        if protocol == "websocket":
            headers["Sec-WebSocket-Version"] = "13"
            headers["Sec-WebSocket-Key"] = base64.b64encode(bytes(16)).decode()
        self.connection.request("GET", "/chat", headers=headers)
        self.socket = self.connection.sock
        status = self.connection.getresponse().status
        assert status == 101, f"the upgrade to {protocol} returned {status}"

    def exchange(self):
        self.socket.sendall(b"\n")
        assert self.socket.recv(1) == b"\n", "the gateway closed the connection"


class EventStream(Stream):
    def __init__(self, site):
        self.events, self.connection = site.echo.events, site.connect()
        self.events.put(b"data: first\n")  # some gateways send the headers with the first event
        self.connection.request("GET", "/echo/events", headers={"Accept": "text/event-stream"})
        self.response = self.connection.getresponse()
        assert self.response.readline() == b"data: first\n", f"status {self.response.status}"

    def exchange(self):
        self.events.put(b"data: next\n")
        assert self.response.readline() == b"data: next\n", "the gateway closed the stream"

    def __exit__(self, *_):
        self.events.put(None)
        self.connection.close()


class Upload(Stream):
    """A request body of 2 MB, which exceeds nginx's default limit."""

    SIZE, PART_SIZE = 2_000_000, 1000

    def __init__(self, site):
        self.connection, self.sent = site.connect(), 0
        self.connection.putrequest("POST", "/upload")
        self.connection.putheader("Content-Length", str(self.SIZE))
        self.connection.endheaders()

    def exchange(self):
        self.connection.send(bytes(self.PART_SIZE))
        self.sent += self.PART_SIZE

    def finish(self):
        self.connection.send(bytes(self.SIZE - self.sent))
        response = self.connection.getresponse()
        assert response.status == 200, f"the upload returned {response.status}"
        assert json.load(response)["size"] == self.SIZE, "the service received a part of the body"


class GrpcStream(Stream):
    """A bidirectional call."""

    def __init__(self, site):
        port = site.gateway.grpc_port or site.gateway.port
        self.client = subprocess.Popen(
            ["node", GrpcService.SCRIPT, "stream", str(port), "/test.Echo/Stream"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )

    def exchange(self):
        with contextlib.suppress(BrokenPipeError):  # the client has printed the reason
            self.client.stdin.write(b"\n")
        line = self.client.stdout.readline().decode().strip()
        assert line == "echoed", f"the call ended: {line}"

    def __exit__(self, *_):
        self.client.kill()
        self.client.communicate()
