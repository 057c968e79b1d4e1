"""A platform whose services publish only a base path, behind APISIX in etcd mode.

The registrations have the form that the public platform xenoISA/isA_user uses. The policy, pinned
routes, own routes and commands come from docs/guides/gateways/replace-a-sync-script.md.
"""

import base64
import collections
import contextlib
import hmac
import http.client
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from tests.interop.gateways.apisix_etcd import DEFAULT_ROUTER, ApisixEtcd, find_etcd
from tests.interop.gateways.gateway import snippet
from tests.support.balancer import balancer
from tests.support.harness import ROOT, until
from tests.support.ports import free_ports, free_subnet
from tests.system.docs.page import parse

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.parallel(2)]

CLIENT = "python-consul2==0.1.5"
GUIDE = parse((ROOT / "docs/guides/gateways/replace-a-sync-script.md").read_text())
TTL_S = 30 if os.environ.get("E2E_FULL") else 12  # the platform uses 30 s
ORIGIN = "https://app.example.org"
JWT_KEY, JWT_SECRET = "user", "a-secret-of-at-least-32-characters"

# Of this metadata, only base_path, api_path, auth_required and rate_limit affect the routes.
SUMMARY = {
    "version": "1.0.0",
    "capabilities": "create,search,export",
    "route_count": "9",
    "methods": "GET,POST,DELETE",
    "public_count": "2",
    "protected_count": "7",
    "health": "/health,/health/detailed",
}
METADATA = {
    "accounts": {"base_path": "/api/v1/accounts", "admin": "/admin/users|/admin/roles"},
    "billing": {"base_path": "/api/v1/billing", "auth_required": "true"},
    "ledger": {"base_path": "/api/v1/ledger", "auth_required": "true"},
    "orders": {"base_path": "/api/v1/orders", "auth_required": "false", "rate_limit": "1000000"},
    "reports": {"api_path": "/api/v1/reports", "base_path": "/unused", "rate_limit": "5"},
    "stock": {"base_path": "/api/v1/stock", "routes": "/health,/api/v1/stock/health"},
    "notes": {"base_path": "/api/v1/notes", "routes": "GET /health,POST /api/v1/notes/{id}"},
    "comments": {"base_path": "/api/v1"},
    "invites": {"base_path": "/api/v1"},
    "links": {"base_path": "/api/v1"},
    "website": {},  # has no base path; the own route leads to its first replica
}
BASES = {name: meta.get("api_path", meta["base_path"]) for name, meta in METADATA.items() if meta}
PROTECTED = ("billing", "ledger")
SHADOWED = ("invites", "links")  # their routes wait for those of comments
SERVED = [name for name in BASES if name not in SHADOWED]


def guide_block(text):
    """Return the only block of the guide that contains the text or is saved under that name."""
    blocks = [block for block in GUIDE if block.kind in ("sh", "json")]
    (block,) = [block for block in blocks if text in block.text or text == block.path]
    return block.text


def authorization(secret):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = ({"alg": "HS256", "typ": "JWT"}, {"key": JWT_KEY, "exp": int(time.time()) + 3600})
    signed = b".".join(encode(json.dumps(part).encode()) for part in parts)
    signature = encode(hmac.digest(secret.encode(), signed, "sha256"))
    return {"Authorization": f"Bearer {signed.decode()}.{signature.decode()}"}


