"""The checker of test_partial_faults.py reports planted violations, and nothing else."""

import itertools

import pytest

from tests.system.chaos import invariants, partial_faults
from tests.system.chaos.invariants import INSTANCE, LOCK, SESSION, Hold, Violation

pytestmark = [pytest.mark.long, pytest.mark.release]

KINDS, ROLES = list(partial_faults.FAULTS), [partial_faults.LEADER, partial_faults.FOLLOWER]


def instance(state, node="r1", service=invariants.HEALTHY_SERVICE, index=None):
    line = {"Kind": "instance", "Service": service, "ID": "web", "Node": node}
    line |= {"Gone": True} if state == "gone" else {"State": state}
    return line | ({"Index": index} if index else {})


def read(catalog, *lines):
    """Pass lines of the feed to the catalog, and return the texts of the violations."""
    return [violation.text for line in lines for violation in catalog.read(line, 0)[0]]


@pytest.fixture
def catalog():
    """A catalog with one passing instance."""
    created = invariants.Catalog()
    assert read(created, {"Reset": True}, instance("passing"), {"Index": 1}) == []
    return created


def test_critical_for_a_single_index_is_a_violation(catalog):
    found = read(catalog, instance("critical", index=2), instance("passing", index=3))
    assert found == ["web on r1 is critical at index 2"]


def test_removal_is_a_violation(catalog):
    assert read(catalog, instance("gone", index=2)) == ["web on r1 is removed at index 2"]


def test_move_in_one_change_is_allowed(catalog):
    assert read(catalog, instance("gone"), instance("passing", "r2", index=2)) == []
    assert read(catalog, instance("passing"), instance("gone", "r2", index=3)) == []
    assert catalog.nodes("web") == ["r1"]


def test_move_in_two_changes_is_a_violation(catalog):
    found = read(catalog, instance("gone", index=2), instance("passing", "r2", index=3))
    assert len(found) == 1


def test_critical_copy_on_another_node_is_a_violation(catalog):
    assert len(read(catalog, instance("critical", "r2", index=2))) == 1


def test_incomplete_change_is_discarded(catalog):
    read(catalog, instance("gone"))
    catalog.disconnect()
    assert read(catalog, {"Index": 1}) == []


def test_control_has_transitions_but_no_violations(catalog):
    result = catalog.read(instance("critical", service="control", index=2), 0)
    assert result == ([], [("web", "critical")])


def test_states_are_compared_across_a_gap(catalog):
    assert read(catalog, {"Reset": True}, instance("passing", "r2"), {"Index": 2}) == []
    found = read(catalog, {"Reset": True}, {"Index": 3})
    assert (found, catalog.gaps) == (["web on r2 is removed at index 3"], 2)


def test_only_404_from_a_renewal_is_a_violation():
    found = [s for s in (0, 200, 404, 500, 503) if invariants.check_renewal("s", s, 0)]
    assert found == [404]


def test_overlapping_holds_are_a_violation():
    (found,) = invariants.check_locks([Hold("k", "b", 4, 9), Hold("k", "a", 0, 5)])
    assert found == Violation(LOCK, 4, "k: a and b both ran for 1.0 s")


def test_long_hold_overlaps_every_short_hold():
    holds = [Hold("k", "a", 0, 9), Hold("k", "b", 1, 2), Hold("k", "c", 3, 3)]
    assert len(invariants.check_locks(holds)) == 2


def test_successive_holds_and_other_keys_are_allowed():
    holds = [Hold("k", "a", 0, 5), Hold("k", "b", 5, 9), Hold("other", "c", 0, 9)]
    assert invariants.check_locks(holds) == []


def test_pause_explains_only_the_events_directly_after_it():
    for invariant in (INSTANCE, SESSION):
        events = [Violation(invariant, time, "") for time in (99, 103, 200)]
        explained = [invariants.follows_pause(event, [(100, 102)]) for event in events]
        assert explained == [False, True, False]


def test_pause_never_explains_two_lock_holders():
    assert not invariants.follows_pause(Violation(LOCK, 101, ""), [(100, 102)])


def two_passes(seed):
    schedule = partial_faults.schedule(seed, KINDS, ROLES)
    faults = itertools.islice(schedule, 2 * len(KINDS))
    return [(kind, role, generator.random()) for kind, role, generator in faults]


def test_seed_determines_the_schedule():
    assert two_passes(1) == two_passes(1)
    assert two_passes(1) != two_passes(2)


def test_two_passes_apply_every_fault_to_both_roles():
    applied = [fault[:2] for fault in two_passes(1)]
    assert sorted(applied) == sorted(itertools.product(KINDS, ROLES))
