"""Why it is so: explain finds planted causes, and says what answers really hold."""
import contextlib
import datetime
import json
import os
import random
import re
import signal
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import quote

from cluster import World, form
from server import Server

ROOT = '11111111-2222-4333-8444-000000000001'
ACLS = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': ROOT}}}
HISTORY = {'history': {'max_size': 1 << 26}}


class Place:
    """A server, and short words for what a test does with it."""

    def __init__(self, server: Server, token: str = '') -> None:
        self.server, self.token = server, token

    def call(self, method: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, bytes, dict[str, str]]:
        secret = self.token if token is None else token
        mark = f'{"&" if "?" in path else "?"}token={secret}' if secret else ''
        status, text, headers = self.server.call(method, path + mark, body)
        return status, text, headers

    def get(self, path: str) -> Any:
        status, text, _ = self.call('GET', path)
        assert status == 200, (path, status, text)
        return json.loads(text)

    def put(self, path: str, body: Any = None) -> Any:
        status, text, _ = self.call('PUT', path, body)
        assert status == 200, (path, body, status, text)
        return json.loads(text) if text else None

    def instance(self, id_: str, node: str = 'n1', status: str = 'passing', **more: Any) -> None:
        check = {'CheckID': f'c-{id_}', 'Name': 'Ready', 'ServiceID': id_, 'Status': status, 'Output': 'no disk\nleft'}
        self.put('/v1/catalog/register', {
            'Node': node, 'Address': f'10.0.0.{node[1:] or 9}', 'SkipNodeUpdate': False,
            'Service': {'Service': 'web', 'ID': id_, 'Port': 80, **more}, 'Checks': [check]})

    def rollcall(self, *args: str, token: str = '', status: int = 0) -> str:
        done = subprocess.run([self.server.binary, *args], capture_output=True, text=True, timeout=30, check=False,
                              env={'PATH': os.environ['PATH'], 'CONSUL_HTTP_TOKEN': token or self.token,
                                   'CONSUL_HTTP_ADDR': f'127.0.0.1:{self.server.http_port}'})
        assert done.returncode == status, (args, done.returncode, done.stdout, done.stderr)
        return done.stdout + done.stderr


@contextlib.contextmanager
def place(binary: str, config: dict[str, Any] | None = None, token: str = '') -> Iterator[Place]:
    with Server(binary, config) as server:
        yield Place(server, token)


def row(said: str, id_: str) -> str:
    lines = [line for line in said.splitlines() if line.startswith(id_ + ' ')]
    assert len(lines) == 1, said
    return lines[0] + ' '


# ---- planted causes: each is found by one command ----

def wrong_tag(p: Place) -> None:
    p.instance('web-1', Tags=['v1'])
    said = p.rollcall('explain', '-tag=v2', 'web')
    assert ' no ' in row(said, 'web-1') and 'the instance has the tags v1' in said, said


def critical_check(p: Place) -> None:
    p.instance('web-1', status='critical')
    said = p.rollcall('explain', 'web')
    assert 'check failing: no disk' in row(said, 'web-1'), said
    assert '/v1/catalog/register' in said, said


def warning_check(p: Place) -> None:
    p.instance('web-1', status='warning')
    assert 'check failing' in row(p.rollcall('explain', 'web'), 'web-1')
    assert ' yes ' in row(p.rollcall('explain', '-as=dns', 'web'), 'web-1')


def node_in_maintenance(p: Place) -> None:
    p.put('/v1/agent/service/register', {'Name': 'web', 'ID': 'web-1', 'Port': 80})
    p.put('/v1/agent/maintenance?enable=true&reason=new+disk')
    said = p.rollcall('explain', 'web')
    assert 'in maintenance: new disk' in row(said, 'web-1') and 'maintenance mode for the node' in said, said
    follow(p, said)
    assert ' yes ' in row(p.rollcall('explain', 'web'), 'web-1')


def instance_in_maintenance(p: Place) -> None:
    p.instance('web-1')
    p.put('/v1/x/maintenance', {'Service': 'web', 'IDs': ['web-1'], 'Enable': True, 'Reason': "it's old"})
    said = p.rollcall('explain', 'web')
    assert "in maintenance: it's old (by 127.0.0.1)" in row(said, 'web-1'), said
    follow(p, said)
    assert ' yes ' in row(p.rollcall('explain', 'web'), 'web-1')


