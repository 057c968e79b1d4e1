#!/usr/bin/python3
"""Patroni and PostgreSQL: who is the primary is decided by a session and a lock of this registry.

patroni.py BIN            one server: take-over after a crash, return of the crashed, switchover
patroni.py --cluster BIN  three servers: the same while the registry loses its leader

PostgreSQL refuses to run as root, so everything of Patroni runs as an unprivileged user then. A row
that the standby has shown must be there for ever; the times are Patroni's own (ttl 20 s, the least
that it takes)."""
import glob
import json
import os
import pwd
import re
import shutil
import signal
import sys
import time

from story import DIR, Process, Registry, Story, equal, free_ports, get, get_json, skip, until

SCOPE = 'shop'
TTL, LOOP, RETRY = 20, 1, 3
# Patroni asks for sessions of ttl/2, which end after at most twice that; then it has to act.
TAKEN_OVER = TTL + 30
ASKED_MOST = 200     # in some seconds; a loop that spins makes thousands
PASSWORD = 'secret'


def need_programs():
    if not shutil.which('patroni'):
        skip('patroni', 'the package patroni is not installed')
    found = sorted(glob.glob('/usr/lib/postgresql/*/bin/postgres'))
    if not found:
        skip('patroni', 'no PostgreSQL server is installed')
    try:
        import psycopg2
    except ImportError:
        skip('patroni', 'the package python3-psycopg2 is not installed')
    return os.path.dirname(found[-1]), psycopg2


BIN_DIR, psycopg2 = need_programs()


class Database:
    """One PostgreSQL with the Patroni that rules it."""

    def __init__(self, name, registry_port):
        self.name, self.dir = name, os.path.join(DIR, name)
        self.pg, self.rest = free_ports(2)
        self.data = os.path.join(self.dir, 'data')
        os.mkdir(self.dir, 0o700)
        file = os.path.join(self.dir, 'patroni.json')
        with open(file, 'w') as f:
            json.dump(self.config(registry_port), f)
        options = {'env': dict(os.environ, HOME=self.dir)}
        if os.geteuid() == 0:
            user = pwd.getpwnam('nobody')
            for path in (self.dir, file):
                os.chown(path, user.pw_uid, user.pw_gid)
            options.update(user=user.pw_uid, group=user.pw_gid, extra_groups=[])
        self.patroni = Process(f'patroni-{os.path.basename(DIR)}-{name}',
                               ['/usr/bin/python3', shutil.which('patroni'), file],
                               cwd=self.dir, **options)

    def config(self, registry_port):
        users = {'superuser': {'username': 'postgres', 'password': PASSWORD},
                 'replication': {'username': 'replicator', 'password': PASSWORD}}
        allow = ['local all all trust', 'host all all 127.0.0.1/32 md5',
                 'host replication replicator 127.0.0.1/32 md5']
        return {
            'scope': SCOPE, 'name': self.name,
            'restapi': {'listen': f'127.0.0.1:{self.rest}',
                        'connect_address': f'127.0.0.1:{self.rest}'},
            'consul': {'host': f'127.0.0.1:{registry_port}', 'register_service': True,
                       'service_check_interval': '1s'},
            'bootstrap': {
                'dcs': {'ttl': TTL, 'loop_wait': LOOP, 'retry_timeout': RETRY,
                        'postgresql': {'use_pg_rewind': True, 'parameters': {
                            'fsync': 'off', 'shared_buffers': '16MB', 'max_connections': 20}}},
                'initdb': ['data-checksums', {'encoding': 'UTF8'}, {'locale': 'C'}],
                'pg_hba': allow},
            'postgresql': {
                'listen': f'127.0.0.1:{self.pg}', 'connect_address': f'127.0.0.1:{self.pg}',
                'data_dir': self.data, 'bin_dir': BIN_DIR, 'authentication': users,
                'pgpass': os.path.join(self.dir, 'pgpass'), 'pg_hba': allow,
                'parameters': {'unix_socket_directories': self.dir}}}

    def start(self):
        self.patroni.start()

    def postmaster(self):
        try:
            with open(os.path.join(self.data, 'postmaster.pid')) as f:
                return int(f.readline())
        except (OSError, ValueError):
            return None

    def crash(self):
        """Patroni and PostgreSQL at once, without a word. PostgreSQL left Patroni's session, so it
        is found by the file in its own data directory."""
        pid = self.postmaster()
        self.patroni.kill()
        if pid:
            try:
                with open(f'/proc/{pid}/cmdline') as f:
                    if self.data in f.read():
                        os.kill(pid, signal.SIGKILL)
            except OSError:
                pass        # it has ended

    def role(self):
        """What Patroni says of itself: "master" or "replica"; None when it does not say."""
        status, body, _ = get(self.rest, '/patroni', timeout=3)
        state = json.loads(body)
        role = 'master' if state.get('role') == 'primary' else state.get('role')  # its name since version 4
        return role if state.get('state') == 'running' else None

    def sql(self, text):
        db = psycopg2.connect(host='127.0.0.1', port=self.pg, user='postgres', password=PASSWORD,
                              dbname='postgres', connect_timeout=3)
        try:
            db.autocommit = True
            with db.cursor() as cursor:
                cursor.execute(text)
                return cursor.fetchall() if cursor.description else None
        finally:
            db.close()

    def rows(self):
        return [r[0] for r in self.sql('SELECT n FROM orders ORDER BY n')]


