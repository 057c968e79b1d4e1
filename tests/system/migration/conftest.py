"""Fixtures that provide Consul. README.md describes them."""

import contextlib
import os
import shutil
import ssl

import pytest

from tests.support.programs import conda_program
from tests.system.migration.consul_snapshots import answers_of
from tests.system.migration.consul_stand_in import ConsulStandIn, recorded_nodes
from tests.system.migration.following import CURRENT, OLD, STAND_IN
from tests.system.migration.real_consul import ConsulDatacenter


def pytest_generate_tests(metafunc):
    marker = metafunc.definition.get_closest_marker("consuls")
    if marker and "consul_kind" in metafunc.fixturenames:
        marks = {kind: () if kind == STAND_IN else pytest.mark.long for kind in marker.args}
        kinds = [pytest.param(kind, marks=marks[kind]) for kind in marker.args]
        metafunc.parametrize("consul_kind", kinds)


@pytest.fixture
def consul_kind():
    """One of the arguments of the marker `consuls`, or None without the marker."""


@pytest.fixture(scope="session", autouse=True)
def install_old_consul(request):
    """Install Consul 1.7.3 before the first test leaves the machine's network namespace."""
    if any(f"[{OLD}" in item.name or f"-{OLD}" in item.name for item in request.session.items):
        with contextlib.suppress(pytest.skip.Exception):
            conda_program("consul_1_7")


@pytest.fixture
def consul_program(consul_kind):
    """The path of Consul 1.7.3, or of the program that CONSUL names."""
    if consul_kind != OLD and not os.environ.get("CONSUL"):
        pytest.skip("CONSUL is not set")
    program = conda_program("consul_1_7") if consul_kind == OLD else os.environ["CONSUL"]
    assert shutil.which(program), f"{program} is not a program"
    return os.path.abspath(shutil.which(program))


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


@pytest.fixture
def start_consul(request, consul_kind, tmp_path):
    """A function that starts the stand-in or one real server, as consul_kind says.

    It has keys and queries, and with acl=True the ACLs of the sample "acl". With host=True, it has
    the client agent host-a, which has instances. name, pki and primary are as in ConsulDatacenter.
    """
    create_real = consul_kind in (CURRENT, OLD) and request.getfixturevalue("real_consul")

    def start_real(acl=True, host=True, default_policy="deny", **options):
        config = {"acl": {"default_policy": default_policy}}
        consul = create_real(acl=acl, config=config, **options)
        if acl:
            consul.add_sample_acls()
        consul.add_sample_data()
        if host:
            consul.add_sample_host()
        return consul

    def start_stand_in(
        acl=True, host=True, default_policy="deny", name="dc1", pki=None, primary=None
    ):
        context = pki and ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pki.ca)
        if pki:
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_cert_chain(*pki.server)
        consul = ConsulStandIn(tmp_path / "fence", "acl" if acl else "plain", context)
        consul.tls = pki and pki.context(pki.client)
        consul.agent["Config"]["Datacenter"] = name
        consul.agent["DebugConfig"]["ACLResolverSettings"]["ACLDefaultPolicy"] = default_policy
        consul.nodes = recorded_nodes(answers_of("acl"))
        if primary:
            for each in (primary, consul):
                each.answers["/v1/catalog/datacenters"] = ["dc1", name]
        if not host:
            consul.stop_agent("host-a")
        return stand_ins.enter_context(consul)

    with contextlib.ExitStack() as stand_ins:
        yield start_real if create_real else start_stand_in


@pytest.fixture
def consul(start_consul, consul_kind):
    """A Consul whose agent host-a has instances. It has ACLs if Rollcall can mirror them."""
    return start_consul(acl=consul_kind != OLD)
