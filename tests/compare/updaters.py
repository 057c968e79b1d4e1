#!/usr/bin/python3
"""Compares the gateway updaters of two programs. Usage: updaters.py OLD NEW [EVENT[,EVENT]...]

A scenario is one event of the table EVENTS, or an ordered pair of them. It has one server, and runs
`routes render -watch` and `routes sync apisix` of both programs, with and without -share. After
each event, the script compares the files, reloads, writes to the Admin API, reports and log lines.
It also fails if a gateway loses the routes of the service `steady`, which no event changes.

Each updater reaches the server through a proxy, which shortens blocking queries and keeps the
updater waiting while an event is in progress.
"""

import contextlib
import http.client
import itertools
import json
import os
import re
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.interop.clients.process import Process
from tests.support.harness import Server, until
from tests.system.routes.fake_apisix import FakeApisix, error

RULES = 'service_prefix "" { policy = "write" } node_prefix "" { policy = "read" } '
QUIET_ROUNDS = 5  # requests for the configuration after which an updater has settled
VARIABLE = re.compile(r'(?<="rollcall_hash":")\w+|127\.0\.0\.1:\d+|/tmp/\S*/|(?<=/)(old|new)-')


class Proxy(BaseHTTPRequestHandler):
    def forward(self):
        updater, site = self.server.updater, self.server.updater.site
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        is_round = self.command == "GET" and re.search("render/(nginx|apisix)", self.path)
        if "wait=" in self.path:
            time.sleep(0.5)  # in place of the blocking query
        if is_round:
            updater.parked = True
            site.open.wait()
            updater.parked = False
            updater.rounds += 1
        if self.command == "PUT":
            updater.note_report(json.loads(body))
        path = re.sub(r"wait=\w+", "wait=1ms", self.path)
        with contextlib.closing(http.client.HTTPConnection(site.node.http_address)) as connection:
            connection.request(self.command, path, body, dict(self.headers))
            response = connection.getresponse()
            content = response.read()
        self.send_response(response.status)
        for name, value in response.getheaders():
            if name.startswith("X-"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = forward

    def log_message(self, *_):
        pass


class Updater:
    def __init__(self, site, name, program, stack):
        self.site, self.name, self.rounds, self.parked = site, name, 0, False
        self.reports, self.writes = [], []
        self.directory = site.directory / name
        self.directory.mkdir()
        proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
        proxy.updater, proxy.handle_error = self, lambda *_: None  # events kill the updater
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.server_close)
        stack.callback(proxy.shutdown)
        flags = [f"-gateway={name}", f"-http-addr=127.0.0.1:{proxy.server_port}"]
        flags += ["-share=30%", "-after=1h"] if "share" in name else []
        self.apisix = stack.enter_context(FakeApisix()) if "sync" in name else None
        if self.apisix:
            self.apisix.intercept = self.intercept
            args = ["sync", "apisix", *flags, f"-admin-url={self.apisix.admin_url}"]
        else:
            reload = "test ! -e ../down && cat routes.conf >>reloads"
            args = ["render", *flags, "-watch", "-out=routes.conf", "-check=! grep -q bad {}"]
            args += ["nginx", "sh", "-c", reload]
        env = site.node.cli_env(site.token) | {"ROLLCALL_ADMIN_KEY": FakeApisix.admin_key}
        log = self.directory / "log"
        self.process = Process([program, "routes", *args], log, env=env, cwd=self.directory)
        stack.callback(self.process.kill)
        self.process.start()

    def intercept(self, request):
        write = f"{request.method} {request.path} {request.body}"
        if request.method != "GET" and write not in self.writes:
            self.writes.append(write)
            self.rounds = 0  # a busy machine makes only one write in a round
        if (self.site.directory / "down").exists() and request.method != "GET":
            return error(401, "down")
        return error(400, "bad route") if b"/bad" in request.body else None

    def note_report(self, report):
        """Record a changed state. The other reports depend on timing."""
        state = {key: report[key]["Error"] for key in ("Refused", "Waiting") if key in report}
        if not self.reports or self.reports[-1][0] != state:
            self.reports.append((state, report["Index"], report.get("Waiting", {}).get("Index")))

    def read(self, name):
        path = self.directory / name
        return path.read_text() if path.exists() else ""

    def observe(self):
        seen = {"reports": self.reports, "log": list(dict.fromkeys(self.read("log").splitlines()))}
        if self.apisix:
            seen |= {"gateway": sorted(self.apisix.objects("routes")), "writes": self.writes}
        else:
            seen |= {"gateway": self.read("routes.conf"), "reloads": self.read("reloads")}
            seen["saved"] = [r["Path"] for r in json.loads(self.read("routes.conf.routes") or "[]")]
        return {k: VARIABLE.sub("", str(v).replace(self.name, "NAME")) for k, v in seen.items()}


