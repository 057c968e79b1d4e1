"""An API server that replays recording.json.

tests/packaging/kubernetes/test_sync.py writes that file from a real API server, and checks that the
real one gives the same catalog.
"""

import copy
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

RECORDING = Path(__file__).with_name("recording.json")
PAGE_SIZE = 3  # a server may return fewer objects than the limit
PIECE_SIZE = 700  # an event spans several chunks


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def reply(self, code, body, **headers):
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(code)
        for name, value in {"Content-Length": len(data), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def do_GET(self):
        api, url = self.server, urlsplit(self.path)
        resource, query = url.path.rpartition("/")[2], dict(parse_qsl(url.query))
        api.requests.append((resource, query, dict(self.headers)))
        if fault := api.fault(resource, query):
            self.reply(*fault[:2], **(fault[2] if len(fault) > 2 else {}))
        elif resource == "kube-system":
            self.reply(200, api.recording["namespace"])
        elif "watch" in query:
            self.watch(resource, query)
        else:
            self.reply(200, api.page(resource, int(query.get("continue", "at 0")[3:])))

    def watch(self, resource, query):
        api = self.server
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        position, end = (
            int(query["resourceVersion"]),
            time.monotonic() + int(query["timeoutSeconds"]),
        )
        bookmark = copy.deepcopy(api.recording["bookmark"])
        bookmark["object"]["metadata"]["resourceVersion"] = str(position)
        self.send_event(bookmark)
        while time.monotonic() < end and not api.fault(resource, query):
            for kind, event in api.events[position:]:
                position += 1
                if kind == resource:
                    self.send_event(event)
            with api.changed:
                api.changed.wait_for(lambda known=position: len(api.events) > known, 0.1)
        self.wfile.write(b"0\r\n\r\n")

    def send_event(self, event):
        line = json.dumps(event).encode() + b"\n"
        for start in range(0, len(line), PIECE_SIZE):
            piece = line[start : start + PIECE_SIZE]
            self.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))


class RecordedApi(ThreadingHTTPServer):
    """fault(resource, query) can return a status, a body and headers to replace a response."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.recording = json.loads(RECORDING.read_text())
        self.flags = [f"-kubernetes-url=http://127.0.0.1:{self.server_port}/"]
        self.fault = lambda resource, query: None
        self.events, self.requests, self.changed = [], [], threading.Condition()
        self.objects = {
            resource: {item["metadata"]["name"]: item for item in listed["items"]}
            for resource, listed in self.recording["lists"].items()
        }
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, *_):
        """The sync closes its watches when it stops."""

    def close(self):
        self.fault = lambda resource, query: (503, "")
        self.shutdown()
        self.server_close()

    def page(self, resource, start):
        with self.changed:
            items = list(self.objects[resource].values())
            metadata = {"resourceVersion": str(len(self.events))}
        if start + PAGE_SIZE < len(items):
            metadata["continue"] = f"at {start + PAGE_SIZE}"
        listed = self.recording["lists"][resource]
        return {**listed, "metadata": metadata, "items": items[start : start + PAGE_SIZE]}

    def send(self, resource, event):
        """Apply an event to the objects, and deliver it to the watches."""
        event = copy.deepcopy(event)
        with self.changed:
            metadata = event["object"]["metadata"]
            metadata["resourceVersion"] = str(len(self.events) + 1)
            if event["type"] == "DELETED":
                del self.objects[resource][metadata["name"]]
            elif event["type"] != "ERROR":
                self.objects[resource][metadata["name"]] = event["object"]
            self.events.append((resource, event))
            self.changed.notify_all()

    def play(self, step):
        for event in self.recording["steps"][step]:
            self.send("endpointslices", event)

    def annotate(self, name, annotations):
        service = copy.deepcopy(self.objects["services"][name])
        service["metadata"].setdefault("annotations", {}).update(annotations)
        self.send("services", {"type": "MODIFIED", "object": service})
