"""A load generator, and ordinary Python and Node.js servers that run under `rollcall run`."""

import http.client
import subprocess
import sys
import threading
from datetime import UTC, datetime

from tests.support.harness import TIMEOUT_S
from tests.support.ports import free_ports

# Neither program knows the registry or handles a signal. Each responds with its second argument.
NODE_SERVER = """
require('http').createServer((request, response) => {
  request.resume().on('end', () => response.end(process.argv[2]));
}).listen(process.argv[1], process.argv[3]);
"""
PYTHON_SERVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.send_response(200)
        self.send_header("Content-Length", str(len(sys.argv[2])))
        self.end_headers()
        self.wfile.write(sys.argv[2].encode())
    do_POST = do_GET
    def log_message(self, *_): pass
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer.handle_error = lambda *_: None
http.server.ThreadingHTTPServer((sys.argv[3], int(sys.argv[1])), Handler).serve_forever()
"""
PROGRAMS = {"python": [sys.executable, "-c", PYTHON_SERVER], "node": ["node", "-e", NODE_SERVER]}
CLIENTS = 4
PAUSE_S = 0.005  # between the requests of one client


class Program:
    """One instance of the service web. It responds with its tag."""

    def __init__(self, site, language, tag, flags):
        binary, address, log = site.node.binary, site.address, site.log
        addresses = ",".join(server.http_address for server in site.servers)
        (self.port,) = free_ports(1)
        command = [binary, "run", f"-http-addr={addresses}", "-name=web", f"-port={self.port}"]
        command += [f"-address={address}", f"-tag={tag}", "-route=/web/*", *flags]
        command += ["--", *PROGRAMS[language], str(self.port), tag, address]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()
        return self.process.wait(TIMEOUT_S)


def now():
    return datetime.now(UTC).strftime("%T.%f")[:-3]


def send(port, method="GET"):
    """Return the tag that served the request, or a description of the failure in a tuple."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request(method, "/web/x", "body" if method == "POST" else None)
        response = connection.getresponse()
        text = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return now(), method, repr(error)
    finally:
        connection.close()
    return text if response.status == 200 else (now(), method, response.status)


class Load:
    """Sends GET and POST requests from several threads, and records the results in order."""

    def __init__(self, port):
        self.results = []
        self.stopped = threading.Event()
        methods = ["GET", "POST"] * (CLIENTS // 2)
        self.threads = [threading.Thread(target=self.run, args=[port, m]) for m in methods]

    def run(self, port, method):
        while not self.stopped.wait(PAUSE_S):
            self.results.append(send(port, method))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def failures(self):
        return [result for result in list(self.results) if isinstance(result, tuple)]
