#!/usr/bin/env python3
"""The checker itself: a right history passes, each planted wrong is found, and found by its check."""
import itertools
import os
import random
import sys
import time
import unittest

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import checker                                                 # noqa: E402
from history import CONSISTENT, DEFAULT, FAIL, History, OK, Op, STALE, UNKNOWN  # noqa: E402
from linear import Call, Undecided, linearizable               # noqa: E402
from model import play                                         # noqa: E402

LINEAR, KNOWN, LOST, LOCKS, INDEX = (
    'registers are linearizable', 'reads show what was written', 'nothing acknowledged is lost',
    'locks exclude', 'indexes only grow')


def op(kind, key, arg, start, end, result=True, state=OK, conn=None, index=None, client='c'):
    return Op(client, kind, key, arg, result=result, state=state, start=start, end=end, conn=conn,
              index=index)


def write(value, start, end, state=OK, key='k'):
    return op('write', key, value, start, end, state=state)


def read(value, index, start, end, mode=CONSISTENT, key='k', conn=None, told=None):
    return op('read', key, mode, start, end, (value, index), conn=conn, index=told)


def history(*ops, ttl=None):
    h = History()
    h.ops = list(ops)
    h.ttl = ttl or {}
    return h


def flagged(h):
    return {name for name, wrong in checker.check(h).items() if wrong}


class RightHistories(unittest.TestCase):
    def test_many_operations_with_lost_answers_pass_in_seconds(self):
        for seed in range(3):
            h = play(seed, 20000)
            self.assertGreater(sum(o.state == UNKNOWN for o in h.ops), 500)
            self.assertEqual(flagged(h), set(), f'seed {seed}')

    def test_half_of_the_answers_lost_passes(self):
        self.assertEqual(flagged(play(7, 3000, lost=0.5)), set())

    def test_an_open_write_may_happen_late_or_never(self):
        self.assertEqual(flagged(history(
            write('a', 0, 1), write('b', 2, 0, UNKNOWN), write('z', 2, 0, UNKNOWN),
            read('a', 5, 3, 4), read('b', 6, 5, 6))), set())

    def test_overlapping_reads_may_see_either(self):
        self.assertEqual(flagged(history(
            write('a', 0, 1), write('b', 2, 9), read('b', 6, 3, 8), read('a', 5, 3, 8))), set())

    def test_stale_and_default_reads_may_be_old(self):
        for mode in (STALE, DEFAULT):
            self.assertEqual(flagged(history(
                write('a', 0, 1), write('b', 2, 3), read('a', 5, 4, 5, mode),
                read('b', 6, 4, 5))), set())

    def test_a_cas_that_failed_because_of_an_open_write(self):
        self.assertEqual(flagged(history(
            write('a', 0, 1), read('a', 5, 2, 3), write('b', 2, 0, UNKNOWN),
            op('cas', 'k', (5, 'c'), 4, 5, False))), set())

    def test_a_key_made_again_after_its_deletion(self):
        self.assertEqual(flagged(history(
            op('cas', 'k', (0, 'a'), 0, 1), op('cas', 'k', (0, 'b'), 2, 3, False),
            op('delete', 'k', None, 4, 5), op('cas', 'k', (0, 'c'), 6, 7),
            read('c', 9, 8, 9))), set())

    def test_a_lock_whose_session_ran_out_may_pass_on(self):
        self.assertEqual(flagged(history(
            op('renew', 's1', None, 0, 1), op('acquire', 'l', 's1', 1, 2),
            op('acquire', 'l', 's2', 11, 12), ttl={'s1': 10, 's2': 10})), set())

    def test_a_lock_passes_on_when_its_session_is_destroyed_and_nobody_heard_of_it(self):
        self.assertEqual(flagged(history(
            op('acquire', 'l', 's1', 1, 2), op('destroy', 's1', None, 3, 0, None, UNKNOWN),
            op('acquire', 'l', 's2', 5, 6))), set())


