#!/usr/bin/python3
"""A gateway in nginx that discovers services by parked requests (probe.lua), and the bytes of the
answers that such clients depend on, seen from a plain socket."""
import glob
import json
import os
import re
import shutil
import socket
import sys
import time

from story import (DIR, Process, Registry, Story, equal, free_ports, get, get_json, put, skip,
                   until)

HERE = os.path.dirname(os.path.abspath(__file__))
MODULES = [f'/usr/lib/nginx/modules/{m}.so' for m in ('ndk_http_module', 'ngx_http_lua_module')]
QUIET_S = 2


def raw(port, text):
    """What comes back until the server closes; (status line, head lines, body)."""
    with socket.create_connection(('127.0.0.1', port), timeout=20) as s:
        s.sendall(text.encode())
        parts = []
        while part := s.recv(65536):
            parts.append(part)
    head, _, body = b''.join(parts).partition(b'\r\n\r\n')
    status, *lines = head.decode().split('\r\n')
    return status, lines, body


def header(lines, name):
    """Its value, with this spelling of the name."""
    found = [line.partition(': ')[2] for line in lines if line.startswith(name + ':')]
    assert len(found) == 1, f'{name}: {found} in {lines}'
    return found[0]


class Gateway:
    def __init__(self, registry):
        (self.port,) = free_ports(1)
        self.errors = os.path.join(DIR, 'error.log')
        temp = ''.join(f'{m}_temp_path {DIR}/{m};\n'
                       for m in ('client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'))
        config = os.path.join(DIR, 'nginx.conf')
        with open(config, 'w') as f:
            f.write(''.join(f'load_module {m};\n' for m in MODULES) + f'''
                daemon off; master_process off; pid {DIR}/nginx.pid;
                error_log {self.errors} warn; env REGISTRY_PORT;
                events {{ worker_connections 512; }}
                http {{
                    access_log off; {temp}
                    lua_package_path "{HERE}/?.lua;;"; lua_socket_log_errors off;
                    init_worker_by_lua_block {{ ngx.timer.at(0, require("probe").run) }}
                    server {{ listen 127.0.0.1:{self.port};
                        location / {{ content_by_lua_block {{ require("probe").answer() }} }} }}
                }}''')
        self.process = Process('nginx-discovery', ['/usr/sbin/nginx', '-e', self.errors, '-c', config],
                               env=dict(os.environ, REGISTRY_PORT=str(registry.port)))

    def state(self):
        return get_json(self.port, '/')

    def has(self, service, *addresses):
        until(f'{service} is at {addresses}', lambda: self.state()['nodes'].get(service) == (
            sorted(addresses) or {}), 30)      # an empty table of Lua is an object


