"""A real Kubernetes control plane, without a kubelet. conftest.py offers it as "control_plane".

It listens on fixed ports of the bridge in network.py. A script uses it like this:

    programs = kubernetes_programs()  # downloads, so call it in the machine's network namespace
    assert enter_network_namespace()
    Network(None)
    with ControlPlane(programs, directory, controllers=True) as plane:
        plane.add_node("node1", "zone-a", "10.77.0.101")
"""

import http.client
import json
import os
import ssl
import subprocess
from pathlib import Path
from typing import Any, Self

from tests.support import network
from tests.support.harness import TIMEOUT_S, Response, until
from tests.support.network import CLIENT
from tests.support.programs import conda_program, require

PORT = 6443
SERVICE_RANGE = "10.96.0.0/16"
ADMIN_TOKEN = "administrator"
ISSUER = "https://kubernetes.default.svc.cluster.local"
START_TIMEOUT_S = 180
COMMAND_TIMEOUT_S = 600
PROXY_SYSCTLS = {"ip_forward": "1", "conf/all/send_redirects": "0", "conf/br0/send_redirects": "0"}
NODE_CAPACITY = {"cpu": "64", "memory": "256Gi", "pods": "10000"}


def kubernetes_programs() -> Path:
    """Return the directory with etcd, helm and the Kubernetes programs, or skip the test."""
    directory = Path(os.environ.get("KUBERNETES_BIN") or Path(conda_program("kubectl")).parent)
    require(str(directory / "kube-apiserver"))
    return directory


