"""Each policy in docs/reference/acl-rules.md suffices for its job, and grants no other access."""

import re
import subprocess

import pytest

from tests.support.harness import ROOT, client_options, until
from tests.system.docs.page import parse

PAGE = (ROOT / "docs/reference/acl-rules.md").read_text()
POLICIES = {block.path: block.text for block in parse(PAGE) if block.path}
REGISTER = "/v1/agent/service/register"
# Each request stands for one kind of access.
REQUESTS = {
    "register orders": ("PUT", REGISTER, {"Name": "orders", "ID": "orders-probe"}),
    "register another service": ("PUT", REGISTER, {"Name": "billing", "ID": "billing-probe"}),
    "write another node": ("PUT", "/v1/catalog/register", {"Node": "n", "Address": "127.0.0.9"}),
    "read its keys": ("GET", "/v1/kv/orders/mode"),
    "write its keys": ("PUT", "/v1/kv/orders/mode", "live"),
    "read other keys": ("GET", "/v1/kv/orders-archive/mode"),
    "write other keys": ("PUT", "/v1/kv/orders-archive/mode", "live"),
    "create a session": ("PUT", "/v1/session/create"),
    "fire an event": ("PUT", "/v1/event/fire/deploy"),
    "read metrics": ("GET", "/v1/agent/metrics"),
    "reload": ("PUT", "/v1/agent/reload"),
    "read the cluster": ("GET", "/v1/operator/autopilot/configuration"),
    "read the keyring": ("GET", "/v1/operator/keyring"),
    "read tokens": ("GET", "/v1/acl/tokens"),
    "create a token": ("PUT", "/v1/acl/token", {}),
    "save a snapshot": ("GET", "/v1/snapshot"),
}
ALLOWED = {
    "orders.hcl": {"look up", "register orders"},
    "orders-keys.hcl": {"read its keys", "write its keys", "create a session"},
    "agent-web-1.hcl": {"look up"},
    "dns.hcl": {"look up"},
    "gateway-edge-1.hcl": {"look up"},
    "monitoring.hcl": {"look up", "read metrics"},
    "backup.hcl": {"read tokens", "create a token", "save a snapshot"},
    "operator.hcl": {"look up", "read metrics", "read the cluster"},
}
KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="


@pytest.fixture(scope="module")
def node(module_server):
    created = module_server(acl=True, config={"encrypt": KEY})
    billing = {"Name": "billing", "Address": "127.0.0.7", "Port": 80, "Meta": {"route-a": "/pay"}}
    created.put(REGISTER, billing)
    created.put("/v1/kv/routes/billing/b", "/refund")
    created.put("/v1/kv/orders/mode", "live")
    created.put("/v1/kv/orders-archive/mode", "live")
    return created


@pytest.fixture(scope="module")
def agent(node, module_server):
    """The client agent web-1 with its policy."""
    options = client_options(node, name="web-1", acl=True, config={"encrypt": KEY})
    options["config"]["acl"] = {"tokens": {"agent": token_for(node, "agent-web-1.hcl")}}
    options["config"]["node_meta"] = {"rack": "7"}
    return module_server(**options)


def token_for(node, name):
    return node.create_token(POLICIES[name])


def access_of(node, token):
    statuses = {name: node.request(*each, token=token).status for name, each in REQUESTS.items()}
    assert set(statuses.values()) <= {200, 403}, statuses
    allowed = {name for name, status in statuses.items() if status == 200}
    found = node.get("/v1/health/service/billing", token=token)
    return allowed | ({"look up"} if found else set())


def test_every_policy_is_tested():
    assert set(POLICIES) == {*ALLOWED, "matching.hcl"}


@pytest.mark.parametrize("name", ALLOWED)
def test_policy_grants_only_its_access(node, name):
    assert access_of(node, token_for(node, name)) == ALLOWED[name]


def test_builtin_read_only_policy_also_reads_secrets(node):
    body = {"Policies": [{"Name": "builtin/global-read-only"}]}
    token = node.put("/v1/acl/token", body)["SecretID"]
    more = {"read its keys", "read other keys", "read tokens", "read the keyring"}
    assert access_of(node, token) == ALLOWED["operator.hcl"] | more
    secrets = {each["SecretID"] for each in node.get("/v1/acl/tokens", token=token)}
    assert secrets == {"<hidden>", "anonymous"}


