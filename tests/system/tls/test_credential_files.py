"""Every long-running process uses the current contents of its credential files.

The table has a row for each process, each of its files, and each way to replace a file. The ci
level has one way for each process and file, and the long level has the other ways.
"""

import contextlib
import itertools
import os
import subprocess
import uuid
from pathlib import Path

import pytest

from tests.support.gauges import blocked_queries
from tests.support.harness import FAULT_REPORT, ROOT, TIMEOUT_S, until
from tests.support.ports import free_ports
from tests.system.cli.background import background_command
from tests.system.kubernetes.recorded_api import RecordedApi
from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.routes.fake_apisix import FakeApisix
from tests.system.tls.credential_files import (
    CA_FILE,
    CA_KINDS,
    CA_PATH,
    NEW,
    OLD,
    PAIR,
    SYSTEM_CAS,
    TOKEN,
    TOKENS,
    Generations,
    Volume,
    half_replaced,
    obeying_file_modes,
    other_key_type,
    swapped,
    unreadable,
    ways_for,
)
from tests.system.tls.credential_peers import Proxy, Visitor

pytestmark = pytest.mark.parallel(4)

WARNING = "keeping the previous"
LOCK_FLAGS = 0x2DDCCBC058A50C18


@pytest.fixture(scope="session")
def generations(release_binary, tmp_path_factory):
    return Generations(release_binary, tmp_path_factory.mktemp("generations"))


class Scene(contextlib.ExitStack):
    """The files and processes of one row. `log` is the path of the tested process's output."""

    def __init__(self, server, generations, directory, kind, way):
        super().__init__()
        self.server, self.generations = server, generations
        self.directory, self.kind = directory, kind
        self.prefix = obeying_file_modes() if way is unreadable else []
        self.log = self.process = None
        ca_kind = kind if kind in CA_KINDS else CA_FILE
        self.volumes = {}
        for each in (TOKEN, PAIR, ca_kind):
            # Unless the CA is under test, the process trusts both CAs from the start.
            contents = generations.contents(each, NEW if each == ca_kind != kind else OLD)
            self.volumes[each] = Volume(directory / each, contents, linked=way is swapped)
        self.token = str(directory / TOKEN / "token")
        self.cert, self.key = (str(directory / PAIR / name) for name in ("cert.pem", "key.pem"))
        self.ca = str(directory / ca_kind / "ca.pem")
        self.env = {"SSL_CERT_FILE": self.ca} if kind == SYSTEM_CAS else {}
        self.ca_settings = {
            CA_FILE: {"ca_file": self.ca},
            CA_PATH: {"ca_path": str(directory / CA_PATH)},
            SYSTEM_CAS: {},
        }[ca_kind]
        self.tls = {**self.ca_settings, "cert_file": self.cert, "key_file": self.key}

    def proxy(self, port, **options):
        return self.enter_context(Proxy(self.generations, port, **options))

    def agent(self, **options):
        agent = self.server(prefix=self.prefix, env=self.env, **options)
        self.log, self.process = agent.log_path, agent.process
        return agent

    def run(self, node, *args, program=None, stdin=subprocess.DEVNULL):
        self.log = self.directory / "command.log"
        environment = {**node.cli_env(), **self.env}
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*self.prefix, program or node.binary, *args],
                env=environment,
                cwd=self.directory,
                stdin=stdin,
                stdout=log,
                stderr=log,
            )
        self.callback(self.stop_command)

    def stop_command(self):
        self.process.kill()
        self.process.wait()
        print(self.output()[-3000:])
        assert not FAULT_REPORT.search(self.output())

    def run_through_proxy(self, command, *args):
        """Start a command that reaches its server through a proxy, and return the proxy."""
        node = self.server()
        proxy = self.proxy(node.http_port)
        flags = [f"-{name.replace('_', '-')}={path}" for name, path in self.ca_settings.items()]
        flags += [f"-client-cert={self.cert}", f"-client-key={self.key}"]
        flags += [f"-token-file={self.token}", f"-http-addr={proxy.url}"]
        self.run(node, *command.split(), *flags, *args)
        return proxy

    def kubernetes(self):
        return self.enter_context(contextlib.closing(RecordedApi()))

    def apisix(self):
        apisix = self.enter_context(FakeApisix())
        apisix.admin_key = TOKENS[OLD]
        return apisix

    def output(self):
        return self.log.read_text(errors="replace")


# Each of the following functions starts a process, and returns the peer that observes it.


def routes_render(scene):
    flags = ["-watch", "-out=routes.conf"]
    return scene.run_through_proxy("routes render", *flags, "nginx")


def routes_sync_to_agent(scene):
    scene.env["ROLLCALL_ADMIN_KEY"] = FakeApisix.admin_key
    apisix = scene.enter_context(FakeApisix())
    return scene.run_through_proxy("routes sync apisix", f"-admin-url={apisix.admin_url}")


