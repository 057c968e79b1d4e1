"""This build and the program that ROLLCALL_OTHER names work together in one cluster."""

import os
from pathlib import Path

import pytest

from tests.packaging.debian.mixed_cluster import check_mixed_cluster

pytestmark = [pytest.mark.release, pytest.mark.extra]


@pytest.mark.skipif(not os.environ.get("ROLLCALL_OTHER"), reason="ROLLCALL_OTHER is not set")
def test_mixed_versions_form_a_cluster(cluster, binary):
    check_mixed_cluster(cluster, binary, Path(os.environ["ROLLCALL_OTHER"]).resolve())