def follow(p: Place, said: str) -> None:
    """Do what it says: the command is meant to be copied."""
    command = next(line.strip() for line in said.splitlines() if line.startswith(('    curl -X', '    rollcall ')))
    command = command.replace('curl ', 'curl -sS -f ', 1).replace('rollcall ', shlex.quote(p.server.binary) + ' ', 1)
    done = subprocess.run(['sh', '-c', command], capture_output=True, text=True, timeout=30, check=False, env={
        'PATH': os.environ['PATH'], 'CONSUL_HTTP_ADDR': f'127.0.0.1:{p.server.http_port}'})
    assert done.returncode == 0, (command, done.stdout, done.stderr)


def dead_node(p: Place) -> None:
    p.instance('web-1')
    p.put('/v1/catalog/register', {'Node': 'n1', 'Address': '10.0.0.1', 'Check': {
        'CheckID': 'serfHealth', 'Name': 'Serf Health Status', 'Status': 'critical', 'Output': 'Agent not live'}})
    said = p.rollcall('explain', 'web')
    assert 'node unreachable' in row(said, 'web-1') and 'deregister' in said, said


def nearly_the_name(p: Place) -> None:
    p.instance('web-1')
    assert 'Did you mean "web"?' in p.rollcall('explain', 'wbe', status=1)


def name_of_something_else(p: Place) -> None:
    p.instance('web-1', node='n1')
    assert 'A node has this name' in p.rollcall('explain', 'n1', status=1)
    assert 'an instance of "web"' in p.rollcall('explain', 'web-1', status=1)


def other_datacenter(p: Place) -> None:
    p.instance('web-1')
    said = p.rollcall('explain', 'web.service.dc2.consul', status=1)
    assert 'datacenter "dc2", but this datacenter is "dc1"' in said and 'the service name "web"' in said, said


def report(p: Place, name: str = 'edge-7', **more: Any) -> None:
    p.put(f'/v1/routes/gateways/{name}', {'Format': 'haproxy', 'Index': 1, **more})


def refusing_gateway(p: Place) -> None:
    p.instance('web-1', Meta={'route-web': 'GET /web/*'})
    report(p, Refused={'Index': 9, 'Error': 'cannot bind 10.9.0.17:443'})
    said = p.rollcall('explain', '-as=gateway', 'web')
    assert 'edge-7 rejected the new configuration: cannot bind 10.9.0.17:443' in row(said, 'web-1'), said
    report(p, 'edge-8', Refused=None)
    assert ' yes ' in row(p.rollcall('explain', '-as=gateway', '-gateway=edge-8', 'web'), 'web-1')
    assert ' no ' in row(p.rollcall('explain', '-as=gateway', '-gateway=edge-7', 'web'), 'web-1')
    assert 'name of a gateway that has reported' in p.rollcall('explain', '-as=gateway', '-gateway=edge-9', 'web', status=1)
    one = p.get('/v1/x/gateways')[0]
    assert (one['Name'], one['Kind'], one['State']) == ('edge-7', 'haproxy', 'refused'), one
    assert one['Error'] == 'rejected the new configuration: cannot bind 10.9.0.17:443' and one['Synced'], one


def route_with_login(p: Place) -> None:
    p.instance('web-1', Meta={'route-web': 'GET /web/* auth=required'})
    said = p.rollcall('explain', '-as=gateway', '-gateway=haproxy', 'web')
    assert 'requires authentication' in row(said, 'web-1'), said
    assert ' yes ' in row(p.rollcall('explain', '-as=gateway', '-gateway=haproxy', '-auth-by=x', 'web'), 'web-1')


def no_route(p: Place) -> None:
    p.instance('web-1')
    assert 'publishes no route' in row(p.rollcall('explain', '-as=gateway', 'web'), 'web-1')


def warming_up(p: Place) -> None:
    p.instance('web-1', Meta={'warmup': '60s'})
    assert 'the instance has 1/5 of its weight' in row(p.rollcall('explain', '-as=dns', 'web'), 'web-1')


