"""The faults: each does its harm, lets it last, and mends it. Names, needs and doers are in FAULTS.

A doer gets the cluster and the random numbers of the schedule. When it returns, every server runs,
all links are whole and the clocks are right; whether the cluster works again is judged by others.
It returns a few words on what it did, for the log."""
import json
import os
import struct
import time

from cluster import EX_SOFTWARE, TRANSPORT, Broken, is_transient, request
from workload import HOLDER_TTL_S

SEGMENT_HEADER = 48
SECTOR = 512
STALL_LIMIT_S = 10.0
BULK_KEYS, BULK_VALUE = 96, 192 * 1024      # 18 MiB: more than a server keeps of its log


class Skip(Exception):
    """This machine lacks a feature that the fault needs. An error from a server is never a skip."""


def some(c, rnd, n):
    return rnd.sample(c.nodes, n)


def names(nodes):
    return '+'.join(n.name for n in nodes)


def the_leader(c, rnd):
    leader = c.leader()
    if leader is None:
        raise Broken('no majority names a leader at /v1/status/leader')
    return leader


def majority(c):
    return c.net.n // 2 + 1


def links(senders, receivers):
    return {(a.i, b.i) for a in senders for b in receivers if a is not b}


def apart(left, right):
    return links(left, right) | links(right, left)


# ---- processes ----

def down_for_a_while(c, rnd, victims, shortest=0.0, longest=3.0):
    for n in victims:
        n.kill()
    time.sleep(rnd.uniform(shortest, longest))
    rnd.shuffle(victims)
    for n in victims:
        n.start()
        time.sleep(rnd.uniform(0, 0.3))
    return names(victims)


def kill_one(c, rnd):
    return down_for_a_while(c, rnd, some(c, rnd, 1))


def kill_leader(c, rnd):
    return down_for_a_while(c, rnd, [the_leader(c, rnd)])


def kill_majority(c, rnd):
    return down_for_a_while(c, rnd, some(c, rnd, majority(c)))


def kill_all(c, rnd):
    return down_for_a_while(c, rnd, list(c.nodes), longest=1.0)


def pause(c, rnd, victims):
    for n in victims:
        n.pause()
    held = rnd.uniform(0.2, 5.0)
    time.sleep(held)
    for n in victims:
        n.resume()
    return f'{names(victims)} for {held:.1f} s'


def pause_one(c, rnd):
    return pause(c, rnd, some(c, rnd, 1))


def pause_leader(c, rnd):
    return pause(c, rnd, [the_leader(c, rnd)])


def pause_majority(c, rnd):
    return pause(c, rnd, some(c, rnd, majority(c)))


def restart_rolling(c, rnd):
    for n in some(c, rnd, c.net.n):
        n.stop()
        n.start()
        c.wait_writable(20.0)
    return 'all'


def transfer(c, rnd):
    """Hand leadership over, as an operator asks for it; three times."""
    done = 0
    for _ in range(3):
        leader = the_leader(c, rnd)
        try:
            status, body, _ = request(leader.host, 'POST', '/v1/operator/raft/transfer-leader')
        except TRANSPORT:
            continue
        if status not in (200, 500):            # 500: the transfer timed out, or met an election
            raise Broken(f'transfer-leader returned {status}: {body[:200]}')
        done += status == 200 and json.loads(body).get('Success') is True
        time.sleep(rnd.uniform(0.2, 1.0))
    if not done:
        raise Broken('leadership could not be handed over three times')
    return f'{done} times'


# ---- links ----

def cut(c, rnd, pairs, what, longest=5.0):
    if not c.net.can_cut:
        raise Skip('no network namespaces')
    c.net.cut(pairs)
    held = rnd.uniform(0.5, longest)
    time.sleep(held)
    c.net.heal()
    return f'{what} for {held:.1f} s'


def others(c, *but):
    return [n for n in c.nodes if n not in but]


def cut_one(c, rnd):
    n = rnd.choice(c.nodes)
    return cut(c, rnd, apart([n], others(c, n)), n.name)


def cut_leader(c, rnd):
    n = the_leader(c, rnd)
    return cut(c, rnd, apart([n], others(c, n)), n.name)


def cut_majority(c, rnd):
    """All from all: nobody has a majority."""
    return cut(c, rnd, apart(c.nodes, c.nodes), 'all')


