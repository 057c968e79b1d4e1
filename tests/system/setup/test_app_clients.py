"""Real clients work with the files of `rollcall setup app` and `rollcall setup gateway`."""

import json
import os
import re
import shutil
import subprocess

import pytest

from tests.support.harness import ROOT, until
from tests.system.docs import debs
from tests.system.docs.page import parse
from tests.system.setup.hosts import open_site

pytestmark = pytest.mark.long

APPS = "/etc/rollcall/apps"
XDS = json.dumps({"ports": {"xds": 8504}})
LIBRARIES = ["-lhttp_parser", "-ljansson", "-lssl", "-lcrypto", "-pthread"]


def page_block(page, kind):
    return next(b.text for b in parse((ROOT / page).read_text()) if b.kind == kind)


class Deployment:
    """Three servers, and a host for applications. `stock` and `billing` are registered."""

    def __init__(self, site, mode):
        self.site, self.mode = site, mode
        for host in site.init(3, "-client-certificates" if mode == "mtls" else ""):
            host.setup_server(site.secrets)
            host.output("cat >/etc/rollcall.d/xds.json", XDS)
            host.start()
        site.finish()
        self.server = site.servers[0]
        self.host = site.agent(4) if mode == "agent" else site.host(4)
        if mode == "agent":
            self.host.output("cat >/etc/rollcall-agent.d/xds.json", XDS)
            self.host.output("systemctl restart rollcall-agent")
            self.host.wait_for("rollcall ready")
        self.host.output("mkdir -p /srv/stock; echo 42 >/srv/stock/count")
        for name, port in (("stock", 9000), ("billing", 9001)):
            self.install(f"app -service={name}")
            self.serve(name, port)
            self.wait_passing(name)

    def install(self, arguments):
        """Run a setup command, and follow the steps that it prints. Return its output."""
        flag = "-agent" if self.mode == "agent" else ""
        output = self.server.output(f"rollcall setup {arguments} {flag}")
        self.host.output(f"mkdir -p {APPS}")
        for path in re.findall(r"^    (/\S+)$", output, re.M):
            shutil.copy(self.server.path(path), self.host.path(path))
        for path in re.findall(r"^    chown USER (\S+)$", output, re.M):
            self.host.output(f"chown nobody {path}")
        return output

    def start(self, name, command):
        settings = f"-p EnvironmentFile={APPS}/{name}.env -p User=nobody -p KillMode=mixed"
        self.host.output(f"systemd-run --collect --unit={name} {settings} {command}")

    def serve(self, name, port):
        program = f"/usr/bin/python3 -m http.server -d /srv/stock {port}"
        flags = f"-name={name} -port={port} -check-http=/count -drain=3s"
        flags += " -route=/count" if name == "stock" else ""
        self.start(name, f"rollcall run {flags} -- {program}")

    def operate(self, command, server=None):
        prefix = "export CONSUL_HTTP_TOKEN_FILE=operator.token"
        return (server or self.server).run(f"{prefix}; rollcall {command}")

    def instances(self, name, server=None):
        token = f"-H 'X-Consul-Token: {self.site.token}'"
        url = f"127.0.0.1:8500/v1/health/service/{name}?consistent"
        result = (server or self.server).run(f"curl -sf {token} {url}")
        if result.returncode != 0:
            return None
        return [sorted({c["Status"] for c in e["Checks"]}) for e in json.loads(result.stdout)]

    def wait_passing(self, name, server=None):
        until(f"{name} to pass", lambda: self.instances(name, server) == [["passing"]], 60, 0.2)

    def stop(self, name, server=None):
        """Stop a unit. Its instance must drain in maintenance, and then deregister."""
        self.host.output(f"systemctl stop --no-block {name}")
        until("the drain", lambda: "critical" in (self.instances(name, server) or [[]])[0])
        until("the deregistration", lambda: self.instances(name, server) == [], 60)
        self.host.wait_for(f"! systemctl status {name}")

    def as_client(self, name, command):
        return self.host.run(f"set -a; . {APPS}/{name}.env; set +a; {command}")

    def assert_no_problems(self):
        def is_healthy():
            result = self.operate("status")
            print(result.stdout, result.stderr)
            return result.returncode == 0

        until("`rollcall status` to report no problem", is_healthy, 60, 0.5)


@pytest.fixture(scope="module", params=["direct", "mtls", "agent"])
def deployment(request, release_binary):
    with open_site(release_binary) as site:
        yield Deployment(site, request.param)


def test_library_reads_only_the_services_that_it_calls(deployment, tmp_path):
    host = deployment.host
    (tmp_path / "orders.c").write_text(page_block("docs/quickstarts/c.md", "c") + "\n")
    library = [f"-I{ROOT}/client", ROOT / "build/librollcall.a", *LIBRARIES]
    subprocess.run(["gcc", "-o", "orders", "orders.c", *library], cwd=tmp_path, check=True)
    shutil.copy(tmp_path / "orders", host.path("/usr/local/bin"))
    request = "curl -s 10.0.0.4:8080/orders"

    deployment.install("app -service=orders -calls=billing")
    deployment.start("orders", "-E ADDRESS=10.0.0.4 orders")
    deployment.wait_passing("orders")
    assert host.output(request) == "stock is unavailable\n"
    deployment.stop("orders")

    deployment.install("app -service=orders -calls=stock")
    deployment.start("orders", "-E ADDRESS=10.0.0.4 orders")
    deployment.wait_passing("orders")
    host.wait_for(f"{request} | grep 'In stock: 42'")
    deployment.assert_no_problems()
    deployment.stop("orders")


