#!/usr/bin/env python3
"""Does Rollcall differ where docs/reference/differences.md says so?  differences.py BIN [-v]

A row of that page, or of one of MORE, is named here by its first cell. ASKED and the functions below ask a server what the row says of
Rollcall; ELSEWHERE names the test that shows it, by words in its file; so does accepted.txt for recordings of Consul. A row that is
named and gone fails, as does one that no longer holds. Rows without a test are counted in a note; -v names them."""
import io
import json
import os
import re
import runpy
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from typing import Any

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
Server: Any = runpy.run_path(os.path.join(ROOT, 'tests', 'support', 'server.py'))['Server']

BINARY = os.path.abspath(sys.argv[1]) if len(sys.argv) > 1 else ''
BOSS = '11111111-2222-4333-8444-00000000d1ff'      # a token that may do everything
ABSENT = '0a1b2c3d-0000-4000-8000-00000000dead'
MORE = ('limits.md',)       # other pages with rows that are tested here
Test = Callable[[Any], None]
TESTS: dict[str, list[Test]] = {}
WITH_ACLS: set[Test] = set()


def row(name: str, acls: bool = False) -> Callable[[Test], Test]:
    def keep(test: Test) -> Test:
        TESTS.setdefault(name, []).append(test)
        if acls:
            WITH_ACLS.add(test)
        return test
    return keep


def ask(server: Any, method: str, path: str, body: Any = None, token: str = '') -> tuple[int, str, dict[str, str]]:
    if token:
        path += ('&' if '?' in path else '?') + 'token=' + token
    if path[0] != '/':
        path = '/v1/' + path
    status, text, headers = server.call(method, path, body)
    return status, text.decode(errors='replace'), headers


def put(server: Any, path: str, body: Any = None, token: str = '') -> Any:
    status, text, _ = ask(server, 'PUT', path, body if body is not None else b'', token)
    assert status == 200, (path, status, text)
    return json.loads(text) if text else None


def get(server: Any, path: str, token: str = '') -> Any:
    status, text, _ = ask(server, 'GET', path, token=token)
    assert status == 200, (path, status, text)
    return json.loads(text)


def raw(server: Any, text: bytes) -> str:
    with socket.create_connection(('127.0.0.1', server.http_port), 10) as s:
        s.sendall(text)
        s.shutdown(socket.SHUT_WR)
        out = b''
        while more := s.recv(65536):
            out += more
        return out.decode(errors='replace')


def cli(server: Any, *args: str) -> tuple[int, str]:
    run = subprocess.run([BINARY, *args], capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
                         env=dict(os.environ, CONSUL_HTTP_ADDR=f'127.0.0.1:{server.http_port}'))
    return run.returncode, run.stdout + run.stderr


def dig(server: Any, *args: str) -> str:
    return subprocess.run(['dig', '@127.0.0.1', '-p', str(server.dns_port), '+tries=1', '+time=5', *args],
                          capture_output=True, text=True, check=False).stdout


def refused(config: dict[str, Any], text: str) -> None:
    """A configuration with this in it is not taken."""
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, 'a.json')
        with open(path, 'w', encoding='utf-8') as f:
            json.dump({'server': True, 'data_dir': folder, 'bind_addr': '127.0.0.1'} | config, f)
        run = subprocess.run([BINARY, 'validate', path], capture_output=True, text=True, check=False)
        assert run.returncode == 1 and text in run.stderr, run.stderr


def until(condition: Callable[[], Any]) -> None:
    end = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < end, 'it never happened'
        time.sleep(0.05)


