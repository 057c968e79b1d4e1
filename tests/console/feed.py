"""The feed: who follows it knows what is so, wherever and however often it had to connect again."""
import contextlib
import http.client
import json
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import quote

from cluster import Agent, World, until
from server import Server

ROOT = '11111111-2222-4333-8444-000000000001'
ACLS = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': ROOT}}}
STATES = ('passing', 'warning', 'critical')


class Reader:
    """What a client of the feed has to do, as docs/reference/feed.md tells it."""

    def __init__(self, query: str, token: str = '') -> None:
        self.query, self.token = query, token
        self.things: dict[tuple[str, ...], dict[str, Any]] = {}
        self.index = self.began = self.resets = self.lines = self.largest = 0
        self.open: list[dict[str, Any]] = []  # lines of a change that is not complete
        self.told: list[int] = []

    def connect(self, address: str, port: int, timeout: float = 10) -> http.client.HTTPResponse:
        self.open = []
        c = http.client.HTTPConnection(address, port, timeout=timeout)
        mark = f'&from={self.index}' if self.index else ''
        c.request('GET', f'/v1/x/feed?{self.query}{mark}', headers={'X-Consul-Token': self.token} if self.token else {})
        r = c.getresponse()
        if r.status != 200:
            raise PermissionError(r.status, r.read())
        return r

    def take(self, line: bytes) -> None:
        self.lines += 1
        self.largest = max(self.largest, len(line))
        said = json.loads(line)
        self.open.append(said)
        if 'Index' not in said:
            return
        assert said['Index'] >= self.index, f'{said["Index"]} after {self.index}'
        if len(self.open) > 1 or len(said) > 1:
            assert said['Index'] > self.index or 'Reset' in self.open[0], f'told twice: {self.open}'
            self.told.append(said['Index'])
        if 'Reset' in self.open[0]:
            self.began = said['Index']
        for one in self.open:
            self.apply(one)
        self.open, self.index = [], said['Index']

    def apply(self, one: dict[str, Any]) -> None:
        one = {k: v for k, v in one.items() if k != 'Index'}
        if 'Reset' in one:
            self.things = {}
            self.resets += 1
        elif one:
            name = tuple(one.get(k, '') for k in ('Kind', 'Service', 'Node', 'ID', 'Key'))
            if one.get('Gone'):
                self.things.pop(name, None)
            else:
                self.things[name] = one

    def read(self, r: http.client.HTTPResponse, done: Callable[[], bool]) -> None:
        """Until that is so, or the stream ends."""
        end = time.monotonic() + 40
        while not done():
            assert time.monotonic() < end, f'after {self.lines} lines, at {self.index}'
            line = r.readline()
            if not line.endswith(b'\n'):
                return
            self.take(line)


def state_of(entry: dict[str, Any]) -> str:
    """Of one instance in /v1/health/service, as docs/reference/feed.md has it."""
    found = {'passing'}
    for check in entry['Checks']:
        status = check['Status']
        if status == 'critical' and check['CheckID'] == 'serfHealth':
            status = 'away'
        elif status == 'critical' and check['CheckID'].startswith(('_service_maintenance:', '_node_maintenance')):
            status = 'maintenance'
        found.add(status)
    return max(found, key=('passing', 'warning', 'critical', 'maintenance', 'away').index)


def health(answer: list[dict[str, Any]]) -> dict[tuple[str, ...], dict[str, Any]]:
    """What /v1/health/service says, as a reader of the feed would have it; without reasons."""
    return {('instance', e['Service']['Service'], e['Node']['Node'], e['Service']['ID'], ''): {
        'Address': e['Service']['Address'] or e['Node']['Address'], 'Port': e['Service']['Port'],
        'Tags': e['Service']['Tags'] or [], 'Meta': e['Service']['Meta'] or {}, 'Weights': e['Service']['Weights'],
        'State': state_of(e)} for e in answer}


def known(reader: Reader) -> dict[tuple[str, ...], dict[str, Any]]:
    return {name: {k: v for k, v in one.items() if k not in ('Kind', 'Service', 'Node', 'ID', 'Why')}
            for name, one in reader.things.items()}


