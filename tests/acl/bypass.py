#!/usr/bin/env python3
"""Ways round the rules: each function is one that must not lead anywhere. `bypass.py BINARY [WORDS]` tries
those whose names have the words.

Everybody here has a token that may do a little; what it may not is somebody else's."""
import contextlib
import http.client
import json
import os
import re
import socket
import sys
import threading

HERE = os.path.dirname(os.path.abspath(__file__))
for place in ('support', 'health'):
    sys.path.insert(0, os.path.join(HERE, '..', place))
import matrix                                                # noqa: E402
import trio                                                  # noqa: E402
from server import Server                                    # noqa: E402
from stories import run                                      # noqa: E402

ROOT = matrix.ROOT_TOKEN
NODE_ID = '5b6a8b1c-1111-4222-8333-444444444444'


class Door:
    """A server's HTTP port."""

    def __init__(self, host, port):
        self.host, self.http_port = host, port

    def ask(self, method, path, body=None, token=ROOT):
        """(status, text, headers)"""
        c = http.client.HTTPConnection(self.host, self.http_port, timeout=30)
        try:
            data = json.dumps(body) if isinstance(body, (dict, list)) else body
            c.request(method, '/v1' + path, data, {'X-Consul-Token': token} if token else {})
            r = c.getresponse()
            return r.status, r.read().decode(errors='replace'), dict(r.getheaders())
        finally:
            c.close()

    def must(self, method, path, body=None, token=ROOT):
        status, text, _ = self.ask(method, path, body, token)
        assert status == 200, (method, path, status, text)
        return json.loads(text) if text[:1] in ('{', '[') else text

    def refused(self, method, path, body=None, token=ROOT, status=403):
        """The text of the refusal."""
        got, text, _ = self.ask(method, path, body, token)
        assert got == status, (method, path, got, text)
        return text

    def token(self, rules):
        """The secret of a new token with these rules."""
        name = f'p{os.urandom(8).hex()}'
        self.must('PUT', '/acl/policy', {'Name': name, 'Rules': rules})
        return self.must('PUT', '/acl/token', {'Policies': [{'Name': name}]})['SecretID']

    def names(self, service):
        return [(e['Node'], e['ServiceID']) for e in self.must('GET', f'/catalog/service/{service}')]


def write(kind, name):
    return f'{kind} "{name}" {{ policy = "write" }}\n'


SEES = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }\n'


# ---- what is another's ----

def a_node_is_not_renamed_away_by_its_id(d):
    d.must('PUT', '/catalog/register', {'Node': 'victim', 'ID': NODE_ID, 'Address': '10.0.0.1',
                                        'Service': {'Service': 'db'}})
    mine = d.token(write('node', 'mine') + SEES)
    body = {'Node': 'mine', 'ID': NODE_ID, 'Address': '10.0.0.2'}
    d.refused('PUT', '/catalog/register', body, mine)
    d.refused('PUT', '/txn', [{'Node': {'Verb': 'set', 'Node': body}}], mine, status=409)
    assert d.names('db') == [('victim', 'db')]


def a_service_is_not_replaced_under_its_id(d):
    node = d.must('GET', '/agent/self')['Config']['NodeName']
    d.must('PUT', '/catalog/register', {'Node': node, 'Address': '127.0.0.1', 'SkipNodeUpdate': True,
                                        'Service': {'Service': 'listed', 'ID': 'x1'}})
    web = d.token(write('service', 'web') + SEES)
    for theirs in ('x1', 'consul'):
        d.refused('PUT', '/agent/service/register', {'ID': theirs, 'Name': 'web'}, web)
        d.refused('PUT', '/catalog/register', {'Node': node, 'Address': '127.0.0.1', 'SkipNodeUpdate': True,
                                               'Service': {'ID': theirs, 'Service': 'web'}}, web)
        d.refused('PUT', '/txn', [{'Service': {'Verb': 'set', 'Node': node,
                                               'Service': {'ID': theirs, 'Service': 'web'}}}], web, status=409)
    assert d.names('listed') == [(node, 'x1')] and d.names('consul') == [(node, 'consul')]