def cut_halves(c, rnd):
    """The leader with a minority on one side."""
    leader = the_leader(c, rnd)
    few = [leader] + rnd.sample(others(c, leader), c.net.n - majority(c) - 1)
    return cut(c, rnd, apart(few, others(c, *few)), f'{names(few)} from the rest')


def cut_chain(c, rnd):
    """Two that do not reach each other, although all others reach both."""
    a, b = rnd.sample(c.nodes, 2)
    return cut(c, rnd, apart([a], [b]), f'{a.name} from {b.name}')


def mute_one(c, rnd):
    n = rnd.choice(c.nodes)
    return cut(c, rnd, links([n], others(c, n)), f'{n.name} is not heard')


def mute_leader(c, rnd):
    n = the_leader(c, rnd)
    return cut(c, rnd, links([n], others(c, n)), f'{n.name} is not heard')


def deaf_leader(c, rnd):
    n = the_leader(c, rnd)
    return cut(c, rnd, links(others(c, n), [n]), f'{n.name} hears nothing')


def flapping(c, rnd):
    """Links that come and go: what is lost must be sent again, connections must not hang."""
    if not c.net.can_cut:
        raise Skip('no network namespaces')
    end = time.monotonic() + rnd.uniform(1.0, 4.0)
    while time.monotonic() < end:
        a, b = rnd.sample(c.nodes, 2)
        c.net.cut(rnd.choice([apart([a], [b]), links([a], [b]), links([a], others(c, a))]))
        time.sleep(rnd.uniform(0.02, 0.3))
        c.net.heal()
        time.sleep(rnd.uniform(0.02, 0.3))
    return 'all links'


# ---- disks ----

def disk_fails(c, rnd, kind, code):
    """Calls fail from the n-th on: the server ends with its status for that, and comes back."""
    n = rnd.choice(c.nodes)
    n.kill()
    n.start(fault=f'{kind}:{code}:{rnd.randrange(40, 200)}')
    if not n.wait_end(15.0, EX_SOFTWARE):
        n.kill()
        raise Broken(f'{n.name} went on although {kind} gives {code}')
    n.start()
    return f'{n.name}, {kind}'


def disk_eio(c, rnd):
    return disk_fails(c, rnd, rnd.choice(['pwritev', 'fdatasync']), 'EIO')


def disk_enospc(c, rnd):
    return disk_fails(c, rnd, rnd.choice(['pwritev', 'fdatasync']), 'ENOSPC')


def fill_up(path):
    """Take all space that is left; how much that was."""
    took = 0
    with open(path, 'wb', buffering=0) as f:
        for size in (1 << 20, 4096):
            try:
                while True:
                    took += f.write(b'\xff' * size)
            except OSError:
                continue
    return took


def disk_full(c, rnd):
    """A file system without space. The server may end with its status for that, or cope."""
    n = c.small
    if n is None:
        raise Skip('no mounts')
    ballast = os.path.join(n.data, 'ballast')
    took = fill_up(ballast)
    ended = n.wait_end(rnd.uniform(2.0, 5.0), EX_SOFTWARE)
    os.unlink(ballast)
    if ended:
        n.start()
    n.may_end = (EX_SOFTWARE,)          # a failed write may still be under way; mend() restarts it
    return f'{n.name}, {took >> 20} MiB taken, {"ended" if ended else "coped"}'


def damage(path, lo, hi, rnd):
    """What a power failure can leave of bytes lo..hi of a file that were never synced."""
    with open(path, 'r+b') as f:
        f.seek(lo)
        written = f.read(hi - lo)
        data = bytearray(written.rstrip(b'\0'))
        if not data:
            return 'nothing'
        how = rnd.choice(['end lost', 'sectors lost', 'bits flipped'])
        if how == 'end lost':
            at = rnd.randrange(len(data))
            data[at:] = bytes(len(data) - at)
        elif how == 'sectors lost':
            first = SECTOR - lo % SECTOR
            bounds = [0, *range(first, len(data), SECTOR), len(data)]
            for a, b in zip(bounds, bounds[1:]):
                if a < b and rnd.random() < 0.5:
                    data[a:b] = bytes(b - a)
        else:
            for _ in range(rnd.randrange(1, 9)):
                data[rnd.randrange(len(data))] ^= 1 << rnd.randrange(8)
        f.seek(lo)
        f.write(data)
    return how