LONG = 'x' * 1025
# Row, method, path, body, status, what the answer has.
ASKED: list[tuple[str, str, str, Any, int, str]] = [
    ('Unimplemented endpoints', 'GET', 'nope', None, 404, 'Invalid URL path: not a recognized HTTP API endpoint'),
    ('Unimplemented endpoints', 'OPTIONS', 'nope', None, 404, 'Invalid URL path: not a recognized HTTP API endpoint'),
    ('OpenAPI description', 'GET', 'openapi.json', None, 200, '"openapi"'),
    ('Routes', 'PUT', 'agent/service/register',
     {'Name': 'routed', 'Routes': ['GET /routed']}, 200, ''),
    ('Routes', 'GET', 'routes', None, 200, '/routed'),
    ('Routes', 'POST', '/v3/discovery:clusters',
     {'node': {'id': 'x'}}, 200, 'resources'),
    ('Service mesh', 'GET', 'catalog/connect/x', None, 200, '[]'),
    ('Service mesh', 'GET', 'health/connect/x', None, 200, '[]'),
    ('Service mesh', 'GET', 'health/ingress/x', None, 200, '[]'),
    ('Service mesh', 'GET', 'catalog/gateway-services/x', None, 200, '[]'),
    ('Service mesh', 'GET', 'connect/ca/roots', None, 500, 'Connect must be enabled in order to use this endpoint'),
    ('Service mesh', 'GET', 'agent/connect/ca/roots', None, 500, 'Connect must be enabled'),
    ('Service mesh', 'GET', 'discovery-chain/x', None, 500, 'Connect must be enabled'),
    ('Service mesh', 'GET', 'config/service-defaults', None, 404, 'Invalid URL path'),
    ('Service mesh', 'GET', 'peerings', None, 404, 'Invalid URL path'),
    ('Service mesh', 'GET', 'exported-services', None, 404, 'Invalid URL path'),
    ('Service mesh', 'GET', 'internal/ui/services', None, 404, 'Invalid URL path'),
    ('Service mesh pages', 'GET', '/', None, 200, 'Consul Agent'),
    ('Long URLs', 'GET', 'kv/' + 'a' * 66000, None, 414, ''),
    ('Error for a body that is not an object', 'PUT', 'agent/service/register', [1], 400, ''),
    ('`health/service` with an index', 'GET', 'health/service/consul?index=1', None, 200, ''),
    ('Network coordinates', 'GET', 'coordinate/nodes', None, 200, '[]'),
    ('Filter syntax errors', 'GET', 'catalog/nodes?filter=Node%20nope%20%22a%22', None, 500, 'no match found, expected: '),
    ('`matches` in a filter', 'GET', 'catalog/nodes?filter=Node%20matches%20%22(%22', None, 500, 'missing closing )'),
    ('Length of names and IDs', 'PUT', 'agent/service/register', {'Name': LONG}, 400, ''),
    ('Length of a query name', 'POST', 'query', {'Name': LONG, 'Service': {'Service': 'x'}}, 500, 'Name is too long'),
    ('Payload of a user event', 'PUT', 'event/fire/big', b'x' * 301, 413, ''),
    ('Payload of a user event', 'PUT', 'event/fire/' + 'x' * 99, b'x' * 300, 413, ''),
    ('`Ports` together with `Connect`', 'PUT', 'agent/service/register',
     {'Name': 'native', 'Connect': {'Native': True}, 'Ports': [{'Name': 'a', 'Port': 1, 'Default': True}]}, 200, ''),
    ('More than 64 `Ports`, or a port above 65,535', 'PUT', 'agent/service/register',
     {'Name': 'x', 'Ports': [{'Name': f'p{i}', 'Port': 1, 'Default': not i} for i in range(65)]}, 400, '64 ports'),
    ('Content type of a 409 from `txn`', 'PUT', 'txn', [{'KV': {'Verb': 'check-index', 'Key': 'none', 'Index': 1}}], 409, 'Errors'),
    ('`AI` field of Consul Enterprise', 'PUT', 'agent/service/register', {'Name': 'aided', 'AI': {'a': 1}}, 200, ''),
    ('Oversized user event', 'PUT', 'event/fire/big', b'x' * 600, 413, ''),
    ('`SamenessGroup` and `Peer`', 'POST', 'query',
     {'Name': 'mesh', 'Service': {'Service': 'x', 'SamenessGroup': 'g', 'Peer': 'p'}}, 200, ''),
    ('Prometheus format of `agent/metrics`', 'GET', 'agent/metrics?format=prometheus', None, 200, 'consul_'),
    ('Host name in gauge names', 'GET', 'agent/metrics', None, 200, '"consul.'),
    ('`agent/join?wan`', 'PUT', 'agent/join/127.0.0.1?wan=1', b'', 200, ''),
    ('`agent/join?wan`', 'PUT', 'agent/join/10.0.0.99?wan=1', b'', 500, ''),
]


# ---- everywhere, HTTP ----

@row('Client agents')
def clients_are_not_built(_: Any) -> None:
    refused({'server': False}, 'server')


@row('Indexes')
def each_command_takes_the_next_number(s: Any) -> None:
    for value in (b'1', b'2'):
        put(s, 'kv/next' + value.decode(), value)
    first, second = (get(s, f'kv/next{n}')[0]['ModifyIndex'] for n in (1, 2))
    assert second == first + 1, (first, second)


@row('gRPC API')
def no_grpc(s: Any) -> None:
    """It would speak HTTP/2 in the clear."""
    assert not raw(s, b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n').startswith('HTTP/2')


@row('Bare LF line endings')
def strict_lines(s: Any) -> None:
    for text in (b'GET /v1/status/leader HTTP/1.1\nHost: a\n\n',
                 b'GET /v1/status/leader HTTP/1.1\r\nHost: a\r\nX-A: 1\r\n 2\r\n\r\n',
                 b'PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\na',
                 b'PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n'):
        assert raw(s, text).startswith('HTTP/1.1 400'), text


@row('Two `Host` headers')
def one_host(s: Any) -> None:
    told = raw(s, b'GET /v1/status/leader HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n')
    assert told.startswith('HTTP/1.1 400') and 'ost' in told.split('\r\n\r\n')[1], told


@row('Cross-site `POST` from a browser')
def foreign_pages_change_nothing(s: Any) -> None:
    text = b'POST /v1/query HTTP/1.1\r\nHost: localhost\r\nOrigin: %s\r\nContent-Length: 0\r\n\r\n'
    assert raw(s, text % b'http://b').startswith('HTTP/1.1 403')
    assert raw(s, text % b'http://localhost').startswith('HTTP/1.1 400')


@row('Browser request over loopback with an unknown host name')
def dns_rebinding_is_rejected(s: Any) -> None:
    text = b'GET /v1/status/leader HTTP/1.1\r\nHost: a\r\nUser-Agent: %s\r\n\r\n'
    assert raw(s, text % b'Mozilla/5.0').startswith('HTTP/1.1 403')
    assert raw(s, text % b'curl/8').startswith('HTTP/1.1 200')


@row('Growth of the state')
def the_state_is_bounded(_: Any) -> None:
    with Server(BINARY, {'limits': {'state_max_size': 16 << 20}}) as s:
        until(lambda: ask(s, 'PUT', f'kv/{time.monotonic()}', b'x' * 500_000)[0] == 507)


# ---- snapshots ----

@row('Snapshot format')
def archives_of_consul_are_refused(s: Any) -> None:
    parts = {'meta.json': b'{"Version":1,"ID":"2-9-1","Index":9,"Term":2}', 'state.bin': b'\x81\xa9LastIndex\x09'}
    sums = ''
    for name, data in parts.items():
        run = subprocess.run(['sha256sum'], input=data, capture_output=True, check=True)
        sums += f'{run.stdout.split()[0].decode()}  {name}\n'
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode='w:gz') as tar:
        for name, data in (parts | {'SHA256SUMS': sums.encode()}).items():
            info = tarfile.TarInfo(name)
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    status, text, _ = ask(s, 'PUT', 'snapshot', out.getvalue())
    assert status != 200 and 'state.bin: written by another program or an unsupported version' in text, (status, text)


