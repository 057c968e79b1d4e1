"""What some forty clients of Consul depend on, one rule for each function. Read as a specification;
names of keys and services begin with the rule's number, since all share one server."""
import base64
import gzip
import json
import os
import re
import socket
import subprocess
import threading
import time

from server import free_ports
from wire import Wire

JSON = 'application/json'
TEXT = 'text/plain; charset=utf-8'
ABSENT = '0a1b2c3d-0000-4000-8000-00000000dead'

READS = ['/v1/catalog/nodes', '/v1/catalog/services', '/v1/catalog/service/consul',
         '/v1/catalog/node/node1', '/v1/health/service/consul', '/v1/health/node/node1',
         '/v1/health/checks/consul', '/v1/health/state/any', '/v1/session/list',
         '/v1/session/node/node1', f'/v1/session/info/{ABSENT}', '/v1/coordinate/nodes',
         '/v1/kv/?keys', '/v1/kv/00/absent', '/v1/kv/00/absent?recurse', '/v1/query']


def ask(server, method, target, body=None, headers=(), version='1.1'):
    with Wire(server.http_port) as w:
        return w.ask(method, target, body, headers, version)


def put(server, target, body=None):
    a = ask(server, 'PUT', target, body if body is not None else b'')
    assert a.status == 200, (target, a.status, a.text)
    return a


def get(server, target, status=200):
    a = ask(server, 'GET', target)
    assert a.status == status, (target, a.status, a.text)
    return a


def same(found, expected):
    assert found == expected, f'{found!r} is not {expected!r}'


def until(condition):
    """Wait for what happens by itself; 20 s are for ever."""
    end = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < end, 'it never happened'
        time.sleep(0.01)


def session(server, **fields):
    return put(server, '/v1/session/create', fields).json['ID']


def rule_01_json_has_exactly_its_content_type(server):
    put(server, '/v1/kv/01/a', 'x')
    for target in READS + ['/v1/agent/self', '/v1/agent/services', '/v1/agent/checks',
                           '/v1/agent/members', '/v1/status/leader', '/v1/status/peers',
                           '/v1/catalog/datacenters', '/v1/event/list', '/v1/kv/01/a']:
        a = ask(server, 'GET', target)
        if a.status == 200:
            same((target, a.header('Content-Type')), (target, JSON))
    same(put(server, '/v1/kv/01/a', 'y').header('Content-Type'), JSON)
    same(ask(server, 'DELETE', '/v1/kv/01/a').header('Content-Type'), JSON)


def rule_02_every_read_has_an_index_of_at_least_1(server):
    for target in READS:
        a = ask(server, 'GET', target)
        assert a.status in (200, 404), (target, a.status)
        value = a.header('X-Consul-Index')
        assert value is not None and re.fullmatch('[1-9][0-9]*', value), (target, value)
    same(ask(server, 'GET', '/v1/kv/02/absent').body, b'')


def rule_03_an_index_is_that_of_its_resource(server):
    put(server, '/v1/kv/03/a', 'x')
    put(server, '/v1/agent/service/register', {'Name': '03-web'})
    key, web = get(server, '/v1/kv/03/a'), get(server, '/v1/health/service/03-web')
    same(key.index, key.json[0]['ModifyIndex'])
    put(server, '/v1/kv/03/b', 'x')
    put(server, '/v1/agent/service/register', {'Name': '03-other'})
    same(get(server, '/v1/kv/03/a').index, key.index)
    same(get(server, '/v1/health/service/03-web').index, web.index)
    put(server, '/v1/agent/service/register', {'Name': '03-web', 'Port': 1})
    assert get(server, '/v1/health/service/03-web').index > web.index


def rule_04_a_wait_that_times_out_gives_the_same_index_and_the_full_body(server):
    put(server, '/v1/kv/04/a', 'x')
    for target, status in [('/v1/kv/04/a', 200), ('/v1/kv/04/absent', 404),
                           ('/v1/health/service/consul', 200), ('/v1/catalog/service/04', 200)]:
        first = get(server, target, status)
        again = get(server, f'{target}?index={first.index}&wait=50ms', status)
        same((target, again.index, again.body), (target, first.index, first.body))


