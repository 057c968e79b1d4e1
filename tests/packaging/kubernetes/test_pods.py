"""The servers' pods are scaled, restarted and lost under load.

No acknowledged write may be lost, and the pods must form one cluster in the end. Each step prints
its longest write outage.
"""

import random
import time

import pytest

from tests.packaging.deploy.shipped import DEPLOY
from tests.packaging.kubernetes.cluster import LEADER, OBSERVATION_S, TIMEOUT_S, code_block
from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.parallel(2)]


def deploy(kube, replicas, dead_server_timeout="10s"):
    kube.install({"replicas": replicas, "config": {"dead_server_timeout": dead_server_timeout}})
    kube.start_load()


def apply_manifest(kube, *replacements):
    text = (DEPLOY / "kubernetes/rollcall.yaml").read_text()
    for old, new in [('"log_json"', '"dead_server_timeout": "10s", "log_json"'), *replacements]:
        assert old in text
        text = text.replace(old, new)
    kube.follow_guide("### Use your own Secret")
    kube.kubectl("apply", "-f", "-", stdin=text)
    kube.start_load()


def apply_single_server(kube, *replacements):
    apply_manifest(kube, ("replicas: 3", "replicas: 1"), ('rs: "3"', 'rs: "1"'), *replacements)


def resize(kube, size):
    kube.kubectl("scale", "statefulset", "rollcall", f"--replicas={size}")


def scale(kube, *sizes):
    for size in sizes:
        with kube.step(f"{len(kube.servers())} to {size} pods"):
            resize(kube, size)


def test_manifest_scales_from_one_to_three_and_back(kube):
    apply_single_server(kube)
    scale(kube, 3, 1)
    kube.assert_one_complete_cluster()


@pytest.mark.parametrize("kube", [3, 4], indirect=True, ids=["helm3", "helm4"])
def test_guide_scales_and_recovers_a_release(kube):
    """Helm 4 rejects an upgrade that changes a field which kubectl has set."""
    deploy(kube, 3)
    with kube.step("replacement of a volume"):
        kube.follow_guide("### One volume is lost or damaged")
    kube.load.stop()
    until("all writes on the first pod", lambda: not kube.load.lost_keys(kube.servers()[0]))
    kube.delete_servers(1, 2, force=True, wipe=[1, 2])
    until("no leader", lambda: [pod.get(LEADER) for pod in kube.servers()] == [""] * 3, TIMEOUT_S)
    (kube.directory / "recover.yaml").write_text(code_block("### Most volumes", "```yaml(.*?)```"))
    kube.follow_guide("Stop the servers, run the recovery pod")
    kube.wait_rolled_out()
    pods = kube.servers()
    kube.follow_guide("## Scale\n")
    kube.wait_rolled_out()
    assert len(kube.servers()) == 5 and kube.servers()[:3] == pods
    kube.assert_one_complete_cluster()


def test_release_can_be_upgraded_after_kubectl_scaled_it(kube):
    kube.install({"replicas": 1})
    resize(kube, 3)
    assert "conflict" in kube.upgrade({"replicas": 5}, status=1)
    kube.follow_guide("If `kubectl` has changed")
    kube.upgrade({"replicas": 5})


@pytest.mark.extra
@pytest.mark.parametrize("policy", ["Parallel", "OrderedReady"])
def test_scale_from_one_to_five_and_back(kube, policy):
    apply_single_server(kube, ("Policy: Parallel", f"Policy: {policy}"))
    scale(kube, 3, 5, 3, 1)
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_scale_during_scaling(kube, seed):
    generator = random.Random(seed)
    apply_manifest(kube)
    with kube.step("8 random sizes, then 3 pods"):
        for _ in range(8):
            resize(kube, generator.choice((1, 3, 5)))
            time.sleep(generator.uniform(0.2, 12))  # the next change comes at a random moment
        resize(kube, 3)
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_three_pods_that_each_expect_one_server_form_one_cluster(kube):
    """`docker compose up --scale` starts servers in this way."""
    apply_manifest(kube, ('servers: "3"', 'servers: "1"'))
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_rolling_restart_after_a_pod_lost_its_vote(kube):
    deploy(kube, 3, dead_server_timeout="3s")
    with kube.step("outage of a pod, then rolling restart"):
        kube.delete_servers(2, hold=[2])
        time.sleep(8)  # the outage exceeds dead_server_timeout
        kube.kubelet.held.clear()
        kube.kubectl("rollout", "restart", "statefulset", "rollcall")
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_all_pods_are_deleted_at_once(kube):
    deploy(kube, 3)
    with kube.step("all pods stopped"):
        kube.delete_servers(0, 1, 2)
    with kube.step("all pods killed"):
        kube.delete_servers(0, 1, 2, force=True)
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_first_pod_loses_its_volume(kube):
    """After `kubectl scale`, the ConfigMap still says that one server can bootstrap."""
    apply_single_server(kube)
    scale(kube, 3)
    with kube.step("lost volume"):
        kube.delete_servers(0, force=True, wipe=[0])
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_first_pod_loses_its_volume_while_the_others_are_down(kube):
    """It bootstraps a second cluster unless the ConfigMap was updated. The guide covers both."""
    apply_single_server(kube)
    scale(kube, 3)
    kube.load.stop()

    def leader_of_the_empty_pod():
        kube.delete_servers(0, 1, 2, force=True, wipe=[0], hold=[1, 2])
        pod = kube.server("rollcall-0")
        time.sleep(OBSERVATION_S)  # the empty pod has time to elect itself, which it must not
        leader = pod.get(LEADER)
        kube.kubelet.held.clear()
        return leader

    assert leader_of_the_empty_pod(), "the guide says that it bootstraps a second cluster"
    until("the other pods", lambda: kube.server("rollcall-1").get(LEADER), TIMEOUT_S)
    kube.follow_guide("### Two clusters")
    kube.wait_rolled_out()
    kube.follow_guide("### Scale the plain manifest")
    assert leader_of_the_empty_pod() == ""
    kube.wait_rolled_out()
    kube.assert_one_complete_cluster()


@pytest.mark.extra
def test_new_pods_do_not_bootstrap_while_dns_is_down(kube):
    apply_single_server(kube)
    with kube.step("1 to 3 pods, without DNS for 8 s"):
        kube.dns.drops_queries = True
        resize(kube, 3)
        until("the new pods", lambda: len(kube.servers()) == 3)
        time.sleep(8)  # the duration of the DNS outage
        assert [pod.name for pod in kube.servers()[1:] if pod.get(LEADER)] == []
        kube.dns.drops_queries = False
    kube.assert_one_complete_cluster()
