"""Updaters that hold back or reject changes expose no instance, and keep other services' routes.

Services change their routes at random, while the updaters get new permissions, are restarted, and
lose their files. The rules apply to each configuration that an updater has loaded.
"""

import contextlib
import itertools
import json
import random

import pytest

from tests.support.harness import until
from tests.system.routes.envoy_model import AUTH_BY, AUTHENTICATED, evaluate, ports_of
from tests.system.routes.release_model import Route, Version
from tests.system.routes.sample_services import register
from tests.system.routes.split_weights import find_all
from tests.system.routes.test_lost_permission import Grant
from tests.system.routes.test_missing_routes import ALL
from tests.system.routes.watcher import Watcher, publish

pytestmark = pytest.mark.long

SERVICES = tuple(f"service{i}" for i in range(8))
FOLDERS = ("", "admin/", "one/", "two/", "rejected/")
SHARE, CHECK = ("-share=30%", "-after=1h"), "-check=! grep -q /rejected/ {}"
FLAGS = {"holds": (*SHARE, "-check=none"), "rejects": (CHECK,), "both": (*SHARE, CHECK)}
STEPS = 24


def requests_of(service):
    return [f"/{service}/{folder}x" for folder in FOLDERS]


class Site:
    """Each service has one instance. Each registration has a new port."""

    def __init__(self, node, rng):
        self.node, self.rng = node, rng
        self.ports = itertools.count(20000)
        self.versions = {}  # by port
        self.current = {}  # by service
        self.log = []
        for service in SERVICES:
            self.deploy(service, [self.route(service, "")])

    def route(self, service, folder):
        return Route(f"/{service}/{folder}*", self.rng.choice(((), (), ("login",))))

    def deploy(self, service, routes):
        port = next(self.ports)
        version = Version(service, tuple(routes), 0, is_named=False, host="")
        self.versions[port] = self.current[service] = version
        self.log.append((port, version))
        register(self.node, service, port, version.meta())

    def change(self, service):
        """Deploy a version with an additional route, with other routes, or with a rejected one."""
        routes = {route.path: route for route in self.current[service].routes}
        change = self.rng.choice(("add", "add", "replace", "reject"))
        route = self.route(service, self.rng.choice(FOLDERS[:-1]))
        routes = {} if change == "replace" else routes
        route = self.route(service, FOLDERS[-1]) if change == "reject" else route
        self.deploy(service, (routes | {route.path: route}).values())

    def resolve(self, updaters):
        """Withdraw the rejected routes."""
        for service, version in list(self.current.items()):
            if any(FOLDERS[-1] in route.path for route in version.routes):
                self.deploy(service, [self.route(service, "")])
        self.log.append("the operator releases each hold")
        for updater in updaters:
            until(f"all routes in {updater.name}", updater.release_holds, timeout_s=90)

    def mark(self):
        """Change an instance of another service, and return its port."""
        port = next(self.ports)
        publish(self.node, "/marker", "marker", port)
        return port


class Updater(Watcher):
    """Its reload command appends each configuration to a file."""

    def __init__(self, site, directory):
        directory.mkdir()
        self.site, self.loaded = site, directory / "loaded"
        self.hidden = site.rng.sample(SERVICES, len(SERVICES) - 2)
        self.grant = Grant(site.node, ALL, self.rules())
        self.offset, self.results, self.ports = 0, {}, set()
        self.served = {}  # the version of each service whose routes are all in the gateway
        self.loaded.touch()
        args = ["-watch", f"-gateway={directory.name}", "-out=routes.conf", *FLAGS[directory.name]]
        args += [f"-auth-by={AUTH_BY}", "-endpoints=inline", "envoy"]
        args += ["sh", "-c", "{ tr -d '\\n' <routes.conf; echo; } >>loaded"]
        command = [site.node.binary, "routes", "render", *args]
        super().__init__(command, directory, site.node.cli_env(self.grant.secret))
        self.options["cwd"] = directory

    def rules(self):
        return "".join(f'service "{each}" {{ policy = "deny" }}\n' for each in self.hidden)

    def permit_service(self):
        self.hidden = self.hidden[1:]
        self.grant.update("policy", Rules=self.rules())

    def restart(self):
        self.stop()
        self.start()

    def delete_file(self):
        self.file.unlink(missing_ok=True)

    def read(self, config):
        table = next(find_all(config, "route_config"))
        ports = {
            cluster["name"]: ports_of(cluster["load_assignment"])
            for cluster in config["static_resources"]["clusters"]
        }
        self.ports = set().union(*ports.values())
        for path in itertools.chain(*map(requests_of, SERVICES)):
            outcome = evaluate(table, path)
            self.results[path] = ports.get(outcome.cluster, []), AUTHENTICATED in outcome.needs

    def serves(self, version):
        """Return True if the gateway treats the service's requests as this version publishes."""
        for path in requests_of(version.tag):
            ports, needs_login = self.results[path]
            needs = version.needs("GET", path)
            if (bool(ports), bool(ports) and needs_login) != (needs is not None, bool(needs)):
                return False
        return True

    def check(self):
        for path, (ports, needs_login) in self.results.items():
            for port in ports:
                needs = self.site.versions[port].needs("GET", path)
                assert needs_login or not needs, f"{self.name} exposes {port} to {path}"
        for service, version in self.served.items():
            if version is self.site.current[service]:
                assert self.serves(version), f"{self.name} lost the routes of unchanged {service}"
        self.served = {name: each for name, each in self.site.current.items() if self.serves(each)}

    def follow(self):
        """Check each new configuration. Return the ports in the last one."""
        with self.loaded.open("rb") as file:
            file.seek(self.offset)
            for line in file:
                if line.endswith(b"\n"):
                    self.offset += len(line)
                    self.read(json.loads(line))
                    self.check()
        return self.ports

    def release_holds(self):
        """Return True if the gateway has the routes of each service that it may read."""
        self.follow()
        reports = self.site.node.get("/v1/routes/gateways")
        if any(each["Name"] == self.name and each["Waiting"] for each in reports):
            self.site.node.cli("routes", "release", self.name)  # the hold may have ended
        return self.served.keys() >= set(SERVICES) - set(self.hidden)


def step(site, updaters):
    rng = site.rng
    event = rng.choice(("change", "change", "updaters", "updaters", "resolve"))
    if event == "change":
        site.change(rng.choice(SERVICES))
    elif event == "resolve":
        site.resolve(updaters)
    for updater in updaters if event == "updaters" else ():
        action = rng.choice([updater.permit_service] * 3 + [updater.restart, updater.delete_file])
        site.log.append((updater.name, action.__name__, updater.hidden[:1]))
        action()
    await_instance(site.mark(), updaters)


def await_instance(port, updaters):
    for updater in updaters:
        until(f"the instance {port} in {updater.name}", lambda u=updater: port in u.follow())


def test_random_changes_affect_only_their_service(server, seed, tmp_path):
    site = Site(server(acl=True), random.Random(seed))
    updaters = [Updater(site, tmp_path / name) for name in FLAGS]
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: print(*site.log, sep="\n"))
        port = site.mark()
        for updater in updaters:
            stack.enter_context(contextlib.closing(updater)).start()
        await_instance(port, updaters)
        for _ in range(STEPS):
            step(site, updaters)
        site.resolve(updaters)
