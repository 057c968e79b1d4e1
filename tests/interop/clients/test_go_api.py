"""The unmodified tests of github.com/hashicorp/consul/api, with Rollcall as the program `consul`.

Their servers use ports of 127.0.0.1 without reserving them, so they run in a network namespace.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.harness import ROOT

pytestmark = [pytest.mark.long, pytest.mark.release]

MODULE = "github.com/hashicorp/consul/api"
VERSIONS = ("v1.35.0", "v1.34.5")  # the first that the installed Go supports is used
PACKAGES = {"api": ".", "watch": "./watch"}
BUILD_DIR = ROOT / "build/go-api"
LOG_DIR = ROOT / "build/clients"
PARALLEL = 12  # each test sleeps for two seconds while its server starts
OUT_OF_SCOPE = {
    "service mesh": "Connect|Peering|ConfigEntr|DiscoveryChain|HealthIngress|ExportedServices|"
    "GatewayServices|AssignServiceVirtualIP|SidecarService",
    "Go profiles": "Debug(Heap|Profile|Goroutine|Trace)$",
    "other datacenters": "AgentMembersOpts$",
}
# These match OUT_OF_SCOPE only by name.
IN_SCOPE = "(ConnectCARoots_empty|AgentConnectCARoots_list|ExternalConnectProxy|DecodeConfigEntry)$"
# These cannot pass with a client agent in front of the server, because of what they expect.
NEED_A_SERVER = {
    "a single node": "(ACLBootstrap|AgentMembers|AgentLeave|CatalogNodes(_Filter)?|NodesWatch)$",
    "the service consul on the agent's node": "CatalogNode(ServiceList)?$",
    "the agent in the Raft configuration": "OperatorAutopilot(ServerHealth|State)$|"
    "OperatorRaft(RemovePeerBy|LeaderTransfer)",
}
SAMPLE = (
    "(ACLToken_(CreateReadDelete|List)|ACLBootstrap|AgentService|AgentChecks|AgentLeave|AgentMetrics|"
    "CatalogRegistration|ClientPutGetDelete|ClientTxn|ClientTLSOptions|EventFire|HealthService|"
    "LockLockUnlock|OperatorUsage|PreparedQuery|SemaphoreAcquireRelease|SessionCreateRenewDestroy|"
    "Snapshot|KeyPrefixWatch|ServiceWatch)$"
)


def run(args, cwd, env=None):
    return subprocess.run(
        args,
        cwd=cwd,
        env={**os.environ, **(env or {})},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
        check=False,
    )


def download(directory, env):
    """Download the module, and return the path of its sources."""
    (directory / "go.mod").write_text("module none\n")
    errors = []
    for version in VERSIONS:
        output = run(["go", "mod", "download", "-json", f"{MODULE}@{version}"], directory, env)
        if path := re.search(r'"Dir": "(.*)"', output.stdout):
            return path[1]
        error = re.search(r'"Error": "(.*)"', output.stdout)
        errors.append(" ".join((error[1] if error else output.stdout).split()))
    pytest.skip(f"cannot download the module: {errors[0][:200]}")


@pytest.fixture(scope="module", autouse=True)
def require_namespaces():
    if run(["unshare", "-n", "true"], "/").returncode != 0:
        pytest.skip("a network namespace requires root")


@pytest.fixture(scope="module")
def built_tests(tmp_path_factory):
    """Build the test programs into BUILD_DIR. That takes a minute on two cores."""
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    directory = tmp_path_factory.mktemp("go")
    env = {
        "GOMODCACHE": str(directory / "modules"),
        "GOCACHE": str(directory / "cache"),
        "GOTMPDIR": str(directory),
        "GOTOOLCHAIN": "local",
        "GOFLAGS": "-modcacherw",
    }
    try:
        source = shutil.copytree(download(directory, env), directory / "api")
        BUILD_DIR.mkdir(parents=True, exist_ok=True)
        for name, path in PACKAGES.items():
            program = directory / f"{name}.test"
            command = ["go", "test", "-vet=off", "-ldflags=-s -w", "-c", "-o", program, path]
            result = run(command, source, env)
            assert result.returncode == 0, result.stdout[-2000:]
            shutil.copy(program, BUILD_DIR)
    finally:
        shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def directory():
    """A temporary directory. The path of tmp_path is too long for the tests' Unix sockets."""
    with tempfile.TemporaryDirectory(prefix="go-api-", dir="/tmp") as path:
        yield Path(path)