def rule_05_index_0_never_blocks_and_an_index_may_go_back(server):
    with Wire(server.http_port) as w:
        same(w.ask('GET', '/v1/kv/?keys&index=0').status, 200)
        same(w.ask('GET', '/v1/kv/?keys&index=0&wait=10m').status, 200)
    put(server, '/v1/kv/05/a', 'before')
    archive = get(server, '/v1/snapshot').body
    before = get(server, '/v1/kv/05/a').index
    put(server, '/v1/kv/05/a', 'after')
    after = get(server, '/v1/kv/05/a').index
    with Wire(server.http_port) as waiting:
        waiting.send('GET', f'/v1/kv/05/a?index={after}&wait=10m')
        until(lambda: parked(server) > 0)
        same(ask(server, 'PUT', '/v1/snapshot', archive).status, 200)
        same(waiting.answer().index, before)
    same(get(server, f'/v1/kv/05/a?index={after}&wait=10m').index, before)


def rule_06_durations_are_those_of_go(server):
    index = get(server, '/v1/kv/06?keys', 404).index
    for wait in ['0.0297552323341369631234s', '0.001s', '1ms', '1us', '1000ns', '1m', '1h2m3.5s',
                 '120000ms', '15.0s', '15.000000s', '0', '']:
        # At once: the index asked for has passed, or there is none.
        target = f'/v1/catalog/nodes?index=0&wait={wait}'
        same((wait, ask(server, 'GET', target).status), (wait, 200))
    for wait in ['0.0297552323341369631234s', '0.001s', '1ms', '1000000ns']:
        a = get(server, f'/v1/kv/06?keys&index={index}&wait={wait}', 404)
        same((wait, a.index), (wait, index))
    for wait in ['abc', '1', '1 s', '1d', '--1s']:
        a = ask(server, 'GET', f'/v1/catalog/nodes?index=1&wait={wait.replace(" ", "%20")}')
        same((wait, a.status, a.text), (wait, 400, 'Invalid wait time'))
    for ttl in ['15.0s', '15.000000s', '20.9755232334136963s', '120000ms']:
        s = session(server, TTL=ttl, LockDelay='0.001s')
        same(get(server, f'/v1/session/info/{s}').json[0]['LockDelay'], 1000000)
        same(get(server, f'/v1/session/info/{s}').json[0]['TTL'], ttl)
    s = session(server, LockDelay=2000000000)
    same(get(server, f'/v1/session/info/{s}').json[0]['LockDelay'], 2000000000)
    put(server, '/v1/agent/service/register',
        {'Name': '06-web', 'Check': {'TTL': 60000000000, 'Status': 'passing'}})


def rule_07_flags_count_by_presence_and_passing_is_a_boolean(server):
    put(server, '/v1/kv/07/a/b', 'x')
    same(get(server, '/v1/kv/07?keys=false').json, ['07/a/b'])
    same(get(server, '/v1/kv/07?recurse=false').json[0]['Key'], '07/a/b')
    same(get(server, '/v1/kv/07/a/b?raw=false').body, b'x')
    assert b'\n' in get(server, '/v1/kv/07/a/b?pretty=false').body
    for flag in ['stale=false', 'consistent=false', 'cached=false', 'stale', 'unknown=1']:
        same(get(server, f'/v1/health/service/consul?{flag}').status, 200)
    same(ask(server, 'GET', '/v1/catalog/nodes?stale=false&consistent=false').status, 400)
    put(server, '/v1/agent/service/register',
        {'Name': '07-web', 'Check': {'TTL': '1h', 'Status': 'critical'}})
    for value, n in [('passing', 0), ('passing=1', 0), ('passing=true', 0), ('passing=True', 0),
                     ('passing=false', 1), ('passing=0', 1), ('', 1)]:
        same((value, len(get(server, f'/v1/health/service/07-web?{value}').json)), (value, n))
    a = ask(server, 'GET', '/v1/health/service/07-web?passing=maybe')
    same((a.status, a.text), (400, 'Invalid value for ?passing'))
    same(put(server, '/v1/kv/07/c?unknown=1', 'x').json, True)


def rule_08_a_token_comes_in_three_ways_and_basic_is_none(server):
    for target, headers in [
            ('?token=t', ()), ('?token=', ()), ('', [('X-Consul-Token', '')]),
            ('', [('X-Consul-Token', '')] + [('Authorization', 'Basic dTpw')]),
            ('', [('Authorization', 'Basic dTpw')]), ('', [('Authorization', 'Digest x')]),
            ('', [('Authorization', '')])]:
        a = ask(server, 'GET', '/v1/catalog/nodes' + target, None, headers)
        same((target, headers, a.status), (target, headers, 200))