@row('Indexes after a restore')
def records_keep_theirs(s: Any) -> None:
    put(s, 'kv/before', b'1')
    kept = get(s, 'kv/before')[0]['ModifyIndex']
    _, archive, _ = s.call('GET', '/v1/snapshot')
    put(s, 'kv/after', b'1')
    gone = get(s, 'kv/after')[0]['ModifyIndex']
    put(s, 'snapshot', archive)
    assert get(s, 'kv/before')[0]['ModifyIndex'] == kept
    put(s, 'kv/new', b'1')
    assert get(s, 'kv/new')[0]['ModifyIndex'] > gone


@row('Snapshot size')
def archives_are_bounded(_: Any) -> None:
    with Server(BINARY, {'limits': {'snapshot_max_size': 100}}) as s:
        assert ask(s, 'PUT', 'snapshot', b'x' * 101)[0] == 413


@row('`snapshot inspect`')
def tables_of_our_own(s: Any) -> None:
    path = os.path.join(s.dir, 'x.snap')
    s.call('PUT', '/v1/event/fire/x')
    cli(s, 'snapshot', 'save', path)
    told = cli(s, 'snapshot', 'inspect', path)[1]
    assert ' events ' in told, told


# ---- reading ----

@row('`health/service` with an index')
def a_plain_query(s: Any) -> None:
    assert ask(s, 'GET', 'health/service/consul?index=1')[2]['X-Consul-Query-Backend'] == 'blocking-query'


@row('Node lookup by ID')
def a_whole_id(s: Any) -> None:
    node = {'Node': 'by-id', 'ID': 'abcdef12-0000-4000-8000-000000000001', 'Address': '10.0.0.8'}
    put(s, 'catalog/register', node)
    assert get(s, 'catalog/node/' + node['ID'])['Node']['Node'] == 'by-id'
    assert get(s, 'catalog/node-services/' + node['ID'])['Node']['Node'] == 'by-id'
    assert '10.0.0.8' in dig(s, node['ID'] + '.node.consul', '+short')
    assert get(s, 'catalog/node/abcdef12') is None


@row('`coordinate/update`')
def coordinates_are_seen_at_once(s: Any) -> None:
    place = {'Vec': [0.0] * 8, 'Error': 1.5, 'Adjustment': 0, 'Height': 1e-5}
    for n in range(10):
        put(s, 'coordinate/update', {'Node': 'node1', 'Segment': f's{n}', 'Coord': place})
        assert len(get(s, 'coordinate/node/node1')) == min(n + 1, 8)


@row('Invalid filter on `agent/*`')
def a_fault_of_the_filter_is_the_clients(s: Any) -> None:
    for path in ('agent/services', 'agent/checks', 'agent/members'):
        assert ask(s, 'GET', path + '?filter=bad==')[0] == 400, path


@row('`?cached`')
def every_answer_is_current(s: Any) -> None:
    get(s, 'health/service/fresh?cached')
    put(s, 'agent/service/register', {'Name': 'fresh'})
    assert len(get(s, 'health/service/fresh?cached')) == 1


# ---- registering ----

@row('`ServiceTags` of a check')
def long_tags_are_not_copied(s: Any) -> None:
    put(s, 'agent/service/register', {'Name': 'tags', 'Tags': ['t' * 5000], 'Check': {'TTL': '1m'}})
    assert get(s, 'health/checks/tags')[0]['ServiceTags'] == []


@row('Changed output with an unchanged status')
def output_is_shown_at_once(s: Any) -> None:
    put(s, 'agent/check/register', {'Name': 'out', 'TTL': '1m', 'Status': 'passing'})
    put(s, 'agent/check/update/out', {'Status': 'passing', 'Output': 'new'})
    assert get(s, 'agent/checks')['out']['Output'] == 'new'


@row('Long metadata in an error message')
def the_text_is_cut(s: Any) -> None:
    status, text, _ = ask(s, 'PUT', 'agent/service/register', {'Name': 'm', 'Meta': {'k' * 5000: 'v'}})
    assert status == 400 and len(text) < 1000, (status, len(text))


@row('Docker checks')
def no_containers(_: Any) -> None:
    with Server(BINARY, {'enable_script_checks': True}) as s:
        put(s, 'agent/check/register', {'Name': 'dock', 'DockerContainerID': 'x', 'Args': ['true'], 'Interval': '1s'})
        until(lambda: 'Checks of type "docker" are not supported by this agent' in get(s, 'agent/checks')['dock']['Output'])


@row('Watches in configuration files')
def watches_that_stop_the_start(_: Any) -> None:
    for kind in ('connect_roots', 'connect_leaf'):
        refused({'watches': [{'type': kind, 'args': ['true']}]}, kind)


@row('Registration files in the data directory')
def no_files(s: Any) -> None:
    put(s, 'agent/service/register', {'Name': 'filed'})
    assert not {'services', 'checks'} & set(os.listdir(s.data))


# ---- keys, sessions, transactions ----

@row('Content type of `?raw` and of empty responses')
def bytes_have_no_charset(s: Any) -> None:
    assert ask(s, 'PUT', 'kv/typed', b'x')[0] == 200
    assert ask(s, 'GET', 'kv/typed?raw')[2]['Content-Type'] == 'text/plain'


@row('Re-registration that changes only the default port')
def another_default(s: Any) -> None:
    for first in (True, False):
        put(s, 'agent/service/register', {'Name': 'moved', 'Ports': [
            {'Name': 'a', 'Port': 1, 'Default': first}, {'Name': 'b', 'Port': 2, 'Default': not first}]})
    assert get(s, 'agent/service/moved')['Port'] == 2


