"""The property test of undo with more seeds, larger deletes, and a follower as the server."""

import pytest

from tests.system.console.helpers import LARGE_HISTORY
from tests.system.history.undo_model import Workload

pytestmark = [pytest.mark.release, pytest.mark.long]


@pytest.mark.parametrize(("offset", "size", "undos"), [(1, 2500, 300), (2, 20_000, 40)])
def test_undo_is_exact_or_refused(server, seed, offset, size, undos):
    counts = Workload(server(config=LARGE_HISTORY), seed + offset, size).run(undos)
    print(f"seed {seed + offset}: {counts}")


def test_undo_through_a_follower_is_exact_or_refused(cluster, seed):
    follower = cluster(config=LARGE_HISTORY).followers()[0]
    print(f"seed {seed + 3}: {Workload(follower, seed + 3, large_size=2500).run(undos=100)}")
