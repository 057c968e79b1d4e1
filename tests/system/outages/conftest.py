import contextlib

import pytest

from tests.system.outages.deployment import Deployment


@pytest.fixture
def deploy(network, tmp_path):
    """A function that starts the test's only Deployment, with its options."""
    with contextlib.ExitStack() as stack:
        yield lambda **options: Deployment(network, tmp_path, stack, **options)


@pytest.fixture
def site(deploy):
    """A Deployment with the default settings."""
    return deploy()
