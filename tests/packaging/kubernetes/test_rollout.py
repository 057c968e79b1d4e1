"""A Deployment with a route annotation behind a real nginx, while the sync and the API server fail.

The controllers and the scheduler are real. A thread replaces the kubelet of the Deployment: each
pod is an HTTP server at an address of its own, which stops SHUTDOWN_S after the pod's deletion. The
second test also runs the chart, whose pods belong to the simulated kubelet of kubelet.py.
"""

import collections
import contextlib
import http.client
import itertools
import json
import os
import socket
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.interop.gateways.nginx import Driver
from tests.packaging.deploy.shipped import run
from tests.packaging.kubernetes import example_cluster as example
from tests.packaging.kubernetes import secure_release
from tests.packaging.kubernetes.pod_inputs import read_volume, write_volume
from tests.packaging.kubernetes.secure_release import Client, tls_files
from tests.support.harness import TIMEOUT_S, until
from tests.support.network import ip
from tests.support.pki import Pki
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
GATEWAY_RULES = f"""
service_prefix "" {{ policy = "read" }}
node_prefix "" {{ policy = "read" }}
service "{socket.gethostname()}" {{ policy = "write" }}
"""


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
    (folder / "nginx.conf").write_text(Driver.frame(None, f"include {folder}/routes.conf;", folder))
    program = [require("nginx"), "-c", str(folder / "nginx.conf")]
    render = ["routes", "render", "-listen=127.0.0.1:8000", f"-out={folder}/routes.conf"]
    render.append(f"-check={' '.join(program)} -t")
    run(node.binary, *render, "nginx", env=node.cli_env())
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


def template(image, **spec):
    containers = [{"name": "web", "image": image}]
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers, **spec}}