class Writer:
    """Random changes of a few instances on a few nodes, and of keys."""

    def __init__(self, rnd: random.Random) -> None:
        self.rnd = rnd

    def change(self) -> tuple[str, str, Any]:
        rnd, node = self.rnd, f'n{self.rnd.randrange(4)}'
        service, id_ = rnd.choice(('web', 'api')), f'i{rnd.randrange(6)}'
        kind = rnd.randrange(10)
        if kind < 4:
            return 'PUT', '/v1/catalog/register', {
                'Node': node, 'Address': f'10.0.{rnd.randrange(3)}.1',
                'Service': {'Service': service, 'ID': id_, 'Port': rnd.randrange(1, 9), 'Tags': rnd.sample(['a', 'b', 'ü"<'], 2),
                            'Address': rnd.choice(('', '10.9.9.9')), 'Meta': {'v': str(rnd.randrange(3))}},
                'Check': {'CheckID': f'c{id_}', 'Name': 'c', 'ServiceID': id_, 'Status': rnd.choice(STATES), 'Output': 'x\ny'}}
        if kind < 6:
            return 'PUT', '/v1/catalog/register', {
                'Node': node, 'Address': '10.0.0.1', 'Check': {
                    'CheckID': rnd.choice(('serfHealth', '_node_maintenance', 'disk')), 'Name': 'c',
                    'Status': rnd.choice(STATES[::2])}}
        if kind < 8:
            what = rnd.choice(({'ServiceID': id_}, {'CheckID': f'c{id_}'}, {'CheckID': 'disk'}, {'CheckID': '_node_maintenance'}))
            return 'PUT', '/v1/catalog/deregister', {'Node': node, **what}
        if kind == 8 and not rnd.randrange(3):
            return 'PUT', '/v1/catalog/deregister', {'Node': node}
        return rnd.choice(('PUT', 'PUT', 'DELETE')), f'/v1/kv/k/{rnd.randrange(5)}', str(rnd.random())


@contextlib.contextmanager
def cluster(binary: str) -> Iterator[list[Agent]]:
    world = World(binary)
    try:
        agents = [world.agent(f's{i}') for i in range(3)]
        for agent in agents:
            agent.start('-bootstrap-expect=3', join=[a for a in agents if a is not agent])
        until('a leader', lambda: all(a.leader() for a in agents))
        yield agents
    finally:
        world.close()


def follow(reader: Reader, agents: list[Agent], rnd: random.Random, ends: Callable[[], int], errors: list[str]) -> None:
    """Break off at random, and go on at another server, until all up to ends() is known."""
    try:
        while not 0 < ends() <= reader.index:
            try:
                r = reader.connect(rnd.choice(agents).ip, 8500)
            except (OSError, http.client.HTTPException):
                time.sleep(0.05)
                continue
            last = reader.lines + rnd.choice((0, 1, 3, 10, 50, 200))
            with contextlib.suppress(OSError, http.client.HTTPException):
                reader.read(r, lambda last=last: reader.lines >= last or 0 < ends() <= reader.index)  # type: ignore[misc]
            r.close()
    except (AssertionError, ValueError, LookupError, PermissionError) as e:
        errors.append(f'{reader.query}: {type(e).__name__}: {e}')


def differs(a: dict[Any, Any], b: dict[Any, Any]) -> dict[Any, Any]:
    return {k: (a.get(k), b.get(k)) for k in a | b if a.get(k) != b.get(k)}


def same_changes(a: Reader, b: Reader, seed: int) -> None:
    """Two who follow the same were told the same changes, one by one, since both had begun."""
    begun = max(a.began, b.began)
    told = [[i for i in r.told if i > begun] for r in (a, b)]
    assert told[0] == told[1] and len(told[0]) > 20, f'seed {seed}: {begun}: {told}'


