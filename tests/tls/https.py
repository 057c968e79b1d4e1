"""HTTPS and DNS over TLS, as clients see them that are odd, slow, or in the wrong."""
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import threading
import uuid

import frames
from kit import BIN, PATIENCE_S, ROOT, Agent, check, context, curl, run, shown, until
from server import free_ports


def certificates(pki, port, who):
    """What curl makes of certificates that hold and that do not, on either side."""
    rows = [
        ('a good certificate is served', {'pair': pki.client}, 0, ''),
        ('a client that believes others refuses us', {'pair': pki.client, 'ca': pki.other_ca}, 60, ''),
        ('a client that means another name refuses us', {'pair': pki.client, 'host': 'example.com'}, 60, ''),
        ('no client certificate is refused', {}, 56, 'certificate required'),
        ('an expired client certificate is refused', {'pair': pki.expired}, 56, 'expired'),
        ('one that is not yet valid is refused', {'pair': pki.early}, 56, 'bad certificate'),
        ('a client certificate of others is refused', {'pair': pki.stranger}, 56, 'unknown ca'),
        ('one for servers only is refused', {'pair': pki.serves}, 56, 'unsupported certificate'),
        ('one that was revoked is refused', {'pair': pki.stolen}, 56, 'revoked'),
        ('one of an authority between is good', {'pair': pki.below}, 0, ''),
    ]
    for name, how, code, why in rows:
        r = curl(pki, port, **how)
        check(name, r.returncode == code and why in r.stderr, f'{r.returncode} {r.stderr}')
    check('the log says why', who.log().count('TLS session closed') >= 3, who.log())


def versions(pki, ports):
    """What is spoken is the same on each port."""
    rows = [(('-tls1_3',), True), (('-tls1_2',), True), (('-tls1_1',), False), (('-tls1',), False),
            (('-tls1_2', '-cipher', 'kRSA:@SECLEVEL=0'), False),        # no forward secrecy
            (('-tls1_2', '-cipher', 'ECDHE-ECDSA-AES256-SHA384:eNULL:@SECLEVEL=0'), False)]  # CBC, or in the clear
    for name, port in ports.items():
        for flags, good in rows:
            r = run('openssl', 's_client', '-connect', f'127.0.0.1:{port}', '-cipher', 'ALL:@SECLEVEL=0', *flags,
                    '-alpn', 'h2,http/1.1,dot', '-cert', pki.server[0], '-key', pki.server[1], text='Q\n')
            served = re.search(r'Cipher is (?!\(NONE\))', r.stdout) is not None
            check(f'{name}: {" ".join(flags)[1:]} is {"spoken" if good else "refused"}', served == good,
                  r.stdout + r.stderr)


