"""A StatefulSet's controller with the rules of Kubernetes, and a Service in front of its pods.

Parallel: what is missing is created at once, what is too much deleted at once. OrderedReady: one after the
other, and the next when all before it are ready. An update goes from the last pod to the first, and on when
the pod it has replaced is ready."""
import threading
import time

from kubelet import Late, Pod


class StatefulSet:
    def __init__(self, world, template, replicas, policy=None):
        self.world, self.template, self.replicas = world, template, replicas
        self.policy = policy or template.spec['podManagementPolicy']
        self.pods, self.lock, self.stop, self.held = {}, threading.RLock(), False, set()
        self.endpoints = Late(())
        self.worker = threading.Thread(target=self.run, daemon=True)
        self.worker.start()

    def run(self):
        while not self.stop:
            with self.lock:
                self.reconcile()
                self.publish()
            time.sleep(0.05)

    def reconcile(self):
        for i, pod in list(self.pods.items()):
            if pod.gone:
                del self.pods[i]
        ordered = self.policy == 'OrderedReady'
        for i in range(self.replicas):
            if i not in self.pods and i not in self.held:
                self.pods[i] = Pod(self.world, i, self.template)
            if ordered and not (i in self.pods and self.pods[i].ready):
                return
        for i in sorted((i for i in self.pods if i >= self.replicas), reverse=True):
            if not self.pods[i].terminating:
                self.pods[i].delete()
            if ordered:
                return
        for i in reversed(range(self.replicas)):
            pod = self.pods.get(i)
            if pod and pod.template is not self.template and not pod.terminating:
                pod.delete()
                return
            if not pod or not pod.ready:
                return

    def publish(self):
        """What DNS and the Service say."""
        t = self.template
        names = {f'{p.name}.{t.service}': [p.ip] for p in self.pods.values() if not p.gone}
        names[t.service] = sorted(ip for ips in names.values() for ip in ips)
        self.world.names.set(names)
        self.endpoints.set(tuple(sorted(p.ip for p in self.pods.values() if p.ready and not p.terminating)))

    # ---- what users do ----

    def scale(self, replicas):
        with self.lock:
            self.replicas = replicas

    def update(self, template):
        with self.lock:
            self.template = template

    def delete(self, *ordinals, grace=None, wipe=None, back=None):
        """kubectl delete pod; `wipe` is called with the volume of each when it has ended. Only those of `back` return."""
        with self.lock:
            pods = [self.pods[i] for i in ordinals]
            self.held |= set(ordinals)
            for p in pods:
                p.delete(grace)
        while not all(p.gone for p in pods):
            time.sleep(0.02)
        for p in pods:
            if wipe:
                wipe(p.volume)
        with self.lock:
            self.held -= set(ordinals if back is None else back)

    def done(self):
        """Has everything been done that was asked for?"""
        with self.lock:
            return (sorted(self.pods) == list(range(self.replicas)) and
                    all(p.ready and p.template is self.template for p in self.pods.values()))

    def running(self):
        with self.lock:
            return [self.pods[i] for i in sorted(self.pods) if not self.pods[i].terminating]

    def close(self):
        self.stop = True
        self.worker.join()
        for p in self.pods.values():
            if not p.terminating:
                p.delete(grace=0)
        while not all(p.gone for p in self.pods.values()):
            time.sleep(0.02)
