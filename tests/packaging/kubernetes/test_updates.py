"""A release survives upgrades and rollbacks, and a faulty update stops at the first pod."""

import re

import pytest

from tests.packaging.deploy.shipped import load_yaml, run
from tests.packaging.kubernetes import secure_release
from tests.packaging.kubernetes.cluster import CHART, LEADER, TIMEOUT_S
from tests.packaging.kubernetes.pod import http_get
from tests.support.harness import ROOT, until
from tests.support.pki import Pki
from tests.support.releases import previous_commit
from tests.system.kubernetes.sync import RULES

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.parallel(2), pytest.mark.exclusive]

BOTH_HELMS = pytest.mark.parametrize("kube", [3, 4], indirect=True, ids=["helm3", "helm4"])
AGENTS = {"client": {"enabled": True, "config": {"log_level": "info"}}}


@pytest.fixture
def previous_chart(kube, previous_binary, tmp_path):
    """The chart of the previous release. Its image has that release's program."""
    run("git", "archive", "-o", tmp_path / "chart.tar", previous_commit(), "deploy/helm", cwd=ROOT)
    run("tar", "-xf", "chart.tar", cwd=tmp_path)
    chart = tmp_path / "deploy/helm/rollcall"
    [metadata] = load_yaml((chart / "Chart.yaml").read_text())
    kube.kubelet.images[f"rollcall:{metadata['appVersion']}"] = previous_binary
    return chart


def identities(kube):
    objects = kube.get("statefulset,daemonset,service,pvc,pdb")["items"]
    return {(each["kind"], each["metadata"]["name"], each["metadata"]["uid"]) for each in objects}


def assert_settings_are_unchanged(pod):
    """The sources must also still exist, because the pod mounts them again after a node restart."""
    [volume] = (volume for volume in pod.spec["volumes"] if volume["name"] == "config")
    kind = "projected" if "projected" in volume else "configMap"
    assert pod.inputs.files(kind, volume[kind]) == pod.first_files["config"]


def assert_restarts_with_its_settings(pod):
    assert_settings_are_unchanged(pod)
    starts = pod.starts
    pod.process.kill()
    until(f"{pod.name} to restart", lambda: pod.starts > starts and pod.get(LEADER), TIMEOUT_S)


@pytest.mark.parametrize(
    ("kube", "values"),
    [
        (3, {"config": {"log_level": "info"}, **AGENTS}),
        (4, {}),
        pytest.param(3, {}, marks=pytest.mark.extra),
        pytest.param(4, {"config": {"log_level": "info"}, **AGENTS}, marks=pytest.mark.extra),
    ],
    indirect=["kube"],
    ids=["helm3-settings", "helm4-defaults", "helm3-defaults", "helm4-settings"],
)
def test_previous_release_is_upgraded_and_rolled_back(kube, previous_chart, values):
    kube.install(values, previous_chart)
    kube.start_load()
    before, old_image = identities(kube), kube.servers()[0].container["image"]
    with kube.step("upgrade"):
        kube.upgrade()
    assert old_image not in {pod.container["image"] for pod in kube.servers()}
    assert "rollcall-credentials" not in kube.names("secrets")
    assert all(pod.get("/v1/kv/load/?keys") for pod in kube.servers())  # without a token
    with kube.step("rollback"):
        kube.helm("rollback", "rollcall")
    assert {pod.container["image"] for pod in kube.servers()} == {old_image}
    if values:
        kube.wait_agents()
    with kube.faulty_update(kube.servers):
        kube.upgrade({"datacenter": "dc2", "config": {"log_levle": "info"}})
    assert_restarts_with_its_settings(kube.servers()[0])
    with kube.step("rollback of the faulty upgrade"):
        kube.helm("rollback", "rollcall")
    assert identities(kube) == before
    kube.assert_one_complete_cluster()


def test_earlier_release_with_acls_and_no_key_admits_new_pods(kube, previous_chart):
    def wait_servers(count):
        kube.wait_rolled_out()
        path = "/v1/status/peers"
        until("the peers", lambda: all(len(p.get(path) or []) == count for p in kube.servers()))

    kube.install({"replicas": 1, "config": {"acl": secure_release.ACL}}, previous_chart)
    wait_servers(1)
    assert "Secure an earlier release" in kube.upgrade()
    wait_servers(1)
    kube.upgrade({"replicas": 3})
    wait_servers(3)


def test_guide_secures_an_earlier_release(kube, previous_chart):
    kube.install(AGENTS, previous_chart)
    kube.start_load()
    kube.wait_agents()
    kube.load.stop()
    kube.helm("uninstall", "rollcall")
    notes = kube.install(AGENTS | {"credentials": {"enabled": False}})  # on the same volumes
    assert "Secure an earlier release" in notes
    kube.wait_rolled_out()
    kube.follow_guide("### Use your own Secret")
    kube.follow_guide("### Secure an earlier release")
    kube.wait_rolled_out()
    kube.wait_agents()
    kube.assert_one_complete_cluster()
    for pod in kube.servers() + kube.agents():
        assert http_get(pod.address, 8500, "/v1/kv/load/0/1")[0] == 403


