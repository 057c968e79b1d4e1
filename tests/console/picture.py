"""The live picture: who needs somebody, lists, search. One server with a small shop on it."""
import calendar
import json
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import quote

from server import Server

ACLS = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': 'root'}}}


def get(server: Server, path: str, expect: int = 200) -> Any:
    status, body, _ = server.call('GET', path)
    assert status == expect, (path, status, body)
    return json.loads(body) if status == 200 else body.decode()


def register(server: Server, service: str, n: int, status: str = 'passing', output: str = '', node: str = '',
             **more: Any) -> None:
    where = node or f'node-{n}'
    body = {'Node': where, 'Address': f'10.0.0.{n}',
            'Service': {'Service': service, 'ID': f'{service}-{n}', 'Port': 8000 + n, **more},
            'Check': {'CheckID': f'{service}-{n}:ready', 'Name': 'ready', 'ServiceID': f'{service}-{n}',
                      'Status': status, 'Output': output}}
    told = server.call('PUT', '/v1/catalog/register', body)
    assert told[0] == 200, told


def shop(server: Server) -> None:
    for n in (1, 2, 3):
        register(server, 'web', n, Tags=['v2'], Meta={'owner': 'storefront'})
    register(server, 'ledger', 1, 'critical', 'HTTP GET http://10.0.0.1/: 503 Unavailable Output: no disk\nmore',
             Meta={'owner': 'money', 'notes': 'notes/ledger'})
    register(server, 'ledger', 2, 'critical', 'timeout')
    register(server, 'mail', 3, 'warning', 'the queue is long')


def named(rows: list[dict[str, Any]], key: str = 'Service') -> list[Any]:
    return [row[key] for row in rows]


def overview(binary: str) -> None:
    """the overview has who needs somebody first, with the reason, and counts the rest"""
    with Server(binary, {'history': {'max_size': 1 << 28}}) as server:
        shop(server)
        o = get(server, '/v1/x/overview')
        assert named(o['Needs']) == ['ledger', 'mail'] and o['NeedsTotal'] == 2, o
        ledger = o['Needs'][0]
        assert (ledger['State'], ledger['Healthy'], ledger['Total'], ledger['Marks']) == ('critical', 0, 2, '22')
        assert ledger['Why'] == '503 Unavailable Output: no disk' and ledger['Owner'] == 'money', ledger
        assert ledger['Notes'] == 'notes/ledger' and ledger['Since'].endswith('Z'), ledger
        assert (o['Services'], o['Instances']) == (4, 7), o     # with "consul"
        assert o['Roll'] == [['ledger', 2, 0, 2], ['mail', 1, 1, 1], ['consul', 0, 1, 1], ['web', 0, 3, 3]], o['Roll']
        register(server, 'ledger', 1)
        register(server, 'ledger', 2)
        register(server, 'mail', 3)
        o = get(server, '/v1/x/overview')
        assert o['Needs'] == [] and o['NeedsTotal'] == 0, o
        assert o['Last']['Service'] == 'mail' and o['Last']['Ended'], o
        for turn in range(5):
            register(server, 'web', 2, 'passing' if turn % 2 else 'critical', 'reset')
        register(server, 'web', 2)
        web = get(server, '/v1/x/overview')['Needs'][0]
        assert (web['Service'], web['Flaps'], web['State'], web['Healthy']) == ('web', 6, 'warning', 3), web
        assert 'flapping: 6 status changes in 10 minutes' in web['Why'], web


def causes(binary: str) -> None:
    """what failed first, and is read by what failed later, comes before it, and is called its cause"""
    with Server(binary) as server:
        shop(server)
        register(server, 'cart', 1, Address='127.0.0.1')        # from there this test asks
        get(server, '/v1/health/service/ledger')
        register(server, 'cart', 1, 'critical', 'no ledger', Address='127.0.0.1')
        needs = get(server, '/v1/x/overview')['Needs']
        assert [(n['Service'], n['Cause']) for n in needs] == [
            ('ledger', None), ('cart', {'Service': 'ledger'}), ('mail', None)], needs
        assert (needs[0]['Readers'], needs[0]['ReaderNames']) == (1, ['cart']) and needs[0]['LastRead'], needs[0]
        cart = get(server, '/v1/x/service/cart')
        assert [(r['Service'], r['State'], r['Why']) for r in cart['Reads']] == [
            ('ledger', 'critical', '503 Unavailable Output: no disk')], cart