class Pair:
    """Two databases, and what the registry says about them."""

    def __init__(self, registry, ports):
        self.registry = registry
        self.a, self.b = Database('a', ports[0]), Database('b', ports[1])
        self.written = []

    def asked(self):
        """A server that runs."""
        return next(s.http for s in self.registry.servers if s.running)

    def key(self, name):
        """The value of Patroni's key, and the session that holds it."""
        item = get_json(self.asked(), f'/v1/kv/service/{SCOPE}/{name}')[0]
        raw = get(self.asked(), f'/v1/kv/service/{SCOPE}/{name}?raw')[1].decode()
        return raw, item.get('Session')

    def index(self, name):
        return get_json(self.asked(), f'/v1/kv/service/{SCOPE}/{name}')[0]['ModifyIndex']

    def requests(self):
        """How many answers about keys the registry has given."""
        text = get(self.asked(), '/v1/agent/metrics?format=prometheus')[1].decode()
        found = re.findall(r'^\w*api_http_count\{([^}]*)\} (\S+)', text, re.M)
        return sum(float(n) for labels, n in found
                   if 'path="v1_kv_"' in labels and 'method="GET"' in labels)

    def tagged(self, tag):
        found = get_json(self.asked(), f'/v1/health/service/{SCOPE}?passing&tag={tag}')
        return [e['Service']['Port'] for e in found]

    def begin(self):
        self.a.start()
        until('the first is primary', lambda: self.a.role() == 'master', 60, 0.2)
        self.a.sql('CREATE TABLE orders (n int PRIMARY KEY)')
        self.b.start()
        until('the second follows', lambda: self.b.role() == 'replica' and self.b.rows() == [], 60,
              0.2)

    def write(self, primary, standby):
        """A row that the standby has; it must never be lost."""
        self.insert(primary)
        until('the standby has the row', lambda: standby.rows() == self.written, 30)

    def insert(self, primary):
        n = len(self.written) + 1
        primary.sql(f'INSERT INTO orders VALUES ({n})')
        self.written.append(n)

    def switch(self, old, new):
        status, text, _ = get(old.rest, '/switchover', 'POST',
                              {'leader': old.name, 'candidate': new.name},
                              {'Content-Type': 'application/json'}, timeout=60)
        equal((status, text[:24]), (200, b'Successfully switched ov'))
        self.rules(new, old)
        self.write(new, old)

    def rules(self, db, other, seconds=30):
        """Patroni, the keys, the sessions and the service all name `db`; `other` follows, if told."""
        until(f'{db.name} is primary', lambda: db.role() == 'master', seconds, 0.1)
        value, session = until('the key names it', lambda: self.key('leader')[0] == db.name and
                               self.key('leader'))
        assert session, 'the leader key is not bound to a session'
        equal(get_json(self.asked(), f'/v1/session/info/{session}')[0]['Behavior'], 'delete')
        until('its service is the primary', lambda: self.tagged('primary') == [db.pg])
        if other:
            until('the other follows', lambda: other.role() == 'replica' and
                  other.rows() == self.written, 60, 0.2)
            until('the services have swapped', lambda: self.tagged('replica') == [other.pg])

    def keys(self):
        names = get_json(self.asked(), f'/v1/kv/service/{SCOPE}/?keys')
        got = {n.split('/', 2)[2] for n in names}
        wanted = {'config', 'initialize', 'leader', 'members/a', 'members/b', 'status'}
        assert wanted <= got, f'{sorted(wanted - got)} are missing of {sorted(got)}'
        for member in ('members/a', 'members/b'):
            assert self.key(member)[1], f'{member} is not bound to a session'

    def end(self):
        for db in (self.a, self.b):
            db.crash()


