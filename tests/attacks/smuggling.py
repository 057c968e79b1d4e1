"""Requests that a proxy and this server might cut at different places, and paths that lead out.

What the parser says to each byte is tested in tests/unit/api/http/conn/test_api_http.c. Here it is about what follows: the
second request, which a proxy in front never saw, must not be carried out."""
import os
import re
import socket

from bystander import Bystander
from victim import Victim

HOST = 'Host: a\r\n'
HIDDEN = 'PUT /v1/kv/smuggled HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nyes'
CHUNKED = 'Transfer-Encoding: chunked\r\n'


def put(fields, body):
    return f'PUT /v1/kv/front HTTP/1.1\r\n{HOST}{fields}\r\n{body}{HIDDEN}'


VECTORS = {
    'Content-Length before Transfer-Encoding': put(f'Content-Length: 5\r\n{CHUNKED}', '0\r\n\r\n'),
    'Transfer-Encoding before Content-Length': put(f'{CHUNKED}Content-Length: 5\r\n', '0\r\n\r\n'),
    'two lengths': put('Content-Length: 3\r\nContent-Length: 0\r\n', ''),
    'two equal lengths': put('Content-Length: 0\r\nContent-Length: 0\r\n', ''),
    'a list of lengths': put('Content-Length: 0, 3\r\n', ''),
    'a length with a sign': put('Content-Length: +0\r\n', ''),
    'a length in hexadecimal': put('Content-Length: 0x0\r\n', ''),
    'a length beyond 64 bits': put('Content-Length: 18446744073709551616\r\n', ''),
    'chunked twice': put(f'{CHUNKED}{CHUNKED}', '0\r\n\r\n'),
    'an unknown coding': put('Transfer-Encoding: xchunked\r\n', '0\r\n\r\n'),
    'a coding behind chunked': put('Transfer-Encoding: chunked, identity\r\n', '0\r\n\r\n'),
    'a blank before the colon': put('Transfer-Encoding : chunked\r\n', '0\r\n\r\n'),
    'a tab in the name': put('Transfer-Encoding\t: chunked\r\n', '0\r\n\r\n'),
    'a vertical tab in the value': put('Transfer-Encoding: \x0bchunked\r\n', '0\r\n\r\n'),
    'a folded header': put('X-Folded: a\r\n Content-Length: 3\r\nContent-Length: 0\r\n', ''),
    'a folded coding': put('Transfer-Encoding:\r\n chunked\r\n', '0\r\n\r\n'),
    'a bare LF between headers': put('X-A: b\nContent-Length: 0\r\n', ''),
    'a bare CR in a value': put('X-A: b\rContent-Length: 3\r\nContent-Length: 0\r\n', ''),
    'NUL in a value': put('X-A: b\0\r\nContent-Length: 0\r\n', ''),
    'a bare LF behind a chunk size': put(CHUNKED, '0\n\r\n'),
    'a chunk size beyond 64 bits': put(CHUNKED, '10000000000000000\r\n'),
    'a signed chunk size': put(CHUNKED, '-0\r\n\r\n'),
    'chunked in HTTP/1.0': put(CHUNKED, '0\r\n\r\n').replace('HTTP/1.1', 'HTTP/1.0', 1),
    'two hosts': put('Host: b\r\nContent-Length: 0\r\n', ''),
    'a blank before the first header': f'PUT /v1/kv/front HTTP/1.1\r\n X: y\r\n{HOST}Content-Length: 0\r\n\r\n{HIDDEN}',
    'a blank in the target': f'PUT /v1/kv/front HTTP/1.1\r\nX: /a HTTP/1.1\r\n{HOST}\r\n{HIDDEN}'.replace(
        'front HTTP/1.1\r\nX:', 'front HTTP/1.1 X:'),
}

UP = ['..', '%2e%2e', '.%2e', '%2E.', '..;', '%252e%252e', '..%5c', '..\\', '..%00', '%c0%ae%c0%ae', '....']
ROOTS = ['/', '/v1/kv/', '/v1/agent/service/', '/v1/snapshot/', '/v1/catalog/node/', '/v1/routes/', '/ui/', '//']
FILES = ['etc/passwd', 'proc/self/environ', 'agent.json', 'data/node-id']


def exchange(s, request):
    """All that comes for `request` until the server closes, or is silent."""
    with s.connect() as c:
        c.sendall(request.encode('latin-1'))
        c.settimeout(0.5)
        got, closed = b'', False
        try:
            while not closed:
                piece = c.recv(65536)
                got, closed = got + piece, not piece
        except (socket.timeout, ConnectionResetError) as e:
            closed = isinstance(e, ConnectionResetError)
        return got, closed


def smuggle(s, tally):
    for name, request in VECTORS.items():
        got, closed = exchange(s, request)
        answers = re.findall(rb'HTTP/1\.[01] (\d+) ', got)
        hidden = s.call('GET', '/v1/kv/smuggled')[0]
        tally.ok(f'smuggling: {name} ends the connection and hides nothing',
                 len(answers) == 1 and answers[0][:1] in b'45' and closed and hidden == 404,
                 f'answers {answers}, closed {closed}, the hidden request: {hidden}')


def climb(s, tally):
    with open(os.path.join(s.data, 'node-id'), encoding='ascii') as f:
        secrets = ['root:x:', 'PATH=', '"ports"', f.read().strip()]
    found, tried = [], 0
    c = s.connect()
    for root in ROOTS:
        for up in UP:
            for file in FILES:
                path = root + f'{up}/' * 8 + file
                c.sendall(f'GET {path} HTTP/1.1\r\nHost: a\r\n\r\n'.encode())
                got = b''
                while b'\r\n\r\n' not in got or len(got) < got.index(b'\r\n\r\n') + 4 + int(
                        (re.search(rb'Content-Length: (\d+)', got) or [0, 0])[1]):
                    piece = c.recv(65536)
                    if not piece:
                        c = s.connect()
                        break
                    got += piece
                tried += 1
                found += [path for secret in secrets if secret in got.decode('latin-1')]
    tally.ok(f'smuggling: none of {tried} paths leads to a file', not found, str(found[:3]))


def run(binary, tally):
    with Victim(binary) as s:
        with Bystander(s) as b:
            smuggle(s, tally)
            climb(s, tally)
        b.tell(tally, 'smuggling')
        s.is_well(tally, 'smuggling')