def test_upgraded_sync_keeps_node_ports_and_reads_a_new_token(kube, previous_chart):
    def expose(name):
        kube.kubectl("expose", "pod/web", f"--name={name}", "--port=80", "--type=NodePort")
        until(name, lambda: client.get(f"/v1/health/service/{name}-default?passing"), TIMEOUT_S)

    def store_token():
        token = client.create_token(RULES)
        kube.apply_secret("sync", {"token": f"{token['SecretID']}\n".encode()})
        return token

    client = secure_release.install(kube, {"replicas": 1}, chart=previous_chart)
    old = store_token()
    sync = {"enabled": True, "cluster": "test", "all": True, "tokenSecret": "sync"}
    kube.upgrade({"sync": sync | {"namespaces": ["default", "not-yet-created"]}}, previous_chart)
    kube.kubectl("run", "web", "--image=web", "--command", "--", "sleep", "1d")
    expose("before")
    kube.upgrade()
    kube.wait_rolled_out()
    kube.kubectl("rollout", "status", "deployment/rollcall-sync", f"--timeout={TIMEOUT_S}s")
    client.wait_ready()
    store_token()
    client.delete(f"/v1/acl/token/{old['AccessorID']}")
    expose("after")
    assert [pod.starts for pod in kube.kubelet.running("rollcall-sync")] == [1, 1]


def test_misspelled_setting_does_not_reach_the_other_pods(kube):
    kube.kubectl("create", "secret", "generic", "own", "--from-literal=own.json={}")
    kube.install({"config": {"log_level": "info"}, "configSecret": "own"})
    kube.start_load()
    for values in ({"config": {"log_levle": "info"}}, {"config": {"log_levle": "warn"}}):
        with kube.faulty_update(kube.servers):
            kube.upgrade(values)
    assert_restarts_with_its_settings(kube.servers()[0])
    with kube.step("correction"):
        kube.helm("rollback", "rollcall", "1")
    kube.assert_one_complete_cluster()
    kube.upgrade()
    assert len([name for name in kube.names("secrets") if "-config-" in name]) == 1
    kube.helm("uninstall", "rollcall")
    assert kube.names("secrets") == ["own", "rollcall-credentials"]


def wrong_datacenter(kube):
    return {}, {"datacenter": "dc2"}


def wrong_encryption_key(kube):
    def values():
        key = {"name": "ROLLCALL_ENCRYPT", "value": kube.shell("rollcall keygen").strip()}
        config = {"disable_keyring_file": True}
        return {"env": [key], "config": config, "credentials": {"enabled": False}}

    return values(), values()


def duplicate_node_name(kube):
    return {}, {"env": [{"name": "POD_NAME", "value": "rollcall-0"}]}


def create_tls_secret(kube, name):
    pki = Pki(kube.kubelet.binary, kube.directory / name)
    files = zip(("ca.crt", "tls.crt", "tls.key"), (pki.ca, *pki.server), strict=True)
    kube.kubectl("create", "secret", "generic", name, *(f"--from-file={k}={v}" for k, v in files))


def certificate_of_another_ca(kube):
    def values(name):
        create_tls_secret(kube, name)
        return {"tls": {"secret": name, "http": True}}

    return values("first"), values("second")


@pytest.mark.parametrize(
    "fault",
    [
        wrong_datacenter,
        pytest.param(wrong_encryption_key, marks=pytest.mark.extra),
        pytest.param(duplicate_node_name, marks=pytest.mark.extra),
        pytest.param(certificate_of_another_ca, marks=pytest.mark.extra),
    ],
)
def test_rejected_server_stops_the_update(kube, fault):
    working, faulty = fault(kube)
    kube.install(working)
    kube.start_load()
    with kube.faulty_update(kube.servers):
        kube.upgrade(faulty)
    assert_restarts_with_its_settings(kube.servers()[0])
    with kube.step("rollback"):
        kube.helm("rollback", "rollcall")
    kube.assert_one_complete_cluster()


def test_rejected_agent_stops_the_update(kube):
    kube.install({"replicas": 1, **AGENTS})
    kube.wait_agents()
    with kube.faulty_update(kube.agents):
        kube.upgrade({"client": {"config": {"datacenter": "dc2"}}})
    assert_settings_are_unchanged(next(pod for pod in kube.agents() if pod.ready))
    kube.helm("rollback", "rollcall")
    kube.wait_agents()


@BOTH_HELMS
def test_guide_grows_the_volumes(kube):
    kube.install({"storage": {"size": "1024Mi"}})
    kube.start_load()
    pods = kube.servers()
    kube.upgrade()  # the API server has rewritten the size as 1Gi
    assert "Grow the volumes" in kube.upgrade({"storage": {"size": "2Gi"}}, status=1)
    assert "empty volumes" in kube.upgrade({"fullnameOverride": "other"}, status=1)
    with kube.step("larger volumes"):
        kube.follow_guide("## Grow the volumes")
    claims = kube.get("pvc")["items"] + kube.get("sts", "rollcall")["spec"]["volumeClaimTemplates"]
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["5Gi"] * 4
    assert kube.servers() == pods
    kube.assert_one_complete_cluster()


@pytest.mark.extra
@BOTH_HELMS
def test_readme_adds_tls_to_a_running_release(kube):
    create_tls_secret(kube, "rollcall-tls")
    kube.install()
    kube.start_load()
    *steps, last = re.findall(r"^    (helm upgrade .*)", (CHART / "README.md").read_text(), re.M)
    for command in steps:
        with kube.step(command.rpartition(" ")[2]):
            kube.follow(command)
    kube.assert_one_complete_cluster()
    kube.follow(last)
    kube.wait_rolled_out()
    ports = kube.get("service", "rollcall")["spec"]["ports"]
    assert sorted(port["name"] for port in ports) == ["dns", "dns-tcp", "https"]
    members = "rollcall members -token-file=/etc/rollcall/credentials/management-token"
    assert kube.follow(f"kubectl exec rollcall-0 -- {members}").count("alive") == 3
