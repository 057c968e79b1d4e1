"""`routes render -watch` with a check: what a gateway refuses never reaches it, and the registry tells why.

`Keeper` is that command in a folder of its own. The last two functions do it with the real nginx and HAProxy."""
from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import stat
import subprocess
import time
import urllib.parse
from collections.abc import Callable
from typing import Self

import table

Until = Callable[..., None]


class Keeper:
    """Keeps FILE of the format openapi, which is the same on all machines, and runs what it is told to."""

    def __init__(self, binary: str, registry, folder: str, name: str, *flags: str, form: str = 'openapi',
                 command: tuple[str, ...] = (), service: str = 'kept') -> None:
        self.folder = os.path.join(folder, name)
        os.makedirs(self.folder, exist_ok=True)
        self.file, self.log_path = os.path.join(self.folder, 'routes.conf'), os.path.join(self.folder, 'log')
        self.registry, self.name = registry, name
        self.argv = [binary, 'routes', 'render', '-watch', f'-gateway={name}', f'-out={self.file}', *flags]
        self.argv += ([f'-service={service}'] if service else []) + [form, *command]
        self.env = dict(os.environ, CONSUL_HTTP_ADDR=f'127.0.0.1:{registry.http_port}')
        self.proc: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        with open(self.log_path, 'ab') as log:
            self.proc = subprocess.Popen(self.argv, stdout=log, stderr=log, stdin=subprocess.DEVNULL, env=self.env)
        return self

    def __exit__(self, *_: object) -> None:
        assert self.proc is not None
        self.proc.terminate()
        self.proc.wait(10)

    def text(self) -> str:
        with open(self.file) as f:
            return f.read()

    def log(self) -> str:
        with open(self.log_path) as f:
            return f.read()

    def has(self, part: str) -> bool | str:
        return part in self.text() or f'{self.text()[-300:]!r}; {self.log()[-500:]}'

    def reported(self) -> dict:
        """What the registry knows of this gateway."""
        status, text, _ = self.registry.call('GET', '/v1/routes/gateways')
        assert status == 200, text
        return {g['Name']: g for g in json.loads(text)}.get(self.name, {})

    def command(self, *words: str) -> str:
        """What `rollcall routes WORDS` prints."""
        return subprocess.run([self.argv[0], 'routes', *words], check=True, capture_output=True, text=True, env=self.env).stdout

    def is_in(self, state: str) -> bool | str:
        return self.reported().get('State') == state or f'{self.reported()}; {self.log()[-500:]}'


def publish(registry, path: str, name: str = 'kept', port: int = 1) -> None:
    status, text, _ = registry.call('PUT', '/v1/agent/service/register', {
        'Name': name, 'Address': '127.0.0.1', 'Port': port, 'Meta': {'route-x': path}})
    assert status == 200, text


def refused_stays_out(binary: str, registry, folder: str, until: Until) -> None:
    """A check that names the new file sees it beside the old one."""
    publish(registry, '/good')
    with Keeper(binary, registry, folder, 'beside',
                '-check=if grep -q bad {}; then echo no bad routes here; exit 3; fi') as keeper:
        until('the first file', lambda: keeper.has('/good'))
        os.chmod(keeper.file, 0o640)
        until('its report', lambda: keeper.is_in('current'))
        runs = keeper.reported()
        assert (runs['Format'], runs['Refused']) == ('openapi', None) and runs['Index'] > 0, runs
        publish(registry, '/bad')
        until('the refusal is told', lambda: keeper.is_in('refused'))
        told = keeper.reported()
        assert 'exit status 3' in told['Refused']['Error'], told
        assert 'no bad routes here' in told['Refused']['Error'], told
        assert told['Refused']['Index'] > told['Index'] == runs['Index'] and told['Since'] == runs['Since'], told
        assert '/good' in keeper.text(), keeper.text()
        assert 'no bad routes here' in keeper.log(), keeper.log()
        listed = keeper.command('gateways')
        assert '    no bad routes here' in listed, listed
        publish(registry, '/better')
        until('the next one', lambda: keeper.has('/better'))
        assert stat.S_IMODE(os.stat(keeper.file).st_mode) == 0o640
        until('it is told, too', lambda: keeper.is_in('current'))
        assert sorted(os.listdir(keeper.folder)) == ['log', 'routes.conf', 'routes.conf.routes'], os.listdir(keeper.folder)


