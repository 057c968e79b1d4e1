import pytest

from tests.system.migration.consul_stand_in import ConsulStandIn


@pytest.fixture
def consul(tmp_path):
    """A stand-in with the sample "acl". Its agent host-a has services."""
    with ConsulStandIn(tmp_path / "fence") as stand_in:
        yield stand_in
