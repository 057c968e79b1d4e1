import pytest

from tests.interop.clients.process import FAST_RAFT, Process


@pytest.fixture
def node(server):
    """A running server named r1."""
    return server(name="r1", config=FAST_RAFT)


@pytest.fixture
def process(node, tmp_path):
    """A function that starts a Process for a client of `node`."""
    processes = []

    def start(name, command, **options):
        processes.append(Process(command, tmp_path / f"{name}.log", **options))
        processes[-1].start()
        return processes[-1]

    yield start
    for each in processes:
        each.close()