def a_check_is_not_taken_from_its_service(d):
    node = d.must('GET', '/agent/self')['Config']['NodeName']
    d.must('PUT', '/agent/service/register', {'Name': 'db', 'Check': {'CheckID': 'alive', 'TTL': '1h'}})
    d.must('PUT', '/agent/check/register', {'ID': 'disk', 'Name': 'disk', 'TTL': '1h'})
    web = d.token(write('service', 'web') + SEES)
    d.must('PUT', '/agent/service/register', {'Name': 'web'}, web)
    at = {'Node': node, 'Address': '127.0.0.1', 'SkipNodeUpdate': True}
    for theirs in ('alive', 'disk'):
        check = {'CheckID': theirs, 'Name': 'x', 'Status': 'passing', 'ServiceID': 'web'}
        d.refused('PUT', '/agent/check/register', {'ID': theirs, 'Name': 'x', 'TTL': '1h', 'ServiceID': 'web'}, web)
        d.refused('PUT', '/agent/service/register', {'Name': 'web', 'Check': {'CheckID': theirs, 'TTL': '1h'}}, web)
        d.refused('PUT', '/catalog/register', dict(at, Check=check), web)
        d.refused('PUT', '/catalog/register', dict(at, Service={'Service': 'web'}, Check=check), web)
        d.refused('PUT', '/txn', [{'Check': {'Verb': 'set', 'Check': dict(check, Node=node)}}], web, status=409)
    owners = {c['CheckID']: c['ServiceID'] for c in d.must('GET', f'/health/node/{node}')}
    assert owners['alive'] == 'db' and owners['disk'] == '', owners


def another_spelling_is_no_other_name(d):
    """Names of nodes and services mean the same in any case of letters."""
    d.must('PUT', '/catalog/register', {'Node': 'vault', 'Address': '10.0.0.3', 'Service': {'Service': 'pay'}})
    most = d.token(''.join(write(kind + '_prefix', '') + f'{kind} "{name}" {{ policy = "deny" }}\n'
                           for kind, name in (('service', 'pay'), ('node', 'vault'), ('session', 'vault'))))
    d.refused('PUT', '/catalog/register', {'Node': 'other', 'Address': '10.0.0.4', 'Service': {'Service': 'Pay'}}, most)
    d.refused('PUT', '/agent/service/register', {'Name': 'PAY'}, most)
    d.refused('PUT', '/catalog/deregister', {'Node': 'VAULT'}, most)
    d.refused('PUT', '/session/create', {'Node': 'Vault', 'NodeChecks': []}, most)
    assert d.names('pay') == [('vault', 'pay')]


CHANGES = {     # which lists may differ after who may write this kind, and no other, has asked for everything
    'agent': [], 'keyring': [], 'event': ['/event/list'], 'key': ['/kv/?recurse'], 'query': ['/query'],
    'operator': ['/operator/autopilot/configuration'], 'session': ['/session/list'],
    'service': ['/catalog/services', '/agent/services', '/health/state/any'],
    'node': ['/catalog/nodes', '/catalog/services', '/health/state/any', '/session/list', '/coordinate/nodes']}
LISTS = {path for paths in CHANGES.values() for path in paths} | {
    '/acl/' + kind for kind in ('tokens', 'policies', 'roles', 'auth-methods', 'binding-rules')}


def no_request_changes_what_no_rule_opens(d):
    """All that writes in matrix.txt, by each kind of writer."""
    bench = matrix.Bench(d)
    rows = [r for r in matrix.read_table() if r[0] != 'GET' and '-' not in r[2]]

    def look():     # reports of gateways are keys, of services that are their names
        return {path: re.sub(r'"\w*Index":\d+|"Hash":"[^"]*"|,?{[^{}]*"Key":"rollcall/gateways/[^{}]*}', '',
                             d.ask('GET', path)[1]).replace('[,', '[') for path in LISTS}
    for kind, opened in CHANGES.items():
        token = d.token(write(kind + '_prefix', '') if kind in matrix.NAMED else f'{kind} = "write"')
        bench.furnish()
        was, changed = look(), set()
        for method, path, _, body in rows:
            status = bench.ask(method, bench.fill(path), body and bench.fill(body), token)[0]
            now = look()
            changed |= {path for path in LISTS if now[path] != was[path]}
            assert changed <= set(opened), (kind, method, path, status, changed)
            was = now
        assert bool(changed) == bool(opened), (kind, 'changes nothing')


# ---- what is not to be known ----