def test_consul_command_line(deployment):
    program = os.environ.get("CONSUL") or pytest.skip("CONSUL is not set")
    shutil.copy(program, deployment.host.path("/usr/local/bin/consul"))
    deployment.install("app -service=cart -calls=stock")

    def consul(arguments):
        return deployment.as_client("cart", f"CHECKPOINT_DISABLE=1 consul {arguments}")

    assert consul("services register -name=cart -address=10.0.0.4 -port=80").returncode == 0
    until("the listing", lambda: consul("catalog services").stdout.split() == ["cart", "stock"])
    assert "Permission denied" in consul("kv put cart/a b").stderr
    assert consul("services deregister -id=cart").returncode == 0
    until("the deregistration", lambda: deployment.instances("cart") == [])


def test_nginx_gateway(deployment):
    if not shutil.which("nginx"):
        pytest.skip("not installed: nginx")
    host = deployment.host
    deployment.install("gateway -name=edge-1")
    host.output("systemctl start nginx")
    file = "/etc/nginx/conf.d/rollcall-gateway.conf"
    flags = f"-watch -gateway=edge-1 -listen=127.0.0.1:8000 -out={file}"
    watch = f"rollcall routes render {flags} nginx nginx -s reload"
    host.output(f"systemd-run --unit=gateway -p EnvironmentFile={APPS}/edge-1.env {watch}")
    host.wait_for("curl -sf 127.0.0.1:8000/count | grep -x 42")

    deployment.stop("stock")
    host.wait_for(f"! grep :9000 {file}")
    deployment.serve("stock", 9000)
    host.wait_for("curl -sf 127.0.0.1:8000/count | grep -x 42")
    until("the report", lambda: "current" in deployment.operate("routes gateways").stdout)
    deployment.assert_no_problems()


GRPC_SERVICE = """
import grpc
from concurrent.futures import ThreadPoolExecutor
server = grpc.server(ThreadPoolExecutor())
server.add_insecure_port("10.0.0.4:9002")
server.start()
server.wait_for_termination()
"""
GRPC_CALLER = """
import grpc, sys
try:
    grpc.insecure_channel("xds:///" + sys.argv[1]).unary_unary("/a/b")(b"", timeout=60)
except grpc.RpcError as error:
    print(error.code().name, error.details())
"""


def test_xds(deployment):
    host = deployment.host
    if host.run("/usr/bin/python3 -c 'import grpc'").returncode != 0:
        pytest.skip("not installed: python3-grpcio")
    host.output("cat >/srv/service.py", GRPC_SERVICE)
    host.output("cat >caller.py", GRPC_CALLER)
    deployment.install("app -service=prices")
    program = "/usr/bin/python3 /srv/service.py"
    deployment.start("prices", f"rollcall run -name=prices -port=9002 -- {program}")
    deployment.wait_passing("prices")
    deployment.install("app -service=caller -calls=prices")
    bootstrap = deployment.as_client("caller", "rollcall xds bootstrap -output=xds.json")
    assert bootstrap.returncode == 0, bootstrap.stderr
    call = "GRPC_XDS_BOOTSTRAP=xds.json /usr/bin/python3 caller.py"
    assert host.output(f"{call} prices").startswith("UNIMPLEMENTED")  # the instance has responded
    deployment.assert_no_problems()
    deployment.stop("prices")


def test_run_fails_over_between_servers(deployment):
    deployment.install("app -service=web")
    deployment.serve("web", 8081)
    deployment.wait_passing("web")
    first, second, _ = deployment.site.servers
    first.output("systemctl kill -s KILL rollcall; systemctl stop rollcall")  # CONSUL_HTTP_ADDR
    try:
        deployment.wait_passing("web", second)
        deployment.stop("web", second)
        deployment.serve("web", 8081)
        deployment.wait_passing("web", second)
        deployment.stop("web", second)
    finally:
        first.start()
    deployment.assert_no_problems()


@pytest.mark.downloads
def test_systemd_compose_and_shell_read_the_same_values(site):
    [host] = site.cluster(1, "-client-certificates")
    debs.download("docker-compose")
    host.output(debs.install_command("docker-compose").replace("--install", "--unpack"))
    output = host.output("""rollcall setup app -service="o'x #1" -out=/srv/a+b@c/x.env""")
    path = re.search("EnvironmentFile=(.*)", output)[1]
    lines = host.path(path).read_text().splitlines()[1:]

    assert set(lines) <= set(host.output(f"set -a; . {path}; env").splitlines())
    unit = f"systemd-run -p Type=oneshot -p EnvironmentFile={path} -p User=nobody"
    host.output(f"{unit} -p StandardOutput=file:/root/unit.txt env")
    assert set(lines) <= set(host.path("unit.txt").read_text().splitlines())

    printed = output.split("    Compose:  ")[1].split("\n\n")[0]
    service = f"services:\n  x:\n{' ' * 14}image: x\n{' ' * 14}{printed}\n"
    host.output("cat >docker-compose.yml", service)
    to_json = "import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.stdin)))"
    config = json.loads(host.output(f"docker-compose config | /usr/bin/python3 -c '{to_json}'"))
    parsed = config["services"]["x"]
    assert parsed["environment"] == dict(line.split("=", 1) for line in lines)
    files = {value for value in parsed["environment"].values() if value.endswith(".pem")}
    assert set(parsed["volumes"]) == {f"{file}:{file}:ro" for file in files}