class Platform:
    """Three servers with ACLs behind HAProxy, and pods that each run a replica of every service."""

    def __init__(self, servers, client_dir, directory, stack):
        self.servers, self.client_dir = servers, client_dir
        self.directory, self.stack = directory, stack
        [port] = free_ports(1)
        stack.enter_context(balancer("haproxy", servers, "127.0.0.1", port, directory))
        self.address = f"127.0.0.1:{port}"
        self.pod_token = self.api.create_token('service_prefix "" { policy = "write" }')
        identity = {"ServiceIdentities": [{"ServiceName": "apisix"}]}
        self.sync_token = self.api.put("/v1/acl/token", identity)["SecretID"]
        self.ports = dict(zip(METADATA, free_ports(len(METADATA)), strict=True))
        subnet = free_subnet()
        self.addresses = [f"{subnet}{n}" for n in (1, 2, 3, 4)]
        self.pods = {}

    @property
    def api(self):
        return next(server for server in self.servers if server.running)

    def environment(self, token, **variables):
        return {
            **os.environ,
            "PATH": f"{Path(self.api.binary).parent}{os.pathsep}{os.environ['PATH']}",
            "CONSUL_HTTP_ADDR": self.address,
            "CONSUL_HTTP_TOKEN": token,
            "no_proxy": "*",
            **variables,
        }

    def spawn(self, argv, **options):
        process = self.stack.enter_context(subprocess.Popen(argv, cwd=self.directory, **options))
        self.stack.callback(process.kill)
        return process

    def shell(self, commands, env):
        """Run commands that must succeed, and return their output."""
        argv = ["bash", "-e", "-o", "pipefail", "-c", commands]
        return subprocess.check_output(argv, cwd=self.directory, env=env, text=True, timeout=60)

    def start_pod(self, address):
        script = Path(__file__).with_name("base_path_pod.py")
        env = self.environment(self.pod_token, PYTHONPATH=str(self.client_dir))
        argv = [sys.executable, "-B", script, address, str(TTL_S)]
        self.pods[address] = self.spawn(argv, env=env, stdin=subprocess.PIPE, text=True)
        services = {
            name: {"port": self.ports[name], "meta": {**SUMMARY, **meta}}
            for name, meta in METADATA.items()
        }
        with self.pods[address].stdin as stdin:
            json.dump(services, stdin)

    def wait_healthy(self, addresses):
        """Wait until each running server lists exactly these healthy replicas of every service."""
        expected = sorted(f"{s}-{a}-{port}" for s, port in self.ports.items() for a in addresses)

        def agrees(server):
            response = server.request("GET", "/v1/health/state/passing")
            checks = response.json() if response.status == 200 else []
            return sorted(check["ServiceID"] for check in checks if check["ServiceID"]) == expected

        running = [server for server in self.servers if server.running]
        until(f"the replicas {addresses}", lambda: all(map(agrees, running)))

    def routes(self):
        return {(r["Service"], r["ID"], r["Path"], r["Auth"]) for r in self.api.get("/v1/routes")}

    def configure(self):
        """Write the guide's policy and file of own routes, and pin its routes."""
        website = f"{self.addresses[0]}:{self.ports['website']}"
        own_routes = guide_block("./own-routes.json").replace("10.0.0.20:3000", website)
        (self.directory / "own-routes.json").write_text(own_routes)
        (self.directory / "gateway-policy.json").write_text(snippet("policy", '{"Rules"'))
        commands = guide_block("routes policy write") + "\n" + guide_block("/v1/routes/service/")
        curl = 'curl() { command curl -fsS -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" "$@"; }\n'
        commands = commands.replace("127.0.0.1:8500", self.address)
        self.shell(curl + commands, self.environment(self.api.token))

    def sync_environment(self, apisix):
        admin = {"ADMIN_URL": apisix.admin_url, "ROLLCALL_ADMIN_KEY": apisix.admin_key}
        return self.environment(self.sync_token, **admin)

    def start_sync(self, apisix):
        """Start the guide's command, and wait until the gateway has all routes."""
        env, preview = self.sync_environment(apisix), guide_block("-dry-run")
        process = self.spawn(["bash", "-c", "exec " + preview.replace(" -dry-run", "")], env=env)
        nothing = "0 to create, 0 to update, 0 to delete"
        until("the first sync", lambda: f" {nothing}" in self.shell(preview, env), interval_s=0.3)
        # APISIX applies routes in order, so the earlier routes are in effect once this one is.
        marker = {"uri": "/marker", "plugins": {"fault-injection": {"abort": {"http_status": 204}}}}
        assert apisix.admin("PUT", "/routes/marker", marker).status in (200, 201)
        until("the gateway", lambda: apisix.request("GET", "/marker").status == 204)
        return process


class Traffic:
    """Sends requests for the service "orders" without pause. No request may fail."""

    def __init__(self, apisix):
        self.apisix, self.failures, self.served = apisix, [], collections.Counter()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        self.wait_served()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()
        print(f"{self.served.total()} requests served, {len(self.failures)} failed")
        assert not self.failures

    def run(self):
        while not self.stopping.wait(0.005):
            try:
                response = self.apisix.request("GET", "/api/v1/orders/7")
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(repr(error))
                continue
            if response.status == 200 and response.json()["service"] == "orders":
                self.served[response.json()["address"]] += 1
            else:
                self.failures.append(f"{response.status} {response.text}")

    def wait_served(self):
        goal = self.served.copy().total() + 50
        until("50 more requests", lambda: self.served.copy().total() >= goal or self.failures)