def rule_09_bodies_come_in_any_dress(server):
    body = json.dumps({'nAME': '09-web', 'PORT': 9, 'tags': None, 'Meta': None,
                       'enable_tag_override': True, 'Check': None}).encode()
    for kind in [None, JSON, 'application/json; charset=utf-8', 'text/plain',
                 'application/x-www-form-urlencoded', 'nonsense']:
        headers = [('Content-Type', kind)] if kind else []
        a = ask(server, 'PUT', '/v1/agent/service/register', body, headers)
        same((kind, a.status, a.text), (kind, 200, ''))
    shown = get(server, '/v1/agent/service/09-web').json
    same((shown['Port'], shown['EnableTagOverride'], shown['Tags']), (9, True, []))
    same(ask(server, 'GET', '/v1/kv/?keys', b'').status, 200)  # Content-Length: 0
    chunks = b''.join(b'%x\r\n%s\r\n' % (len(c), c) for c in [body[:7], body[7:]]) + b'0\r\n\r\n'
    a = ask(server, 'PUT', '/v1/agent/service/register', chunks,
            [('Transfer-Encoding', 'chunked'), ('Content-Type', JSON)])
    same(a.status, 200)
    a = ask(server, 'PUT', '/v1/kv/09/chunked', b'3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n',
            [('Transfer-Encoding', 'chunked')])
    same((a.status, get(server, '/v1/kv/09/chunked?raw').body), (200, b'abcde'))
    upgrade = [('Connection', 'Upgrade, HTTP2-Settings'), ('Upgrade', 'h2c'),
               ('HTTP2-Settings', 'AAMAAABkAAQBAAAAAAIAAAAA')]
    with Wire(server.http_port) as w:
        a = w.ask('PUT', '/v1/agent/service/register', body, upgrade)
        same((a.status, a.minor), (200, 1))
        same(w.ask('GET', '/v1/agent/service/09-web', None, upgrade).status, 200)


def rule_10_paths_are_decoded_and_cleaned(server):
    for path, key in [('10/a%20b', '10/a b'), ('10/a%2Fc', '10/a/c'), ('10/%C3%BC', '10/ü'),
                      ('10/a+b', '10/a+b'), ('10/a:b', '10/a:b'), ('10/a%2Bc', '10/a+c')]:
        put(server, f'/v1/kv/{path}', 'x')
        same(get(server, f'/v1/kv/{path}').json[0]['Key'], key)
    put(server, '/v1/agent/service/register', {'ID': '10/a:b/c d', 'Name': '10-web'})
    same(get(server, '/v1/agent/service/10/a:b/c%20d').json['ID'], '10/a:b/c d')
    put(server, '/v1/agent/service/deregister/10/a:b/c%20d')
    same(get(server, '/v1/health/service/10-web').json, [])
    for method in ['GET', 'PUT']:
        a = ask(server, method, '/v1/kv//10//a?keys')
        same((method, a.status, a.header('Location')), (method, 307, '/v1/kv/10/a?keys'))


def rule_11_errors_are_short_text(server):
    put(server, '/v1/agent/service/register', {'Name': '11-web', 'Check': {'TTL': '1h'}})
    for method, target, body, status, begin in [
            ('GET', '/v1/catalog/nodes?index=x', None, 400, 'Invalid index'),
            ('GET', '/v1/health/service/', None, 400, 'Missing service name'),
            ('PUT', '/v1/agent/service/register', '{', 400, 'Request decode failed: '),
            ('PUT', '/v1/agent/service/register', {'X': 1}, 400, 'Request decode failed: '),
            ('GET', '/v1/agent/service/11-none', None, 404, 'unknown service ID: 11-none'),
            ('PUT', f'/v1/session/renew/{ABSENT}', '', 404, f"Session id '{ABSENT}' not found"),
            ('GET', '/v1/nonsense', None, 404, 'Invalid URL path'),
            ('PUT', '/v1/kv/11/big', 'x' * 524289, 413, 'Request body(524289 bytes) too large'),
            ('PUT', f'/v1/kv/11/a?acquire={ABSENT}', 'x', 500, 'raft apply failed: invalid session'),
            ('PUT', '/v1/session/create', {'TTL': '25h'}, 500, 'Invalid Session TTL'),
            ('GET', '/v1/kv/11/a?dc=elsewhere', None, 500, 'No path to datacenter'),
            ('GET', '/v1/catalog/nodes?dc=elsewhere', None, 500, 'No path to datacenter')]:
        a = ask(server, method, target, body)
        same((target, a.status, a.header('Content-Type')), (target, status, TEXT))
        assert a.text.startswith(begin), (target, a.text)
        assert len(a.body) < 400, (target, len(a.body))
    for method, target, allow in [('HEAD', '/v1/catalog/nodes', 'OPTIONS,GET'),
                                  ('PUT', '/v1/catalog/nodes', 'OPTIONS,GET'),
                                  ('POST', '/v1/kv/11/a', 'OPTIONS,GET,PUT,DELETE')]:
        a = ask(server, method, target)
        same((method, a.status, a.header('Allow')), (method, 405, allow))
    for target in ['/v1/agent/check/pass/service:11-web', '/v1/agent/service/deregister/11-web']:
        a = put(server, target)
        same((a.status, a.body), (200, b''))  # never 204