class ControlPlane:
    """etcd and kube-apiserver with RBAC, and optionally the controller manager and the scheduler.

    The constructor returns when the API server is ready. Each program logs to directory/NAME.log.
    Without the controller manager, nothing creates EndpointSlices or default service accounts.
    """

    # The exceptions of call() while the API server is down or starting.
    UNAVAILABLE = (OSError, http.client.HTTPException, AssertionError)

    def __init__(
        self, programs: Path, directory: Path, controllers: bool = False, scheduler: bool = False
    ) -> None:
        self.programs, self.directory = programs, directory
        self.url = f"https://{CLIENT}:{PORT}"
        self.ca_file = directory / "certs/apiserver.crt"
        self.kubeconfig = directory / "admin.conf"
        self._signing_key = directory / "service-accounts.key"
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._arguments: dict[str, tuple[str, ...]] = {}
        self._tls: ssl.SSLContext | None = None
        directory.mkdir(parents=True, exist_ok=True)
        self._write_credentials()
        try:
            self._start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
            self.start_api_server()
            common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
            common += ["--kube-api-qps=500", "--kube-api-burst=1000"]
            if scheduler:
                # It can miss the binding of a claim, and by default waits 5 minutes to try again.
                requeue = "--pod-max-in-unschedulable-pods-duration=5s"
                self._start("kube-scheduler", *common, requeue)
            if controllers:
                self._start_controllers(common)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for name in reversed(list(self._processes)):
            self._kill(name)

    def _write_credentials(self) -> None:
        generate = ["openssl", "genrsa", "-out", str(self._signing_key), "2048"]
        subprocess.run(generate, check=True, capture_output=True)
        (self.directory / "tokens.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
        cluster = {"server": self.url, "certificate-authority": str(self.ca_file)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": ADMIN_TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def _start(self, name: str, *args: str) -> None:
        self._arguments[name] = args
        with (self.directory / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                [self.programs / name, *args],
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _kill(self, name: str) -> None:
        process = self._processes.pop(name)
        process.kill()
        process.wait()

    def _wait_for(self, path: str) -> None:
        def exists() -> bool:
            for name, process in self._processes.items():
                log = self.directory / f"{name}.log"
                assert process.poll() is None, f"{name} exited: {log.read_text()[-3000:]}"
            return self.request("GET", path).status == http.client.OK

        until(f"{path} of the API server", exists, START_TIMEOUT_S, 0.2)

    def _start_controllers(self, common: list[str]) -> None:
        self._start(
            "kube-controller-manager",
            *common,
            f"--service-account-private-key-file={self._signing_key}",
            f"--root-ca-file={self.ca_file}",
            f"--flex-volume-plugin-dir={self.directory}/plugins",
            # No kubelet sends heartbeats, so this controller would evict every pod.
            "--controllers=*,-node-lifecycle-controller",
        )
        self._wait_for("/api/v1/namespaces/default/serviceaccounts/default")

    def start_api_server(self) -> None:
        """Start the API server, and wait until it is ready. It keeps its certificate and data."""
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--cert-dir=certs",
            f"--advertise-address={CLIENT}",
            f"--secure-port={PORT}",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            f"--service-account-key-file={self._signing_key}",
            f"--service-account-signing-key-file={self._signing_key}",
            f"--service-account-issuer={ISSUER}",
            f"--service-cluster-ip-range={SERVICE_RANGE},fd96::/112",
            "--feature-gates=PodTopologyLabelsAdmission=true",  # the default from Kubernetes 1.35
        )
        self._wait_for("/readyz")
        self._wait_for("/api/v1/namespaces/default")

    def kill_api_server(self) -> None:
        self._kill("kube-apiserver")

    def restart_controllers(self) -> None:
        """Restart both controllers, which can stall for minutes after an API server failure."""
        for name in ("kube-scheduler", "kube-controller-manager"):
            args = self._arguments[name]
            self._kill(name)
            self._start(name, *args)

    def start_proxy(self, node: str) -> None:
        """Start kube-proxy, so that cluster IPs work in this network namespace. It needs root."""
        require("iptables")
        for name, value in PROXY_SYSCTLS.items():
            Path("/proc/sys/net/ipv4", name).write_text(value)
        network.ip([f"route add {SERVICE_RANGE} dev br0"])
        self._start(
            "kube-proxy",
            f"--kubeconfig={self.kubeconfig}",
            f"--hostname-override={node}",
            f"--cluster-cidr={network.SUBNET}0/24",
            "--proxy-mode=iptables",
            # These flags keep it from changing settings of the machine.
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
            "--oom-score-adj=0",
        )

    def request(
        self, method: str, path: str, body: object = None, token: str = ADMIN_TOKEN
    ) -> Response:
        """Send a request as the administrator. The body of a PATCH is a JSON merge patch."""
        self._tls = self._tls or ssl.create_default_context(cafile=self.ca_file)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
        connection = http.client.HTTPSConnection(CLIENT, PORT, context=self._tls, timeout=TIMEOUT_S)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return Response(response.status, response.read(), response.headers)
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Send a request that must succeed, and return its JSON."""
        response = self.request(method, path, body)
        succeeded = response.status < http.client.MULTIPLE_CHOICES
        assert succeeded, f"{method} {path}: {response.status} {response.text[:500]}"
        return response.json()

    def environment(self) -> dict[str, str]:
        """Return the environment in which a shell finds kubectl, helm and this cluster."""
        return {
            **os.environ,
            "PATH": f"{self.programs}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.kubeconfig),
            "HOME": str(self.directory),  # for the caches of both programs
        }

    def run(self, *command: str | Path, stdin: str = "", status: int = 0) -> str:
        """Run a command that must exit with status. Return its output, or a failure's errors."""
        result = subprocess.run(
            command,
            input=stdin,
            env=self.environment(),
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        assert result.returncode == status, f"{command}: {result.stdout[-3000:]}{result.stderr}"
        return result.stderr if status else result.stdout

    def kubectl(self, *args: str | Path, stdin: str = "", status: int = 0) -> str:
        return self.run("kubectl", *args, stdin=stdin, status=status)

    def helm(self, *args: str | Path, stdin: str = "", status: int = 0) -> str:
        return self.run("helm", *args, stdin=stdin, status=status)

    def token(self, namespace: str, service_account: str, **spec: object) -> str:
        """Return a new token of a service account, which is created if it does not exist.

        spec has further fields of the TokenRequest, such as audiences and boundObjectRef.
        """
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        self.request("POST", accounts, {"metadata": {"name": service_account}})
        created = self.call("POST", f"{accounts}/{service_account}/token", {"spec": spec})
        return str(created["status"]["token"])

    def add_node(self, name: str, zone: str | None, address: str) -> None:
        """Create a ready Node on which pods can be scheduled."""
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        self.call("POST", "/api/v1/nodes", {"metadata": {"name": name}})
        status = {
            "capacity": NODE_CAPACITY,
            "allocatable": NODE_CAPACITY,
            "addresses": [{"type": "InternalIP", "address": address}],
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        self.call("PATCH", f"/api/v1/nodes/{name}/status", {"status": status})
        changes = {"metadata": {"labels": labels}, "spec": {"taints": None}}
        self.call("PATCH", f"/api/v1/nodes/{name}", changes)

    def set_pod_status(self, namespace: str, name: str, ip: str | list[str], ready: bool) -> None:
        """Report a pod as running, as its kubelet would. A dual-stack pod has a list of IPs."""
        addresses = [ip] if isinstance(ip, str) else ip
        status = {
            "phase": "Running",
            "podIP": addresses[0],
            "podIPs": [{"ip": address} for address in addresses],
            "conditions": [{"type": "Ready", "status": str(ready)}],
        }
        self.call("PATCH", f"/api/v1/namespaces/{namespace}/pods/{name}/status", {"status": status})