def no_renegotiation(pki, port):
    # "R" asks for renegotiation; the request behind it must still be one of the first session.
    r = subprocess.Popen(['openssl', 's_client', '-connect', f'127.0.0.1:{port}', '-tls1_2', '-cert',
                          pki.client[0], '-key', pki.client[1]], stdin=subprocess.PIPE,
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    seen = ''
    while 'Verify return code' not in seen:
        line = r.stdout.readline()
        assert line, seen
        seen += line
    r.stdin.write('R\n')
    r.stdin.flush()
    out, _ = r.communicate(timeout=20)
    check('renegotiation is refused', 'RENEGOTIATING' in out and 'no renegotiation' in out, out)


class Slow:
    """A TLS client whose bytes leave one by one."""

    def __init__(self, c, port, host='localhost'):
        self.sock = socket.create_connection(('127.0.0.1', port), 20)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.inward, self.outward = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = c.wrap_bio(self.inward, self.outward, server_hostname=host)

    def step(self, what):
        while True:
            try:
                return what()
            except ssl.SSLWantReadError:
                self.flush()
                data = self.sock.recv(65536)
                if not data:
                    raise EOFError from None
                self.inward.write(data)

    def flush(self):
        for byte in self.outward.read():
            self.sock.sendall(bytes([byte]))

    def talk(self, request):
        self.step(self.tls.do_handshake)
        self.tls.write(request)
        self.flush()
        return self.step(lambda: self.tls.read(65536))


def pieces(name, c, port, host, request, answer):
    """Handshakes that come byte by byte, and those that do not come to an end."""
    got = Slow(c, port, host).talk(request)
    check(f'{name}: a handshake byte by byte is served', answer in got, got)
    whole = Slow(c, port, host)
    try:
        whole.tls.do_handshake()
    except ssl.SSLWantReadError:
        hello = whole.outward.read()
    with socket.create_connection(('127.0.0.1', port), 20) as s:  # the same hello, in a record for each byte
        s.sendall(b''.join(hello[:3] + b'\0\1' + hello[i:i + 1] for i in range(5, len(hello))))
        check(f'{name}: a handshake in fragments is answered', s.recv(1) == b'\x16')
    ends = []
    for n in (1, 5, len(hello) // 2, len(hello)):
        s = socket.create_connection(('127.0.0.1', port), PATIENCE_S)
        s.sendall(hello[:n])
        ends.append(s)
    for s in ends:  # the server ends them: limits.https_handshake_timeout
        while s.recv(65536):
            pass
    check(f'{name}: half a handshake ends', True)


def wrong_port(agent, https):
    """Each port tells who takes it for the other."""
    s = socket.create_connection(('127.0.0.1', https), 20)
    s.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n\r\n')
    with s.makefile('rb') as f:
        answer = f.read()
    check('HTTP at the HTTPS port is told so',
          answer.startswith(b'HTTP/1.1 400') and b'HTTP request to an HTTPS server' in answer, answer)
    r = run('curl', '-sS', f'https://127.0.0.1:{agent.http_port}/')
    check('TLS at the HTTP port is refused at once', r.returncode == 35 and agent.leader(), r.stderr)


def sessions(pki, port, version, request):
    """Connect twice: was the first session taken up again? Returns how to try once more."""
    c = context(pki, pki.client)
    c.maximum_version = version
    last = None

    def again():
        nonlocal last
        with c.wrap_socket(socket.create_connection(('127.0.0.1', port), 20), server_hostname='localhost',
                           session=last) as s:
            s.sendall(request)
            s.recv(65536)  # tickets of TLS 1.3 come before it
            last = s.session
            return s.session_reused

    again()
    return again(), again


def keep_alive(pki, port, agent):
    c = http.client.HTTPSConnection('localhost', port, context=context(pki, pki.client), timeout=30)
    big = os.urandom(500000)
    for i in range(3):
        c.request('PUT', f'/v1/kv/big{i}', big)
        assert c.getresponse().read() == b'true'
    c.request('GET', '/v1/kv/big2?raw')
    check('bodies pass whole on one connection', c.getresponse().read() == big)
    for i in range(8):  # an answer of more than a megabyte
        agent.call('PUT', f'/v1/kv/list/{i}', big)
    c.request('GET', '/v1/kv/list/?recurse')
    check('long answers leave in pieces', len(json.loads(c.getresponse().read())) == 8)
    c.request('GET', '/v1/kv/wait')
    r = c.getresponse()
    index = r.headers['X-Consul-Index']
    r.read()
    threading.Timer(0.2, agent.call, ('PUT', '/v1/kv/wait', b'now')).start()
    c.request('GET', f'/v1/kv/wait?index={index}&wait=30s')
    check('blocking queries wake', b'bm93' in c.getresponse().read())
    return c


NPM = '''
const https = require('https'), fs = require('fs'), Consul = require('consul');
const [port, ca, cert, key] = process.argv.slice(1);
const agent = new https.Agent({ca: fs.readFileSync(ca), cert: fs.readFileSync(cert), key: fs.readFileSync(key)});
const consul = new Consul({host: 'localhost', port, secure: true, agent});
(async () => {
  await consul.kv.set('npm', 'over tls');
  await consul.agent.service.register({name: 'npm', port: 1});
  const node = await consul.catalog.service.nodes('npm');
  console.log((await consul.kv.get('npm')).Value, node[0].ServicePort);
  agent.destroy();
})().catch((e) => { console.log(e); process.exit(1); });
'''


def clients(pki, port):
    env = {'CONSUL_HTTP_ADDR': f'localhost:{port}', 'CONSUL_HTTP_SSL': 'true', 'CONSUL_CACERT': pki.ca,
           'CONSUL_CLIENT_CERT': pki.client[0], 'CONSUL_CLIENT_KEY': pki.client[1]}
    r = run(BIN, 'members', env=env)
    check('the command line speaks it', 'alive' in r.stdout, r.stderr)
    file = os.path.join(pki.dir, 'state.snap')
    r = [run(BIN, 'snapshot', what, file, env=env) for what in ('save', 'inspect', 'restore')]
    check('... also for snapshots', all(x.returncode == 0 for x in r), r)
    r = run(BIN, 'members', env=dict(env, CONSUL_CACERT=pki.other_ca))
    check('... and looks whom it speaks to', 'unknown authority' in r.stderr and 'CONSUL_CACERT' in r.stderr, r.stderr)
    r = run(BIN, 'members', env=dict(env, CONSUL_CLIENT_CERT='', CONSUL_CLIENT_KEY=''))
    check('... and names the variable for a missing client certificate', r.returncode != 0 and 'CONSUL_CLIENT_CERT' in r.stderr, r.stderr)
    r = run(BIN, 'members', env=dict(env, CONSUL_CACERT='', CONSUL_HTTP_SSL_VERIFY='false'))
    check('... unless told not to', 'alive' in r.stdout, r.stderr)
    r = run(BIN, 'members', f'-http-addr=https://127.0.0.1:{port}', '-tls-server-name=server.dc1.consul',
            '-ca-file=' + pki.ca, '-client-cert=' + pki.client[0], '-client-key=' + pki.client[1])
    check('... also by flags', 'alive' in r.stdout, r.stderr)


def part_npm(pki):
    """Needs the npm registry, so it runs only when it is named."""
    subprocess.run([os.path.join(ROOT, 'tests', 'e2e', 'install')], check=True)
    port, = free_ports(1)
    with Agent('npm', ports={'https': port}, tls={'https': pki.stanza(pki.server, verify_incoming=True)}):
        r = run('node', '-e', NPM, '--', str(port), pki.ca, *pki.client,
                env={'NODE_PATH': os.path.join(ROOT, 'build', 'e2e', 'node_modules')})
    check('the npm client speaks it', r.stdout == 'over tls 1\n', r.stdout + r.stderr)


def authorities(pki, port, agent, believed):
    """Another authority takes the place of ours: its clients are the ones that get in."""
    for first, pair, other in ((pki.other_ca, pki.client, pki.stranger), (pki.believed, pki.stranger, pki.client)):
        shutil.copy(first, believed)
        agent.proc.send_signal(signal.SIGHUP)
        gone = until(lambda: 'unknown ca' in curl(pki, port, pair=pair).stderr)
        r = curl(pki, port, pair=other)
        check('who has a certificate of an authority that went is refused', gone and r.returncode == 0, r.stderr)


def renewal(pki, port, agent, own, kept):
    """Certificates change under the feet of a connection."""
    first = shown(port, pki)
    for name, tell in (('SIGHUP', True), ('a changed file', False)):
        fresh = pki.issue('-server')
        os.replace(fresh[1], own[1])
        os.replace(fresh[0], own[0])
        if tell:
            agent.proc.send_signal(signal.SIGHUP)
        second = until(lambda: shown(port, pki) != first and shown(port, pki))
        check(f'{name} brings a new certificate', second, agent.log())
        first = second
    kept.request('GET', '/v1/status/leader')
    check('connections outlive it', kept.getresponse().read() != b'')
    with open(own[0], 'w') as f:
        f.write('-----BEGIN CERTIFICATE-----\nhalf')
    told = until(lambda: 'keeping the previous ones' in agent.log())
    check('a broken file changes nothing', told and shown(port, pki) == first, agent.log())


def dns_query(name):
    labels = b''.join(bytes([len(p)]) + p.encode() for p in name.split('.'))
    query = struct.pack('>6H', 7, 0x100, 1, 0, 0, 0) + labels + b'\0' + struct.pack('>2H', 1, 1)
    return struct.pack('>H', len(query)) + query


def dns(pki, port):
    c = context(pki)
    c.set_alpn_protocols(['dot'])
    answer = Slow(c, port).talk(dns_query('consul.service.consul') * 3)
    check('DNS over TLS answers', answer[4:6] == b'\x85\0' and b'\x7f\0\0\x01' in answer, answer)
    with c.wrap_socket(socket.create_connection(('127.0.0.1', port), 20), server_hostname='localhost') as s:
        s.sendall(dns_query('consul.service.consul') * 2000)
        left = 2000
        f = s.makefile('rb')
        while left > 0 and len(f.read(struct.unpack('>H', f.read(2))[0])) > 12:
            left -= 1
        check('... 2000 questions on one connection', left == 0 and s.selected_alpn_protocol() == 'dot', left)


def part_https(pki):
    https, dot = free_ports(2)
    own = pki.issue('-server')
    believed = shutil.copy(pki.believed, pki.path('https-ca.pem'))
    rules = pki.stanza(own, ca_file=believed, verify_incoming=True)
    with Agent('one', log_level='debug', ports={'https': https, 'dns_tls': dot},
               limits={'https_handshake_timeout': '1s'},
               tls={'https': rules, 'internal_rpc': pki.stanza(pki.client)}, enable_agent_tls_for_checks=True,
               check={'id': 'self', 'name': 'self', 'interval': '200ms',
                      'http': f'https://localhost:{https}/v1/status/leader'}) as agent:
        check('checks show the certificate of the agent', until(
            lambda: json.loads(agent.call('GET', '/v1/agent/checks')[1])['self']['Status'] == 'passing'), agent.log())
        certificates(pki, https, agent)
        versions(pki, {'https': https, 'dns_tls': dot, 'server': agent.port})
        no_renegotiation(pki, https)
        get = b'GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n'
        pieces('https', context(pki, pki.client), https, 'localhost', get, b'HTTP/1.1 200')
        pieces('server', context(pki, pki.server), agent.port, 'localhost',
               frames.hello(frames.PEER, datacenter='dc9'), b'datacenters differ')
        wrong_port(agent, https)
        kept = keep_alive(pki, https, agent)
        clients(pki, https)
        dns(pki, dot)
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            check(f'{version.name}: who must show a certificate shows it each time',
                  not sessions(pki, https, version, get)[0])
        resumed, again = zip(*(sessions(pki, dot, v, dns_query('consul.service.consul'))
                               for v in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)))
        check('others take their session up again', all(resumed), resumed)
        authorities(pki, https, agent, believed)
        renewal(pki, https, agent, own, kept)
        check('... but not when certificates have changed', not any(a() for a in again))


class HttpsOnly(Agent):
    """A server with no other HTTP API, for clients with certificates."""

    def __init__(self, name, pki, **config):
        https, = free_ports(1)
        super().__init__(name, ports={'http': -1, 'https': https}, **config)
        self.context, self.https = context(pki, pki.client), https

    def call(self, method, path, body=None, timeout=15, conn=None):
        with contextlib.closing(http.client.HTTPSConnection('localhost', self.https, context=self.context,
                                                            timeout=timeout)) as own:
            return super().call(method, path, body, timeout, conn or own)


def exchange(pki, port):
    """tls_ecdh_curves: who cannot exchange keys by one of these does not get in."""
    for curve, good in (('X25519', False), ('P-256', False), ('P-384', True)):
        r = run('openssl', 's_client', '-connect', f'127.0.0.1:{port}', '-groups', curve, '-cert', pki.client[0],
                '-key', pki.client[1], text='Q\n')
        check(f'{curve} is {"taken" if good else "refused"}', (re.search(r'Cipher is (?!\(NONE\))', r.stdout) is not None) == good,
              r.stdout + r.stderr)


def ending(agent, token):
    """A certificate of 20 days: a metric and a line in the log tell of its end."""
    found = re.search(r'^consul_agent_tls_cert_expiry\{datacenter="dc1",node="only"\} (\S+)$',
                      agent.call('GET', f'/v1/agent/metrics?format=prometheus&token={token}')[1].decode(), re.MULTILINE)
    check('a metric tells when the certificate ends', found and 19 < float(found[1]) / 86400 < 20, found)
    check('... and so does the log', '[WARN]  agent.tls: The certificate expires soon: port=https days=19' in agent.log(),
          agent.log())


def part_only(pki):
    """Nothing but HTTPS: what a server asks itself, and the commands that operate it."""
    root = str(uuid.uuid4())
    rules = pki.stanza(pki.issue('-server', '-days=20'), verify_incoming=True, tls_ecdh_curves='X25519MLKEM768, P-384')
    with HttpsOnly('only', pki, tls={'https': rules}, acl={
            'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': root}}) as agent:
        seen = os.path.join(agent.dir, 'seen')
        agent.config['watches'] = [{'type': 'key', 'key': 'k', 'token': root, 'args': [
            '/bin/sh', '-c', f'cat >> {seen}']}]
        agent.stop()
        agent.start()
        exchange(pki, agent.https)
        until(lambda: 'expires soon' in agent.log())
        ending(agent, root)
        env = {'CONSUL_HTTP_ADDR': f'https://127.0.0.1:{agent.https}', 'CONSUL_CACERT': pki.ca,
               'CONSUL_CLIENT_CERT': pki.client[0], 'CONSUL_CLIENT_KEY': pki.client[1], 'CONSUL_HTTP_TOKEN': root}
        r = run(BIN, 'kv', 'put', 'k', 'new', env=env)

        def runs():
            with contextlib.suppress(FileNotFoundError), open(seen) as f:
                return f.read()

        check('watches work without HTTP', r.returncode == 0 and until(lambda: '"bmV3"' in (runs() or '')),
              r.stderr + agent.log())
        own = agent.config['tls']['https']
        fresh = pki.issue('-server')
        own['cert_file'], own['key_file'] = fresh
        with open(os.path.join(agent.dir, 'agent.json'), 'w') as f:
            json.dump(agent.config, f)
        r = [run(BIN, *what, env=env) for what in (['reload'], ['info'], ['kv', 'put', 'k', 'newer'])]
        check('... also with a renewed certificate', all(x.returncode == 0 for x in r) and
              until(lambda: '"bmV3ZXI="' in runs()), str(r) + agent.log())
        r = run(BIN, 'info', env=dict(env, CONSUL_HTTP_ADDR=f'127.0.0.1:{agent.https}'))
        check('a command that forgot https is told', 'HTTP request to an HTTPS server' in r.stderr, r.stderr)