def torn_tail(c, rnd):
    """Killed inside a sync, and what was not synced is in pieces (raft/log/segment.h: torn, not damaged)."""
    n = rnd.choice(c.nodes)
    if os.path.exists(n.stalled):
        os.unlink(n.stalled)
    n.steer(stall=True)
    end = time.monotonic() + 5.0
    while not os.path.exists(n.stalled) and time.monotonic() < end:
        time.sleep(0.01)
    n.kill()
    n.steer()
    if not os.path.exists(n.stalled):
        n.start()
        raise Broken(f'{n.name} synced nothing for 5 s')
    with open(n.stalled) as f:
        lo, hi, path = f.read().split(maxsplit=2)
    how = damage(path.strip(), int(lo), int(hi), rnd)
    n.start()
    return f'{n.name}, {how} in {lo}..{hi}'


def disk_stalls(c, rnd):
    """The leader's syncs do not return: it has to give leadership away by itself."""
    n = the_leader(c, rnd)
    n.steer(stall=True)
    end = time.monotonic() + STALL_LIMIT_S
    while time.monotonic() < end:
        led = [m.leader() for m in others(c, n)]
        if all(x not in (None, n.i) for x in led):
            break
        time.sleep(0.05)
    else:
        n.kill()
        n.steer()
        n.start()
        raise Broken(f'{n.name} leads on although its disk does not move')
    n.kill()
    n.steer()
    n.start()
    return f'{n.name}'


def disks_recover(rnd, victims):
    """Block every sync of the victims for longer than a session's lease (twice its TTL)."""
    for n in victims:
        n.steer(hold=True)
    held = 2 * HOLDER_TTL_S + rnd.uniform(2.0, 5.0)
    time.sleep(held)
    for n in victims:
        n.steer()
    return f'{names(victims)} for {held:.1f} s'


def leader_disk_recovers(c, rnd):
    return disks_recover(rnd, [the_leader(c, rnd)])


def some_disks_recover(c, rnd):
    return disks_recover(rnd, some(c, rnd, rnd.randrange(1, c.net.n + 1)))


def fall_behind(c, rnd):
    """One is away while the others write more than they keep of the log: it needs the whole state."""
    n = rnd.choice(c.nodes)
    n.kill()
    sent = 0
    for k in range(BULK_KEYS):
        host = rnd.choice(others(c, n)).host
        try:
            value = struct.pack('=I', k) * (BULK_VALUE // 4)
            status, body, _ = request(host, 'PUT', f'/v1/kv/bulk/{k % 8}', value)
        except TRANSPORT:
            continue
        if status != 200 and not is_transient(status, body):
            raise Broken(f'a write returned {status}: {body[:200]}')
        sent += status == 200
    n.start()
    if not sent:
        raise Broken(f'no write was accepted while {n.name} was down')
    return f'{n.name} missed {sent} values of {BULK_VALUE >> 10} KiB'


# ---- clocks ----

def clock_jump(c, rnd):
    """Wall clocks of some servers jump by up to an hour, and back."""
    victims = some(c, rnd, rnd.randrange(1, c.net.n + 1))
    for n in victims:
        n.steer(clock_s=rnd.choice([-3600, 3600]))
        time.sleep(rnd.uniform(0, 0.5))
    time.sleep(rnd.uniform(1.0, 3.0))
    for n in victims:
        n.steer()
    return names(victims)


FAULTS = {
    'kill one': kill_one,
    'kill leader': kill_leader,
    'kill majority': kill_majority,
    'kill all': kill_all,
    'pause one': pause_one,
    'pause leader': pause_leader,
    'pause majority': pause_majority,
    'rolling restart': restart_rolling,
    'transfer leader': transfer,
    'cut one off': cut_one,
    'cut leader off': cut_leader,
    'cut all apart': cut_majority,
    'cut in halves': cut_halves,
    'cut two apart': cut_chain,
    'mute one': mute_one,
    'mute leader': mute_leader,
    'deaf leader': deaf_leader,
    'flapping links': flapping,
    'disk full': disk_full,
    'disk fails': disk_eio,
    'disk says full': disk_enospc,
    'torn tail': torn_tail,
    'disk stalls': disk_stalls,
    'leader disk hangs': leader_disk_recovers,
    'some disks hang': some_disks_recover,
    'fall behind': fall_behind,
    'clock jump': clock_jump,
}


def schedule(rnd):
    """Endless (name, doer, random numbers of its own): all faults in a new order, again and again."""
    while True:
        order = sorted(FAULTS)
        rnd.shuffle(order)
        for name in order:
            yield name, FAULTS[name], type(rnd)(rnd.randrange(1 << 62))
