"""Snapshots, restores, history, the feed, large reads and large deletes, all at the same time.

The state exceeds the size thresholds in thresholds.md.
"""

import pytest

from tests.system.thresholds.threshold_workload import (
    Model,
    Size,
    concurrent_readers,
    read_all,
    read_group,
)

pytestmark = pytest.mark.ci

QUICK = Size(
    small_keys=7000, blobs=76, bulk_keys=4000, held_keys=1600, instances=500, changes=300, rounds=1
)
FULL = Size(
    small_keys=100_000,
    blobs=80,
    bulk_keys=30_000,
    held_keys=2000,
    instances=4200,
    changes=20_100,
    rounds=2,
)


@pytest.mark.parametrize(
    "size", [pytest.param(QUICK, id="quick"), pytest.param(FULL, id="full", marks=pytest.mark.long)]
)
def test_features_run_together_past_their_thresholds(server, seed, size):
    main, spare = server(config={"serving_threads": 2}), server()
    model = Model(main, seed)
    model.populate(size)
    model.add_events(size.changes)

    with concurrent_readers(model, spare, seed):
        for number in range(size.rounds):
            model.fill_and_delete(size)
            model.save_and_restore(history=number < size.rounds - 1)
    for query in ("gzip", "txn"):
        assert read_group(main, "small/", query) == model.versions[-1]["small/"]

    if size is FULL:
        model.write({"blob/": (0, 0)}, "DELETE", "/v1/kv/blob/?recurse")
        main.restart()
        assert read_all(main) == model.versions[-1]