def routes_sync_to_gateway(scene):
    proxy = scene.proxy(scene.apisix().server.server_port)
    flags = [f"-admin-url={proxy.url}", f"-admin-key-file={scene.token}", "-scan-interval=1s"]
    flags += [f"-admin-client-cert={scene.cert}", f"-admin-client-key={scene.key}"]
    flags += [f"-admin-ca-file={scene.ca}"] if scene.ca_settings else []
    scene.run(scene.server(), "routes", "sync", "apisix", *flags)
    return proxy


def kubernetes_sync_to_agent(scene):
    return scene.run_through_proxy("kubernetes sync", "-cluster=test", *scene.kubernetes().flags)


def kubernetes_sync_to_api_server(scene):
    proxy = scene.proxy(scene.kubernetes().server_port)
    flags = [f"-kubernetes-url={proxy.url}", f"-kubernetes-token-file={scene.token}"]
    flags += [f"-kubernetes-ca-file={scene.ca}"]
    scene.run(scene.server(), "kubernetes", "sync", "-cluster=test", *flags)
    return proxy


def watch(scene):
    return scene.run_through_proxy("watch", "-type=key", "-key=a", "true")


def lock(scene):
    return scene.run_through_proxy("lock", "locks/a", "sleep", "600")


def run(scene):
    return scene.run_through_proxy("run", "-name=web", "-port=1", "--", "sleep", "600")


def feed(scene):
    proxy = scene.run_through_proxy("feed")
    until("the start of the feed", lambda: '"Index"' in scene.output())
    return proxy


def snapshot_agent(scene):
    return scene.run_through_proxy("snapshot agent", "-interval=500ms", "-retain=1")


def follow(scene):
    consul = scene.enter_context(ConsulStandIn(scene.directory / "fence", "plain"))
    node, proxy = scene.agent(), scene.proxy(consul.server_port)
    flags = [f"-consul-client-cert={scene.cert}", f"-consul-client-key={scene.key}"]
    node.output("follow", f"-consul-ca-file={scene.ca}", *flags, proxy.url)
    return node, proxy


def migration_mirror(scene):
    _, proxy = follow(scene)
    proxy.marker = b"User-Agent: rollcall"
    return proxy


def migration_forwarding(scene):
    node, proxy = follow(scene)
    proxy.marker = b"Host: localhost\r\n\r\n"
    pauses = itertools.cycle(range(5))  # the proxy closes only an idle connection
    proxy.poke = lambda: next(pauses) or node.request("PUT", "/v1/kv/a", "1")
    return proxy


def https_listener(scene, **config):
    [port] = free_ports(1)
    tls = {"https": {**scene.tls, "verify_incoming": True}}
    scene.agent(config={"ports": {"https": port}, "tls": tls, **config})
    return Visitor(scene.generations, port)


def client_agent_https_listener(scene):
    join = [scene.server().server_address]
    return https_listener(scene, server=None, bootstrap_expect=None, retry_join=join)


def server_port(scene):
    node = scene.agent(config={"tls": {"internal_rpc": scene.tls}})
    return Visitor(scene.generations, node.server_port)


def health_check(scene):
    proxy = scene.proxy(scene.apisix().server.server_port)
    config = {"check": {"name": "web", "interval": "200ms", "http": proxy.url}}
    if scene.kind != SYSTEM_CAS:
        config |= {"enable_agent_tls_for_checks": True, "tls": {"internal_rpc": scene.tls}}
    scene.agent(config=config)
    return proxy


def watch_handler(scene):
    proxy = scene.proxy(scene.apisix().server.server_port)
    handler = {"handler_type": "http", "http_handler_config": {"path": proxy.url, "method": "PUT"}}
    node = scene.agent(config={"watches": [{"type": "key", "key": "a", **handler}]})
    proxy.poke = lambda: node.put("/v1/kv/a", str(uuid.uuid4()))
    return proxy


def c_library(scene):
    node = scene.server()
    proxy = scene.proxy(node.http_port)
    names = {"ca_file": "CACERT", "ca_path": "CAPATH"}
    variables = {names[name]: path for name, path in scene.ca_settings.items()}
    variables |= {"CLIENT_CERT": scene.cert, "CLIENT_KEY": scene.key}
    variables |= {"HTTP_TOKEN_FILE": scene.token, "HTTP_ADDR": proxy.url}
    scene.env |= {f"ROLLCALL_{name}": value for name, value in variables.items()}
    program = ROOT / "build/client-lifecycle"
    scene.run(node, "serve", "600000", program=program, stdin=subprocess.PIPE)
    reports = scene.enter_context(scene.process.stdin)
    pauses = itertools.cycle(range(5))  # the proxy closes only an idle connection
    proxy.poke = lambda: next(pauses) or os.write(reports.fileno(), b"passing\n")
    return proxy