def test_follows_through_breaks(binary: str) -> None:
    """readers that break off at random and go on at other servers know what the servers answer"""
    seed = int(os.environ.get('SEED') or random.randrange(1 << 30))
    rnd, errors, end = random.Random(seed), [], [0]  # type: ignore[var-annotated]
    with cluster(binary) as agents:
        readers = [Reader(q) for q in ('service=web', 'service=api', 'service=WEB', '', 'key=k/', 'service=web&key=k/1')]
        threads = [threading.Thread(target=follow, args=(r, agents, random.Random(rnd.random()), lambda: end[0], errors))
                   for r in readers]
        for t in threads:
            t.start()
        writer = Writer(rnd)
        for i in range(600):
            method, path, body = writer.change()
            rnd.choice(agents).call(method, path, body if isinstance(body, str) else json.dumps(body))
            if i % 200 == 100:
                time.sleep(0.3)
        agents[0].put('k/last', 'x')
        agents[0].call('PUT', '/v1/catalog/register', json.dumps({'Node': 'last', 'Address': '10.0.0.1'}))
        row = agents[0].json('/v1/catalog/nodes?filter=' + quote('Node == "last"'))
        assert row
        end[0] = row[0]['ModifyIndex']
        for t in threads:
            t.join(60)
        assert not errors, f'seed {seed}: {errors}'
        assert not any(t.is_alive() for t in threads), f'seed {seed}: {[r.index for r in readers]}, not {end}'
        for reader, service in zip(readers, ('web', 'api', 'web'), strict=False):
            want = health(agents[1].json(f'/v1/health/service/{service}') or [])
            assert known(reader) == want, f'seed {seed}: {service}: {differs(known(reader), want)}'
        everything = {k: v for k, v in known(readers[3]).items() if k[0] == 'instance' and k[1] in ('web', 'api')}
        assert everything == known(readers[0]) | known(readers[1]), f'seed {seed}'
        keys = {e['Key']: e['Value'] for e in agents[2].json('/v1/kv/k/?recurse') or []}
        assert {k[4]: v['Value'] for k, v in readers[4].things.items()} == keys, f'seed {seed}'
        same_changes(readers[0], readers[2], seed)


class Place:
    """One server, and what a test does with it."""

    def __init__(self, server: Server, token: str = '') -> None:
        self.server, self.token = server, token

    def call(self, method: str, path: str, body: Any = None) -> Any:
        mark = f'{"&" if "?" in path else "?"}token={self.token}' if self.token else ''
        status, text, _ = self.server.call(method, path + mark, body)
        assert status == 200, (method, path, status, text)
        return json.loads(text) if text else None

    def instance(self, service: str, id_: str, status: str = 'passing', node: str = 'n1') -> None:
        self.call('PUT', '/v1/catalog/register', {
            'Node': node, 'Address': '10.0.0.1', 'Service': {'Service': service, 'ID': id_, 'Port': 80, 'Tags': ['v1', 'http']},
            'Check': {'CheckID': f'c-{id_}', 'Name': 'c', 'ServiceID': id_, 'Status': status, 'Output': 'it says so'}})

    def connect(self, reader: Reader, timeout: float = 10) -> http.client.HTTPResponse:
        return reader.connect('127.0.0.1', self.server.http_port, timeout)

    def names(self, reader: Reader) -> set[str]:
        return {k[3] or k[2] or k[4] for k in reader.things}


def test_one_of_many(binary: str) -> None:
    """a change of one instance among 2,000 costs a reader at most 500 bytes"""
    with Server(binary) as server:
        place, reader = Place(server), Reader('service=web')
        for i in range(0, 2000, 50):
            place.call('PUT', '/v1/txn', [{'Service': {'Verb': 'set', 'Node': 'node1', 'Service': {
                'Service': 'web', 'ID': f'web-{n}', 'Port': 80, 'Tags': ['v1', 'http'], 'Meta': {'version': '1.2.3'}}}}
                for n in range(i, i + 50)])
        r = place.connect(reader)
        reader.read(r, lambda: len(reader.things) == 2000)
        before, reader.largest = reader.lines, 0
        place.instance('web', 'web-77', 'critical', 'node1')
        reader.read(r, lambda: len(reader.told) > 1)
        until('readers are counted', lambda: place.call('GET', '/v1/x/list/readers?service=web')['Total'] == 1)
        one = reader.things['instance', 'web', 'node1', 'web-77', '']
        assert one['State'] == 'critical' and one['Why'] == 'it says so', one
        assert reader.largest <= 500 and reader.lines - before <= 3, (reader.largest, reader.lines - before)


