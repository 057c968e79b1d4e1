#!/usr/bin/python3
"""Every method of Debian's python3-consul (0.7.1), its blocking queries, sessions and locks.

The library is older than Consul 1.0 and changes state by GET in seven methods, which Consul has
refused since then, as this server does (405); the library makes False of that."""
import functools
import inspect
import logging
import sys
import threading
import time

from story import Registry, Story, equal, skip, until

try:
    import consul
except ImportError:
    skip('python-consul', 'the package python3-consul is not installed')

# Debian 13 has a successor (1.5), whose methods have other results here.
NEWER = not hasattr(consul.base, 'CB')
OTHER_CALLS = ('the agent', 'services', 'checks', 'the catalog', 'health', 'events', 'prepared queries', 'ACLs',
               'every method was played')
if NEWER:
    from consul.callback import CB
else:
    CB = consul.base.CB

called = set()


def parts():
    """(path, class) of everything that has methods for users."""
    from consul import base
    for name, part in inspect.getmembers(base.Consul, inspect.isclass):
        if name.startswith('_'):
            continue
        yield name, part
        for inner, sub in inspect.getmembers(part, inspect.isclass):
            if not inner.startswith('_'):
                yield f'{name}.{inner}', sub


def methods():
    for path, part in parts():
        for name, f in inspect.getmembers(part, inspect.isfunction):
            if not name.startswith('_'):
                yield f'{path}.{name}', part, name, f


def note_calls():
    for path, part, name, f in list(methods()):
        def noted(*args, _f=f, _path=path, **kwargs):
            called.add(_path)
            return _f(*args, **kwargs)
        setattr(part, name, functools.wraps(f)(noted))


def raises(kind, run, text=''):
    try:
        got = run()
    except kind as e:
        assert text in str(e), f'{e!r} without {text!r}'
        return
    raise AssertionError(f'{got!r} instead of {kind.__name__}')


def refused(run):
    equal(run(), False)