AGENT_API_FILES = [TOKEN, PAIR, CA_FILE, CA_PATH]
PROCESSES = {
    routes_render: [*AGENT_API_FILES, SYSTEM_CAS],
    routes_sync_to_agent: AGENT_API_FILES,
    routes_sync_to_gateway: [TOKEN, PAIR, CA_FILE, SYSTEM_CAS],
    kubernetes_sync_to_agent: AGENT_API_FILES,
    kubernetes_sync_to_api_server: [TOKEN, CA_FILE],
    watch: AGENT_API_FILES,
    lock: AGENT_API_FILES,
    feed: AGENT_API_FILES,
    snapshot_agent: AGENT_API_FILES,
    migration_mirror: [PAIR, CA_FILE],
    migration_forwarding: [PAIR, CA_FILE],
    https_listener: [PAIR, CA_FILE, CA_PATH],
    client_agent_https_listener: [PAIR, CA_FILE, CA_PATH],
    server_port: [PAIR],
    health_check: [PAIR, CA_FILE, CA_PATH, SYSTEM_CAS],
    watch_handler: [SYSTEM_CAS],
    c_library: [*AGENT_API_FILES, SYSTEM_CAS],
    run: [TOKEN, PAIR, CA_FILE],
}
# These processes read the files for one client, so they must report a problem exactly once.
SINGLE_CLIENT = {routes_render, routes_sync_to_agent, routes_sync_to_gateway, watch, snapshot_agent}
QUICK_ROWS = {
    (routes_render, PAIR, swapped),
    (routes_render, CA_PATH, half_replaced),
    (watch, TOKEN, half_replaced),
    (watch, PAIR, other_key_type),
    (routes_sync_to_gateway, TOKEN, swapped),
    (kubernetes_sync_to_agent, TOKEN, swapped),
}


def rows():
    files = [(process, kind) for process, kinds in PROCESSES.items() for kind in kinds]
    for position, (process, kind) in enumerate(files):
        ways = ways_for(kind)
        for way in ways:
            is_ci = way is ways[position % len(ways)] and process is not run  # it polls slowly
            mark = pytest.mark.ci if is_ci else pytest.mark.long
            marks = [] if (process, kind, way) in QUICK_ROWS else [mark]
            name = f"{process.__name__}-{kind}-{way.__name__}"
            yield pytest.param(process, kind, way, marks=marks, id=name)


@pytest.fixture
def scene(server, generations, tmp_path, kind, way):
    with Scene(server, generations, tmp_path, kind, way) as created:
        yield created


@pytest.mark.parametrize(("process", "kind", "way"), list(rows()))
def test_replaced_file_is_used(scene, generations, process, kind, way):
    peer = process(scene)
    peer.wait_for(kind, OLD)
    assert WARNING not in scene.output()

    def has_warned():
        peer.poke()
        return WARNING in scene.output()

    for _ in way(scene.volumes[kind], generations.contents(kind, NEW), generations):
        until("a warning", has_warned, interval_s=0.1)
        peer.wait_for(kind, OLD)
        peer.wait_for(kind, OLD)
        # A pair becomes unreadable in two steps, which are two problems.
        if process in SINGLE_CLIENT and (kind, way) != (PAIR, unreadable):
            assert scene.output().count(WARNING) == 1
    if kind in CA_KINDS:
        # The new file has both CAs. A handshake that began before it needs the old certificate.
        peer.wait_for(kind, OLD)
        peer.wait_for(kind, OLD)
    peer.wait_for(kind, NEW)
    assert scene.process.poll() is None
    assert not any(token[:18] in scene.output() for token in TOKENS)


def test_removed_ca_is_no_longer_trusted(server, generations, tmp_path):
    with Scene(server, generations, tmp_path, CA_FILE, swapped) as scene:
        watch(scene).wait_for(CA_FILE, OLD)
        scene.volumes[CA_FILE].swap({"ca.pem": Path(generations.pkis[NEW].ca).read_text()})
        until("the rejection", lambda: "unknown authority" in scene.output())


def test_waiting_lock_survives_the_revocation_of_its_old_token(server, tmp_path):
    node = server(acl=True)
    rules = 'key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }'
    old, new = node.create_token(rules), node.create_token(rules)
    volume = Volume(tmp_path / TOKEN, {"token": old})
    session = node.put("/v1/session/create", {"LockDelay": "0s"})["ID"]
    assert node.put(f"/v1/kv/a/.lock?acquire={session}&flags={LOCK_FLAGS}", "")
    arguments = ["lock", f"-token-file={volume.path / 'token'}", "a", "true"]
    with background_command(node, *arguments) as waiter:
        until("the blocking query", lambda: blocked_queries(node))
        volume.rename({"token": new})
        accessor = node.get("/v1/acl/token/self", token=old)["AccessorID"]
        node.delete(f"/v1/acl/token/{accessor}")
        node.put(f"/v1/kv/a/.lock?release={session}&flags={LOCK_FLAGS}", "")
        assert waiter.wait(TIMEOUT_S) == 0


def test_token_from_a_pipe_is_read_once(server):
    node = server(acl=True)
    result = node.cli("kv", "put", "-token-file=/dev/stdin", "a", "1", stdin=node.token.encode())
    assert result.returncode == 0 and not result.stderr