@row('`Port` of a service with `Ports`')
@row('Named port that an instance lacks')
@row('`services register` with invalid `ports`')
def named_ports(s: Any) -> None:
    ports = [{'Name': 'http', 'Port': 80, 'Default': True}, {'Name': 'admin', 'Port': 90}]
    for i in (1, 2):
        put(s, 'agent/service/register', {'Name': 'ported', 'ID': f'ported{i}', 'Ports': ports[:i]})
    assert len(get(s, 'catalog/service/ported?filter=ServicePort==80')) == 2
    assert get(s, 'catalog/node/node1')['Services']['ported2']['Port'] == 80
    assert dig(s, '+short', 'ported.service.Admin.port.consul', 'SRV').split()[2:3] == ['90']
    with tempfile.NamedTemporaryFile('w', suffix='.hcl') as f:
        f.write('service { name = "x" ports = [{ name = "a" port = 1 }] }')
        f.flush()
        status, told = cli(s, 'services', 'register', f.name)
    assert status == 1 and 'One of the Ports must be marked as Default' in told, told


@row('Lock delay')
def a_restart_forgets_none(_: Any) -> None:
    with Server(BINARY) as s:
        first, second = (put(s, 'session/create', {'LockDelay': '60s'})['ID'] for _ in range(2))
        assert put(s, f'kv/lock?acquire={first}', b'') is True
        put(s, 'session/destroy/' + first)
        s.stop()
        s.start()
        assert put(s, f'kv/lock?acquire={second}', b'') is False


@row('Deprecated `Checks` of a session')
def old_checks_are_node_checks(s: Any) -> None:
    made = put(s, 'session/create', {'Checks': ['serfHealth']})['ID']
    assert get(s, 'session/info/' + made)[0]['NodeChecks'] == ['serfHealth']


@row('Case of session IDs')
def in_any_case(s: Any) -> None:
    made = put(s, 'session/create', {})['ID']
    assert put(s, f'kv/case?acquire={made}', b'') and put(s, f'kv/case?release={made.upper()}', b'')


@row('IDs that differ only in case')
@row('Service names that differ only in case')
def two_instances_of_one_service(s: Any) -> None:
    for name in ('spelt', 'SPELT'):
        put(s, 'catalog/register', {'Node': 'speller', 'Address': '10.0.0.9', 'Service': {'Service': name}})
    assert list(get(s, 'catalog/node/speller')['Services']) == ['SPELT', 'spelt']
    assert [x for x in get(s, 'catalog/services') if x.lower() == 'spelt'] in (['spelt'], ['SPELT'])


@row('`service` filter of an event')
def of_an_id_or_a_name(s: Any) -> None:
    put(s, 'agent/service/register', {'Name': 'heard', 'ID': 'number-1'})
    for asked in ('heard', 'number-1', 'nobody'):
        put(s, f'event/fire/call?service={asked}', b'')
    assert [x['ServiceFilter'] for x in get(s, 'event/list?name=call')] == ['heard', 'number-1']


@row('Service operations in `txn`')
def nothing_is_dropped(s: Any) -> None:
    more = {'ID': 'txs', 'Service': 'txs', 'TaggedAddresses': {'x': {'Address': '10.0.0.9', 'Port': 1}}}
    put(s, 'txn', [{'Service': {'Verb': 'set', 'Node': 'node1', 'Service': more}}])
    assert get(s, 'catalog/service/txs')[0]['ServiceTaggedAddresses']['x']['Address'] == '10.0.0.9'


@row('Size of `txn` results')
def not_more_than_16_mib(s: Any) -> None:
    for n in range(33):
        put(s, f'kv/heap/{n}', b'x' * 524288)
    status, text, _ = ask(s, 'PUT', 'txn', [{'KV': {'Verb': 'get-tree', 'Key': 'heap/'}}])
    assert status == 409 and 'the results of the transaction are too large' in text, (status, text[:200])
    ask(s, 'DELETE', 'kv/heap/?recurse')


@row('Checks of a session')
def not_more_than_1024(s: Any) -> None:
    status, text, _ = ask(s, 'PUT', 'session/create', {'NodeChecks': [f'c{n}' for n in range(1025)]})
    assert status != 200 and '1024' in text.replace(',', ''), (status, text)


# ---- events, prepared queries ----

@row('Event filters')
def looked_at_when_listed(s: Any) -> None:
    put(s, 'event/fire/early?service=late', b'')
    assert not get(s, 'event/list?name=early')
    put(s, 'agent/service/register', {'Name': 'late'})
    assert get(s, 'event/list?name=early')


@row('`Failover`')
def kept_and_shown(s: Any) -> None:
    failover = {'NearestN': 2, 'Datacenters': ['dc9']}
    made = json.loads(ask(s, 'POST', 'query', {'Name': 'over', 'Service': {'Service': 'x', 'Failover': failover}})[1])['ID']
    shown = get(s, 'query/' + made)[0]['Service']['Failover']
    assert {k: shown[k] for k in failover} == failover
    assert get(s, f'query/{made}/execute')['Nodes'] == []


@row('`Failover`')
def targets_too(s: Any) -> None:
    targets = [{'Peer': 'p', 'Datacenter': ''}, {'Peer': '', 'Datacenter': 'dc9'}]
    body = {'Name': 'aim', 'Service': {'Service': 'x', 'Failover': {'Targets': targets}}}
    made = json.loads(ask(s, 'POST', 'query', body)[1])['ID']
    assert get(s, 'query/' + made)[0]['Service']['Failover'] == {'NearestN': 0, 'Datacenters': None, 'Targets': targets}


@row('`Tags` and `ServiceTags` of an untagged instance in a result')
def no_tags_are_a_list(s: Any) -> None:
    put(s, 'agent/service/register', {'Name': 'untagged', 'Check': {'TTL': '1m', 'Status': 'passing'}})
    ask(s, 'POST', 'query', {'Name': 'untagged', 'Service': {'Service': 'untagged'}})
    found = get(s, 'query/untagged/execute')['Nodes'][0]
    assert found['Service']['Tags'] == [] and all(c['ServiceTags'] == [] for c in found['Checks']), found