class Site:
    def __init__(self, programs, directory, stack):
        self.directory, self.open, self.ports = directory, threading.Event(), itertools.count(1)
        self.node = Server(programs["old"], directory, "server", acl=True)
        stack.callback(self.node.close)
        self.node.start()
        self.denied, self.token = {"private", "granted"}, "5ca1ab1e-0000-4000-8000-000000000000"
        self.create_token()
        for name in ("steady", "private", "granted", "lost", "checked"):
            self.publish(name, f"/{name}")
        self.publish("large", "/a; /b; /c")
        stack.callback(self.open.set)
        self.updaters = [
            Updater(self, f"{build}-{kind}", programs[build], stack)
            for kind in ("file", "file-share", "sync", "sync-share")
            for build in programs
        ]

    def rules(self):
        denials = "".join(f'service "{name}" {{ policy = "deny" }} ' for name in self.denied)
        return {"Name": "gateway", "Rules": RULES + denials}

    def create_token(self):
        self.policy = self.node.put("/v1/acl/policy", self.rules())["ID"]
        self.node.put("/v1/acl/token", {"SecretID": self.token, "Policies": [{"ID": self.policy}]})

    def deny(self, names):
        self.denied = names
        self.node.put(f"/v1/acl/policy/{self.policy}", self.rules())

    def publish(self, name, routes):
        service = {"Service": name, "Port": next(self.ports), "Meta": {"route-x": routes}}
        self.node.put("/v1/catalog/register", {"Node": "n", "Address": "::1", "Service": service})

    def release(self):
        for updater in self.updaters:
            self.node.request("PUT", f"/v1/routes/gateways/{updater.name}?release")

    def restart(self):
        for updater in self.updaters:
            updater.process.kill()
            updater.process.start()

    def empty(self):
        self.node.kill()
        self.node.wipe()
        self.node.start()
        self.create_token()

    def break_gateways(self):
        (self.directory / "down").touch()
        self.publish("steady", "/steady")

    def repair(self):
        (self.directory / "down").unlink(missing_ok=True)
        self.deny(self.denied - {"lost"})
        self.publish("checked", "/checked")
        self.publish("large", "/a; /b; /c")

    def run(self, event):
        """Apply an event between two rounds of the updaters, and wait until they have settled."""
        self.open.clear()
        until("a pause", lambda: all(updater.parked for updater in self.updaters), 120)
        event(self)
        for updater in self.updaters:
            updater.rounds = 0
        self.open.set()
        until("the rounds", lambda: min(each.rounds for each in self.updaters) >= QUIET_ROUNDS, 120)
        return {updater.name: updater.observe() for updater in self.updaters}


EVENTS = {
    "instance": lambda site: site.publish("steady", "/steady"),
    "rejection": lambda site: site.publish("checked", "/checked; /bad"),
    "hold": lambda site: site.publish("large", "/z"),
    "release": Site.release,
    "restart": Site.restart,
    "lost": lambda site: site.deny(site.denied | {"lost"}),
    "granted": lambda site: site.deny(site.denied - {"granted"}),
    "empty": Site.empty,
    "failure": Site.break_gateways,
    "repair": Site.repair,
}


def excerpts(*texts):
    """Return the part of each text around the first difference."""
    at = max(0, len(os.path.commonprefix(texts)) - 100)
    return "\n".join(f"  {text[at : at + 400]!r}" for text in texts)


def compare(programs, names):
    """Return the number of compared values, and the differences."""
    compared, differences = 0, []
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        site = Site(programs, Path(directory), stack)
        for step, name in enumerate(("start", *names)):
            seen = site.run(EVENTS.get(name, lambda _: None))
            for old in (each for each in seen if each.startswith("old")):
                new = old.replace("old", "new")
                where = f"{','.join(names)}, after {name}, {new}"
                if "steady" not in seen[new]["gateway"] and "empty" not in names[:step]:
                    differences.append(f"{where}: steady has lost its routes")
                for key, value in seen[old].items():
                    compared += 1
                    if value != seen[new][key]:
                        differences.append(f"{where}: {key}\n{excerpts(value, seen[new][key])}")
    return compared, differences


def main(old, new, *selected):
    programs = {"old": str(Path(old).resolve()), "new": str(Path(new).resolve())}
    # A pair includes its first event as a scenario of its own.
    scenarios = [each.split(",") for each in selected] or itertools.product(EVENTS, repeat=2)
    compared = differ = 0
    with ThreadPoolExecutor(5) as pool:
        for count, differences in pool.map(compare, itertools.repeat(programs), scenarios):
            compared, differ = compared + count, differ + len(differences)
            for difference in differences:
                print(difference, flush=True)
    print(f"{compared} compared, {differ} differ")
    return 1 if differ or not compared else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
