"""A few seeds of the lifecycle test cover all pairs of a feature and an event."""

import random

import pytest

from tests.system.chaos.soak.lifecycle.pairs import FEATURES, ROUNDS_PER_SEED, Pairs
from tests.system.chaos.soak.lifecycle.schedule import EVENTS, load_events_and_features

load_events_and_features()


def chosen_in_an_hour(seed):
    pairs, rng = Pairs(list(FEATURES.values()), seed), random.Random(seed)
    for event in list(EVENTS.values()) * ROUNDS_PER_SEED:
        for feature, service in pairs.choose(event, rng):
            assert service in feature.services
            yield event.name, feature.name


@pytest.mark.parametrize("first", [1, 2, 396969471])
def test_three_consecutive_seeds_cover_all_pairs(first):
    pairs = Pairs(list(FEATURES.values()), first)
    possible = {(name, each.name) for name in EVENTS for each in pairs.possible(EVENTS[name])}
    assert {
        pair for seed in range(first, first + 3) for pair in chosen_in_an_hour(seed)
    } == possible
    assert {name for name, _ in possible} == EVENTS.keys()
    assert {name for _, name in possible} == FEATURES.keys()


def test_events_exclude_only_existing_features():
    assert {name for event in EVENTS.values() for name in event.excludes} <= FEATURES.keys()