def deploy(plane, **pod_spec):
    """Create three pods of the image v1, and their Service with its route."""
    example.add_namespace(plane)
    spec = {"replicas": 3, "selector": {"matchLabels": {"app": "web"}}}
    spec["template"] = template("v1", **pod_spec)
    plane.call("POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
    service = {**example.WEB, "ports": [{"port": 80, "targetPort": 8080}]}
    example.add_service(plane, "web", service, {**SELECTED, "rollcall/routes": "GET /orders/{id}"})


def settle(node, pods, count, image):
    """Wait until exactly count pods run, with this image, and are the passing instances."""

    def is_settled():
        running = list(pods.servers.values())
        wanted = {(each.server_address[0], "passing") for each in running}
        found = {(fields[1], fields[-1]) for fields in instances(node).values()}
        return [each.image for each in running] == [image] * count and found == wanted

    until(f"{count} instances of {image}", is_settled, STEP_TIMEOUT_S, 0.5)


def start_clients(stack, node, folder):
    """Start nginx and its clients, and return the growing list of their results."""
    stack.enter_context(nginx(node, folder))
    until("the route", lambda: request() == "v1")
    outcomes = []
    for _ in range(CLIENTS):
        stack.enter_context(Repeater(lambda: outcomes.append(request()), 0.01))
    return outcomes


def test_no_request_fails(control_plane, cluster, tmp_path):
    plane, servers = control_plane(controllers=True, scheduler=True), cluster(acl=True)
    node, pods = servers[0], Pods(plane)
    for zone in "ab":
        plane.add_node(f"node-{zone}", zone, "10.0.0.1")
    deploy(plane)
    flags, token, syncs, steps = example.sync_flags(plane), node.create_token(RULES), {}, []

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
        settle(node, pods, 3, "v1")
        with contextlib.ExitStack() as clients:
            outcomes = start_clients(clients, node, tmp_path)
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
                settle(node, pods, count, image)
                results = collections.Counter(outcomes)
                took = f"{time.monotonic() - start:.0f} s after {fault.__name__}"
                steps.append(f"{count} of {image}, {took}: {dict(results)}")
    print("\n".join(steps))
    assert results.keys() == {"v1", "v2", "v3"}


class Gateway:
    """The host of `routes render -watch`. It has its credentials in a volume, like a pod.

    It cannot resolve the pods' names, so each server gets a Service with a stable address.
    """

    def __init__(self, kube, directory):
        self.binary, self.directory, self.urls = kube.kubelet.binary, directory, []
        directory.mkdir()
        for ordinal in range(3):
            spec = {"clusterIP": f"10.96.0.{60 + ordinal}", "ports": [{"port": 8501}]}
            spec["selector"] = {"statefulset.kubernetes.io/pod-name": f"rollcall-{ordinal}"}
            service = {"metadata": {"name": f"server-{ordinal}"}, "spec": spec}
            kube.plane.call("POST", "/api/v1/namespaces/default/services", service)
            self.urls.append(f"https://{spec['clusterIP']}:8501")

    def cli_env(self):
        return {
            **os.environ,
            "CONSUL_HTTP_ADDR": ",".join(self.urls),
            "CONSUL_TLS_SERVER_NAME": "server.dc1.consul",
            "CONSUL_CACERT": f"{self.directory}/ca.crt",
            "CONSUL_CLIENT_CERT": f"{self.directory}/tls.crt",
            "CONSUL_CLIENT_KEY": f"{self.directory}/tls.key",
            "CONSUL_HTTP_TOKEN_FILE": f"{self.directory}/token",
        }


class Release:
    """The chart with ACLs, mutual TLS and the sync, and the faults of the second test.

    Each fault is a generator. A rollout of the Deployment begins at its `yield`.
    """

    def __init__(self, kube, gateway):
        self.kube, self.gateway = kube, gateway
        kube.kubelet.token_owner = self.create_token_owner("first")
        self.client = secure_release.install(kube, {})
        self.old, self.new = self.client.pki, Pki(gateway.binary, kube.directory / "new-pki")
        self.tokens = self.create_tokens()
        self.distribute([self.old], self.old)
        sync = {"enabled": True, "cluster": "test", "tokenSecret": "sync"}
        kube.upgrade({"sync": sync})
        kube.kubectl(
            "rollout", "status", "deployment/rollcall-sync", f"--timeout={STEP_TIMEOUT_S}s"
        )
        self.syncs, self.revoked, self.account_tokens = self.running_syncs(), [], set()

    def running_syncs(self):
        return self.kube.kubelet.running("rollcall-sync")

    def create_token_owner(self, name):
        path = "/api/v1/namespaces/default/secrets"
        return self.kube.plane.call("POST", path, {"metadata": {"name": name}})

    def create_tokens(self):
        return [self.client.create_token(rules) for rules in (RULES, GATEWAY_RULES)]

    def distribute(self, trusted, issuer):
        """Update all Secrets and the gateway's files, and wait until the pods have them."""
        sync, gateway = ({"token": each["SecretID"].encode()} for each in self.tokens)
        server, client = tls_files(trusted, issuer.server), tls_files(trusted, issuer.client)
        for name, files in {"rollcall-tls": server, "client": client, "sync": sync}.items():
            self.kube.apply_secret(name, files)
        write_volume(self.gateway.directory, client | gateway)
        wanted = [(pod.volumes["tls"], server) for pod in self.kube.servers()]
        wanted += [(pod.volumes["api"], client | sync) for pod in self.running_syncs()]
        until("the files", lambda: all(read_volume(path) == files for path, files in wanted))

    def wait_servers(self, trusted, issuer, admitted=True):
        """Wait until each server admits or rejects a client with this CA and certificate."""
        clients = [Client(pod.address, trusted, issuer.client) for pod in self.kube.servers()]
        until("the servers' TLS", lambda: all(each.is_admitted() == admitted for each in clients))

    def active_sync(self):
        """Wait for an active process and a standby, and return the pod of the first."""

        def report():
            command = [self.gateway.binary, "kubernetes", "status", "-format=json"]
            environment = self.client.environment()
            result = subprocess.run(command, env=environment, capture_output=True, check=False)
            return result.returncode == 0 and json.loads(result.stdout)[0]

        found = until("a standby", lambda: (each := report()) and each["Standby"] and each, 60, 0.5)
        [pod] = (pod for pod in self.syncs if pod.name == found["Active"])
        return pod

    def add_new_ca(self):
        yield
        self.distribute([self.old, self.new], self.old)
        self.wait_servers(self.old, self.new)

    def issue_new_credentials(self):
        def account_tokens():
            volumes = (v for pod in self.syncs for n, v in pod.volumes.items() if n != "api")
            return {read_volume(volume)["token"].decode() for volume in volumes}

        self.revoked, self.account_tokens = self.tokens, account_tokens()
        self.tokens = self.create_tokens()
        yield
        self.kube.kubelet.token_owner = self.create_token_owner("second")
        self.distribute([self.old, self.new], self.new)
        self.wait_servers(self.new, self.new)
        self.client = Client(secure_release.ADDRESS, self.new)
        until("renewed tokens", lambda: not account_tokens() & self.account_tokens)

    def revoke_old_credentials(self):
        for token in self.revoked:
            self.client.delete(f"/v1/acl/token/{token['AccessorID']}")
        yield
        self.kube.kubectl("delete", "secret", "first")
        self.distribute([self.new], self.new)
        self.wait_servers(self.new, self.old, admitted=False)

    def restart_servers(self):
        """A connection outlives its credentials, so this step and the next close all of them."""
        self.kube.kubectl("rollout", "restart", "statefulset/rollcall")
        yield
        self.kube.wait_rolled_out()

    def restart_api_server(self):
        plane = self.kube.plane
        plane.kill_api_server()
        plane.start_api_server()
        plane.restart_controllers()
        for token in self.account_tokens:
            assert plane.request("GET", "/api/v1/services", token=token).status == 401
        yield

    def lose_active_node(self):
        def holder():
            response = self.client.request("GET", LOCK)
            return response.json()[0].get("Session") if response.status == 200 else None

        active = self.active_sync()
        node = active.spec["nodeName"]
        survivor, _ = (pod for pod in self.kube.servers() if pod.spec["nodeName"] != node)
        self.client = Client(survivor.address, self.new)
        session, start = holder(), time.monotonic()
        self.kube.kubelet.lose_node(node)
        yield
        until("a new holder", lambda: holder() not in (None, session), interval_s=0.1)
        print(f"takeover in {time.monotonic() - start:.1f} s")
        assert self.running_syncs() == [pod for pod in self.syncs if pod is not active]


def test_no_request_fails_while_credentials_are_replaced_and_a_node_is_lost(kube, tmp_path):
    """The lost node also has one of the three servers."""
    plane, pods = kube.plane, Pods(kube.plane)
    plane.add_node("web", None, "10.0.0.1")
    kube.kubectl("cordon", "web")  # for all pods except those that name it
    deploy(plane, nodeName="web")
    gateway = Gateway(kube, tmp_path / "gateway")
    release = Release(kube, gateway)
    faults = [
        release.add_new_ca,
        release.issue_new_credentials,
        release.revoke_old_credentials,
        release.restart_servers,
        release.restart_api_server,
        release.lose_active_node,
    ]
    with contextlib.ExitStack() as stack:
        stack.callback(pods.close)
        stack.enter_context(Repeater(pods.step, 0.3))
        settle(release.client, pods, 3, "v1")
        outcomes = start_clients(stack, gateway, tmp_path)
        for number, fault in enumerate(faults, 2):
            steps = fault()
            next(steps)
            plane.call(
                "PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": template(f"v{number}")}}
            )
            next(steps, None)
            settle(release.client, pods, 3, f"v{number}")
            print(f"after {fault.__name__}: {dict(collections.Counter(outcomes))}")
    assert set(outcomes) == {f"v{number}" for number in range(1, len(faults) + 2)}
    assert [pod.starts for pod in release.syncs] == [1, 1]
    for token in release.revoked + release.tokens:
        assert not any(token["SecretID"] in pod.log() for pod in kube.kubelet.pods.values())
