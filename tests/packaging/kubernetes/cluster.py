"""A Kubernetes cluster as a user of the chart sees it. conftest.py offers it as "kube"."""

import base64
import json
import re
import shlex
import time
from contextlib import contextmanager

from tests.packaging.deploy.shipped import DEPLOY
from tests.packaging.kubernetes.load import Load
from tests.support.harness import ROOT, until

CHART = DEPLOY / "helm/rollcall"
GUIDE = ROOT / "docs/guides/kubernetes.md"
TIMEOUT_S = 240
OBSERVATION_S = 15  # longer than a working pod needs to become ready
COMMANDS = r"((?:^    [^\n]+\n)+)"  # an indented block
LEADER = "/v1/status/leader"


def code_block(text, pattern):
    return re.search(pattern, GUIDE.read_text().split(text, 1)[1], re.MULTILINE | re.DOTALL)[1]


class Cluster:
    """The release and its namespace have the names of the guide: rollcall and default."""

    def __init__(self, plane, kubelet, dns, directory):
        self.plane, self.kubelet, self.dns, self.directory = plane, kubelet, dns, directory
        self.kubectl, self.helm_program, self.load = plane.kubectl, plane.programs / "helm", None
        directory.mkdir()
        (directory / "deploy").symlink_to(DEPLOY)

    def helm(self, *args, **options):
        return self.plane.run(self.helm_program, *args, **options)

    def install(self, values=None, chart=CHART):
        """Install the chart, and return its notes."""
        return self.helm("install", "rollcall", chart, "-f", "-", stdin=json.dumps(values or {}))

    def upgrade(self, values=None, chart=CHART, status=0):
        command = ["upgrade", "rollcall", chart, "--reuse-values", "-f", "-"]
        return self.helm(*command, stdin=json.dumps(values or {}), status=status)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def names(self, kind):
        return sorted(item["metadata"]["name"] for item in self.get(kind)["items"])

    def shell(self, script):
        """Run commands in a directory that has deploy/, and return their output."""
        path = f"{self.kubelet.image('rollcall')}:{self.helm_program.parent}"
        return self.plane.run("bash", "-ec", f"cd {self.directory}; PATH={path}:$PATH\n{script}")

    def follow(self, commands):
        """Run commands. The simulated kubelet has no API, so `kubectl exec` is done here."""
        output = ""
        for line in commands.replace("\\\n", "").strip().splitlines():
            if match := re.match(r" *kubectl (?:-n \S+ )?exec (\S+) -- (.*)", line):
                kind, _, name = match[1].rpartition("/")
                pod = self.kubelet.running(name)[0] if kind else self.server(name)
                result = pod.exec(*shlex.split(match[2]))
                assert result.returncode == 0, result.stderr
                output += result.stdout
            else:
                output += self.shell(line)
        return output

    def follow_guide(self, text):
        """Run the first block of commands after this text."""
        return self.follow(code_block(text, COMMANDS))

    def apply_secret(self, name, files):
        """Create or replace a Secret. files maps each key to bytes."""
        data = {key: base64.b64encode(content).decode() for key, content in files.items()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(secret))

    def servers(self):
        return self.kubelet.running("rollcall")

    def agents(self):
        return self.kubelet.running("rollcall-client")

    def server(self, name):
        return until(f"the pod {name}", lambda: [p for p in self.servers() if p.name == name])[0]

    def wait_rolled_out(self, name="rollcall", namespace="default"):
        """Wait until exactly the wanted servers run, updated and ready."""
        path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"

        def rolled_out():
            found, pods = self.plane.call("GET", path), self.servers()
            status, wanted = found["status"], found["spec"]["replicas"]
            counts = {
                status.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")
            }
            observed = status.get("observedGeneration") == found["metadata"]["generation"]
            return observed and {*counts, len(pods)} == {wanted} and all(p.ready for p in pods)

        until("the rollout of the servers", rolled_out, TIMEOUT_S, 0.3)

    def wait_agents(self):
        self.kubectl("rollout", "status", "daemonset/rollcall-client", f"--timeout={TIMEOUT_S}s")

    def start_load(self):
        """Wait for the servers, and start clients that write through the Service."""
        self.wait_rolled_out()
        address = self.get("service", "rollcall")["spec"]["clusterIP"]
        self.load = Load(address, self.servers()[0].management_token())
        until("the first write", lambda: self.load.writes)

    @contextmanager
    def step(self, description):
        """Wait until the change in the block is rolled out, and print its effect on clients."""
        self.load.reset_statistics()
        yield
        self.wait_rolled_out()
        print(f"{description}: {self.load.summary()}")

    def delete_servers(self, *ordinals, force=False, wipe=(), hold=()):
        """Delete pods, and the claims of those in wipe. Those in hold do not run again yet."""
        pods = [self.server(f"rollcall-{ordinal}") for ordinal in ordinals]
        self.kubelet.held |= {f"rollcall-{ordinal}" for ordinal in hold}
        for ordinal in wipe:
            self.kubectl("delete", "pvc", f"data-rollcall-{ordinal}", "--wait=false")
        flags = ["--force", "--grace-period=0"] if force else []
        self.kubectl("delete", "pod", *(pod.name for pod in pods), *flags)
        for pod in pods:
            pod.join()

    def assert_one_complete_cluster(self):
        self.load.stop()
        pods = self.servers()
        addresses = sorted(f"{pod.address}:8300" for pod in pods)

        def knows_members(pod):
            peers, nodes = pod.get("/v1/status/peers") or [], pod.get("/v1/catalog/nodes") or []
            return sorted(peers) == addresses and len(nodes) == len(pods) + len(self.agents())

        until("exactly the pods to be members", lambda: all(map(knows_members, pods)), TIMEOUT_S)
        for pod in pods:
            assert not self.load.lost_keys(pod), f"{pod.name} lacks acknowledged writes"

    @contextmanager
    def faulty_update(self, pods):
        """Check that the update in the block replaces one of pods(), which stays unready."""
        before = set(pods())
        yield
        [replacement] = until("the first new pod", lambda: set(pods()) - before, TIMEOUT_S)
        time.sleep(OBSERVATION_S)  # the update must not continue during this time
        assert set(pods()) - before == {replacement}
        assert {pod for pod in pods() if not pod.ready} == {replacement}
