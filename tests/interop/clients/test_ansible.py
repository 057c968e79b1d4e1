"""Ansible's Consul modules (community.general) create, update and delete objects idempotently.

The modules are downloaded from PyPI into build/ansible once.
"""

import contextlib
import importlib
import io
import json
import subprocess
import sys
import uuid
import zipfile

import pytest

from tests.interop.clients.process import FAST_RAFT
from tests.support.harness import ROOT, until

pytestmark = [pytest.mark.long, pytest.mark.release]

BUILD_DIR = ROOT / "build/ansible"
PACKAGES = ["ansible-core==2.19.15", "ansible==12.3.0"]
PLUGINS = "ansible_collections/community/general/plugins/"
TOKEN = "22eaeed1-bdbd-4651-724e-42ae6c43e387"
ACL = {"acl": {"enabled": True, "default_policy": "deny"}}


def install(download_dir):
    """Extract ansible-core, and only the Consul modules of the large collections package."""
    marker = BUILD_DIR / " ".join(PACKAGES)
    if marker.exists():
        return
    pip = [sys.executable, "-m", "pip", "-q", "--disable-pip-version-check"]
    command = [*pip, "download", "--no-deps", "-d", download_dir, *PACKAGES]
    result = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    if result.returncode != 0:
        pytest.skip(f"pip cannot download Ansible: {' '.join(result.stderr.split())[-200:]}")
    for path in download_dir.glob("*.whl"):
        with zipfile.ZipFile(path) as wheel:
            for name in wheel.namelist():
                if name.startswith("ansible/") or (name.startswith(PLUGINS) and "consul" in name):
                    wheel.extract(name, BUILD_DIR)
        path.unlink()
    marker.touch()


def run_module(node, name, /, **args):
    """Run the module consul_NAME as a playbook's task does. Return its result."""
    patch_args = importlib.import_module("ansible.module_utils.testing").patch_module_args
    module = importlib.import_module(f"{PLUGINS.replace('/', '.')}modules.consul_{name}")
    output = io.StringIO()
    token = {} if name == "acl_bootstrap" else {"token": TOKEN}
    with (
        patch_args({"host": node.host, "port": node.http_port, **token, **args}),
        contextlib.redirect_stdout(output),
        contextlib.suppress(SystemExit),
    ):
        module.main()
    return json.loads(output.getvalue())


def task(node, name, changed=True, /, **args):
    result = run_module(node, name, **args)
    assert not result.get("failed") and result["changed"] == changed, (name, args, result)
    return result


def ensure(node, name, /, **args):
    """Run a task twice. Only the first run may change something."""
    first = task(node, name, **args)
    task(node, name, False, **args)
    return first


def remove(node, name, /, **args):
    ensure(node, name, state="absent", **args)


@pytest.fixture(scope="module")
def ansible(tmp_path_factory):
    install(tmp_path_factory.mktemp("wheels"))
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(BUILD_DIR)
        yield


@pytest.fixture(scope="module")
def bootstrap(ansible, module_server):
    """A server whose ACLs Ansible has bootstrapped, and the result of that task."""
    node = module_server(config={**FAST_RAFT, **ACL}, start=False)
    node.start(wait=False)
    until("a leader", lambda: node.get("/v1/status/leader"), 30)

    def bootstrapped():
        result = run_module(node, "acl_bootstrap", bootstrap_secret=TOKEN)
        return not result.get("failed") and result

    result = until("the ACL bootstrap", bootstrapped, 15)
    node.token = TOKEN
    node.wait_ready()
    return node, result


@pytest.fixture
def node(bootstrap):
    return bootstrap[0]


def test_acls_are_bootstrapped_once(bootstrap):
    node, first = bootstrap
    assert first["changed"] is True
    task(node, "acl_bootstrap", False, bootstrap_secret=TOKEN)


