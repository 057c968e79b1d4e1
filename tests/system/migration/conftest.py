import os
import shutil

import pytest

from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.migration.real_consul import ConsulDatacenter


@pytest.fixture
def consul(tmp_path):
    """A stand-in with the sample "acl". Its agent host-a has services."""
    with ConsulStandIn(tmp_path / "fence") as stand_in:
        yield stand_in


@pytest.fixture
def consul_program():
    """The path of the program that CONSUL names."""
    if not os.environ.get("CONSUL"):
        pytest.skip("CONSUL is not set")
    program = shutil.which(os.environ["CONSUL"])
    assert program, "CONSUL does not name a program"
    return os.path.abspath(program)


@pytest.fixture
def real_consul(consul_program, network, tmp_path):
    """A function that starts a ConsulDatacenter with size servers. It accepts its options.

    The test is in a new network namespace from here on, so start Rollcall afterwards.
    """
    datacenters = []

    def create(size=1, **options):
        directory = tmp_path / f"consul-{len(datacenters) + 1}"
        directory.mkdir()
        datacenters.append(ConsulDatacenter(consul_program, network, directory, **options))
        datacenters[-1].start(size)
        return datacenters[-1]

    yield create
    for agent in [agent for datacenter in datacenters for agent in datacenter.agents]:
        print(f"--- log of Consul's {agent.name}\n{agent.log()[-1500:]}")
    for datacenter in datacenters:
        datacenter.stop()
