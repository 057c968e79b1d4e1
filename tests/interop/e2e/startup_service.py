"""An HTTP or gRPC service that registers once, and responds to requests with its process ID."""

import http.client
import http.server
import json
import os
import socketserver
import threading
import time
from concurrent.futures import ThreadPoolExecutor

SERVING = b"\x08\x01"  # an encoded grpc.health.v1.HealthCheckResponse


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b"%d" % os.getpid())


class HttpServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True


def listen_http(definition):
    server = HttpServer((definition["Address"], definition["Port"]), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def listen_grpc(definition):
    import grpc  # only the long level installs it

    def handler(service, method, response):
        respond = grpc.unary_unary_rpc_method_handler(lambda *_: response)
        return grpc.method_handlers_generic_handler(service, {method: respond})

    health = handler("grpc.health.v1.Health", "Check", SERVING)
    identify = handler(definition["Name"], "Identify", b"%d" % os.getpid())
    server = grpc.server(ThreadPoolExecutor(2), [health, identify])
    server.add_insecure_port(f"{definition['Address']}:{definition['Port']}")
    server.start()
    return server


def register(agent, definition):
    connection = http.client.HTTPConnection(agent, None, 60, (definition["Address"], 0))
    connection.request("PUT", "/v1/agent/service/register", json.dumps(definition))
    response = connection.getresponse()
    assert response.status == 200, response.read()
    connection.close()


def run(agent, definition, delay_s, pipe):
    """Register before listening if there is a delay, or else after. Serve until the pipe closes."""
    listen = listen_grpc if "GRPC" in definition["Check"] else listen_http
    if delay_s:
        register(agent, definition)
        time.sleep(delay_s)  # the slow start
    _server = listen(definition)  # a gRPC server stops when its last reference is dropped
    if not delay_s:
        register(agent, definition)
    pipe.send("ready")
    pipe.poll(None)