@row('Query templates')
def templates_know_a_few_words(s: Any) -> None:
    def store(service: str) -> int:
        return ask(s, 'POST', 'query', {'Name': 'geo-', 'Template': {'Type': 'name_prefix_match', 'Regexp': '^geo-(.*)$'},
                                        'Service': {'Service': service}})[0]
    assert store('${name.full}${name.prefix}${name.suffix}${match(1)}${agent.segment}') == 200
    assert store('${1 + 1}') != 200


# ---- access control ----

def made_token(s: Any, **what: Any) -> Any:
    return put(s, 'acl/token', what, BOSS)


def with_rules(s: Any, name: str, rules: str) -> Any:
    put(s, 'acl/policy', {'Name': name, 'Rules': rules}, BOSS)
    return made_token(s, Policies=[{'Name': name}])


@row('Reading the `SecretID` of a token', acls=True)
def secrets_can_be_read(s: Any) -> None:
    with Server(BINARY, {'acl': {'enabled': True, 'readable_secrets': False, 'tokens': {'initial_management': BOSS}}}) as plain:
        until(lambda: ask(plain, 'GET', 'acl/tokens', token=BOSS)[0] == 200)
        for server, shown in ((s, True), (plain, False)):
            token = made_token(server)
            read = get(server, 'acl/token/' + token['AccessorID'], BOSS)
            assert read.get('SecretID') == (token['SecretID'] if shown else None), read
            assert get(server, 'acl/token/self', token['SecretID'])['SecretID'] == token['SecretID']
            query = {'Name': 'early', 'Token': ABSENT, 'Service': {'Service': 'x'}}
            assert (ask(server, 'POST', 'query', query, BOSS)[0] == 200) == shown


@row('`Token` of a query', acls=True)
def queries_tell_theirs(s: Any) -> None:
    body = {'Name': 'tok', 'Token': BOSS, 'Service': {'Service': 'x'}}
    made = json.loads(ask(s, 'POST', 'query', body, BOSS)[1])['ID']
    assert get(s, 'query/' + made, BOSS)[0]['Token'] == BOSS
    made = json.loads(ask(s, 'POST', 'query', {**body, 'Name': 't2', 'Token': ABSENT}, BOSS)[1])['ID']
    assert get(s, 'query/' + made, BOSS)[0]['Token'] == ABSENT


@row('Permission denied message', acls=True)
def a_denial_names_the_rule(s: Any) -> None:
    token = made_token(s)['SecretID']
    _, text, headers = ask(s, 'PUT', 'kv/app/a', b'', token)
    assert text.endswith('on "app/a"'), text
    assert {k.lower(): v for k, v in headers.items()}['x-acl-missing-rule'] == 'key "app/a" { policy = "write" }', headers


@row('Case of names in rules', acls=True)
def names_in_any_case(s: Any) -> None:
    token = with_rules(s, 'case', 'service "db" { policy = "deny" } service_prefix "" { policy = "write" }')['SecretID']
    assert ask(s, 'PUT', 'agent/service/register', {'Name': 'DB'}, token)[0] == 403


@row('`get` of an unreadable key in `txn`', acls=True)
def hidden_keys_are_left_out(s: Any) -> None:
    put(s, 'kv/hidden', b'1', BOSS)
    token = made_token(s)['SecretID']
    answers = [ask(s, 'PUT', 'txn', [{'KV': {'Verb': 'get', 'Key': key}}], token) for key in ('hidden', 'not-there')]
    assert answers[0][:2] == answers[1][:2] and answers[0][0] == 200, answers


@row('Catalog write without effect or permission', acls=True)
def no_write_tells(s: Any) -> None:
    node = {'Node': 'told', 'Address': '10.0.0.7'}
    put(s, 'catalog/register', node, BOSS)
    token = made_token(s)['SecretID']
    assert ask(s, 'PUT', 'catalog/register', node, token)[0] == 403
    assert ask(s, 'PUT', 'catalog/deregister', {'Node': 'told', 'ServiceID': 'none'}, token)[0] == 403


@row('Permissions for an alias check', acls=True)
def aliases_need_reading(s: Any) -> None:
    token = with_rules(s, 'alias', 'service "mine" { policy = "write" }')['SecretID']
    put(s, 'agent/service/register', {'Name': 'theirs'}, BOSS)
    alias = {'Name': 'mine', 'Check': {'AliasService': 'theirs'}}
    assert ask(s, 'PUT', 'agent/service/register', alias, token)[0] == 403


@row("`acl/token/self` with the server's default token")
def the_default_one_is_hidden(_: Any) -> None:
    with Server(BINARY, {'acl': {'enabled': True, 'tokens': {'initial_management': BOSS, 'default': BOSS}}}) as s:
        until(lambda: ask(s, 'GET', 'acl/token/self')[0] == 200)
        assert get(s, 'acl/token/self')['SecretID'] == BOSS
        plain = made_token(s)['SecretID']
        put(s, 'agent/token/default', {'Token': plain}, BOSS)
        assert get(s, 'acl/token/self')['SecretID'] == '<hidden>'


@row('Auth methods `oidc` and `aws-iam`', acls=True)
def two_methods_less(s: Any) -> None:
    for kind in ('oidc', 'aws-iam'):
        assert ask(s, 'PUT', 'acl/auth-method', {'Name': kind, 'Type': kind, 'Config': {}}, BOSS)[0] != 200


@row('`down_policy` and ACL replication', acls=True)
def nothing_to_replicate(s: Any) -> None:
    assert get(s, 'acl/replication', BOSS)['Enabled'] is False


