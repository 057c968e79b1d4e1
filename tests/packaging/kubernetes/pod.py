"""Runs the containers of one Pod object as processes, with their probes. It needs root.

A container has the pod's network namespace, its user and its capabilities. Its root has the host's
/usr, the programs of its image and its volumes. Resource limits and seccomp are not applied.
"""

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import threading
import time

from tests.packaging.kubernetes.cluster_dns import resolv_conf
from tests.packaging.kubernetes.pod_inputs import MissingInput, PodInputs, expand, write_volume
from tests.support.harness import TIMEOUT_S
from tests.support.network import CLIENT, SUBNET, ip

BACKOFF_S = 3  # before a container is started again
UPDATE_S = 3  # between updates of the volumes; a real kubelet takes a minute
EXEC_SETUP_S = 3  # added to the timeout of a command probe, for the mounts
# Arguments: the root, its mode, the host name, each mount's option, source and target, "--" and
# the command.
ENTER_ROOT = """
set -e
mount --bind "$1" "$1"; cd "$1"; mode=$2; hostname "$3"; shift 3
while [ "$1" != -- ]; do mount -o "$1" "$2" ".$3"; shift 3; done
shift; mount -o "remount,bind,$mode" .; exec chroot . "$@"
"""


def http_get(address, port, path, https=False, timeout_s=5, token=""):
    """Return the status and the body, or 0 without a response. No certificate is verified."""
    options = {"context": ssl._create_unverified_context()} if https else {}
    kind = http.client.HTTPSConnection if https else http.client.HTTPConnection
    try:
        with contextlib.closing(kind(address, port, timeout=timeout_s, **options)) as connection:
            connection.request("GET", path, headers={"X-Consul-Token": token} if token else {})
            response = connection.getresponse()
            return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return 0, b""


class Probe:
    def __init__(self, pod, kind):
        self.pod, self.spec, self.due, self.failures = pod, pod.container.get(kind), 0.0, 0

    def passes(self):
        timeout_s = self.spec["timeoutSeconds"]
        if "exec" in self.spec:
            with contextlib.suppress(subprocess.TimeoutExpired):
                command = self.spec["exec"]["command"]
                return self.pod.exec(*command, timeout_s=timeout_s + EXEC_SETUP_S).returncode == 0
            return False
        request = self.spec["httpGet"]
        ports = {port.get("name"): port["containerPort"] for port in self.pod.container["ports"]}
        port, https = ports.get(request["port"], request["port"]), request["scheme"] == "HTTPS"
        return 200 <= http_get(self.pod.address, port, request["path"], https, timeout_s)[0] < 400

    def run(self):
        """Return True after a success, False at the failure threshold, and otherwise None."""
        if not self.spec:
            return True
        if time.monotonic() < self.due:
            return None
        passed = self.passes()
        self.due = time.monotonic() + self.spec["periodSeconds"]
        self.failures = 0 if passed else self.failures + 1
        return passed or (False if self.failures >= self.spec["failureThreshold"] else None)