class PlantedWrongs(unittest.TestCase):
    def expect(self, name, *ops, ttl=None):
        self.assertIn(name, flagged(history(*ops, ttl=ttl)))

    def test_stale_read(self):
        self.expect(LINEAR, write('a', 0, 1), write('b', 2, 3), read('a', 5, 4, 5))

    def test_read_going_back_to_before_an_open_write(self):
        self.expect(LINEAR, write('a', 0, 1), write('b', 2, 0, UNKNOWN), read('b', 6, 3, 4),
                    read('a', 5, 5, 6))

    def test_lost_write(self):
        self.expect(LINEAR, write('a', 0, 1), read(None, 0, 2, 3))

    def test_refused_write_that_happened(self):
        h = history(write('a', 0, 1, FAIL), read('a', 5, 2, 3))
        self.assertEqual(flagged(h), {LINEAR, KNOWN})

    def test_read_before_the_write(self):
        self.expect(KNOWN, read('a', 5, 0, 1), write('a', 2, 3))

    def test_stale_read_of_what_nobody_wrote(self):
        self.expect(KNOWN, write('a', 0, 1), read('b', 5, 2, 3, STALE))

    def test_two_cas_win_over_one_index(self):
        self.expect(LINEAR, write('a', 0, 1), read('a', 5, 2, 3), op('cas', 'k', (5, 'b'), 4, 9),
                    op('cas', 'k', (5, 'c'), 4, 9))

    def test_cas_that_loses_for_no_reason(self):
        self.expect(LINEAR, write('a', 0, 1), read('a', 5, 2, 3),
                    op('cas', 'k', (5, 'b'), 4, 5, False), read('a', 5, 6, 7))

    def test_cas_that_makes_a_key_twice(self):
        self.expect(LINEAR, op('cas', 'k', (0, 'a'), 0, 1), op('cas', 'k', (0, 'b'), 2, 3))

    def test_delete_that_is_undone(self):
        self.expect(LINEAR, write('a', 0, 1), op('delete', 'k', None, 2, 3), read('a', 5, 4, 5))

    def test_element_lost(self):
        self.expect(LOST, op('add', 'e', 's', 0, 1), op('list', 's', CONSISTENT, 2, 3, []))

    def test_element_that_was_shown_lost(self):
        self.expect(LOST, op('add', 'e', 's', 0, 0, None, UNKNOWN),
                    op('list', 's', CONSISTENT, 2, 3, ['e']), op('list', 's', CONSISTENT, 4, 5, []))

    def test_refused_element_there(self):
        self.expect(LOST, op('add', 'e', 's', 0, 1, None, FAIL),
                    op('list', 's', STALE, 2, 3, ['e']))

    def test_element_from_nowhere(self):
        self.expect(LOST, op('add', 'e', 's', 0, 1), op('list', 's', STALE, 2, 3, ['e', 'f']))

    def test_two_holders(self):
        h = history(op('acquire', 'l', 's1', 0, 1), op('acquire', 'l', 's2', 2, 3))
        self.assertEqual(len(checker.check_locks(h)), 2)       # the direct look and the order

    def test_two_holders_although_the_first_renewed_in_time(self):
        self.expect(LOCKS, op('renew', 's1', None, 0, 1), op('acquire', 'l', 's1', 1, 2),
                    op('renew', 's1', None, 8, 9), op('acquire', 'l', 's2', 12, 13),
                    ttl={'s1': 10, 's2': 10})

    def test_holder_that_is_shown_after_its_release(self):
        self.expect(LOCKS, op('acquire', 'l', 's1', 0, 1), op('release', 'l', 's1', 2, 3),
                    op('holder', 'l', CONSISTENT, 4, 5, 's1'))

    def test_lock_refused_while_it_was_free(self):
        self.expect(LOCKS, op('acquire', 'l', 's1', 0, 1, False))

    def test_index_of_later_write_smaller(self):
        self.expect(INDEX, write('a', 0, 1), write('b', 2, 3, key='m'), read('a', 7, 4, 5),
                    read('b', 6, 4, 5, key='m'))

    def test_value_with_two_indexes(self):
        self.expect(INDEX, write('a', 0, 1), read('a', 5, 2, 3), read('a', 6, 4, 5))

    def test_index_of_two_values(self):
        self.expect(INDEX, write('a', 0, 9), write('b', 0, 9, key='m'), read('a', 5, 2, 3),
                    read('b', 5, 2, 3, key='m'))

    def test_told_index_going_back_on_a_connection(self):
        self.expect(INDEX, read('a', 5, 0, 1, STALE, conn='x', told=9), write('a', 0, 1),
                    read('a', 5, 2, 3, STALE, conn='x', told=8))

    def test_told_index_going_back_between_connections(self):
        self.expect(INDEX, write('a', 0, 1), read('a', 5, 0, 1, conn='x', told=9),
                    read('a', 5, 2, 3, conn='y', told=8))

    def test_wrongs_are_found_in_long_histories(self):
        found = 0
        for seed in range(6):
            h = play(100 + seed, 4000)
            reads = [o for o in h.ops if o.kind == 'read' and o.state == OK]
            early, late = reads[len(reads) // 10], reads[-1]
            late.result = ('never.written', 1) if seed % 2 else early.result
            found += LINEAR in flagged(h)
        self.assertEqual(found, 6)


class Search(unittest.TestCase):
    def test_agrees_with_trying_every_order(self):
        rnd, answers = random.Random(5), set()
        for _ in range(400):
            calls = []
            for _ in range(5):
                name = rnd.choice(['read', 'write', 'cas', 'not', 'take', 'held', 'drop', 'end'])
                start = rnd.randrange(8)
                calls.append(Call(name, rnd.choice([None, 1, 2]), rnd.choice([1, 2]), start,
                                  start + rnd.randrange(1, 5), rnd.random() < 0.2 and
                                  name in ('write', 'cas', 'take', 'drop', 'end')))
            plain = any(self.fits(p) for r in range(6) for p in itertools.permutations(calls, r)
                        if all(c.open or c in p for c in calls))
            self.assertEqual(linearizable(calls) is None, plain, calls)
            answers.add(plain)
        self.assertEqual(answers, {True, False})

    @staticmethod
    def fits(order):
        state = None
        for i, c in enumerate(order):
            allowed, state = c.step(state)
            if not allowed or any(later.end < c.start for later in order[i + 1:]):
                return False
        return True

    def test_a_search_over_its_budget_says_so(self):
        calls = [Call('write', None, n, 0, 9) for n in range(12)] + [Call('read', 99, None, 0, 9)]
        with self.assertRaises(Undecided):
            linearizable(calls, budget=500)
        h = history(*[write(n, 0, 9) for n in range(12)], read('none', 1, 0, 9))
        self.assertIn('given up', checker.check_registers(h, budget=500)[0])


class Sessions(unittest.TestCase):
    RENEWED = op('renew', 's', None, 10, 11)

    @staticmethod
    def not_found(start, end):
        return op('renew', 's', None, start, end, False, FAIL)

    def test_a_session_that_is_gone_within_its_ttl_is_found(self):
        h = history(self.RENEWED, self.not_found(12, 13), ttl={'s': 5})
        self.assertEqual(flagged(h), {'renewed sessions survive'})

    def test_a_session_may_be_gone_after_its_ttl_or_a_destroy(self):
        for ops in ([self.not_found(14, 16)],
                    [op('destroy', 's', None, 11, 0, state=UNKNOWN), self.not_found(12, 13)],
                    [op('renew', 's', None, 12, 13, None, FAIL)]):
            self.assertEqual(flagged(history(self.RENEWED, *ops, ttl={'s': 5})), set())


if __name__ == '__main__':
    begin = time.monotonic()
    suite = unittest.defaultTestLoader.loadTestsFromModule(sys.modules['__main__'])
    result = unittest.TextTestRunner(verbosity=2).run(suite)
    bad = len(result.failures) + len(result.errors)
    print(f'{time.monotonic() - begin:.1f} s')
    print(f'{result.testsRun - bad} passed, {bad} failed')
    sys.exit(1 if bad else 0)