def rule_12_empty_lists_are_lists_and_strings_are_never_null(server):
    for target, empty in [('/v1/catalog/service/12', []), ('/v1/health/service/12', []),
                          ('/v1/health/checks/12', []), ('/v1/health/state/warning', []),
                          ('/v1/health/connect/12', []), ('/v1/health/node/12', []),
                          ('/v1/session/node/12', []), (f'/v1/session/info/{ABSENT}', []),
                          ('/v1/agent/services?filter=ID==12', {}),
                          ('/v1/agent/checks?filter=Name==12', {})]:
        same((target, get(server, target).json), (target, empty))
    put(server, '/v1/agent/service/register',
        {'Name': '12-web', 'Tags': None, 'Meta': None, 'Check': {'TTL': '1h'}})
    s = session(server)
    put(server, f'/v1/kv/12/a?acquire={s}&flags=18446744073709551615', '')
    row = get(server, '/v1/health/service/12-web').json[0]
    same(row['Service']['Tags'], [])
    assert row['Service']['Meta'] in ({}, None)
    for check in row['Checks']:
        same((check['CheckID'], isinstance(check['ServiceTags'], list)), (check['CheckID'], True))
        for name in ['Node', 'Name', 'Status', 'Notes', 'Output', 'ServiceID', 'ServiceName', 'Type']:
            assert isinstance(check[name], str), (check['CheckID'], name)
    same(get(server, '/v1/catalog/service/12-web').json[0]['ServiceTags'], [])
    same(get(server, f'/v1/session/info/{s}').json[0]['LockDelay'], 15 * 10**9)
    entry = get(server, '/v1/kv/12/a').json[0]
    same((entry['Flags'], entry['Value'], entry['Session']), (2**64 - 1, None, s))


def parked(server):
    for gauge in get(server, '/v1/agent/metrics').json['Gauges']:
        if gauge['Name'] == 'consul.rpc.queries_blocking':
            return gauge['Value']
    return 0


def rule_13_old_clients_many_clients_and_those_that_hang_up(server):
    put(server, '/v1/kv/13/a', 'x')
    with Wire(server.http_port) as w:
        a = w.ask('GET', '/v1/kv/13/a', version='1.0')
        same((a.status, a.chunked, w.ended()), (200, False, True))
    with Wire(server.http_port) as w:
        for _ in range(3):
            same(w.ask('GET', '/v1/kv/13/a?raw').body, b'x')
    for i in range(40):
        put(server, '/v1/agent/service/register', {'ID': f'13-{i}', 'Name': '13-web'})
    plain = get(server, '/v1/health/service/13-web')
    same(plain.header('Content-Encoding'), None)
    packed = ask(server, 'GET', '/v1/health/service/13-web', None, [('Accept-Encoding', 'gzip')])
    same(packed.header('Content-Encoding'), 'gzip')
    same(gzip.decompress(packed.body), plain.body)
    index = get(server, '/v1/kv/13/a').index
    waiting = [Wire(server.http_port) for _ in range(400)]
    for w in waiting:
        w.send('GET', f'/v1/kv/13/a?index={index}&wait=10m')
    until(lambda: parked(server) == 400)
    for w in waiting[:300]:
        w.close()
    until(lambda: parked(server) == 100)  # their places are free
    put(server, '/v1/kv/13/a', 'y')
    for w in waiting[300:]:
        same(base64.b64decode(w.answer().json[0]['Value']), b'y')
        w.close()