def furnish(d):
    """One thing of each kind, whose fields say of what kind they are."""
    at = {'Node': 'cellar', 'Address': 'of-node-1', 'NodeMeta': {'m': 'of-node-2'}}
    d.must('PUT', '/catalog/register', dict(at, Check={'CheckID': 'of-node-3', 'Output': 'of-node-4'}))
    d.must('PUT', '/catalog/register', dict(at, Service={
        'ID': 'of-service-1', 'Service': 'wine', 'Address': 'of-service-2', 'Tags': ['of-service-3'],
        'Meta': {'m': 'of-service-4'}}, Check={
            'CheckID': 'of-service-5', 'ServiceID': 'of-service-1', 'Output': 'of-service-6', 'Status': 'passing'}))
    d.must('PUT', '/agent/service/register', {'ID': 'w2', 'Name': 'wine', 'Meta': {'m': 'of-service-7'}, 'Check': {
        'CheckID': 'w2', 'TTL': '1h', 'Notes': 'of-service-8'}})
    d.must('PUT', '/coordinate/update', {'Node': 'cellar', 'Coord': {'Vec': [4711.0] + [0] * 7}})
    d.must('PUT', '/kv/cellar/of-key-1', 'x')
    d.must('PUT', '/kv/cellar', 'of-key-2')
    d.must('PUT', '/routes/service/wine/cellar', 'GET /of-service-9')
    d.must('PUT', '/event/fire/cellar?node=of-event-1|.*')
    session = d.must('PUT', '/session/create', {'Node': 'cellar', 'NodeChecks': [], 'Name': 'of-session-1'})['ID']
    query = d.must('POST', '/query', {'Name': 'cellar', 'Service': {'Service': 'wine', 'Tags': ['!of-query-1']}})['ID']
    return ['cellar', 'wine', 'w2', 'any', 'passing', 'nginx', 'wine/cellar', 'cellar/execute', 'cellar/explain',
            'of-service-1', session, query]


SHOWS = {   # what each rule opens, of what furnish() made
    '': '', 'key_prefix "" { policy = "read" }': 'key', 'event_prefix "" { policy = "read" }': 'event',
    'session_prefix "" { policy = "read" }': 'session', 'query_prefix "" { policy = "read" }': 'query',
    'node_prefix "" { policy = "read" }': 'node', 'service_prefix "" { policy = "read" }': 'service',
    'agent_prefix "" { policy = "read" }': '', 'operator = "read"': '', 'keyring = "read"': ''}


def no_answer_holds_what_no_rule_opens(d):
    tails = furnish(d)
    paths = [p[3:] for p in matrix.patterns() if p.startswith('/v1/') and not p.startswith(matrix.ENDLESS)]
    some = ['', '?recurse', '?filter=Node%20!=%20""']
    more = some + ['?keys', '?near=cellar&stale', '?cached&pretty', '?path=/of-service-9', '?since=1']
    for rule, opened in SHOWS.items():
        token, seen = d.token(rule), set()
        for path in paths:
            for target in ([path + t + m for t in tails for m in some] if path.endswith('/') else
                           [path + m for m in more]):
                status, text, headers = d.ask('GET', target, token=token)
                if status == 200 or 'of-' not in target:    # a refusal repeats the question
                    seen |= set(re.findall('of-([a-z]+)-', text + str(headers)))
                assert seen <= {opened}, (rule, target, status, text)
        assert seen == {opened} - {''}, (rule, 'shows nothing')


def a_transaction_does_not_tell_whether_a_key_exists(d):
    d.must('PUT', '/kv/hidden/there', 'x')
    mine = d.token(write('key_prefix', 'mine/'))

    def get(key, verb='get'):
        return d.ask('PUT', '/txn', [{'KV': {'Verb': verb, 'Key': key}}], mine)[:2]
    assert get('hidden/there') == get('hidden/none')
    assert get('hidden/there', 'get-tree') == get('hidden/none', 'get-tree')


def a_route_leads_to_no_hidden_node(d):
    """Whoever may not see a node does not see its checks either, so what is on it is no backend."""
    d.must('PUT', '/catalog/register', {
        'Node': 'edge', 'Address': '10.0.0.5', 'Service': {'Service': 'shop', 'Address': '10.0.0.6', 'Port': 80},
        'Check': {'CheckID': 'shop', 'Status': 'passing', 'ServiceID': 'shop'}})
    d.must('PUT', '/routes/service/shop/r', 'GET /shop')
    half = d.token('service_prefix "" { policy = "read" }')
    ask = '/routes/match?path=/shop'
    assert [i['Node'] for i in d.must('GET', ask)['Instances']] == ['edge']
    assert d.must('GET', ask, token=half)['Instances'] == []
    assert '10.0.0.6' not in d.ask('GET', '/routes/render/nginx', token=half)[1]