def create_certificates(binary, directory):
    """Create the files that the tests expect in ../test, which is not part of the module."""
    for args in (
        "ca create",
        "cert create -server -additional-dnsname=consul.test",
        "cert create -client",
    ):
        result = run([binary, "tls", *args.split()], directory)
        assert result.returncode == 0, result.stdout
    for name in ("client_certs", "hostname", "ca_path"):
        (directory / "test" / name).mkdir(parents=True)
    pairs = {
        "client_certs/server": "server",
        "client_certs/client": "client",
        "hostname/Alice": "client",
    }
    for name, kind in pairs.items():
        shutil.copy(directory / f"dc1-{kind}-consul-0.pem", directory / f"test/{name}.crt")
        shutil.copy(directory / f"dc1-{kind}-consul-0-key.pem", directory / f"test/{name}.key")
    for name in ("client_certs/rootca", "hostname/CertAuth", "ca_path/one"):
        shutil.copy(directory / "consul-agent-ca.pem", directory / f"test/{name}.crt")


def run_go_tests(binary, directory, package, is_selected, timeout_s, client_agent=False):
    program = BUILD_DIR / f"{package}.test"
    names = list(filter(is_selected, run([program, "-test.list", "."], directory).stdout.split()))
    assert names, f"{program} has no tests"
    for name in ("bin", package):
        (directory / name).mkdir()
    wrapper = Path(__file__).with_name("consul-with-client-agent")
    (directory / "bin/consul").symlink_to(wrapper if client_agent else binary)
    create_certificates(binary, directory)

    # The PID namespace stops the servers of a test program that times out.
    limit = ["timeout", "-s", "KILL", os.environ.get("CLIENT_SECONDS", str(timeout_s))]
    isolate = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    loopback = ["sh", "-c", 'ip link set lo up && "$@"', "sh"]
    options = ["-test.v", f"-test.parallel={PARALLEL}", f"-test.run=^({'|'.join(names)})$"]
    env = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "TMPDIR": str(directory)}
    env["ROLLCALL"] = str(binary)
    command = [*limit, *isolate, *loopback, program, *options]
    output = run(command, directory / package, env).stdout
    LOG_DIR.mkdir(parents=True, exist_ok=True)
    log = LOG_DIR / f"go-api-{package}{'-client-agent' if client_agent else ''}.log"
    log.write_text(output)

    passed = re.findall(r"^--- PASS: (\w+) \(", output, re.MULTILINE)
    print(f"{package}: {len(passed)} of {len(names)} Go tests passed")
    failed = [name for name in names if name not in passed]
    assert not failed, f"{', '.join(failed)} did not pass; see {log}"


def is_in_scope(name):
    return re.search(IN_SCOPE, name) or not re.search("|".join(OUT_OF_SCOPE.values()), name)


@pytest.mark.extra
@pytest.mark.parametrize("package", PACKAGES)
def test_all_go_tests_in_scope(built_tests, binary, directory, package):
    run_go_tests(binary, directory, package, is_in_scope, timeout_s=1500)


@pytest.mark.extra
@pytest.mark.parametrize("package", PACKAGES)
def test_go_tests_through_a_client_agent(built_tests, binary, directory, package):
    def applies(name):
        return is_in_scope(name) and not re.search("|".join(NEED_A_SERVER.values()), name)

    run_go_tests(binary, directory, package, applies, timeout_s=1500, client_agent=True)


@pytest.mark.parametrize("package", PACKAGES)
def test_sample_of_go_tests(binary, directory, package):
    if not (BUILD_DIR / "watch.test").exists():
        pytest.skip("the Go tests are not built: make test-all builds them")
    run_go_tests(binary, directory, package, re.compile(SAMPLE).search, timeout_s=150)