def test_rights(binary: str) -> None:
    """what a token may not see is never told, and a stream ends when the rights of its token change"""
    with Server(binary, ACLS) as server:
        place = Place(server, ROOT)
        for name in ('web', 'api', 'secret'):
            place.instance(name, f'{name}-1')
        rules = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
        policy = place.call('PUT', '/v1/acl/policy', {'Name': 'p', 'Rules': rules})['ID']
        token = place.call('PUT', '/v1/acl/token', {'Policies': [{'Name': 'p'}]})
        reader, anybody = Reader('', token['SecretID']), Reader('')
        for wrong in (anybody, Reader('service=api', token['SecretID']), Reader('key=', token['SecretID'])):
            try:
                place.connect(wrong)
            except PermissionError as e:
                assert e.args[0] == 403, e.args
            else:
                raise AssertionError(f'{wrong.query} is told without rights')
        r = place.connect(reader)
        place.instance('secret', 'secret-2')
        place.instance('web', 'web-2')
        reader.read(r, lambda: 'web-2' in place.names(reader))
        assert place.names(reader) == {'n1', 'node1', 'web-1', 'web-2'}, place.names(reader)
        place.call('PUT', f'/v1/acl/policy/{policy}', {'Name': 'p', 'Rules': rules + ' service "api" { policy = "read" }'})
        with contextlib.suppress(http.client.HTTPException, OSError):
            reader.read(r, lambda: False)  # to its end
        resets = reader.resets
        reader.read(place.connect(reader), lambda: reader.resets > resets and not reader.open)
        assert place.names(reader) == {'n1', 'node1', 'web-1', 'web-2', 'api-1'}, place.names(reader)
        r = place.connect(reader)
        place.call('DELETE', f'/v1/acl/token/{token["AccessorID"]}')
        with contextlib.suppress(http.client.HTTPException, OSError):
            reader.read(r, lambda: False)
        try:
            place.connect(reader)
        except PermissionError as e:
            assert e.args[0] == 403, e.args
        else:
            raise AssertionError('a token that is gone is told something')


def test_slow(binary: str) -> None:
    """a reader that is too slow begins anew, and then knows what is so"""
    with Server(binary) as server:
        place, reader = Place(server), Reader('key=')
        r = place.connect(reader)
        reader.read(r, lambda: reader.index > 0)
        for i in range(120):
            assert server.call('PUT', f'/v1/kv/k{i % 4}', f'{i:04}' * 100000)[0] == 200
        place.call('PUT', '/v1/kv/last', 'x')
        reader.read(r, lambda: 'last' in place.names(reader))
        keys = {e['Key']: e['Value'] for e in place.call('GET', '/v1/kv/?recurse')}
        assert {k[4]: v['Value'] for k, v in reader.things.items()} == keys
        assert reader.resets > 1 and len(reader.told) < 100, (reader.resets, len(reader.told))


def test_come_back_at_once(binary: str) -> None:
    """readers that come back together, each with its own mark, are told what each has missed"""
    with Server(binary) as server:
        place, first = Place(server), Reader('service=web')
        r = place.connect(first)
        first.read(r, lambda: first.index > 0)
        for i in range(60):
            place.instance('web', f'web-{i % 7}', STATES[i % 3])
            place.instance('api', 'api-1', STATES[i % 2])
        place.instance('web', 'last')
        first.read(r, lambda: 'last' in place.names(first))
        r.close()
        time.sleep(3)  # until nobody holds anything of it in memory
        told = first.told
        readers = [Reader('service=web') for _ in range(5 * len(told))]
        for i, reader in enumerate(readers):
            reader.index = told[i * 17 % len(told)]
        marks = [reader.index for reader in readers]
        answers = [place.connect(reader) for reader in readers]
        place.instance('web', 'later')
        for reader, mark, answer in zip(readers, marks, answers, strict=True):
            reader.read(answer, lambda reader=reader: 'later' in place.names(reader))  # type: ignore[misc]
            assert reader.resets == 0 and reader.told[:-1] == [i for i in told if i > mark], (mark, reader.told, told)


def test_without_history(binary: str) -> None:
    """without history each change brings everything anew"""
    with Server(binary, {'history': {'max_size': 0}}) as server:
        place, reader = Place(server), Reader('service=web')
        place.instance('web', 'web-1')
        r = place.connect(reader)
        reader.read(r, lambda: 'web-1' in place.names(reader))
        place.instance('web', 'web-2')
        reader.read(r, lambda: 'web-2' in place.names(reader))
        place.call('PUT', '/v1/catalog/deregister', {'Node': 'n1', 'ServiceID': 'web-1'})
        reader.read(r, lambda: 'web-1' not in place.names(reader) and reader.resets > 2)
        assert place.names(reader) == {'web-2'} and reader.resets == 3, (place.names(reader), reader.resets)