def waits(binary: str) -> None:
    """who waits for the overview is told of a change, also where no history is kept"""
    with Server(binary, {'history': {'max_size': 0}}) as server:
        shop(server)
        _, _, headers = server.call('GET', '/v1/x/overview')
        index = int(headers['X-Consul-Index'])
        server.call('PUT', '/v1/kv/a', b'b')
        assert int(server.call('GET', '/v1/x/overview')[2]['X-Consul-Index']) == index
        register(server, 'web', 1, 'critical', 'gone')
        later = server.call('GET', f'/v1/x/overview?index={index}&wait=10s')
        assert int(later[2]['X-Consul-Index']) > index, later[2]
        assert ['web', 2, 2, 3] in json.loads(later[1])['Roll'], later[1]


def lists(binary: str) -> None:
    """every list is searched, sorted and cut by the server, and says what it cannot do"""
    with Server(binary) as server:
        shop(server)
        for n in range(4, 14):
            register(server, 'web', n, node='big')
        rows = get(server, '/v1/x/list/services?sort=-Total')
        assert rows['Total'] == 4 and named(rows['Rows'])[0] == 'web', rows
        assert named(get(server, '/v1/x/list/services?state=bad')['Rows']) == ['ledger', 'mail']
        assert named(get(server, '/v1/x/list/services?q=MONEY')['Rows']) == ['ledger']
        assert named(get(server, '/v1/x/list/services?q=-l%20-consul')['Rows']) == ['web']
        rows = get(server, '/v1/x/list/instances?service=web&sort=ID&offset=8&limit=3')
        assert rows['Total'] == 13 and named(rows['Rows'], 'ID') == ['web-9', 'web-10', 'web-11'], rows
        assert rows['Rows'][0]['Address'] == '10.0.0.13:8009', rows['Rows'][0]     # its node's last one
        assert named(get(server, '/v1/x/list/instances?q=v2&sort=-ID')['Rows'], 'ID') == ['web-3', 'web-2', 'web-1']
        rows = get(server, '/v1/x/list/instances?node=node-1')
        assert named(rows['Rows'], 'ID') == ['ledger-1', 'web-1'], rows             # the worst first
        nodes = get(server, '/v1/x/list/nodes')['Rows']
        assert (nodes[0]['Failing'], nodes[0]['Instances'], nodes[0]['Marks']) == (1, 2, '20'), nodes
        assert {n['Node']: n['Instances'] for n in nodes}['big'] == 10, nodes
        for kind, fields in (('services', 'Service State Healthy Total Since Why Owner Readers LastRead Routes'),
                             ('instances', 'ID Service Node Address Zone State Since Why Weight'),
                             ('nodes', 'Node Address Zone State Instances Failing Why Kind Version Since'),
                             ('routes', 'Order Path Service Auth Changed Conflict Methods Healthy'),
                             ('sessions', 'Key Name Node ID TTL')):
            for field in fields.split():    # a click on the head of its column
                assert 'Rows' in get(server, f'/v1/x/list/{kind}?sort=-{field}'), field
        for bad, named_ in (('services?sort=Colour', 'Service, State'), ('nodes?limit=many', 'limit'),
                            ('nodes?limit=1001', '1000'), ('nodes?offset=-1', 'offset')):
            assert named_ in get(server, f'/v1/x/list/{bad}', 400), bad
        assert 'instances' in get(server, '/v1/x/list/wishes', 404)
        assert get(server, '/v1/x/list/tokens', 401) == 'ACL support disabled'


def one_service(binary: str) -> None:
    """a service is found in any case of letters; one that is not there is 404"""
    with Server(binary) as server:
        shop(server)
        assert get(server, '/v1/x/service/WEB')['Healthy'] == 3
        assert 'nobody' in get(server, '/v1/x/service/nobody', 404)