def alone(story, pair):
    a, b = pair.a, pair.b

    def first():
        pair.rules(a, b)
        pair.write(a, b)
        pair.keys()

    def no_spin():
        """Each Patroni waits for the leader key with the key's own index. Were that not the one in
        the answer, its loop would ask without a pause."""
        at = pair.index('status')
        before = pair.requests()
        pair.write(a, b)
        until('a loop is over', lambda: pair.index('status') > at, 30, 0.5)
        time.sleep(3 * LOOP)
        asked = pair.requests() - before
        assert asked > 0, 'no request was counted'
        assert asked <= ASKED_MOST, f'{asked:.0f} requests'

    def crash():
        a.crash()
        pair.rules(b, None, TAKEN_OVER)
        equal(b.rows(), pair.written)

    def back():
        a.start()
        pair.rules(b, a, 60)
        pair.write(b, a)

    story.step('two databases: keys, sessions and services are as they must be', first)
    story.step('while nothing happens few requests are made', no_spin)
    story.step('the primary is killed: the standby takes over', crash)
    story.step('the killed one comes back and follows', back)
    story.step('switchover', lambda: pair.switch(b, a))


def in_cluster(story, pair, registry, leader):
    a, b = pair.a, pair.b

    def history():
        """Each change of the primary begins a new time line."""
        return a.sql('SELECT timeline_id FROM pg_control_checkpoint()')[0][0]

    def leader_lost():
        pair.rules(a, b)
        pair.write(a, b)
        before = history()
        leader.kill()
        registry.wait_leader()
        pair.rules(a, b)
        session = pair.key('leader')[1]
        for _ in range(3):              # its loop goes on: what it writes arrives in the registry
            at = pair.index('status')
            pair.write(a, b)
            until('Patroni has written its position', lambda at=at: pair.index('status') > at, 30)
        equal(history(), before)        # the session outlived the leader, so nobody took over
        equal(pair.key('leader'), ('a', session))

    def returned():
        leader.start()
        registry.wait_leader()
        until('it has what the others have', lambda: get(
            leader.http, f'/v1/kv/service/{SCOPE}/leader?stale')[0] == 200)

    def leader_for_none():
        """The server that leads, when it is the one that no Patroni talks to: an agent that dies takes
        its clients along, which is another story. Others are told to hand over leading."""
        def handed_over():
            now = registry.leader()
            if now in (None, leader):
                return now
            get(now.http, f'/v1/operator/raft/transfer-leader?id={registry.id_of(leader)}', 'POST')
            return None
        return until('that server leads', handed_over, 30, 0.3)

    def both_lost():
        leads = leader_for_none()
        a.crash()
        leads.kill()
        pair.rules(b, None, TAKEN_OVER + 20)
        equal(b.rows(), pair.written)
        pair.insert(b)

    def all_back():
        for s in registry.servers:
            if not s.running:
                s.start()
        registry.wait_leader()
        a.start()
        pair.rules(b, a, 60)
        pair.write(b, a)

    def switch():
        leader_for_none().kill()
        pair.switch(b, a)

    story.step('the leading server is killed: the primary stays, nothing is lost', leader_lost)
    story.step('the killed server comes back', returned)
    story.step('primary and leading server are killed at once: the standby takes over', both_lost)
    story.step('both come back', all_back)
    story.step('switchover in the moment when the leading server is killed', switch)


def main():
    clustered = sys.argv[1] == '--cluster'
    story = Story('patroni-cluster' if clustered else 'patroni')
    with Registry(sys.argv[-1], story.name, 3 if clustered else 1) as registry:
        story.step('the registry starts', registry.start, vital=True)
        leader = registry.leader() if clustered else registry.servers[0]
        # Each Patroni asks one server, as it asks its local agent; neither asks the leader.
        ports = [s.http for s in registry.servers if s is not leader] or [registry.port] * 2
        pair = Pair(registry, ports)
        try:
            story.step('Patroni makes a primary and a standby', pair.begin, vital=True)
            if clustered:
                in_cluster(story, pair, registry, leader)
            else:
                alone(story, pair)
        finally:
            pair.end()
    story.end()


main()