@pytest.fixture(scope="module")
def client_dir():
    """The directory of python-consul2, which is downloaded from PyPI into build/e2e once."""
    target = ROOT / "build/e2e" / CLIENT
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        download = target.with_name(f"download.{os.getpid()}")
        pip = [sys.executable, "-m", "pip", "-q", "--disable-pip-version-check"]
        subprocess.run([*pip, "install", "--no-deps", "-t", download, CLIENT], check=True)
        try:
            download.rename(target)
        except OSError:  # another test process installed it meanwhile
            shutil.rmtree(download)
    return target


@pytest.fixture
def platform(cluster, client_dir, tmp_path):
    """A Platform with three healthy pods."""
    servers = cluster(acl=True, config={"route_imports": True})
    with contextlib.ExitStack() as stack:
        created = Platform(servers, client_dir, tmp_path, stack)
        for address in created.addresses[:3]:
            created.start_pod(address)
        created.wait_healthy(created.addresses[:3])
        yield created


@pytest.fixture
def apisix(tmp_path):
    """APISIX with its default router and a consumer. Request it first, so that a skip is quick."""
    if not (os.environ.get("APISIX_SRC") and os.environ.get("OPENRESTY") and find_etcd()):
        pytest.skip("not installed: APISIX")
    with ApisixEtcd(os.environ["APISIX_SRC"], tmp_path / "apisix", DEFAULT_ROUTER) as gateway:
        plugins = {"jwt-auth": {"key": JWT_KEY, "secret": JWT_SECRET}}
        response = gateway.admin("PUT", "/consumers", {"username": "user", "plugins": plugins})
        assert response.status == 201, response.text
        yield gateway
        print(gateway.log())


def test_registrations_become_routes(platform):
    expected = {
        (name, route_id, base + suffix, "required" if name in PROTECTED else "none")
        for name, base in BASES.items()
        for route_id, suffix in (
            ("base_path", ""),
            ("base_path-prefix", "/"),
            ("base_path-health", "/health"),
        )
    }
    assert platform.routes() == expected
    errors = platform.api.get("/v1/routes/errors")
    assert sorted(error["Service"] for error in errors) == sorted(SHADOWED * 3)
    conflicts = {
        (group["Serves"]["Path"], group["Serves"]["Service"], group["Hidden"][0]["Service"])
        for group in platform.api.get("/v1/routes/conflicts")
    }
    paths = ("/api/v1", "/api/v1/", "/api/v1/health")
    assert conflicts == {(path, "comments", name) for path in paths for name in SHADOWED}


def test_policy_and_pinned_routes_reach_the_generated_configuration(platform):
    platform.configure()
    path = "/v1/routes/render/apisix-json?layout=admin&endpoints=inline&auth_by=jwt-auth"
    config = platform.api.get(path, token=platform.sync_token)
    plugins = {route["id"]: route.get("plugins", {}) for route in config["routes"]}
    limits = {key: value.get("limit-count", {}).get("count") for key, value in plugins.items()}
    assert limits["reports.base_path-prefix"] == 5
    assert limits["stock.base_path-prefix"] == 100
    assert limits["accounts.login"] == 10
    assert limits["reports.base_path-health"] is None
    assert {key for key, value in plugins.items() if "jwt-auth" in value} == {
        *(f"{name}.base_path{suffix}" for name in PROTECTED for suffix in ("", "-prefix")),
        "ledger.base_path-health",
    }
    upstreams = {upstream["id"]: upstream for upstream in config["upstreams"]}
    assert upstreams.keys() == set(SERVED)
    for name, upstream in upstreams.items():
        assert sorted(node["host"] for node in upstream["nodes"]) == platform.addresses[:3]
        assert upstream["timeout"]["read"] == (120 if name == "reports" else 15)


def test_routes_outlast_a_pod_and_the_leader_and_the_last_pod(platform):
    routes = platform.routes()
    killed, *survivors = platform.addresses[:3]
    platform.servers.leader().kill()
    platform.pods[killed].kill()
    platform.wait_healthy(survivors)
    assert platform.routes() == routes

    for address in survivors:
        platform.pods[address].terminate()
    platform.wait_healthy([])
    assert platform.routes() == routes  # the killed pod is critical, but still registered
    for name, port in platform.ports.items():
        platform.api.put(f"/v1/agent/service/deregister/{name}-{killed}-{port}")
    assert platform.routes() == routes
    for name in BASES:
        platform.api.delete(f"/v1/routes/claims/{name}")
    assert platform.routes() == set()


