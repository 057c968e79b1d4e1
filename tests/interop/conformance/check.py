#!/usr/bin/env python3
"""Replays the recordings and compares with what passed before.

    check.py BIN            fails when a scenario of passing.txt no longer passes
    check.py BIN --update   writes passing.txt anew from this run

A scenario passes when every step does, but for those of accepted.txt, which differ on purpose: these
must differ, and docs/reference/differences.md must have a row that says why.
"""
import json
import os
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
LIST = os.path.join(HERE, 'passing.txt')
ACCEPTED = os.path.join(HERE, 'accepted.txt')
DIFFERENCES = os.path.join(HERE, '..', '..', 'docs', 'reference', 'differences.md')


def lines_of(path):
    with open(path) as f:
        return [line.strip() for line in f
                if line.strip() and not line.startswith('#')]


def accepted():
    """{scenario: set of steps}, and what is wrong with the list."""
    with open(DIFFERENCES) as f:
        rows = {line.split(' | ')[0][2:] for line in f if line.startswith('| ')}
    steps, faults = {}, []
    for line in lines_of(ACCEPTED):
        scenario, numbers, reason = (part.strip() for part in line.split('|', 2))
        steps.setdefault(scenario, set()).update(int(n) for n in numbers.split())
        if reason not in rows:
            faults.append(f'{scenario}: accepted for a reason without a row: {reason}')
    return steps, faults


def replay(binary):
    # One serving thread: each keeps answers of its own, so X-Cache would depend on which one the
    # connection reaches.
    env = dict(os.environ, ROLLCALL_SERVING_THREADS='1')
    with tempfile.TemporaryDirectory() as d:
        out = os.path.join(d, 'out.json')
        subprocess.run([sys.executable, os.path.join(HERE, 'replay.py'), '--bin', binary,
                        '--threshold', '0', '--json', out],
                       check=False, env=env)
        with open(out) as f:
            return json.load(f)['scenarios']


def trouble(result, allowed):
    """What keeps a scenario from passing; empty when nothing does."""
    failed = set(result['failed'])
    found = [result['error']] if result['error'] else []
    if failed - allowed:
        found.append(f'steps {sorted(failed - allowed)} differ')
    if allowed - failed and not result['error']:
        found.append(f'steps {sorted(allowed - failed)} are in accepted.txt and pass')
    return '; '.join(found)


def main():
    binary, update = sys.argv[1], '--update' in sys.argv[2:]
    allowed, faults = accepted()
    table = replay(binary)
    if not update:
        want = lines_of(LIST)
    passing = sorted(n for n in table if not trouble(table[n], allowed.get(n, set())))
    if update:
        with open(LIST, 'w') as f:
            f.write('# Scenarios that pass, but for what accepted.txt has; written by check.py --update.\n')
            f.writelines(n + '\n' for n in passing)
        want = passing
    faults += [f'{n}: no such scenario' for n in {*want, *allowed} if n not in table]
    faults += [f'{n}: {trouble(table[n], allowed.get(n, set()))}'
               for n in {*want, *allowed} if n in table and n not in passing]
    for fault in sorted(faults):
        print(f'FAIL {fault}')
    for n in passing:
        if n not in want:
            print(f'note {n} passes now and is not in passing.txt')
    print(f'{sum(len(s) for s in allowed.values())} steps differ on purpose')
    print(f'{len(passing)} passed, {len(faults)} failed')
    return 1 if faults else 0


if __name__ == '__main__':
    sys.exit(main())
