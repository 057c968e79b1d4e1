"""Simulates the kubelet and the cluster DNS for the pods of deploy/kubernetes/rollcall.yaml.

Each pod is a Server with the user, arguments, environment and probes of the manifest. It gets a
new network namespace and address whenever it is created, and keeps its volume.
"""

import copy
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
from contextlib import closing

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.packaging.deploy.shipped import BARE_CONFIG, by_kind
from tests.support.network import CLIENT, ip

ZONE = ".default.svc.cluster.local"
PROPAGATION_S = 1.0  # until DNS and the Service reflect a change
BACKOFF_S = 5  # before a container that exited repeatedly is restarted
BIND_RESOLV_CONF = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'


def as_user(user):
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]


class Delayed:
    """A value whose changes become visible after PROPAGATION_S."""

    def __init__(self, value):
        self.lock, self.history = threading.Lock(), [(0.0, value)]

    def set(self, value):
        with self.lock:
            if self.history[-1][1] != value:
                self.history.append((time.monotonic(), value))

    def get(self):
        with self.lock:
            while len(self.history) > 1 and self.history[1][0] <= time.monotonic() - PROPAGATION_S:
                self.history.pop(0)
            return self.history[0][1]


class ClusterDNS(threading.Thread):
    """Serves A records. `records` maps the names of headless services and pods to addresses."""

    def __init__(self):
        super().__init__(daemon=True)
        self.records, self.drops_queries = Delayed({}), False
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((CLIENT, 53))
        self.start()

    def run(self):
        with self.socket:
            while (received := self.socket.recvfrom(512))[0]:
                if not self.drops_queries:
                    response = self.respond(dns.message.from_wire(received[0]))
                    self.socket.sendto(response.to_wire(), received[1])

    def respond(self, query):
        [question] = query.question
        name = question.name.to_text(omit_final_dot=True).lower()
        addresses = name.endswith(ZONE) and self.records.get().get(name.removesuffix(ZONE))
        response = dns.message.make_response(query, recursion_available=True)
        response.flags |= dns.flags.AA
        if not addresses:
            response.set_rcode(dns.rcode.NXDOMAIN)
        elif question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text_list(question.name, 5, "IN", "A", addresses))
        return response

    def close(self):
        self.socket.sendto(b"", self.socket.getsockname())
        self.join()


class Node:
    """The network, DNS, program and volumes that pods share. All users can read the directory."""

    def __init__(self, network, binary, directory):
        self.network, self.directory = network, directory
        self.binary = shutil.copy(binary, directory / "rollcall")
        self.resolv_conf = directory / "resolv.conf"
        search = f"{ZONE[1:]} svc.cluster.local cluster.local"
        self.resolv_conf.write_text(f"nameserver {CLIENT}\nsearch {search}\noptions ndots:5\n")
        self.dns = ClusterDNS()

    def volume(self, pod_name):
        return self.directory / "volumes" / pod_name


class Template:
    """The pod template of the StatefulSet, with the contents of its ConfigMap and Secret."""

    def __init__(self, documents, config, servers, secret=None):
        found = by_kind(documents)
        self.spec = found["StatefulSet"]["spec"]
        self.name = found["StatefulSet"]["metadata"]["name"]
        self.pod = self.spec["template"]["spec"]
        self.container = self.pod["containers"][0]
        self.config = {**json.loads(found["ConfigMap"]["data"]["rollcall.json"]), **config}
        self.servers, self.secret, self.binary = str(servers), secret, None

    def replace(self, **changes):
        """Return a new revision of the template."""
        revision = copy.copy(self)
        vars(revision).update(changes)
        return revision

    def environment(self, name, address):
        fields = {"metadata.name": name, "status.podIP": address}

        def value(variable):
            source = variable.get("valueFrom", {})
            if "configMapKeyRef" in source:
                return self.servers
            if "secretKeyRef" in source:
                return self.secret
            return variable.get("value") or fields.get(source.get("fieldRef", {}).get("fieldPath"))

        return {each["name"]: value(each) for each in self.container["env"] if value(each)}