def rule_14_what_is_there_without_being_registered(server):
    row = get(server, '/v1/health/service/consul').json[0]
    same([c['CheckID'] for c in row['Checks']], ['serfHealth'])
    for name in ['lan', 'lan_ipv4', 'wan', 'wan_ipv4']:
        same((name, row['Node']['TaggedAddresses'][name]), (name, '127.0.0.1'))
    put(server, '/v1/agent/service/register', {'Name': '14-web', 'Address': '10.1.2.3', 'Port': 5})
    s = get(server, '/v1/health/service/14-web').json[0]['Service']
    same(s['Weights'], {'Passing': 1, 'Warning': 1})
    same(s['TaggedAddresses']['lan_ipv4'], {'Address': '10.1.2.3', 'Port': 5})
    assert 'consul' in get(server, '/v1/catalog/services').json


def rule_15_kv_answers_true_or_false(server):
    same(put(server, '/v1/kv/15/a?cas=0', 'x').json, True)
    same(put(server, '/v1/kv/15/a?cas=0', 'y').json, False)
    index = get(server, '/v1/kv/15/a').json[0]['ModifyIndex']
    same(put(server, f'/v1/kv/15/a?cas={index}', 'y').json, True)
    same(put(server, f'/v1/kv/15/a?cas={index}', 'z').json, False)
    s = session(server, LockDelay='0s')
    same(put(server, f'/v1/kv/15/l?acquire={s}', 'x').json, True)
    same(put(server, f'/v1/kv/15/l?acquire={session(server)}', 'x').json, False)
    same(put(server, f'/v1/kv/15/l?release={s}', 'x').json, True)
    put(server, f'/v1/session/destroy/{s}')
    a = ask(server, 'PUT', f'/v1/kv/15/l?acquire={s}', 'x')
    assert a.status == 500 and 'invalid session "' in a.text, (a.status, a.text)


def rule_16_heartbeats_to_unknown_checks_fail(server):
    for target, body in [('pass/16', ''), ('warn/16', ''), ('fail/16', ''), ('pass/service:16', ''),
                         ('update/16', {'Status': 'passing'})]:
        a = ask(server, 'PUT', f'/v1/agent/check/{target}', body)
        assert 400 <= a.status < 600, (target, a.status)


def rule_17_cached_reads_say_hit_or_miss_and_an_age(server):
    for target in ['/v1/health/service/consul', '/v1/catalog/services', '/v1/catalog/service/consul']:
        for _ in range(2):
            a = get(server, f'{target}?cached')
            assert a.header('X-Cache') in (None, 'HIT', 'MISS'), a.header('X-Cache')
            age = a.header('Age')
            assert age is None or age.isdigit(), age
            assert a.index >= 1


def rule_18_optional_headers_make_sense_when_they_are_there(server):
    for query, level in [('', 'leader'), ('?stale', 'stale'), ('?consistent', 'consistent')]:
        a = get(server, f'/v1/catalog/nodes{query}')
        assert a.header('X-Consul-Effective-Consistency') in (None, level)
        assert a.header('X-Consul-Query-Backend') in (None, 'blocking-query', 'streaming')
        assert a.header('X-Consul-Default-Acl-Policy') in (None, 'allow', 'deny')
        same((a.header('X-Consul-Knownleader'), a.header('X-Consul-Lastcontact')), ('true', '0'))


def rule_19_get_changes_nothing(server):
    put(server, '/v1/agent/service/register',
        {'Name': '19-web', 'Check': {'CheckID': '19', 'TTL': '1h'}})
    for target in ['service/deregister/19-web', 'check/deregister/19', 'check/pass/19',
                   'check/warn/19', 'check/fail/19']:
        a = ask(server, 'GET', f'/v1/agent/{target}')
        same((target, a.status, a.header('Allow')), (target, 405, 'OPTIONS,PUT'))
    same(get(server, '/v1/agent/checks').json['19']['Status'], 'critical')