class Test:
    def __init__(self, registry):
        self.registry = registry
        self.c = consul.Consul(port=registry.port)
        self.rpc = registry.servers[0].rpc

    def put(self, path, **params):
        """What a newer library does where 0.7.1 sends a GET."""
        assert self.c.http.put(CB.bool(), path, params=params)

    # ---- keys ----

    def keys(self):
        kv = self.c.kv
        index, none = kv.get('nothing')
        assert none is None and int(index) >= 1
        for value in (b'text', 'wörld'.encode(), b''):
            equal(kv.put('a/k é&1', value), True)
            equal(kv.get('a/k é&1')[1]['Value'], value or None)
        equal(kv.put('a/b/c', bytes([0, 255, 10]), flags=2**64 - 1), True)
        item = kv.get('a/b/c')[1]
        equal((item['Value'], item['Flags']), (bytes([0, 255, 10]), 2**64 - 1))
        equal(kv.put('a/n', None), True)
        equal(sorted(i['Key'] for i in kv.get('a/', recurse=True)[1]),
              ['a/b/c', 'a/k é&1', 'a/n'])
        equal(kv.get('a/', keys=True, separator='/')[1], ['a/b/', 'a/k é&1', 'a/n'])
        equal(kv.get('none/', recurse=True)[1], None)
        for how in ('stale', 'consistent', 'default'):
            assert kv.get('a/n', consistency=how)[1]
        raises(consul.ConsulException, lambda: kv.get('x', dc='elsewhere'), 'No path to datacenter')

    def check_and_set(self):
        kv = self.c.kv
        equal(kv.put('cas', '0', cas=0), True)
        equal(kv.put('cas', '1', cas=0), False)
        at = kv.get('cas')[1]['ModifyIndex']
        equal(kv.put('cas', '1', cas=at), True)
        equal(kv.delete('cas', cas=at), False)
        equal(kv.delete('cas'), True)
        equal(kv.delete('a/', recurse=True), True)
        equal(kv.get('a/', keys=True)[1], None)

    def blocking(self):
        kv, seen = self.c.kv, []
        kv.put('watched', '0')
        index = kv.get('watched')[0]

        def follow():
            other, at = consul.Consul(port=self.registry.port), index
            while len(seen) < 5:
                at, item = other.kv.get('watched', index=at, wait='20s')
                seen.append(item['Value'])
        thread = threading.Thread(target=follow, daemon=True)
        thread.start()
        for n in range(1, 6):
            kv.put('watched', str(n))
            kv.put('bystander', str(n))
            until(f'change {n} is seen', lambda n=n: len(seen) == n)
        equal(seen, [b'1', b'2', b'3', b'4', b'5'])
        index = kv.get('watched')[0]
        begun = time.monotonic()
        equal(kv.get('watched', index=index, wait='500ms')[0], index)   # the wait ends: unchanged
        assert time.monotonic() - begun >= 0.5

    # ---- sessions ----

    def sessions(self):
        s, kv = self.c.session, self.c.kv
        a = s.create(name='a', ttl=10, lock_delay=0, behavior='delete')
        b = s.create('b', node='r1', checks=[], lock_delay=1)
        equal({i['ID'] for i in s.list()[1]}, {a, b})
        equal({i['ID'] for i in s.node('r1')[1]}, {a, b})
        equal(s.info(a)[1]['TTL'], '10s')
        equal(s.info(b)[1]['LockDelay'], 10**9)
        equal(s.renew(a)['ID'], a)
        equal(kv.put('lock', 'a', acquire=a), True)
        equal(kv.put('lock', 'b', acquire=b), False)
        equal(kv.put('lock', 'b', release=b), False)
        equal(kv.get('lock')[1]['Session'], a)
        equal(kv.put('lock', '', release=a), True)
        equal(kv.put('lock', 'b', acquire=b), True)
        equal(s.destroy(b), True)
        equal(kv.put('lock', 'a', acquire=a), False)                   # b's lock delay
        until('the lock delay is over', lambda: kv.put('lock', 'a', acquire=a))
        equal(s.destroy(a), True)
        equal(kv.get('lock')[1], None)
        equal(s.info(a)[1], None)
        raises(consul.NotFound, lambda: s.renew(a), 'not found')
        raises(consul.ConsulException, lambda: kv.put('new', '', acquire=a), 'invalid session')

    def lock_moves(self):
        """The owner dies in silence; who waits for the key gets it when the session has ended."""
        kv, got = self.c.kv, []
        owner = self.c.session.create(ttl=10, lock_delay=0)
        equal(kv.put('leader', 'one', acquire=owner), True)

        def candidate():
            c = consul.Consul(port=self.registry.port)
            mine = c.session.create(ttl=60, lock_delay=0)
            index = None
            while not got:
                index, item = c.kv.get('leader', index=index, wait='10s')
                if 'Session' not in item and c.kv.put('leader', 'two', acquire=mine):
                    got.append(mine)
        thread = threading.Thread(target=candidate, daemon=True)
        thread.start()
        until('the candidate has the lock', lambda: got, 45)
        equal(kv.get('leader')[1]['Session'], got[0])
        equal(kv.get('leader')[1]['LockIndex'], 2)

    # ---- services ----

    def agent(self):
        a = self.c.agent
        equal(a.self()['Config']['NodeName'], 'r1')
        equal([m['Name'] for m in a.members()], ['r1'])
        equal([m['Name'] for m in a.members(wan=True)], ['r1.dc1'])
        equal(a.maintenance(True, 'why'), True)
        equal(a.checks()['_node_maintenance']['Notes'], 'why')
        equal(a.maintenance(False), True)
        equal(a.checks(), {})
        refused(lambda: a.join(self.rpc))
        refused(lambda: a.force_leave('nobody'))

    def services(self):
        a, kinds = self.c.agent, consul.Check
        equal(a.service.register('web', service_id='web/1', address='10.0.0.1', port=80,
                                 tags=['x'], check=kinds.ttl('10m')), True)
        equal(a.service.register('web', service_id='web2', port=81, check=kinds.http(
            'http://127.0.0.1:1/', '1h', timeout='1s', deregister='90m')), True)
        equal(a.service.register('old', ttl='10m'), True)              # as before Check was there
        equal(sorted(a.services()), ['old', 'web/1', 'web2'])
        equal(a.services()['web/1']['Tags'], ['x'])
        equal(a.service.maintenance('web2', True, 'why'), True)
        equal(a.checks()['_service_maintenance:web2']['Notes'], 'why')
        equal(a.service.maintenance('web2', False), True)
        refused(lambda: a.service.deregister('old'))
        assert 'old' in a.services()
        self.put('/v1/agent/service/deregister/old')
        assert 'old' not in a.services()

    def checks(self):
        check, kinds = self.c.agent.check, consul.Check
        equal(check.register('disk', kinds.tcp('127.0.0.1', 1, '1h', timeout='1s',
                                               deregister='90m'), notes='n'), True)
        equal(check.register('mem', check_id='m', service_id='web/1', ttl='10m'), True)
        raises(consul.ConsulException,
               lambda: check.register('s', kinds.script('true', '1h')), '')
        raises(consul.ConsulException,
               lambda: check.register('d', kinds.docker('c', '/bin/sh', 'true', '1h')), '')
        equal(self.c.agent.checks()['m']['ServiceName'], 'web')
        for call, verb, status in ((check.ttl_warn, 'warn', 'warning'),
                                   (check.ttl_fail, 'fail', 'critical'),
                                   (check.ttl_pass, 'pass', 'passing')):
            refused(lambda call=call: call('m', notes='x'))
            self.put(f'/v1/agent/check/{verb}/m', note=status)
            got = self.c.agent.checks()['m']
            equal((got['Status'], got['Output']), (status, status))
        refused(lambda: check.deregister('disk'))
        self.put('/v1/agent/check/deregister/disk')
        equal('disk' in self.c.agent.checks(), False)

    def catalog(self):
        cat = self.c.catalog
        equal(cat.register('outside', '192.0.2.1', service={
            'service': 'db', 'id': 'db1', 'port': 5432, 'tags': ['primary'], 'address': ''},
            check={'name': 'db', 'checkid': 'db', 'status': 'passing', 'serviceid': 'db1'}), True)
        equal(cat.datacenters(), ['dc1'])
        equal([n['Node'] for n in cat.nodes(near='_agent')[1]], ['outside', 'r1'])
        equal(cat.services()[1], {'consul': [], 'db': ['primary'], 'web': ['x']})
        equal(list(cat.node('outside')[1]['Services']), ['db1'])
        equal(cat.node('none')[1], None)
        index, found = cat.service('db', tag='primary', near='r1')
        equal([(s['Node'], s['Address'], s['ServicePort']) for s in found],
              [('outside', '192.0.2.1', 5432)])
        equal(cat.service('db', index=index, wait='100ms')[0], index)
        for how in ('stale', 'consistent'):
            assert cat.nodes(consistency=how)[1] and cat.services(consistency=how)[1]

    def health(self):
        h = self.c.health
        equal([e['Service']['ID'] for e in h.service('web', passing=True)[1]], [])
        self.put('/v1/agent/check/pass/service:web/1')
        index, found = h.service('web', passing=True, tag='x')
        equal([e['Service']['ID'] for e in found], ['web/1'])
        equal({c['CheckID'] for c in h.checks('web')[1]}, {'m', 'service:web/1', 'service:web2'})
        equal([c['CheckID'] for c in h.node('outside')[1]], ['db'])
        equal({c['CheckID'] for c in h.state('critical')[1]}, {'service:web2'})
        equal(h.state('any', near='r1')[1] != [], True)
        threading.Timer(0.2, lambda: self.put('/v1/agent/check/fail/m')).start()
        equal(h.service('web', passing=True, index=index, wait='20s')[1], [])
        cat = self.c.catalog
        equal(cat.deregister('outside', check_id='db'), True)
        equal(h.node('outside')[1], [])
        equal(cat.deregister('outside', service_id='db1'), True)
        equal(cat.deregister('outside'), True)
        equal([n['Node'] for n in cat.nodes()[1]], ['r1'])

    # ---- the rest ----

    def events(self):
        e = self.c.event
        fired = e.fire('deploy', 'v1', service='web', tag='x', node='r')
        e.fire('other')
        until('both are there', lambda: len(e.list()[1]) == 2)
        index, found = e.list('deploy')
        equal([(i['ID'], i['Payload']) for i in found], [(fired['ID'], b'v1')])
        threading.Timer(0.2, lambda: e.fire('deploy', 'v2')).start()
        until('the next is seen', lambda: [i['Payload'] for i in e.list(
            'deploy', index=index, wait='5s')[1]] == [b'v1', b'v2'])

    def queries(self):
        q = self.c.query
        made = q.create('web', name='q', onlypassing=False, tags=['x'], ttl='5s', nearestn=1,
                        datacenters=['dc1'], regexp='^q(.*)$')
        equal([i['Name'] for i in q.list()], ['q'])
        equal(q.get(made['ID'])[0]['Service']['Service'], 'web')
        equal(q.execute('q-any')['Service'], 'web')
        equal(q.explain('q-any')['Query']['Name'], 'q')
        equal(q.update(made['ID'], 'db', name='q'), True)
        equal(q.execute('qq')['Nodes'], [])
        equal(q.delete(made['ID']), True)
        equal(q.list(), [])

    def servers(self):
        equal(self.c.status.leader(), self.rpc)
        equal(self.c.status.peers(), [self.rpc])
        equal(self.c.coordinate.datacenters()[0]['Datacenter'], 'dc1')
        index, nodes = self.c.coordinate.nodes()
        assert int(index) >= 1 and isinstance(nodes, list)
        equal([s['Leader'] for s in self.c.operator.raft_config()['Servers']], [True])

    def acls(self):
        """The routes of before 1.4, which went with 1.11: 404, of which the library wants an index."""
        acl = self.c.acl
        for run in (acl.list, acl.create, lambda: acl.info('x'), lambda: acl.update('x'),
                    lambda: acl.clone('x'), lambda: acl.destroy('x')):
            raises(KeyError, run, 'x-consul-index')

    def every_method(self):
        equal(sorted({path for path, *_ in methods()} - called), [])


def main():
    logging.disable(logging.WARNING)        # the library deprecates what is played here, too
    note_calls()
    story = Story('python-consul')
    with Registry(sys.argv[1], 'python-consul') as registry:
        story.step('a server starts', registry.start, vital=True)
        t = Test(registry)
        for name, run in (
                ('keys and values', t.keys), ('check-and-set, deletion', t.check_and_set),
                ('blocking queries', t.blocking), ('sessions and locks', t.sessions),
                ('the agent', t.agent), ('services', t.services), ('checks', t.checks),
                ('the catalog', t.catalog), ('health', t.health), ('events', t.events),
                ('prepared queries', t.queries), ('servers and coordinates', t.servers),
                ('ACLs', t.acls), ('a lock moves when its owner is silent', t.lock_moves),
                ('every method was played', t.every_method)):
            if NEWER and name in OTHER_CALLS:
                print(f'skip python-consul: {name}: the library of this release has other calls', flush=True)
            else:
                story.step(name, run)
    story.end()


main()
