"""What happened, who did it, and taking it back."""
import json
from typing import Any

from server import Server
from why import ACLS, ROOT, Place, place, until


def versions(p: Place, key: str) -> list[tuple[Any, str]]:
    return [(v['Value'], v.get('Note', '')) for v in p.get(f'/v1/x/kv-history/{key}')]


def keys(binary: str) -> None:
    """a key tells its versions, with who wrote each, and why"""
    with place(binary, ACLS, ROOT) as p:
        until(lambda: p.call('GET', '/v1/acl/token/self')[0] == 200)
        rules = {'Name': 'app', 'Rules': 'key_prefix "app/" { policy = "write" }'}
        p.put('/v1/acl/policy', rules)
        alice = p.put('/v1/acl/token', {'Description': 'alice', 'Policies': [{'Name': 'app'}]})
        p.call('PUT', '/v1/kv/app/x', b'one')
        assert p.call('PUT', '/v1/kv/app/x?note=more%20of%20it', b'two', alice['SecretID'])[0] == 200
        p.call('DELETE', '/v1/kv/app/x')
        p.call('PUT', '/v1/kv/app/x', b'<b>"\xc3\xa4')
        assert versions(p, 'app/x') == [('<b>"ä', ''), (None, ''), ('two', 'more of it'), ('one', '')]
        second = p.get('/v1/x/kv-history/app/x')[2]
        assert (second['By'], second['Accessor']) == ('alice', alice['AccessorID']), second
        assert second['Address'] == '127.0.0.1' and second['Server'] == 'node1', second
        seen = json.loads(p.call('GET', '/v1/x/kv-history/app/x', token=alice['SecretID'])[1])[2]
        assert 'Accessor' not in seen and seen['By'] == '127.0.0.1', seen     # who may not read ACLs
        assert p.call('GET', '/v1/x/kv-history/other', token=alice['SecretID'])[0] == 403
        assert [v['Value'] for v in p.get(f'/v1/x/kv-history/app/x?at={second["Index"]}')] == ['two', 'one']
        assert 'alice' in p.rollcall('kv', 'history', 'app/x') and 'more of it' in p.rollcall('history')
        assert 'changed app/x' in p.rollcall('history', '-by=alice')
        p.call('DELETE', f'/v1/acl/token/{alice["AccessorID"]}')
        assert p.get('/v1/x/kv-history/app/x')[2]['By'] == 'alice'             # as it was called then
        assert p.call('DELETE', f'/v1/x/who/{alice["AccessorID"]}')[0] == 200
        assert p.get('/v1/x/kv-history/app/x')[2]['By'] == '127.0.0.1'


def undo(binary: str) -> None:
    """a key, or all below a prefix, are as they were, and what came later is not overwritten"""
    with place(binary) as p:
        for value in ('one', 'two', 'three'):
            p.call('PUT', '/v1/kv/a/x', value.encode())
        p.call('PUT', '/v1/kv/a/y', b'stays')
        assert 'use -recurse and -to' in p.rollcall('kv', 'undo', 'a/', status=1)
        assert 'recurse' not in p.rollcall('kv', 'undo', 'a/unknown', status=1)
        change = p.get('/v1/x/kv-history/a/x')[1]['Index']
        assert p.call('PUT', f'/v1/x/kv-undo/a/x?index={change}')[0] == 409
        p.rollcall('kv', 'undo', 'a/x')
        assert p.call('GET', '/v1/kv/a/x?raw')[1] == b'two'
        p.rollcall('kv', 'undo', f'-index={change}', '-force', 'a/x')
        assert p.call('GET', '/v1/kv/a/x?raw')[1] == b'one'
        moment = p.get('/v1/x/kv-history/a/x')[0]['Time']
        then = p.get('/v1/kv/a/?recurse')
        p.call('DELETE', '/v1/kv/a/y')
        p.call('PUT', '/v1/kv/a/x?flags=7', b'four')
        p.call('PUT', '/v1/kv/a/z', b'new')
        p.call('PUT', '/v1/kv/b', b'another prefix')
        dry = p.put(f'/v1/x/kv-undo/a/?recurse&dry-run&to={moment}')
        assert sorted((k['Key'], k['Act']) for k in dry['Keys']) == [
            ('a/x', 'change'), ('a/y', 'create'), ('a/z', 'delete')], dry
        p.call('PUT', '/v1/kv/a/z', b'newer')
        status, text, _ = p.call('PUT', f'/v1/x/kv-undo/a/?recurse&to={moment}&cas={dry["Index"]}')
        assert (status, text) == (409, b'Key modified after the ?cas index: a/z'), (status, text)
        p.rollcall('kv', 'undo', '-recurse', f'-to={moment}', 'a/')
        shown = [{k: v for k, v in e.items() if not k.endswith('Index')} for e in p.get('/v1/kv/a/?recurse')]
        assert shown == [{k: v for k, v in e.items() if not k.endswith('Index')} for e in then], shown
        assert p.call('GET', '/v1/kv/b?raw')[1] == b'another prefix'
        assert p.put(f'/v1/x/kv-undo/a/?recurse&to={moment}')['Keys'] == []
        for i in range(0, 1025, 125):
            p.put('/v1/txn', [{'KV': {'Verb': 'set', 'Key': f'many/{n}', 'Value': 'eA=='}} for n in range(i, min(i + 125, 1025))])
        assert p.call('PUT', f'/v1/x/kv-undo/many/?recurse&to={moment}')[0] == 400
        assert len(p.put(f'/v1/x/kv-undo/many/10?recurse&to={moment}')['Keys']) == 36


