"""The pods of deploy/kubernetes/rollcall.yaml are scaled, updated and lost under load.

No acknowledged write may be lost, and the pods must form one cluster in the end. Each step prints
its longest write outage. ROLLCALL_OLDER names an older program for the upgrade test.
"""

import os
import random
import shutil
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.packaging.deploy.kubectl import follow_guide
from tests.packaging.deploy.kubelet import Node, Template
from tests.packaging.deploy.load import Load
from tests.packaging.deploy.shipped import manifests, run
from tests.packaging.deploy.statefulset import StatefulSet
from tests.support.harness import until
from tests.support.machine import IS_ROOT

pytestmark = [
    pytest.mark.elections,
    pytest.mark.ci,
    pytest.mark.release,
    pytest.mark.skipif(not IS_ROOT, reason="pods need root"),
]

TIMEOUT_S = 180
OBSERVATION_S = 12  # much longer than a working pod needs to become ready
LEADER = "/v1/status/leader"


def template(servers=3, secret=None, **config):
    return Template(manifests(), {"dead_server_timeout": "10s", **config}, servers, secret)


def wait_rolled_out(pods):
    until("all pods to become ready", pods.is_rolled_out, TIMEOUT_S)
    leaders = {pod.get(LEADER) for pod in pods.running()}
    assert len(leaders) == 1 and leaders != {""}


@contextmanager
def step(pods, load, description):
    """Wait until the change in the block is rolled out, and print its effect on clients."""
    load.reset_statistics()
    yield
    wait_rolled_out(pods)
    print(f"{description}: {load.summary()}")


def scale(pods, load, *sizes):
    for size in sizes:
        with step(pods, load, f"{pods.replicas} to {size} pods"):
            pods.scale(size)


def assert_one_complete_cluster(pods, load):
    load.stop()
    running = pods.running()
    addresses = sorted(pod.server.server_address for pod in running)

    def knows_members(pod):
        peers, nodes = pod.get("/v1/status/peers") or [], pod.get("/v1/catalog/nodes") or []
        return sorted(peers) == addresses and len(nodes) == len(running)

    until("exactly the pods to be members", lambda: all(map(knows_members, running)), TIMEOUT_S)
    for pod in running:
        assert not load.lost_keys(pod.server), f"{pod.name} lacks acknowledged writes"


def assert_update_stops_at_the_first_pod(pods, load, faulty):
    working = pods.template
    load.reset_statistics()
    pods.update(faulty)

    def updated():
        with pods.lock:
            return [ordinal for ordinal, pod in pods.pods.items() if pod.template is not working]

    until("the replacement of the last pod", lambda: 2 in updated(), TIMEOUT_S)
    time.sleep(OBSERVATION_S)  # the update must not continue during this time
    assert updated() == [2]
    print(f"faulty update: {load.summary()}")
    with step(pods, load, "rollback"):
        pods.update(working)
    assert_one_complete_cluster(pods, load)


@pytest.fixture
def public_path():
    """A temporary directory that the pods' user can read, unlike tmp_path."""
    with tempfile.TemporaryDirectory(prefix="rollcall-pods-") as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


@pytest.fixture
def deploy(public_path, network, binary):
    """A function that starts a StatefulSet and its clients, and returns both."""
    with ExitStack() as cleanup:
        node = Node(network, binary, public_path)
        cleanup.callback(node.dns.close)

        def start(replicas, first_template=None, policy=None):
            pods = StatefulSet(node, first_template or template(replicas), replicas, policy)
            cleanup.callback(pods.close)
            wait_rolled_out(pods)
            load = Load(pods.endpoints.get)
            cleanup.callback(load.stop)
            until("the first write", lambda: load.writes, TIMEOUT_S)
            return pods, load

        yield start


def test_scale_from_one_to_three_and_back(deploy):
    pods, load = deploy(1)
    scale(pods, load, 3, 1)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
@pytest.mark.parametrize("policy", ["Parallel", "OrderedReady"])
def test_scale_from_one_to_five_and_back(deploy, policy):
    pods, load = deploy(1, policy=policy)
    scale(pods, load, 3, 5, 3, 1)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_scale_during_scaling(deploy, seed):
    generator = random.Random(seed)
    pods, load = deploy(3)
    with step(pods, load, "8 random sizes, then 3 pods"):
        for _ in range(8):
            pods.scale(generator.choice((1, 3, 5)))
            time.sleep(generator.uniform(0.2, 12))  # the next change comes at a random moment
        pods.scale(3)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_three_pods_that_each_expect_one_server_form_one_cluster(deploy):
    """`docker compose up --scale` starts servers in this way."""
    assert_one_complete_cluster(*deploy(3, template(servers=1)))


@pytest.mark.extra
def test_rolling_restart(deploy):
    pods, load = deploy(3)
    with step(pods, load, "rolling restart"):
        pods.update(pods.template.replace())
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_rolling_restart_after_a_pod_lost_its_vote(deploy):
    pods, load = deploy(3, template(dead_server_timeout="3s"))
    with step(pods, load, "outage of a pod, then rolling restart"):
        pods.delete(2, keep_down=[2])
        time.sleep(8)  # the outage exceeds dead_server_timeout
        pods.unschedulable.clear()
        pods.update(pods.template.replace())
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
@pytest.mark.skipif(not os.environ.get("ROLLCALL_OLDER"), reason="ROLLCALL_OLDER is not set")
def test_upgrade_succeeds_and_downgrade_stops_at_the_first_pod(deploy, public_path):
    """The older program lacks the readiness endpoint, a flag and a setting of the manifest."""
    current, older = template(), shutil.copy(os.environ["ROLLCALL_OLDER"], public_path / "older")
    request = {"path": "/v1/catalog/services?stale", "port": "http"}
    container = {
        **current.container,
        "readinessProbe": {**current.container["readinessProbe"], "httpGet": request},
        "args": [arg for arg in current.container["args"] if arg != "-bootstrap-strict"],
    }
    config = {**current.config, "leave_after_terminate": None}
    pods, load = deploy(3, current.replace(binary=older, config=config, container=container))
    with step(pods, load, "upgrade"):
        pods.update(current)
    assert_update_stops_at_the_first_pod(pods, load, current.replace(binary=older))