class Test:
    def __init__(self, registry, gateway):
        self.registry, self.gateway, self.port = registry, gateway, registry.port

    def register(self, service, name, port, **more):
        put(self.port, '/v1/agent/service/register', {
            'ID': service, 'Name': name, 'Address': '10.0.0.1', 'Port': port,
            'Check': {'TTL': '10m', 'Status': 'passing'}, **more})

    def first(self):
        self.register('a1', 'a', 1)
        self.register('b1', 'b', 0)
        self.gateway.process.start()
        self.gateway.has('a', '10.0.0.1:1')
        self.gateway.has('b', '10.0.0.1:80')

    def follows(self):
        has = self.gateway.has
        self.register('a2', 'a', 2)
        has('a', '10.0.0.1:1', '10.0.0.1:2')
        put(self.port, '/v1/agent/check/fail/service:a1')
        has('a', '10.0.0.1:2')
        put(self.port, '/v1/agent/check/warn/service:a2')
        has('a')
        put(self.port, '/v1/agent/check/pass/service:a1')
        has('a', '10.0.0.1:1')
        put(self.port, '/v1/agent/service/maintenance/a1?enable=true')
        has('a')
        put(self.port, '/v1/agent/service/maintenance/a1?enable=false')
        has('a', '10.0.0.1:1')
        put(self.port, '/v1/agent/service/deregister/b1')
        until('b is gone', lambda: 'b' not in self.gateway.state()['nodes'], 30)

    def many(self):
        """An answer of more than one buffer, and one after many changes at once."""
        for n in range(200):
            self.register(f'big-{n}', 'big', 1000 + n, Meta={'padding': 'x' * 400})
        self.gateway.has('big', *(f'10.0.0.1:{1000 + n}' for n in range(200)))

    def quiet(self):
        """Nothing changes: what is parked stays parked."""
        before = self.gateway.state()['waits']
        put(self.port, '/v1/kv/other', 'x')
        time.sleep(QUIET_S)
        assert self.gateway.state()['waits'] - before <= 1

    def no_complaints(self):
        state = self.gateway.state()
        equal(state['complaints'], {})
        equal(state.get('away'), None)
        with open(self.gateway.errors) as f:
            equal(f.read(), '')

    def restart(self):
        server = self.registry.servers[0]
        server.kill()
        server.start()
        self.registry.wait_leader()
        self.register('a9', 'a', 9)
        self.gateway.has('a', '10.0.0.1:1', '10.0.0.1:9')
        equal(self.gateway.state()['complaints'], {})

    # ---- bytes ----

    def get(self, path, version='1.1', more=''):
        return raw(self.port, f'GET {path} HTTP/{version}\r\nHost: x\r\nConnection: close\r\n'
                   f'{more}\r\n')

    def spelling(self):
        put(self.port, '/v1/kv/other', 'x')
        for path in ('/v1/catalog/services', '/v1/health/service/a?passing', '/v1/kv/other',
                     '/v1/catalog/service/none', '/v1/session/list'):
            status, lines, body = self.get(path)
            equal(status, 'HTTP/1.1 200 OK')
            equal(header(lines, 'Content-Type'), 'application/json')
            assert re.fullmatch(r'[1-9][0-9]*', header(lines, 'X-Consul-Index')), lines
            equal(header(lines, 'X-Consul-Knownleader'), 'true')
            equal(header(lines, 'X-Consul-Lastcontact'), '0')
            json.loads(body if 'Content-Length' in str(lines) else body.split(b'\r\n')[1])

    def absent_key(self):
        """404 without a body or a type, but with an index: who waits for a key begins there."""
        status, lines, body = self.get('/v1/kv/absent')
        equal((status, body), ('HTTP/1.1 404 Not Found', b''))
        equal([line for line in lines if line.startswith('Content-Type')], [])
        assert int(header(lines, 'X-Consul-Index')) >= 1

    def wait_ends(self):
        for path in ('/v1/kv/other', '/v1/kv/absent', '/v1/health/service/a', '/v1/health/state/any'):
            status, lines, body = self.get(path)
            index = header(lines, 'X-Consul-Index')
            sign = '&' if '?' in path else '?'
            again = self.get(f'{path}{sign}wait=0.10000000000000001s&index={index}')
            equal((again[0], header(again[1], 'X-Consul-Index'), again[2]), (status, index, body))

    def old_http(self):
        """nginx-upsync-module: HTTP/1.0, so no chunks, and the end of the body is the close."""
        put(self.port, '/v1/kv/other', 'x')
        index = header(self.get('/v1/health/service/big')[1], 'X-Consul-Index')
        for path in ('/v1/health/service/big?recurse&index=1', '/v1/kv/?recurse&index=1',
                     f'/v1/health/service/big?index={index}&wait=50ms'):
            status, lines, body = self.get(path, '1.0')
            assert status.endswith(' 200 OK'), status
            assert 'Transfer-Encoding' not in str(lines), lines
            assert json.loads(body)

    def cleaned_path(self):
        status, lines, _ = self.get('/v1/kv//app/x')
        equal((status.split()[1], header(lines, 'Location')), ('307', '/v1/kv/app/x'))

    def upgrade(self):
        """The JDK's client offers HTTP/2 with everything and sends bodies in chunks."""
        status, _, body = raw(self.port, 'PUT /v1/kv/jdk HTTP/1.1\r\nHost: x\r\n'
                              'Connection: Upgrade, HTTP2-Settings, close\r\nUpgrade: h2c\r\n'
                              'HTTP2-Settings: AAEAAEAAAAIAAAABAAMAAABk\r\n'
                              'Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n')
        equal(status, 'HTTP/1.1 200 OK')
        equal(get(self.port, '/v1/kv/jdk?raw')[1], b'abc')

    def authorization(self):
        for more in ('X-Consul-Token: \r\n', 'Authorization: Basic Og==\r\n',
                     'Authorization: Bearer x\r\n'):
            equal(self.get('/v1/catalog/services', more=more)[0], 'HTTP/1.1 200 OK')


def main():
    if not shutil.which('nginx', path='/usr/sbin') or not all(map(os.path.exists, MODULES)):
        skip('nginx-discovery', 'the package libnginx-mod-http-lua is not installed')
    if not glob.glob('/usr/lib/*/lua/5.1/cjson.so'):
        skip('nginx-discovery', 'the package lua-cjson is not installed')
    story = Story('nginx-discovery')
    with Registry(sys.argv[1], 'nginx-discovery') as registry:
        story.step('the registry starts', registry.start, vital=True)
        gateway = Gateway(registry)
        t = Test(registry, gateway)
        try:
            for name, run in (
                    ('the gateway finds services', t.first),
                    ('it follows what comes, fails, is maintained and goes', t.follows),
                    ('long answers', t.many), ('what is parked stays parked', t.quiet),
                    ('no answer was other than it expects', t.no_complaints),
                    ('it goes on after the registry was killed and started again', t.restart),
                    ('heads as they are spelled', t.spelling), ('an absent key', t.absent_key),
                    ('a wait that ends changes nothing', t.wait_ends), ('HTTP/1.0', t.old_http),
                    ('a path with empty parts', t.cleaned_path), ('an upgrade offered', t.upgrade),
                    ('tokens of any kind', t.authorization)):
                story.step(name, run)
        finally:
            gateway.process.stop()
            gateway.process.kill()
    story.end()


main()
