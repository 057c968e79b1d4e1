"""Simulates the StatefulSet controller of Kubernetes, and the Service in front of its pods.

With the policy Parallel, pods are created and deleted at once. With OrderedReady, a pod is created
when all pods before it are ready. An update replaces the last pod first, and continues when the
replacement is ready.
"""

import shutil
import threading

from tests.packaging.deploy.kubelet import Delayed, Pod


class StatefulSet(threading.Thread):
    """`unschedulable` has the ordinals of pods that the controller must not create."""

    def __init__(self, node, template, replicas, policy=None):
        super().__init__(daemon=True)
        self.node, self.template, self.replicas = node, template, replicas
        self.policy = policy or template.spec["podManagementPolicy"]
        self.pods, self.unschedulable, self.endpoints = {}, set(), Delayed([])
        self.lock, self.stopped = threading.RLock(), threading.Event()
        self.start()

    def run(self):
        while not self.stopped.wait(0.05):
            with self.lock:
                self.reconcile()
                self.publish()

    def reconcile(self):
        self.pods = {ordinal: pod for ordinal, pod in self.pods.items() if pod.is_alive()}
        ordered = self.policy == "OrderedReady"
        for ordinal in range(self.replicas):
            if ordinal not in self.pods and ordinal not in self.unschedulable:
                self.pods[ordinal] = Pod(self.node, ordinal, self.template)
            if ordered and not (ordinal in self.pods and self.pods[ordinal].ready):
                return
        for ordinal in sorted((n for n in self.pods if n >= self.replicas), reverse=True):
            if not self.pods[ordinal].terminating.is_set():
                self.pods[ordinal].delete()
            if ordered:
                return
        for ordinal in reversed(range(self.replicas)):
            pod = self.pods.get(ordinal)
            if pod and pod.template is not self.template and not pod.terminating.is_set():
                pod.delete()
                return
            if not pod or not pod.ready:
                return

    def publish(self):
        service = self.template.spec["serviceName"]
        records = {f"{pod.name}.{service}": [pod.server.host] for pod in self.pods.values()}
        records[service] = sorted(address for [address] in records.values())
        self.node.dns.records.set(records)
        self.endpoints.set([pod.server for pod in self.running() if pod.ready])

    def scale(self, replicas):
        with self.lock:
            self.replicas = replicas

    def update(self, template):
        with self.lock:
            self.template = template

    def delete(self, *ordinals, grace_s=None, wipe=(), keep_down=()):
        """Delete pods, and then the volumes of those in wipe. Those in keep_down do not return."""
        with self.lock:
            pods = {ordinal: self.pods[ordinal] for ordinal in ordinals}
            self.unschedulable |= set(ordinals)
            for pod in pods.values():
                pod.delete(grace_s)
        for pod in pods.values():
            pod.join()
        for ordinal in wipe:
            shutil.rmtree(pods[ordinal].volume)
        with self.lock:
            self.unschedulable -= set(ordinals) - set(keep_down)

    def is_rolled_out(self):
        with self.lock:
            updated = all(pod.ready and pod.template is self.template for pod in self.pods.values())
            return updated and sorted(self.pods) == list(range(self.replicas))

    def running(self):
        with self.lock:
            return [pod for _, pod in sorted(self.pods.items()) if not pod.terminating.is_set()]

    def close(self):
        self.stopped.set()
        self.join()
        for pod in self.running():
            pod.delete(grace_s=0)
        for pod in self.pods.values():
            pod.join()
