"""The service `orders` on a real Kubernetes API server, and the sync that registers it."""

import itertools
from dataclasses import dataclass, field

from tests.packaging.kubernetes.example_cluster import NAMESPACE, SLICES, sync_flags
from tests.system.chaos.soak.lifecycle.applications import Instance, PlainHost
from tests.system.chaos.soak.lifecycle.credentials import replace_file
from tests.system.chaos.soak.lifecycle.versions import FIRST
from tests.system.chaos.soak.services import spawn
from tests.system.kubernetes.sync import PREFIX, RULES

POD_PORT, ADDRESSES = 8080, 6
_numbers = itertools.count(1)


@dataclass(eq=False)
class Pod(Instance):
    """The test publishes the pod's state, in place of a kubelet and the controller manager."""

    cluster: object = None
    name: str = field(default_factory=lambda: f"orders-{next(_numbers)}")

    @property
    def id(self):
        return f"shop.orders.{self.name}"

    def start(self):
        self.launch()
        self.cluster.publish(self, ready=True)

    def deregister(self):
        self.cluster.publish(self, ready=False)

    def kill(self):
        super().kill()
        self.cluster.publish(self, ready=None)

    def successor(self, _version):
        """The routes belong to the Kubernetes Service, so all pods have the same."""
        return self.cluster.create_pod()


class Kubernetes:
    def __init__(self, site, plane):
        self.site, self.plane, self.flags = site, plane, sync_flags(plane)
        hosts = [PlainHost(site.network.add_host(), site.primary) for _ in range(ADDRESSES)]
        self.hosts, self.published = itertools.cycle(hosts), {}  # Pod -> whether it is ready
        site.grant("sync", RULES)
        self.identity = site.add_client("sync", Policies=[{"Name": "sync"}])
        plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
        annotations = {f"{PREFIX}service-sync": "true", f"{PREFIX}service-name": "orders"}
        service = {
            "metadata": {"name": "orders", "annotations": annotations},
            "spec": {"ports": [{"name": "http", "port": 80, "targetPort": POD_PORT}]},
        }
        plane.call("POST", f"{NAMESPACE}/services", service)
        self.annotate_routes()
        endpoint_slice = {
            "metadata": {"name": "orders", "labels": {"kubernetes.io/service-name": "orders"}},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": POD_PORT}],
            "endpoints": [],
        }
        plane.call("POST", SLICES, endpoint_slice)
        self.pods = [self.create_pod() for _ in range(2)]
        self.program, self.sync = site.first_program, None
        self.restart_sync()

    def create_pod(self):
        host = next(host for host in self.hosts if all(p.host is not host for p in self.published))
        return Pod(self.site, "orders", host, POD_PORT, cluster=self)

    def annotate_routes(self, protection=None):
        routes = FIRST.routes("orders", POD_PORT, protection).values()
        annotations = {"rollcall/routes": "\n".join(routes)}
        changes = {"metadata": {"annotations": annotations}}
        self.plane.call("PATCH", f"{NAMESPACE}/services/orders", changes)

    def publish(self, changed, ready):
        """Write the EndpointSlice. A pod that is not ready is terminating, and None deletes it."""
        self.published[changed] = ready
        self.published = {pod: state for pod, state in self.published.items() if state is not None}
        endpoints = [
            {
                "addresses": [pod.host.address],
                "conditions": {"ready": state, "serving": True, "terminating": not state},
                "targetRef": {"kind": "Pod", "namespace": "shop", "name": pod.name},
            }
            for pod, state in self.published.items()
        ]
        self.plane.call("PATCH", f"{SLICES}/orders", {"endpoints": endpoints})

    def renew_service_account_token(self):
        """Replace the sync's token file, as a kubelet does. A token expires after an hour."""
        replace_file(self.plane.directory / "token", self.plane.token("default", "sync"))

    def restart_sync(self):
        if self.sync:
            assert self.sync.poll() is None, "the sync has exited"
            self.sync.terminate()
            self.sync.wait()
        command = [self.program, "kubernetes", "sync", "-cluster=test", *self.flags]
        env = self.identity.environment(self.site.primary.servers)
        self.sync = spawn(self.site, "sync", command, env)

    def close(self):
        self.sync.kill()
        self.sync.wait()
        for pod in self.pods:
            Instance.kill(pod)
