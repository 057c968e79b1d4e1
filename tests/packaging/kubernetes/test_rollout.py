"""A Deployment with a route annotation behind a real nginx, while the sync and the API server fail.

The controllers and the scheduler are real. A thread replaces the kubelet: each pod is an HTTP
server at an address of its own, which stops SHUTDOWN_S after the pod's deletion.
"""

import collections
import contextlib
import http.client
import itertools
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.interop.gateways.gateway import snippet, with_places
from tests.interop.gateways.nginx import Driver
from tests.packaging.kubernetes import example_cluster as example
from tests.support.harness import TIMEOUT_S, until
from tests.support.network import ip
from tests.support.programs import require
from tests.system.cli.background import background_command
from tests.system.kubernetes.sync import RULES, SELECTED, Sync, instances, status

# kube-apiserver exits if its start takes a minute, as it can beside other control planes.
pytestmark = [pytest.mark.long, pytest.mark.downloads, pytest.mark.release, pytest.mark.exclusive]

DEPLOYMENTS = "/apis/apps/v1/namespaces/shop/deployments"
SHUTDOWN_S = 10  # the preStop pause that the guide recommends
STEP_TIMEOUT_S = 240
CLIENTS = 2
LOCK = "/v1/kv/rollcall/kubernetes/test/.lock"


class Application(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.image.encode())


class Repeater(threading.Thread):
    def __init__(self, step, interval_s):
        super().__init__(daemon=True)
        self.step, self.interval_s, self.stopping = step, interval_s, threading.Event()

    def run(self):
        while not self.stopping.wait(self.interval_s):
            self.step()

    def __enter__(self):
        self.start()

    def __exit__(self, *_):
        self.stopping.set()
        self.join()


class Pods:
    def __init__(self, plane):
        self.plane, self.servers, self.deleted_at = plane, {}, {}
        self.addresses = (f"10.88.{n // 250}.{n % 250 + 1}" for n in itertools.count())
        ip(["route add local 10.88.0.0/16 dev lo"])

    def step(self):
        for name, deleted_at in self.deleted_at.items():  # also without the API server
            if name in self.servers and time.monotonic() > deleted_at + SHUTDOWN_S:
                self.stop(name)
        with contextlib.suppress(OSError, AssertionError, http.client.HTTPException):
            for pod in self.plane.call("GET", f"{example.NAMESPACE}/pods")["items"]:
                self.follow(pod["metadata"]["name"], pod)

    def follow(self, name, pod):
        if "deletionTimestamp" in pod["metadata"]:
            self.deleted_at.setdefault(name, time.monotonic())
            if name not in self.servers:
                self.plane.request(
                    "DELETE", f"{example.NAMESPACE}/pods/{name}?gracePeriodSeconds=0"
                )
        elif pod["spec"].get("nodeName") and "podIP" not in pod["status"]:
            if name not in self.servers:
                server = ThreadingHTTPServer((next(self.addresses), 8080), Application, False)
                server.socket.bind(server.server_address)  # server_bind() looks up a host name
                server.server_activate()
                server.image, self.servers[name] = pod["spec"]["containers"][0]["image"], server
                threading.Thread(target=server.serve_forever, daemon=True).start()
            self.plane.set_pod_status("shop", name, self.servers[name].server_address[0], True)

    def stop(self, name):
        server = self.servers.pop(name)
        threading.Thread(target=lambda: (server.shutdown(), server.server_close())).start()

    def close(self):
        for name in list(self.servers):
            self.stop(name)


@contextlib.contextmanager
def nginx(node, folder):
    """Run nginx and `routes render -watch` as in the guide for nginx."""
    files = {"/etc/nginx/rollcall.conf": f"{folder}/routes.conf"}
    server = with_places(snippet("nginx", "# /etc/nginx/conf.d"), files)
    (folder / "nginx.conf").write_text(Driver.frame(None, server, folder))
    program = [require("nginx"), "-c", str(folder / "nginx.conf")]
    render = ["routes", "render", f"-out={folder}/routes.conf"]
    node.output(*render, "nginx")
    with subprocess.Popen(program) as process:
        try:
            until("nginx", (folder / "pid").exists)
            with background_command(node, *render, "-watch", "nginx", *program, "-s", "reload"):
                yield
        finally:
            process.terminate()


