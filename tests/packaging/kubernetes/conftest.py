"""Fixtures for tests that install the chart on a real control plane."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.packaging.kubernetes.cluster import Cluster
from tests.packaging.kubernetes.cluster_dns import ClusterDNS
from tests.packaging.kubernetes.kubelet import Kubelet
from tests.support.machine import IS_ROOT
from tests.support.programs import conda_program


@pytest.fixture(scope="session")
def helm_programs(kubernetes_bin):
    """Helm by its major version. It is downloaded before any test leaves the machine's network."""
    return {3: Path(conda_program("helm_3")), 4: kubernetes_bin / "helm"}


@pytest.fixture
def kube(request, helm_programs, control_plane, network, binary, tmp_path):
    """A Cluster with three nodes in three zones. An indirect parameter selects Helm 3."""
    if not IS_ROOT:
        pytest.skip("pods need root")
    plane = control_plane(controllers=True, scheduler=True)
    with ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, tmp_path / "kubelet")
        dns = ClusterDNS(plane)
        cleanup.callback(dns.close)
        kubelet = Kubelet(plane, network, binary, tmp_path / "kubelet")
        cleanup.callback(kubelet.close)
        for letter in "abc":
            kubelet.add_node(f"node-{letter}", f"zone-{letter}")
        plane.start_proxy("node-a")
        cluster = Cluster(plane, kubelet, dns, tmp_path / "work")
        cluster.helm_program = helm_programs[getattr(request, "param", 4)]
        yield cluster
        if cluster.load:
            cluster.load.stop()
