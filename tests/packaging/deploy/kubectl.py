"""Runs the kubectl commands of docs/guides/kubernetes.md against the simulated StatefulSet."""

import re
import shlex
import shutil

from tests.packaging.deploy.kubelet import as_user
from tests.packaging.deploy.shipped import load_yaml, run
from tests.support.harness import ROOT, until

GUIDE = ROOT / "docs/guides/kubernetes.md"


def follow_guide(stateful_set, text):
    """Run the first block of commands after this text."""
    block = re.search(r"(?:^    .+\n)+", GUIDE.read_text().split(text, 1)[1], re.MULTILINE)[0]
    kubectl = Kubectl(stateful_set)
    for line in block.splitlines():
        program, verb, *words = shlex.split(line.partition(" #")[0])
        assert program == "kubectl", line
        names = [word for word in words if not word.startswith("-")]
        flags = dict(word.lstrip("-").partition("=")[::2] for word in words if word.startswith("-"))
        getattr(kubectl, verb)(names, flags)


def ordinal_of(name):
    return int(name.rpartition("-")[2])


class Kubectl:
    """Each method is a subcommand."""

    def __init__(self, stateful_set):
        self.set, self.name, self.node = stateful_set, stateful_set.template.name, stateful_set.node
        self.deleted_claims = set()  # these volumes are removed with their pods
        self.recovered = False

    def scale(self, names, flags):
        assert names == ["statefulset", self.name], names
        self.set.scale(int(flags["replicas"]))

    def patch(self, names, flags):
        """Patch the ConfigMap. A pod reads it when it is created."""
        kind, name, text = names
        assert (kind, name) == ("configmap", self.name), names
        self.set.template.servers = load_yaml(text)[0]["data"]["servers"]

    def delete(self, names, flags):
        kind, *names = names
        if names == ["recover"]:
            assert self.recovered, "the recovery pod does not exist"
            return
        for ordinal in map(ordinal_of, names):
            if kind == "pod":
                self.set.delete(ordinal, wipe={ordinal} & self.deleted_claims)
            elif flags.get("wait") == "false" and ordinal in self.set.pods:
                self.deleted_claims.add(ordinal)
            else:
                until(f"the deletion of pod {ordinal}", lambda n=ordinal: n not in self.set.pods)
                shutil.rmtree(self.node.volume(f"{self.name}-{ordinal}"))

    def wait(self, names, flags):
        name = names[-1].removeprefix("pod/")
        if name == "recover":
            assert self.recovered, "the recovery pod does not exist"
            return
        timeout_s = float(flags.get("timeout", "30s").removesuffix("s"))
        until(f"the deletion of {name}", lambda: ordinal_of(name) not in self.set.pods, timeout_s)

    def apply(self, names, flags):
        """Run the pod that the guide defines in the named file, until it exits."""
        pattern = rf"```yaml\n# {re.escape(names[0])}\n(.*?)```"
        spec = load_yaml(re.search(pattern, GUIDE.read_text(), re.DOTALL)[1])[0]["spec"]
        container, claim = spec["containers"][0], spec["volumes"][0]["persistentVolumeClaim"]
        volume = str(self.node.volume(claim["claimName"].removeprefix("data-")))
        mount = container["volumeMounts"][0]["mountPath"]
        args = [arg.replace(mount, volume) for arg in container["args"]]
        run(*as_user(spec["securityContext"]["runAsUser"]), self.node.binary, *args)
        self.recovered = True