@row('Auth method `jwt`', acls=True)
def the_issuer_is_asked_later(s: Any) -> None:
    def status(url: str) -> int:
        return ask(s, 'PUT', 'acl/auth-method', {'Name': url[:5].strip(':'), 'Type': 'jwt', 'Config': {'JWKSURL': url}}, BOSS)[0]
    assert status('https://a.invalid/keys') == status('file:///nowhere') == 200


# ---- the agent ----

@row('Metric families')
def others_are_ours(s: Any) -> None:
    told = ask(s, 'GET', 'agent/metrics?format=prometheus')[1]
    with open(os.path.join(ROOT, 'docs', 'reference', 'metrics.md'), encoding='utf-8') as f:
        page = f.read()
    for name in re.findall(r'^# TYPE (\w+)', told, re.MULTILINE):
        assert name.startswith(('consul_', 'rollcall_', 'process_')), name
        assert name.removeprefix('consul_') in page, f'{name} is not in metrics.md'


@row('`DebugConfig` in `agent/self`')
def what_clients_read(s: Any) -> None:
    assert 0 < len(get(s, 'agent/self')['DebugConfig']) < 100


@row('`operator/usage` with an index')
def any_instance_wakes(s: Any) -> None:
    indexes = set()
    for tag in ('a', 'b'):
        put(s, 'agent/service/register', {'Name': 'used', 'Tags': [tag]})
        indexes.add(ask(s, 'GET', 'operator/usage')[2]['X-Consul-Index'])
    assert len(indexes) == 2


@row('Raft and autopilot status')
def seen_without_a_leader(_: Any) -> None:
    class Lonely(Server):  # type: ignore[misc]
        def args(self) -> list[str]:
            return ['-bootstrap-expect=3', '-node=node1']

        def wait_ready(self, limit: float = 30.0) -> None:
            def answers() -> bool:
                try:
                    return ask(self, 'GET', 'status/leader')[0] == 200
                except OSError:
                    return False
            until(answers)
    with Lonely(BINARY) as s:
        assert ask(s, 'GET', 'operator/autopilot/health')[0] == 429
        assert ask(s, 'GET', 'operator/raft/configuration')[0] == 200


@row('`operator/keyring`')
def for_both_pools(_: Any) -> None:
    with Server(BINARY, {'encrypt': 'MDEyMzQ1Njc4OWFiY2RlZg=='}) as s:
        assert [pool['WAN'] for pool in get(s, 'operator/keyring?relay-factor=3')] == [True, False]


@row('`operator/autopilot/configuration`')
def stored_and_given_back(s: Any) -> None:
    change = {'CleanupDeadServers': False, 'LastContactThreshold': '300ms', 'MaxTrailingLogs': 9}
    put(s, 'operator/autopilot/configuration', change)
    shown = get(s, 'operator/autopilot/configuration')
    assert {k: shown[k] for k in change} == change


@row('Reload')
def some_settings_wait_for_a_restart(_: Any) -> None:
    with Server(BINARY, {'discovery_max_stale': '7s'}) as s:
        path = os.path.join(s.dir, 'agent.json')
        with open(path, encoding='utf-8') as f:
            config = json.load(f)
        config['discovery_max_stale'] = '9s'
        with open(path, 'w', encoding='utf-8') as f:
            json.dump(config, f)
        status, told, *_ = ask(s, 'PUT', 'agent/reload')
        assert status == 200 and 'discovery_max_stale' in told, told


@row('Settings of unimplemented features')
def noted_at_the_start(_: Any) -> None:
    with Server(BINARY, {'auto_reload_config': True}) as s:
        until(lambda: 'Setting is not supported and has no effect: key=auto_reload_config' in s.log())


@row('`retry_join` with `provider=` or `exec=`')
def providers_are_left_out(_: Any) -> None:
    with Server(BINARY, {'retry_join': ['provider=aws tag_key=a tag_value=b', '127.0.0.1']}) as s:
        until(lambda: 'a DNS name that resolves to all of them. Ignoring this address and using the others' in s.log())


@row('`auto_encrypt.allow_tls`')
def clients_get_no_certificates(_: Any) -> None:
    with Server(BINARY, {'auto_encrypt': {'allow_tls': True}}) as s:
        until(lambda: 'Setting is not supported and has no effect: key=auto_encrypt.allow_tls' in s.log())


@row('Template without a result in `client_addr` or `addresses`')
def the_default_counts(_: Any) -> None:
    with Server(BINARY, {'addresses': {'http': '{{ GetInterfaceIP "nosuch0" }}'}}) as s:
        until(lambda: 'matches no address on this machine; using the default' in s.log())


# ---- DNS ----

@row('PTR query for an unknown address, without recursors')
def unknown_addresses(s: Any) -> None:
    told = dig(s, '-x', '10.9.9.9')
    assert 'NXDOMAIN' in told and 'SOA' in told, told


@row('Node in an unknown datacenter')
def nodes_elsewhere(s: Any) -> None:
    assert all('NXDOMAIN' in dig(s, 'node1.node.dc9.consul', kind) for kind in ('SRV', 'A'))


@row('Recursor that is the server itself')
def no_loops(_: Any) -> None:
    try:
        with Server(BINARY) as s:
            s.stop()
            s.config['recursors'] = [f'127.0.0.1:{s.dns_port}']
            s.start()
    except RuntimeError as e:
        assert 'recursor' in str(e), e
    else:
        raise AssertionError('it started')


@row('NSID (RFC 5001)')
def who_answers(s: Any) -> None:
    assert '("node1")' in dig(s, '+nsid', 'consul.service.consul')


@row('`<hex>.addr` under `alt_domain`')
def names_as_asked_for(_: Any) -> None:
    with Server(BINARY, {'alt_domain': 'other.'}) as s:
        put(s, 'agent/service/register', {'Name': 'alt', 'Port': 7, 'Address': '10.0.0.9'})
        assert '0a000009.addr.dc1.other.' in dig(s, 'alt.service.other', 'SRV', '+short')
        assert re.search(r'^0a000009\.addr\.other\.\s.*10\.0\.0\.9', dig(s, '0a000009.addr.other'), re.MULTILINE)


