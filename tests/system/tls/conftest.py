import pytest

from tests.support.pki import ExtendedPki, Pki


@pytest.fixture(scope="session")
def pki(release_binary, tmp_path_factory):
    return Pki(release_binary, tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="session")
def extended_pki(release_binary, tmp_path_factory):
    return ExtendedPki(release_binary, tmp_path_factory.mktemp("extended-pki"))