def last_good_returns(binary: str, registry, folder: str, until: Until) -> None:
    """A check that does not name the file finds it in its place; whoever kills us meanwhile changes nothing."""
    publish(registry, '/good')
    file, slow = os.path.join(folder, 'place', 'routes.conf'), os.path.join(folder, 'place', 'slow')
    check = f'touch {slow}; while grep -q slow {file}; do sleep 0.1; done; ! grep -q bad {file}'
    with Keeper(binary, registry, folder, 'place', '-check=' + check) as keeper:
        until('the first file', lambda: keeper.has('/good'))
        publish(registry, '/bad')
        until('it is refused', lambda: 'The new routes failed the check' in keeper.log())
        assert '/good' in keeper.text(), keeper.text()
        os.unlink(slow)
        publish(registry, '/slow')
        until('the check looks', lambda: keeper.has('/slow'))
        assert keeper.proc is not None
        keeper.proc.terminate()
        keeper.proc.wait(10)
        assert '/good' in keeper.text(), keeper.text()
    with keeper:
        until('the check looks again', lambda: keeper.has('/slow'))
        assert keeper.proc is not None
        keeper.proc.send_signal(signal.SIGKILL)
        keeper.proc.wait(10)
        assert '/slow' in keeper.text(), keeper.text()
    registry.call('PUT', '/v1/agent/service/deregister/kept')
    publish(registry, '/bad')
    with keeper:
        until('what was cut short is put right', lambda: keeper.has('/good'))
        assert '/good' in keeper.text()


def slow_check_ends(binary: str, registry, folder: str, until: Until) -> None:
    publish(registry, '/good')
    mark = os.path.join(folder, 'ran')
    with Keeper(binary, registry, folder, 'slow', '-timeout=1s',
                f'-check=if grep -q endless {{}}; then sh -c "sleep 3; touch {mark}"; fi') as keeper:
        until('the first file', lambda: keeper.has('/good'))
        publish(registry, '/endless')
        until('it is told', lambda: 'timed out after 1s' in keeper.log())
        publish(registry, '/next')
        until('it goes on', lambda: keeper.has('/next'))
        time.sleep(2.5)     # what the check had started would have made its mark by now
        assert not os.path.exists(mark)


def failing_command_is_told(binary: str, registry, folder: str, until: Until) -> None:
    """A gateway that cannot be told is told again until it can."""
    publish(registry, '/good')
    door = os.path.join(folder, 'door')
    with Keeper(binary, registry, folder, 'deaf', command=('test', '-e', door)) as keeper:
        until('it is told', lambda: keeper.is_in('refused'))
        assert '"test" failed: exit status 1' in keeper.reported()['Refused']['Error'], keeper.reported()
        with open(door, 'w'):
            pass
        until('the gateway hears', lambda: keeper.is_in('current'))


def routes_are_taken_back(binary: str, registry, folder: str, until: Until) -> None:
    """What the registry shows of all routes makes the same renderings when it is sent along."""
    del binary, folder, until
    for n, i in enumerate(table.SERVICES):
        status, text, _ = registry.call('PUT', '/v1/agent/service/register', {
            'Name': i.service, 'ID': i.id, 'Address': '127.0.0.1', 'Port': n + 1,
            'Meta': {'route-' + name: line for name, line in i.routes.items()}, **i.more})
        assert status == 200, text
    by_service: dict[str, list] = {}
    for route in json.loads(registry.call('GET', '/v1/routes')[1]):
        by_service.setdefault(route['Service'], []).append(route)
    body = [{'Service': name, 'Routes': routes} for name, routes in by_service.items()]
    assert len(body) > 20
    for form in ('apisix-json', 'apisix-yaml', 'caddy', 'envoy', 'haproxy', 'kong', 'kong-expressions', 'nginx', 'openapi',
                 'prometheus-sd', 'traefik'):
        shown, again = (registry.call(method, '/v1/routes/render/' + form, sent) for method, sent in (
            ('GET', None), ('POST', body)))
        assert shown[:2] == again[:2], (form, again[0], again[1][:300])
        assert shown[2].get('X-Route-Lossy') == again[2].get('X-Route-Lossy'), form
        assert registry.call('POST', '/v1/routes/render/' + form, [])[1] == shown[1], form
    for routes in (None, {}, 1, [1], ['/x'], [[]], [None], [{}], [{'ID': 'x'}], [{'ID': 7, 'Path': 'x'}],
                   [{'ID': 'a b', 'Path': '/x'}], [{'ID': 'x', 'Path': '/x; deny'}]):
        status, text, _ = registry.call('POST', '/v1/routes/render/nginx', [{'Service': 'orders', 'Routes': routes}])
        assert status == 400, (routes, status, text)
    for i in table.SERVICES:
        registry.call('PUT', '/v1/agent/service/deregister/' + urllib.parse.quote(i.id, safe=''))