@row('AAAA query for a service whose address is a name in the domain')
def only_what_was_asked_for(s: Any) -> None:
    put(s, 'agent/service/register', {'Name': 'named', 'Address': 'node1.node.consul'})
    assert '127.0.0.1' not in dig(s, 'named.service.consul', 'AAAA', '+short', '+dnssec')


@row('TC bit')
def only_if_asked_to(s: Any) -> None:
    for n in range(6):
        put(s, 'agent/service/register', {'Name': 'crowd', 'ID': f'crowd{n}', 'Address': f'10.0.0.{n + 10}'})
    told = dig(s, 'crowd.service.consul', '+noedns', '+ignore')
    assert 'ANSWER: 3' in told and ' tc' not in told, told


# ---- the command line ----

@row('`version`')
def both_names(_: Any) -> None:
    with tempfile.TemporaryDirectory() as folder:
        os.symlink(BINARY, folder + '/consul')
        for program, first in ((BINARY, 'Rollcall v'), (folder + '/consul', 'Consul v2.1.0\n')):
            assert subprocess.run([program, 'version'], capture_output=True, text=True, check=True).stdout.startswith(first)


@row('`exec`')
@row('Service mesh and Enterprise commands')
def commands_left_out(s: Any) -> None:
    for name, why in (('exec', 'ssh or Ansible'), ('connect', 'service mesh'), ('license', 'Consul Enterprise')):
        status, told = cli(s, name)
        assert status == 1 and why in told, told


@row('`troubleshoot ports` without `-ports`')
def ports_of_a_server(s: Any) -> None:
    told = ' '.join(cli(s, 'troubleshoot', 'ports', '-help')[1].split())  # to ask is for tests with ports of their own
    assert 'The default is 8500, 8501, 8600 and 8300.' in told, told


# ---- what other tests show ----

# Row: a test's file, and words in it.
ELSEWHERE: dict[str, tuple[str, str]] = {
    'TTL session from another machine, without node checks':
        ('tests/system/cluster/test_cluster_sessions.py', 'test_leader_failure_invalidates_only_sessions_that_depend_on_the_node'),
    'Unknown fields in a request body':
        ('tests/unit/api/json/test_api_decode.c', 'an_unknown_field_without_a_value_is_no_fault'),
    'Empty values in a request body':
        ('tests/unit/api/json/test_api_define.c', 'zero_means_the_default'),
    'Unpaired surrogate (`\\ud83d`) in a request body':
        ('tests/unit/api/json/test_api_decode.c', 'a_remark_that_was_cut_inside_an_emoji_is_mended'),
    'Unescaped `%` or `;` in `?note=` and `?reason=`':
        ('tests/unit/api/http/test_api_router.c', 'a_remark_is_taken_however_it_was_cut'),
    '`Address` that is a URL or has a port':
        ('tests/unit/api/json/test_api_define.c', 'an_address_that_cannot_be_meant_is_mended_or_refused'),
    'Recursor name that does not resolve at startup':
        ('tests/unit/agent/config/test_agent_config.c', 'recursors_may_be_names'),
    '`Policy = "READ"` in rules':
        ('tests/unit/api/acl/test_api_acl_method.c', 'rules_are_stored_in_lower_case'),
    '`CONSUL_HTTP_ADDR` without a port':
        ('tests/unit/base/net/test_base_http_address.c', 'addresses_are_read_as_by_consuls_client'),
    'Unusual keys':
        ('tests/rules/surface.py', 'def rule_36_keys_stay_as_they_are_written('),
    '`ServicePorts` of a service without named ports':
        ('tests/rules/surface.py', 'def rule_35_a_service_has_several_ports_with_names('),
    '`watch` without a handler, if the query is rejected': ('tests/commands/run', 'def watching_without_rights('),
    '`debug`': ('tests/commands/run', 'def debugging('),
    '`snapshot decode`': ('tests/commands/run', 'def snapshot_of_rights('),
    '`acl token update` without identity flags': ('tests/commands/run', 'def acl_merging('),
    'Registration ownership': ('tests/health/run', 'def it_moves('),
    'Same service ID on several hosts': ('tests/health/owners', 'def test_hosts_that_share_an_id_have_an_instance_each('),
    'Node maintenance and node checks': ('tests/health/owners', 'takes out no stranger'),
    '`bootstrap_expect` 1 with join addresses':
        ('tests/unit/raft/test_raft_cluster.c', 'one_that_could_begin_alone_joins_the_cluster_that_it_finds'),
    'DNS over TLS': ('tests/tls/https.py', 'def dns('),
    '`encrypt`': ('tests/tls/run', 'def part_secret('),
    'Overload': ('tests/unit/api/http/read/test_api_read_barrier.c', 'Retry-After'),
    '`limits.http_max_conns_per_client`': ('tests/unit/api/http/conn/test_api_clients.c', 'one_connection_too_many_is_told_so_and_closed'),
    '`limits.request_limits`': ('tests/attacks/greedy.py', 'request_limits'),
    'Expensive filters': ('tests/attacks/costly.py', 'def attack('),
    'Timeouts for slow clients': ('tests/attacks/crowds.py', 'def slow('),
    'Blocking queries and a restore': ('tests/unit/api/http/read/test_api_blocking.c', 'a_restore_wakes_all'),
    'Script checks': ('tests/unit/api/json/test_api_define.c', 'script_checks_are_taken_where_scripts_are_enabled'),
    'Script that leaves a background process':
        ('tests/unit/healthcheck/probes/test_healthcheck_script.c', 'what_stays_in_the_background_is_not_waited_for'),
    'OS service checks': ('tests/unit/healthcheck/probes/test_healthcheck_systemd.c', 'a_unit_passes_while_it_is_active'),
    'Proxies for HTTP checks': ('tests/unit/healthcheck/probes/test_healthcheck_http.c', 'a_proxy_that_refuses_or_is_gone_says_so'),
    'Checks of external nodes': ('tests/health/run', 'external-probe'),
    'Thresholds when probing starts':
        ('tests/unit/healthcheck/test_healthcheck_agent.c', 'a_status_from_before_a_restart_is_held_by_its_threshold'),
    'Connections of HTTP checks': ('tests/unit/healthcheck/probes/test_healthcheck_http.c', 'a_connection_serves_the_next_run_and_no_more'),
    'Targets of SRV records': ('tests/support/dnsmsg.c', 'compressed target'),
    'Check `Timeout` above 30 s': ('tests/unit/healthcheck/test_healthcheck_sim.c', 'targets_that_hang_together_are_all_noticed'),
    'Check from a file after a restart': ('tests/unit/agent/config/test_agent_definitions.c', 'a_check_that_exists_keeps_its_status'),
    'Rows that a writing `txn` reads or deletes': ('tests/unit/registry/kv/test_registry_txn.c', 'its_work_is_bounded'),
    'Entries that a registration replaces':
        ('tests/acl/bypass.py', 'def a_node_is_not_renamed_away_by_its_id('),
    'Token change during `agent/monitor` or `agent/metrics/stream`': ('tests/acl/bypass.py', 'def a_stream_ends_with_its_token('),
    'Auth method `kubernetes`': ('tests/acl/story.py', 'kubernetes.default.svc'),
    '`raft_prevote_disabled`': ('tests/unit/raft/guard/test_raft_guard.c', 'NO_PRE_VOTE'),
    '`server_rejoin_age_max`': ('tests/acl/story.py', 'def a_server_that_was_away_lets_no_deleted_token_change_anything('),
    'Token of a registration': ('tests/acl/story.py', 'no secret is to be found on any disk'),
    '`Min`, `Max`, `Stddev` and quantiles of metrics':
        ('tests/unit/base/log/test_base_metrics.c', 'a_summary_knows_the_quantiles_of_its_last_interval'),
    'Slow reader of `agent/monitor`':
        ('tests/unit/base/log/test_base_log.c', 'a_slow_reader_is_not_waited_for_all_the_time'),
    'Identical concurrent recursive queries': ('tests/unit/dns/test_dns_relay.c', 'equal_questions_are_asked_once'),
    'Target of a CNAME to another domain': ('tests/unit/dns/test_dns_answers.c', 'what_an_alias_leads_to_goes_beside_it'),
    'UDP overload': ('tests/unit/dns/test_dns_shed.c', 'a_backlog_that_lasts_is_shed_by_age'),
    'Too many records for the message': ('tests/unit/dns/test_dns_sizes.c', 'an_answer_is_filled_before_anything_beside_it'),
    'Malformed queries': ('tests/unit/dns/test_dns_answers.c', 'NOTIMP'),
}


