"""One replica of each service of test_base_path_platform.py, registered with python-consul2.

    base_path_pod.py ADDRESS TTL_SECONDS < SERVICES.json

The input maps each service's name to its port and metadata. The client reads CONSUL_HTTP_ADDR and
CONSUL_HTTP_TOKEN. Each service responds with its name, its address and the path that it received.
After SIGTERM, the services deregister and keep serving until the process is killed.
"""

import json
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import consul


def serve(name, address, port):
    class Echo(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1  # one write for each response, so that SIGKILL cannot truncate it

        def respond(self):
            body = json.dumps({"service": name, "address": address, "path": self.path}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = respond

        def log_message(self, *_):
            pass

    server = ThreadingHTTPServer((address, port), Echo)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def main():
    address, ttl_s, services = sys.argv[1], int(sys.argv[2]), json.load(sys.stdin)
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    agent = consul.Consul().agent
    ids = {name: f"{name}-{address}-{service['port']}" for name, service in services.items()}
    for name, service in services.items():
        serve(name, address, service["port"])
        check = {**consul.Check.ttl(f"{ttl_s}s"), "DeregisterCriticalServiceAfter": "600s"}
        assert agent.service.register(
            name, service_id=ids[name], address=address, tags=["v1"], check=check, **service
        )
        assert agent.check.ttl_pass(f"service:{ids[name]}")

    # The real clients register again if their ID is missing. That would hide a lost registration.
    delay_s = ttl_s / 2
    while not stopping.wait(delay_s):
        try:
            passed = all(agent.check.ttl_pass(f"service:{id_}", "healthy") for id_ in ids.values())
        except (OSError, consul.ConsulException) as error:
            print(f"{address}: a heartbeat failed: {error}", file=sys.stderr)
            passed = False
        delay_s = ttl_s / 2 if passed else ttl_s / 6

    for id_ in ids.values():
        assert agent.service.deregister(id_)
    threading.Event().wait()


if __name__ == "__main__":
    main()