def purge(binary: str) -> None:
    """a secret is erased from history, on each server, and the rest of it stays"""
    with place(binary) as p:
        for i in range(150):
            p.call('PUT', '/v1/kv/k', f'a long secret {i} of somebody'.encode())
            if i % 40 == 20:
                p.call('DELETE', '/v1/kv/k')
        p.call('PUT', '/v1/kv/other', b'one')
        p.call('PUT', '/v1/kv/other', b'two')
        count = len(versions(p, 'k?limit=1000'))
        middle = p.get('/v1/x/kv-history/k?limit=1000')[70]['Index']
        p.rollcall('kv', 'purge', 'k')
        left = versions(p, 'k?limit=1000')
        assert len(left) == count + 1 and {v for v, _ in left} == {None, ''}, left[:5]
        assert b'secret' not in p.call('GET', f'/v1/kv/k?raw&at={middle}')[1]
        assert [v for v, _ in versions(p, 'other')] == ['two', 'one']
        p.server.stop()
        p.server.start()
        assert {v for v, _ in versions(p, 'k?limit=1000')} == {None, ''}


def outage(binary: str) -> None:
    """from an alarm to the cause in one command"""
    with place(binary) as p:
        for i in range(3):
            p.put('/v1/agent/service/register', {
                'Name': 'web', 'ID': f'web-{i}', 'Port': 80, 'Address': f'10.0.0.{i}',
                'Check': {'CheckID': f'c{i}', 'TTL': '10m', 'Status': 'passing'}})
        for i in range(3):
            p.put(f'/v1/agent/check/fail/c{i}?note=503%20Service%20Unavailable:%20no%20space%20left')
        p.put('/v1/agent/service/maintenance/web-1?enable=true&reason=new%20disk')
        said = p.rollcall('history', 'web')
        assert '3 instances of web passing -> critical' in said and 'no space left' in said, said
        assert 'critical -> maintenance' in said and 'new disk' in said and '127.0.0.1' in said, said
        assert p.get('/v1/x/events?service=api') == []
        events = p.get('/v1/x/events?service=web&limit=1')
        assert (len(events), events[0]['To'], events[0]['Instance']) == (1, 'maintenance', 'web-1'), events
        assert p.get(f'/v1/x/events?service=web&at={events[0]["Index"] - 1}')[0]['To'] == 'critical'
        assert p.call('GET', '/v1/x/events?limit=many')[0] == 400
        assert p.call('GET', '/v1/x/events?from=soon')[0] == 400
        before = p.get('/v1/health/service/web')[2]
        p.put('/v1/agent/service/deregister/web-2')
        assert 'web (web-2) critical -> deregistered' in p.rollcall('history', '-limit=1', 'web')
        assert p.rollcall('services', 'undo', 'web', 'web-2') == 'Restored instance: web-2\n'
        after = p.get('/v1/health/service/web')[2]
        assert [c['CheckID'] for c in after['Checks']] == [c['CheckID'] for c in before['Checks']], after


def reporters(binary: str) -> None:
    """who reported a check is told with its change, and nobody is blamed for a silence"""
    with place(binary, ACLS, ROOT) as p:
        until(lambda: p.call('GET', '/v1/acl/token/self')[0] == 200)
        p.put('/v1/acl/policy', {'Name': 'web', 'Rules': 'service "web" { policy = "write" }'})
        robot = p.put('/v1/acl/token', {'Description': 'robot', 'Policies': [{'Name': 'web'}]})
        p.put('/v1/agent/service/register', {
            'Name': 'web', 'Port': 80, 'Address': '10.0.0.1', 'Check': {'CheckID': 'beat', 'TTL': '1s', 'Status': 'passing'}})
        assert p.call('PUT', '/v1/agent/check/warn/beat?note=slow', token=robot['SecretID'])[0] == 200
        change = p.get('/v1/x/events?service=web&limit=1')[0]
        assert (change['To'], change['Why'], change['By']) == ('warning', 'slow', 'robot'), change
        until(lambda: p.get('/v1/x/events?service=web&limit=1')[0]['To'] == 'critical')
        assert 'By' not in p.get('/v1/x/events?service=web&limit=1')[0]


def names(binary: str) -> None:
    """DNS is shown as it answered then, to whom may see it"""
    with place(binary, ACLS, ROOT) as p:
        until(lambda: p.call('GET', '/v1/acl/token/self')[0] == 200)
        p.instance('web-1', Tags=['new'])
        then = p.get('/v1/health/service/web')[0]['Service']['ModifyIndex']
        p.instance('web-2', node='n2')
        told = p.rollcall('dig', 'web.service.consul')
        assert 'answers: 2' in told and '10.0.0.2' in told, told
        told = p.rollcall('dig', f'-at={then}', 'new.WEB.service.consul', 'srv')
        assert 'answers: 1' in told and '1 1 80 n1.node.dc1.consul.' in told and '10.0.0.1' in told, told
        nobody = p.call('GET', '/v1/x/dns?name=web.service.consul', token='')
        assert nobody[0] == 200 and b'"Answer":[]' in nobody[1], nobody
        for query, status in (('name=web.service.consul&at=99999999', 410), ('', 400), ('name=a..b', 400),
                              ('name=web.service.consul&type=X', 400)):
            assert p.call('GET', f'/v1/x/dns?{query}')[0] == status, query


def switched_off(binary: str) -> None:
    """without history there is nothing to tell, and the answers say so"""
    with Server(binary, {'history': {'max_size': 0}}) as server:
        p = Place(server)
        p.call('PUT', '/v1/kv/k', b'v')
        assert p.get('/v1/x/events') == [] and p.get('/v1/x/kv-history/k') == []
        assert p.call('PUT', '/v1/x/kv-undo/k')[0] == 410


TESTS = [keys, undo, purge, outage, reporters, names, switched_off]