def rule_20_filters_on_every_list(server):
    put(server, '/v1/agent/service/register',
        {'ID': '20-a', 'Name': '20-web', 'Tags': ['blue'], 'Meta': {'v': '1'},
         'Check': {'CheckID': '20', 'TTL': '1h'}})
    put(server, '/v1/agent/service/register',
        {'ID': '20-b', 'Name': '20-web', 'Tags': ['green'], 'Meta': {'v': '2'}})
    for target, text, n in [
            ('/v1/catalog/nodes', 'Node == node1', 1), ('/v1/catalog/nodes', 'Node != node1', 0),
            ('/v1/catalog/service/20-web', 'ServiceMeta.v == 2', 1),
            ('/v1/catalog/service/20-web', 'blue in ServiceTags or green in ServiceTags', 2),
            ('/v1/catalog/node/node1', 'ID matches "^20-"', None),
            ('/v1/catalog/services', 'ServiceName == "20-web"', 1),
            ('/v1/health/service/20-web', 'Service.Tags contains blue', 1),
            ('/v1/health/service/20-web', 'not (Service.Meta.v == 1)', 1),
            ('/v1/health/service/20-web', 'Checks.Status == critical', 1),
            ('/v1/health/state/any', 'CheckID == "20" and ServiceName == "20-web"', 1),
            ('/v1/health/checks/20-web', 'ServiceTags is empty', 0),
            ('/v1/health/node/node1', 'CheckID == "20"', 1),
            ('/v1/agent/services', 'blue in Tags and Meta is not empty', 1),
            ('/v1/agent/checks', 'CheckID == "20"', 1)]:
        quoted = ''.join(c if c.isalnum() else f'%{ord(c):02X}' for c in text)
        found = get(server, f'{target}?filter={quoted}').json
        if n is None:
            same((target, sorted(found['Services'])), (target, ['20-a', '20-b']))
        else:
            same((target, text, len(found)), (target, text, n))
    a = ask(server, 'GET', '/v1/catalog/nodes?filter=%28')
    same((a.status, a.header('Content-Type')), (500, TEXT))


def rule_21_what_does_not_work_as_given_is_taken_and_named(server):
    check = {'Name': '21', 'CheckID': '21', 'HTTP': '/health', 'Interval': 10}
    probe = {'HTTP': '/health', 'Interval': 10}
    node = {'Node': '21', 'Address': '10.0.0.21'}
    bad_url = 'HTTP of check "21" is not a complete URL'
    for target, body, said in [
            ('agent/service/register', {'Name': '21.Api', 'Port': 80800},
             ['Name "21.Api" is not a valid DNS label', 'Port 80800 is not a valid port']),
            ('agent/service/register', {'Name': '21', 'Check': check}, [bad_url, 'is 10ns, because a number']),
            ('agent/check/register', {'ID': '21', 'Name': 'x', **probe}, [bad_url, 'is 10ns, because a number']),
            ('catalog/register', dict(node, Service={'Service': '21', 'Port': -1},
                                      Check={'CheckID': '21', 'Status': 'up', 'Definition': probe}),
             ['Port -1 is not a valid port', bad_url, 'Status "up"']),
            ('txn', [{'Service': {'Verb': 'set', 'Node': '21', 'Service': {'Service': '21', 'Port': 80800}}},
                     {'Node': {'Verb': 'set', 'Node': dict(node, Address='10.0.0.321')}}],
             ['Port 80800 is not a valid port', 'Address of the node "10.0.0.321" is not a valid']),
            ('agent/service/register', {'Name': '21', 'Port': 80}, [])]:
        told = put(server, f'/v1/{target}', body).header('X-Definition-Warnings') or ''
        assert all(s in told for s in said) and bool(told) == bool(said), (target, body, told)
        assert all(s in server.log() for s in said), (target, server.log()[-2000:])


def rule_22_a_check_that_never_passed_says_why(server):
    put(server, '/v1/agent/service/register',
        {'Name': '22', 'Check': {'HTTP': '/health', 'Interval': '1s'}})
    until(lambda: 'unsupported protocol scheme' in get(server, '/v1/health/checks/22').json[0]['Output'])


def rule_23_errors_name_what_was_meant(server):
    for method, target, body, said in [
            ('GET', 'catlog/services', None, 'did you mean /v1/catalog/services?'),
            ('PUT', 'agent/service/registr', {}, 'method PUT not allowed; did you mean /v1/agent/service/register?'),
            ('PUT', 'agent/service/register', {'Name': '23', 'Adress': 'x'}, 'did you mean "Address"?'),
            ('PUT', 'agent/service/register', {'Name': '23', 'Port': '80'}, 'write it without quotes')]:
        a = ask(server, method, f'/v1/{target}', body if body is None else json.dumps(body).encode())
        assert a.status >= 400 and said in a.text and a.text.count('\n') <= 1, (target, a.text)
    same(ask(server, 'GET', '/v1/nothing').text, 'Invalid URL path: not a recognized HTTP API endpoint\n')
    same(ask(server, 'PUT', '/v1/acl/bootstrap').text, 'ACL support disabled')  # clients compare it


