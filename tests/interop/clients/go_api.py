#!/usr/bin/python3
"""The tests of HashiCorp's Go module github.com/hashicorp/consul/api, as they are, with a program `consul` that is ours.

    go_api.py BIN          some tests of each kind, if they were built before: that takes a minute of both processors
    go_api.py --all BIN    build them, and run all but those that ask for what OUT_OF_SCOPE names

Their servers take ports of 127.0.0.1 without asking, so they get a network of their own, for which root is needed."""
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping

import story

ALL = '--all' in sys.argv
BINARY = os.path.abspath(sys.argv[-1])
MODULE = 'github.com/hashicorp/consul/api'
VERSIONS = 'v1.35.0', 'v1.34.5'     # the first that the Go here takes
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BUILT = os.path.join(ROOT, 'build', 'go-api')
AT_ONCE = '12'                      # a test waits two seconds for its server, whatever that does
OUT_OF_SCOPE = {
    'the service mesh': r'Connect|Peering|ConfigEntr|DiscoveryChain|HealthIngress|ExportedServices|GatewayServices|'
                        r'AssignServiceVirtualIP|SidecarService',
    'profiles of the Go program': r'Debug(Heap|Profile|Goroutine|Trace)$',
    'client agents': r'TestAPI_AgentLeave$',
    'other datacenters': r'AgentMembersOpts$',
}
# In scope all the same, though their names say otherwise.
IN_SCOPE = r'ConnectCARoots_empty$|AgentConnectCARoots_list$|ExternalConnectProxy$|DecodeConfigEntry$'
QUICK = (r'ACLToken_(CreateReadDelete|List)$|ACLBootstrap$|AgentService$|AgentChecks$|AgentMetrics$|CatalogRegistration$|'
         r'ClientPutGetDelete$|ClientTxn$|ClientTLSOptions$|EventFire$|HealthService$|LockLockUnlock$|OperatorUsage$|'
         r'PreparedQuery$|SemaphoreAcquireRelease$|SessionCreateRenewDestroy$|Snapshot$|KeyPrefixWatch$|ServiceWatch$')


def run(args: list[str], cwd: str, env: Mapping[str, str] | None = None, stdout: int | None = subprocess.PIPE) -> subprocess.CompletedProcess[str]:
    return subprocess.run(args, cwd=cwd, env=env, text=True, stdin=subprocess.DEVNULL, stdout=stdout,
                          stderr=subprocess.STDOUT, check=False)


def download(go: str, env: dict[str, str], folder: str) -> str:
    """The module's sources; their path."""
    why = ''
    with open(os.path.join(folder, 'go.mod'), 'w', encoding='utf-8') as f:
        f.write('module none\n')
    for version in VERSIONS:
        got = run([go, 'mod', 'download', '-json', f'{MODULE}@{version}'], folder, env)
        if path := re.search(r'"Dir": "(.*)"', got.stdout):
            return path[1]
        error = re.search(r'"Error": "(.*)"', got.stdout)
        why = why or ' '.join((error[1] if error else got.stdout).split())[:200]
    story.skip('go-api', f'no version of the module can be had: {why}')
    raise AssertionError


def build() -> None:
    go = shutil.which('go')
    if go is None:
        story.skip('go-api', 'Go is not installed')
        return
    with tempfile.TemporaryDirectory(dir=story.DIR) as folder:
        env = dict(os.environ, GOMODCACHE=folder + '/modules', GOCACHE=folder + '/cache', GOTMPDIR=folder, GOTOOLCHAIN='local',
                   GOFLAGS='-modcacherw')
        source = folder + '/api'
        shutil.copytree(download(go, env, folder), source)
        os.makedirs(BUILT, exist_ok=True)
        for package in 'api', 'watch':
            made = run([go, 'test', '-vet=off', '-ldflags=-s -w', '-c', '-o', f'{folder}/{package}.test',
                        '.' if package == 'api' else './watch'], source, env)
            assert made.returncode == 0, made.stdout[-600:]
            shutil.copy(f'{folder}/{package}.test', f'{BUILT}/{package}.test')


def certificates(folder: str) -> None:
    """What the tests look for in a folder beside that of the module, which is not part of it."""
    def tls(*args: str) -> None:
        made = run([BINARY, 'tls', *args], folder)
        assert made.returncode == 0, made.stdout
    tls('ca', 'create')
    tls('cert', 'create', '-server', '-additional-dnsname=consul.test')
    tls('cert', 'create', '-client')
    for place, name, source in (('client_certs', 'server', 'dc1-server-consul-0'), ('client_certs', 'client', 'dc1-client-consul-0'),
                                ('hostname', 'Alice', 'dc1-client-consul-0')):
        os.makedirs(f'{folder}/test/{place}', exist_ok=True)
        shutil.copy(f'{folder}/{source}.pem', f'{folder}/test/{place}/{name}.crt')
        shutil.copy(f'{folder}/{source}-key.pem', f'{folder}/test/{place}/{name}.key')
    os.mkdir(folder + '/test/ca_path')
    for copy in 'client_certs/rootca', 'hostname/CertAuth', 'ca_path/one':
        shutil.copy(folder + '/consul-agent-ca.pem', f'{folder}/test/{copy}.crt')


def wanted(names: list[str]) -> list[str]:
    beyond = '|'.join(OUT_OF_SCOPE.values())
    return [n for n in names if (re.search(QUICK, n) if not ALL else re.search(IN_SCOPE, n) or not re.search(beyond, n))]


def results(package: str, folder: str, tests: list[str], log: str) -> dict[str, str]:
    """Run them side by side: each test starts a server, or two, and prints its result."""
    env = dict(os.environ, PATH=f'{folder}/bin:{os.environ["PATH"]}', TMPDIR=folder)
    with open(log, 'w', encoding='utf-8') as out:
        run(['unshare', '-n', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh', f'{BUILT}/{package}.test', '-test.v',
             '-test.parallel', AT_ONCE, '-test.run', f'^({"|".join(tests)})$'], f'{folder}/{package}', env, out.fileno())
    with open(log, encoding='utf-8', errors='replace') as f:
        return {name: how for how, name in re.findall(r'^--- (\w+): (\w+) \(', f.read(), re.MULTILINE)}


def play(package: str, folder: str) -> None:
    os.makedirs(f'{folder}/{package}', exist_ok=True)
    tests = wanted(run([f'{BUILT}/{package}.test', '-test.list', '.'], folder).stdout.split())
    assert tests, f'{package}.test has no tests'
    log = os.path.join(story.LOGS, f'go-api-{package}')
    got = results(package, folder, tests, log + '.log')
    for name in tests:
        how = got.get(name, 'no result')
        TOLD.failed += how != 'PASS'
        print(f'ok   go-api: {name}' if how == 'PASS' else f'FAIL go-api: {name}: {how}, see {log}.log', flush=True)


TOLD = story.Story('go-api')


def main() -> None:
    if run(['unshare', '-n', 'true'], '/').returncode != 0:
        story.skip('go-api', 'there can be no network of its own')
    if ALL:
        TOLD.step('they are built', build, vital=True)
    elif not os.path.exists(f'{BUILT}/watch.test'):
        story.skip('go-api', 'its tests are not built: make test-all does that')
    with tempfile.TemporaryDirectory(dir=story.DIR) as folder:
        os.mkdir(folder + '/bin')
        os.symlink(BINARY, folder + '/bin/consul')
        certificates(folder)
        for package in 'api', 'watch':
            play(package, folder)
    TOLD.end()


if __name__ == '__main__':
    main()