def odd_address(p: Place) -> None:
    p.instance('web-1', Address='a..b')
    said = p.rollcall('explain', '-as=dns', 'web')
    assert '"a..b" is neither an IP address nor a host name' in row(said, 'web-1'), said


def cut_by_dns(p: Place) -> None:
    for i in range(5):
        p.instance(f'web-{i}')
    assert 'receive 3 records over UDP' in p.rollcall('explain', '-as=dns', 'web')
    assert 'over UDP' not in p.rollcall('explain', 'web')


def name_that_dns_lacks(p: Place) -> None:
    p.instance('web-1', Service='my.web')
    assert 'DNS cannot resolve' in row(p.rollcall('explain', '-as=dns', 'my.web'), 'web-1')


def held_by_a_session(p: Place) -> None:
    p.put('/v1/agent/service/register', {'Name': 'web', 'ID': 'web-1', 'Port': 80})
    p.put('/v1/catalog/register', {'Node': 'node1', 'Address': '127.0.0.1', 'SkipNodeUpdate': True, 'Check': {
        'CheckID': 'held', 'Name': 'Holds the lock', 'Type': 'session', 'Status': 'critical',
        'Definition': {'SessionName': 'main'}}})
    said = p.rollcall('explain', 'web')
    assert 'a session named "main"' in said, said
    follow(p, said)
    assert ' yes ' in row(p.rollcall('explain', 'web'), 'web-1')


def program_that_reports(p: Place) -> None:
    p.put('/v1/agent/service/register', {'Name': 'web', 'ID': 'web-1', 'Port': 80, 'Check': {'TTL': '90s', 'Status': 'passing'}})
    p.put('/v1/agent/check/fail/service:web-1?note=db+down')
    said = p.rollcall('explain', 'web')
    assert 'db down' in row(said, 'web-1') and 'the application must update the check at least every 1m30s.' in said, said
    follow(p, said)
    assert ' yes ' in row(p.rollcall('explain', 'web'), 'web-1')
    for duration in ('1h', '10m', '1h10m', '10s'):
        p.put('/v1/agent/service/register', {'Name': f'ttl-{duration}', 'Check': {'TTL': duration}})
        assert f'at least every {duration}.' in p.rollcall('explain', f'ttl-{duration}'), duration


PLANTED = [wrong_tag, critical_check, warning_check, node_in_maintenance, instance_in_maintenance, dead_node,
           nearly_the_name, name_of_something_else, other_datacenter, refusing_gateway, route_with_login, no_route,
           warming_up, odd_address, cut_by_dns, name_that_dns_lacks, held_by_a_session, program_that_reports]


def planted(binary: str) -> None:
    """eighteen planted causes are each found by one command"""
    for cause in PLANTED:
        with place(binary) as p:
            try:
                cause(p)
            except AssertionError as e:
                raise AssertionError(f'{cause.__name__}: {e}') from e


def rights(binary: str) -> None:
    """a token without the right to see a service or a node is found by one command"""
    with place(binary, ACLS, ROOT) as p:
        p.instance('web-1')

        def token(rules: str) -> Any:
            name = 'p' + os.urandom(4).hex()
            p.put('/v1/acl/policy', {'Name': name, 'Rules': rules})
            return p.put('/v1/acl/token', {'Description': name, 'Policies': [{'Name': name}]})
        no_service = token('node_prefix "" { policy = "read" }')
        no_node = token('service_prefix "" { policy = "read" }')
        said = p.rollcall('explain', f'-accessor={no_service["AccessorID"]}', 'web')
        assert 'lacks read permission on service web' in row(said, 'web-1'), said
        assert 'service "web" { policy = "read" }' in said, said
        said = p.rollcall('explain', f'-accessor={no_node["AccessorID"]}', 'web')
        assert 'lacks read permission on node n1' in row(said, 'web-1') and 'node "n1" { policy' in said, said
        said = p.rollcall('explain', 'web', token=no_service['SecretID'], status=1)
        assert 'service "web" { policy = "read" }' in said, said
        status, _, headers = p.call('GET', '/v1/x/explain?service=web', token=no_service['SecretID'])
        assert (status, headers['X-Rollcall-Needs']) == (403, 'service "web" { policy = "read" }'), headers
        # Nobody learns from it of what they may not see.
        status, text, _ = p.call('GET', '/v1/x/explain?service=web', token=no_node['SecretID'])
        assert status == 200 and json.loads(text)['Total'] == 0, (status, text)
        status, _, _ = p.call('GET', f'/v1/x/explain?service=web&accessor={no_node["AccessorID"]}',
                              token=no_service['SecretID'])
        assert status == 403, status
        said = p.rollcall('explain', '-as=dns', 'web')
        assert 'lacks read permission on service web' in row(said, 'web-1'), said