def envoy_is_seen(binary: str, registry, folder: str, until: Until) -> None:
    """What Envoy runs is known from its questions."""
    del binary, folder

    def poll(version: str) -> str:
        status, text, _ = registry.call('POST', '/v3/discovery:routes', {
            'version_info': version, 'node': {'id': 'envoy-1'}, 'resource_names': ['rollcall']})
        return json.loads(text)['version_info'] if status == 200 else version

    def is_in(state: str, version: str) -> bool | str:
        poll(version)
        found = [g for g in json.loads(registry.call('GET', '/v1/routes/gateways')[1]) if g['Name'] == 'envoy-1']
        return [g['State'] for g in found] == [state] or str(found)
    publish(registry, '/good')
    until('it has them', lambda: is_in('current', poll('')))
    before = poll('')
    publish(registry, '/other')
    after = poll(before)
    assert after != before
    until('it has the others', lambda: is_in('current', after))


def addresses(text: str) -> list[str]:
    return re.findall(r'127\.0\.0\.1:\d+', text)


def refused_routes_hide_no_failure(binary: str, registry, folder: str, until: Until) -> None:
    """While routes are refused, the gateway has those of before with the instances of now."""
    for port in (1, 2):
        registry.call('PUT', '/v1/agent/service/register', {
            'Name': 'kept', 'ID': f'kept-{port}', 'Address': '127.0.0.1', 'Port': port,
            'Meta': {'route-x': '/good'}, 'Check': {'CheckID': f'c{port}', 'TTL': '10m', 'Status': 'passing'}})
    with Keeper(binary, registry, folder, 'old-routes', '-check=! grep bad {}', form='nginx') as keeper:
        until('the first file', lambda: sorted(addresses(keeper.text())) == ['127.0.0.1:1', '127.0.0.1:2'])
        until('the list of its routes', lambda: os.path.exists(keeper.file + '.routes'))
    publish(registry, '/bad', name='other', port=9)
    keeper.argv = [a for a in keeper.argv if a != '-service=kept']
    with keeper:
        until('the refusal is told', lambda: keeper.is_in('refused'))
        assert '/good' in keeper.text() and 'bad' not in keeper.text(), keeper.text()
        assert registry.call('PUT', '/v1/agent/check/fail/c1')[0] == 200
        until('the failed instance goes', lambda: addresses(keeper.text()) == ['127.0.0.1:2'] or f'{keeper.log()[-600:]} {addresses(keeper.text())}')
        assert '/good' in keeper.text() and 'bad' not in keeper.text(), keeper.text()
        registry.call('PUT', '/v1/agent/service/deregister/other')
        until('all is well', lambda: keeper.is_in('current'))
    for port in (1, 2):
        registry.call('PUT', f'/v1/agent/service/deregister/kept-{port}')


def large_change_waits(binary: str, registry, folder: str, until: Until) -> None:
    """It goes to the gateway without a share first; the other one follows later, or when it is let go."""
    publish(registry, '/a; /b; /c')
    with Keeper(binary, registry, folder, 'first', form='nginx') as first, \
            Keeper(binary, registry, folder, 'rest', '-share=50%', '-after=3s', form='nginx') as rest:
        for keeper in (first, rest):
            until('the first file', lambda keeper=keeper: keeper.has('/c'))
            until('it is told', lambda keeper=keeper: keeper.is_in('current'))
        publish(registry, '/a; /b')
        until('a small change goes at once', lambda: '/c' not in rest.text())
        publish(registry, '/z')
        until('the large one goes to the first', lambda: first.has('/z'))
        until('the other one lets it wait', lambda: rest.is_in('waiting'))
        assert rest.reported()['Waiting']['Error'] == 'kept loses 2 of its 2 routes', rest.reported()
        assert '/b' in rest.text() and '/z' not in rest.text(), rest.text()
        until('it follows', lambda: rest.has('/z'))
        until('that is told', lambda: rest.is_in('current'))
    publish(registry, '/* prio=9', name='greedy', port=2)
    rest.argv = [a.replace('-after=3s', '-after=1h') for a in rest.argv if a != '-service=kept']
    with rest:
        until('who takes all from others waits, too', lambda: rest.is_in('waiting'))
        assert rest.reported()['Waiting']['Error'] == 'kept loses 1 of its 1 routes, the first to greedy', rest.reported()
        rest.command('release', 'rest')
        until('an operator lets it go', lambda: rest.has('greedy'))
        until('that is told', lambda: rest.is_in('current'))
        registry.call('PUT', '/v1/agent/service/deregister/greedy')