def test_services_and_checks(node):
    ensure(node, "agent_service", name="nginx", service_port=80)
    ensure(node, "agent_service", name="nginx", service_port=80, address="10.1.5.23")
    ensure(node, "agent_service", name="nginx", service_port=80, tags=["prod", "webservers"])
    result = ensure(
        node, "agent_service", name="nginx", service_port=80, meta={"nginx_version": "1.25.3"}
    )
    assert result["service"]["Meta"] == {"nginx_version": "1.25.3"}
    ensure(node, "agent_service", name="celery-worker", tags=["prod", "worker"])

    for probe in ({"tcp": "127.0.0.1:9"}, {"http": "http://127.0.0.1:9/status"}):
        result = task(
            node,
            "agent_check",
            name="nginx_check",
            service_id="nginx",
            interval="60s",
            notes="Nginx",
            **probe,
        )
        assert (result["check"]["Interval"], result["check"]["Notes"]) == ("1m0s", "Nginx")
        remove(node, "agent_check", id="nginx_check")
    task(node, "agent_check", name="alive", ttl="30s")
    remove(node, "agent_service", name="nginx")


def test_policies_roles_and_tokens(node):
    rules = 'key "foo" {\n    policy = "read"\n}\n'
    created = ensure(node, "policy", name="foo-access", rules=rules)["policy"]
    ensure(
        node,
        "policy",
        name="foo-access",
        description="Testing",
        rules=rules + 'event "bbq" {\n    policy = "write"\n}\n',
    )
    ensure(node, "policy", name="policy-1", rules=rules)
    ensure(
        node,
        "role",
        name="foo-role-2",
        service_identities=[{"name": "web", "datacenters": ["dc1"]}],
    )
    ensure(
        node, "role", name="foo-role-3", node_identities=[{"name": "node-1", "datacenter": "dc2"}]
    )
    result = task(
        node, "role", name="foo-role", policies=[{"id": created["ID"]}, {"name": "policy-1"}]
    )
    assert [p["Name"] for p in result["role"]["Policies"]] == ["foo-access", "policy-1"]

    token = {
        "accessor_id": str(uuid.uuid4()),
        "roles": [{"name": "foo-role"}, {"name": "foo-role-2"}],
        "service_identities": [{"service_name": "service1", "datacenters": ["dc1", "dc2"]}],
        "node_identities": [{"node_name": "node1", "datacenter": "dc1"}],
        "expiration_ttl": "50m",
    }
    result = ensure(node, "token", **token)
    secret = result["token"]["SecretID"]
    ensure(
        node,
        "token",
        accessor_id=token["accessor_id"],
        description="changed",
        policies=[{"name": "policy-1"}],
    )
    assert node.get("/v1/acl/token/self", token=secret)["Description"] == "changed"
    remove(node, "token", accessor_id=token["accessor_id"])

    for name in ("foo-role", "foo-role-2", "foo-role-3"):
        remove(node, "role", name=name)
    for name in ("foo-access", "policy-1"):
        remove(node, "policy", name=name)


def test_auth_methods_and_binding_rules(node):
    openssl = subprocess.run(
        "openssl genrsa 2048 | openssl rsa -pubout",
        check=True,
        shell=True,
        capture_output=True,
        text=True,
    )
    ensure(
        node,
        "auth_method",
        name="test",
        type="jwt",
        config={"jwt_validation_pubkeys": [openssl.stdout]},
    )
    rule = {"name": "my_name", "auth_method": "test"}
    task(
        node,
        "binding_rule",
        **rule,
        description="example rule",
        bind_type="service",
        bind_name="web",
    )
    result = task(
        node,
        "binding_rule",
        **rule,
        bind_type="templated-policy",
        bind_name="builtin/service",
        bind_vars={"name": "web"},
    )
    assert result["binding_rule"]["Description"] == "my_name: example rule"
    remove(node, "binding_rule", **rule)
    remove(node, "auth_method", name="test")


def test_sessions(node):
    created = task(node, "session", name="session1", delay=20, ttl=600)["session_id"]
    (seen,) = task(node, "session", state="info", id=created)["sessions"]
    assert (seen["Name"], seen["LockDelay"], seen["TTL"]) == ("session1", 20 * 10**9, "600s")
    sessions = task(node, "session", state="node", name="-", node=seen["Node"])["sessions"]
    assert [s["ID"] for s in sessions] == [created]
    task(node, "session", state="absent", id=created)
