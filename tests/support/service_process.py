"""A service with a health endpoint: service_process.py HTTP|GRPC ADDRESS:PORT

It prints the time.monotonic() at which it began to listen, and then that of each health request.
It exits when its standard input is closed.
"""

import http.server
import os
import socketserver
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

SERVING = b"\x08\x01"  # an encoded grpc.health.v1.HealthCheckResponse
LISTENING = threading.Event()  # keeps the time of the start on the first line


def print_time(moment):
    os.write(1, b"%f\n" % moment)


def record_probe():
    LISTENING.wait()
    print_time(time.monotonic())


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/health":
            record_probe()
        self.send_response_only(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


class WebServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1024

    def handle_error(self, *_):
        """Ignore the connections that a client resets."""


def serve_http(address):
    host, port = address.split(":")
    started_at = time.monotonic()
    web = WebServer((host, int(port)), Handler)
    threading.Thread(target=web.serve_forever, args=[None], daemon=True).start()
    return web, started_at


def serve_grpc(address):
    import grpc  # only the long level installs it

    class Methods(grpc.GenericRpcHandler):
        def service(self, call):
            if call.method == "/grpc.health.v1.Health/Check":
                record_probe()
            return grpc.unary_unary_rpc_method_handler(lambda *_: SERVING)

    rpc = grpc.server(ThreadPoolExecutor(2), [Methods()])
    started_at = time.monotonic()
    rpc.add_insecure_port(address)
    rpc.start()
    return rpc, started_at


if __name__ == "__main__":
    # A gRPC server stops when its last reference is dropped.
    _server, listens_at = {"HTTP": serve_http, "GRPC": serve_grpc}[sys.argv[1]](sys.argv[2])
    print_time(listens_at)
    LISTENING.set()
    sys.stdin.read()
    os._exit(0)
