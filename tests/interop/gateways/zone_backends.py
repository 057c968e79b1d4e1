"""The instances of one zone, in a process that a test can kill. Run as a script, it serves them."""

import http.server
import subprocess
import sys
import threading

INSTANCES_IN_ZONE = 2


class Handler(http.server.BaseHTTPRequestHandler):
    """Responds with the zone and the request's body. /drop closes the connection instead."""

    protocol_version = "HTTP/1.1"
    wbufsize = -1  # one packet for each response

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        if self.path.endswith("/drop") and sys.argv[1] == "a":
            self.close_connection = True
            return
        text = sys.argv[1].encode() + body
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = respond

    def log_message(self, *_):
        pass


class Zone:
    def __init__(self, name):
        self.name = name
        self.process = subprocess.Popen(
            [sys.executable, __file__, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.ports = [int(self.process.stdout.readline()) for _ in range(INSTANCES_IN_ZONE)]

    def register(self, node, zone_aware, checked):
        for number, port in enumerate(self.ports):
            instance = {
                "Name": "web",
                "ID": f"{self.name}{number}",
                "Address": "127.0.0.1",
                "Port": port,
                "Locality": {"Zone": self.name},
                "Meta": {"route-web": "/web/*", "zone-aware": str(zone_aware).lower()},
            }
            if checked:
                check = {"TCP": f"127.0.0.1:{port}", "Interval": "1s", "Status": "passing"}
                instance["Check"] = check
            node.put("/v1/agent/service/register", instance)

    def kill(self):
        if self.process.returncode is None:
            self.process.kill()
            self.process.communicate()


def serve():
    for _ in range(INSTANCES_IN_ZONE):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.handle_error = lambda *_: None  # checks and gateways disconnect at any time
        threading.Thread(target=server.serve_forever, daemon=True).start()
        print(server.server_port, flush=True)
    sys.stdin.read()  # ends with the test's process


if __name__ == "__main__":
    serve()