def key_lists(binary: str) -> None:
    """where listing keys needs its own right, nothing tells their names to who may only read them"""
    config = {'acl': {**ACLS['acl'], 'enable_key_list_policy': True}}
    with place(binary, config, ROOT) as p:
        p.call('PUT', '/v1/kv/app/x', b'secret place')
        for level, seen in (('read', False), ('list', True)):
            p.put('/v1/acl/policy', {'Name': level, 'Rules': f'key_prefix "app/" {{ policy = "{level}" }}'})
            secret = p.put('/v1/acl/token', {'Policies': [{'Name': level}]})['SecretID']
            for path in ('complete?resource=key', 'kv-search?q=place', 'search?q=app', 'events?key=app/'):
                status, text, _ = p.call('GET', '/v1/x/' + path, token=secret)
                assert status == 200 and (b'app/' in text) == seen, (level, path, status, text)


# ---- what is called "in" is what answers hold ----

def random_instance(rng: random.Random, n: int) -> dict[str, Any]:
    node = rng.randrange(1, 4)
    return {'id_': f'w{n}', 'node': f'n{node}',
            'status': rng.choice(('passing', 'passing', 'warning', 'critical', 'odd')),
            'Port': 1000 + 10 * n + node, 'Tags': rng.choice(([], ['a'], ['A', 'b'], ['b'])),
            'Address': rng.choice(('', f'10.1.0.{n}', 'x.example', 'a..b', 'fd00::1', 'under_score')),
            'Meta': {'route-w': '/w/*'}}


def ports_in(p: Place, way: str, tag: str) -> set[int]:
    if way == 'http':
        found = p.get(f'/v1/health/service/web?passing{f"&tag={tag}" if tag else ""}')
        return {i['Service']['Port'] for i in found}
    if way == 'gateway':
        text = p.call('GET', '/v1/routes/render/nginx?endpoints=inline&service=web')[1].decode()
        return {int(port) for port in re.findall(r'^\s*server \S*:(\d+)(?! down)', text, re.MULTILINE)}
    out = subprocess.run(['dig', '+tcp', '+short', '@127.0.0.1', '-p', str(p.server.dns_port),
                          f'{tag + "." if tag else ""}web.service.consul', 'SRV'],
                         capture_output=True, text=True, timeout=30, check=True).stdout
    return {int(line.split()[2]) for line in out.splitlines()}


def compare(p: Place, where: object) -> None:
    for way, tag in (('http', ''), ('http', 'a'), ('dns', ''), ('dns', 'a'), ('gateway', '')):
        x = p.get(f'/v1/x/explain?service=web&as={way}&tag={tag}')
        said = {int(i['Address'].rsplit(':', 1)[1]) for i in x['Instances'] if i['In']}
        assert said == ports_in(p, way, tag), (where, way, tag, said, ports_in(p, way, tag))
        assert x['In'] == len(said) == x['Stages'][-1]['Left'], x
        assert all(i['Why'] for i in x['Instances'] if not i['In']), x
        assert all(i['Stage'] == len(x['Stages']) if i['In'] else 0 < i['Stage'] < len(x['Stages'])
                   for i in x['Instances']), x


