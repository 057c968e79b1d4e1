"""Runs `rollcall routes render -watch`, and reads the status that it reports to the server."""

import contextlib
from urllib.parse import quote

from tests.interop.clients.process import Process
from tests.support.harness import until
from tests.system.routes.sample_services import register


class Watcher(Process):
    """The command, with its output file and its log in a directory named after the gateway."""

    def __init__(self, command, directory, env):
        self.name, self.directory, self.file = directory.name, directory, directory / "routes.conf"
        super().__init__(command, directory / "log", env=env)

    def stop(self, timeout_s=30):
        """Send SIGTERM. The command must exit in time."""
        self.process.terminate()
        self.process.wait(timeout_s)

    def text(self):
        return self.file.read_text()

    def log(self):
        return self.log_path.read_text()

    def wait_text(self, text):
        until(f"{text} in the file of {self.name}", lambda: text in self.text())

    def wait_logged(self, text):
        until(f"{text} in the log of {self.name}", lambda: text in self.log())


def watcher_factory(server, parent):
    """Yield a function that starts a Watcher. Then stop them, and deregister all services.

    A second call with the same name continues with the files of the first.
    """
    watchers = []

    def start(name, *flags, target="openapi", service="kept", command=()):
        directory = parent / name
        directory.mkdir(exist_ok=True)
        args = ["-watch", f"-gateway={name}", f"-out={directory / 'routes.conf'}", *flags]
        args += [f"-service={service}"] if service else []
        args = [server.binary, "routes", "render", *args, target, *command]
        watchers.append(Watcher(args, directory, server.cli_env()))
        watchers[-1].start()
        return watchers[-1]

    try:
        yield start
    finally:  # a test that loops over this generator closes it when it fails
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(deregister_all, server)
            for watcher in watchers:
                cleanup.callback(watcher.close)
                cleanup.callback(watcher.stop)


def deregister_all(server):
    """Deregister all instances, and remove the routes that would outlive them."""
    instances = server.get("/v1/agent/services")
    services = {instance["Service"] for instance in instances.values()}
    for service_id in instances:
        server.put(f"/v1/agent/service/deregister/{quote(service_id, safe='')}")
    for service in services | {route["Service"] for route in server.get("/v1/routes")}:
        server.delete(f"/v1/routes/claims/{quote(service, safe='')}")


def publish(server, routes, service="kept", port=1):
    register(server, service, port, {"route-x": routes})


def wait_state(server, gateway, state):
    """Wait until the server lists the gateway with this state, and return its report."""

    def reports():
        return [each for each in server.get("/v1/routes/gateways") if each["Name"] == gateway]

    found = until(
        f"{gateway} to be {state}", lambda: [each for each in reports() if each["State"] == state]
    )
    return found[0]
