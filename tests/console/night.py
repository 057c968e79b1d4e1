"""Asked by somebody who was woken: what is wrong, since when, who did it, and how it is taken back."""
import datetime
import fcntl
import os
import pty
import re
import shlex
import struct
import subprocess
import termios
import time
from collections.abc import Iterable
from typing import Any

from cluster import Agent, World, form
from why import ACLS, HISTORY, ROOT, Place, place, until


def on_terminal(p: Place, *args: str, zone: str = 'UTC', columns: int = 80) -> str:
    """What the command prints on a terminal."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack('HHHH', 24, columns, 0, 0))
    with subprocess.Popen([p.server.binary, *args], stdout=theirs, stderr=theirs, stdin=subprocess.DEVNULL, env={
            'PATH': os.environ['PATH'], 'TZ': zone, 'CONSUL_HTTP_ADDR': f'127.0.0.1:{p.server.http_port}'}) as process:
        os.close(theirs)
        said = b''
        while True:
            try:
                part = os.read(ours, 65536)
            except OSError:     # Linux tells the end so
                break
            if not part:
                break
            said += part
        os.close(ours)
    assert process.returncode == 0, said
    return said.decode().replace('\r\n', '\n')


def typed_times(binary: str) -> None:
    """times are typed as people do, and a wrong one is told what is right"""
    with place(binary, HISTORY) as p:
        p.call('PUT', '/v1/kv/app/limit', b'100')
        time.sleep(0.05)
        then = datetime.datetime.now(datetime.UTC)
        time.sleep(0.05)
        for value in (b'0', b'1', b'2'):      # a script that went on writing
            p.call('PUT', '/v1/kv/app/limit', value)
        clock = then.strftime('%H:%M:%S.%f')[:-3]
        day = then.strftime('%Y-%m-%d')
        for moment in (clock, f'{day} {clock}', f'{day}T{clock}Z', f'{day} {clock} +00:00'):
            assert p.rollcall('kv', 'get', f'-at={moment}', 'app/limit') == '100\n', moment
            assert p.call('GET', f'/v1/kv/app/limit?raw&at={moment.replace(" ", "%20")}')[1] == b'100', moment
        assert p.call('GET', f'/v1/kv/app/limit?raw&at={day}T{clock}+00:00')[1] == b'100'      # the + of a query is a blank
        tokyo = (then + datetime.timedelta(hours=9)).strftime('%H:%M:%S.%f')[:-3]
        assert on_terminal(p, 'kv', 'get', f'-at={tokyo}', 'app/limit', zone='JST-9') == '100\n'
        assert 'a time such as 14:03' in p.rollcall('kv', 'get', '-at=soon', 'app/limit', status=1)
        assert 'is in the future' in p.rollcall('history', '-from=2199-01-01', status=1)
        assert 'History is not retained for that time: it starts at' in p.rollcall('kv', 'get', '-at=-2d', 'app/limit', status=1)
        assert 'Index 99999 does not exist yet' in p.rollcall('kv', 'get', '-at=99999', 'app/limit', status=1)
        assert 'Reverted 1 key' in p.rollcall('kv', 'undo', f'-to={clock}', '-note=a wrong script', 'app/limit')
        assert p.rollcall('kv', 'get', 'app/limit') == '100\n' and 'wrong script' in p.rollcall('history')
        assert 'No keys need to be reverted' in p.rollcall('kv', 'undo', f'-to={clock}', 'app/limit')


def registered(p: Place, port: int = 80, **more: Any) -> None:
    p.put('/v1/agent/service/register', {'Name': 'web', 'ID': 'web-1', 'Port': port, 'Address': '10.0.0.1', 'Check': {
        'CheckID': 'beat', 'TTL': '10m'}, **more})


def told(p: Place) -> list[str]:
    """What history says of web, oldest first, without times and blanks."""
    lines = p.rollcall('history', 'web').splitlines()[1:]
    return [re.sub(' +', ' ', line.split(' ', 1)[1]).strip() for line in reversed(lines)]


def failures(binary: str) -> None:
    """who is still down is not told as having come back, and what a registration changed is named"""
    with place(binary, HISTORY) as p:
        registered(p, Meta={'version': '1'})
        for status in ('pass', 'fail', 'pass', 'fail'):
            p.put(f'/v1/agent/check/{status}/beat?note=no%20disk')
        assert told(p) == ['web (web-1) registered with version 1 127.0.0.1 at node1', 'web (web-1) is passing 127.0.0.1 at node1',
                           'web (web-1) failed for 0s no disk 127.0.0.1 at node1',
                           'web (web-1) passing -> critical no disk 127.0.0.1 at node1'], told(p)
        registered(p, Meta={'version': '2'})
        registered(p, Meta={'version': '3'})
        registered(p, Meta={'version': '3'}, port=81)
        registered(p, Meta={'version': '3'}, port=81, Tags=['new'])
        registered(p, Meta={'version': '3', 'zone': 'a'}, port=81, Tags=['new'])
        registered(p, Meta={'version': '3'}, port=81, Tags=['new'])
        registered(p, Meta={'version': '3', 'canary': ''}, port=81, Tags=['new'])
        registered(p, Meta={'version': '3', 'canary': ''}, port=81, Tags=['new'], Weights={'Passing': 1, 'Warning': 4})
        assert [line.removeprefix('web (web-1) ').removesuffix(' 127.0.0.1 at node1') for line in told(p)[4:]] == [
            'version changed from 1 to 2', 'version changed from 2 to 3', 'port changed from 80 to 81',
            'tags changed from (none) to new', 'metadata zone changed from (none) to a',
            'metadata zone changed from a to (none)', 'metadata canary added', 'warning weight changed from 1 to 4'], told(p)


def causes(binary: str) -> None:
    """those that fail for one reason are one line, also where each names its address; another reason is another"""
    with place(binary, HISTORY) as p:
        for i in range(4):
            p.put('/v1/agent/service/register', {'Name': 'web', 'ID': f'web-{i}', 'Port': 80, 'Address': f'10.0.0.{i + 1}',
                                                 'Check': {'CheckID': f'c{i}', 'TTL': '10m', 'Status': 'passing'}})
        for i, why in enumerate(('10.0.0.1:80%20refused', '10.0.0.2:80%20refused', 'disk%20full', '10.0.0.4:80%20refused')):
            p.put(f'/v1/agent/check/fail/c{i}?note={why}')
        said = p.rollcall('history', 'web')
        assert re.search('3 instances of web passing -> critical .*refused', said), said
        assert re.search(r'web \(web-2\) passing -> critical +disk full', said), said


def wrong(binary: str) -> None:
    """what is wrong is asked without a name"""
    with place(binary, HISTORY) as p:
        registered(p)
        p.put('/v1/agent/check/pass/beat')
        assert p.rollcall('explain') == 'No service needs attention (2 registered)\n'
        p.instance('db-1', Service='db')
        p.instance('db-2', node='n2', Service='db', status='critical')
        until(lambda: 'registered). Degraded: db (1 of 2 healthy)' in p.rollcall('explain'))
        p.put('/v1/agent/check/fail/beat?note=no%20disk')
        until(lambda: re.search(r'^web +0 of 1 +\S+Z +no disk$', p.rollcall('explain'), re.MULTILINE) is not None)
        assert 'require a service name' in p.rollcall('explain', '-tag=x', status=1)


def terminal(binary: str) -> None:
    """tables fit a terminal, with times by its clock, and scripts get whole lines"""
    with place(binary, HISTORY) as p:
        registered(p)
        p.put('/v1/agent/check/pass/beat')
        p.put('/v1/agent/check/fail/beat?note=' + 'the%20disk%20of%20the%20database%20is%20full%20' * 4)
        p.call('PUT', '/v1/kv/k?note=why', b'value ' * 30)
        for args in (('history',), ('explain', 'web'), ('kv', 'history', 'k')):
            said = on_terminal(p, *args, zone='JST-9')
            table = said.split('\n\n')[1] if args[0] == 'explain' else said
            assert max(len(line) for line in table.splitlines()) <= 80, said
            assert '(JST)' in said and re.search(r'\b\d\d:\d\d:\d\d\.\d{3} ', said), said
            assert 'T' in p.rollcall(*args) and '(JST)' not in p.rollcall(*args)
        assert re.search(r'^\S+T\S+Z .* the disk of .* full *127', p.rollcall('history', 'web'), re.MULTILINE)


def mistyped(binary: str) -> None:
    """a name that nothing is remembered of is told the one that was meant"""
    with place(binary, HISTORY) as p:
        p.instance('web-1')
        p.call('PUT', '/v1/kv/app/limit', b'1')
        for args, meant in ((('history', 'wbe'), 'web'), (('history', 'WE'), 'web'), (('history', 'web-1'), 'web'),
                            (('history', '-node=n2'), 'n1'), (('kv', 'history', 'APP/limit'), 'app/limit'),
                            (('kv', 'history', 'app/limti'), 'app/limit'), (('history', '-key=app/limti'), 'app/limit')):
            said = p.rollcall(*args)
            assert f'Did you mean "{meant}"?' in said, (args, said)
        assert 'in this time range' in p.rollcall('history', '-from=0s', 'web')
        p.put('/v1/agent/service/register', {'Name': 'Customer-billing', 'Port': 80})
        assert 'Did you mean "Customer-billing"?' in p.rollcall('explain', 'BILL', status=1)


def taken_away(binary: str) -> None:
    """who was deregistered by mistake is named, and comes back by the command that is told, with its node"""
    with place(binary, HISTORY) as p:
        p.instance('web-1', node='n1')
        p.instance('web-2', node='n2')
        p.put('/v1/catalog/register', {'Node': 'n2', 'Address': '10.0.0.2', 'Check': {'CheckID': 'disk', 'Status': 'passing'}})
        before = p.get('/v1/health/service/web')
        p.put('/v1/catalog/deregister', {'Node': 'n2'})
        said = p.rollcall('explain', 'web')
        assert '1 of 1 ' in said and re.search(r'^web-2 +n2 +\S+Z +deregistered +127.0.0.1 at node1$', said, re.MULTILINE), said
        copy(p, said)
        assert without_indexes(p.get('/v1/health/service/web')) == without_indexes(before)
        assert 'Deregistered' not in p.rollcall('explain', 'web')
        for node in ('n1', 'n2'):
            p.put('/v1/catalog/deregister', {'Node': node})
        said = p.rollcall('explain', 'web', status=1)
        assert 'Its last instance, web-' in said, said
        copy(p, said.split('To restore the instance: ')[1].rstrip(')\n'))
        assert without_indexes(p.get('/v1/health/service/web')) == without_indexes(before)


def without_indexes(x: Any) -> Any:
    if isinstance(x, dict):
        return {k: without_indexes(v) for k, v in x.items() if k not in ('CreateIndex', 'ModifyIndex', 'LastChange')}
    return [without_indexes(v) for v in x] if isinstance(x, list) else x


def shell(binary: str, address: str, command: str) -> str:
    """Copied into a shell, it does what it says."""
    command = command.strip().replace('curl ', 'curl -sS -f ', 1).replace('rollcall ', shlex.quote(binary) + ' ', 1)
    done = subprocess.run(['sh', '-c', command], capture_output=True, text=True, timeout=30, check=False, env={
        'PATH': os.environ['PATH'], 'CONSUL_HTTP_ADDR': address})
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def copy(p: Place, said: str) -> None:
    shell(p.server.binary, f'127.0.0.1:{p.server.http_port}', said.splitlines()[-1])


def rights(binary: str) -> None:
    """who took a right from a token is told to who may read ACLs, and who sees only a part is told so"""
    with place(binary, ACLS, ROOT) as p:
        until(lambda: p.call('GET', '/v1/acl/token/self')[0] == 200)
        p.put('/v1/acl/policy', {'Name': 'writer', 'Rules': 'service "web" { policy = "write" }'})
        p.put('/v1/acl/policy', {'Name': 'viewer', 'Rules': 'service "web" { policy = "read" }\nnode_prefix "" { policy = "read" }'})
        bob = p.put('/v1/acl/token', {'Description': "Bob's laptop", 'Policies': [{'Name': 'global-management'}]})['SecretID']
        robot = p.put('/v1/acl/token', {'Description': 'robot', 'Policies': [{'Name': 'writer'}]})
        viewer = p.put('/v1/acl/token', {'Description': 'on call', 'Policies': [{'Name': 'viewer'}]})['SecretID']
        body = {'AccessorID': robot['AccessorID'], 'Description': 'robot', 'Policies': [{'Name': 'viewer'}]}
        assert p.call('PUT', f'/v1/acl/token/{robot["AccessorID"]}', body, token=bob)[0] == 200
        said = p.rollcall('history', '-by=bob')
        assert re.search(r'changed token robot +removed policy writer, added policy viewer +Bob', said), said
        assert p.call('DELETE', f'/v1/acl/token/{robot["AccessorID"]}', token=bob)[0] == 200
        assert re.search(r'deleted token robot +Bob', p.rollcall('history', '-limit=1'))
        assert 'created policy writer' in p.rollcall('history') and 'settings' not in p.rollcall('history')
        p.instance('web-1')
        p.instance('db-1', Service='db')
        said = p.rollcall('history', token=viewer)
        assert 'web-1' in said and 'robot' not in said and 'not allowed to read' in said, said
        said = p.rollcall('history', 'db', token=viewer)
        assert 'not allowed to read' in said and 'No history found' not in said, said
        nobody = p.put('/v1/acl/token', {'Description': 'nobody'})['SecretID']
        said = p.rollcall('history', token=nobody, status=1)
        assert 'not allowed to read any changes: it needs service_prefix' in said, said
        said = p.rollcall('explain', token=nobody, status=1)
        assert 'not allowed to read any services' in said and 'needs attention' not in said, said


def restored(binary: str) -> None:
    """after a restore without history its answers say where they begin, and what was there is no news"""
    with place(binary, HISTORY) as p:
        registered(p)
        p.call('PUT', '/v1/kv/k', b'one')
        path = os.path.join(p.server.dir, 'old.snap')
        p.rollcall('snapshot', 'save', path)
        p.call('PUT', '/v1/kv/k', b'two')
        assert 'History starts' not in p.rollcall('history') + p.rollcall('kv', 'history', 'k')
        for i in range(20):  # too much to keep the history across the restore
            p.call('PUT', f'/v1/kv/large/{i}', b'x' * 500_000)
        p.rollcall('snapshot', 'restore', path)
        assert 'History starts at 2' in p.rollcall('history') and 'History starts at 2' in p.rollcall('history', 'web')
        p.call('PUT', '/v1/kv/k', b'three')
        assert 'History starts at 2' in p.rollcall('kv', 'history', 'k')
        p.rollcall('kv', 'undo', 'k')
        assert p.rollcall('kv', 'get', 'k') == 'one\n'
        p.call('PUT', '/v1/kv/new', b'1')
        assert 'History starts' not in p.rollcall('kv', 'history', 'new')


def ask(agents: Iterable[Agent], *args: str) -> list[str]:
    return [a.run(*args) for a in agents]


def servers(binary: str) -> None:
    """any of three servers tells the same, its advice works there, and a death is no deregistration"""
    w = World(binary)
    try:
        agents = form(w, ['a', 'b', 'c'])
        first = {'Name': 'batch', 'ID': 'batch-1', 'Port': 7, 'Check': {'TTL': '10m'}}       # its node's own
        own = {'Name': 'web', 'ID': 'web-1', 'Port': 80, 'Address': '10.0.0.1', 'Check': {'TTL': '10m', 'Status': 'passing'}}
        for body in (first, own):
            assert agents[2].call('PUT', '/v1/agent/service/register', str(body).replace("'", '"'))[0] == 200
        until(lambda: all('batch-1' in said for said in ask(agents, 'explain', '-stale', 'batch')))
        for a in agents[:2]:
            said = a.run('explain', 'batch')
            assert f"curl 'http://{a.ip}:8500/" in said, said
            shell(binary, f'{a.ip}:8500', said.splitlines()[-1])
            until(lambda a=a: '1 of 1 ' in a.run('explain', 'batch'))    # type: ignore[misc]
            agents[2].call('PUT', '/v1/agent/check/fail/service:batch-1')
        agents[2].proc.kill()
        agents[2].proc.wait()
        until(lambda: 'owning server changed from c to' in agents[0].run('history', 'web'))
        for said in ask(agents[:2], 'history', 'web'):
            assert 'deregistered' not in said and 'unreachable' not in said, said
        assert 'Deregistered' not in agents[0].run('explain', 'web')
        until(lambda: 'batch (batch-1) critical -> unreachable' in agents[0].run('history', 'batch'))
    finally:
        w.close()


TESTS = [typed_times, failures, causes, wrong, terminal, mistyped, taken_away, rights, restored, servers]