def test_restore(binary: str) -> None:
    """a restored snapshot brings everything anew, also to who comes from after it"""
    with Server(binary) as server:
        place, reader = Place(server), Reader('service=web')
        place.instance('web', 'web-1')
        _, archive, _ = server.call('GET', '/v1/snapshot?history')
        place.call('PUT', '/v1/catalog/deregister', {'Node': 'n1', 'ServiceID': 'web-1'})
        place.instance('web', 'web-2')
        r = place.connect(reader)
        reader.read(r, lambda: 'web-2' in place.names(reader))
        status, text, _ = server.call('PUT', '/v1/snapshot', archive)
        assert status == 200, text
        reader.read(r, lambda: place.names(reader) == {'web-1', 'web-2'})
        assert reader.resets == 2, reader.resets
        other = Reader('service=web')
        other.index = reader.index + 1000000
        r = place.connect(other)
        line = r.readline()
        assert json.loads(line) == {'Reset': True}, line


def test_crowd_of_a_node(binary: str) -> None:
    """a node that goes with all that is on it takes it out of the feed"""
    with Server(binary) as server:
        place, reader = Place(server), Reader('')
        place.call('PUT', '/v1/catalog/register', {'Node': 'big', 'Address': '10.0.0.1'})
        for i in range(0, 1500, 50):
            place.call('PUT', '/v1/txn', [{'Service': {'Verb': 'set', 'Node': 'big', 'Service': {
                'Service': 'web', 'ID': f'web-{n}', 'Port': 80}}} for n in range(i, i + 50)])
        r = place.connect(reader)
        reader.read(r, lambda: len(reader.things) >= 1500)
        place.call('PUT', '/v1/catalog/register', {'Node': 'big', 'Address': '10.0.0.1', 'Check': {
            'CheckID': 'serfHealth', 'Name': 'x', 'Status': 'critical'}})
        reader.read(r, lambda: all(v['State'] == 'away' for k, v in reader.things.items() if k[1] == 'web'))
        place.call('PUT', '/v1/catalog/deregister', {'Node': 'big'})
        reader.read(r, lambda: not any(k[1] == 'web' or k[2] == 'big' for k in reader.things))
        assert reader.resets == 1


def test_command(binary: str) -> None:
    """rollcall feed goes on where it was when the server is back"""
    with Server(binary) as server:
        place, reader = Place(server), Reader('')
        place.instance('web', 'web-1')
        with subprocess.Popen([server.binary, 'feed', f'-http-addr=127.0.0.1:{server.http_port}', 'web'],
                              stdout=subprocess.PIPE) as command:
            assert command.stdout
            try:
                while 'web-1' not in place.names(reader):
                    reader.take(command.stdout.readline())
                server.stop()
                server.start()
                place.instance('web', 'web-2')
                while 'web-2' not in place.names(reader):
                    reader.take(command.stdout.readline())
            finally:
                command.kill()
        assert place.names(reader) == {'web-1', 'web-2'} and reader.resets == 1, (place.names(reader), reader.resets)


def test_browsers(binary: str) -> None:
    """server-sent events have ids, with which a browser goes on"""
    with Server(binary) as server:
        place = Place(server)
        place.instance('web', 'web-1')

        def events(last: str, until_id: int) -> list[tuple[str, dict[str, Any]]]:
            c = http.client.HTTPConnection('127.0.0.1', server.http_port, timeout=10)
            c.request('GET', '/v1/x/feed?service=web&from=1', headers={'Accept': 'text/event-stream', 'Last-Event-ID': last})
            r = c.getresponse()
            assert r.getheader('Content-Type') == 'text/event-stream'
            found: list[tuple[str, dict[str, Any]]] = []
            data: dict[str, Any] = {}
            id_ = ''
            while not found or int(found[-1][0] or 0) < until_id:
                name, _, value = r.readline().decode().rstrip('\n').partition(': ')
                data = json.loads(value) if name == 'data' else data
                id_ = value if name == 'id' else id_
                if not name:
                    found.append((id_, data))
            c.close()
            return found

        index = place.call('GET', '/v1/catalog/service/web')[0]['ModifyIndex']
        first = events('', index)
        place.instance('web', 'web-2')
        later = place.call('GET', '/v1/catalog/service/web')[1]['ModifyIndex']
        told = [data for _, data in events(first[-1][0], later) if 'ID' in data]
        assert [d['ID'] for d in told] == ['web-2'], told


TESTS = [test_follows_through_breaks, test_one_of_many, test_rights, test_slow, test_come_back_at_once, test_without_history, test_restore,
         test_crowd_of_a_node, test_command, test_browsers]
