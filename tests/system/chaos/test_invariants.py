#!/usr/bin/python3
"""Plant violations and verify that the checker of the partial-fault suite reports them."""

import itertools
import sys
import unittest

sys.dont_write_bytecode = True
import invariants  # noqa: E402
import partial_faults  # noqa: E402
from invariants import INSTANCE, LOCK, SESSION, Hold, Violation  # noqa: E402


def instance(state, node="r1", service=invariants.HEALTHY_SERVICE, index=None):
    line = {"Kind": "instance", "Service": service, "ID": "web", "Node": node}
    line |= {"Gone": True} if state == "gone" else {"State": state}
    return line | ({"Index": index} if index else {})


class Instances(unittest.TestCase):
    def setUp(self):
        self.catalog = invariants.Catalog()
        self.assertEqual(self.read({"Reset": True}, instance("passing"), {"Index": 1}), [])

    def read(self, *lines):
        return [v.text for line in lines for v in self.catalog.read(line, 0)[0]]

    def test_critical_for_a_single_index_is_a_violation(self):
        found = self.read(instance("critical", index=2), instance("passing", index=3))
        self.assertEqual(found, ["web on r1 is critical at index 2"])

    def test_removal_is_a_violation(self):
        self.assertEqual(self.read(instance("gone", index=2)), ["web on r1 is removed at index 2"])

    def test_move_in_one_change_is_allowed(self):
        self.assertEqual(self.read(instance("gone"), instance("passing", "r2", index=2)), [])
        self.assertEqual(self.read(instance("passing"), instance("gone", "r2", index=3)), [])
        self.assertEqual(self.catalog.nodes("web"), ["r1"])

    def test_move_in_two_changes_is_a_violation(self):
        found = self.read(instance("gone", index=2), instance("passing", "r2", index=3))
        self.assertEqual(len(found), 1)

    def test_critical_copy_on_another_node_is_a_violation(self):
        self.assertEqual(len(self.read(instance("critical", "r2", index=2))), 1)

    def test_incomplete_change_is_discarded(self):
        self.read(instance("gone"))
        self.catalog.disconnect()
        self.assertEqual(self.read({"Index": 1}), [])

    def test_control_has_transitions_but_no_violations(self):
        result = self.catalog.read(instance("critical", service="control", index=2), 0)
        self.assertEqual(result, ([], [("web", "critical")]))

    def test_states_are_compared_across_a_gap(self):
        self.assertEqual(self.read({"Reset": True}, instance("passing", "r2"), {"Index": 2}), [])
        found = self.read({"Reset": True}, {"Index": 3})
        self.assertEqual((found, self.catalog.gaps), (["web on r2 is removed at index 3"], 2))


class Sessions(unittest.TestCase):
    def test_only_404_is_a_violation(self):
        found = [s for s in (0, 200, 404, 500, 503) if invariants.check_renewal("s", s, 0)]
        self.assertEqual(found, [404])


class Locks(unittest.TestCase):
    def test_overlap_is_a_violation(self):
        (found,) = invariants.check_locks([Hold("k", "b", 4, 9), Hold("k", "a", 0, 5)])
        self.assertEqual(found, Violation(LOCK, 4, "k: a and b both ran for 1.0 s"))

    def test_long_hold_overlaps_every_short_hold(self):
        holds = [Hold("k", "a", 0, 9), Hold("k", "b", 1, 2), Hold("k", "c", 3, 3)]
        self.assertEqual(len(invariants.check_locks(holds)), 2)

    def test_successive_holds_and_other_keys_are_allowed(self):
        holds = [Hold("k", "a", 0, 5), Hold("k", "b", 5, 9), Hold("other", "c", 0, 9)]
        self.assertEqual(invariants.check_locks(holds), [])


class Pauses(unittest.TestCase):
    def test_pause_explains_only_the_events_directly_after_it(self):
        for invariant in (INSTANCE, SESSION):
            events = [Violation(invariant, time, "") for time in (99, 103, 200)]
            explained = [invariants.follows_pause(event, [(100, 102)]) for event in events]
            self.assertEqual(explained, [False, True, False])

    def test_pause_never_explains_two_lock_holders(self):
        self.assertFalse(invariants.follows_pause(Violation(LOCK, 101, ""), [(100, 102)]))


class Schedule(unittest.TestCase):
    KINDS, ROLES = list(partial_faults.FAULTS), [partial_faults.LEADER, partial_faults.FOLLOWER]

    def two_passes(self, seed):
        schedule = partial_faults.schedule(seed, self.KINDS, self.ROLES)
        faults = itertools.islice(schedule, 2 * len(self.KINDS))
        return [(kind, role, generator.random()) for kind, role, generator in faults]

    def test_seed_determines_the_schedule(self):
        self.assertEqual(self.two_passes(1), self.two_passes(1))
        self.assertNotEqual(self.two_passes(1), self.two_passes(2))

    def test_two_passes_apply_every_fault_to_both_roles(self):
        applied = [fault[:2] for fault in self.two_passes(1)]
        self.assertCountEqual(applied, itertools.product(self.KINDS, self.ROLES))


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failures = [test for test, _ in result.failures + result.errors]
    for test in failures:
        print(f"FAIL {test}")
    print(f"{result.testsRun - len(failures)} passed, {len(failures)} failed")
    sys.exit(bool(failures))