def command(server, *words, address=None, **more):
    """The command line before this server: its exit status, and all that it says."""
    env = {k: v for k, v in os.environ.items()
           if not k.startswith(('CONSUL_', 'ROLLCALL_')) and not k.lower().endswith('_proxy')}
    env['CONSUL_HTTP_ADDR'] = address or f'127.0.0.1:{server.http_port}'
    env |= more
    p = subprocess.run([server.binary, *words], env=env, capture_output=True, text=True, timeout=60,
                       check=False)
    return p.returncode, p.stdout + p.stderr


def rule_24_the_command_line_names_the_cure(server):
    for words, said in [(('services', 'register', '-port=80'), '-name=NAME'),
                        (('acl', 'bootstrap'), 'acl { enabled = true }'),
                        (('kv', 'get', 'a', '-recurse'), 'options must come before arguments'),
                        (('kv', 'put'), 'usage: rollcall kv put [options] KEY [DATA]'),
                        (('catalog', 'nodes', '-datacenter=x'), 'omit -datacenter')]:
        status, text = command(server, *words)
        assert status != 0 and said in text and text.count('\n') == 1, (words, text)
    path = os.path.join(server.dir, 'service.json')
    with open(path, 'w') as f:
        json.dump({'server': True, 'bootstrap_expect': 1, 'data_dir': server.dir, 'bind_addr': '127.0.0.1',
                   'services': [{'name': '24.Api'}]}, f)
    for words in (('services', 'register', '-name=24.Api'), ('services', 'register', path), ('validate', path)):
        status, text = command(server, *words)
        assert status == 0 and 'Name "24.Api" is not a valid DNS label' in text, (words, text)


def rule_25_the_command_line_passes_over_dead_servers(server):
    here, dead = f'127.0.0.1:{server.http_port}', f'127.0.0.1:{free_ports(1)[0]}'
    for address in (f'{dead},{here}', f'http://{dead}, http://{here}/', f'{here},{dead}'):
        same(command(server, 'kv', 'put', '25', 'x', address=address)[0], 0)
        same(command(server, 'kv', 'get', f'-http-addr={address}', '25', address=dead), (0, 'x\n'))
    status, text = command(server, 'kv', 'get', '25', address=f'{dead},{dead}')
    assert status == 1 and 'tried 2 addresses' in text and 'CONSUL_HTTP_ADDR' in text, text


def rule_26_zero_means_the_default(server):
    nothing = {'Weights': {'Passing': 0, 'Warning': 0}, 'Tags': None, 'Meta': None, 'Port': 0, 'Namespace': ''}
    node = {'Node': '26', 'Address': '10.0.0.26'}
    put(server, '/v1/catalog/register', dict(node, ID='', Check=None, Service=dict(nothing, ID='26-a', Service='26')))
    put(server, '/v1/txn', [{'KV': None, 'Service': {'Verb': 'set', 'Node': '26',
                                                     'Service': dict(nothing, ID='26-b', Service='26')}}])
    found = [i['Service'] for i in get(server, '/v1/health/service/26').json]
    same([(s['ID'], s['Weights'], s['Port']) for s in found],
         [(i, {'Passing': 1, 'Warning': 1}, 0) for i in ('26-a', '26-b')])


def rule_27_a_heartbeat_is_not_lost_to_its_remark(server):
    put(server, '/v1/agent/service/register', {'Name': '27', 'Check': {'CheckID': '27', 'TTL': '1h'}})

    def output():
        return get(server, '/v1/health/checks/27').json[0]

    put(server, '/v1/agent/check/update/27', b'{"Status": "passing", "Output": "fine \\ud83d"}')
    until(lambda: output()['Status'] == 'passing' and output()['Output'] == 'fine \ufffd')
    put(server, '/v1/agent/check/warn/27?note=cut%20%F0%9F%9')
    until(lambda: output()['Status'] == 'warning')


def rule_28_javascript_can_hold_every_index(server):
    for _ in range(20):
        uuid = put(server, '/v1/event/fire/28').json['ID'].replace('-', '')
        index = int(get(server, '/v1/event/list?name=28').header('X-Consul-Index'))
        same(index, int(uuid[:16], 16) ^ int(uuid[16:], 16))  # as Go's clients find an event again
        assert index < 2 ** 53, index


