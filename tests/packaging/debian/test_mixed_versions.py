"""This build and the previous release work together in one cluster."""

import pytest

from tests.packaging.debian.mixed_cluster import check_mixed_cluster

pytestmark = pytest.mark.ci


def test_mixed_versions_form_a_cluster(cluster, binary, previous_binary):
    check_mixed_cluster(cluster, binary, previous_binary)