def agrees(binary: str) -> None:
    """for random catalogs, what is called "in" is what HTTP, DNS and a gateway's configuration hold"""
    seed = int(os.environ.get('SEED') or random.randrange(1 << 32))
    rng = random.Random(seed)
    for only_passing in (False, True):
        with place(binary, {'dns_config': {'only_passing': only_passing}}) as p:
            for step in range(30):
                p.instance(**random_instance(rng, rng.randrange(12)))
                if rng.randrange(4) == 0:
                    id_, status = rng.choice((('serfHealth', 'critical'), ('_node_maintenance', 'critical'),
                                              ('disk', 'warning'), ('serfHealth', 'passing')))
                    node = rng.randrange(1, 4)
                    p.put('/v1/catalog/register', {'Node': f'n{node}', 'Address': f'10.0.0.{node}', 'Check': {
                        'CheckID': id_, 'Name': id_, 'Status': status, 'Output': 'so'}})
                elif rng.randrange(4) == 0:
                    p.call('PUT', '/v1/catalog/deregister', {'Node': f'n{rng.randrange(1, 4)}', 'CheckID': rng.choice(
                        ('serfHealth', '_node_maintenance', 'disk'))})
                compare(p, f'seed {seed}, step {step}')


# ---- acting ----

def soon(seconds: float) -> str:
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)).isoformat()


def healthy(p: Place) -> list[str]:
    return [i['Service']['ID'] for i in p.get('/v1/health/service/web?passing')]


def until(test: Callable[[], bool], limit: float = 30) -> None:
    end = time.monotonic() + limit
    while not test():
        assert time.monotonic() < end, 'it did not happen in time'
        time.sleep(0.1)


def maintenance(binary: str) -> None:
    """maintenance says first who is hurt, and ends by itself, also after a restart"""
    with place(binary) as p:
        for i in range(3):
            p.instance(f'web-{i}', node=f'n{i + 1}', Meta={'route-w': '/w/*'})
        p.put('/v1/agent/service/register', {'Name': 'web', 'ID': 'web-3', 'Port': 80})
        body = {'Service': 'web', 'Enable': True, 'Reason': 'disk', 'Until': soon(4)}
        dry = p.put('/v1/x/maintenance?dry-run', body)
        assert (dry['Changes'], dry['HealthyNow'], dry['HealthyAfter'], dry['Routes'], dry['Risky']) == (4, 4, 0, 1, True), dry
        assert len(healthy(p)) == 4
        p.put('/v1/x/maintenance', body)
        assert healthy(p) == []
        p.server.kill()
        p.server.start()
        until(lambda: len(healthy(p)) == 4)
        p.put('/v1/x/maintenance', {'Service': 'web', 'IDs': ['web-1', 'web-3'], 'Enable': True, 'Reason': ''})
        assert healthy(p) == ['web-0', 'web-2']
        dry = p.put('/v1/x/maintenance?dry-run', {'Service': 'web', 'IDs': ['web-1'], 'Enable': False})
        assert (dry['Changes'], dry['HealthyAfter'], dry['Risky']) == (1, 3, False), dry
        assert 'web-3' in p.rollcall('maint')   # it is the same as an agent's
        p.rollcall('maint', '-disable', '-service=web-3')
        p.put('/v1/x/maintenance', {'Service': 'web', 'IDs': ['web-0'], 'Enable': True, 'Reason': 'new fan', 'Until': soon(900)})
        p.put('/v1/x/maintenance', {'Service': 'web', 'Enable': False})
        assert len(healthy(p)) == 4
        p.put('/v1/x/maintenance', {'Service': 'web', 'IDs': ['web-0'], 'Enable': True, 'Undo': True})
        held = [c for c in p.get('/v1/health/checks/web') if c['Type'] == 'maintenance']
        assert [(c['ServiceID'], c['Notes'], 'Until' in c['Definition']) for c in held] == [('web-0', 'new fan', True)], held
        for wrong in ({'Service': ''}, {'Service': 'web', 'Until': 'soon'}, {'Service': 'web', 'Enable': True, 'Until': soon(-9)}):
            assert p.call('PUT', '/v1/x/maintenance', wrong)[0] == 400, wrong
        assert p.call('PUT', '/v1/x/maintenance', {'Service': 'web', 'IDs': ['none']})[0] == 404