def rule_29_faults_of_the_caller_have_consuls_status(server):
    for target, status in (('agent/services', 400), ('agent/checks', 400), ('agent/members', 400),
                           ('catalog/services', 500), ('health/service/x', 500)):
        get(server, f'/v1/{target}?filter=%28', status)
    get(server, '/v1/kv/29?a=%zz', 500)
    for target, body, status in (('kv/29?cas=x', b'', 500), ('catalog/register', b'{}', 500),
                                 ('event/fire/29?node=%28', b'', 500), ('catalog/register', b'{', 400),
                                 ('agent/service/register', b'{"Name": "29", "Address": "http://10.1.0.50/x"}', 400)):
        same((target, ask(server, 'PUT', f'/v1/{target}', body).status), (target, status))


def rule_30_the_command_line_reaches_what_the_api_stored(server):
    keys = ['30//b', '30/./c/../d', '30/e/', '30/?f#%2F+']
    put(server, '/v1/txn', [{'KV': {'Verb': 'set', 'Key': k, 'Value': 'eA=='}} for k in keys])
    for key in keys:
        same(command(server, 'kv', 'get', key), (0, 'x\n'))
        same(command(server, 'kv', 'delete', key)[0], 0)
    get(server, '/v1/kv/30?keys', 404)
    put(server, '/v1/catalog/register',
        {'Node': '30', 'Address': '10.0.0.30', 'Service': {'ID': '30-a', 'Service': '30'}})
    status, text = command(server, 'services', 'deregister', '-id=30-a')
    assert status == 1 and '{"Node":"30","ServiceID":"30-a"}' in text, text


class Gateway:
    """Answers `true` to one request, and keeps what it was asked."""

    def __enter__(self):
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.port = self.listener.getsockname()[1]
        self.asked = ''
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()
        return self

    def serve(self):
        connection, _ = self.listener.accept()
        with connection:
            while '\r\n\r\n' not in self.asked:
                self.asked += connection.recv(4096).decode()
            connection.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue')

    def __exit__(self, *_):
        self.thread.join(10)
        self.listener.close()


def rule_31_the_command_line_goes_through_gateways_and_proxies(server):
    words = ('kv', 'delete', 'k')
    with Gateway() as g:
        same(command(server, *words, address=f'http://127.0.0.1:{g.port}/team-b/consul/', CONSUL_HTTP_AUTH='a:b')[0], 0)
    assert g.asked.startswith('DELETE /team-b/consul/v1/kv/k'), g.asked
    assert 'Authorization: Basic YTpi\r\n' in g.asked, g.asked
    with Gateway() as g:
        flag = f'-http-addr=http://a%3Ab:c@127.0.0.1:{g.port}/x'
        same(command(server, 'kv', 'delete', flag, 'k')[0], 0)
    assert 'DELETE /x/v1/kv/k' in g.asked and 'Basic YTpiOmM=' in g.asked, g.asked
    with Gateway() as g:
        same(command(server, *words, address='http://gate.invalid/x', HTTP_PROXY=f'http://u:p@127.0.0.1:{g.port}')[0], 0)
    assert g.asked.startswith('DELETE http://gate.invalid:80/x/v1/kv/k'), g.asked
    assert 'Proxy-Authorization: Basic dTpw' in g.asked, g.asked
    with Gateway() as g:  # it answers 200, but is no TLS server behind
        proxy = f'127.0.0.1:{g.port}'
        status, text = command(server, *words, address='https://gate.invalid', HTTPS_PROXY=proxy)
        assert status == 1 and g.asked.startswith('CONNECT gate.invalid:8501 HTTP/1.1'), (text, g.asked)
    same(command(server, *words, HTTP_PROXY='http://proxy.invalid')[0], 0)  # never for loopback addresses


def rule_39_monitoring_reads_what_an_agent_is(server):
    """Not constants: checks by kind, and the metadata of each server."""
    count = {k: int(v) for k, v in get(server, '/v1/agent/self').json['Stats']['agent'].items()}
    put(server, '/v1/agent/check/register', {'Name': '39-alive', 'TTL': '1h'})
    same(int(get(server, '/v1/agent/self').json['Stats']['agent']['check_ttls']), count['check_ttls'] + 1)
    meta = get(server, '/v1/agent/self').json['Meta']
    (leader,) = get(server, '/v1/operator/autopilot/state').json['Servers'].values()
    assert meta and leader['Meta'] == meta, leader
    put(server, '/v1/agent/check/deregister/39-alive')
