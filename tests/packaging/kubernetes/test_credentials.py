"""A new release is closed, its own workloads have the tokens that they need, and it keeps them."""

import base64
import json

import dns.message
import dns.query
import pytest

from tests.packaging.kubernetes.cluster import CHART, TIMEOUT_S
from tests.packaging.kubernetes.pod import http_get
from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.release]

UPLOAD = {"image": "upload", "command": ["sh", "-c", "test -s /backup/*.snap"]}
WORKLOADS = {
    "replicas": 1,
    "client": {"enabled": True},
    "sync": {"enabled": True, "cluster": "prod", "all": True},
    "backup": {"enabled": True, "upload": UPLOAD},
}
MONITOR_DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": True,
                    }
                },
            }
        ],
    },
}


def credentials(kube):
    data = kube.get("secret", "rollcall-credentials")["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def status(pod, path, token=""):
    return http_get(pod.address, 8500, path, token=token)[0]


def resolves(pod, name):
    query = dns.message.make_query(f"{name}.service.consul", "A")
    return bool(dns.query.tcp(query, pod.address, port=8600, timeout=30).answer)


def wait_tokens(kube):
    selector = "--selector=app.kubernetes.io/name=rollcall-tokens"
    kube.kubectl("wait", "--for=condition=Complete", "job", selector, f"--timeout={TIMEOUT_S}s")


def test_workloads_run_with_generated_tokens_and_strangers_are_denied(kube):
    kube.kubectl("apply", "-f", "-", stdin=json.dumps(MONITOR_DEFINITION))
    kube.kubectl("wait", "--for=condition=Established", "crd", "--all")
    kube.install(WORKLOADS)
    wait_tokens(kube)
    kube.upgrade({"serviceMonitor": {"enabled": True}})  # the new Job finds two of its tokens
    wait_tokens(kube)
    kube.wait_agents()
    [server], secrets = kube.servers(), credentials(kube)
    assert len(server.get("/v1/acl/tokens")) == 5  # with the management and the anonymous token
    for pod in [server, *kube.agents()]:
        until("the synced Service in DNS", lambda p=pod: resolves(p, "kubernetes-default"), 120)
        assert status(pod, "/v1/kv/a") == status(pod, "/v1/agent/self") == 403
    for endpoint in kube.get("servicemonitor", "rollcall")["spec"]["endpoints"]:
        token = secrets[endpoint["authorization"]["credentials"]["key"]]
        assert status(server, endpoint["path"], token) == 200
    for name in ("agent", "sync", "monitor"):
        assert status(server, "/v1/kv/a", secrets[f"{name}-token"]) == 403
    kube.kubectl("create", "job", "backup", "--from=cronjob/rollcall-backup")
    kube.kubectl("wait", "--for=condition=Complete", "job/backup", f"--timeout={TIMEOUT_S}s")
    for pod in kube.kubelet.pods.values():
        assert not any(secret in pod.log() for secret in secrets.values()), pod.name


@pytest.mark.parametrize("kube", [3, 4], indirect=True, ids=["helm3", "helm4"])
def test_credentials_outlast_upgrades_and_an_uninstall(kube):
    key = kube.shell("rollcall keygen").strip()
    kube.apply_secret("rollcall", {"encrypt": key.encode()})
    kube.install({"replicas": 1})
    kube.start_load()
    first = credentials(kube)
    assert first["encrypt"] == key and len(set(first.values())) == len(first)
    with kube.step("upgrade"):
        kube.upgrade({"config": {"log_level": "info"}})
    with kube.step("rollback"):
        kube.helm("rollback", "rollcall")
    rendered = kube.helm("template", "rollcall", CHART, "--show-only=templates/credentials.yaml")
    assert "immutable" in kube.kubectl("apply", "-f", "-", stdin=rendered, status=1)
    with kube.step("second installation"):
        kube.helm("uninstall", "rollcall")
        kube.install({"replicas": 1})
    assert credentials(kube) == first
    kube.assert_one_complete_cluster()
    kube.kubectl("delete", "secret", "rollcall-credentials")
    assert "would reject newly generated keys" in kube.upgrade(status=1)


def test_values_disable_acls_but_keep_the_keys(kube):
    kube.install(
        {"replicas": 1, "client": {"enabled": True}, "config": {"acl": {"enabled": False}}}
    )
    kube.wait_agents()
    assert kube.names("jobs") == []
    assert [status(pod, "/v1/kv/a") for pod in kube.agents()] == [404] * 3
    assert kube.servers()[0].get("/v1/agent/self")["Stats"]["serf_lan"]["encrypted"] == "true"


def mounted_credentials(kube):
    volumes = kube.get("statefulset", "rollcall")["spec"]["template"]["spec"]["volumes"]
    return [each["secret"]["secretName"] for each in volumes if each["name"] == "credentials"]


def test_installation_on_volumes_without_their_secret_fails(kube):
    kube.install({"replicas": 1})
    kube.wait_rolled_out()
    kube.helm("uninstall", "rollcall")
    kube.kubectl("delete", "secret", "rollcall-credentials")
    assert "credentials.enabled=false" in kube.helm("install", "rollcall", CHART, status=1)


def test_upgrade_does_not_return_to_replaced_credentials(kube):
    kube.install({"replicas": 0})
    kube.upgrade({"credentials": {"secret": "second"}})
    upgrade = ["upgrade", "rollcall", CHART, "--set=replicas=0"]
    assert "set credentials.secret=second" in kube.helm(*upgrade, status=1)
    kube.kubectl("delete", "statefulset", "rollcall", "--cascade=orphan")  # to grow the volumes
    assert "set credentials.secret=second" in kube.helm(*upgrade, status=1)


@pytest.mark.parametrize("kube", [3, 4], indirect=True, ids=["helm3", "helm4"])
def test_credentials_return_when_they_are_enabled_again(kube):
    kube.install({"replicas": 0})
    first = credentials(kube)
    kube.upgrade({"credentials": {"enabled": False}})
    assert mounted_credentials(kube) == []
    kube.upgrade({"credentials": {"enabled": True}})
    assert mounted_credentials(kube) == ["rollcall-credentials"]
    assert credentials(kube) == first