def deregistering(binary: str) -> None:
    """a deregistration is taken back: all is as it was, and what came later stays"""
    with place(binary, HISTORY) as p:
        for i in range(3):
            p.instance(f'web-{i}', node=f'n{i + 1}', Tags=['t', str(i)], Meta={'k': 'v'}, status='warning')
        before = p.get('/v1/health/service/web')
        dry = p.put('/v1/x/deregister?dry-run', {'Service': 'web', 'IDs': ['web-1']})
        assert (dry['Changes'], dry['HealthyNow'], dry['HealthyAfter']) == (1, 3, 2), dry
        gone = p.put('/v1/x/deregister', {'Service': 'web'})
        assert sorted(gone['Removed']) == ['web-0', 'web-1', 'web-2'] and p.get('/v1/health/service/web') == []
        p.instance('web-2', node='n3', Tags=['new'])
        back = p.put('/v1/x/deregister', {'Service': 'web', 'IDs': gone['Removed'], 'Undo': True})
        assert sorted(back['Restored']) == ['web-0', 'web-1'], back
        after = p.get('/v1/health/service/web')
        assert [without_indexes(i) for i in after[:2]] == [without_indexes(i) for i in before[:2]], (before, after)
        assert after[2]['Service']['Tags'] == ['new'], after[2]


def without_indexes(x: Any) -> Any:
    if isinstance(x, dict):
        return {k: without_indexes(v) for k, v in x.items() if k not in ('CreateIndex', 'ModifyIndex', 'LastChange')}
    return [without_indexes(v) for v in x] if isinstance(x, list) else x


# ---- tokens, names, keys, routes ----

def access(binary: str) -> None:
    """which rule of which policy decides, and which least one is missing"""
    with place(binary, ACLS, ROOT) as p:
        p.put('/v1/acl/policy', {'Name': 'wide', 'Rules': 'key_prefix "app/" { policy = "write" }'})
        p.put('/v1/acl/policy', {'Name': 'narrow', 'Rules': 'key_prefix "app/db/" { policy = "read" }\noperator = "read"'})
        one = p.put('/v1/acl/token', {'Policies': [{'Name': 'wide'}, {'Name': 'narrow'}]})
        ask = f'/v1/x/access?accessor={one["AccessorID"]}&'
        a = p.get(ask + 'resource=key&name=app/db/x&access=write')
        assert a == {'Allowed': False, 'Policy': 'narrow', 'Rule': 'key_prefix "app/db/" { policy = "read" }',
                     'Needs': 'key "app/db/x" { policy = "write" }', 'Default': 'deny'}, a
        a = p.get(ask + 'resource=key&name=app/x&access=write')
        assert (a['Allowed'], a['Policy'], a['Needs']) == (True, 'wide', ''), a
        a = p.get(ask + 'resource=operator&access=write')
        assert (a['Allowed'], a['Rule'], a['Needs']) == (False, 'operator = "read"', 'operator = "write"'), a
        a = p.get(ask + 'resource=service&name=web&access=read')
        assert (a['Rule'], a['Policy'], a['Needs']) == ('', '', 'service "web" { policy = "read" }'), a
        own = p.call('GET', '/v1/x/access?resource=key&name=app/x&access=write', token=one['SecretID'])
        assert own[0] == 200 and json.loads(own[1])['Allowed'], own
        other = p.get('/v1/acl/token/self')['AccessorID']
        assert p.call('GET', f'/v1/x/access?resource=key&accessor={other}', token=one['SecretID'])[0] == 403


def names(binary: str) -> None:
    """names are completed, and keys found by what is in them"""
    with place(binary) as p:
        p.instance('web-1')
        for key, value in (('app/web/limit', 'a\n  Rate = 5 \nb'), ('app/db/x', 'y'), ('app/db/z', 'y'), ('apple', '')):
            p.call('PUT', f'/v1/kv/{key}', value.encode())
        for query, expected in (('key&q=app', ['app/', 'apple']), ('key&q=app/', ['app/db/', 'app/web/']),
                                ('key&q=app/db/', ['app/db/x', 'app/db/z']), ('key&q=x', []),
                                ('service&q=WE', ['web']), ('node&q=N', ['n1', 'node1'])):
            assert p.get(f'/v1/x/complete?resource={query}') == expected, query
        assert p.get('/v1/x/kv-search?q=' + quote('rate =')) == [{'Key': 'app/web/limit', 'Line': 'Rate = 5'}]
        assert [k['Key'] for k in p.get('/v1/x/kv-search?q=DB')] == ['app/db/x', 'app/db/z']