def an_alias_repeats_nothing_hidden(d):
    node = d.must('GET', '/agent/self')['Config']['NodeName']
    d.must('PUT', '/agent/service/register', {'Name': 'bank', 'Check': {'CheckID': 'bank', 'TTL': '1h'}})
    mine = d.token(write('service', 'app'))
    d.must('PUT', '/agent/service/register', {'Name': 'app'}, mine)
    d.must('PUT', '/agent/check/register', {'Name': 'mirror', 'AliasService': 'app', 'ServiceID': 'app'}, mine)
    for alias in ({'AliasService': 'bank'}, {'AliasNode': node}, {'AliasNode': node, 'AliasService': 'bank'},
                  {'AliasService': 'bank-that-will-come'}):
        d.refused('PUT', '/agent/check/register', dict(alias, Name='spy', ServiceID='app'), mine)
        d.refused('PUT', '/agent/service/register', {'Name': 'app', 'Check': alias}, mine)


@contextlib.contextmanager
def rush(d, path, body, token=''):
    """Meanwhile somebody asks this all the time."""
    text = json.dumps(body)
    request = (f'PUT /v1{path} HTTP/1.1\r\nHost: x\r\nX-Consul-Token: {token}\r\n'
               f'Content-Length: {len(text)}\r\n\r\n{text}')
    done = threading.Event()

    def ask():
        with socket.create_connection((d.host, d.http_port)) as s:
            while not done.is_set():
                s.sendall(request.encode() * 16)
                s.recv(1 << 16)
    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def nobody_gets_hold_of_a_service_while_it_is_registered(d):
    """Who is quick enough is judged while there is no such service, and obeyed when there is one."""
    with rush(d, '/agent/check/register', {'Name': 'leech', 'ServiceID': 'late', 'TTL': '1h'}):
        for _ in range(50):
            d.must('PUT', '/agent/service/register', {'Name': 'late'})
            assert d.must('GET', '/health/checks/late') == []
            d.must('PUT', '/agent/service/deregister/late')


def nobody_takes_an_id_while_it_is_registered(d):
    """The first has it: whoever was told that a service is registered finds it there."""
    thief, owner = (d.token(write('service', name)) for name in ('leech', 'late'))
    with rush(d, '/agent/service/register', {'Name': 'leech', 'ID': 'late'}, thief):
        for _ in range(100):
            status, text, _ = d.ask('PUT', '/agent/service/register', {'Name': 'late'}, owner)
            assert status in (200, 403), text
            assert status == 403 or d.names('late')
            d.must('PUT', '/agent/service/deregister/late')


def replacing_one_id_does_not_permit_replacing_another(d):
    """The thief's registration replaces its own check, and races for the ID of another service."""
    thief, owner = (d.token(write('service', name)) for name in ('mover', 'prompt'))
    check = {'CheckID': 'moved', 'TTL': '1h'}
    with rush(d, '/agent/service/register', {'Name': 'mover', 'Check': check}, thief), \
            rush(d, '/agent/service/register', {'Name': 'mover', 'ID': 'prompt', 'Check': check}, thief):
        for _ in range(100):
            status, text, _ = d.ask('PUT', '/agent/service/register', {'Name': 'prompt'}, owner)
            assert status in (200, 403), text
            assert status == 403 or d.names('prompt')
            d.ask('PUT', '/agent/service/deregister/prompt')


def a_query_is_not_named_to_who_may_not_read_it(d):
    made = d.must('POST', '/query', {'Name': 'plans', 'Service': {'Service': 'db'}})['ID']
    mine = d.token(SEES)
    for method, body in (('GET', None), ('DELETE', None), ('PUT', {'Name': 'q2', 'Service': {'Service': 'x'}})):
        assert 'plans' not in d.refused(method, f'/query/{made}', body, mine)
    assert 'plans' not in d.refused('GET', f'/query/{made}/explain', None, mine)


def a_stream_ends_with_its_token(d):
    made = d.must('PUT', '/acl/token', {'Policies': [{'Name': 'builtin/global-read-only'}]})
    c = http.client.HTTPConnection(d.host, d.http_port, timeout=30)
    c.request('GET', '/v1/agent/monitor', headers={'X-Consul-Token': made['SecretID']})
    stream = c.getresponse()
    assert stream.status == 200
    d.must('DELETE', '/acl/token/' + made['AccessorID'])
    try:
        stream.read()  # until it ends: the time-out is a failure
    except http.client.IncompleteRead:
        pass
    c.close()


def the_token_of_the_server_is_told_to_nobody(d):
    theirs = d.token(write('key_prefix', 'open/'))
    d.must('PUT', '/agent/token/default', {'Token': theirs})
    try:
        assert theirs not in json.dumps(d.must('GET', '/acl/token/self', token=None))
        assert theirs in json.dumps(d.must('GET', '/acl/token/self', token=theirs))
    finally:
        d.must('PUT', '/agent/token/default', {'Token': ''})