class Probe:
    def __init__(self, container, kind):
        self.spec, self.due, self.failures = container[kind], 0.0, 0
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        self.port = ports.get(self.spec["httpGet"]["port"], self.spec["httpGet"]["port"])

    def run(self, host):
        """Return True after a success, False at the failure threshold, and otherwise None."""
        if time.monotonic() < self.due:
            return None
        timeout_s = self.spec.get("timeoutSeconds", 1)
        try:
            with closing(http.client.HTTPConnection(host, self.port, timeout_s)) as connection:
                connection.request("GET", self.spec["httpGet"]["path"])
                passed = 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            passed = False
        self.due = time.monotonic() + self.spec.get("periodSeconds", 10)
        self.failures = 0 if passed else self.failures + 1
        return passed or (False if self.failures >= self.spec.get("failureThreshold", 3) else None)


class Pod(threading.Thread):
    """The thread runs the probes and restarts the container. It exits when the pod is deleted."""

    def __init__(self, node, ordinal, template):
        super().__init__(name=f"{template.name}-{ordinal}", daemon=True)
        self.node, self.template, self.volume = node, template, node.volume(self.name)
        self.ready, self.terminating, self.grace_s = False, threading.Event(), None
        self.server = self.create_server(node)
        self.start()

    def create_server(self, node):
        template, user = self.template, self.template.pod["securityContext"]["runAsUser"]
        if not self.volume.exists():
            self.volume.mkdir(parents=True)
            os.chown(self.volume, user, user)
        server = node.network.server(
            start=False,
            binary=template.binary or node.binary,
            directory=node.directory,
            config={**BARE_CONFIG, "bind_addr": None, "node_name": None, **template.config},
        )
        ip([f"route add default via {CLIENT}"], node.network.inside(server))
        env = template.environment(self.name, server.host)
        server.prefix += ["unshare", "--mount", "sh", "-c", BIND_RESOLV_CONF, node.resolv_conf]
        server.prefix += [*as_user(user), "--no-new-privs", "--bounding-set=-all", "env", "-i"]
        server.prefix += [f"{name}={value}" for name, value in env.items()]
        # The server's configuration file replaces the mounted ConfigMap.
        args = [arg for arg in template.container["args"] if arg != "-config-dir=/etc/rollcall.d"]
        assert args.pop(0) == "agent"
        args = [re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], arg) for arg in args]
        server.args = [arg.replace("/var/lib/rollcall", str(self.volume)) for arg in args]
        return server

    def run(self):
        server, backoff_s = self.server, 0.5
        readiness = Probe(self.template.container, "readinessProbe")
        liveness = Probe(self.template.container, "livenessProbe")
        server.start(wait=False)
        while not self.terminating.wait(0.05):
            if not server.running:
                self.ready = False
                if self.terminating.wait(backoff_s):
                    break
                backoff_s = BACKOFF_S
                server.start(wait=False)
            if (ready := readiness.run(server.host)) is not None:
                self.ready = ready and not self.terminating.is_set()
            if liveness.run(server.host) is False:
                server.signal(signal.SIGKILL)
                liveness.failures = 0
        if self.grace_s > 0:
            server.signal(signal.SIGTERM)
            try:
                server.process.wait(self.grace_s)
            except subprocess.TimeoutExpired:
                print(f"{self.name} did not exit within its grace period")
        server.kill()
        ip(["link delete eth0"], self.node.network.inside(server))

    def delete(self, grace_s=None):
        default = self.template.pod["terminationGracePeriodSeconds"]
        self.grace_s, self.ready = default if grace_s is None else grace_s, False
        self.terminating.set()

    def get(self, path):
        """Return the JSON of a successful response, and otherwise None."""
        try:
            response = self.server.request(
                "GET", path, headers={"Connection": "close"}, timeout_s=5
            )
        except (OSError, http.client.HTTPException):
            return None
        return response.json() if response.status == 200 else None
