"""Runs the documented `rollcall routes sync apisix` against a real or a fake Admin API."""

import json

from tests.interop.clients.process import Process
from tests.interop.gateways.apisix_sync import documented_arguments
from tests.support.harness import FAULT_REPORT, until
from tests.system.routes.sample_services import register

OWNED = {"rollcall_owner": "apisix"}


class Copy(Process):
    """One running copy of the command."""

    def log(self):
        return self.log_path.read_text(errors="replace")

    def wait_logged(self, text):
        def logged():
            assert self.process.poll() is None, f"the command exited: {self.log()}"
            return text in self.log()

        until(f"{text!r} in the log", logged)


class Syncer:
    """A Rollcall server, an APISIX, and the copies of the command between them."""

    def __init__(self, node, apisix, directory):
        self.node, self.apisix, self.directory, self.copies = node, apisix, directory, []
        self.key_file = directory / "admin.key"
        self.key_file.write_text(apisix.admin_key + "\n")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for copy in self.copies:
            copy.close()
        for copy in self.copies:
            assert not FAULT_REPORT.search(copy.log())
            assert self.apisix.admin_key not in copy.log()

    def arguments(self, *flags):
        return [*documented_arguments(self.apisix.admin_url, str(self.key_file)), *flags]

    def start(self, *flags, token=...):
        """Start a copy that scans every second. A later flag overrides an earlier one."""
        command = [self.node.binary, *self.arguments("-scan-interval=1s", *flags)]
        log = self.directory / f"sync-{len(self.copies)}.log"
        self.copies.append(Copy(command, log, env=self.node.cli_env(token)))
        self.copies[-1].start()
        return self.copies[-1]

    def once(self, *flags, status=0, **options):
        return self.node.output(*self.arguments("-once", *flags), status=status, **options)

    def publish(self, service, routes, port=9, **fields):
        """Register an instance. routes has a line for each route name."""
        meta = {f"route-{name}": line for name, line in routes.items()}
        assert register(self.node, service, port, meta, **fields) == ""

    def policy(self, *rules):
        self.node.put("/v1/routes/policy", {"Rules": list(rules)})

    def own_file(self, content):
        """Replace the file for -merge atomically, and return the flag."""
        (self.directory / "new.json").write_text(json.dumps(content))
        return f"-merge={(self.directory / 'new.json').replace(self.directory / 'own.json')}"

    def put(self, key, value):
        """Write an object as another client would."""
        value = {k: v for k, v in value.items() if k not in ("create_time", "update_time")}
        response = self.apisix.admin("PUT", f"/{key}", value)
        assert response.status in (200, 201), response.text

    def routes(self):
        return self.apisix.objects("routes")

    def contents(self):
        """Return all objects by key, without their times."""
        return {
            f"{kind}/{name}": {k: v for k, v in value.items() if not k.endswith("_time")}
            for kind in ("routes", "upstreams")
            for name, value in self.apisix.objects(kind).items()
        }

    def wait_routes(self, *names):
        until(f"the routes {names}", lambda: set(self.routes()) == set(names))

    def wait_ports(self, upstream, *ports):
        def current():
            nodes = self.apisix.objects("upstreams").get(upstream, {}).get("nodes", [])
            return sorted(node["port"] for node in nodes)

        until(f"the ports {ports} in {upstream}", lambda: current() == sorted(ports))

    def writes_in_scans(self, count=1):
        """Wait for scans, which a surplus object reveals. Return the number of other writes."""
        before = self.apisix.revision()
        for _ in range(count):
            self.put("upstreams/surplus", {"type": "roundrobin", "nodes": [], "labels": OWNED})
            until("a scan", lambda: self.apisix.admin("GET", "/upstreams/surplus").status == 404)
        return self.apisix.revision() - before - 2 * count