def routes_and_locks(binary: str) -> None:
    """routes say who answers and what is in conflict; sessions what they hold"""
    with Server(binary) as server:
        shop(server)
        for service in ('web', 'ledger'):
            told = server.call('PUT', f'/v1/kv/routes/{service}/files', b'GET /files/*')
            assert told[0] == 200, told
        server.call('PUT', '/v1/kv/routes/web/home', b'GET /')
        rows = get(server, '/v1/x/list/routes')['Rows']
        assert [r['Order'] for r in rows] == [1, 2, 3], rows
        by_id = {(r['Service'], r['ID']): r for r in rows}
        assert by_id['ledger', 'files']['Conflict'] and not by_id['web', 'home']['Conflict'], rows
        assert by_id['ledger', 'files']['State'] == 'critical' and by_id['web', 'home']['Healthy'] == 3, rows
        assert {r['By'] for r in rows} == {'127.0.0.1'}, rows
        assert get(server, '/v1/x/list/routes?q=conflict&service=web')['Total'] == 1
        session = json.loads(server.call('PUT', '/v1/session/create', {'Name': 'leader-of-web'})[1])['ID']
        json.loads(server.call('PUT', '/v1/session/create', {'Name': 'idle'})[1])
        server.call('PUT', f'/v1/kv/locks/web?acquire={session}', b'me')
        rows = get(server, '/v1/x/list/sessions')['Rows']
        assert [(r['Key'], r['Name'], r['ID']) for r in rows] == [('locks/web', 'leader-of-web', session)], rows
        assert named(get(server, '/v1/x/list/sessions?all')['Rows'], 'Name') == ['idle', 'leader-of-web']


def search(binary: str) -> None:
    """search finds services, nodes, instances, keys and routes, the closest first"""
    with Server(binary) as server:
        shop(server)
        server.call('PUT', '/v1/kv/app/web/colour', b'green')
        server.call('PUT', '/v1/kv/routes/web/home', b'GET /web/home')
        found = get(server, '/v1/x/search?q=web')
        assert found[0] == {'Kind': 'service', 'Name': 'web', 'Detail': '3 of 3 instances healthy', 'State': 'passing',
                            'Go': ['service', 'web']}, found[0]
        assert {h['Kind'] for h in found} == {'service', 'instance', 'key', 'route'}, found
        assert get(server, '/v1/x/search?q=10.0.0.2')[0]['Go'] == ['node', 'node-2']
        assert get(server, '/v1/x/search?q=') == [] and get(server, '/v1/x/search?q=zebra') == []


def change(server: Server, rng: random.Random) -> None:
    """Something that may or may not matter to anybody's health."""
    node, service, n = f'n{rng.randrange(4)}', rng.choice(('web', 'db', 'mail')), rng.randrange(3)
    what, one = rng.randrange(10), f'{service}{n}'
    body: dict[str, Any] = {'Node': node, 'Address': '10.0.0.1'}
    if what < 6:
        # a check may say the same in other words
        body |= {'Service': {'Service': service, 'ID': one, 'Port': n, 'Meta': {'owner': rng.choice('ab')}},
                 'Check': {'CheckID': f'{one}{rng.randrange(2)}', 'ServiceID': one, 'Output': rng.choice('xyz'),
                           'Status': rng.choice(('passing', 'passing', 'warning', 'critical'))}}
    elif what < 8:
        body |= {'Check': {'CheckID': rng.choice(('serfHealth', 'disk', '_node_maintenance')),
                           'Status': rng.choice(('passing', 'passing', 'critical'))}}
    else:
        server.call('PUT', '/v1/catalog/deregister', {
            'Node': node, **rng.choice(({'ServiceID': one}, {'CheckID': f'{one}0'}, {'CheckID': 'disk'}, {}))})
        return
    assert server.call('PUT', '/v1/catalog/register', body)[0] == 200


def told(server: Server, path: str) -> Any:
    status, body, _ = server.call('GET', path)
    return settled(json.loads(body)) if status == 200 else (status, body)


