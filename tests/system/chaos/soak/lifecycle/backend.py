"""A service that responds with its name: backend.py NAME ADDRESS PORT"""

import http.server
import sys


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # the connection watch needs an open connection

    def do_GET(self):
        body = sys.argv[1].encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


class Server(http.server.ThreadingHTTPServer):
    allow_reuse_port = True  # an old and a new process can overlap

    def server_bind(self):
        """Skip the reverse lookup of HTTPServer, which waits for a name server."""
        super(http.server.HTTPServer, self).server_bind()

    def handle_error(self, *_):
        """Probes and gateways reset their connections."""


if __name__ == "__main__":
    Server((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