@pytest.mark.parametrize("target", ["node", "agent"])
def test_service(request, node, target):
    api, token = request.getfixturevalue(target), token_for(node, "orders.hcl")
    instance = {"Name": "orders", "ID": "o1", "Address": "127.0.0.8", "Check": {"TTL": "1m"}}
    api.put(REGISTER, instance, token=token)
    api.put("/v1/agent/check/pass/service:o1", token=token)
    assert api.get("/v1/health/service/billing?passing", token=token)
    api.put("/v1/agent/service/maintenance/o1?enable=true", token=token)
    api.put("/v1/agent/service/deregister/o1", token=token)


def test_lock(node, agent):
    rules = POLICIES["orders-keys.hcl"]
    one_node = rules.replace('session_prefix ""', 'session "web-1"')
    assert one_node != rules
    for api, policy in ((node, rules), (agent, rules), (agent, one_node)):
        token = node.create_token(policy)
        assert "locked" in api.output("lock", "orders/leader", "echo locked", token=token)


def test_client_agent(node, agent):
    until("the node's metadata", lambda: node.get("/v1/catalog/node/web-1")["Node"]["Meta"])
    assert node.get("/v1/catalog/node/web-1")["Node"]["Meta"]["rack"] == "7"
    assert agent.get("/v1/health/service/billing")
    assert not agent.logged("cannot fill the cache")
    assert agent.get("/v1/health/service/billing", token=None) == []


def test_dns(node):
    node.call("POST", "/v1/query", {"Name": "pay", "Service": {"Service": "billing"}})
    node.put("/v1/agent/token/dns", {"Token": token_for(node, "dns.hcl")})
    for name in ("billing.service", f"{node.name}.node", "pay.query"):
        assert node.query(f"{name}.consul").answer, name
    hidden = POLICIES["dns.hcl"] + '\nservice "billing" { policy = "deny" }'
    node.put("/v1/agent/token/dns", {"Token": node.create_token(hidden)})
    assert not node.query("billing.service.consul").answer


def test_gateway(node, tmp_path):
    out = tmp_path / "routes.conf"
    command = ["routes", "render", "-watch", "-gateway=edge-1", f"-out={out}", "nginx"]
    env = node.cli_env(token_for(node, "gateway-edge-1.hcl"))
    with subprocess.Popen([node.binary, *command], env=env) as process:
        try:
            until("a report", lambda: b"edge-1" in node.cli("routes", "gateways").stdout)
        finally:
            process.terminate()
    assert "/pay" in out.read_text() and "/refund" in out.read_text()


def test_monitoring(node):
    token = token_for(node, "monitoring.hcl")
    for path in ("/v1/x/metrics/services", "/v1/routes/render/prometheus-sd"):
        assert "billing" in node.request("GET", path, token=token).text, path


def test_backup(node, tmp_path):
    token = token_for(node, "backup.hcl")
    node.output("snapshot", "agent", "-interval=0", f"-local-path={tmp_path}", token=token)
    assert list(tmp_path.glob("*.snap"))


def test_operator(node):
    token = token_for(node, "operator.hcl")
    for command in ("members", "info", "operator raft list-peers", "explain billing", "history"):
        node.output(*command.split(), token=token)
    status = node.cli("status", "-format=json", token=token).stdout
    assert re.search(rb'"FilteredByACLs": *false', status), status


def test_matching_table(node):
    token = token_for(node, "matching.hcl")
    rows = re.findall(r"^\| `(\S+/\S+)` \| `(\w+)` \|", PAGE, re.MULTILINE)
    assert len(rows) == 4
    for key, level in rows:
        node.put(f"/v1/kv/{key}", "x")
        statuses = [node.request(m, f"/v1/kv/{key}", token=token).status for m in ("GET", "PUT")]
        assert statuses == {"deny": [403, 403], "read": [200, 403], "write": [200, 200]}[level], key