def request():
    """Return the image of the pod that responds, or a description of the failure."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8000, TIMEOUT_S)) as connection:
        try:
            connection.request("GET", "/orders/7")
            response = connection.getresponse()
            return (
                response.read().decode() if response.status == 200 else f"status {response.status}"
            )
        except (OSError, http.client.HTTPException) as error:
            return repr(error)


def template(image):
    containers = [{"name": "web", "image": image}]
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers}}


def test_no_request_fails(control_plane, cluster, tmp_path):
    plane, servers = control_plane(controllers=True, scheduler=True), cluster(acl=True)
    node, pods, results = servers[0], Pods(plane), collections.Counter()
    example.add_namespace(plane)
    for zone in "ab":
        plane.add_node(f"node-{zone}", zone, "10.0.0.1")
    spec = {"replicas": 3, "selector": {"matchLabels": {"app": "web"}}, "template": template("v1")}
    plane.call("POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
    service = {**example.WEB, "ports": [{"port": 80, "targetPort": 8080}]}
    example.add_service(plane, "web", service, {**SELECTED, "rollcall/routes": "GET /orders/{id}"})
    flags, token, syncs, steps = example.sync_flags(plane), node.create_token(RULES), {}, []

    def settle(count, image):
        def is_settled():
            running = list(pods.servers.values())
            wanted = {(each.server_address[0], "passing") for each in running}
            found = {(fields[1], fields[-1]) for fields in instances(node).values()}
            return [each.image for each in running] == [image] * count and found == wanted

        until(f"{count} instances of {image}", is_settled, STEP_TIMEOUT_S, 0.5)

    def start_sync(host):
        syncs[host] = stack.enter_context(Sync(node, flags, token, host))

    def kill_sync(restart):
        """The kubelet restarts a killed container, unless the whole node has failed."""
        until("two processes", lambda: status(node)["Active"] and status(node)["Standby"])
        host, start = status(node)["Active"], time.monotonic()
        session = node.get(LOCK)[0]["Session"]
        syncs[host].kill()
        start_sync(host if restart else f"{host}x")
        yield
        until("a new holder", lambda: node.get(LOCK)[0].get("Session", session) != session, 60)
        steps.append(f"takeover in {time.monotonic() - start:.1f} s, {restart=}")

    def kill_api_server():
        yield
        time.sleep(1)  # the controllers have begun the change
        plane.kill_api_server()
        plane.start_api_server()
        plane.restart_controllers()

    with contextlib.ExitStack() as stack:
        stack.callback(pods.close)
        stack.enter_context(Repeater(pods.step, 0.3))
        start_sync("a")
        start_sync("b")
        settle(3, "v1")
        stack.enter_context(nginx(node, tmp_path))
        until("the route", lambda: request() == "v1")
        with contextlib.ExitStack() as clients:
            outcomes = []
            for _ in range(CLIENTS):
                clients.enter_context(Repeater(lambda: outcomes.append(request()), 0.01))
            for fault, count, image in (
                (kill_sync(restart=True), 3, "v2"),
                (kill_api_server(), 3, "v3"),
                (kill_sync(restart=False), 100, "v3"),
                (kill_api_server(), 3, "v3"),
                (kill_api_server(), 100, "v3"),
                (kill_sync(restart=True), 3, "v3"),
            ):
                next(fault)
                change = {"spec": {"replicas": count, "template": template(image)}}
                plane.call("PATCH", f"{DEPLOYMENTS}/web", change)
                next(fault, None)
                start = time.monotonic()
                settle(count, image)
                results = collections.Counter(outcomes)
                took = f"{time.monotonic() - start:.0f} s after {fault.__name__}"
                steps.append(f"{count} of {image}, {took}: {dict(results)}")
    print("\n".join(steps))
    assert results.keys() == {"v1", "v2", "v3"}