class Pod(threading.Thread):
    """A pod with one container, and any init containers. The thread exits after terminate()."""

    def __init__(self, kubelet, manifest):
        metadata, self.spec = manifest["metadata"], manifest["spec"]
        super().__init__(name=metadata["name"], daemon=True)
        self.kubelet, self.manifest, self.uid = kubelet, manifest, metadata["uid"]
        [self.container] = self.spec["containers"]
        self.directory = kubelet.directory / "pods" / self.uid
        self.directory.mkdir(parents=True)
        self.log_path = self.directory / "log"
        self.log_path.touch()
        self.phase, self.ready, self.starts = "Pending", False, 0
        self.process, self.environment, self.volumes, self.first_files = None, {}, {}, {}
        self.terminating, self.deadline = threading.Event(), float("inf")
        self.address = kubelet.network.add_namespace()
        self.inside = kubelet.network.inside(self.address)
        # All packets pass the test's namespace, where kube-proxy translates cluster IPs.
        routes = [f"del {SUBNET}0/24", f"add {CLIENT} dev eth0", f"add default via {CLIENT}"]
        ip([f"route {route}" for route in routes], self.inside)
        manifest["status"].update(podIP=self.address, hostIP=kubelet.nodes[self.spec["nodeName"]])
        self.inputs = PodInputs(kubelet, manifest)
        self.start()

    def status(self):
        return {
            "phase": self.phase,
            "hostIP": self.manifest["status"]["hostIP"],
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(self.ready)}],
        }

    def mount_volume(self, name, kind, source):
        """Create or update a volume, and return its directory."""
        path = self.directory / "volumes" / name
        if kind == "persistentVolumeClaim":
            path = self.kubelet.claim_directory(self.inputs.namespace, source["claimName"])
        elif kind == "hostPath":
            path = self.kubelet.host_directory(self.spec["nodeName"], source["path"])
        path.mkdir(parents=True, exist_ok=True)
        group = self.spec["securityContext"].get("fsGroup", 0)
        if kind in ("persistentVolumeClaim", "emptyDir"):
            os.chown(path, -1, group)
            path.chmod(0o2775)
        elif kind != "hostPath":
            mode = source["defaultMode"] | (0o040 if group else 0)
            files = self.inputs.files(kind, source)
            write_volume(path, files, mode, group)
            self.first_files.setdefault(name, files)
        return path

    def mount_volumes(self):
        """A mounted volume keeps its files if its source is deleted or cannot be read."""
        for volume in self.spec.get("volumes", []):
            name = volume["name"]
            [(kind, source)] = (pair for pair in volume.items() if pair[0] != "name")
            try:
                self.volumes[name] = self.mount_volume(name, kind, source)
            except (MissingInput, *self.kubelet.plane.UNAVAILABLE):
                if name not in self.volumes:
                    raise

    def create_root(self, root, mounts):
        for _, _, target in mounts:
            (root / target.lstrip("/")).mkdir(parents=True, exist_ok=True)
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        (root / "etc").mkdir(exist_ok=True)
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        (root / "etc/resolv.conf").write_text(resolv_conf(self.manifest["metadata"]["namespace"]))

    def command(self, container, words):
        """Return the command line that runs words in a container."""
        context = self.spec["securityContext"] | container.get("securityContext", {})
        mounts = [
            ("bind,ro", "/usr", "/usr"),
            ("rbind", "/dev", "/dev"),
            ("rbind", "/proc", "/proc"),
        ]
        mounts.append(("bind,ro", self.kubelet.image(container["image"]), "/usr/local/bin"))
        for mount in container.get("volumeMounts", []):
            assert "subPath" not in mount, "the kubelet never updates such a mount"
            option = "bind,ro" if mount.get("readOnly") else "bind"
            mounts.append((option, self.volumes[mount["name"]], mount["mountPath"]))
        if prefix := self.kubelet.prefixes.get(container["image"]):  # it can be below a volume
            mounts.append(("bind,ro,X-mount.mkdir", prefix, str(prefix)))
        root = self.directory / "roots" / container["name"]
        if not root.exists():
            self.create_root(root, mounts)
        added = "".join(f",+{c.lower()}" for c in context.get("capabilities", {}).get("add", []))
        return [
            *self.inside,
            *("unshare", "--mount", "--uts", "sh", "-c", ENTER_ROOT, "sh", root),
            "ro" if context.get("readOnlyRootFilesystem") else "rw",
            self.name,
            *(word for mount in mounts for word in mount),
            *("--", "setpriv", "--no-new-privs", f"--bounding-set=-all{added}"),
            f"--reuid={context.get('runAsUser', 0)}",
            f"--regid={context.get('runAsGroup', 0)}",
            f"--groups={context.get('fsGroup', 0)}",
            *words,
        ]

    def exec(self, *words, timeout_s=TIMEOUT_S):
        """Run a command like `kubectl exec`, and return its CompletedProcess."""
        options = {"capture_output": True, "text": True, "timeout": timeout_s}
        command = self.command(self.container, words)
        return subprocess.run(command, env=self.environment, check=False, **options)

    def start_container(self, container):
        self.mount_volumes()
        self.environment = self.inputs.environment(container)
        words = [*container.get("command", ["entrypoint"]), *container.get("args", [])]
        command = self.command(container, [expand(word, self.environment) for word in words])
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def probe_until_exit(self):
        startup, readiness, liveness = (
            Probe(self, f"{kind}Probe") for kind in ("startup", "readiness", "liveness")
        )
        started, updated = False, time.monotonic()
        while self.process.poll() is None and not self.terminating.wait(0.1):
            if time.monotonic() > updated + UPDATE_S:
                self.mount_volumes()
                updated = time.monotonic()
            alive = (liveness if started else startup).run()
            started = started or alive
            if alive is False:
                self.process.kill()
            elif started and (ready := readiness.run()) is not None:
                self.ready = ready
        self.ready = False

    def run_containers(self):
        for container in self.spec.get("initContainers", []) if self.phase == "Pending" else []:
            self.start_container(container)
            while self.process.poll() is None and not self.terminating.wait(0.1):
                pass
            if self.process.returncode != 0:
                self.finish()
                return
        self.start_container(self.container)
        self.phase, self.starts = "Running", self.starts + 1
        self.probe_until_exit()
        self.finish()

    def finish(self):
        """Keep a pod that must not restart in its final phase."""
        if self.spec["restartPolicy"] == "Never" and self.process.poll() is not None:
            self.phase = "Failed" if self.process.returncode else "Succeeded"
            self.terminating.wait()

    def run(self):
        while not self.terminating.is_set():
            try:
                self.run_containers()
            except (MissingInput, *self.kubelet.plane.UNAVAILABLE) as error:
                print(f"cannot start {self.name}: {error!r}")
            self.terminating.wait(BACKOFF_S)
        if self.process:
            if time.monotonic() < self.deadline:
                self.process.terminate()
            while self.process.poll() is None and time.monotonic() < self.deadline:
                time.sleep(0.05)  # terminate() can move the deadline
            self.process.kill()
            self.process.wait()
        ip(["link delete eth0"], self.inside)

    def terminate(self, grace_s):
        self.deadline = min(self.deadline, time.monotonic() + grace_s)
        self.terminating.set()

    def log(self):
        return self.log_path.read_text(errors="replace")

    def management_token(self):
        """Return the token that the pod mounts, or "" if it has none."""
        return self.first_files.get("credentials", {}).get("management-token", b"").decode()

    def get(self, path):
        """Return the JSON of a successful response of port 8500, and otherwise None."""
        token = self.management_token()
        status, body = http_get(self.address, 8500, path, timeout_s=20, token=token)
        return json.loads(body) if status == 200 else None
