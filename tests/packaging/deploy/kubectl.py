"""The kubectl commands of docs/guides/kubernetes.md, as far as it has them, for the pods that are played here."""
from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from typing import Any

import yaml

PAGE = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'docs', 'guides', 'kubernetes.md')


def page() -> str:
    with open(PAGE, encoding='utf-8') as f:
        return f.read()


def steps(behind: str) -> list[str]:
    """The first block of commands behind this text."""
    block = re.search(r'(?:^    .+\n)+', page().split(behind, 1)[1], re.MULTILINE)
    assert block, behind
    return [line.partition(' #')[0].strip() for line in block[0].splitlines()]


class Kubectl:
    def __init__(self, world: Any, sts: Any) -> None:
        self.world, self.sts = world, sts
        self.claims: set[int] = set()  # those that go with their pods
        self.ended: int | None = None  # the status of the pod `recover`

    def run(self, line: str) -> None:
        program, verb, *words = shlex.split(line)
        assert program == 'kubectl', line
        names = [w for w in words if not w.startswith('-')]
        flags = dict(w.lstrip('-').partition('=')[::2] for w in words if w.startswith('-'))
        getattr(self, verb)(names, flags)

    @staticmethod
    def ordinal(name: str) -> int:
        return int(name.rpartition('-')[2])

    def scale(self, names: list[str], flags: dict[str, str]) -> None:
        assert names == ['statefulset', self.sts.template.name], names
        self.sts.scale(int(flags['replicas']))

    def patch(self, names: list[str], flags: dict[str, str]) -> None:
        """Of the ConfigMap: a pod reads it when it is made."""
        kind, name, text = names
        assert (kind, name) == ('configmap', self.sts.template.name), names
        self.sts.template.servers = yaml.safe_load(text)['data']['servers']

    def delete(self, names: list[str], flags: dict[str, str]) -> None:
        kind, *names = names
        if names == ['recover']:
            assert self.ended is not None
            return
        for i in map(self.ordinal, names):
            if kind == 'pod':
                self.sts.delete(i, wipe=shutil.rmtree if i in self.claims else None)
            elif flags.get('wait') == 'false' and i in self.sts.pods:  # it goes when its pod does
                self.claims.add(i)
            else:
                self.until(f'{i} has ended', lambda i=i: i not in self.sts.pods)
                shutil.rmtree(os.path.join(self.world.dir, 'volumes', f'{self.sts.template.name}-{i}'))

    def wait(self, names: list[str], flags: dict[str, str]) -> None:
        limit = float(flags.get('timeout', '30s').removesuffix('s'))
        name = names[-1].removeprefix('pod/')
        self.until(f'{names} {flags}', lambda: self.ended == 0 if name == 'recover' else self.ordinal(name) not in self.sts.pods, limit)

    @staticmethod
    def until(what: str, test: Callable[[], bool], limit: float = 60) -> None:
        end = time.monotonic() + limit
        while not test():
            assert time.monotonic() < end, f'kubectl waits in vain: {what}'
            time.sleep(0.05)

    def apply(self, names: list[str], flags: dict[str, str]) -> None:
        """The pod that the page has under this name, run to its end."""
        text = re.search(rf'```yaml\n# {re.escape(names[0])}\n(.*?)```', page(), re.DOTALL)
        assert text, names
        spec = yaml.safe_load(text[1])['spec']
        pod, user = spec['containers'][0], str(spec['securityContext']['runAsUser'])
        claim = spec['volumes'][0]['persistentVolumeClaim']['claimName'].removeprefix('data-')
        place = os.path.join(self.world.dir, 'volumes', claim)
        args = [a.replace(pod['volumeMounts'][0]['mountPath'], place) for a in pod['args']]
        done = subprocess.run(['setpriv', '--reuid', user, '--regid', user, '--clear-groups', self.world.binary, *args],
                              capture_output=True, text=True, check=False)
        self.ended = done.returncode
        assert self.ended == 0, done.stdout + done.stderr