def test_gateway_serves_every_route_with_the_policy(apisix, platform):
    platform.configure()
    platform.start_sync(apisix)
    valid = authorization(JWT_SECRET)

    def destination(path, headers=None):
        response = apisix.request("GET", path, headers=headers)
        if response.status != 200:
            return response.status
        return response.json()["service"], response.json()["path"]

    for name, base in BASES.items():
        service = "comments" if name in SHADOWED else name
        for path in (base, f"{base}/items/7?page=2"):
            assert destination(path, valid) == (service, path)
            for headers in (None, authorization("another secret")):
                assert destination(path, headers) == (401 if name in PROTECTED else (service, path))
        assert destination(f"{base}/health", valid) == (service, "/health")
    assert destination("/api/v1/billing/health") == ("billing", "/health")  # pinned
    assert destination("/api/v1/ledger/health") == 401
    for path in ("/", "/health", "/unused", "/admin/users"):
        assert destination(path) == ("website", path)

    preflight = {"Origin": ORIGIN, "Access-Control-Request-Method": "POST"}
    response = apisix.request("OPTIONS", "/api/v1/billing/7", headers=preflight)
    assert (response.status, response.headers["Access-Control-Allow-Origin"]) == (200, ORIGIN)
    assert apisix.request("GET", "/api/v1/orders").headers["X-Request-Id"]

    def statuses(method, path, count):
        return [apisix.request(method, path).status for _ in range(count)]

    assert statuses("POST", "/api/v1/accounts/login", 11) == [200] * 10 + [429]
    # The loop above used three of the five requests.
    assert statuses("GET", "/api/v1/reports/7", 3) == [200, 200, 429]
    assert statuses("GET", "/api/v1/reports/health", 6) == [200] * 6


def test_gateway_loses_no_request_while_pods_the_leader_and_a_sync_are_killed(apisix, platform):
    platform.configure()
    first_sync = platform.start_sync(apisix)
    platform.start_sync(apisix)
    steady, stopped, killed, added = platform.addresses

    def wait_nodes(addresses):
        def hosts():
            upstreams = apisix.objects("upstreams")
            return [sorted(node["host"] for node in upstreams[name]["nodes"]) for name in SERVED]

        until(f"the nodes {addresses}", lambda: hosts() == [addresses] * len(SERVED))

    with Traffic(apisix) as traffic:
        platform.servers.leader().kill()
        platform.pods[killed].kill()
        wait_nodes([steady, stopped])
        traffic.wait_served()

        first_sync.kill()
        platform.start_pod(added)
        until("a request to the new pod", lambda: traffic.served[added])
        platform.pods[stopped].terminate()
        wait_nodes([steady, added])
        platform.pods[stopped].kill()
        traffic.wait_served()
    assert traffic.served.keys() == set(platform.addresses)


def test_gateway_loses_no_request_while_sync_replaces_a_script(apisix, platform):
    upstream = {"nodes": {f"{platform.addresses[0]}:{platform.ports['orders']}": 1}}
    scripted = {"uris": ["/api/v1/orders", "/api/v1/orders/*"], "priority": 10}
    for route_id, route in (("orders_route", scripted), ("manual", {"uri": "/manual"})):
        response = apisix.admin("PUT", f"/routes/{route_id}", {**route, "upstream": upstream})
        assert response.status == 201, response.text
    until("the script's route", lambda: apisix.request("GET", "/api/v1/orders").status == 200)
    platform.configure()
    env = platform.sync_environment(apisix)
    before, revision = apisix.objects("routes"), apisix.revision()
    assert "routes/orders.base_path-prefix" in platform.shell(guide_block("-dry-run"), env)
    assert apisix.revision() == revision

    with Traffic(apisix) as traffic:
        platform.start_sync(apisix)
        # The script's route has only the first pod, so the generated route has taken over.
        until("requests to all pods", lambda: len(traffic.served) == 3)
        both = apisix.objects("routes")
        assert {key: both[key] for key in before} == before

        platform.shell(guide_block("-X DELETE"), env)
        assert both.keys() - apisix.objects("routes").keys() == {"orders_route"}
        traffic.wait_served()