def near_routes(binary: str) -> None:
    """a request without a route is told which nearly take it, and one with a route the next ones"""
    with place(binary) as p:
        p.instance('web-1', Meta={'route-a': 'GET /web/*', 'route-b': 'GET /web/x prio=-5',
                                  'route-c': 'GET /only host=a.example', 'route-d': '/off enabled=false'})
        found = p.get('/v1/routes/match?path=/web/x')
        assert (found['Route']['ID'], [r['ID'] for r in found['Next']], found['Nearly']) == ('a', ['b'], []), found
        for query, because in (('path=/web/y&method=POST', 'the route matches only the methods GET'), ('path=/off', 'the route is disabled'),
                               ('path=/only&host=b.example', 'the route matches only the hosts a.example')):
            found = p.get('/v1/routes/match?' + query)
            assert found['Route'] is None and found['Nearly'][0]['Because'] == because, (query, found)


def readers(binary: str) -> None:
    """who reads a service is counted for HTTP, DNS and gateways"""
    with place(binary) as p:
        p.instance('web-1', Meta={'route-a': 'GET /web/*'})
        p.put('/v1/agent/service/register', {'Name': 'cart', 'ID': 'cart-1', 'Port': 80, 'Address': '127.0.0.1'})
        p.get('/v1/health/service/web')
        ports_in(p, 'dns', '')
        ports_in(p, 'gateway', '')
        dry = {'Service': 'web', 'Enable': True}
        until(lambda: p.put('/v1/x/maintenance?dry-run', dry)['Readers'] == ['cart'] * 3)
        rows = p.get('/v1/x/list/readers?service=web&sort=How')['Rows']
        assert [(r['Reader'], r['How'], r['State']) for r in rows] == [
            ('cart', 'dns', 'passing'), ('cart', 'gateway', 'passing'), ('cart', 'http', 'passing')], rows
        assert all(r['PerMinute'] > 0 and r['Last'] for r in rows), rows
        read = p.get('/v1/x/list/reads?service=cart')['Rows']
        assert {(r['Service'], r['Healthy'], r['Total']) for r in read} == {('web', 1, 1)}, read
        p.call('GET', '/v1/kv/app/web/limit')
        until(lambda: [r['Reader'] for r in p.get('/v1/x/list/readers?key=app/web/')['Rows']] == ['cart'])
        assert p.get('/v1/x/list/readers?key=app/')['Rows'] == []


def cluster(binary: str) -> None:
    """any server takes instances of all out, and maintenance ends though the leader has died"""
    world = World(binary)
    try:
        one, two, three = form(world, ('a', 'b', 'c'))
        for n, agent in enumerate((one, two, three)):
            body = json.dumps({'Name': 'web', 'ID': f'web-{n}', 'Port': 80})
            assert agent.call('PUT', '/v1/agent/service/register', body)[0] == 200
        leader = next(a for a in (one, two, three) if a.ip == one.leader())
        others = [a for a in (one, two, three) if a is not leader]

        def well(agent: Any) -> set[str]:
            return {i['Service']['ID'] for i in agent.json('/v1/health/service/web?passing') or []}
        said, text = others[0].call('PUT', '/v1/x/maintenance', json.dumps(
            {'Service': 'web', 'Enable': True, 'Reason': 'all', 'Until': soon(5)}))
        assert said == 200 and well(others[1]) == set(), (said, text)
        leader.end(signal.SIGKILL)
        until(lambda: len(well(others[0])) == 2, 60)
        said, text = others[1].call('PUT', '/v1/x/deregister', json.dumps({'Service': 'web'}))
        assert said == 200 and len(json.loads(text)['Removed']) == 3, (said, text)
        assert well(others[0]) == set()
    finally:
        world.close()


TESTS = [planted, rights, key_lists, agrees, maintenance, deregistering, access, names, near_routes, readers, cluster]
