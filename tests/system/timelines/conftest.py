"""These tests get Consul as the migration tests do."""

import pytest

from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.system.migration.conftest import consul_kind, consul_program, real_consul

__all__ = ["consul_kind", "consul_program", "real_consul"]


@pytest.fixture
def memory_disk(tmp_path):
    """Put tmp_path in memory. Consul blocks its agent API while it synchronizes a file."""
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    with tmpfs(tmp_path, 4096):
        yield