def the_past(binary: str) -> None:
    """a moment of the past is answered as it was then, from wherever one comes"""
    seed = int(os.environ.get('SEED') or random.randrange(1 << 30))
    rng = random.Random(seed)
    paths = ['/v1/x/overview', '/v1/x/list/services', '/v1/x/list/nodes', '/v1/x/list/instances?service=web',
             '/v1/x/service/web']
    with Server(binary, {'history': {'max_size': 1 << 28}}) as server:
        moments = []
        for step in range(80):
            change(server, rng)
            server.call('PUT', '/v1/kv/step', str(step).encode())
            index = int(server.call('GET', '/v1/kv/step')[2]['X-Consul-Index'])
            moments.append((index, [told(server, p) for p in paths]))
            if step % 10 == 9:
                get(server, '/v1/x/tape')
            for index, then in rng.sample(moments, min(2, len(moments))):
                for path, was in rng.sample(list(zip(paths, then, strict=True)), 2):
                    now = told(server, f'{path}{"&" if "?" in path else "?"}at={index}')
                    assert now == was, (f'seed {seed}', path, index, now, was)


def stamp(seconds: float) -> str:
    return time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds)) + f'.{int(seconds % 1 * 1000):03d}Z'


def over_time(binary: str) -> None:
    """the tape, the lanes and the steps through time tell when what was wrong"""
    with Server(binary, {'history': {'max_size': 1 << 28}}) as server:
        shop(server)
        time.sleep(0.3)
        marks = [time.time()]
        time.sleep(0.05)
        for what in (lambda: register(server, 'web', 1, 'critical', 'no memory'),
                     lambda: register(server, 'web', 2, 'warning', 'slow'),
                     lambda: register(server, 'web', 1, 'critical', 'still none'),   # no change of health
                     lambda: server.call('PUT', '/v1/catalog/register', {
                         'Node': 'node-3', 'Address': '10.0.0.3', 'Check': {'CheckID': 'disk', 'Status': 'critical'}}),
                     lambda: register(server, 'web', 1, 'passing', 'fine again'),
                     lambda: server.call('PUT', '/v1/catalog/deregister', {'Node': 'node-3'})):
            what()
            time.sleep(0.2)
            marks.append(time.time())
            time.sleep(0.05)

        def tape(a: int, b: int, **more: str) -> tuple[list[int], list[int]]:
            asked = ''.join(f'&{k}={v}' for k, v in more.items())
            t = get(server, f'/v1/x/tape?from={stamp(marks[a])}&to={stamp(marks[b])}&n=1{asked}')
            return t['Critical'], t['Warning']
        # ledger has two that fail, mail one with a warning on node 3, all the time
        assert tape(0, 1) == ([3], [1]), tape(0, 1)
        assert tape(1, 2) == ([3], [2]), tape(1, 2)
        assert tape(3, 4) == ([5], [1]), tape(3, 4)             # web-3 and mail-3 with their node
        assert tape(1, 2, service='web') == ([1], [1])
        parts = get(server, f'/v1/x/tape?from={stamp(marks[0])}&to={stamp(marks[6])}&n=200')['Critical']
        assert len(parts) == 200 and parts[0] in (2, 3) and max(parts) == 5 and parts[-1] == 2, parts

        rows = get(server, f'/v1/x/list/instances?service=web&sort=ID&from={stamp(marks[0])}')['Rows']
        assert [(h[1], h[2]) for h in rows[0]['History']] == [(0, ''), (2, 'no memory'), (0, 'fine again')], rows
        assert [(h[1], h[2]) for h in rows[1]['History']] == [(0, ''), (1, 'slow')], rows
        assert get(server, '/v1/x/list/instances?service=web&from=x', 400)

        def step(way: int, start: float) -> float:
            t = get(server, f'/v1/x/change?dir={way}&from={stamp(start)}&service=web')['Time']
            return calendar.timegm(time.strptime(t[:19], '%Y-%m-%dT%H:%M:%S')) if t else 0
        end = time.time() + 2
        assert int(marks[4]) <= step(-1, end) <= marks[5], (marks, step(-1, end))
        assert int(marks[0]) <= step(1, marks[0] - 1.1) <= marks[1], (marks, step(1, marks[0] - 1.1))
        assert step(1, end) == 0
        get(server, '/v1/x/change?dir=2', 400)


