"""A service that responds with its name: backend.py NAME ADDRESS PORT

The same port serves gRPC. Every method responds with the address and port that the call reached.

NAME starts with the service. While the file SERVICE-PORT.warn exists, health requests get 429.
While SERVICE-PORT.fail exists, they get 503. While SERVICE-PORT.crash exists, they end the process.
"""

import http.server
import os
import socket
import struct
import sys

# RFC 9113. The backend decodes no headers, because python3-h2 would take longer than the calls.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER = struct.Struct("!IBI")  # the length and the type, the flags, the stream
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
GRPC_HEADERS = b"\x88\x00\x0ccontent-type\x10application/grpc"  # 0x88 is ":status: 200"
GRPC_TRAILERS = b"\x00\x0bgrpc-status\x010"
WINDOW_INCREMENT = 16384


def frame(kind, flags, stream, payload=b""):
    return FRAME_HEADER.pack(len(payload) << 8 | kind, flags, stream) + payload


def serve_grpc(reader, connection):
    """Respond to unary calls until the client closes the connection."""
    text = "{}:{}".format(*connection.getsockname()).encode()
    message = struct.pack("!BIBB", 0, len(text) + 2, 0x0A, len(text)) + text  # a StringValue
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(frame(SETTINGS, 0, 0))
    reader.read(len(PREFACE))
    received = 0
    while len(header := reader.read(FRAME_HEADER.size)) == FRAME_HEADER.size:
        length_and_kind, flags, stream = FRAME_HEADER.unpack(header)
        kind, payload = length_and_kind & 0xFF, reader.read(length_and_kind >> 8)
        received += len(payload) if kind == DATA else 0
        if received >= WINDOW_INCREMENT:
            connection.sendall(frame(WINDOW_UPDATE, 0, 0, received.to_bytes(4, "big")))
            received = 0
        if kind in (SETTINGS, PING) and not flags & ACK:
            connection.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
        elif kind == DATA and flags & END_STREAM:
            connection.sendall(
                frame(HEADERS, END_HEADERS, stream, GRPC_HEADERS)
                + frame(DATA, 0, stream, message)
                + frame(HEADERS, END_HEADERS | END_STREAM, stream, GRPC_TRAILERS)
            )


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # the connection watch needs an open connection

    def handle(self):
        if self.rfile.peek(4).startswith(PREFACE[:4]):
            serve_grpc(self.rfile, self.connection)
        else:
            super().handle()

    def do_GET(self):
        body, status = sys.argv[1].encode(), b"200 OK"
        if self.path.count("/") == 1:  # a health request
            marker = f"{sys.argv[1].split()[0]}-{sys.argv[3]}"
            if os.access(f"{marker}.crash", os.F_OK):
                os._exit(1)
            if os.access(f"{marker}.warn", os.F_OK):
                status = b"429 Too Many Requests"
            if os.access(f"{marker}.fail", os.F_OK):
                status = b"503 Service Unavailable"
        self.wfile.write(b"HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))


class Server(http.server.ThreadingHTTPServer):
    allow_reuse_port = True  # an old and a new process can overlap
    request_queue_size = 256  # one process can serve many instances, each with its probes

    def server_bind(self):
        """Skip the reverse lookup of HTTPServer, which waits for a name server."""
        super(http.server.HTTPServer, self).server_bind()

    def handle_error(self, *_):
        """Probes and gateways reset their connections."""


if __name__ == "__main__":
    Server((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