@pytest.mark.extra
def test_wrong_datacenter_stops_the_update(deploy):
    pods, load = deploy(3)
    faulty = pods.template.replace(config={**pods.template.config, "datacenter": "dc2"})
    assert_update_stops_at_the_first_pod(pods, load, faulty)


@pytest.mark.extra
def test_wrong_encryption_key_stops_the_update(deploy, binary):
    key, other = (run(binary, "keygen").strip() for _ in range(2))
    pods, load = deploy(3, template(secret=key, disable_keyring_file=True))
    assert_update_stops_at_the_first_pod(pods, load, pods.template.replace(secret=other))


@pytest.mark.extra
def test_duplicate_node_name_stops_the_update(deploy):
    pods, load = deploy(3)
    container = pods.template.container
    args = ["-node=rollcall-0" if arg.startswith("-node=") else arg for arg in container["args"]]
    faulty = pods.template.replace(container={**container, "args": args})
    assert_update_stops_at_the_first_pod(pods, load, faulty)


@pytest.mark.extra
def test_certificate_of_another_ca_stops_the_update(deploy, binary, public_path):
    def with_new_ca(folder):
        folder.mkdir()
        run(binary, "tls", "ca", "create", cwd=folder)
        run(binary, "tls", "cert", "create", "-server", cwd=folder)
        files = {
            "ca_file": f"{folder}/consul-agent-ca.pem",
            "cert_file": f"{folder}/dc1-server-consul-0.pem",
            "key_file": f"{folder}/dc1-server-consul-0-key.pem",
        }
        for path in files.values():
            os.chmod(path, 0o644)
        rpc = dict.fromkeys(["verify_incoming", "verify_outgoing", "verify_server_hostname"], True)
        return template(tls={"defaults": files, "internal_rpc": rpc})

    pods, load = deploy(3, with_new_ca(public_path / "first-ca"))
    assert_update_stops_at_the_first_pod(pods, load, with_new_ca(public_path / "second-ca"))


@pytest.mark.extra
def test_all_pods_are_deleted_at_once(deploy):
    pods, load = deploy(3)
    with step(pods, load, "all pods stopped"):
        pods.delete(0, 1, 2)
    with step(pods, load, "all pods killed"):
        pods.delete(0, 1, 2, grace_s=0)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_first_pod_loses_its_volume(deploy):
    """After `kubectl scale`, the ConfigMap still says that one server can bootstrap."""
    pods, load = deploy(1)
    scale(pods, load, 3)
    with step(pods, load, "lost volume"):
        pods.delete(0, grace_s=0, wipe=[0])
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_first_pod_loses_its_volume_while_the_others_are_down(deploy):
    """It bootstraps a second cluster unless the ConfigMap was updated. The guide covers both."""
    pods, load = deploy(1)
    scale(pods, load, 3)
    load.stop()

    def leader_of_the_empty_pod():
        pods.delete(0, 1, 2, grace_s=0, wipe=[0], keep_down=[1, 2])
        time.sleep(OBSERVATION_S)  # the empty pod has time to elect itself, which it must not
        leader = pods.pods[0].get(LEADER)
        pods.unschedulable.clear()
        return leader

    assert leader_of_the_empty_pod() != "", "the guide says that it bootstraps a second cluster"
    until(
        "the other pods", lambda: len(pods.running()) == 3 and pods.pods[1].get(LEADER), TIMEOUT_S
    )
    follow_guide(pods, "### Two clusters")
    wait_rolled_out(pods)
    follow_guide(pods, "### Scale up from one server with kubectl")
    assert leader_of_the_empty_pod() == ""
    wait_rolled_out(pods)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_guide_recovers_from_lost_volumes(deploy):
    pods, load = deploy(3)
    with step(pods, load, "replacement of a volume"):
        follow_guide(pods, "### One volume is lost or damaged")
    load.stop()
    until("all writes on the first pod", lambda: not load.lost_keys(pods.pods[0].server), TIMEOUT_S)
    pods.delete(1, 2, grace_s=0, wipe=[1, 2])
    until("no leader", lambda: [pod.get(LEADER) for pod in pods.running()] == [""] * 3, TIMEOUT_S)
    follow_guide(pods, "Stop the servers, run the recovery pod")
    wait_rolled_out(pods)
    assert_one_complete_cluster(pods, load)


@pytest.mark.extra
def test_new_pods_do_not_bootstrap_while_dns_is_down(deploy):
    pods, load = deploy(1)
    with step(pods, load, "1 to 3 pods, without DNS for 8 s"):
        pods.node.dns.drops_queries = True
        pods.scale(3)
        time.sleep(8)  # the duration of the DNS outage
        assert [pod.name for pod in pods.running()[1:] if pod.get(LEADER)] == []
        pods.node.dns.drops_queries = False
    assert_one_complete_cluster(pods, load)