def settled(answer: Any) -> Any:
    """But for what is known of now only, and what changes as time goes by."""
    if isinstance(answer, list):
        return [settled(v) for v in answer]
    if isinstance(answer, dict):
        return {k: settled(v) for k, v in answer.items()
                if k not in ('Figures', 'Last', 'LastRead', 'ReaderNames', 'Readers', 'Reads', 'Tidy', 'Time')}
    return answer


def who_may_see(binary: str) -> None:
    """what a caller may not see is neither shown nor counted"""
    with Server(binary, ACLS) as server:
        def ask(token: str, method: str, path: str, body: Any = None) -> Any:
            status, text, _ = server.call(method, f'{path}{"&" if "?" in path else "?"}token={token}', body)
            assert status == 200, (path, status, text)
            return json.loads(text)
        end = time.monotonic() + 10
        while server.call('GET', '/v1/acl/tokens?token=root')[0] != 200 and time.monotonic() < end:
            time.sleep(0.05)
        for service, n, status in (('web', 1, 'passing'), ('web', 2, 'critical'), ('ledger', 1, 'critical')):
            ask('root', 'PUT', '/v1/catalog/register', {
                'Node': f'node-{n}', 'Address': '10.0.0.1', 'Service': {'Service': service, 'ID': f'{service}{n}'},
                'Check': {'CheckID': f'{service}{n}', 'ServiceID': f'{service}{n}', 'Status': status}})
        rules = 'service "web" { policy = "read" } node "node-1" { policy = "read" }'
        ask('root', 'PUT', '/v1/acl/policy', {'Name': 'some', 'Rules': rules})
        token = ask('root', 'PUT', '/v1/acl/token', {'Policies': [{'Name': 'some'}], 'Description': 'little'})
        few = token['SecretID']
        o = ask(few, 'GET', '/v1/x/overview')
        assert (o['Services'], o['Instances'], o['Needs'], o['Roll']) == (1, 1, [], [['web', 0, 1, 1]]), o
        assert ask(few, 'GET', '/v1/x/list/services')['Total'] == 1
        assert ask(few, 'GET', '/v1/x/list/instances')['Total'] == 1
        assert ask(few, 'GET', '/v1/x/list/nodes')['Rows'][0]['Instances'] == 1
        assert [h['Name'] for h in ask(few, 'GET', '/v1/x/search?q=e')] == ['web', 'node-1', 'web1']
        assert server.call('GET', f'/v1/x/service/ledger?token={few}')[0] == 404
        assert server.call('GET', f'/v1/x/list/tokens?token={few}')[0] == 403
        assert ask('root', 'GET', '/v1/x/overview')['Instances'] == 4
        rows = ask('root', 'GET', f'/v1/x/list/tokens?q={quote("little")}')['Rows']
        assert [(r['AccessorID'], r['May']) for r in rows] == [(token['AccessorID'], 'some')], rows
        assert few not in json.dumps(rows) and rows[0]['LastUsed'], rows
        assert ask('root', 'GET', '/v1/x/list/tokens?sort=-LastUsed')['Rows'][0]['LastUsed'], 'the one that asks'
        policies = ask('root', 'GET', '/v1/x/list/policies')['Rows']
        assert {p['Name']: p['Tokens'] for p in policies}['some'] == 1, policies


def gateways_wait(binary: str) -> None:
    """how soon gateways know of a change is measured"""
    with Server(binary) as server, ThreadPoolExecutor() as pool:
        register(server, 'web', 1, Meta={'route-home': '/'})
        assert get(server, '/v1/x/overview')['Figures']['ChangeToGatewayP99Ms'] is None
        index = server.call('GET', '/v1/routes/render/nginx')[2]['X-Consul-Index']
        waits = pool.submit(server.call, 'GET', f'/v1/routes/render/nginx?index={index}&wait=20s')
        time.sleep(0.2)
        register(server, 'web', 2, Meta={'route-home': '/'})
        assert int(waits.result()[2]['X-Consul-Index']) > int(index)
        assert 0 < get(server, '/v1/x/overview')['Figures']['ChangeToGatewayP99Ms'] < 10000


TESTS = [overview, causes, waits, lists, one_service, routes_and_locks, gateways_wait, search, the_past, over_time, who_may_see]