# ---- with the real ones ----

def nginx_keeps_last_good(binary: str, registry, folder: str, until: Until) -> None:
    """The whole configuration is checked, as the user's own part may not go with a new service."""
    home = os.path.join(folder, 'nginx-kept')
    os.makedirs(home)
    config = os.path.join(home, 'nginx.conf')
    nginx = f'nginx -c {config} -g "error_log stderr;"'
    with open(config, 'w') as f:
        f.write(f'pid {home}/pid; events {{}}\nhttp {{\nupstream taken {{ server 127.0.0.1:1; }}\n'
                f'include {home}/routes.conf;\n}}\n')
    publish(registry, '/good')
    with Keeper(binary, registry, folder, 'nginx-kept', f'-check={nginx} -t', form='nginx', service='') as keeper:
        until('the first file', lambda: keeper.has('/good'))
        publish(registry, '/taken', 'taken')
        until('nginx refuses it', lambda: keeper.is_in('refused'))
        assert 'duplicate upstream "taken"' in keeper.reported()['Refused']['Error'], keeper.reported()
        assert '/taken' not in keeper.text()
        registry.call('PUT', '/v1/agent/service/deregister/taken')
        publish(registry, '/better')
        until('the next one', lambda: keeper.has('/better'))


def haproxy_keeps_last_good(binary: str, registry, folder: str, until: Until) -> None:
    mine = os.path.join(folder, 'haproxy.cfg')
    with open(mine, 'w') as f:
        f.write('defaults\n    mode http\n    timeout connect 2s\n    timeout client 60s\n    timeout server 60s\n')
    publish(registry, '/good')
    with Keeper(binary, registry, folder, 'haproxy-kept', f'-check=haproxy -c -f {shlex.quote(mine)} -f {{}}',
                '-listen=127.0.0.1:1', form='haproxy') as keeper:
        until('the first file', lambda: keeper.has('/good'))
        keeper.argv = [a.replace('-listen=127.0.0.1:1', '-listen=127.0.0.1:1 nonsense') for a in keeper.argv]
        before = keeper.text()
    with keeper:
        until('HAProxy refuses it', lambda: keeper.is_in('refused'))
        assert 'nonsense' in keeper.reported()['Refused']['Error'], keeper.reported()
        assert keeper.text() == before


CHECKS = [
    ('what the check refuses stays out, and is told', refused_stays_out, None),
    ('the last good file returns, also after a kill', last_good_returns, None),
    ('a check that does not end is ended', slow_check_ends, None),
    ('a gateway that cannot be told is reported', failing_command_is_told, None),
    ('refused routes hide no failing instance', refused_routes_hide_no_failure, None),
    ('a large change goes to one gateway first', large_change_waits, None),
    ('all routes are taken back as they are shown', routes_are_taken_back, None),
    ('what Envoy runs is seen', envoy_is_seen, None),
    ('nginx keeps the last good file', nginx_keeps_last_good, 'nginx'),
    ('HAProxy keeps the last good file', haproxy_keeps_last_good, 'haproxy'),
]


def run(binary: str, registry, folder: str, until: Until, check: Callable, skip: Callable[[str], None]) -> None:
    for name, what, program in CHECKS:
        if program is not None and shutil.which(program) is None:
            skip(f'{name}: {program} is not installed')
            continue
        place = os.path.join(folder, f'kept-{what.__name__}')
        os.makedirs(place)
        check(name, lambda what=what, place=place: what(binary, registry, place, until))
        registry.call('PUT', '/v1/agent/service/deregister/kept')