WAYS = [f for name, f in list(globals().items()) if name.count('_') > 1 and callable(f)]


# ---- several servers ----

def an_id_is_no_means_to_get_in_anothers_way(t):
    a, b, c = (Door(s.ip, t.http_port) for s in t.servers)
    web, db = (a.token(write('service', name) + SEES) for name in ('web', 'db'))
    body = {'ID': 'same', 'Address': '10.8.0.1', 'Port': 1, 'Check': {'CheckID': 'beat', 'TTL': '1h'}}
    a.must('PUT', '/agent/service/register', dict(body, Name='web'), web)
    c.must('PUT', '/agent/service/register', dict(body, Name='db', Address='10.8.0.2'), db)
    trio.wait_for('both everywhere', lambda: all(d.names('web') and d.names('db') for d in (a, b, c)))
    for d in (a, b, c):
        d.must('PUT', '/agent/check/pass/beat', token=db)
        d.must('PUT', '/agent/check/pass/beat', token=web)
        assert d.must('GET', '/agent/service/same', token=db)['Service'] == 'db'
    a.must('PUT', '/agent/service/deregister/same', token=db)
    assert a.names('db') == [] and a.names('web') == [(t.servers[0].name, 'same')]
    c.must('PUT', '/agent/service/deregister/same', token=web)


def an_instance_is_not_moved_away_by_who_may_not_write_it(t):
    a, b, c = (Door(s.ip, t.http_port) for s in t.servers)
    web = a.token(write('service', 'web') + SEES)
    db = {'ID': 'i1', 'Name': 'db', 'Address': '10.7.0.1', 'Port': 5432}
    c.must('PUT', '/agent/service/register', db)
    trio.wait_for('the instance at the others', lambda: a.names('db') and b.names('db'))
    b.refused('PUT', '/agent/service/register', dict(db, Name='web'), web)
    # An instance of one's own with the same id, on a host that comes first, does not help.
    a.must('PUT', '/agent/service/register', dict(db, Name='web', Address='10.7.0.2'), web)
    trio.wait_for('the decoy', lambda: b.names('web'))
    b.refused('PUT', '/agent/service/register', dict(db, Name='web'), web)
    assert a.names('db') == [(t.servers[2].name, 'i1')], a.names('db')
    # One that lives on its host, since its address is the host's.
    own = {'ID': 'own', 'Name': 'db2', 'Address': t.servers[0].ip, 'Port': 5433}
    a.must('PUT', '/agent/service/register', own)
    trio.wait_for('the instance at the others', lambda: b.names('db2'))
    b.refused('PUT', '/agent/service/register', dict(own, Name='web'), web)
    assert b.names('db2') == [(t.servers[0].name, 'own')]


def a_deleted_token_is_refused_by_every_server(t):
    a, b, c = (Door(s.ip, t.http_port) for s in t.servers)
    a.must('PUT', '/kv/r', 'x')
    for i in range(100):
        made = a.must('PUT', '/acl/token', {'Policies': [{'Name': 'global-management'}]})
        for d in (b, c):
            d.must('GET', '/kv/r?raw', token=made['SecretID'])
        a.must('DELETE', '/acl/token/' + made['AccessorID'])
        for d in (b, c):
            d.refused('GET', '/kv/r?raw', token=made['SecretID'])
            d.refused('PUT', '/kv/w', 'x', token=made['SecretID'])


WAYS_OF_THREE = [an_id_is_no_means_to_get_in_anothers_way, an_instance_is_not_moved_away_by_who_may_not_write_it,
                 a_deleted_token_is_refused_by_every_server]


def main():
    wanted = ' '.join(sys.argv[2:])
    one, three = ([w for w in ways if wanted in w.__name__.replace('_', ' ')] for ways in (WAYS, WAYS_OF_THREE))
    acl = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': ROOT}}}
    results = []
    if one:
        with Server(sys.argv[1], acl) as server:
            results += run(one, Door('127.0.0.1', server.http_port))
    if three:
        class Member(trio.Server):
            def call(self, method, path, body=None, timeout=15):
                return super().call(method, path + ('&' if '?' in path else '?') + 'token=' + ROOT, body, timeout)
        trio.Server = Member
        with trio.Trio(sys.argv[1], acl) as t:
            results += run(three, t)
    print(f'{results.count(True)} passed, {results.count(False)} failed')
    return not all(results)


if __name__ == '__main__':
    sys.exit(main())