def shown() -> dict[str, tuple[str, str]]:
    """ELSEWHERE, and the recordings whose differences are accepted."""
    out = dict(ELSEWHERE)
    with open(os.path.join(ROOT, 'tests', 'conformance', 'accepted.txt'), encoding='utf-8') as f:
        for line in f:
            if not line.startswith('#'):
                scenario, _, name = (part.strip() for part in line.split('|', 2))
                out.setdefault(name, ('tests/conformance/accepted.txt', scenario))
    return out


def rows_of(page: str) -> list[str]:
    """The first cells of the page's tables, without their heads."""
    with open(os.path.join(ROOT, 'docs', 'reference', page), encoding='utf-8') as f:
        return [name for name in re.findall(r'^\| (.*?) \| .*\|$', f.read(), re.MULTILINE) if name != 'Topic']


def main() -> int:
    rows = rows_of('differences.md')
    for name, method, path, body, status, text in ASKED:
        def asks(s: Any, what: Any = (method, path, body), status: int = status, text: str = text) -> None:
            got = ask(s, *what)
            assert got[0] == status and text in got[1], f'{what[0]} {what[1][:80]}: {got[0]} {got[1][:300]}'
        TESTS.setdefault(name, []).append(asks)
    others = shown()
    rows += [name for page in MORE for name in rows_of(page) if name in TESTS or name in others]
    count = {'ok': 0, 'FAIL': 0, 'none': 0}

    def tell(what: str, name: str, why: str = '') -> None:
        count[what] += 1
        if what == 'FAIL' or '-v' in sys.argv:
            print(f'{what:4} differences: {name}{": " if why else ""}{why}', flush=True)

    for name in [n for n in [*TESTS, *others] if n not in rows]:
        tell('FAIL', name, 'the page has no such row')
    acl = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': BOSS}}}
    with Server(BINARY) as plain, Server(BINARY, acl) as strict:
        until(lambda: ask(strict, 'GET', 'acl/token/self', token=BOSS)[0] == 200)
        for name in rows:
            try:
                for test in TESTS.get(name, []):
                    test(strict if test in WITH_ACLS else plain)
                if name in others:
                    path, words = others[name]
                    with open(os.path.join(ROOT, path), encoding='utf-8') as f:
                        assert words in f.read(), f'{path} has no {words!r}'
            except Exception as e:  # noqa: BLE001
                tell('FAIL', name, f'{type(e).__name__}: {e}'[:700])
            else:
                tell('ok' if name in TESTS or name in others else 'none', name)
    print(f'note: {count["none"]} rows have no test')
    print(f'{count["ok"]} passed, {count["FAIL"]} failed')
    return 1 if count['FAIL'] else 0


if __name__ == '__main__':
    sys.exit(main())
